//! Partial connectivity: partitions with a bridging host, firewalls, and single broken links.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use peermon::model::Timestamp;
use peermon::sim::Fleet;

use super::{converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// Which links are cut.
#[derive(Clone, Copy, Debug)]
enum Topology {
    /// Two halves that only host 0 connects.
    BridgedHalves,
    /// Ten of twenty hosts reach all. The others reach only those ten.
    HalfFullyConnected,
    /// The last host reaches only host 0.
    LeafHost,
    /// Hosts 1 and 2 cannot reach each other.
    OneBrokenLink,
}

const TOPOLOGIES: [Topology; 4] =
    [Topology::BridgedHalves, Topology::HalfFullyConnected, Topology::LeafHost, Topology::OneBrokenLink];

impl Topology {
    fn is_cut(self, first: usize, second: usize, hosts: usize) -> bool {
        let (low, high) = (first.min(second), first.max(second));
        match self {
            Self::BridgedHalves => low > 0 && low < hosts / 2 && high >= hosts / 2,
            Self::HalfFullyConnected => low >= hosts / 2,
            Self::LeafHost => high == hosts - 1 && low > 0,
            Self::OneBrokenLink => (low, high) == (1, 2),
        }
    }

    fn cut(self, fleet: &mut Fleet) {
        let hosts = fleet.len();
        for (first, second) in pairs(0..hosts) {
            if self.is_cut(first, second, hosts) {
                fleet.cut_link(first, second);
            }
        }
    }
}

fn pairs(hosts: Range<usize>) -> impl Iterator<Item = (usize, usize)> {
    hosts.clone().flat_map(move |first| (first + 1..hosts.end).map(move |second| (first, second)))
}

/// Samples all connected pairs. Returns the sample count, and the unavailable count in total and per pair.
fn sample_pairs(
    fleet: &mut Fleet,
    topology: Topology,
    duration: Duration,
) -> (u64, u64, BTreeMap<(usize, usize), u64>) {
    let (mut samples, mut missing) = (0, 0);
    let mut missing_by_pair = BTreeMap::new();
    let end = fleet.elapsed() + duration;
    let hosts = fleet.len();
    while fleet.elapsed() < end {
        fleet.run(seconds(0.05));
        for (first, second) in pairs(0..hosts).filter(|(first, second)| !topology.is_cut(*first, *second, hosts)) {
            for (observer, peer) in [(first, second), (second, first)] {
                samples += 1;
                if !fleet.lists_as_available(observer, fleet.id(peer)) {
                    missing += 1;
                    *missing_by_pair.entry((observer, peer)).or_default() += 1;
                }
            }
        }
    }
    (samples, missing, missing_by_pair)
}

/// The most log lines that any host other than `except` produces in one minute.
fn max_log_lines_per_minute(fleet: &Fleet, since: Duration, except: Option<usize>) -> usize {
    let mut event_times: BTreeMap<usize, Vec<Duration>> = BTreeMap::new();
    for (time, observer, _) in fleet.events() {
        let time = time.since(Timestamp::ZERO);
        if time >= since && Some(*observer) != except {
            event_times.entry(*observer).or_default().push(time);
        }
    }
    let count_in_minute = |lines: &Vec<Duration>, window_start: Duration| {
        lines.iter().filter(|time| **time >= window_start && **time < window_start + Duration::from_secs(60)).count()
    };
    event_times
        .values()
        .flat_map(|lines| lines.iter().map(|window_start| count_in_minute(lines, *window_start)))
        .max()
        .unwrap_or(0)
}

#[track_caller]
fn check_connected_pairs(topology: Topology, interval: f64, seed: u64, duration: f64) {
    let mut fleet = converged_fleet(seed, 20, interval, 0);
    let start = fleet.elapsed();
    topology.cut(&mut fleet);
    let (samples, missing, missing_by_pair) = sample_pairs(&mut fleet, topology, seconds(duration));
    let lines = max_log_lines_per_minute(&fleet, start, None);
    let case = format!("{topology:?}, T = {interval} s, seed {seed}");
    let examples = missing_by_pair.iter().take(8).collect::<Vec<_>>();
    assert_eq!(missing, 0, "{case}: of {samples} samples: {examples:?}");
    assert!(lines <= 2, "{case}: {lines} lines in a minute");
}

#[test]
fn connected_hosts_always_list_each_other() {
    for topology in TOPOLOGIES {
        for interval in [1.0, 20.0, 60.0] {
            check_connected_pairs(topology, interval, 61, 100.0);
        }
    }
}

/// Checks that every peer that could reach a crashed host excludes it within the usual time.
#[track_caller]
fn check_crash(topology: Topology, interval: f64) {
    let mut base_fleet = converged_fleet(62, 20, interval, 0);
    topology.cut(&mut base_fleet);
    // A host that has lost its watchers learns of it from their suspicions, and picks others. That it can reach only
    // one peer becomes known once the others' next reports have arrived through that peer.
    base_fleet.run(seconds(10.0 + 3.0 * interval));
    let mut late = Vec::new();
    for victim in 0..20 {
        let mut fleet = base_fleet.clone();
        let id = fleet.id(victim);
        fleet.crash(victim);
        let connected_peers: Vec<usize> =
            (0..20).filter(|observer| *observer != victim && !topology.is_cut(*observer, victim, 20)).collect();
        let still_listing = |fleet: &Fleet| {
            connected_peers
                .iter()
                .copied()
                .filter(|observer| fleet.lists_as_available(*observer, id))
                .collect::<Vec<_>>()
        };
        if fleet.run_until(seconds(6.0), seconds(0.1), |fleet| still_listing(fleet).is_empty()).is_none() {
            late.push((victim, still_listing(&fleet)));
        }
    }
    assert!(late.is_empty(), "{topology:?}, T = {interval} s: still listed after 6 s by {late:?}");
}

#[test]
fn crash_is_detected_under_partial_connectivity() {
    for topology in TOPOLOGIES {
        for interval in [1.0, 20.0, 60.0] {
            check_crash(topology, interval);
        }
    }
}

/// A host behind a stateful firewall: its peers receive its datagrams, but their requests do not reach it.
#[track_caller]
fn check_firewalled_host(hosts: usize, interval: f64) {
    let mut fleet = converged_fleet(63, hosts, interval, 0);
    let firewalled = hosts / 2;
    let start = fleet.elapsed();
    fleet.add_stateful_firewall(firewalled).run(seconds(360.0));
    let lines = max_log_lines_per_minute(&fleet, start, Some(firewalled));
    assert!(lines <= 2, "{hosts} hosts, T = {interval} s: {lines} lines in a minute");
}

#[test]
fn firewalled_host_does_not_flap() {
    for (hosts, interval) in [(4, 20.0), (20, 1.0), (20, 20.0), (40, 5.0)] {
        check_firewalled_host(hosts, interval);
    }
}
