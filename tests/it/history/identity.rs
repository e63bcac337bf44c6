//! Which host a history belongs to, and when a host that is down was last seen.

use std::sync::Arc;
use std::time::Duration;

use peermon::history::{Contact, FileRole, FileWrite, History, Recorder};
use peermon::model::{HistoryQuery, HostState, HostView, Timestamp};
use serde_json::Value;

use crate::command::run_against;
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host;

fn time(seconds: u64) -> Timestamp {
    Timestamp::ZERO.after(Duration::from_secs(seconds))
}

fn record(history: &mut History, seconds: std::ops::Range<u64>, hosts: &[HostView]) {
    for second in seconds.step_by(5) {
        history.record_host_samples(time(second), hosts.iter().cloned());
    }
}

/// A host with the address of node2.
fn successor(name: &str) -> HostView {
    HostView { name: name.parse().unwrap(), ..host("node2") }
}

/// node2 goes down in `state` after ten minutes. After another ten, a host called `name` appears at its address.
fn history_with_successor(state: HostState, name: &str) -> History {
    let mut history = History::new(time(0), 24, false);
    record(&mut history, 0..600, &[host("node1"), host("node2")]);
    record(&mut history, 600..1_200, &[host("node1"), HostView { state, ..host("node2") }]);
    record(&mut history, 1_200..1_500, &[host("node1"), successor(name)]);
    history
}

fn events(history: &History) -> Vec<String> {
    let events = history.query(time(1_615), &HistoryQuery::Events).events;
    events.iter().map(|event| format!("{} {}", event.name, event.what)).collect()
}

fn daemon(hosts: Vec<HostView>, history: History, now: Timestamp) -> FakeDaemon {
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(hosts), history, now))))
}

#[test]
fn new_host_does_not_inherit_a_crash() {
    let history = history_with_successor(HostState::Dead, "laptop");
    assert_eq!(events(&history), ["node2 dead", "laptop joined"]);

    let daemon = daemon(vec![host("node1"), successor("laptop")], history, time(1_495));
    let outcome = run_against(&daemon, "query --output nagios");
    assert!(outcome.code != Some(0) && outcome.stdout.contains("down: node2"), "{outcome:?}");
}

#[test]
fn crashed_host_regains_its_address() {
    let mut history = history_with_successor(HostState::Dead, "laptop");
    let laptop = HostView { state: HostState::Dead, ..successor("laptop") };
    record(&mut history, 1_500..1_560, &[host("node1"), laptop]);
    record(&mut history, 1_560..1_620, &[host("node1"), host("node2")]);
    assert_eq!(events(&history), ["node2 dead", "laptop joined", "laptop dead", "node2 back"]);
}

#[test]
fn temporary_name_raises_no_alarm() {
    // node2 is reset and reinstalled. It runs under the image's name until it is configured.
    let mut history = history_with_successor(HostState::Dead, "template");
    record(&mut history, 1_500..1_620, &[host("node1"), host("node2")]);

    let daemon = daemon(vec![host("node1"), host("node2")], history, time(1_615));
    run_against(&daemon, "query --output nagios").expect_success();
}

#[test]
fn renamed_host_keeps_its_history() {
    assert_eq!(events(&history_with_successor(HostState::Left, "gauss")), ["gauss left", "gauss back"]);
    assert_eq!(events(&history_with_successor(HostState::Dead, "node2.edu")), ["node2.edu dead", "node2.edu back"]);
}

#[test]
fn new_host_is_saved_in_a_snapshot() {
    let mut recorder = Recorder::new(History::new(time(0), 24, false), time(0), 1_800_000_000);
    record(&mut recorder.history, 0..600, &[host("node1"), host("node2")]);
    assert!(!recorder.due_writes().is_empty());

    record(&mut recorder.history, 600..660, &[host("node1"), HostView { state: HostState::Dead, ..host("node2") }]);
    record(&mut recorder.history, 660..720, &[host("node1"), successor("laptop")]);
    assert!(matches!(recorder.due_writes()[..], [.., FileWrite::Replace(FileRole::Current, _)]));
}

#[test]
fn last_seen_is_the_last_sample() {
    // node2 is up for an hour. The daemon is then off for ten minutes, and finds no peer when it is back.
    let mut history = History::new(time(0), 24, false);
    record(&mut history, 0..60, &[host("node1")]);
    record(&mut history, 60..3_605, &[host("node1"), host("node2")]);
    let empty = History::new(time(4_200), 24, false);
    let mut history = empty.restore_from_bytes(time(4_200), &history.save(), Duration::from_secs(600)).unwrap();
    for second in (4_200..=4_300).step_by(5) {
        let silence = Duration::from_secs(second - 4_200);
        history.set_contact(Contact { local_id: host("node1").id, silence, is_isolated: true });
        history.record_host_samples(time(second), [host("node1")].into_iter());
    }

    let daemon = daemon(vec![host("node1")], history, time(4_300));
    let outcome = run_against(&daemon, "query --all --json --where name==node2").expect_success();
    let list: Value = serde_json::from_str(&outcome.stdout).unwrap();
    assert_eq!(list["nodes"][0]["age_seconds"].as_f64(), Some(700.0), "{list}");
}
