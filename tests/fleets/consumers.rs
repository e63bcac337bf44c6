//! What a change of a host's heaviest programs costs its peers, and how soon they see it.

use std::collections::BTreeMap;

use peermon::facts::{Consumer, Consumers, Drain, HostFacts, Load, Usage};
use peermon::sim::Fleet;

use super::{converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

const HOSTS: usize = 32;

/// Longer than the fast digest comparisons that follow a change of metadata.
const SECONDS_PER_CHANGE: f64 = 15.0;

fn consumers(cpu_hundredths: u32) -> Consumers {
    let usage = Usage { cpu_hundredths, memory_mib: 1_000 };
    Consumers { list: vec![Consumer { user: None, program: None, usage }], ..Consumers::default() }
}

/// The facts of a host whose only program uses this much CPU time.
fn busy_host(cpu_hundredths: u32) -> HostFacts {
    let mut facts = HostFacts {
        load: Load { load1_hundredths: Some(50), memory_available_mib: Some(12_000) },
        cores: Some(8),
        memory_total_mib: Some(15_900),
        uptime_seconds: Some(86_400 + u64::from(cpu_hundredths)),
        ..HostFacts::default()
    };
    consumers(cpu_hundredths).add_to_facts(&mut facts, usize::MAX);
    facts
}

fn is_shown_everywhere(fleet: &Fleet, host: usize, cpu_hundredths: u32) -> bool {
    fleet.live_hosts().all(|observer| {
        let view = fleet.host_as_seen_by(observer, fleet.id(host)).unwrap();
        Consumers::from_host(&view) == Some(consumers(cpu_hundredths))
    })
}

fn digest_count(fleet: &Fleet) -> u64 {
    fleet.traffic_by_kind()["card hash"].0
}

#[test]
fn change_costs_each_peer_few_datagrams() {
    let mut fleet = converged_fleet(31, HOSTS, 5.0, 0);
    let mut extra_by_kind = BTreeMap::<&str, (f64, f64)>::new();
    for host in 0..HOSTS {
        // A copy of the fleet shows what the hosts would have sent without the change.
        let mut unchanged = fleet.clone();
        unchanged.run(seconds(SECONDS_PER_CHANGE));
        fleet.broadcast_facts(host, busy_host(80)).run(seconds(SECONDS_PER_CHANGE));

        for (kind, (datagrams, bytes)) in fleet.traffic_by_kind() {
            let (usual_datagrams, usual_bytes) = unchanged.traffic_by_kind().get(kind).copied().unwrap_or_default();
            let extra = extra_by_kind.entry(kind).or_default();
            extra.0 += *datagrams as f64 - usual_datagrams as f64;
            extra.1 += *bytes as f64 - usual_bytes as f64;
        }
    }

    let deliveries = (HOSTS * (HOSTS - 1)) as f64;
    for (kind, (datagrams, bytes)) in &extra_by_kind {
        println!("{kind}: {:.2} datagrams, {:.0} bytes", datagrams / deliveries, bytes / deliveries);
    }
    let datagrams = extra_by_kind.values().map(|extra| extra.0).sum::<f64>() / deliveries;
    let bytes = extra_by_kind.values().map(|extra| extra.1).sum::<f64>() / deliveries;
    println!("total: {datagrams:.2} datagrams, {bytes:.0} bytes");
    assert!(datagrams <= 3.0 && bytes <= 900.0, "{datagrams:.2} datagrams, {bytes:.0} bytes");
}

#[test]
fn change_is_shown_within_a_second() {
    for hosts in [3, HOSTS, 100] {
        let mut fleet = converged_fleet(32, hosts, 20.0, 0);
        for cpu_hundredths in [80, 30] {
            fleet.broadcast_facts(1, busy_host(cpu_hundredths)).run(seconds(1.0));
            assert!(is_shown_everywhere(&fleet, 1, cpu_hundredths), "{hosts} hosts");
        }
    }
}

#[test]
fn lost_change_is_repaired_within_interval() {
    let mut fleet = converged_fleet(33, HOSTS, 20.0, 10);
    for host in 0..HOSTS {
        fleet.broadcast_facts(host, busy_host(80));
        let elapsed = fleet.run_until(seconds(20.0), seconds(0.1), |fleet| is_shown_everywhere(fleet, host, 80));
        assert!(elapsed.is_some(), "host {host}");
        fleet.run(seconds(SECONDS_PER_CHANGE));
    }
}

#[test]
fn drain_with_new_consumers_still_speeds_up_repair() {
    let mut fleet = converged_fleet(34, HOSTS, 5.0, 0);
    fleet.broadcast_facts(1, busy_host(80)).run(seconds(SECONDS_PER_CHANGE));
    let mut drained = busy_host(30);
    Drain::new("ada", "new disk", 0, None).add_to_facts(&mut drained);

    let before = digest_count(&fleet);
    fleet.broadcast_facts(1, drained).run(seconds(10.0));

    // Without news, each host sends two digests in that time.
    let digests_per_host = (digest_count(&fleet) - before) / HOSTS as u64;
    assert!(digests_per_host >= 15, "{digests_per_host}");
}
