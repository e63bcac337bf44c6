//! What the commands say about a host that has died.

use std::sync::Arc;

use peermon::facts::{HealthCheckLevel, HealthCheckResult};
use peermon::history::History;
use peermon::model::{HostState, HostView};
use serde_json::Value;

use super::{DAY, HOUR, record, time};
use crate::command::run_against;
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host, with_facts};

const NOW: u64 = 10 * DAY;

/// node2 is dead for an hour of the last day. Its disk has long been full, its clock was wrong earlier, and its fan fails
/// afterwards.
fn hosts_at(second: u64) -> Vec<HostView> {
    let outage = NOW - 3 * HOUR..NOW - 2 * HOUR;
    let problems = [("disk", DAY..NOW), ("clock", DAY..NOW - 5 * HOUR), ("fan", outage.end..NOW)];
    let results: Vec<_> = problems
        .iter()
        .filter(|(_, period)| period.contains(&second))
        .map(|(name, _)| HealthCheckResult::new(HealthCheckLevel::Warning, name, "is bad"))
        .collect();

    let mut node2 = with_facts(host("node2"), |facts| _ = HealthCheckResult::add_results_to_facts(&results, facts));
    node2.labels = vec!["seat=B1-2".parse().unwrap()];
    if outage.contains(&second) {
        node2.state = HostState::Dead;
    }
    vec![host("node1"), node2]
}

/// It has only the history, like a daemon that has restarted.
fn daemon() -> FakeDaemon {
    let mut history = History::new(time(0), 720, false);
    record(&mut history, 0..NOW, hosts_at);
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(hosts_at(NOW)), history, time(NOW)))))
}

#[test]
fn death_lists_the_open_problems() {
    let daemon = daemon();
    for command in ["events", "events node2 --since 4h", "history node2"] {
        let text = run_against(&daemon, command).expect_success().stdout;
        let death = text.lines().find_map(|line| line.split_once(" dead")).unwrap_or_else(|| panic!("{text}"));
        assert_eq!(death.1.trim(), "disk: is bad", "{command}");
    }

    let log: Value = serde_json::from_str(&run_against(&daemon, "events --json").stdout).unwrap();
    let death = log["events"].as_array().unwrap().iter().find(|event| event["what"] == "dead").unwrap();
    assert_eq!(death["reason"], "seat=B1-2");
}

#[test]
fn dead_host_keeps_its_problems_in_top() {
    let dead = HostView { state: HostState::Dead, ..hosts_at(2 * DAY).remove(1) };
    let daemon = FakeDaemon::with_hosts(vec![host("node1"), dead]);
    let screen = run_against(&daemon, "top --once").expect_success().stdout;
    assert!(screen.lines().any(|line| line.contains("dead") && line.contains("clock: is bad")), "{screen}");
}

#[test]
fn show_admits_that_consumers_are_lost() {
    let daemon = daemon();
    let details = run_against(&daemon, "show node2").expect_success().stdout;
    let (_, death) = details.split_once("Last death").unwrap_or_else(|| panic!("{details}"));
    assert!(["3 h", "disk: is bad", "lost"].iter().all(|part| death.contains(part)), "{death}");
    assert!(!run_against(&daemon, "show node1").expect_success().stdout.contains("death"));
}
