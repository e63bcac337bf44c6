//! Text stays readable on a phone, and long text stays on the screen.

use std::sync::Arc;

use peermon::facts::Drain;
use peermon::model::HostView;
use serde_json::json;

use super::{Browser, count_script, example, is_browser_missing, mixed_lab, open_page};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host_with_load, with_all_facts, with_facts};
use crate::serve::server::Server;

/// Waits for elements that match `selector`, and checks that each is visible, on the screen and not cut off.
#[track_caller]
pub(super) fn check_readable(browser: &Browser, selector: &str) {
    browser.wait_until(&format!("{} > 0", count_script(selector)), &json!(true));
    let unreadable = format!(
        "[...document.querySelectorAll('{selector}')].filter(element => !element.checkVisibility() \
         || element.getBoundingClientRect().right > innerWidth || element.scrollWidth > element.clientWidth) \
         .map(element => element.textContent)"
    );
    assert_eq!(browser.evaluate(&unreadable), json!([]), "{selector}");
}

#[test]
fn short_names_stay_on_one_line() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (_server, browser) = open_page(&daemon, "#/hosts?q=gpu1,node11");
    browser.wait_until(&count_script("td.name"), &json!(2));
    let line_counts = "[...document.querySelectorAll('td.name a')].map(link => { \
                       const range = new Range(); range.selectNodeContents(link); return range.getClientRects().length; })";
    for width in [320, 360, 390] {
        browser.resize((width, 800));
        assert_eq!(browser.evaluate(line_counts), json!([1, 1]), "{width}");
    }
}

#[test]
fn phone_shows_times_models_and_memory() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    browser.resize((390, 844));
    let hint_fits = "(filter => { filter.value = filter.placeholder; const fits = filter.scrollWidth <= filter.clientWidth; \
                     filter.value = ''; return fits; })(document.querySelector('#filter'))";
    for (view, selectors) in [
        ("hosts", &["td.name", ".cards .badge"][..]),
        ("jobs", &["td.resources", "td.age"]),
        ("events", &["td.time"]),
        ("gpus", &["td.model", "td.memory", "td.state"]),
        ("rooms", &[".rooms .tile span"]),
    ] {
        browser.visit(server.port, &format!("#/{view}"));
        selectors.iter().for_each(|selector| check_readable(&browser, selector));
        assert_eq!(browser.evaluate(hint_fits), true, "{view}");
    }

    browser.visit(server.port, "#/host/gpu1");
    ["td.time", "td.model", "td.memory"].into_iter().for_each(|selector| check_readable(&browser, selector));
}

#[test]
fn seat_shows_the_word_collector() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (_server, browser) = open_page(&daemon, "#/rooms");
    browser.wait_for_text("collector");
    for width in [320, 390, 1280, 1920] {
        browser.resize((width, 800));
        check_readable(&browser, ".rooms .tile span");
    }
}

#[test]
fn long_text_stays_on_the_screen() {
    if is_browser_missing() {
        return;
    }
    let reason = "https://tickets.example.edu/helpdesk/requests/2027/0000123456789";
    let host =
        HostView { not_offered: true, ..with_all_facts(host_with_load("node1.cs.example.edu", 100.0, 128, 512)) };
    let host =
        with_facts(host, |facts| Drain::new("ada", &reason.replace(['/', '.'], "_"), 0, None).add_to_facts(facts));
    let mut list = example::job_list();
    list.jobs[0].label = Some("resnet50_imagenet_warmup_cosine_batch_1024_b".to_owned());
    list.jobs[0].hosts = (1..=8).map(|number| format!("gpu{number}").parse().unwrap()).collect();
    list.jobs[0].time_limit_seconds = Some(90_000);
    list.jobs[0].gpu_idle_seconds = Some(4_000);
    let daemon = FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table(vec![host]), list))));

    let (server, browser) = (Server::start(&daemon, ""), Browser::launch());
    for width in [1280, 390] {
        browser.resize((width, 800));
        for (view, text) in [("hosts", "tickets"), ("jobs", "resnet50")] {
            browser.visit(server.port, &format!("#/{view}"));
            browser.wait_for_text(text);
            check_readable(&browser, ".table");
        }
    }
}
