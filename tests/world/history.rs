//! What daemons remember of the last day.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::sys::signal::Signal;
use peermon::cluster::history::History;
use peermon::model::{HostState, HostView, Timestamp};
use serde_json::Value;

use crate::command::binary;
use crate::demo::Demo;
use crate::private_daemon::PrivateDaemon;
use crate::rows::busy;

/// A look each 5 s, and a crashed host is dead for others soon; two noisy cores run all other tests.
const SOON: Duration = Duration::from_secs(90);

#[track_caller]
fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < SOON, "{what}");
        thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn a_dead_hosts_last_minutes_are_known_on_all_others() {
    let demo = Demo::start(4);
    let said = |words: &str| {
        let output = demo.shell(&format!("'{}' {words}", binary().display()));
        String::from_utf8(output.stdout).unwrap()
    };
    let looks = || {
        let past: Value = serde_json::from_str(&said("history node1 --json")).unwrap_or_default();
        past["hosts"][0]["recent"]["figures"][0]["mean"].as_array().map_or(0, Vec::len)
    };
    wait_until("it is remembered", || looks() >= 2);
    demo.shell(demo.commands().into_iter().find(|line| line.starts_with("kill ")).unwrap());
    wait_until("its end is in the diary", || said("events").contains("node1  dead"));
    let text = said("history node1");
    assert!(
        text.starts_with("node1: dead, last seen at ") && text.contains("LOAD ") && text.contains("node1  dead"),
        "{text}"
    );
    let then = said("query --at 1s");
    assert!(!then.contains("node1  up") && then.contains("node1  ") && then.contains("node2  up"), "{then}");
    let wrong = demo.shell(&format!("'{}' history node9", binary().display()));
    assert_eq!(wrong.status.code(), Some(4));
    demo.end();
}

/// What `peermon` with these words and `--json` says to the daemon whose files are there.
fn asked(folder: &Path, words: &[&str]) -> Value {
    let socket = folder.join("peermon/9.sock");
    let output = Command::new(binary()).args(words).args(["--json", "--socket"]).arg(socket).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[test]
fn who_is_started_again_remembers() {
    let folder = tempfile::tempdir().unwrap();
    let looks = || {
        let past = asked(folder.path(), &["history", "alone"]);
        past["hosts"][0]["recent"]["figures"][0]["mean"].as_array().map_or(0, Vec::len)
    };
    let first = PrivateDaemon::start(folder.path(), "alone", 28891, None);
    wait_until("two looks", || looks() >= 2);
    first.end(Signal::SIGTERM);
    let _second = PrivateDaemon::start(folder.path(), "alone", 28891, None);
    wait_until("it has them, and a new one", || looks() >= 3);
}

/// What a daemon would have in its file that has seen `node7` freeze an hour ago.
fn file_of_a_night() -> Vec<u8> {
    let (start, minute) = (Timestamp::from_micros(0), Duration::from_secs(60));
    let mut history = History::new(start, 24, false);
    for look in 0..1_440_u32 {
        let state = if look < 720 { HostState::Fresh } else { HostState::Dead };
        history.note(start.after(look * minute / 12), [HostView { state, ..busy("node7", 6.0, 8, 64) }].into_iter());
    }
    let past = ciborium::Value::Bytes(history.save());
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let file = ciborium::Value::Map(vec![("wall_seconds".into(), wall.into()), ("past".into(), past)]);
    let mut bytes = Vec::new();
    ciborium::into_writer(&file, &mut bytes).unwrap();
    bytes
}

#[test]
fn a_new_machine_is_told_by_its_neighbour_how_the_night_was() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (folder.path().join("old"), folder.path().join("new"));
    // It lies where the daemon says, in a folder of this host.
    let before = PrivateDaemon::start(&old, "old", 28893, Some(28895));
    wait_until("it answers", || !asked(&old, &["events"]).is_null());
    before.end(Signal::SIGTERM);
    let places = [old.join("peermon"), old.join("peermon").join(nix::unistd::gethostname().unwrap())];
    let file = places.iter().map(|folder| folder.join("9.history")).find(|file| file.exists()).unwrap();
    fs::write(file, file_of_a_night()).unwrap();
    let _first = PrivateDaemon::start(&old, "old", 28893, Some(28895));
    wait_until("it has its file", || asked(&old, &["history", "node7"])["hosts"][0]["state"] == "dead");
    let _second = PrivateDaemon::start(&new, "new", 28895, Some(28893));
    wait_until("it is told", || !asked(&new, &["history", "node7"])["heard_from"][0].is_null());
    let past = asked(&new, &["history", "node7"]);
    assert_eq!((&past["heard_from"][0]["name"], &past["hosts"][0]["state"]), (&"old".into(), &"dead".into()), "{past}");
    let load = past["hosts"][0]["day"]["figures"][0]["mean"].as_array().unwrap();
    assert!(
        load.iter().filter(|value| value.as_u64().is_some_and(|load| (74..=76).contains(&load))).count() >= 10,
        "{past}"
    );
}
