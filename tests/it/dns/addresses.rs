//! Which networks and address families are published. The known network is 10.0.0.0/24.

use std::sync::Arc;
use std::time::Duration;

use peermon::facts::mark_sshd_missing;
use peermon::history::History;
use peermon::model::job::JobList;
use peermon::model::{DaemonStatus, HostState, HostView, NetworkList, Timestamp};
use peermon::os::net::addresses::interface_subnets;

use crate::command::check_failure;
use crate::fake_daemon::{self, DaemonState, status, table};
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
    for prefixes in [PUBLIC, PRIVATE] {
        let address = distant(prefixes, 2);
        check_published(&[lab_host(1, 30.0), host_at(2, 0.0, &[&address])], "-n 1", &[&address]);
    }
}

#[test]
fn one_public_host_displaces_no_private_ones() {
    let private = [distant(PRIVATE, 2), distant(PRIVATE, 3)];
    let hosts =
        [host_at(1, 30.0, &[&distant(PUBLIC, 1)]), host_at(2, 0.0, &[&private[0]]), host_at(3, 0.0, &[&private[1]])];
    check_published(&hosts, "-n 2", &[&private[0], &private[1]]);
}

#[test]
fn public_lab_omits_distant_private_host() {
    let public = [1, 2, 3].map(|number| distant(PUBLIC, number));
    for prefixes in [PRIVATE, UNIQUE_LOCAL] {
        // The host's second address is in a known network, as that of Docker's bridge may be.
        let mut hosts = vec![host_at(4, 0.0, &[&distant(prefixes, 4), "10.0.0.99"]), lab_host(5, 0.0)];
        hosts.extend((1..).zip(&public).map(|(number, address)| host_at(number, 30.0, &[address])));
        check_published(&hosts, "--family both", &["10.0.0.5", &public[0], &public[1], &public[2]]);

        for host in &mut hosts[2..] {
            host.state = HostState::Left;
        }
        check_published(&hosts, "--family both", &["10.0.0.5"]);
    }
}

#[test]
fn old_rows_of_running_hosts_do_not_count() {
    let public = [1, 2].map(|number| distant(PUBLIC, number));
    let mut hosts = vec![host_at(3, 0.0, &[&distant(PRIVATE, 3)])];
    for (number, address) in (1..).zip(&public) {
        let restarted = host_at(number, 30.0, &[address]);
        let old_row = host_at(10 + number, 0.0, &[&distant(PRIVATE, number)]);
        hosts.push(HostView { name: restarted.name.clone(), state: HostState::Left, ..old_row });
        hosts.push(restarted);
    }
    check_published(&hosts, "-n 3", &[&public[0], &public[1]]);
}

#[test]
fn private_lab_stays_private_over_a_weekend() {
    const HOUR: u64 = 3_600;
    let time = |hours: u64| Timestamp::ZERO.after(Duration::from_secs(hours * HOUR));
    let private = [2, 3, 4].map(|number| host_at(number, 0.0, &[&distant(PRIVATE, number)]));
    let off = private.clone().map(|host| HostView { state: HostState::Left, age_hundredths: 60 * HOUR * 100, ..host });
    let public = host_at(1, 30.0, &[&distant(PUBLIC, 1)]);

    let mut history = History::new(time(0), 720, false);
    history.set_sample_interval(Duration::from_secs(HOUR));
    for hour in 0..=60 {
        let others = if hour == 0 { &private } else { &off };
        history.record_host_samples(time(hour), others.iter().chain([&public]).cloned());
    }

    let running = vec![public, private[0].clone()];
    let updater = Updater::with_hosts(running.clone());
    let state = DaemonState {
        table: table(running),
        status: DaemonStatus { keyed: true, ..status() },
        history,
        now: time(60),
        down_hosts: table(off[1..].to_vec()).hosts,
        checkup: None,
        jobs: JobList::default(),
    };
    updater.daemon.set_behavior(fake_daemon::Behavior::Complete(Arc::new(state)));

    let server = FakeServer::start(Behavior::correct());
    let script = updater.run(&format!("--zone lab.test --server {} --dry-run -n 1", server.address));
    assert!(script.stdout.contains(&distant(PRIVATE, 2)), "{script:?}");
}

#[test]
fn vpn_addresses_need_only_network() {
    let address = distant(SHARED, 2);
    let hosts = vec![host_at(2, 0.0, &[&address, "10.0.0.2"])];
    let updater = Updater::with_hosts(hosts.clone());
    updater.set_keyed_hosts(hosts.clone());
    let server = FakeServer::start(Behavior::correct());
    let outcome = updater.run(&format!("--zone lab.test --server {}", server.address));
    check_failure(&outcome, 4, "1 in other networks", "--only-network");

    check_published(&hosts, "--only-network 10.0.0", &["10.0.0.2"]);
    check_published(&hosts, "--only-network 100.64.0.0/10", &[&address]);
    check_published(&[hosts[0].clone(), lab_host(1, 30.0)], "", &["10.0.0.1"]);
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

    // The second room's IPv6 subnet is not known.
    let in_second_room = host_at(3, 0.0, &["10.0.0.3", &distant(PUBLIC_IPV6, 3)]);
    check_published(&[dual_stack(1), dual_stack(2), in_second_room], "", &ipv4);

    let with_equal_bridge = |number| host_at(number, 0.0, &[&format!("10.0.0.{number}"), "2001:db8:1::1"]);
    check_published(&[1, 2, 3].map(with_equal_bridge), "", &ipv4);
}

#[test]
fn common_or_requested_ipv6_is_published() {
    let hosts = [dual_stack(1), dual_stack(2), lab_host(3, 0.0), lab_host(4, 0.0)];
    check_published(&hosts[..2], "", &["10.0.0.1", "10.0.0.2", "2001:db8:1::1", "2001:db8:1::2"]);
    check_published(&hosts[1..], "--family both", &["10.0.0.2", "10.0.0.3", "10.0.0.4", "2001:db8:1::2"]);
    check_published(&hosts[1..], "--family 6", &["2001:db8:1::2"]);

    check_published(&[ipv6_only(1), ipv6_only(2)], "", &["2001:db8:1::1", "2001:db8:1::2"]);
    let second_daemon = host_at(2, 0.0, &["2001:db8:1::1"]);
    check_published(&[ipv6_only(1), second_daemon], "", &["2001:db8:1::1"]);
}
