//! Detection of hosts that crash, are killed or leave.

use std::time::Duration;

use peermon::model::{HostState, Message, NodeId};
use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// Runs until no host lists `id` as available.
fn run_until_excluded(fleet: &mut Fleet, id: NodeId, limit: f64) -> Option<Duration> {
    fleet.run_until(seconds(limit), POLL_INTERVAL, |fleet| fleet.count_observers_seeing_available(id) == 0)
}

#[track_caller]
fn check_excluded(hosts: usize, interval: f64, seed: u64, limit: f64, take_down: impl Fn(&mut Fleet, usize)) {
    let mut fleet = converged_fleet(seed, hosts, interval, 0);
    let victim = seed as usize % hosts;
    fleet.run(seconds(interval * 0.13 * seed as f64));
    let id = fleet.id(victim);
    take_down(&mut fleet, victim);
    let elapsed = run_until_excluded(&mut fleet, id, limit);
    assert!(elapsed.is_some(), "{hosts} hosts, T = {interval} s, seed {seed}: still available after {limit} s");
    // The host must not reappear.
    fleet.run_rounds(8);
    assert_eq!(
        fleet.count_observers_seeing_available(id),
        0,
        "{hosts} hosts, T = {interval} s, seed {seed}: reappeared"
    );
    fleet.assert_converged();
}

#[test]
fn crashed_host_is_excluded_within_6_seconds() {
    for hosts in [2, 3, 19, 20, 21, 25, 60] {
        for (seed, interval) in [(1, 0.5), (2, 1.0), (3, 5.0), (4, 20.0), (5, 5.0), (6, 20.0)] {
            check_excluded(hosts, interval, seed, 6.0, |fleet, victim| {
                fleet.crash(victim);
            });
        }
    }
}

#[test]
fn killed_daemon_is_excluded_within_6_seconds() {
    for hosts in [2, 3, 19, 20, 21, 25, 60] {
        for (seed, interval) in [(1, 0.5), (2, 1.0), (3, 5.0), (4, 20.0)] {
            check_excluded(hosts, interval, seed, 6.0, |fleet, victim| {
                fleet.kill(victim);
            });
        }
    }
}

#[test]
fn departed_host_is_excluded_within_2_seconds() {
    for hosts in [2, 3, 20, 21, 25, 60] {
        for (seed, interval) in [(1, 0.5), (2, 5.0), (3, 20.0)] {
            check_excluded(hosts, interval, seed, 2.0, |fleet, victim| {
                fleet.leave(victim);
            });
        }
    }
}

#[test]
fn departure_right_after_joining_is_announced() {
    for seed in 1..=30 {
        let mut fleet = Fleet::new(seed).start_time_spread(seconds(0.01)).hosts(2);
        fleet.run_until(seconds(5.0), seconds(0.001), |fleet| fleet.live_hosts().count() == 2 && fleet.is_converged());
        let id = fleet.id(1);
        fleet.leave(1).run(POLL_INTERVAL);
        let state = fleet.host_as_seen_by(0, id).map(|view| view.state);
        assert_eq!(state, Some(HostState::Left), "seed {seed}");
    }
}

#[test]
fn mass_crash_is_detected_despite_packet_loss() {
    for seed in 1..4 {
        let mut fleet = converged_fleet(seed, 100, 5.0, 10);
        let crashed: Vec<NodeId> = (0..10).map(|nth| fleet.id(9 + nth * 10)).collect();
        (0..10).for_each(|nth| {
            fleet.crash(9 + nth * 10);
        });
        fleet.run(seconds(6.0));
        let pairs: usize = crashed.iter().map(|id| fleet.count_observers_seeing_available(*id)).sum();
        assert!(pairs * 1_000 <= 5 * 10 * 90, "seed {seed}: {pairs} pairs after 6 s");
        fleet.run(seconds(24.0));
        assert!(
            crashed.iter().all(|id| fleet.count_observers_seeing_available(*id) == 0),
            "seed {seed}: still available after 6 T"
        );
        fleet.assert_converged();
    }
}

#[test]
fn live_hosts_stay_available_after_mass_crash() {
    let mut fleet = converged_fleet(4, 60, 5.0, 0);
    (0..20).for_each(|nth| {
        fleet.kill(nth * 3);
    });
    let survey = fleet.survey(seconds(60.0), seconds(0.5));
    assert_eq!(survey.unavailable_pair_count, 0);
    let table = fleet.table(1);
    assert_eq!(table.iter().filter(|view| view.is_available()).count(), 40);
}

/// The host indices, sorted by node ID.
fn ring_order(fleet: &Fleet) -> Vec<usize> {
    let mut ring: Vec<usize> = fleet.live_hosts().collect();
    ring.sort_by_key(|host| fleet.id(*host));
    ring
}

#[test]
fn crash_is_detected_when_monitoring_peers_also_crash() {
    for seed in 1..=4 {
        let mut fleet = converged_fleet(seed, 40, 20.0, 0);
        let ring = ring_order(&fleet);
        let id = fleet.id(ring[10]);
        for host in &ring[10..14] {
            fleet.crash(*host);
        }
        assert!(run_until_excluded(&mut fleet, id, 7.0).is_some(), "seed {seed}");
    }
}

#[test]
fn crash_is_detected_when_peers_missed_final_reports() {
    let mut fleet = converged_fleet(5, 40, 20.0, 0);
    let ring = ring_order(&fleet);
    let (victim, relay, id) = (ring[0], ring[39], fleet.id(ring[0]));
    fleet.move_to_partition(victim, 2);
    for _ in 0..6 {
        fleet.drain(victim, None);
    }
    let records = fleet.local_records(victim);
    for host in &ring[20..] {
        fleet.move_to_partition(*host, 1);
    }
    fleet.crash(victim).broadcast_raw(relay, &Message::Bundle { records }).run(seconds(0.005)).heal_network();
    assert!(
        run_until_excluded(&mut fleet, id, 6.0).is_some(),
        "still listed by {}",
        fleet.count_observers_seeing_available(id)
    );
}

#[test]
fn ping_rate_stays_low_with_and_without_loss() {
    for (loss, max_rate) in [(0, 0.05), (30, 1.0)] {
        let mut fleet = converged_fleet(6, 60, 20.0, loss);
        let pings = |fleet: &Fleet| fleet.traffic_by_kind()["ping"].0 as f64 / 60.0;
        let before = pings(&fleet);
        let rate = (pings(fleet.run(seconds(200.0))) - before) / 200.0;
        assert!(rate <= max_rate, "{loss} % loss: {rate} pings per host per second");
    }
}
