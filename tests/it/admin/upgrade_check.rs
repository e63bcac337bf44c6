//! `peermon upgrade-check`.

use peermon::model::{DaemonStatus, HostView, RejectCount};
use serde_json::{Value, json};

use crate::command::{check_failure, run_against};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::host_with_load;

fn hosts_running(software: &str, names: &[&str]) -> Vec<HostView> {
    names.iter().map(|name| HostView { software: software.into(), ..host_with_load(name, 0.1, 8, 64) }).collect()
}

#[test]
fn mixed_versions_are_listed_newest_first() {
    let hosts = [hosts_running("2.9.0", &["a1", "a2", "b"]), hosts_running("2.10.0", &["a3"])].concat();
    let daemon = FakeDaemon::with_hosts(hosts);
    let outcome = run_against(&daemon, "upgrade-check");
    assert_eq!(outcome.stdout, "VERSION  HOSTS\n2.10.0   1      a3\n2.9.0    3      b,a[1-2]\n");
    assert!(outcome.stderr.contains("3 of 4 hosts run an older version"), "{}", outcome.stderr);
    assert!(outcome.stderr.contains("older than 4.0.0 together"), "{}", outcome.stderr);
    assert_eq!(outcome.code, Some(5));
    let report: Value = serde_json::from_str(&run_against(&daemon, "upgrade-check --json").stdout).unwrap();
    assert_eq!(report["versions"][0], json!({ "software": "2.10.0", "hosts": ["a3"] }));
}

fn uniform_network(rejects: Vec<RejectCount>) -> FakeDaemon {
    let hosts = table(hosts_running("2.0.0", &["a", "b"]));
    FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((hosts, DaemonStatus { rejects, ..status() }))))
}

#[test]
fn warns_about_peers_with_incompatible_protocol_version() {
    let rejects = [("older_version", 7), ("newer_version", 8), ("not_ours", 9)].map(|(reason, host)| RejectCount {
        reason: reason.into(),
        count: 3,
        last_sender: Some([192, 0, 2, host].into()),
    });
    let warnings = run_against(&uniform_network(rejects.into()), "upgrade-check").stderr;
    assert!(warnings.contains("older peermon (last from 192.0.2.7)"), "{warnings}");
    assert!(warnings.contains("newer peermon (last from 192.0.2.8)"), "{warnings}");
    assert!(!warnings.contains("192.0.2.9"), "{warnings}");
}

#[test]
fn uniform_versions_exit_0_without_warning() {
    let outcome = run_against(&uniform_network(Vec::new()), "upgrade-check");
    assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(0)), "{outcome:?}");
    check_failure(&crate::command::Sandbox::new().run("upgrade-check"), 3, "no daemon answers", "");
}
