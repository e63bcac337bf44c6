//! A lab without workers is a failure, unless they have shut down cleanly or been drained.

use peermon::facts::{Drain, HEALTH_DRAIN_AUTHOR, SHUTDOWN_DRAIN_AUTHOR};
use peermon::model::{DaemonStatus, HostState, HostView};
use peermon::wire::client::HostTable;

use crate::command::Outcome;
use crate::rows::with_facts;
use crate::support::dns_update::{Updater, lab_host};
use crate::support::fake_daemon::{status, table};
use crate::support::fake_name_server::{Behavior, FakeServer};

/// A host that was last heard `minutes` ago.
fn down(number: u8, state: HostState, minutes: u64) -> HostView {
    HostView { state, age_hundredths: minutes * 6000, ..lab_host(number, 0.0) }
}

/// A host that `author` drained `minutes` ago.
fn drained(number: u8, author: &str, minutes: u64) -> HostView {
    let host = HostView { not_offered: true, uptime_seconds: Some(86_400), ..lab_host(number, 0.0) };
    let drain = Drain::new(author, "repair", minutes * 60, host.uptime_seconds);
    with_facts(host, |facts| drain.add_to_facts(facts))
}

/// The table of a collector.
fn lab(workers: &[HostView]) -> HostTable {
    table([&[HostView { collector: true, ..lab_host(1, 0.0) }], workers].concat())
}

/// Checks that the name server is left alone.
fn run(table: HostTable, status: DaemonStatus, options: &str) -> Outcome {
    let server = FakeServer::start(Behavior::correct());
    let updater = Updater::with_hosts(table.hosts.clone());
    updater.set_state(table, status);
    let outcome = updater.run(&format!("--zone lab.test --server {} {options}", server.address));
    assert_eq!(server.request_counts(), (0, 0));
    outcome
}

#[test]
fn clean_night_is_silent() {
    let left = down(2, HostState::Left, 1);
    for (workers, options) in [
        (vec![left.clone(), down(3, HostState::Left, 2)], ""),
        (vec![left.clone()], "--dry-run"),
        (vec![left.clone()], "--min 3 --strict"),
        (vec![left.clone(), down(3, HostState::Dead, 9)], ""),
        (vec![left, lab_host(3, 0.0)], "--exclude node3"),
        // The collector has had peers, and has forgotten them.
        (vec![], ""),
    ] {
        let outcome = run(lab(&workers), status(), options).expect_success();
        assert_eq!(outcome.stdout + &outcome.stderr, "", "{options}");
    }
}

#[test]
fn drained_lab_is_silent() {
    for workers in [
        [drained(2, "ada", 1), drained(3, "ada", 1)],
        [drained(2, SHUTDOWN_DRAIN_AUTHOR, 1), down(3, HostState::Dead, 9)],
        [drained(2, "ada", 600), down(3, HostState::Left, 1)],
    ] {
        let outcome = run(lab(&workers), status(), "").expect_success();
        assert_eq!(outcome.stdout + &outcome.stderr, "", "{workers:?}");
    }
}

#[test]
fn other_empty_labs_fail() {
    let left = down(2, HostState::Left, 2);
    let unavailable = HostView { not_offered: true, age_hundredths: 20_000, ..lab_host(3, 0.0) };
    for (table, options) in [
        (lab(&[left.clone(), down(3, HostState::Dead, 1)]), ""),
        (lab(&[left.clone(), unavailable]), ""),
        (lab(&[drained(2, "ada", 600), down(3, HostState::Dead, 1)]), ""),
        (lab(&[left.clone(), drained(3, HEALTH_DRAIN_AUTHOR, 1)]), ""),
        (lab(&[left.clone(), lab_host(3, 0.0)]), "--min 2"),
        (lab(&[lab_host(3, 0.0)]), "--exclude node3"),
        (HostTable { isolated: true, ..lab(&[left]) }, ""),
        (HostTable { isolated: true, ..lab(&[]) }, ""),
    ] {
        assert_eq!(run(table.clone(), status(), options).code, Some(4), "{table:?} {options}");
    }

    let never_joined = DaemonStatus { last_heard_hundredths: None, ..status() };
    assert_eq!(run(lab(&[]), never_joined, "").code, Some(4));
}
