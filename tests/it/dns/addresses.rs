//! Which networks and address families are published. The known network is 10.0.0.0/24.

use peermon::facts::mark_sshd_missing;
use peermon::model::{HostView, NetworkList};
use peermon::os::net::addresses::interface_subnets;

use crate::rows::with_facts;
use crate::support::dns_update::{Updater, host_at, lab_host};
use crate::support::fake_name_server::{Behavior, FakeServer};

/// The first of `prefixes` that this machine is not in. `dns-update` also accepts the subnets of the real interfaces.
pub(super) fn foreign_prefix(prefixes: &[&'static str]) -> &'static str {
    let local_networks = NetworkList::default().with_interfaces(interface_subnets());
    prefixes.iter().find(|prefix| !local_networks.accepts(format!("{prefix}7").parse().unwrap())).unwrap()
}

/// An address outside the known networks.
fn distant(prefixes: &[&'static str], number: u8) -> String {
    format!("{}{number}", foreign_prefix(prefixes))
}

const PUBLIC: &[&str] = &["198.51.100.", "203.0.113."];
const PRIVATE: &[&str] = &["172.29.7.", "192.168.207.", "10.207.7."];
const SHARED: &[&str] = &["100.64.7.", "100.127.7."];
const UNIQUE_LOCAL: &[&str] = &["fd12:3456:7::", "fd65:4321:7::"];
const PUBLIC_IPV6: &[&str] = &["2001:db8:7::", "2001:db8:8::"];

/// Checks the addresses that a network with a key publishes. 2001:db8:1::/64 is known too.
#[track_caller]
fn check_published(hosts: &[HostView], options: &str, expected: &[&str]) {
    let server = FakeServer::start(Behavior::correct());
    let updater = Updater::with_hosts(hosts.to_vec());
    updater.set_keyed_hosts(hosts.to_vec());
    updater.sandbox.write_valid_ips("10.0.0\n2001:db8:1::/64\n");

    let outcome = updater.run(&format!("--zone lab.test --server {} --dry-run {options}", server.address));
    let script = outcome.expect_success().stdout;
    let additions = script.lines().filter(|line| line.starts_with("update add "));
    let published: Vec<&str> = additions.map(|line| line.rsplit(' ').next().unwrap()).collect();
    assert_eq!(published, expected);
}

#[test]
fn idle_host_in_other_subnet_is_published() {
    for prefixes in [PUBLIC, PRIVATE, SHARED] {
        let address = distant(prefixes, 2);
        check_published(&[lab_host(1, 30.0), host_at(2, 0.0, &[&address])], "-n 1", &[&address]);
    }
}

#[test]
fn distant_private_address_yields_to_public_one() {
    let public = distant(PUBLIC, 1);
    for prefixes in [PRIVATE, SHARED, UNIQUE_LOCAL] {
        let hosts = [host_at(1, 30.0, &[&public]), host_at(2, 0.0, &[&distant(prefixes, 2)]), lab_host(3, 0.0)];
        check_published(&hosts, "--family both", &["10.0.0.3", &public]);
    }
}

#[test]
fn useless_public_address_displaces_no_host() {
    let private = distant(PRIVATE, 2);
    let without_sshd = with_facts(host_at(1, 0.0, &[&distant(PUBLIC, 1)]), mark_sshd_missing);
    let public_only_in_ipv6 = host_at(1, 30.0, &["10.0.0.1", "2001:db8:1::1"]);
    for other in [without_sshd, public_only_in_ipv6] {
        check_published(&[other, host_at(2, 0.0, &[&private])], "-n 1", &[&private]);
    }
}

#[test]
fn host_with_late_lease_is_published() {
    let public = distant(PUBLIC, 1);
    for prefixes in [PUBLIC_IPV6, UNIQUE_LOCAL] {
        let late = host_at(2, 0.0, &[&distant(prefixes, 2), "10.0.0.2"]);
        check_published(&[host_at(1, 30.0, &[&public]), late], "-n 1", &["10.0.0.2"]);
    }
}

#[test]
fn key_does_not_lift_other_filters() {
    let hosts = [host_at(1, 30.0, &["10.0.0.1", &distant(PUBLIC_IPV6, 1)]), host_at(2, 0.0, &[&distant(PUBLIC, 2)])];
    check_published(&hosts[..1], "--family both", &["10.0.0.1"]);
    check_published(&hosts, "--only-network 10.0.0", &["10.0.0.1"]);
}

fn dual_stack(number: u8) -> HostView {
    host_at(number, 0.0, &[&format!("10.0.0.{number}"), &format!("2001:db8:1::{number}")])
}

fn ipv6_only(number: u8) -> HostView {
    host_at(number, 0.0, &[&format!("2001:db8:1::{number}")])
}

#[test]
fn rare_ipv6_addresses_are_omitted() {
    let ipv4 = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
    check_published(&[dual_stack(1), lab_host(2, 0.0), lab_host(3, 0.0)], "", &ipv4);
    check_published(&[dual_stack(1), lab_host(2, 0.0), lab_host(3, 0.0), ipv6_only(4)], "", &ipv4);

    let with_equal_bridge = |number| host_at(number, 0.0, &[&format!("10.0.0.{number}"), "2001:db8:1::1"]);
    check_published(&[1, 2, 3].map(with_equal_bridge), "", &ipv4);
}

#[test]
fn common_or_requested_ipv6_is_published() {
    let hosts = [dual_stack(1), dual_stack(2), lab_host(3, 0.0), lab_host(4, 0.0)];
    check_published(&hosts[..3], "", &["10.0.0.1", "10.0.0.2", "10.0.0.3", "2001:db8:1::1", "2001:db8:1::2"]);
    check_published(&hosts[1..], "--family both", &["10.0.0.2", "10.0.0.3", "10.0.0.4", "2001:db8:1::2"]);
    check_published(&hosts[1..], "--family 6", &["2001:db8:1::2"]);

    check_published(&[ipv6_only(1), ipv6_only(2)], "", &["2001:db8:1::1", "2001:db8:1::2"]);
    let second_daemon = host_at(2, 0.0, &["2001:db8:1::1"]);
    check_published(&[ipv6_only(1), second_daemon], "", &["2001:db8:1::1"]);
}
