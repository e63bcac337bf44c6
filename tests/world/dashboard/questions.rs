//! What a student asks the dashboard: which GPU is free, and what happened last night.

use serde_json::json;

use super::{CLEAR, ENTER, LEFT, count_script, example, is_browser_missing, mixed_lab, open_page, texts_script};
use crate::rows::host;

const ESCAPE: &str = "\u{e00c}";
const TAB: &str = "\u{e004}";

#[test]
fn gpus_are_filtered_one_by_one() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, "#/gpus?q=ada");
    browser.wait_until(&texts_script("td.user"), &json!(["ada", "ada"]));
    browser.wait_for_text("2 of 10 GPUs");
    for (state, count) in [("free", 2), ("busy", 1), ("reserved", 2), ("failed", 1)] {
        browser.interact("#filter", Some(&format!("{CLEAR}{state}")));
        browser.wait_until(&texts_script("td.state"), &json!(vec![state; count]));
    }
    browser.check_log();
}

#[test]
fn free_gpus_are_one_click_away() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    browser.wait_for_text("2 of 9");
    browser.wait_for_text("14 of");
    browser.interact(".cards a.panel", None);
    browser.wait_until(&texts_script("td.state"), &json!(["free", "free"]));

    browser.visit(server.port, "#/host/gpu2");
    browser.wait_until(&texts_script("td.state"), &json!(["failed", "busy"]));
    let badges_that_mislead = "[...document.querySelectorAll('.badge')].filter(badge => \
                               badge.matches('a') !== (getComputedStyle(badge).textDecorationLine === 'underline')).length";
    assert_eq!(browser.evaluate(badges_that_mislead), 0);
    browser.interact("td.state a", None);
    browser.wait_until(&texts_script("td.state"), &json!(["failed"]));
    browser.check_log();
}

#[test]
fn events_match_by_kind_reason_and_host() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, "#/events");
    browser.wait_for_text("Stopped responding");
    for (filter, hosts) in [
        ("dead", json!(["gpu4", "node11"])),
        ("oom", json!(["gpu1", "gpu1"])),
        ("gpu[4-5]", json!(["gpu5", "gpu4", "gpu4"])),
        ("shut down", json!(["gpu5"])),
        ("cores > 4", json!(["gpu1", "gpu1"])),
    ] {
        browser.interact("#filter", Some(&format!("{CLEAR}{filter}")));
        browser.wait_until(&texts_script("td.name"), &hosts);
    }
    browser.check_log();
}

#[test]
fn event_leads_to_its_period() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, "#/events?q=gpu1");
    browser.wait_for_text("process killed");
    browser.interact("td.name a", None);
    browser.wait_until(&texts_script("h1"), &json!(["gpu1"]));
    assert_eq!(browser.evaluate(&texts_script("[aria-pressed=true]")), json!(["24 hours"]));
}

#[test]
fn address_opens_its_host() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, &format!("#/host/{}", host("gpu1").address));
    browser.wait_until(&texts_script("h1"), &json!(["gpu1"]));
    browser.wait_for_text("Addresses");
    browser.check_log();
}

#[test]
fn page_admits_that_its_server_is_gone() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    browser.wait_for_text("node11");
    drop(server);

    browser.interact("#filter", Some("gpu1"));
    browser.wait_for_text("Cannot apply the filter: cannot reach the server");
    assert_eq!(browser.evaluate(&texts_script("#filter-result")), json!([""]));
    browser.interact("#filter", Some(CLEAR));
    browser.wait_for_text("node11");
    browser.interact("td.name a", None);
    browser.wait_for_text("Cannot load this host: cannot reach the server");
}

#[test]
fn escape_and_leaving_clear_the_cursor() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "#/host/gpu1");
    browser.wait_for_text("mean");
    let has_cursor = format!("{} > 0", count_script("path.cursor"));
    for key in [ESCAPE.to_owned(), format!("\u{e008}{TAB}")] {
        browser.interact(".plot", Some(LEFT));
        browser.wait_until(&has_cursor, &json!(true));
        browser.interact(".plot", Some(&key));
        browser.wait_until(&has_cursor, &json!(false));
    }

    browser.interact(".plot", Some(LEFT));
    browser.visit(server.port, "#/usage");
    browser.wait_for_text("GPUs taken mean");
    browser.check_log();
}

#[test]
fn jobs_match_a_host_list() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_jobs();
    let (_server, browser) = open_page(&daemon, "#/jobs?q=gpu[3-9]");
    browser.wait_until(&texts_script("td.hosts"), &json!(["gpu3"]));
}

#[test]
fn rooms_name_hosts_without_a_seat() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, "#/rooms?q=gpu1");
    browser.wait_for_text("1 host without a seat: gpu1");
}

#[test]
fn removing_a_subset_keeps_the_focus() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, "#/hosts?only=down");
    browser.wait_for_text("Only: down");
    browser.interact("#clear-subset", Some(ENTER));
    browser.wait_until("document.activeElement.id", &json!("filter"));
}
