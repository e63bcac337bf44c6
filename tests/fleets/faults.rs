//! Partitions, one-way links, suspension, snapshots, clones and clock jumps.

use peermon::cluster::gossip::Event;
use peermon::model::{HostState, NetworkList};
use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converge, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// Partitions off the first `part` hosts for `rounds`. After healing, the fleet must converge within 2 T + 5 s.
#[track_caller]
fn check_partition_heals(hosts: usize, part: usize, interval: f64, rounds: u32) {
    let mut fleet = converged_fleet(31, hosts, interval, 0);
    fleet.partition(part).run_rounds(rounds);
    let limit = 2.0 * interval + 5.0;
    fleet.heal_network();
    let elapsed = fleet.run_until(seconds(limit), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{hosts} split at {part} for {rounds} T: {} pairs missing", fleet.missing_pairs());
    fleet.run_rounds(4);
    fleet.assert_converged();
}

#[test]
fn converges_after_partition_heals() {
    check_partition_heals(2, 1, 5.0, 60);
    check_partition_heals(3, 1, 5.0, 60);
    check_partition_heals(20, 10, 5.0, 60);
    check_partition_heals(25, 12, 5.0, 60);
    check_partition_heals(60, 30, 5.0, 3);
    check_partition_heals(60, 30, 5.0, 60);
    check_partition_heals(60, 6, 1.0, 60);
    check_partition_heals(60, 30, 20.0, 8);
}

#[test]
fn converges_after_day_long_partition() {
    check_partition_heals(8, 4, 20.0, 4_320);
}

#[test]
fn isolated_host_reports_isolation_and_suspects_no_peer() {
    let mut fleet = converged_fleet(41, 30, 5.0, 0);
    let start = fleet.elapsed();
    fleet.drop_inbound(9).run(seconds(14.0));
    assert!(fleet.membership_summary(9).is_some_and(|summary| summary.isolated));
    assert!(fleet.events().iter().any(|(_, observer, event)| *observer == 9 && *event == Event::Isolated));
    let accused: Vec<_> = fleet.suspicions_since(start).filter(|(_, peer)| *peer != fleet.id(9)).collect();
    assert_eq!(accused, []);
    for observer in (0..30).filter(|observer| *observer != 9) {
        assert!((0..30).filter(|peer| *peer != 9).all(|peer| fleet.lists_as_available(observer, fleet.id(peer))));
    }
    fleet.heal_network();
    fleet.run(seconds(15.0));
    fleet.assert_converged();
    assert!(fleet.membership_summary(9).is_some_and(|summary| !summary.isolated));
}

#[test]
fn hosts_stay_available_despite_one_way_links() {
    let mut fleet = converged_fleet(42, 30, 5.0, 0);
    fleet.block_one_way(3, 4).block_one_way(5, 6).block_one_way(7, 8);
    let survey = fleet.survey(seconds(100.0), seconds(1.0));
    assert_eq!(survey.unavailable_pair_count, 0);
}

#[test]
fn host_rejoins_after_suspend_without_serving_stale_data() {
    let mut fleet = converged_fleet(43, 4, 20.0, 0);
    fleet.suspend(3).run(seconds(2.0 * 86_400.0)).resume(3);
    let stale_rows = fleet.table(3).into_iter().filter(|view| view.id != fleet.id(3) && view.is_available()).count();
    assert_eq!(stale_rows, 0);
    let elapsed = fleet.run_until(seconds(40.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
}

#[test]
fn paused_daemon_suspects_no_peers_after_resuming() {
    for pause in [2.0, 7.0, 40.0] {
        let mut fleet = converged_fleet(44, 30, 5.0, 0);
        let start = fleet.elapsed();
        fleet.stop_process(6).run(seconds(pause)).resume(6).run(seconds(10.0));
        let accused: Vec<_> = fleet.suspicions_since(start).filter(|(observer, _)| *observer == 6).collect();
        assert_eq!(accused, [], "stopped for {pause} s");
        fleet.assert_converged();
    }
}

#[test]
fn host_restored_from_vm_snapshot_rejoins_quickly() {
    for age in [8.0, 30.0, 600.0, 7_200.0] {
        let mut fleet = converged_fleet(45, 12, 5.0, 0);
        let snapshot = fleet.snapshot(6);
        fleet.run(seconds(age)).set_load(6, 333).restore_snapshot(6, &snapshot);
        let id = fleet.id(6);
        let is_known = |fleet: &Fleet| {
            (0..12).all(|observer| {
                let view = fleet.host_as_seen_by(observer, id);
                view.is_some_and(|view| view.is_available() && view.load1_hundredths == Some(333))
            })
        };
        let elapsed = fleet.run_until(seconds(10.0), POLL_INTERVAL, |fleet| is_known(fleet));
        assert!(elapsed.is_some(), "restored after {age} s");
        fleet.run_rounds(3);
        fleet.assert_converged();
    }
}

#[test]
fn clone_with_new_address_is_a_separate_host() {
    let mut fleet = converged_fleet(46, 30, 5.0, 0);
    let copy = fleet.clone_machine(6);
    let elapsed = fleet.run_until(seconds(15.0), POLL_INTERVAL, Fleet::is_converged);
    assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
    assert_ne!(fleet.id(copy), fleet.id(6));
    fleet.run_rounds(10);
    fleet.assert_converged();
}

#[track_caller]
fn check_duplicate_is_reported(add_duplicate: impl Fn(&mut Fleet) -> usize) {
    let mut fleet = converged_fleet(47, 20, 5.0, 0);
    let duplicate = add_duplicate(&mut fleet);
    fleet.set_load(duplicate, 400).run_rounds(80);
    assert!(
        fleet
            .events()
            .iter()
            .any(|(_, observer, event)| [6, duplicate].contains(observer) && *event == Event::DuplicateId)
    );
    // The other hosts are unaffected.
    for observer in (0..20).filter(|observer| *observer != 6) {
        assert!((0..20).filter(|peer| *peer != 6).all(|peer| fleet.lists_as_available(observer, fleet.id(peer))));
    }
    // Once one duplicate is gone, the other is a normal host again.
    fleet.crash(duplicate).run_rounds(8);
    fleet.assert_converged();
}

#[test]
fn clone_with_same_address_is_reported_as_duplicate() {
    check_duplicate_is_reported(|fleet| fleet.clone_at_same_address(6));
}

#[test]
fn address_conflict_is_reported_as_duplicate() {
    check_duplicate_is_reported(|fleet| fleet.start_new_host_at_address_of(6));
}

#[test]
fn wall_clock_jump_does_not_affect_ages() {
    for clock_step in [-315_360_000, 315_360_000] {
        let mut fleet = converged_fleet(48, 30, 5.0, 0);
        fleet.step_wall_clock(6, clock_step).run(seconds(3.0));
        let survey = fleet.survey(seconds(40.0), seconds(1.0));
        assert_eq!((survey.unavailable_pair_count, survey.dead_pair_count), (0, 0), "{clock_step} s");
        assert!(survey.age_percentile(99.9) < 2.0, "{:.2} T", survey.age_percentile(99.9));
    }
}

#[test]
fn address_change_replaces_old_node_id() {
    let mut fleet = converged_fleet(49, 30, 5.0, 0);
    let old_id = fleet.id(6);
    fleet.change_host_address(6);
    let elapsed = fleet.run_until(seconds(10.0), POLL_INTERVAL, |fleet| {
        fleet.count_observers_seeing_available(old_id) == 0 && fleet.is_converged()
    });
    assert!(
        elapsed.is_some(),
        "{} pairs missing, the old ID listed by {}",
        fleet.missing_pairs(),
        fleet.count_observers_seeing_available(old_id)
    );
}

#[test]
fn sessions_survive_return_to_old_address() {
    for absence in [0.5, 6.0, 30.0] {
        let mut fleet = converged_fleet(49, 8, 5.0, 0);
        for _ in 0..4 {
            fleet.change_host_address(6).run(seconds(absence));
            fleet.change_host_address(6).run(seconds(5.0));
            assert_eq!(super::mixed::check_sessions(&mut fleet), Ok(()), "after {absence} s");
            assert!(fleet.is_converged(), "after {absence} s");
        }
        assert!(!fleet.events().iter().any(|(.., event)| matches!(event, Event::DuplicateId)), "after {absence} s");
    }
}

#[test]
fn host_removed_from_allowlist_never_reappears() {
    let mut fleet = converged_fleet(50, 12, 5.0, 0);
    let excluded_id = fleet.id(11);
    let lines = (0..11).map(|host| format!("10.0.0.{}", host + 1));
    let valid = NetworkList::new(lines.map(|line| NetworkList::parse_line(&line).unwrap()).collect());
    (0..11).for_each(|host| {
        fleet.reload_allowed_networks(host, valid.clone());
    });
    fleet.run_rounds(1);
    for _ in 0..20 {
        assert!((0..11).all(|observer| fleet.host_as_seen_by(observer, excluded_id).is_none()));
        fleet.run_rounds(1);
    }
    assert!((0..11).all(|observer| (0..11).all(|peer| fleet.lists_as_available(observer, fleet.id(peer)))));
}

#[test]
fn differently_named_networks_never_merge() {
    let mut fleet = Fleet::new(51).interval(seconds(5.0)).hosts(10).network("other").hosts(10);
    fleet.run_rounds(10);
    for observer in 0..20 {
        let others = if observer < 10 { 10..20 } else { 0..10 };
        assert!(others.into_iter().all(|peer| fleet.host_as_seen_by(observer, fleet.id(peer)).is_none()));
    }
    assert!(!fleet.rejected_datagram_counts().is_empty());
}

#[test]
fn departed_host_is_eventually_forgotten() {
    let mut fleet = Fleet::new(52).interval(seconds(0.5)).hosts(12);
    converge(&mut fleet);
    let departed_id = fleet.id(5);
    fleet.leave(5).run(seconds(2.0));
    let state = |fleet: &Fleet, observer| fleet.host_as_seen_by(observer, departed_id).map(|view| view.state);
    assert!((0..12).filter(|observer| *observer != 5).all(|observer| state(&fleet, observer) == Some(HostState::Left)));
    fleet.run(seconds(70.0));
    assert!((0..12).filter(|observer| *observer != 5).all(|observer| state(&fleet, observer).is_none()));
}
