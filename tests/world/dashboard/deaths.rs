//! What an administrator asks on Monday: why did that host die?

use serde_json::json;

use super::{Browser, example, is_browser_missing, mixed_lab, open_page, texts_script};
use crate::deaths::{PROGRAM, crash_and_restart, start_lab};
use crate::serve::server::Server;

#[test]
fn death_shows_its_problems() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "#/events?q=node11+dead");
    browser.wait_until(&texts_script("td.note"), &json!(["Stopped responding; disk: 4% free"]));
    browser.interact("td.name a", None);
    browser.wait_for_text("ago · disk: 4% free");
    browser.wait_for_text("Its consumers are lost");
    assert!(!server.get("/api/v1/events").contains("responding"));

    browser.visit(server.port, "#/hosts?q=gpu4");
    browser.wait_for_text("ago; fan; heat.gpu: a GPU is too hot");
    browser.check_log();
}

#[test]
fn suggested_filter_finds_a_death_for_lack_of_memory() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_memory_death();
    let (server, browser) = open_page(&daemon, "#/events");
    browser.wait_for_text("Stopped responding");

    let suggestion = browser.evaluate("document.querySelector('#filter').placeholder.split('such as ')[1]");
    let events = server.get(&format!("/data/events?q={}", suggestion.as_str().unwrap()));
    assert!(events.contains("Stopped responding"), "{suggestion}: {events}");
}

#[test]
fn event_leads_to_the_culprit() {
    if is_browser_missing() {
        return;
    }
    let (watcher, mut victim) = start_lab("share_users = true\nshare_programs = true");
    crash_and_restart(&mut victim, &watcher);
    let culprit = texts_script(".death tbody tr:first-child :is(.consumer-user, .consumer-program)");

    let browser = Browser::launch();
    for (options, names) in [("", ["root", PROGRAM]), ("--no-people", ["(hidden)"; 2])] {
        let server = Server::at_socket(&watcher.socket(), options);
        browser.visit(server.port, "#/events?q=dead");
        browser.wait_for_text("Stopped responding");
        browser.interact("td.name a", None);
        browser.wait_until(&culprit, &json!(names));
        assert_eq!(server.get("/data/host?name=victim").contains(PROGRAM), options.is_empty());

        for path in ["/", "/data/overview", "/data/events", "/api/v1/hosts?all=1", "/api/v1/events", "/metrics?all=1"] {
            assert!(!server.get(path).contains(PROGRAM), "{path}");
        }
    }
}
