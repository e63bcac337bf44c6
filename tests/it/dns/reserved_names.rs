//! Names that belong to a name server or a collector. The fake server gives every name the address 192.0.2.99.

use domain::base::iana::Rcode;
use peermon::model::HostView;

use crate::command::{Outcome, check_failure};
use crate::support::dns_update::{Updater, check_changed, lab_host, lab_hosts, run_with_key};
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
