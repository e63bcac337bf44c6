//! The dashboard in Chromium. With `PEERMON_BLESS=1`, `overview_shows_totals` rewrites docs/page.png.

mod deaths;
mod driver;
pub mod example;
mod jobs;
mod layout;
pub mod mixed_lab;
mod questions;
mod search;
mod seats;
mod shares;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::{env, fs, io};

use peermon::facts::Drain;
use peermon::model::job::JobList;
use peermon::model::{HostState, HostView};
use serde_json::json;

use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host_with_load, with_facts, with_user_count};
use crate::serve::DemoServer;
use crate::serve::server::Server;
use crate::skip;
pub use driver::Browser;
use driver::{DESKTOP, PHONE};

/// WebDriver key codes. `CLEAR` is Ctrl-A, then Backspace.
const CLEAR: &str = "\u{e009}a\u{e000}\u{e003}";
const ENTER: &str = "\u{e007}";
const LEFT: &str = "\u{e012}";

pub fn is_browser_missing() -> bool {
    skip::unless_installed(&["/usr/bin/chromium", "/usr/bin/chromedriver"])
}

fn open_page(daemon: &FakeDaemon, path: &str) -> (Server, Browser) {
    let (server, browser) = (Server::start(daemon, ""), Browser::launch());
    browser.visit(server.port, path);
    (server, browser)
}

fn texts_script(selector: &str) -> String {
    format!("[...document.querySelectorAll('{selector}')].map(element => element.textContent)")
}

fn count_script(selector: &str) -> String {
    format!("document.querySelectorAll('{selector}').length")
}

#[test]
fn dashboard_shows_live_state_of_real_daemons() {
    if is_browser_missing() {
        return;
    }
    let (site, browser) = (DemoServer::start(), Browser::launch());
    browser.visit(site.port, "");
    browser.wait_until(&texts_script("td.name"), &json!(["login", "node1", "node2", "node3"]));
    browser.wait_for_text("are simulated");
    browser.interact("th button", None);
    browser.wait_until(&texts_script("td.name"), &json!(["node3", "node2", "node1", "login"]));
    browser.interact("#filter", Some("node2"));
    browser.wait_until(&texts_script("td.name"), &json!(["node2"]));
    browser.interact("td a", Some(ENTER));
    browser.wait_for_text("· peak");
    site.drain("3.sock", "<img src=x onerror=alert(1)>");
    browser.wait_for_text("Drained: <img src=x onerror=alert(1)>");
    browser.command("back", &json!({}));
    browser.wait_until(&texts_script("td.state"), &json!(["drained"]));
    browser.interact("#filter", Some(CLEAR));
    site.kill_node1();
    browser.wait_until(&texts_script("td.state"), &json!(["up", "drained", "down", "collector"]));
    browser.check_log();
    drop(browser);
    site.stop();
}

#[test]
fn overview_shows_totals() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (_server, browser) = open_page(&daemon, "");
    browser.wait_until(&count_script(".sparkline"), &json!(11));
    for text in ["10 of 12", "1 down", "1 drained", "7 of 16", "Last seen 3 h", "94%"] {
        browser.wait_for_text(text);
    }
    if env::var_os("PEERMON_BLESS").is_some() {
        browser.resize((1280, 700));
        fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/page.png"), browser.screenshot()).unwrap();
    }
    browser.interact("#filter", Some("gpu_free>2"));
    browser.wait_for_text("did you mean 'gpus_free'?");
    browser.interact("#filter", Some(&format!("{CLEAR}gpus_free == 1")));
    browser.command("refresh", &json!({}));
    browser.wait_until(&texts_script("td.name"), &json!(["gpu2"]));
    browser.interact(".command button", None);
    browser.interact("#filter", Some(&format!("{CLEAR}\u{e009}v")));
    browser.wait_until("document.querySelector('#filter').value", &json!("ssh gpu2"));
    browser.interact("#filter", Some(CLEAR));
    browser.interact("nav a[href*=rooms]", None);
    browser.wait_for_text("8\nfree\n9\ndown\n10");
    browser.check_log();
}

#[test]
fn host_page_starts_with_charts() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (_server, browser) = open_page(&daemon, "#/host/gpu1");
    browser.wait_until("document.querySelector('.plot')?.getBoundingClientRect().top < 300", &json!(true));
    assert_eq!(browser.evaluate(&count_script(".line.warn")), 0, "working GPUs are no warning");
    browser.wait_for_text("57% used");
}

#[test]
fn gpu_view_counts_all_waiting_jobs() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_jobs();
    let (_server, browser) = open_page(&daemon, "#/gpus");
    browser.wait_for_text("60 jobs, 60 for GPUs");
}

#[test]
fn lab_chart_weights_hosts_by_their_gpus() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (_server, browser) = open_page(&daemon, "#/usage");
    // Nine of sixteen GPUs are taken.
    browser.wait_for_text("GPUs taken mean 56%");
    browser.wait_for_text("per core mean");
    browser.check_log();
}

#[test]
fn events_name_unobserved_periods() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_unobserved_hours();
    let (_server, browser) = open_page(&daemon, "#/events");
    browser.wait_for_text("Nothing is known about 2 hosts from");
    browser.wait_for_text("No events");
    browser.wait_until("document.body.textContent.includes('covers only')", &json!(false));

    browser.interact(".ranges button:last-child", None);
    browser.wait_for_text("History covers only the last 2 d");
    browser.check_log();
}

#[test]
fn failed_summary_is_explained() {
    if is_browser_missing() {
        return;
    }
    let daemon = FakeDaemon::with_hosts(vec![host_with_load("node1", 0.0, 8, 64)]);
    let (server, browser) = open_page(&daemon, "#/events");
    browser.wait_for_text("The history may have gaps: ");
    browser.visit(server.port, "#/usage");
    browser.wait_for_text("not now");
}

#[test]
fn month_shows_retired_host() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_dead_host(9);
    let (_server, browser) = open_page(&daemon, "#/events");
    browser.wait_for_text("No events in the last 1 d");
    browser.interact(".ranges button:last-child", None);
    browser.wait_for_text("node2");

    browser.interact("td.name a", None);
    browser.wait_for_text("mean 4");
    browser.interact(".ranges button:nth-child(2)", None);
    browser.wait_for_text("No history is available");
    browser.check_log();
}

#[test]
fn unknown_host_was_never_listed() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_dead_host(9);
    let (server, browser) = open_page(&daemon, "#/host/node2?range=24h");
    browser.wait_for_text("no longer listed");
    browser.visit(server.port, "#/host/node3?range=24h");
    browser.wait_for_text("No host has this name");
}

#[test]
fn host_page_charts_show_gaps_for_missing_data() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (server, browser) = open_page(&daemon, "#/host/node5");
    let line_segments = "document.querySelector('.plot .line')?.getAttribute('d').match(/M/g).length";
    browser.wait_until(line_segments, &json!(2));
    browser.interact(".plot", Some(&LEFT.repeat(45)));
    browser.wait_for_text("· no data");
    browser.visit(server.port, "#/host/node9");
    browser.wait_until(&texts_script("[aria-pressed=true]"), &json!(["24 hours"]));
    browser.wait_until(line_segments, &json!(1));
    browser.visit(server.port, "#/host/node7");
    for text in ["Replacing a fan", "2096", "1 TiB", "22.04"] {
        browser.wait_for_text(text);
    }
    browser.check_log();
}

#[test]
fn refresh_keeps_focus_selection_and_scroll() {
    if is_browser_missing() {
        return;
    }
    let hosts = |load| {
        (1..=60)
            .map(|n| host_with_load(&format!("node{n}"), if n == 30 { load } else { f64::from(n) }, 64, 8))
            .collect()
    };
    let daemon = FakeDaemon::with_hosts(hosts(30.0));
    let (_server, browser) = open_page(&daemon, "#/hosts?sort=load");
    browser.wait_for_text("node30");
    browser.evaluate("(link => { link.focus(); getSelection().selectAllChildren(link); scrollTo(0, 600); })(document.querySelectorAll('td a')[29])");
    let view_state = "[document.activeElement.textContent, String(getSelection()), scrollY]";
    for (load, row) in [(25.5, 25), (33.5, 32)] {
        daemon.set_behavior(Behavior::Table(Box::new(table(hosts(load)))));
        browser.wait_until(&format!("{}.indexOf('node30')", texts_script("td.name")), &json!(row));
        assert_eq!(browser.evaluate(view_state), json!(["node30", "node30", 600]));
    }
    daemon.set_behavior(Behavior::Bytes(Vec::new()));
    browser.wait_for_text("Showing stale data");
    assert_eq!(browser.evaluate(&count_script("td.name")), 60);
    daemon.set_behavior(Behavior::Table(Box::new(table(hosts(1.0)))));
    browser.wait_until(&count_script(".stale"), &json!(0));
}

#[test]
fn markup_in_host_data_is_escaped() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_markup();
    let (server, browser) = open_page(&daemon, "");
    for (view, markers) in [
        ("host/node1", "by reason check model fact error version owner program"),
        ("hosts?group=<i>group", "reason group"),
        ("gpus", "model"),
        ("grid", "reason"),
        ("hosts?q=cores>'<i>filter'", "filter"),
        ("events", "reason"),
    ] {
        browser.visit(server.port, &format!("#/{view}"));
        markers.split(' ').for_each(|marker| browser.wait_for_text(&format!("<i>{marker}")));
        assert_eq!(browser.evaluate(&count_script("i")), 0, "{view}");
    }
    assert!(!server.get("/").contains("<i>"));
    browser.check_log();
}

#[test]
fn jobs_view_shows_totals_and_escapes_html_in_names() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab_with_jobs();
    let (_server, browser) = open_page(&daemon, "#/jobs");
    browser.wait_until(&texts_script("td.total-user"), &json!(["<i>user", "ada", "(hidden)"]));
    assert_eq!(browser.evaluate(&texts_script("td.total-gpus")), json!(["4", "0", "2"]));
    assert_eq!(browser.evaluate(&texts_script("td.total-waiting")), json!(["0", "60", "0"]));
    ["<i>label", "node4 did not answer", "names are hidden"].into_iter().for_each(|text| browser.wait_for_text(text));
    assert_eq!(browser.evaluate(&count_script("i")), 0);
    browser.interact("#filter", Some("sweep-60"));
    browser.wait_until(&texts_script("td.position"), &json!(["60"]));
    browser.check_log();
}

#[test]
fn dashboard_views_pass_accessibility_checks() {
    if is_browser_missing() || skip::unless_in_path("npm") {
        return;
    }
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/web");
    assert!(Command::new(tools.join("install")).status().unwrap().success());
    let axe = fs::read_to_string(tools.join("node_modules/axe-core/axe.min.js")).unwrap();
    let (daemon, jobs_daemon) = (example::lab(12), example::lab_with_jobs());
    let ((server, browser), jobs_server) = (open_page(&daemon, ""), Server::start(&jobs_daemon, ""));
    let violations = "axe.run().then(result => result.violations.map(rule => [rule.id, rule.nodes[0].html, rule.nodes[0].failureSummary]))";
    for (screen, theme) in [(DESKTOP, "light"), (PHONE, "dark")] {
        browser.resize(screen);
        for (view, element) in [
            ("hosts", ".sparkline"),
            ("grid", ".grid"),
            ("rooms", ".rooms"),
            ("gpus", ".model"),
            ("jobs", ".position"),
            ("usage", ".lab .plot"),
            ("events", ".event"),
            ("host/gpu1", ".plot"),
        ] {
            let port = if view == "jobs" { jobs_server.port } else { server.port };
            browser.visit(port, &format!("#/{view}?theme={theme}&group=room"));
            browser.wait_until(&format!("{} > 0", count_script(element)), &json!(true));
            if browser.evaluate("typeof axe") == "undefined" {
                browser.command("execute/sync", &json!({ "script": axe, "args": [] }));
            }
            assert_eq!(browser.evaluate(violations), json!([]), "{view}, {theme}");
            assert_eq!(browser.evaluate("document.documentElement.scrollWidth"), screen.0, "{view}");
            let clipped_tables = "[...document.querySelectorAll('.table')].filter(table => table.scrollWidth > table.clientWidth).length";
            assert_eq!(browser.evaluate(clipped_tables), 0, "{view}, {theme}");
            let cards_height = browser.evaluate("document.querySelector('.cards').offsetHeight");
            assert!(cards_height.as_u64().unwrap() < u64::from(screen.1) / 4, "{view}: {cards_height}");
            if view == "jobs" {
                assert_eq!(browser.evaluate("document.querySelector('td.hosts a').checkVisibility()"), true);
            }
            if let Some(column) = [("gpus", "user"), ("jobs", "note")].iter().find(|(name, _)| *name == view) {
                let script = format!(
                    "document.querySelector('td.{}:not(:empty)').getBoundingClientRect().right <= innerWidth",
                    column.1
                );
                assert_eq!(browser.evaluate(&script), true, "{view}, {theme}");
            }
        }
    }
}

#[test]
fn grid_fits_300_hosts_on_one_screen() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(300);
    let (server, browser) = open_page(&daemon, "#/grid?group=room");
    browser.wait_until(&count_script("a.tile"), &json!(300));
    assert_eq!(browser.evaluate("document.documentElement.scrollHeight"), DESKTOP.1);
    browser.visit(server.port, "#/hosts");
    browser.wait_for_text("Showing 100 of 300");
    browser.interact(".more button", None);
    browser.wait_until(&count_script("td.name"), &json!(300));
}

#[test]
fn badges_lead_to_their_hosts() {
    if is_browser_missing() {
        return;
    }
    let mut hosts: Vec<HostView> =
        (1..=300).map(|number| host_with_load(&format!("node{number}"), 0.0, 8, 64)).collect();
    hosts[249].state = HostState::Dead;
    hosts[259].state = HostState::Left;
    hosts[269] = with_facts(hosts[269].clone(), |facts| Drain::new("ada", "fan", 0, None).add_to_facts(facts));
    hosts.push(host_with_load("downstairs", 0.0, 8, 64));
    let daemon = FakeDaemon::with_hosts(hosts);
    let (server, browser) = open_page(&daemon, "#/grid");
    browser.wait_for_text("1 needs attention");

    for (subset, names) in
        [("attention", json!(["node250"])), ("drained", json!(["node270"])), ("down", json!(["node250", "node260"]))]
    {
        browser.interact(&format!("a.badge[href*={subset}]"), None);
        browser.wait_until(&texts_script("td.name"), &names);
    }
    browser.command("refresh", &json!({}));
    browser.wait_for_text("2 of 301 hosts");
    browser.interact("#clear-subset", None);
    browser.wait_for_text("Showing 100 of 301");

    // Under a typed filter, a badge counts only the matching hosts.
    browser.visit(server.port, "#/hosts?q=node26*");
    browser.wait_for_text("1 down");
    browser.interact("a.badge[href*=down]", None);
    browser.wait_until(&texts_script("td.name"), &json!(["node260"]));
    browser.check_log();
}

#[test]
fn scrolling_by_touch_clears_the_chart_cursor() {
    if is_browser_missing() {
        return;
    }
    let daemon = example::lab(12);
    let (_server, browser) = open_page(&daemon, "#/host/gpu1");
    browser.resize(PHONE);
    browser.wait_until("document.querySelector('.plot') !== null", &json!(true));

    let touch = |kind: &str, points| {
        let event = json!({ "type": kind, "touchPoints": points });
        browser.command("goog/cdp/execute", &json!({ "cmd": "Input.dispatchTouchEvent", "params": event }));
    };
    let y = browser.evaluate("document.querySelector('.plot').getBoundingClientRect().top + 20").as_f64().unwrap();
    let has_cursor = "document.querySelector('path.cursor') !== null";
    touch("touchStart", json!([{ "x": 200, "y": y }]));
    browser.wait_until(has_cursor, &json!(true));
    for distance in [30.0, 60.0, 90.0] {
        touch("touchMove", json!([{ "x": 200, "y": y - distance }]));
    }
    touch("touchEnd", json!([]));
    browser.wait_until(has_cursor, &json!(false));
}

#[test]
fn rooms_are_drawn_from_labels_or_seat_plan() {
    if is_browser_missing() {
        return;
    }
    let host_at_seat = |name: &str, seat: &str, load| HostView {
        labels: vec![format!("seat={seat}").parse().unwrap()],
        ..with_user_count(host_with_load(name, load, 8, 64), 0)
    };
    let dead = HostView { state: HostState::Dead, ..host_at_seat("ada", "B12-3", 0.0) };
    let hosts = vec![
        host_at_seat("noether", "B12-10", 0.1),
        host_at_seat("gauss", "B12-2", 7.0),
        dead,
        host_at_seat("euler", "C1-1", 0.0),
    ];
    let daemon = FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table(hosts), JobList::default()))));
    let (_label_server, browser) = open_page(&daemon, "#/rooms");
    let rooms = "[...document.querySelectorAll('.rooms section')].map(room => [room.querySelector('h2').textContent, \
                 [...room.querySelector('div').children].map(seat => seat.innerText.trim().replace(/\\s+/g, ' '))])";
    browser.wait_until(rooms, &json!([["B12", ["2 busy", "3 down", "10 free"]], ["C1", ["1 free"]]]));

    let plan = daemon.socket().with_file_name("plan");
    fs::write(&plan, "# B12 <i>\nnoether - ada\n\ngauss <b>\n# C1\nEULER\n").unwrap();
    let plan_server = Server::start(&daemon, &format!("--seats {}", plan.display()));
    assert!(plan_server.warnings.ends_with("seat plan: <b>"), "{}", plan_server.warnings);
    browser.visit(plan_server.port, "#/rooms");
    let seats = ["noether free", "", "ada down", "gauss busy", "<b> unknown", ""];
    browser.wait_until(rooms, &json!([["B12 <i>", seats], ["C1", ["EULER free"]]]));
    browser.interact("a.tile", None);
    browser.wait_until(&texts_script("h1"), &json!(["noether"]));
    browser.check_log();
}

#[test]
#[ignore = "for work on the page: serves example labs until Enter is pressed"]
fn serve_example_dashboards_for_manual_preview() {
    let _labs = [12, 300].map(|size| {
        let daemon = example::lab(size);
        let server = Server::start(&daemon, "");
        assert_eq!(server.overview("")["hosts"].as_array().unwrap().len(), size as usize);
        eprintln!("{size} hosts: http://127.0.0.1:{}/", server.port);
        (daemon, server)
    });
    io::stdin().read_line(&mut String::new()).unwrap();
}
