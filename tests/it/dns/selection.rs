//! Host selection options have the same meaning as in other commands.

use peermon::facts::{Drain, HostFacts};
use peermon::model::HostView;

use super::addresses::foreign_prefix;
use crate::command::check_failure;
use crate::support::dns_update::{Updater, check_changed, lab_host};
use crate::support::fake_name_server::{Behavior, FakeServer};

/// Each host is the best under a different policy. The first is the daemon's local host.
fn hosts() -> Vec<HostView> {
    let host = |number, load, cores, memory_gib: u32, age_seconds: u64| HostView {
        cores: Some(cores),
        memory_available_mib: Some(memory_gib << 10),
        age_hundredths: age_seconds * 100,
        ..lab_host(number, load)
    };
    vec![
        // Balanced cost 0.26, 0.83, 1.5, 3.1; load per core 0.01, 0, 0.5, 3; memory 1000, 3, 2, 2000 GiB.
        host(1, 0.04, 4, 1_000, 1),
        host(2, 0.0, 2, 3, 1),
        host(3, 1.0, 2, 2, 10),
        host(4, 24.0, 8, 2_000, 20),
    ]
}

#[test]
fn dns_update_supports_common_host_selection_options() {
    let server = FakeServer::start(Behavior::correct());
    let updater = Updater::with_hosts(hosts());
    for (arguments, expected_hosts) in [
        ("", &[1][..]),
        ("--policy balanced", &[1]),
        ("-c --cpu-delta 0", &[2]),
        ("--cpu --cpu-delta 0", &[2]),
        ("--policy cpu --cpu-delta 0", &[2]),
        ("-m", &[4]),
        ("--mem", &[4]),
        ("--policy mem", &[4]),
        ("--policy mem --mem-delta 2T --exclude node2,node3,node4", &[1]),
        ("-c -m", &[1]),
        ("--policy classic -m", &[4]),
        ("--exclude node1", &[2]),
        ("--exclude 10.0.0.1,node2", &[3]),
        ("--exclude-self", &[2]),
        ("--max-age 5 -n 4", &[1, 2]),
        ("--max-age 15 -n 4", &[1, 2, 3]),
        ("--min 4 -n 4 --strict", &[1, 2, 3, 4]),
    ] {
        let count_option = if arguments.contains("-n ") { "" } else { "-n 1" };
        let outcome = updater.run(&format!("--zone lab.test {count_option} --server {} {arguments}", server.address));
        let list: Vec<String> = expected_hosts.iter().map(|number| format!("10.0.0.{number} (node{number})")).collect();
        check_changed(&outcome, &format!("peermon.lab.test: added {}; removed 192.0.2.99", list.join(", ")));
    }
    let run_with_seed =
        |seed: u32| updater.run(&format!("--zone lab.test -n 2 -r --seed {seed} --server {}", server.address));
    assert_eq!(run_with_seed(7), run_with_seed(7));
    assert!((0..20).any(|seed| run_with_seed(seed) != run_with_seed(7)), "20 seeds all chose the same hosts");
}

#[test]
fn explain_option_prints_ranking_and_still_updates_dns() {
    let server = FakeServer::start(Behavior::correct());
    let mut hosts = hosts();
    let loopback = "127.0.0.1".parse().unwrap();
    (hosts[3].address, hosts[3].addresses) = (loopback, vec![loopback]);
    let updater = Updater::with_hosts(hosts);
    let outcome = updater.run(&format!("--zone lab.test --explain --seed 1 --server {}", server.address));
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    // The two idle hosts are tied.
    for row in ["  node1  0.261 ", "  node2  0.833 ", "  3  node3 "] {
        assert!(outcome.stderr.contains(row), "{outcome:?}");
    }
    assert!(outcome.stderr.contains("none of its addresses can be published"), "{outcome:?}");
    assert_ne!(server.request_counts(), (0, 0));
}

#[test]
fn explanation_starts_with_published_host() {
    let server = FakeServer::start(Behavior::correct());
    let updater = Updater::with_hosts((1..=8).map(|number| lab_host(number, 0.0)).collect());
    for seed in 0..5 {
        let outcome = updater.run(&format!("--zone lab.test -n 1 --explain --seed {seed} --server {}", server.address));
        let first_row = outcome.stderr.lines().nth(1).unwrap();
        let number = first_row.split_whitespace().nth(1).unwrap().strip_prefix("node").unwrap();
        assert!(outcome.stderr.contains(&format!("added 10.0.0.{number} ")), "{outcome:?}");
    }
}

#[test]
fn hosts_outside_known_subnets_are_excluded_by_default() {
    let server = FakeServer::start(Behavior::correct());
    let network = foreign_prefix(&["198.51.100.", "203.0.113.", "100.64.0."]).trim_end_matches('.');
    let foreign_address = format!("{network}.7").parse().unwrap();
    // This host also advertises an address in the lab's network, which it may not own.
    let foreign_host = HostView {
        address: foreign_address,
        addresses: vec![foreign_address, [10, 0, 0, 99].into()],
        ..lab_host(7, 0.0)
    };
    let updater = Updater::with_hosts(vec![lab_host(1, 8.0), lab_host(2, 8.0), foreign_host.clone()]);
    let run = |arguments: &str| updater.run(&format!("--zone lab.test -n 3 --server {} {arguments}", server.address));
    check_changed(&run(""), "peermon.lab.test: added 10.0.0.1 (node1), 10.0.0.2 (node2); removed 192.0.2.99");
    let explanation = run("--explain").stderr;
    assert!(explanation.contains("outside valid_ips and this host's networks (see --only-network"), "{explanation}");
    let restricted = run(&format!("--only-network {network},10.0.0.1"));
    check_changed(&restricted, &format!("added 10.0.0.1 (node1), {foreign_address} (node7)"));
    updater.sandbox.write_valid_ips(&format!("10.0.0\n{network}.0/24\n"));
    check_changed(&run(""), &format!("10.0.0.2 (node2), {foreign_address} (node7)"));
    updater.set_hosts(vec![foreign_host]);
    updater.sandbox.write_valid_ips("");
    check_failure(&run(""), 4, "no host is eligible (excluded: 1 in other networks)", "--only-network");
}

#[test]
fn drained_host_is_not_published() {
    let server = FakeServer::start(Behavior::correct());
    let mut facts = HostFacts::default();
    Drain::new("ada", "new disk", 60, Some(100)).add_to_facts(&mut facts);
    let drained = HostView { not_offered: true, further: facts.metadata_facts, ..lab_host(1, 0.0) };
    let updater = Updater::with_hosts(vec![drained, lab_host(2, 8.0)]);
    let outcome = updater.run(&format!("--zone lab.test -n 2 --server {}", server.address));
    check_changed(&outcome, "peermon.lab.test: added 10.0.0.2 (node2); removed 192.0.2.99");
}
