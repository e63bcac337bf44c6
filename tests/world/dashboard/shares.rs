//! What the views say about [a lab](example::lab_with_shares) whose GPUs are shared.

use serde_json::json;

use super::search::{card_script, rows_script};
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

#[test]
fn share_filter_lists_what_the_command_lists() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_shares();
    let (server, browser) = open_page(&daemon, "#/gpus");
    browser.wait_for_text("2 shared GPUs with room");

    for (share, expected) in [("share:8G", "gpu1/0"), ("share:4G", "gpu1/0 gpu1/1 gpu1/3"), ("share:16G", "")] {
        let listing = run_against(&daemon, &format!("gpus --free --gpu {share}")).stdout;
        let rows = listing.lines().skip(1).map(|line| Vec::from_iter(line.split_whitespace().take(2)).join("/"));
        assert_eq!(Vec::from_iter(rows).join(" "), expected);

        browser.visit(server.port, &format!("#/gpus?q={share}"));
        browser.wait_until(&rows_script("GPUs", &["name", "index"]), &json!(expected));
    }

    browser.visit(server.port, "#/hosts?q=share:8G");
    browser.wait_until(&rows_script("Hosts", &["name"]), &json!("gpu1"));
    browser.visit(server.port, "#/gpus?q=share:8");
    browser.wait_for_text("Filter not applied: invalid GPU share '8'");
    browser.check_log();
}
