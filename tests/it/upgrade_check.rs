//! `peermon upgrade-check`.

use peermon::model::{DaemonStatus, HostView, RejectCount};
use serde_json::{Value, json};

use crate::command::{ask, check_failure};
use crate::fake_daemon::{Answer, FakeDaemon, status, table};
use crate::rows::busy;

fn running(software: &str, names: &[&str]) -> Vec<HostView> {
    names.iter().map(|name| HostView { software: software.into(), ..busy(name, 0.1, 8, 64) }).collect()
}

#[test]
fn a_mixture_is_shown_with_the_newest_first_and_said_to_be_no_trouble() {
    let hosts = [running("2.9.0", &["a1", "a2", "b"]), running("2.10.0", &["a3"])].concat();
    let daemon = FakeDaemon::knowing(hosts);
    let said = ask(&daemon, "upgrade-check");
    assert_eq!(said.stdout, "VERSION  HOSTS\n2.10.0   1      a3\n2.9.0    3      b,a[1-2]\n");
    assert!(said.stderr.contains("3 of 4 hosts run an older version"), "{}", said.stderr);
    assert_eq!(said.code, Some(5));
    let said: Value = serde_json::from_str(&ask(&daemon, "upgrade-check --json").stdout).unwrap();
    assert_eq!(said["versions"][0], json!({ "software": "2.10.0", "hosts": ["a3"] }));
}

fn uniform_network(rejects: Vec<RejectCount>) -> FakeDaemon {
    let hosts = table(running("2.0.0", &["a", "b"]));
    FakeDaemon::answering(Answer::Old(Box::new((hosts, DaemonStatus { rejects, ..status() }))))
}

#[test]
fn names_incompatible_senders() {
    let rejects = [("older_version", 7), ("newer_version", 8), ("not_ours", 9)].map(|(reason, host)| RejectCount {
        reason: reason.into(),
        count: 3,
        last_sender: Some([192, 0, 2, host].into()),
    });
    let warnings = ask(&uniform_network(rejects.into()), "upgrade-check").stderr;
    assert!(warnings.contains("older peermon (last from 192.0.2.7)"), "{warnings}");
    assert!(warnings.contains("newer peermon (last from 192.0.2.8)"), "{warnings}");
    assert!(!warnings.contains("192.0.2.9"), "{warnings}");
}

#[test]
fn where_all_run_the_same_nothing_is_to_be_done() {
    let said = ask(&uniform_network(Vec::new()), "upgrade-check");
    assert_eq!((said.stderr.as_str(), said.code), ("", Some(0)), "{said:?}");
    check_failure(&crate::command::Place::new().run("upgrade-check"), 3, "no daemon answers", "");
}
