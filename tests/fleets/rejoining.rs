//! Hosts that come back and know nobody: their machines.txt names no living host.

use peermon::cluster::sim::Fleet;

use super::{GLANCE, seconds, settled};

/// The last of `hosts` is gone for `absence`, starts, and is whole within `limit`.
#[track_caller]
fn check_comeback(hosts: usize, interval: f64, absence: f64, limit: f64, go: impl Fn(&mut Fleet, usize)) {
    let mut fleet = settled(hosts as u64, hosts, interval, 0);
    let host = hosts - 1;
    go(&mut fleet, host);
    fleet.run(seconds(absence)).set_seeds(host, &[]).start(host);
    let took = fleet.run_until(seconds(limit), GLANCE, Fleet::everyone_knows_everyone);
    let case = format!("{hosts} hosts, T = {interval} s, gone for {absence} s");
    assert!(took.is_some(), "{case}: {} pairs missing after {limit} s", fleet.missing_pairs());
}

#[test]
fn a_host_that_comes_back_and_knows_nobody_is_whole_within_2_seconds() {
    for hosts in [2, 4, 20] {
        for interval in [1.0, 20.0, 300.0] {
            for absence in [6.0, 30.0] {
                check_comeback(hosts, interval, absence, 2.0, |fleet, host| {
                    fleet.kill(host);
                });
                check_comeback(hosts, interval, absence, 2.0, |fleet, host| {
                    fleet.crash(host);
                });
                check_comeback(hosts, interval, absence, 2.0, |fleet, host| {
                    fleet.leave(host);
                });
            }
        }
    }
}

#[test]
fn who_was_away_for_long_is_whole_soon_after_it_is_greeted_and_the_pause_is_a_small_part_of_the_absence() {
    let hour = 3_600.0;
    for (absence, limit) in [(hour, 2.0), (10.0 * hour, 11.0), (50.0 * hour, 47.0)] {
        check_comeback(3, 20.0, absence, limit, |fleet, host| {
            fleet.crash(host);
        });
    }
}

#[test]
fn a_host_that_is_started_again_before_anybody_missed_it_is_whole_within_2_seconds() {
    for (hosts, interval) in [(2, 20.0), (3, 5.0), (4, 1.0), (4, 2.0), (4, 20.0), (20, 300.0), (40, 5.0)] {
        for absence in [0.1, 0.6, 1.1, 1.6, 2.1, 2.6, 3.1, 3.6, 4.1, 4.6, 5.1] {
            check_comeback(hosts, interval, absence, 2.0, |fleet, host| {
                fleet.kill(host);
            });
        }
    }
}

#[test]
fn half_of_all_come_back_at_once_and_know_nobody() {
    let mut fleet = settled(31, 20, 20.0, 0);
    (10..20).for_each(|host| {
        fleet.crash(host);
    });
    fleet.run(seconds(60.0));
    (10..20).for_each(|host| {
        fleet.set_seeds(host, &[]).start(host);
    });
    let took = fleet.run_until(seconds(2.0), GLANCE, Fleet::everyone_knows_everyone);
    assert!(took.is_some(), "{} pairs missing", fleet.missing_pairs());
}

#[test]
fn one_who_remembers_a_host_is_enough_where_all_others_were_restarted_since() {
    let mut fleet = settled(32, 6, 20.0, 0);
    fleet.crash(5).run(seconds(30.0));
    (1..5).for_each(|host| {
        fleet.kill(host);
    });
    fleet.run(seconds(10.0));
    (1..5).for_each(|host| {
        fleet.set_seeds(host, &[0]).start(host);
    });
    fleet.run(seconds(30.0)).set_seeds(5, &[]).start(5);
    let took = fleet.run_until(seconds(2.0), GLANCE, Fleet::everyone_knows_everyone);
    assert!(took.is_some(), "{} pairs missing", fleet.missing_pairs());
}
