//! Hosts that restart without a live seed in their machines.txt.

use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// Takes the last host down for `absence` seconds and restarts it. The fleet must converge within `limit` seconds.
#[track_caller]
fn check_rejoins(hosts: usize, interval: f64, absence: f64, limit: f64, take_down: impl Fn(&mut Fleet, usize)) {
    let mut fleet = converged_fleet(hosts as u64, hosts, interval, 0);
    let host = hosts - 1;
    take_down(&mut fleet, host);
    fleet.run(seconds(absence)).set_seeds(host, &[]).start(host);
    let elapsed = fleet.run_until(seconds(limit), POLL_INTERVAL, Fleet::is_converged);
    let case = format!("{hosts} hosts, T = {interval} s, down for {absence} s");
    assert!(elapsed.is_some(), "{case}: {} pairs missing after {limit} s", fleet.missing_pairs());
}

#[test]
fn host_without_seeds_rejoins_within_2_seconds() {
    for hosts in [2, 4, 20] {
        for interval in [1.0, 20.0, 300.0] {
            for absence in [6.0, 30.0] {
                check_rejoins(hosts, interval, absence, 2.0, |fleet, host| {
                    fleet.kill(host);
                });
                check_rejoins(hosts, interval, absence, 2.0, |fleet, host| {
                    fleet.crash(host);
                });
                check_rejoins(hosts, interval, absence, 2.0, |fleet, host| {
                    fleet.leave(host);
                });
            }
        }
    }
}

#[test]
fn rejoin_time_stays_short_after_long_absence() {
    let hour = 3_600.0;
    for (absence, limit) in [(hour, 2.0), (10.0 * hour, 11.0), (50.0 * hour, 47.0)] {
        check_rejoins(3, 20.0, absence, limit, |fleet, host| {
            fleet.crash(host);
        });
    }
}

#[test]
fn host_rejoins_after_undetected_restart() {
    for (hosts, interval) in [(2, 20.0), (3, 5.0), (4, 1.0), (4, 2.0), (4, 20.0), (20, 300.0), (40, 5.0)] {
        for absence in [0.1, 0.6, 1.1, 1.6, 2.1, 2.6, 3.1, 3.6, 4.1, 4.6, 5.1] {
            check_rejoins(hosts, interval, absence, 2.0, |fleet, host| {
                fleet.kill(host);
            });
        }
    }
}

#[test]
fn half_the_fleet_rejoins_without_seeds() {
    let mut fleet = converged_fleet(31, 20, 20.0, 0);
    (10..20).for_each(|host| {
        fleet.crash(host);
    });
    fleet.run(seconds(60.0));
    (10..20).for_each(|host| {
        fleet.set_seeds(host, &[]).start(host);
    });
    let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
}

#[test]
fn host_rejoins_if_one_peer_remembers_it() {
    let mut fleet = converged_fleet(32, 6, 20.0, 0);
    fleet.crash(5).run(seconds(30.0));
    (1..5).for_each(|host| {
        fleet.kill(host);
    });
    fleet.run(seconds(10.0));
    (1..5).for_each(|host| {
        fleet.set_seeds(host, &[0]).start(host);
    });
    fleet.run(seconds(30.0)).set_seeds(5, &[]).start(5);
    let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
}

/// Longer than a host stays in the table at an interval of 20 s.
const EXPIRY_SECONDS: f64 = 1_500.0;

fn hellos_in_a_minute(fleet: &mut Fleet) -> u64 {
    let hellos = |fleet: &Fleet| fleet.traffic_by_kind()["hello"].0;
    let earlier_hellos = hellos(fleet);
    hellos(fleet.run(seconds(60.0))) - earlier_hellos
}

#[test]
fn search_ends_when_expired_host_returns() {
    let mut fleet = converged_fleet(33, 4, 20.0, 0);
    fleet.crash(3).run(seconds(EXPIRY_SECONDS)).start(3).run(seconds(60.0));
    fleet.assert_converged();
    assert_eq!(hellos_in_a_minute(&mut fleet), 0);
}

#[test]
fn sleepers_meet_without_their_seed() {
    let mut fleet = converged_fleet(3, 8, 20.0, 0);
    for host in 4..8 {
        fleet.set_seeds(host, &[0]).suspend(host);
    }
    for host in 0..4 {
        fleet.crash(host);
    }
    fleet.run(seconds(EXPIRY_SECONDS)).resume(4).resume(5).resume(6).resume(7).run(seconds(5.0));
    fleet.assert_converged();
}

#[test]
fn sleepers_leave_the_search_to_others() {
    let mut fleet = converged_fleet(35, 6, 20.0, 0);
    fleet.suspend(2).suspend(3).run(seconds(10.0)).crash(4).crash(5).run(seconds(EXPIRY_SECONDS));
    fleet.resume(2).resume(3).run(seconds(60.0));
    fleet.assert_converged();

    // Two peers retry each of two hosts every 0.9 s, and all four send a hello or two per interval.
    let hellos = hellos_in_a_minute(&mut fleet);
    assert!(hellos <= 2 * 2 * 67 + 4 * 2 * 4, "{hellos}");
}
