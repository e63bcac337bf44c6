//! A host that sends but cannot receive gets no work, and no other fault is mistaken for that.

use peermon::facts;
use peermon::scheduler::placement::{ExclusionReason, Policy, SelectionCriteria};
use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converged_fleet, seconds, unsigned_fleet};
use crate::fleet_ext::FleetExt;

const DEFAULT_INTERVAL: f64 = 20.0;

/// A pair, the smallest cluster with a helper, one that sends directly, and one with relays.
const SIZES: [usize; 4] = [2, 3, 8, 24];

/// Runs for `duration` seconds and checks `condition` twice a second.
#[track_caller]
fn assert_holds_for(fleet: &mut Fleet, duration: f64, case: &str, condition: impl Fn(&Fleet) -> bool) {
    let failed_after = fleet.run_until(seconds(duration), seconds(0.5), |fleet| !condition(fleet));
    assert_eq!(failed_after, None, "{case}, {} hosts, seed {}", fleet.len(), fleet.seed());
}

#[track_caller]
fn assert_converges_within(fleet: &mut Fleet, limit: f64) {
    let elapsed = fleet.run_until(seconds(limit), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} hosts: {} pairs missing after {limit} s", fleet.len(), fleet.missing_pairs());
}

/// Whether host 0 is available only to itself, and all other hosts are available to each other.
fn excludes_only_first_host(fleet: &Fleet) -> bool {
    let others = 1..fleet.len();
    let lists = |observer, peer| fleet.lists_as_available(observer, fleet.id(peer));
    lists(0, 0)
        && others.clone().all(|observer| !lists(observer, 0) && others.clone().all(|peer| lists(observer, peer)))
}

/// Drops host 0's inbound traffic for `duration` seconds. It must be excluded from `limit` seconds on, and return
/// within 5 s of the repair.
#[track_caller]
fn check_exclusion(mut fleet: Fleet, limit: f64, duration: f64) {
    fleet.drop_inbound(0).run(seconds(limit));
    assert_holds_for(&mut fleet, duration - limit, "only host 0 is excluded", excludes_only_first_host);
    assert_converges_within(fleet.heal_network(), 5.0);
}

#[test]
fn host_is_excluded_while_inbound_traffic_is_blocked() {
    for hosts in SIZES {
        let fleet = converged_fleet(71, hosts, DEFAULT_INTERVAL, 0);
        // After 120 s it considers all peers dead, and they do the same 120 s later.
        for duration in [15.0, 130.0, 300.0] {
            check_exclusion(fleet.clone(), 12.0, duration);
        }
    }
}

#[test]
fn isolated_host_is_excluded_promptly_at_any_report_interval() {
    for interval in [0.5, 1.0, 1.7, 2.0, 5.0, 300.0] {
        check_exclusion(converged_fleet(72, 5, interval, 0), 29.0, 60.0);
    }
}

/// A host can learn of all its peers from messages that arrive before it knows their senders.
#[test]
fn host_blocked_just_after_joining_is_excluded() {
    for seed in 0..60 {
        let hosts = 2 + seed as usize % 2;
        let mut fleet = Fleet::new(seed).interval(seconds(5.0)).start_time_spread(seconds(0.001)).hosts(hosts);
        let has_joined = |fleet: &Fleet| fleet.live_hosts().count() == hosts && fleet.is_converged();
        fleet.run_until(seconds(10.0), seconds(0.000_1), has_joined).unwrap();

        for blocked in 0..hosts {
            let mut fleet = fleet.clone();
            fleet.drop_inbound(blocked).run(seconds(15.0));
            let peer = (blocked + 1) % hosts;
            assert!(!fleet.lists_as_available(peer, fleet.id(blocked)), "seed {seed}, host {blocked}");
        }
    }
}

#[test]
fn isolated_host_is_excluded_with_signing_disabled() {
    check_exclusion(unsigned_fleet(73, 5, DEFAULT_INTERVAL), 29.0, 150.0);
}

/// Such a host still receives welcomes, and sends its records after each one.
#[test]
fn host_behind_stateful_firewall_stays_excluded() {
    for (hosts, interval) in [(2, DEFAULT_INTERVAL), (4, DEFAULT_INTERVAL), (4, 1.0)] {
        let mut fleet = converged_fleet(82, hosts, interval, 0);
        fleet.add_stateful_firewall(0).run(seconds(29.0));
        assert_holds_for(&mut fleet, 10.0 * interval + 30.0, "behind a firewall", excludes_only_first_host);
        assert_converges_within(fleet.heal_network(), 15.0);
    }
}

#[test]
fn peers_report_isolation_as_the_exclusion_reason() {
    let mut fleet = converged_fleet(74, 3, DEFAULT_INTERVAL, 0);
    fleet.drop_inbound(0).run(seconds(12.0));
    let view = |fleet: &Fleet| fleet.host_as_seen_by(1, fleet.id(0)).unwrap();
    assert_eq!(
        SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE })
            .exclusion_reason(&view(&fleet)),
        Some(ExclusionReason::Isolated)
    );
    assert_converges_within(fleet.heal_network(), 5.0);
    assert!(!facts::is_isolated(&view(&fleet)));
}

#[test]
fn isolation_warning_appears_on_peers_but_not_locally() {
    let mut fleet = converged_fleet(74, 3, DEFAULT_INTERVAL, 0);
    fleet.drop_inbound(0).run(seconds(12.0));
    let sees_problem = |observer: usize| {
        let problems = facts::Problem::list(&fleet.host_as_seen_by(observer, fleet.id(0)).unwrap());
        problems.iter().any(|problem| problem.name == "isolated" && problem.severity == facts::Severity::Warning)
    };
    assert_eq!((sees_problem(0), sees_problem(1)), (false, true));
}

#[test]
fn load_changes_do_not_delay_excluding_isolated_host() {
    let mut fleet = converged_fleet(75, 3, DEFAULT_INTERVAL, 0);
    fleet.drop_inbound(0);
    // These use up the rate limit for early reports.
    for step in 0..6 {
        fleet.set_load(0, 10_000 * (step % 2)).run(seconds(2.0));
    }
    assert!(excludes_only_first_host(&fleet));
}

#[test]
fn isolated_host_stays_excluded_after_process_pause() {
    let mut fleet = converged_fleet(76, 3, DEFAULT_INTERVAL, 0);
    fleet.drop_inbound(0).run(seconds(12.0)).stop_process(0).run(seconds(2.0)).resume(0);
    assert_holds_for(&mut fleet, 40.0, "after a stall", excludes_only_first_host);
}

#[test]
fn drained_host_stays_drained_after_isolation_ends() {
    let mut fleet = converged_fleet(77, 3, DEFAULT_INTERVAL, 0);
    fleet.drain(0, Some("disk")).drop_inbound(0).run(seconds(15.0));
    assert_eq!(fleet.count_observers_seeing_available(fleet.id(0)), 0);
    fleet.heal_network().run(seconds(5.0));
    assert_eq!(fleet.count_observers_seeing_available(fleet.id(0)), 0);
}

#[test]
fn last_running_host_stays_available() {
    for hosts in [1, 2, 3] {
        let mut fleet = converged_fleet(78, hosts, DEFAULT_INTERVAL, 0);
        for host in 1..hosts {
            fleet.crash(host);
        }
        for duration in [30.0, 200.0] {
            assert_holds_for(&mut fleet, duration, "alone", |fleet| fleet.lists_as_available(0, fleet.id(0)));
            let mut restarted = fleet.clone();
            for host in 1..hosts {
                restarted.start(host);
            }
            restarted.run(seconds(3.0));
            assert_eq!((restarted.live_hosts().count(), restarted.missing_pairs()), (hosts, 0), "after {duration} s");
        }
    }
}

#[test]
fn departure_of_all_peers_is_not_isolation() {
    let is_isolated = |fleet: &Fleet| fleet.membership_summary(0).unwrap().isolated;
    // With 24 hosts, a departure needs a relay that is still running.
    for (hosts, pause) in [(2, 0.0), (3, 0.0), (8, 0.0), (8, 2.0), (24, 2.0)] {
        let mut fleet = converged_fleet(85, hosts, DEFAULT_INTERVAL, 0);
        for host in 1..hosts {
            fleet.leave(host).run(seconds(pause));
        }
        assert_holds_for(&mut fleet, 1_500.0, "all peers left", |fleet| !is_isolated(fleet));

        fleet.start(1);
        assert_converges_within(&mut fleet, 5.0);
        fleet.partition(1).run(seconds(12.0));
        assert!(is_isolated(&fleet), "{hosts} hosts");
    }
}

#[test]
fn one_departure_does_not_hide_isolation() {
    let mut fleet = converged_fleet(86, 3, DEFAULT_INTERVAL, 0);
    fleet.crash(2).leave(1).run(seconds(12.0));
    assert!(fleet.membership_summary(0).unwrap().isolated);
}

/// A converged cluster of 100 hosts in which all but the first `survivors` have just crashed.
fn fleet_after_mass_failure(survivors: usize) -> Fleet {
    let mut fleet = converged_fleet(83, 100, DEFAULT_INTERVAL, 0);
    for host in survivors..100 {
        fleet.crash(host);
    }
    fleet
}

#[test]
fn survivors_of_mass_failure_stay_eligible() {
    for survivors in [2, 3] {
        let mut fleet = fleet_after_mass_failure(survivors);
        fleet.run(seconds(600.0));
        assert_holds_for(&mut fleet, 300.0, &format!("{survivors} survivors"), |fleet| {
            (0..survivors).all(|observer| (0..survivors).all(|peer| fleet.lists_as_available(observer, fleet.id(peer))))
        });
    }
}

#[test]
fn peers_quickly_learn_that_isolation_ended() {
    let mut fleet = fleet_after_mass_failure(2);
    let has_outdated_mark = |fleet: &Fleet, observer: usize, peer: usize| {
        !fleet.membership_summary(peer).unwrap().isolated
            && fleet.host_as_seen_by(observer, fleet.id(peer)).is_some_and(|view| facts::is_isolated(&view))
    };
    let mut outdated_seconds = 0;
    for second in 0..300 {
        fleet.run(seconds(1.0));
        let is_outdated = has_outdated_mark(&fleet, 0, 1) || has_outdated_mark(&fleet, 1, 0);
        outdated_seconds = if is_outdated { outdated_seconds + 1 } else { 0 };
        assert!(outdated_seconds < 4, "a survivor still sees the mark after {second} s");
    }
}

#[test]
fn all_hosts_return_after_network_outage() {
    for hosts in SIZES {
        let mut fleet = converged_fleet(79, hosts, DEFAULT_INTERVAL, 0);
        for host in 0..hosts {
            fleet.move_to_partition(host, host as u32);
        }
        let lists_itself = |fleet: &Fleet| (0..hosts).all(|host| fleet.lists_as_available(host, fleet.id(host)));
        assert_holds_for(&mut fleet, 30.0, "during the outage", lists_itself);
        fleet.heal_network().run(seconds(5.0));
        assert_holds_for(&mut fleet, 30.0, "after the outage", Fleet::is_converged);
    }
}

#[test]
fn blocked_link_between_two_hosts_excludes_neither() {
    for hosts in [3, 4, 8] {
        let base_fleet = converged_fleet(80, hosts, DEFAULT_INTERVAL, 0);
        for peer in 1..hosts {
            let (mut one_way, mut both_ways) = (base_fleet.clone(), base_fleet.clone());
            assert_holds_for(one_way.block_one_way(peer, 0), 150.0, "one direction", Fleet::is_converged);
            assert_holds_for(both_ways.cut_link(peer, 0), 150.0, "both directions", Fleet::is_converged);
        }
    }
}

#[test]
fn packet_loss_is_not_mistaken_for_isolation() {
    for (hosts, duration) in [(2, 7_200.0), (3, 3_600.0), (8, 900.0), (24, 300.0)] {
        let mut fleet = converged_fleet(81, hosts, DEFAULT_INTERVAL, 30);
        let has_isolated_host = |fleet: &Fleet| (0..hosts).any(|host| fleet.membership_summary(host).unwrap().isolated);
        assert_holds_for(&mut fleet, duration, "30% loss", |fleet| !has_isolated_host(fleet));
    }
}
