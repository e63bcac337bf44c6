//! What a person at a terminal is reminded of, and no script.

use std::fs;
use std::time::{Duration, SystemTime};

use peermon::model::{DaemonStatus, HostView};

use crate::command::{Outcome, Place, binary};
use crate::fake_daemon::{Answer, FakeDaemon, status, table};
use crate::rows::{host, talkative};

/// On a terminal, which shows stdout and stderr.
fn look(place: &Place, daemon: &FakeDaemon, arguments: &str) -> String {
    let typed = format!("'{}' {arguments} --socket '{}'", binary().display(), daemon.socket().display());
    let mut command = place.program("script", "-qec");
    let outcome: Outcome = command.arg(typed).arg("/dev/null").output().unwrap().into();
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    outcome.stdout
}

#[test]
fn a_person_who_looks_at_an_open_network_is_told_so_once_a_day() {
    let of = |status: DaemonStatus| FakeDaemon::answering(Answer::Old(Box::new((table(vec![host("a")]), status))));
    let (place, open, closed) = (Place::new(), of(status()), of(DaemonStatus { keyed: true, ..status() }));
    let is_told = |daemon: &FakeDaemon| look(&place, daemon, "query").contains("warning: this network is open: ");
    // No script is, and no closed network is open.
    let piped: Outcome = place.peermon("query --socket").arg(open.socket()).output().unwrap().into();
    assert_eq!(piped.stderr, "");
    assert_eq!([&closed, &open, &open, &open].map(is_told), [false, true, false, false]);
    let told = place.home.path().join(".local/state/peermon/told-open");
    let yesterday = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap() - Duration::from_secs(86_401);
    fs::write(&told, yesterday.as_secs().to_string()).unwrap();
    assert_eq!([&open, &open].map(is_told), [true, false]);
    // Where it cannot be remembered nobody is told each time.
    fs::remove_file(&told).unwrap();
    fs::remove_dir(told.parent().unwrap()).unwrap();
    fs::write(told.parent().unwrap(), "").unwrap();
    assert!(!is_told(&open));
}

#[test]
fn after_the_upgrade_of_some_hosts_a_person_is_told_once_how_many_tell_less() {
    let older = [host("a"), host("b")];
    let mixed: Vec<HostView> = older.iter().cloned().chain([talkative(host("c"))]).collect();
    let place = Place::new();
    let is_told = |hosts: &[HostView]| {
        let said = look(&place, &FakeDaemon::knowing(hosts.to_vec()), "query");
        said.contains("2 of 3 hosts run an older peermon and do not report GPUs")
    };
    assert_eq!([&older[..], &mixed[2..], &mixed, &mixed].map(is_told), [false, false, true, false]);
}
