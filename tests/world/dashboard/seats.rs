//! The map of seats.

use std::fs;

use serde_json::json;

use super::layout::check_readable;
use super::{Browser, example, is_browser_missing, open_page, texts_script};
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host, with_user_count};
use crate::serve::server::Server;
use crate::support::daemon::Host;

const SEAT_WORDS: &str = ".rooms .tile span:not(.bar, .bar *)";

#[test]
fn locked_desktop_is_not_free() {
    if is_browser_missing() {
        return;
    }
    let mut desktop = Host::new();
    desktop.daemon_options = "--label seat=B1-1".to_owned();
    desktop.write("proc/run/systemd/sessions/1", "UID=1001\nUSER=bob\nACTIVE=1\nREMOTE=1\nCLASS=user\n");
    desktop.start("desktop");
    let (server, browser) = (Server::at_socket(&desktop.socket(), ""), Browser::launch());
    browser.visit(server.port, "#/rooms");
    browser.wait_until(&texts_script(SEAT_WORDS), &json!(["free"]));
    assert!(!browser.evaluate(&texts_script(".notice")).to_string().contains("hides"));

    desktop.write("proc/locked", "UID=1000\nUSER=ada\nACTIVE=0\nSTATE=online\nCLASS=user\nSEAT=seat0\n");
    fs::rename(desktop.path("proc/locked"), desktop.path("proc/run/systemd/sessions/2")).unwrap();
    browser.wait_until(&texts_script(SEAT_WORDS), &json!(["in use"]));
    assert_eq!(server.overview("free")["hosts"][0]["matches"], false);
    assert_eq!(desktop.stdout("query --output csv --fields users,console"), "users,console\n2,false\n");

    for filter in ["!console", "locked"] {
        browser.visit(server.port, &format!("#/hosts?q={filter}"));
        browser.wait_for_text("1 of 1 host");
        browser.wait_until(&texts_script("td.users"), &json!(["2 · console locked"]));
    }
    browser.visit(server.port, "#/host/desktop");
    browser.wait_for_text("2 console locked");

    let hiding_server = Server::at_socket(&desktop.socket(), "--no-people");
    browser.visit(hiding_server.port, "#/rooms");
    browser.wait_for_text("hides the use of seats");
    browser.wait_until(&texts_script(SEAT_WORDS), &json!(["low load"]));
}

#[test]
fn user_in_unknown_place_leaves_no_free_seat() {
    if is_browser_missing() {
        return;
    }
    let mut desktop = with_user_count(host("desktop"), 1);
    desktop.labels = vec!["seat=B1-1".parse().unwrap()];
    let daemon = FakeDaemon::with_hosts(vec![desktop]);
    let (_server, browser) = open_page(&daemon, "#/rooms");
    browser.wait_until(&texts_script(SEAT_WORDS), &json!(["low load"]));
}

#[test]
fn row_of_ten_fits_a_laptop() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(16);
    let plan = daemon.socket().with_file_name("plan");
    fs::write(&plan, "# Lab \"Ada\"\nnode[7-16]\n# Annex\nnode[4-5]\n").unwrap();
    let (server, browser) = (Server::start(&daemon, &format!("--seats {}", plan.display())), Browser::launch());
    browser.resize((1280, 800));
    browser.visit(server.port, "#/rooms");

    check_readable(&browser, ".rooms section");
    check_readable(&browser, ".rooms .tile b");
    assert_eq!(browser.evaluate(&texts_script(".rooms h2")), json!(["Lab \"Ada\"", "Annex"]));
}
