//! New hosts, cold starts and restarts.

use std::time::Duration;

use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

#[track_caller]
fn check_cold_start(hosts: usize, interval: f64, loss: u32, limit: f64) {
    let fleet = Fleet::new(hosts as u64).interval(seconds(interval));
    let mut fleet = fleet.start_time_spread(Duration::ZERO).hosts(hosts).packet_loss_percent(loss);
    let is_converged = |fleet: &Fleet| fleet.live_hosts().count() == hosts && fleet.is_converged();
    let elapsed = fleet.run_until(seconds(limit), POLL_INTERVAL, is_converged);
    assert!(elapsed.is_some(), "{hosts} hosts, {loss} % loss: {} pairs missing", fleet.missing_pairs());
}

#[test]
fn cold_start_converges_within_seconds() {
    for hosts in [2, 3, 10, 20, 25, 50, 100] {
        check_cold_start(hosts, 20.0, 0, 6.0);
    }
    check_cold_start(60, 5.0, 10, 10.0);
    check_cold_start(60, 5.0, 30, 30.0);
}

#[test]
fn large_cold_start_does_not_overload_seeds() {
    let hosts = 500;
    let fleet = Fleet::new(500).interval(seconds(20.0));
    let mut fleet = fleet.start_time_spread(seconds(0.1)).hosts(hosts);
    let is_converged = |fleet: &Fleet| fleet.live_hosts().count() == hosts && fleet.is_converged();
    let elapsed = fleet.run_until(seconds(3.0), POLL_INTERVAL, is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
    // A seed handles all hellos, introductions and first requests, but does not send every host the table.
    let [seed_sent, total_sent] = [fleet.traffic(0).sent_datagrams, fleet.total_traffic().sent_datagrams];
    assert!(seed_sent * 20 < total_sent, "a seed sent {seed_sent} of {total_sent} datagrams");
    let hellos = fleet.run(seconds(3.0)).traffic_by_kind()["hello"].0 as usize / hosts;
    assert!(hellos * 2 < hosts, "each host sent {hellos} hellos");
}

#[test]
fn new_host_joins_within_5_seconds() {
    for hosts in [1, 2, 20, 21, 60, 200] {
        let mut fleet = converged_fleet(hosts as u64, hosts, 20.0, 0);
        let new_host = fleet.add_host();
        fleet.start(new_host);
        let elapsed = fleet.run_until(seconds(5.0), POLL_INTERVAL, Fleet::is_converged);
        assert!(elapsed.is_some(), "{hosts} hosts: {} pairs missing", fleet.missing_pairs());
    }
}

#[test]
fn new_host_joins_despite_reordered_messages() {
    let fleet = Fleet::new(8).interval(seconds(20.0)).delay(seconds(0.0001), seconds(0.004));
    let mut fleet = fleet.start_time_spread(seconds(1.0)).hosts(300);
    fleet.run(seconds(25.0)).assert_converged();
    for round in 0..6 {
        let new_host = fleet.add_host();
        fleet.start(new_host);
        let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, Fleet::is_converged);
        assert!(elapsed.is_some(), "new host {round}: {} pairs missing", fleet.missing_pairs());
        let contacted = fleet.run(seconds(2.0)).destination_count(new_host);
        assert!(contacted < 175, "new host {round} contacted {contacted} of 300");
    }
}

#[test]
fn restarted_daemon_is_available_within_2_seconds() {
    for hosts in [2, 3, 20, 21, 60] {
        for pause in [0.05, 2.0, 8.0] {
            let mut fleet = converged_fleet(hosts as u64, hosts, 5.0, 0);
            let host = hosts - 1;
            fleet.kill(host).run(seconds(pause));
            fleet.set_load(host, 4_200).start(host);
            let id = fleet.id(host);
            let sees_new_load = |fleet: &Fleet, observer: usize| {
                fleet
                    .host_as_seen_by(observer, id)
                    .is_some_and(|view| view.is_available() && view.load1_hundredths == Some(4_200))
            };
            let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, |fleet| {
                (0..hosts).all(|observer| sees_new_load(fleet, observer))
            });
            let outdated: Vec<usize> = (0..hosts).filter(|observer| !sees_new_load(&fleet, *observer)).collect();
            assert!(elapsed.is_some(), "{hosts} hosts, started {pause} s after the kill: missing at {outdated:?}");
        }
    }
}

#[test]
fn low_latency_cluster_converges_after_host_restart() {
    for seed in 1..=30 {
        let fleet = Fleet::new(seed).interval(seconds(20.0)).delay(seconds(0.00003), seconds(0.0002));
        let mut fleet = fleet.start_time_spread(seconds(0.06)).hosts(10);
        fleet.run(seconds(4.0)).kill(1).run(seconds(5.0)).start(1);
        let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, Fleet::is_converged);
        assert!(elapsed.is_some(), "seed {seed}: {} pairs missing", fleet.missing_pairs());
    }
}

#[test]
fn host_rejoins_after_immediate_restart() {
    for seed in 1..=60 {
        let fleet = Fleet::new(seed).interval(seconds(1.0)).delay(seconds(0.00003), seconds(0.0002));
        let mut fleet = fleet.start_time_spread(seconds(0.01)).hosts(3);
        fleet.run(seconds(0.05 + 0.002 * seed as f64)).kill(2).start(2);
        let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, Fleet::is_converged);
        assert!(elapsed.is_some(), "seed {seed}: {} pairs missing", fleet.missing_pairs());
    }
}

#[test]
fn host_rejoins_after_wall_clock_goes_back() {
    let mut fleet = converged_fleet(8, 30, 5.0, 0);
    fleet.kill(7);
    fleet.step_wall_clock(7, -86_400 * 3_650).start(7).set_load(7, 777).run_rounds(2);
    let id = fleet.id(7);
    assert!(
        (0..30)
            .all(|observer| fleet.host_as_seen_by(observer, id).is_some_and(|view| view.load1_hundredths == Some(777)))
    );
    fleet.assert_converged();
}

#[test]
fn converges_after_all_hosts_restart() {
    let mut fleet = converged_fleet(12, 60, 5.0, 0);
    (0..60).for_each(|host| {
        fleet.start(host);
    });
    let elapsed = fleet.run_until(seconds(50.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
}

#[test]
fn new_host_joins_after_original_seeds_die() {
    let mut fleet = converged_fleet(13, 40, 5.0, 0);
    (0..3).for_each(|seed| {
        fleet.crash(seed);
    });
    fleet.run_rounds(8);
    fleet.assert_converged();
    let new_host = fleet.add_host();
    fleet.set_seeds(new_host, &[0, 1, 2, 17]).start(new_host);
    let elapsed = fleet.run_until(seconds(5.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
}

#[test]
fn restarted_seed_is_rediscovered() {
    let mut fleet = converged_fleet(14, 30, 5.0, 0);
    fleet.crash(0).crash(1).crash(2).run_rounds(20);
    // The restarted seed's own seeds are dead, so the other hosts must find it.
    fleet.start(1);
    let elapsed = fleet.run_until(seconds(2.0 * 5.0 + 5.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
}
