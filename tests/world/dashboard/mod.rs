//! The dashboard in Chromium. With `PEERMON_BLESS=1`, `overview_shows_totals` rewrites docs/page.png.

mod driver;
pub mod example;

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use peermon::model::{HostState, HostView};
use serde_json::json;

use crate::fake_daemon::{Answer, FakeDaemon, table};
use crate::rows::busy;
use crate::serve::Site;
use crate::serve::server::Server;
use crate::skip;
pub use driver::Browser;
use driver::{DESKTOP, PHONE};

/// WebDriver key codes. `CLEAR` is Ctrl-A, then Backspace.
const CLEAR: &str = "\u{e009}a\u{e000}\u{e003}";
const ENTER: &str = "\u{e007}";
const LEFT: &str = "\u{e012}";

pub fn is_unavailable() -> bool {
    skip::without(&["/usr/bin/chromium", "/usr/bin/chromedriver"])
}

fn open(daemon: &FakeDaemon, path: &str) -> (Server, Browser) {
    let (server, browser) = (Server::start(daemon, ""), Browser::open());
    browser.visit(server.port, path);
    (server, browser)
}

fn texts(selector: &str) -> String {
    format!("[...document.querySelectorAll('{selector}')].map(element => element.textContent)")
}

fn count(selector: &str) -> String {
    format!("document.querySelectorAll('{selector}').length")
}

#[test]
fn follows_real_daemons() {
    if is_unavailable() {
        return;
    }
    let (site, browser) = (Site::open(), Browser::open());
    browser.visit(site.port, "");
    browser.until(&texts("td.name"), &json!(["login", "node1", "node2", "node3"]));
    browser.at("th button", None);
    browser.until(&texts("td.name"), &json!(["node3", "node2", "node1", "login"]));
    browser.at("#filter", Some("node2"));
    browser.until(&texts("td.name"), &json!(["node2"]));
    browser.at("td a", Some(ENTER));
    browser.shows("Load per core");
    site.drain("3.sock", "<img src=x onerror=alert(1)>");
    browser.shows("Drained: <img src=x onerror=alert(1)>");
    browser.does("back", &json!({}));
    browser.until(&texts("td.state"), &json!(["drained"]));
    browser.at("#filter", Some(CLEAR));
    site.kill_node1();
    browser.until(&texts("td.state"), &json!(["up", "drained", "down", "collector"]));
    browser.check_log();
    drop(browser);
    site.end();
}

#[test]
fn overview_shows_totals() {
    if is_unavailable() {
        return;
    }
    let daemon = example::lab(12);
    let (_server, browser) = open(&daemon, "");
    browser.until(&count(".sparkline"), &json!(11));
    for text in ["10 of 12", "1 down", "1 drained", "7 of 16", "Last seen 3 h"] {
        browser.shows(text);
    }
    if env::var_os("PEERMON_BLESS").is_some() {
        browser.resize((1280, 700));
        fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/page.png"), browser.screenshot()).unwrap();
    }
    browser.at("#filter", Some("gpu_free>2"));
    browser.shows("did you mean 'gpus_free'?");
    browser.at("#filter", Some(&format!("{CLEAR}gpus_free == 1")));
    browser.does("refresh", &json!({}));
    browser.until(&texts("td.name"), &json!(["gpu2"]));
    browser.at(".command button", None);
    browser.at("#filter", Some(&format!("{CLEAR}\u{e009}v")));
    browser.until("document.querySelector('#filter').value", &json!("ssh gpu2"));
    browser.at("#filter", Some(CLEAR));
    browser.at("nav a[href*=rooms]", None);
    browser.shows("Down, seat unknown\nnode9");
    browser.check_log();
}

#[test]
fn host_page_has_charts_with_gaps() {
    if is_unavailable() {
        return;
    }
    let daemon = example::lab(12);
    let (server, browser) = open(&daemon, "#/host/node5");
    let pieces = "document.querySelector('.plot .line')?.getAttribute('d').match(/M/g).length";
    browser.until(pieces, &json!(2));
    browser.at(".plot", Some(&LEFT.repeat(45)));
    browser.shows("· no data");
    browser.visit(server.port, "#/host/node9");
    browser.until(&texts("[aria-pressed=true]"), &json!(["24 hours"]));
    browser.until(pieces, &json!(1));
    browser.visit(server.port, "#/host/node7");
    for text in ["Replacing a fan", "2096", "1 TiB", "22.04"] {
        browser.shows(text);
    }
    browser.check_log();
}

#[test]
fn refresh_keeps_the_users_place() {
    if is_unavailable() {
        return;
    }
    let hosts =
        |load| (1..=60).map(|n| busy(&format!("node{n}"), if n == 30 { load } else { f64::from(n) }, 64, 8)).collect();
    let daemon = FakeDaemon::knowing(hosts(30.0));
    let (_server, browser) = open(&daemon, "#/hosts?sort=load");
    browser.shows("node30");
    browser.run("(link => { link.focus(); getSelection().selectAllChildren(link); scrollTo(0, 600); })(document.querySelectorAll('td a')[29])");
    let place = "[document.activeElement.textContent, String(getSelection()), scrollY]";
    for (load, row) in [(25.5, 25), (33.5, 32)] {
        daemon.set(Answer::Table(Box::new(table(hosts(load)))));
        browser.until(&format!("{}.indexOf('node30')", texts("td.name")), &json!(row));
        assert_eq!(browser.run(place), json!(["node30", "node30", 600]));
    }
    daemon.set(Answer::Bytes(Vec::new()));
    browser.shows("Showing stale data");
    assert_eq!(browser.run(&count("td.name")), 60);
    daemon.set(Answer::Table(Box::new(table(hosts(1.0)))));
    browser.until(&count(".stale"), &json!(0));
}

#[test]
fn markup_stays_text() {
    if is_unavailable() {
        return;
    }
    let daemon = example::lab_with_markup();
    let (server, browser) = open(&daemon, "");
    for (view, words) in [
        ("host/node1", "by reason check model fact error version"),
        ("hosts?group=<i>group", "reason group"),
        ("gpus", "model"),
        ("grid", "reason"),
        ("hosts?q=cores>'<i>filter'", "filter"),
        ("events", "reason"),
    ] {
        browser.visit(server.port, &format!("#/{view}"));
        words.split(' ').for_each(|word| browser.shows(&format!("<i>{word}")));
        assert_eq!(browser.run(&count("i")), 0, "{view}");
    }
    assert!(!server.get("/").contains("<i>"));
    browser.check_log();
}

#[test]
fn views_are_accessible() {
    if is_unavailable() || skip::without(&["/usr/bin/npm"]) {
        return;
    }
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/web");
    assert!(Command::new(tools.join("install")).status().unwrap().success());
    let axe = fs::read_to_string(tools.join("node_modules/axe-core/axe.min.js")).unwrap();
    let daemon = example::lab(12);
    let (server, browser) = open(&daemon, "");
    browser.does("execute/sync", &json!({ "script": axe, "args": [] }));
    let violations = "axe.run().then(result => result.violations.map(rule => [rule.id, rule.nodes[0].html, rule.nodes[0].failureSummary]))";
    for (screen, theme) in [(DESKTOP, "light"), (PHONE, "dark")] {
        browser.resize(screen);
        for (view, element) in [
            ("hosts", ".sparkline"),
            ("grid", ".grid"),
            ("rooms", ".rooms"),
            ("gpus", ".model"),
            ("events", ".event"),
            ("host/gpu1", ".plot"),
        ] {
            browser.visit(server.port, &format!("#/{view}?theme={theme}&group=room"));
            browser.until(&format!("{} > 0", count(element)), &json!(true));
            assert_eq!(browser.run(violations), json!([]), "{view}, {theme}");
            assert_eq!(browser.run("document.documentElement.scrollWidth"), screen.0, "{view}");
        }
    }
}

#[test]
fn grid_fits_300_hosts_on_one_screen() {
    if is_unavailable() {
        return;
    }
    let daemon = example::lab(300);
    let (server, browser) = open(&daemon, "#/grid?group=room");
    browser.until(&count("a.tile"), &json!(300));
    assert_eq!(browser.run("document.documentElement.scrollHeight"), DESKTOP.1);
    browser.visit(server.port, "#/hosts");
    browser.shows("Showing 100 of 300");
    browser.at(".more button", None);
    browser.until(&count("td.name"), &json!(300));
}

#[test]
fn rooms_are_drawn_from_labels_or_from_a_plan() {
    if is_unavailable() {
        return;
    }
    let at = |name: &str, seat: &str, load| HostView {
        labels: vec![format!("seat={seat}").parse().unwrap()],
        ..busy(name, load, 8, 64)
    };
    let dead = HostView { state: HostState::Dead, ..at("ada", "B12-3", 0.0) };
    let daemon = FakeDaemon::knowing(vec![
        at("noether", "B12-10", 0.1),
        at("gauss", "B12-2", 7.0),
        dead,
        at("euler", "C1-1", 0.0),
    ]);
    let (_labelled, browser) = open(&daemon, "#/rooms");
    let rooms = "[...document.querySelectorAll('.rooms section')].map(room => [room.querySelector('h2').textContent, \
                 [...room.querySelector('div').children].map(seat => seat.innerText.trim().replace(/\\s+/g, ' '))])";
    browser.until(rooms, &json!([["B12", ["2 busy", "3 down", "10 free"]], ["C1", ["1 free"]]]));

    let plan = daemon.socket().with_file_name("plan");
    fs::write(&plan, "# B12 <i>\nnoether - ada\n\ngauss <b>\n# C1\nEULER\n").unwrap();
    let planned = Server::start(&daemon, &format!("--seats {}", plan.display()));
    assert!(planned.warnings.ends_with("seat plan: <b>"), "{}", planned.warnings);
    browser.visit(planned.port, "#/rooms");
    let seats = ["noether free", "", "ada down", "gauss busy", "<b> unknown", ""];
    browser.until(rooms, &json!([["B12 <i>", seats], ["C1", ["EULER free"]]]));
    browser.at("a.tile", None);
    browser.until(&texts("h1"), &json!(["noether"]));
    browser.check_log();
}

#[test]
#[ignore = "for work on the page: serves example labs until Enter is pressed"]
fn preview() {
    let _labs = [12, 300].map(|size| {
        let daemon = example::lab(size);
        let server = Server::start(&daemon, "");
        assert_eq!(server.overview("")["hosts"].as_array().unwrap().len(), size as usize);
        eprintln!("{size} hosts: http://127.0.0.1:{}/", server.port);
        (daemon, server)
    });
    io::stdin().read_line(&mut String::new()).unwrap();
}
