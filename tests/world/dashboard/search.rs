//! The same words find the same things in every view of [one lab](mixed_lab), and no view conceals what is dead or hidden.

use serde_json::json;

use super::{Browser, count_script, example, is_browser_missing, mixed_lab, open_page, texts_script};
use crate::serve::server::Server;
use crate::support::department;

/// A filter, and what it finds among the hosts, the GPUs, the jobs and the events. A GPU is written as its host and
/// index, and an event as its host and kind. Two events have the reasons "RTX 6000 Ada failed" and "4% free".
const ANSWERS: &[[&str; 5]] = &[
    // Users
    ["ada", "gpu1 gpu2 login", "gpu1/0 gpu2/1", "train", "gpu2/failing"],
    ["Adam", "gpu1", "gpu1/1", "metadata", ""],
    ["carol", "", "", "adam-lr3", ""],
    // Hosts
    ["login", "login", "login/0", "", ""],
    ["gpu1", "gpu1", "gpu1/0 gpu1/1 gpu1/2 gpu1/3", "metadata train", "gpu1/recovered gpu1/warning"],
    ["gpu2", "gpu2", "gpu2/0 gpu2/1", "", "gpu2/failing"],
    ["gpu3", "gpu3", "gpu3/0 gpu3/1", "", ""],
    ["gpu4", "gpu4", "", "", "gpu4/dead gpu4/warning"],
    ["gpu5", "gpu5", "", "", "gpu5/left"],
    ["gpu6", "gpu6", "gpu6/0", "", ""],
    ["node11", "node11", "", "", "node11/back node11/dead node11/warning"],
    ["node12", "node12", "", "", "node12/failing"],
    // States
    ["up", "gpu1 gpu2 gpu6 node11", "gpu1/0 gpu1/1 gpu1/2 gpu1/3 gpu2/0 gpu2/1 gpu6/0", "", "node11/back"],
    ["down", "gpu4 gpu5", "", "", "gpu4/dead gpu5/left node11/dead"],
    ["dead", "gpu4", "", "", "gpu4/dead node11/dead"],
    ["left", "gpu5", "", "", "gpu5/left"],
    ["shut down", "gpu5", "", "", "gpu5/left"],
    ["drained", "gpu3 node12", "gpu3/0 gpu3/1", "", ""],
    ["collector", "login", "login/0", "", ""],
    ["warning", "node11", "", "", "gpu1/warning gpu4/warning node11/warning"],
    ["failing", "gpu2 node12", "gpu2/0 gpu2/1", "", "gpu2/failing node12/failing"],
    ["needs attention", "gpu2 gpu4 node11 node12", "gpu2/0 gpu2/1", "", ""],
    ["free", "gpu1 node11", "gpu1/2 gpu1/3", "", "node11/dead node11/warning"],
    ["free gpu", "gpu1", "gpu1/2 gpu1/3", "", ""],
    ["GPUs free", "gpu1", "gpu1/2 gpu1/3", "", ""],
    ["busy", "", "gpu2/1", "", ""],
    ["in use", "gpu2", "", "", ""],
    ["unavailable", "gpu6", "gpu3/0 gpu3/1 gpu6/0 login/0", "", ""],
    ["reserved", "", "gpu1/0 gpu1/1", "", ""],
    ["failed", "gpu2", "gpu2/0", "", "gpu2/failing"],
    ["running", "", "", "metadata train", ""],
    ["waiting", "", "", "adam-lr3", ""],
    ["back", "", "", "", "node11/back"],
    ["recovered", "", "", "", "gpu1/recovered"],
    // Notes and reasons
    ["fan", "gpu4", "", "", ""],
    ["nfs", "node12", "", "", "node12/failing"],
    ["short of memory", "", "gpu6/0", "", ""],
    ["needs 2 GPUs", "", "", "adam-lr3", ""],
    // Several words
    ["node11 dead", "", "", "", "node11/dead"],
    ["gpu3 free", "", "", "", ""],
    ["gpu5 gpu6", "gpu5 gpu6", "gpu6/0", "", "gpu5/left"],
    ["gpu1 ada", "gpu1", "gpu1/0", "train", ""],
    ["gpu2 in use", "gpu2", "", "", ""],
    ["6000 ada gpu6", "gpu6", "gpu6/0", "", ""],
    ["gpus and drained", "gpu3 gpu4", "gpu3/0 gpu3/1", "", "gpu4/dead gpu4/warning"],
    // Parts of names
    ["meta", "", "", "metadata", ""],
    ["node1", "node11 node12", "", "", "node11/back node11/dead node11/warning node12/failing"],
];

/// The sorted texts of these cells in each row of `table`, as one string.
pub(super) fn rows_script(table: &str, cells: &[&str]) -> String {
    format!(
        "[...document.querySelectorAll('[aria-label={table}] tbody tr')] \
         .map(row => {}.map(cell => row.querySelector('.' + cell).textContent).join('/')).sort().join(' ')",
        json!(cells)
    )
}

/// The number and its suffix on the card with this title, or null.
pub(super) fn card_script(title: &str) -> String {
    format!(
        "[...document.querySelectorAll('.cards > *')].find(card => card.querySelector('h2').textContent === '{title}') \
         ?.querySelector('.figure').textContent.trim() ?? null"
    )
}

/// How many of the space-separated `rows` are among `wanted`.
fn count_among(rows: &str, wanted: &[&str]) -> usize {
    rows.split_whitespace().filter(|row| wanted.contains(row)).count()
}

/// Types `filter`, and waits until the page reports as many rows as `expected` has.
#[track_caller]
fn search(browser: &Browser, filter: &str, expected: &str) {
    // This skips the pause after a key, and waits for the reply so that no result is taken from the previous filter.
    let script = "const [text, done] = arguments; \
        const path = /jobs|events/.exec(location.hash)?.[0] ?? 'overview'; \
        const isReply = url => url.pathname.endsWith(path) && url.searchParams.get('q') === text; \
        new PerformanceObserver((list, observer) => { \
            if (!list.getEntries().some(entry => isReply(new URL(entry.name)))) return; \
            observer.disconnect(); \
            done(null); \
        }).observe({ type: 'resource' }); \
        const input = document.querySelector('#filter'); \
        input.value = text; \
        input.dispatchEvent(new Event('input')); \
        dispatchEvent(new Event('refresh'));";
    assert_eq!(browser.command("execute/async", &json!({ "script": script, "args": [filter] })), json!(null));

    let count = format!("[{}, document.querySelector('#filter-result').textContent.split(' ')[0]]", json!(filter));
    browser.wait_until(&count, &json!([filter, expected.split_whitespace().count().to_string()]));
}

#[track_caller]
fn check_host_cards(browser: &Browser, hosts: &str) {
    let up = count_among(hosts, &["login", "gpu1", "gpu2", "gpu6", "node11"]);
    browser.wait_until(&card_script("Hosts up"), &json!(format!("{up} of {}", hosts.split_whitespace().count())));

    let working_gpus = [("login", 1), ("gpu1", 4), ("gpu2", 1), ("gpu3", 2), ("gpu6", 1)];
    let total: usize = working_gpus.iter().map(|(host, count)| count * count_among(hosts, &[*host])).sum();
    let free = 2 * count_among(hosts, &["gpu1"]);
    browser.wait_until(&card_script("GPUs free"), &json!((total > 0).then(|| format!("{free} of {total}"))));
}

#[test]
fn every_word_finds_its_rows_in_every_view() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    let open = |view: &str| {
        browser.visit(server.port, &format!("#/{view}"));
        browser.wait_until(
            &format!("[document.title.toLowerCase(), {}]", count_script("#filter")),
            &json!([format!("{view} · peermon"), 1]),
        );
    };

    open("hosts");
    for [filter, hosts, ..] in ANSWERS {
        search(&browser, filter, hosts);
        browser.wait_until(&rows_script("Hosts", &["name"]), &json!(hosts));
        check_host_cards(&browser, hosts);
    }

    open("grid");
    for [filter, hosts, ..] in ANSWERS {
        search(&browser, filter, hosts);
        browser.wait_until(&format!("{}.sort().join(' ')", texts_script("a.tile b")), &json!(hosts));
    }

    // Only login has a seat. The map also shows the hosts that are down, and names the others.
    open("rooms");
    for [filter, hosts, ..] in ANSWERS {
        search(&browser, filter, hosts);
        let links = "[...document.querySelectorAll('a.tile:not(.excluded), .notice a')].map(link => link.hash.split(/[/?]/)[2])";
        browser.wait_until(&format!("{links}.sort().join(' ')"), &json!(hosts));
    }

    open("gpus");
    for [filter, _, gpus, ..] in ANSWERS {
        search(&browser, filter, gpus);
        browser.wait_until(&rows_script("GPUs", &["name", "index"]), &json!(gpus));
        let working = gpus.split_whitespace().count() - count_among(gpus, &["gpu2/0"]);
        let free = count_among(gpus, &["gpu1/2", "gpu1/3"]);
        browser.wait_until(&card_script("GPUs free"), &json!(format!("{free} of {working}")));
    }

    open("jobs");
    for [filter, _, _, jobs, _] in ANSWERS {
        search(&browser, filter, jobs);
        browser.wait_until(&rows_script("Jobs", &["job-name"]), &json!(jobs));
        let running = count_among(jobs, &["train", "metadata"]);
        browser.wait_until(
            &card_script("Running"),
            &json!(format!("{running} {}", if running == 1 { "job" } else { "jobs" })),
        );
    }

    open("events");
    for [filter, .., events] in ANSWERS {
        search(&browser, filter, events);
        browser.wait_until(&rows_script("Events", &["name", "event"]), &json!(events));
    }
    browser.check_log();
}

#[test]
fn every_word_of_a_note_finds_its_row() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "#/hosts");
    browser.wait_for_text("Not accepting work");
    let notes = browser.evaluate(&texts_script("td.note"));
    let names = browser.evaluate(&texts_script("td.name"));

    for (name, note) in names.as_array().unwrap().iter().zip(notes.as_array().unwrap()) {
        // This leaves out the units of ages.
        for word in note.as_str().unwrap().split(|char: char| !char.is_alphabetic()).filter(|word| word.len() > 2) {
            let overview = server.overview(word);
            let host = overview["hosts"].as_array().unwrap().iter().find(|host| host["name"] == *name).unwrap();
            assert_eq!(host["matches"], true, "'{word}' of {name}");
        }
    }
}

#[test]
fn waiting_card_follows_the_filter() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    for (filter, waiting) in [
        ("carol", Some("1 matching job, 1 for GPUs")),
        ("ada", None),
        ("", Some("1 job, 1 for GPUs")),
        // A waiting job has no host yet, although it may queue at this one.
        ("gpu1", None),
    ] {
        browser.visit(server.port, &format!("#/gpus?q={filter}"));
        browser.wait_until(&card_script("Waiting"), &json!(waiting));
    }
}

#[test]
fn invalid_expression_gets_a_message() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    for view in ["hosts", "gpus", "jobs", "events"] {
        browser.visit(server.port, &format!("#/{view}?q=user==ada"));
        browser.wait_for_text("Filter not applied: hosts have no field or label 'user'");
    }
}

#[test]
fn gpu_card_leads_to_the_gpus_that_it_counts() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "#/hosts?q=ada");
    browser.wait_until(&card_script("GPUs free"), &json!("2 of 6"));
    browser.interact(".cards a.panel", None);
    browser.wait_until(&texts_script("td.state"), &json!(["free", "free"]));

    browser.visit(server.port, "#/hosts?q=nothing");
    browser.wait_for_text("None of these hosts is available");
}

#[test]
fn hidden_console_is_not_free() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (server, browser) = (Server::start(&daemon, "--no-people"), Browser::launch());
    for view in ["rooms", "grid"] {
        browser.visit(server.port, &format!("#/{view}"));
        browser.wait_until(&count_script(&format!(".{view} a.tile")), &json!(12));
        let claims = format!("{}.filter(text => /^free|in use/.test(text))", texts_script(".tile > *"));
        assert_eq!(browser.evaluate(&claims), json!([]), "{view}");
        assert_eq!(browser.evaluate(&count_script(".tile.good, .tile.taken")), 0, "{view}");
    }

    for filter in ["free", "in use", "node4 console in use"] {
        assert!(server.overview(filter)["filter_error"].to_string().contains("hidden"), "{filter}");
    }
    browser.visit(server.port, "#/gpus?q=free");
    browser.wait_for_text("7 of 16 GPUs");
}

#[test]
fn host_that_died_on_friday_is_shown_on_monday() {
    if is_browser_missing() {
        return;
    }
    let daemon = department::daemon();
    let (server, browser) = open_page(&daemon, "#/hosts?only=attention&q=down");
    let dead_hosts = ["gpu-3", "gpu-4", "yew"].map(|name| format!("{name}.{}", department::DOMAIN));
    browser.wait_until(&texts_script("td.name"), &json!(dead_hosts));

    browser.visit(server.port, "#/gpus");
    browser.wait_for_text("down, so any GPUs are not listed: gpu-[3-4]");
    browser.visit(server.port, "#/jobs");
    browser.wait_for_text("yew,gpu-[3-4] did not answer");
    browser.visit(server.port, "#/host/yew");
    browser.wait_until(&texts_script("[aria-pressed=true]"), &json!(["7 days"]));
    browser.check_log();
}

#[test]
fn dead_host_keeps_its_seat() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_dead_host(3);
    let (_server, browser) = open_page(&daemon, "#/rooms");
    browser.wait_for_text("B12\n7\ndown");
}

#[test]
fn only_host_names_follow_into_events() {
    if is_browser_missing() {
        return;
    }
    let daemon = mixed_lab::start();
    let (server, browser) = open_page(&daemon, "");
    for (filter, kept) in [("gpus_free>0", ""), ("low+load", ""), ("gpu4", "gpu4")] {
        browser.visit(server.port, &format!("#/hosts?q={filter}"));
        browser.wait_until(&texts_script("td.name"), &json!([if kept.is_empty() { "gpu1" } else { kept }]));
        browser.interact("nav a[href*=events]", None);
        browser.wait_until(&format!("{}.includes('gpu4')", texts_script("[aria-label=Events] td.name")), &json!(true));
        assert_eq!(browser.evaluate("document.querySelector('#filter').value"), kept);
    }
}
