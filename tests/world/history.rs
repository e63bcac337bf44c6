//! The daemons' history of the last 24 hours.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use peermon::history::History;
use peermon::model::{HostState, HostView, Timestamp};
use serde_json::Value;

use crate::command::binary;
use crate::demo::Demo;
use crate::rows::host_with_load;
use crate::support::daemon::{CLIENT_PORT, Host};
use crate::support::wait::{ensure, eventually_within};

/// Allows for one sample every 5 s and for crash detection while other tests load the machine.
const TIMEOUT: Duration = Duration::from_secs(90);

#[track_caller]
fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    eventually_within(TIMEOUT, || ensure(condition(), description));
}

#[test]
fn peers_keep_history_of_dead_host() {
    let demo = Demo::start(4);
    let run = |args: &str| {
        let output = demo.shell(&format!("'{}' {args}", binary().display()));
        String::from_utf8(output.stdout).unwrap()
    };
    let samples = || {
        let history_reply: Value = serde_json::from_str(&run("history node1 --json")).unwrap();
        history_reply["hosts"][0]["recent"]["figures"].clone()
    };
    let simulated_samples = samples();
    wait_until("a live sample is recorded", || samples() != simulated_samples);
    demo.shell(demo.commands().into_iter().find(|line| line.starts_with("kill ")).unwrap());
    wait_until("the event log shows the crash", || run("events").contains("node1  dead"));
    let text = run("history node1");
    assert!(
        text.starts_with("node1: dead, last seen at ") && text.contains("LOAD ") && text.contains("node1  dead"),
        "{text}"
    );
    let past_table = run("query --at 1s");
    assert!(
        !past_table.contains("node1  up") && past_table.contains("node1  ") && past_table.contains("node2  up"),
        "{past_table}"
    );
    let unknown_host = demo.shell(&format!("'{}' history node9", binary().display()));
    assert_eq!(unknown_host.status.code(), Some(4));
    demo.stop();
}

/// Runs `peermon` with `arguments` and `--json`. Returns null if it prints nothing.
fn query_json(host: &Host, arguments: &str) -> Value {
    serde_json::from_str(&host.run(&format!("{arguments} --json")).stdout).unwrap_or_default()
}

#[test]
fn history_survives_daemon_restart() {
    let mut host = Host::new();
    let sample_count = |host: &Host| {
        let history_reply = query_json(host, "history alone");
        history_reply["hosts"][0]["recent"]["figures"][0]["mean"].as_array().map_or(0, Vec::len)
    };
    host.start("alone");
    wait_until("two samples are recorded", || sample_count(&host) >= 2);
    host.start("alone");
    wait_until("the old samples are restored and a new one is added", || sample_count(&host) >= 3);
}

/// Returns a history file in which `node7` died an hour ago.
fn history_file_with_dead_host() -> Vec<u8> {
    let (start, minute) = (Timestamp::from_micros(0), Duration::from_secs(60));
    let mut history = History::new(start, 24, false);
    for sample in 0..1_440_u32 {
        let state = if sample < 720 { HostState::Fresh } else { HostState::Dead };
        history.record_host_samples(
            start.after(sample * minute / 12),
            [HostView { state, ..host_with_load("node7", 6.0, 8, 64) }].into_iter(),
        );
    }
    let saved_history = ciborium::Value::Bytes(history.save());
    let wall_seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let file = ciborium::Value::Map(vec![("wall_seconds".into(), wall_seconds.into()), ("past".into(), saved_history)]);
    let mut bytes = Vec::new();
    ciborium::into_writer(&file, &mut bytes).unwrap();
    bytes
}

#[test]
fn new_host_backfills_history_from_peer() {
    let new = Host::new();
    let mut old = Host::new().with_seed(new.address);
    let mut new = new.with_seed(old.address);
    // Run the daemon once to learn where it stores its history, which may be a per-host directory.
    old.start("old");
    wait_until("the daemon replies", || !query_json(&old, "events").is_null());
    old.stop();
    let state_dir = old.path(".local/state/peermon");
    let candidate_dirs = [state_dir.join(nix::unistd::gethostname().unwrap()), state_dir];
    let file =
        candidate_dirs.iter().map(|dir| dir.join(format!("{CLIENT_PORT}.history"))).find(|file| file.exists()).unwrap();
    fs::write(file, history_file_with_dead_host()).unwrap();
    old.start("old");
    wait_until("the old host has loaded the file", || query_json(&old, "history node7")["hosts"][0]["state"] == "dead");
    new.start("new");
    wait_until("the new host has received the history", || {
        !query_json(&new, "history node7")["heard_from"][0].is_null()
    });
    let history_reply = query_json(&new, "history node7");
    assert_eq!(
        (&history_reply["heard_from"][0]["name"], &history_reply["hosts"][0]["state"]),
        (&"old".into(), &"dead".into()),
        "{history_reply}"
    );
    let load = history_reply["hosts"][0]["day"]["figures"][0]["mean"].as_array().unwrap();
    assert!(
        load.iter().filter(|value| value.as_u64().is_some_and(|load| (74..=76).contains(&load))).count() >= 10,
        "{history_reply}"
    );
}
