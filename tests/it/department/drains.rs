//! The drains of hosts that are off, and drains that replace others.

use peermon::model::{HostView, NodeId};

use super::{line_with, run};
use crate::support::department;

#[test]
fn drained_host_that_is_off_is_listed() {
    let outcome = run(&department::daemon(), "drain --list").expect_success();
    assert!(line_with(&outcome.stdout, "broken fan").contains("oak"), "{outcome:?}");
    assert!(line_with(&outcome.stderr, "down").contains("oak"), "{outcome:?}");

    // The drain of pine has expired, and that of lab-b12-13 was its shutdown.
    assert!(!outcome.stdout.contains("pine") && !outcome.stdout.contains("lab-b12-13"), "{outcome:?}");
}

#[test]
fn drain_under_an_old_address_is_not_listed() {
    let mut state = department::state();
    let old_row = state.down_hosts.iter().find(|host| host.name.short() == "oak").unwrap().clone();
    let new_row = HostView { id: NodeId::from_u64(1), ..crate::rows::host(old_row.name.as_str()) };
    state.table.hosts.extend([old_row, new_row]);
    state.table.hosts.sort_by_key(|host| host.id);

    let outcome = run(&department::serve(state), "drain --list").expect_success();
    assert!(outcome.stdout.contains("new disk") && !outcome.stdout.contains("oak"), "{outcome:?}");
}

#[test]
fn replacing_a_drain_warns() {
    let outcome = run(&department::daemon(), "drain lab-b12-[01-04] --until 2h --reason exam").expect_success();
    let warning = line_with(&outcome.stderr, "warning");
    assert!(warning.contains("lab-b12-03") && warning.ends_with("new disk"), "{outcome:?}");
    assert!(line_with(&outcome.stderr, "until").contains("lab-b12-[01-04]"), "{outcome:?}");
}

#[test]
fn drain_that_is_not_replaced_gives_no_warning() {
    // A file drains lab-c03-02, and oak cannot be changed because it has shut down.
    let outcome = run(&department::daemon(), "drain lab-c03-02 oak --reason exam");
    assert!(outcome.stderr.contains("drained lab-c03-02") && !outcome.stderr.contains("warning"), "{outcome:?}");
}

#[test]
fn unknown_drain_is_not_taken_for_none() {
    let outcome = run(&department::restarted_daemon(), "drain --list").expect_success();
    assert!(line_with(&outcome.stderr, "possibly drained").contains("oak"), "{outcome:?}");
}

#[test]
fn listed_hosts_can_be_undrained() {
    let mut state = department::state();
    let drained = state.table.hosts.iter().find(|host| host.name.short() == "lab-b12-03").unwrap().clone();
    let neighbour = state.table.hosts.iter_mut().find(|host| host.name.short() == "lab-b12-04").unwrap();
    *neighbour = HostView { id: neighbour.id, name: neighbour.name.clone(), address: neighbour.address, ..drained };
    let daemon = department::serve(state);

    let listing = run(&daemon, "drain --list").expect_success().stdout;
    let hosts = line_with(&listing, "new disk").split_whitespace().last().unwrap();
    assert_eq!(hosts, "lab-b12-[03-04].cs.example.edu");
    run(&daemon, &format!("undrain {hosts}")).expect_success();
}
