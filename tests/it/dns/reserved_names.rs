//! Names that have another purpose. By default, the fake server gives every name the address 192.0.2.99.

use domain::base::iana::Rcode;
use peermon::model::HostView;

use crate::command::{Outcome, check_failure};
use crate::support::dns_update::{Updater, check_changed, host_at, lab_host, lab_hosts, run_with_key};
use crate::support::fake_name_server::{Action, Behavior, FakeServer};

/// A host whose second address is the one that the fake server reports.
fn published_host(name: &str) -> HostView {
    let mut host = HostView { name: name.parse().unwrap(), ..lab_host(20, 0.0) };
    host.addresses.push([192, 0, 2, 99].into());
    host
}

fn collector(name: &str) -> HostView {
    HostView { collector: true, ..published_host(name) }
}

/// Runs `dns-update` in a lab that also has `host`.
fn run_beside(host: HostView, arguments: &str) -> (Outcome, FakeServer) {
    let server = FakeServer::start(Behavior::correct());
    let updater = Updater::with_hosts([lab_hosts(), vec![host]].concat());
    let outcome = updater.run(&format!("--zone lab.test --server {} --timeout 10 {arguments}", server.address));
    (outcome, server)
}

#[test]
fn name_server_keeps_its_address() {
    for arguments in ["--name ns", "--name NS.lab.test.", "--name ns --dry-run"] {
        let (outcome, server) = run_with_key(Behavior::correct(), arguments);
        check_failure(&outcome, 2, "ns.lab.test is a name server", "an earlier run may have replaced");
        assert_eq!(server.applied_updates(), 0);
    }
}

#[test]
fn collector_keeps_its_address() {
    for name in ["peermon", "PeerMon.Lab.test"] {
        for arguments in ["", "--dry-run"] {
            let (outcome, server) = run_beside(collector(name), arguments);
            check_failure(&outcome, 2, "peermon.lab.test is the name of a collector", "--name, or delete the record");
            assert_eq!(server.applied_updates(), 0);
        }
    }
}

#[test]
fn similar_names_are_updated() {
    let unpublished_collector = HostView { addresses: vec![[10, 0, 0, 20].into()], ..collector("peermon") };
    for host in [published_host("peermon"), collector("gate"), collector("peermon.other.test"), unpublished_collector] {
        check_changed(&run_beside(host, "-n 1").0, "removed 192.0.2.99");
    }
}

#[test]
fn failed_name_server_query_only_warns() {
    // The queries for the two address families and for the zone come first.
    let query_actions = vec![Action::Correct, Action::Correct, Action::Correct, Action::Code(Rcode::REFUSED)];
    let (outcome, server) = run_with_key(Behavior { query_actions, ..Behavior::correct() }, "");
    assert!(outcome.expect_success().stderr.contains("warning: could not check the zone's name servers"));
    assert_eq!(server.applied_updates(), 1);
}

#[test]
fn unchanged_name_needs_no_further_query() {
    let address = [192, 0, 2, 99].into();
    let host = HostView { address, addresses: vec![address], ..lab_host(20, 0.0) };
    let (outcome, server) = run_beside(host, "--ttl 30 --only-network 192.0.2");
    assert_eq!(outcome.expect_success().stderr, "");
    assert_eq!(server.request_counts(), (3, 0));
}

/// A server whose names have addresses in the lab's subnet, where the members end in 1 to 10.
fn records(ttl: u32, numbers: &[u8]) -> Behavior {
    Behavior {
        ttl,
        addresses: numbers.iter().map(|number| [10, 0, 0, *number].into()).collect(),
        ..Behavior::correct()
    }
}

#[test]
fn foreign_addresses_are_kept() {
    for (numbers, listed) in [(&[80][..], "10.0.0.80"), (&[1], "10.0.0.1"), (&[1, 2, 80], "10.0.0.2, 10.0.0.80")] {
        for arguments in ["-n 1", "-n 1 --dry-run"] {
            let (outcome, server) = run_with_key(records(31, numbers), arguments);
            check_failure(&outcome, 2, listed, "use a different --name; if this name should go to the lab, delete");
            assert_eq!(server.applied_updates(), 0);
        }
    }
}

#[test]
fn addresses_of_one_member_are_no_round_robin() {
    let server = FakeServer::start(records(3600, &[20, 21]));
    let host = host_at(20, 0.0, &["10.0.0.20", "10.0.0.21"]);
    let second_daemon = host_at(21, 0.0, &["10.0.0.21", "10.0.0.20"]);
    let updater = Updater::with_hosts([lab_hosts(), vec![host, second_daemon]].concat());
    check_failure(&updater.run(&format!("--zone lab.test --server {}", server.address)), 2, "is in use", "--name");
}

#[test]
fn records_of_the_lab_are_replaced() {
    for (behavior, arguments) in [
        // PeerMon 1.1 and an updater with a long TTL, whose hosts have gone.
        (records(30, &[80, 81]), ""),
        (records(300, &[80]), "--ttl 300"),
        // A round robin of members, a new name, and a new name below a wildcard.
        (records(3600, &[9, 10]), ""),
        (records(3600, &[]), ""),
        (Behavior { is_wildcard: true, ..records(3600, &[80]) }, ""),
        (Behavior { is_wildcard: true, ..records(30, &[80]) }, ""),
    ] {
        let (preview, _) = run_with_key(behavior.clone(), &format!("-n 1 --dry-run {arguments}"));
        assert!(preview.expect_success().stdout.contains(" A 10.0.0.1\nsend"), "{behavior:?}");

        let (outcome, server) = run_with_key(behavior, &format!("-n 1 {arguments}"));
        check_changed(&outcome, "added 10.0.0.1 (node1)");
        assert_eq!(server.applied_updates(), 1);
    }
}

#[test]
fn script_expects_no_addresses_below_wildcard() {
    let (outcome, _) = run_with_key(Behavior { is_wildcard: true, ..records(3600, &[80]) }, "--dry-run");
    assert!(outcome.stdout.contains("prereq nxrrset peermon.lab.test. A\n"), "{outcome:?}");
}

#[test]
fn dropped_advisory_queries_leave_time_for_update() {
    // The two address queries come first, then that for the zone, and then that for its name servers.
    for answered in [2, 3] {
        let query_actions = [vec![Action::Correct; answered], vec![Action::NoResponse]].concat();
        let (outcome, server) = run_with_key(Behavior { query_actions, ..Behavior::correct() }, "--timeout 5");
        assert!(outcome.expect_success().stderr.contains("added 10.0.0.1"));
        assert_eq!(server.applied_updates(), 1);
    }
}

#[test]
fn guard_survives_one_lost_packet() {
    for timeout in [1, 5] {
        let query_actions = [vec![Action::Correct; 3], vec![Action::NoResponse, Action::Correct]].concat();
        let behavior = Behavior { query_actions, ..Behavior::correct() };
        let (outcome, _) = run_with_key(behavior, &format!("--name ns --timeout {timeout}"));
        check_failure(&outcome, 2, "is a name server", "--name");
    }
}
