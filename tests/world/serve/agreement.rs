//! Asks every view the same questions about [one lab](mixed_lab), and compares the answers with its known contents.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::server::Server;
use crate::command::Sandbox;
use crate::dashboard::mixed_lab;
use crate::fake_daemon::FakeDaemon;

struct Views {
    daemon: FakeDaemon,
    server: Server,
}

impl Views {
    fn start(options: &str) -> Self {
        let daemon = mixed_lab::start();
        Self { server: Server::start(&daemon, options), daemon }
    }

    fn run(&self, arguments: &str) -> String {
        Sandbox::new().run_against(&self.daemon, arguments).expect_success().stdout
    }

    fn run_json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.run(arguments)).unwrap()
    }

    fn get_json(&self, path: &str) -> Value {
        serde_json::from_str(&self.server.get(path)).unwrap()
    }

    /// The hosts that the dashboard lists for `filter`.
    fn dashboard_hosts(&self, filter: &str) -> Vec<String> {
        let overview = self.server.overview(filter);
        assert_eq!(overview["filter_error"], json!(null), "{filter}");
        names(&overview["hosts"], "name", |host| host["matches"] == true)
    }

    /// The host of each GPU that the dashboard lists for `filter`.
    fn dashboard_gpus(&self, filter: &str) -> Vec<String> {
        let overview = self.server.overview(filter);
        let gpus = overview["hosts"].as_array().unwrap().iter().flat_map(|host| host["gpus"].as_array().unwrap());
        names(&gpus.cloned().collect(), "host", |gpu| gpu["matches"] == true)
    }

    /// The instance of each sample of `metric` that has the text `label`, repeated as often as its value says.
    fn metric_hosts(&self, metric: &str, label: &str) -> Vec<String> {
        let prefix = format!("{metric}{{instance=\"");
        let mut hosts = Vec::new();
        for line in self.server.get("/metrics?all=1").lines().filter(|line| line.contains(label)) {
            let Some(sample) = line.strip_prefix(&prefix) else { continue };
            let value = sample.rsplit(' ').next().unwrap().parse().unwrap();
            hosts.extend(vec![sample.split('"').next().unwrap().to_owned(); value]);
        }
        hosts.sort();
        hosts
    }

    /// Checks that every filter of hosts selects `expected`, which is sorted.
    #[track_caller]
    fn check_filter(&self, filter: &str, expected: &[&str]) {
        let listed = self.run_json(&format!("query --all --json --where {filter}"));
        assert_eq!(names(&listed["nodes"], "name", |_| true), expected, "query: {filter}");
        assert_eq!(first_column(&self.run(&format!("top --where {filter}")), 2), expected, "top: {filter}");
        assert_eq!(self.dashboard_hosts(filter), expected, "dashboard: {filter}");
    }
}

/// The sorted values of `key` in the objects of `list` that `is_wanted` accepts.
fn names(list: &Value, key: &str, is_wanted: impl Fn(&Value) -> bool) -> Vec<String> {
    let wanted = list.as_array().unwrap().iter().filter(|item| is_wanted(item));
    let mut names: Vec<String> = wanted.map(|item| item[key].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

fn first_column(table: &str, heading_lines: usize) -> Vec<&str> {
    let mut names: Vec<&str> =
        table.lines().skip(heading_lines).filter_map(|line| line.split_whitespace().next()).collect();
    names.sort_unstable();
    names
}

/// The cell of the form `FREE/TOTAL` at the right of each row that has one.
fn gpu_cells(table: &str) -> BTreeMap<&str, &str> {
    let is_gpu_cell = |word: &&str| word.len() == 3 && word.as_bytes()[1] == b'/';
    let rows = table.lines().map(str::split_whitespace);
    rows.filter_map(|mut words| Some((words.next()?, words.rfind(is_gpu_cell)?))).collect()
}

#[test]
fn all_views_agree_with_the_lab() {
    let views = Views::start("");
    check_free_gpus(&views);
    check_users(&views);
    check_failing_hosts(&views);
}

fn check_free_gpus(views: &Views) {
    let free = ["gpu1", "gpu1"];
    for list in [views.run_json("gpus --json"), views.get_json("/api/v1/gpus")] {
        assert_eq!(names(&list["gpus"], "host", |gpu| gpu["state"] == "free"), free);
    }
    assert_eq!(first_column(&views.run("gpus --free"), 1), free);
    assert_eq!(views.metric_hosts("peermon_gpus_free", ""), free);
    assert_eq!(views.metric_hosts("peermon_gpu_state", "state=\"free\""), free);
    assert_eq!(views.dashboard_gpus("free"), free);

    for list in [views.run_json("query --all --json"), views.get_json("/api/v1/hosts?all=1")] {
        assert_eq!(names(&list["nodes"], "name", |host| host["gpus_free"] == 2), ["gpu1"]);
        let without_free_gpus = ["gpu2", "gpu3", "gpu4", "gpu5", "gpu6", "login"];
        assert_eq!(names(&list["nodes"], "name", |host| host["gpus_free"] == 0), without_free_gpus);
    }
    for filter in ["gpus_free>0", "gpu(1)", "gpu(2)"] {
        views.check_filter(filter, &["gpu1"]);
    }
    assert_eq!(first_column(&views.run("top --gpu 2"), 2), ["gpu1"]);
    assert_eq!(views.run_json("inventory --list")["gpu_free"]["hosts"], json!(["gpu1"]));

    let top = views.run("top");
    assert!(top.contains("free: 14 cores") && top.contains("2 of 9 GPUs"), "{top}");
    for table in [top, views.run("query --all --fields name,gpu_list")] {
        let cells = gpu_cells(&table);
        assert_eq!(["gpu1", "gpu2", "gpu3", "login"].map(|host| cells[host]), ["2/4", "0/1", "0/2", "0/1"], "{table}");
    }
}

fn check_users(views: &Views) {
    for (user, gpus, hosts) in
        [("ada", &["gpu1", "gpu2"][..], &["gpu1", "gpu2", "login"][..]), ("adam", &["gpu1"], &["gpu1"])]
    {
        for list in [views.run_json("gpus --json"), views.get_json("/api/v1/gpus")] {
            assert_eq!(names(&list["gpus"], "host", |gpu| gpu["user_names"] == json!([user])), gpus);
        }
        assert_eq!(views.metric_hosts("peermon_gpu_user_share_ratio", &format!("user=\"{user}\"")), gpus);
        assert_eq!(views.dashboard_gpus(user), gpus);
        assert_eq!(views.dashboard_hosts(user), hosts);
    }
    assert_eq!(views.dashboard_gpus("reserved"), ["gpu1", "gpu1"]);
    assert_eq!(views.dashboard_gpus("busy"), ["gpu2"]);
    assert_eq!(views.dashboard_gpus("failed"), ["gpu2"]);
}

fn check_failing_hosts(views: &Views) {
    let failing = ["gpu2", "node12"];
    views.check_filter("failing", &failing);
    views.check_filter("state==failing", &failing);
    views.check_filter("state==warning", &["node11"]);
    for list in [views.run_json("query --all --json"), views.get_json("/api/v1/hosts?all=1")] {
        assert_eq!(names(&list["nodes"], "name", |host| host["failing"] == true), failing);
    }
    assert_eq!(views.metric_hosts("peermon_problems", ""), ["gpu2", "node11", "node12"]);
}

#[test]
fn unavailable_gpus_keep_their_own_state() {
    let views = Views::start("");
    let hosts = views.run_json("query --all --json --where name==gpu3");
    assert_eq!(hosts["nodes"][0]["gpu_list"][0]["free"], true);

    let gpus = views.run_json("gpus --json --gpu 2");
    assert_eq!(names(&gpus["gpus"], "host", |gpu| gpu["state"] == "unavailable"), ["gpu3", "gpu3"]);

    let history = views.get_json("/api/v1/hosts/gpu3/history");
    let figures = history["hosts"][0]["day"]["figures"].as_array().unwrap();
    let taken = figures.iter().find(|series| series["figure"] == "gpus_busy_percent").unwrap();
    assert_eq!(taken["max"].as_array().unwrap().iter().filter_map(Value::as_u64).max(), Some(0));

    let outcome = Sandbox::new().run_against(&views.daemon, "query --gpu 2 --where name==gpu3 --explain");
    assert!(outcome.stderr.lines().any(|line| line.contains("gpu3") && line.contains("new disk")), "{outcome:?}");

    let outcome = Sandbox::new().run_against(&views.daemon, "query --gpu 2 --where name==gpu3 --wait=1s");
    assert!(outcome.stderr.contains("timed out"), "{outcome:?}");

    let unknown = views.run_json("query --all --json --where name==node12");
    assert_eq!(unknown["nodes"][0]["gpus_free"], json!(null));
}

#[test]
fn failing_host_stays_up_and_eligible() {
    let views = Views::start("");
    let eligible = views.run_json("query --json --where state==up");
    assert_eq!(names(&eligible["nodes"], "name", |host| host["state"] == "fresh"), ["gpu1", "gpu2", "node11"]);
    assert_eq!(views.run_json("query --all --json --where failing&&drained")["nodes"][0]["name"], "node12");
}

#[test]
fn hidden_names_are_neither_served_nor_matched() {
    let (open, private) = (Views::start(""), Views::start("--no-people"));
    for path in ["/api/v1/hosts?all=1", "/api/v1/hosts/gpu3", "/data/host?name=gpu3", "/data/host?name=gpu4"] {
        assert_eq!([&open, &private].map(|views| views.server.get(path).contains("carol")), [true, false], "{path}");
    }
    assert_eq!(open.dashboard_hosts("drained_by =~ car*"), ["gpu3", "gpu4"]);
    for filter in ["drained_by =~ car*", "adam"] {
        assert_eq!(private.dashboard_hosts(filter), [""; 0], "{filter}");
        assert_eq!(private.dashboard_gpus(filter), [""; 0], "{filter}");
    }
}

#[test]
fn hiding_users_keeps_the_rest_of_a_drain() {
    let views = Views::start("--no-people");
    let field = |host: &str, key: &str| views.get_json(&format!("/api/v1/hosts/{host}"))["nodes"][0][key].clone();
    assert!(field("gpu3", "drained_by").is_string());
    assert_eq!(field("gpu3", "drain_reason"), "new disk");
    assert_eq!(field("node12", "drained_by"), "a check");
}
