//! How many hosts the name gets without `--n`, and which of them if some have a stray load.

use std::ops::RangeInclusive;

use peermon::model::HostView;

use crate::command::Outcome;
use crate::rows::with_user_count;
use crate::support::dns_update::{Updater, lab_host};
use crate::support::fake_name_server::{Behavior, FakeServer};

fn desktops(numbers: RangeInclusive<u8>, load: f64, users: u32) -> Vec<HostView> {
    numbers.map(|number| with_user_count(lab_host(number, load), users)).collect()
}

/// `idle` hosts, followed by overloaded ones.
fn lab(idle: u8, overloaded: u8) -> Vec<HostView> {
    [desktops(1..=idle, 0.0, 0), desktops(idle + 1..=idle + overloaded, 30.0, 0)].concat()
}

fn update_new_name(hosts: Vec<HostView>, options: &str) -> Outcome {
    let server = FakeServer::start(Behavior::correct());
    Updater::with_hosts(hosts).run(&format!("--zone lab.test --server {} --dry-run {options}", server.address))
}

/// The last bytes of the addresses that a new name gets.
#[track_caller]
fn published(hosts: Vec<HostView>, options: &str) -> Vec<u8> {
    let script = update_new_name(hosts, options).expect_success().stdout;
    let additions = script.lines().filter(|line| line.starts_with("update add "));
    additions.map(|line| line.rsplit('.').next().unwrap().parse().unwrap()).collect()
}

#[test]
fn name_gets_half_of_the_good_hosts() {
    for (idle, overloaded, count) in
        [(1, 0, 1), (2, 0, 2), (3, 1, 2), (7, 0, 4), (6, 24, 5), (21, 9, 11), (30, 0, 15), (100, 0, 16)]
    {
        let hosts = published(lab(idle, overloaded), "");
        assert_eq!(hosts.len(), count, "{idle} idle, {overloaded} overloaded");
        assert!(hosts.iter().all(|number| *number <= idle), "{hosts:?}");
    }
}

#[test]
fn explicit_count_and_other_policies_are_fixed() {
    assert_eq!(published(lab(30, 0), "--n 20").len(), 20);
    assert_eq!(published(lab(3, 1), "--n 5").len(), 4);
    assert_eq!(published(lab(30, 0), "--cpu").len(), 5);
    assert_eq!(published(lab(3, 1), "--cpu").len(), 4);
}

#[test]
fn lab_without_user_counts_gets_five() {
    assert_eq!(published((1..=6).map(|number| lab_host(number, 0.0)).collect(), "").len(), 5);
}

#[test]
fn min_and_strict_count_eligible_hosts() {
    assert_eq!(published(lab(5, 0), "--strict --min 5").len(), 3);
    assert_eq!(update_new_name(lab(4, 0), "--strict").code, Some(5));
    assert_eq!(update_new_name(lab(4, 0), "--min 5").code, Some(4));
}

#[test]
fn stray_tasks_count_as_users() {
    let hosts = || [desktops(1..=3, 0.0, 3), desktops(4..=4, 2.0, 0), desktops(5..=5, 2.0, 2)].concat();
    assert_eq!(published(hosts(), "--n 1"), [4]);
    assert!(published(hosts(), "--n 1 --cpu-delta 0")[0] <= 3);

    let explanation = update_new_name(hosts(), "--explain").stderr;
    assert!(explanation.lines().nth(1).unwrap().ends_with("; stray tasks 2"), "{explanation}");
}

#[test]
fn explanation_gives_rule_of_name() {
    let server = HostView { cores: Some(64), ..with_user_count(lab_host(9, 0.0), 40) };
    let explanation = update_new_name([desktops(1..=8, 0.0, 0), vec![server]].concat(), "--explain").stderr;

    assert!(explanation.lines().nth(1).unwrap().contains("users 40"), "{explanation}");
    for part in ["32 or more CPUs", "three more logins", "man peermon-dns-update"] {
        assert!(explanation.contains(part), "{explanation}");
    }
    for part in ["at random", "--seed", "pending job counts as a user", "man peermon-query"] {
        assert!(!explanation.contains(part), "{explanation}");
    }
}

#[test]
fn loaded_server_gets_no_reserved_place() {
    let server = HostView { cores: Some(64), ..with_user_count(lab_host(9, 30.0), 0) };
    assert!(!published([desktops(1..=8, 0.0, 0), vec![server]].concat(), "").contains(&9));
}

#[test]
fn loaded_servers_displace_no_small_desktop() {
    let small_desktops = desktops(1..=8, 0.0, 0).into_iter().map(|host| HostView { cores: Some(4), ..host });
    let servers = (9..=13).map(|number| HostView { cores: Some(64), ..with_user_count(lab_host(number, 30.0), 1) });
    let hosts: Vec<HostView> = small_desktops.chain(servers).collect();
    for options in ["", "--n 5"] {
        assert!(published(hosts.clone(), options).iter().all(|number| *number <= 8), "{options}");
    }
}
