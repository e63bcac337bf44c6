//! What the views say about [a lab](example::lab_with_shares) whose GPUs are shared.

use serde_json::json;

use super::search::card_script;
use super::{example, is_browser_missing, open_page, texts_script};
use crate::command::run_against;

#[test]
fn gpu_without_room_may_be_kept() {
    let listing = run_against(&example::lab_with_shares(), "gpus").stdout;
    let notes: Vec<_> = listing.lines().filter_map(|line| Some(line.split_once("shared, ")?.1)).collect();
    assert_eq!(notes, ["12G left", "4G left", "no room, or kept for waiting jobs"]);
}

#[test]
fn job_cards_count_a_shared_gpu_once() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_shares();
    let (server, browser) = open_page(&daemon, "#/gpus");
    browser.wait_until(&card_script("Reserved"), &json!("4 through peermon"));

    for (filter, reserved, requested) in [("ada", 2, 2), ("gpu1", 3, 0), ("carol", 0, 1), ("", 4, 3)] {
        browser.visit(server.port, &format!("#/jobs?q={filter}"));
        browser.wait_until(&card_script("GPUs reserved"), &json!(format!("{reserved} by running jobs")));
        browser.wait_until(&card_script("GPUs requested"), &json!(format!("{requested} by waiting jobs")));
    }
    browser.wait_until(&texts_script("td.total-shares-waiting"), &json!(["2", "0", "1"]));
    browser.check_log();
}
