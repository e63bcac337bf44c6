//! The shipped alert rules and Grafana queries.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use peermon::history::{History, STEP_DURATION};
use peermon::model::{HostState, HostView, Timestamp};
use serde_json::Value;

use super::prometheus::{Prometheus, check_with_promtool, lint_metrics};
use super::server::Server;
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::readme::code_blocks;
use crate::rows::host;
use crate::skip;
use crate::support::troubled_lab;
use crate::support::wait::{ensure, eventually_within};

/// The GPU-hours query has data only from the next full minute.
const TIMEOUT: Duration = Duration::from_secs(180);

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

pub(super) fn manual_block(kind: &str) -> String {
    code_blocks(&read("docs/monitoring.md")).into_iter().find(|block| block.kind == kind).unwrap().lines.join("\n")
}

#[test]
fn alert_rules_and_gpu_hours_query_pass_promtool() {
    if skip::unless_installed(&["/usr/bin/promtool"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let query = format!("expr: {}", manual_block("promql"));
    let tests = read("tests/data/prometheus/alerts.test.yml").replace("expr: GPU_HOURS", &query);
    let dashboard: Value = serde_json::from_str(&read("packaging/grafana/peermon.json")).unwrap();
    let tile = dashboard["panels"].as_array().unwrap().iter().find(|panel| panel["title"] == "Free GPUs").unwrap();
    let tests = tests.replace("expr: FREE_GPUS", &format!("expr: {}", tile["targets"][0]["expr"]));
    fs::write(dir.path().join("tests.yml"), tests).unwrap();
    fs::write(dir.path().join("alerts.yml"), read("packaging/prometheus/alerts.yml")).unwrap();
    check_with_promtool(dir.path(), "check rules alerts.yml");
    check_with_promtool(dir.path(), "test rules tests.yml");
}

/// The troubled lab, plus the dead host `expired`, which only the history knows.
fn daemon() -> FakeDaemon {
    let start = Timestamp::from_micros(0);
    let mut history = History::new(start, 24, false);
    history.record_host_samples(start, [host("expired")].into_iter());
    history.record_host_samples(
        start.after(STEP_DURATION),
        [HostView { state: HostState::Dead, ..host("expired") }].into_iter(),
    );
    let state = (table(troubled_lab::hosts()), history, start.after(STEP_DURATION));
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new(state)))
}

#[test]
fn prometheus_alerts_fire_and_dashboard_queries_return_data() {
    if skip::unless_installed(&["/usr/bin/prometheus", "/usr/bin/promtool"]) {
        return;
    }
    let (daemon, dir) = (daemon(), tempfile::tempdir().unwrap());
    let server = Server::start(&daemon, "--people");
    lint_metrics(&server.get("/metrics?all=1"));
    // The promtool test covers the delays.
    let rules = read("packaging/prometheus/alerts.yml");
    let rules: Vec<&str> = rules.lines().filter(|line| !line.trim_start().starts_with("for: ")).collect();
    fs::write(dir.path().join("alerts.yml"), rules.join("\n")).unwrap();
    let prometheus = Prometheus::start(dir.path(), &manual_block("yaml").replace("9180", &server.port.to_string()));

    let firing = || {
        let alerts = prometheus.get("/api/v1/alerts")["data"]["alerts"].as_array().cloned().unwrap_or_default();
        let mut summaries: Vec<_> =
            alerts.iter().map(|alert| alert["annotations"]["summary"].as_str().unwrap().to_owned()).collect();
        summaries.sort();
        summaries
    };
    let expected = [
        "Check fan \"2\" warns on sick",
        "Check gpu warns on gpus",
        "Check sshd fails on sick",
        "GPU 0 on gpus has failed",
        "GPU 2 on gpus is reserved by bob but idle",
        "crashed is down",
        "expired is down",
        "scratch on full is full or filling up",
    ];
    let wait_for_alerts = |expected: &[&str]| {
        eventually_within(TIMEOUT, || ensure(firing() == expected, format_args!("{:?}", firing())));
    };
    wait_for_alerts(&expected);

    let dashboard: Value = serde_json::from_str(&read("packaging/grafana/peermon.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    assert!(panels.iter().any(|panel| panel["title"].as_str().unwrap().starts_with("GPU-hours")));
    for target in panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap()) {
        // Some panels omit zeros, and no host in this lab is under pressure.
        let expression = target["expr"].as_str().unwrap().replace("$host", ".*").replace(" > 0", "");
        eventually_within(TIMEOUT, || ensure(!prometheus.query(&expression).is_empty(), &expression));
    }

    drop(server);
    wait_for_alerts(&["Prometheus gets no metrics from peermon serve"]);
    for tile in panels.iter().filter(|panel| panel["type"] == "stat") {
        // A range query would still return the last values, and the default thresholds are green and red.
        assert_eq!(tile["targets"][0]["instant"], true);
        assert_eq!(tile["fieldConfig"]["defaults"]["thresholds"]["steps"][0]["color"], "text");
        assert!(prometheus.query(tile["targets"][0]["expr"].as_str().unwrap()).is_empty());
    }
}

#[test]
fn dashboard_overview_names_every_problem() {
    let daemon = daemon();
    let overview = Server::start(&daemon, "").overview("warning");
    let summary = |name: &str| {
        let host = overview["hosts"].as_array().unwrap().iter().find(|host| host["name"] == name).unwrap();
        (host["severity"].as_str(), host["note"].as_str(), host["matches"] == true)
    };
    assert_eq!(summary("full"), (Some("warning"), Some("disk.scratch: scratch is full"), true));
    assert_eq!(summary("sick"), (Some("failing"), Some("sshd: refuses port 22; fan \"2\": slow | noisy"), false));
    assert_eq!(summary("gpus"), (Some("failing"), Some("gpu.0: A100 failed"), false));
    assert_eq!(summary("healthy"), (None, None, false));
}

/// Only Grafana's import dialog fills in `__inputs`, so a provisioned dashboard needs a variable.
#[test]
fn grafana_data_source_is_a_variable() {
    let dashboard: Value = serde_json::from_str(include_str!("../../../packaging/grafana/peermon.json")).unwrap();
    let variables = dashboard["templating"]["list"].as_array().unwrap();
    let source = variables.iter().find(|variable| variable["type"] == "datasource").unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        assert_eq!(panel["datasource"]["uid"], format!("${{{}}}", source["name"].as_str().unwrap()));
    }
}
