//! A network in its steady state: availability, ages, traffic, load balance and determinism.

use peermon::facts::drain_of;
use peermon::sim::Fleet;

use super::{converge, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// Samples all pairs four times a round for `rounds`, and checks the protocol's targets.
#[track_caller]
fn check_steady_state(hosts: usize, interval: f64, loss: u32, rounds: u32, max_mean_age: f64, max_p99_age: f64) {
    let mut fleet = converged_fleet(100 + hosts as u64 + u64::from(loss), hosts, interval, loss);
    let start = fleet.elapsed();
    let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 4.0));
    let case = format!("{hosts} hosts, {loss} % loss, seed {}", fleet.seed());
    assert!(survey.sampled_pair_count > 0);
    let allowed = if loss > 10 { survey.sampled_pair_count / 100_000 } else { 0 };
    assert!(
        survey.unavailable_pair_count <= allowed,
        "{case}: {} of {} samples",
        survey.unavailable_pair_count,
        survey.sampled_pair_count
    );
    assert!(survey.mean_age() <= max_mean_age, "{case}: mean age {:.2} T", survey.mean_age());
    assert!(survey.age_percentile(99.0) <= max_p99_age, "{case}: p99 {:.2} T", survey.age_percentile(99.0));
    assert_eq!(fleet.suspicions_since(start).count(), 0, "{case}");
}

#[test]
fn report_age_meets_targets_without_packet_loss() {
    for hosts in [2, 3, 19, 20, 21, 22, 23, 24, 25, 32, 60] {
        check_steady_state(hosts, 5.0, 0, 10, 0.8, 1.6);
    }
}

#[test]
fn report_age_meets_targets_at_10_percent_loss() {
    for hosts in [2, 3, 19, 20, 21, 25, 32, 60] {
        check_steady_state(hosts, 5.0, 10, 15, 0.9, 1.9);
    }
}

#[test]
fn report_age_meets_targets_at_30_percent_loss() {
    for hosts in [2, 3, 19, 20, 21, 25, 32, 60] {
        check_steady_state(hosts, 5.0, 30, 15, 1.05, 2.3);
    }
}

#[test]
fn five_hundred_hosts_meet_age_and_traffic_targets() {
    let mut fleet = converged_fleet(500, 500, 20.0, 0);
    let (start, before) = (fleet.elapsed(), fleet.total_traffic());
    let survey = fleet.survey(seconds(60.0), seconds(5.0));
    let sent = fleet.total_traffic().since(&before).sent_bytes as f64;
    let rate = sent / 500.0 / (fleet.elapsed() - start).as_secs_f64();
    assert_eq!(survey.unavailable_pair_count, 0);
    assert!(rate <= 1_500.0, "{rate:.0} B/s per host");
    assert!(survey.mean_age() <= 0.8 && survey.age_percentile(99.0) <= 1.6, "{:.2} T", survey.mean_age());
}

/// Checks the bytes sent per host per second, including Ethernet and encryption overhead.
#[track_caller]
fn check_rate(hosts: usize, interval: f64, max_rate: f64) {
    let mut fleet = converged_fleet(7, hosts, interval, 0);
    let before = fleet.total_traffic();
    fleet.run_rounds(10);
    let sent = fleet.total_traffic().since(&before).sent_bytes as f64;
    let rate = sent / hosts as f64 / interval / 10.0;
    assert!(rate <= max_rate, "{hosts} hosts: {rate:.0} B/s per host");
}

#[test]
fn traffic_per_host_stays_within_budget() {
    check_rate(32, 5.0, 700.0);
    check_rate(100, 5.0, 1_500.0);
}

#[test]
fn no_host_receives_over_three_times_mean_traffic() {
    for hosts in [25, 60, 100] {
        let mut fleet = converged_fleet(9, hosts, 5.0, 0);
        for _ in 0..10 {
            let before: Vec<u64> = (0..hosts).map(|host| fleet.traffic(host).received_datagrams).collect();
            fleet.run_rounds(1);
            let received: Vec<u64> =
                (0..hosts).map(|host| fleet.traffic(host).received_datagrams - before[host]).collect();
            let (max_received, sum) = (received.iter().max().copied().unwrap_or(0), received.iter().sum::<u64>());
            assert!(max_received * hosts as u64 <= 3 * sum, "{hosts} hosts: {max_received} of {sum}");
        }
    }
}

#[test]
fn simulation_is_deterministic() {
    let run = |seed| {
        let mut fleet = Fleet::new(seed)
            .interval(seconds(2.0))
            .hosts(24)
            .packet_loss_percent(10)
            .duplicate_percent(3)
            .reorder_percent(5);
        fleet.run_rounds(4);
        let snapshot = fleet.snapshot(3);
        fleet.crash(4).leave(5).stop_process(6).drop_inbound(7).run_rounds(2);
        fleet.restore_snapshot(3, &snapshot).start(4).resume(6).partition(12).run_rounds(4);
        fleet.heal_network().run_rounds(2);
        fleet.simulation_fingerprint()
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn tolerates_duplication_and_reordering() {
    let mut fleet = Fleet::new(5).interval(seconds(5.0)).hosts(40).duplicate_percent(30).reorder_percent(50);
    converge(&mut fleet);
    let start = fleet.elapsed();
    let survey = fleet.survey(seconds(50.0), seconds(1.0));
    assert_eq!((survey.unavailable_pair_count, fleet.suspicions_since(start).count()), (0, 0));
    assert!(survey.mean_age() <= 0.8, "{:.2} T", survey.mean_age());
}

#[test]
fn monitor_only_hosts_are_listed_but_never_get_jobs() {
    let mut fleet = Fleet::new(3).interval(seconds(5.0)).hosts(20).with_monitor_only_hosts(5);
    converge(&mut fleet);
    fleet.run_rounds(4);
    fleet.assert_converged();
    for collector in 20..25 {
        assert_eq!(fleet.count_observers_seeing_available(fleet.id(collector)), 0);
        // A collector relays records and lists hosts like any other member.
        assert_eq!((0..20).filter(|host| fleet.lists_as_available(collector, fleet.id(*host))).count(), 20);
    }
}

/// Checks that `hide` makes exactly one of six hosts unavailable everywhere, and that `restore` reverses that.
#[track_caller]
fn check_excluded_and_restored(
    hide: fn(&mut Fleet, usize) -> &mut Fleet,
    restore: fn(&mut Fleet, usize) -> &mut Fleet,
) {
    let mut fleet = Fleet::new(3).interval(seconds(5.0)).hosts(6);
    converge(&mut fleet);
    hide(&mut fleet, 2).run_rounds(2);
    assert_eq!([2, 3].map(|host| fleet.count_observers_seeing_available(fleet.id(host))), [0, 6]);
    restore(&mut fleet, 2).run_rounds(2);
    assert_eq!(fleet.count_observers_seeing_available(fleet.id(2)), 6);
}

#[test]
fn host_with_unknown_core_count_is_excluded() {
    check_excluded_and_restored(
        |fleet, host| fleet.set_cores(host, None),
        |fleet, host| fleet.set_cores(host, Some(8)),
    );
}

#[test]
fn older_versions_relay_unknown_protocol_extensions() {
    let mut relayed = 0;
    for seed in 11..14 {
        let mut fleet = Fleet::new(seed).interval(seconds(5.0)).hosts(58).with_newer_version_hosts(2);
        converge(&mut fleet);
        fleet.run_rounds(6);
        for (observer, peer) in [(58, fleet.id(59)), (59, fleet.id(58))] {
            let (before, direct) =
                (fleet.relayed_extension_payloads(observer, peer), fleet.count_direct_unknown_records(observer, peer));
            fleet.run_rounds(3);
            // A host that the other chose as a first hop gets every record directly.
            if fleet.count_direct_unknown_records(observer, peer) >= direct + 2 {
                continue;
            }
            let [before, after] =
                [before, fleet.relayed_extension_payloads(observer, peer)].map(|received| received.expect("relayed"));
            for index in 0..2 {
                assert!(after[index].0 > before[index].0, "seed {seed}, kept alive: {before:?} {after:?}");
                assert_eq!(after[index].1, Fleet::newer_protocol_payload(), "the bytes must arrive unchanged");
            }
            relayed += 1;
        }
        fleet.assert_converged();
    }
    assert!(relayed >= 3, "only {relayed} of 6 paths used a relay");
}

#[test]
fn unknown_facts_are_preserved_by_all_hosts() {
    let mut fleet = Fleet::new(12).interval(seconds(5.0)).hosts(20).with_newer_version_hosts(10);
    converge(&mut fleet);
    fleet.run_rounds(3);
    let bytes = Fleet::newer_protocol_payload();
    for (observer, peer) in (0..30).flat_map(|observer| (0..30).map(move |peer| (observer, peer))) {
        let row = fleet.host_as_seen_by(observer, fleet.id(peer)).expect("the host is known");
        let values = Fleet::newer_protocol_fact_ids().map(|number| row.further.get(number));
        assert_eq!(values, [(peer >= 20).then_some(&*bytes.0); 2], "{observer} of {peer}");
    }
}

#[test]
fn host_reporting_itself_unavailable_is_excluded() {
    check_excluded_and_restored(
        |fleet, host| fleet.set_available(host, false),
        |fleet, host| fleet.set_available(host, true),
    );
}

#[test]
fn hosts_stay_available_with_mixed_report_intervals() {
    let mut fleet = Fleet::new(17).interval(seconds(1.0)).hosts(20).interval(seconds(20.0)).hosts(20);
    converge(&mut fleet);
    let start = fleet.elapsed();
    let survey = fleet.survey(seconds(120.0), seconds(1.0));
    assert_eq!(
        (survey.unavailable_pair_count, survey.dead_pair_count, fleet.suspicions_since(start).count()),
        (0, 0, 0)
    );
    assert!(survey.age_percentile(99.0) <= 1.6, "{:.2} of the larger T", survey.age_percentile(99.0));
}

#[test]
fn fleet_wide_load_change_causes_no_traffic_storm() {
    let mut fleet = converged_fleet(23, 60, 20.0, 0);
    let before = fleet.total_traffic().sent_datagrams;
    fleet.run(seconds(20.0));
    let quiet_datagrams = fleet.total_traffic().sent_datagrams - before;
    let before = fleet.total_traffic().sent_datagrams;
    fleet.start_job_on_all_hosts(seconds(2.0), 900).run(seconds(5.0));
    let sees_new_load = |observer: usize, peer: usize| {
        fleet.host_as_seen_by(observer, fleet.id(peer)).is_some_and(|view| view.load1_hundredths == Some(900))
    };
    assert!(
        (0..60).all(|observer| (0..60).all(|peer| sees_new_load(observer, peer))),
        "the load did not propagate within 5 s"
    );
    fleet.run(seconds(15.0));
    let busy_datagrams = fleet.total_traffic().sent_datagrams - before;
    assert!(busy_datagrams <= 5 * quiet_datagrams, "{busy_datagrams} datagrams against {quiet_datagrams}");
}

#[test]
fn drain_and_undrain_propagate_within_2_seconds() {
    for (hosts, interval, loss) in [(3, 20.0, 0), (40, 20.0, 0), (60, 5.0, 10)] {
        let mut fleet = converged_fleet(77, hosts, interval, loss);
        let id = fleet.id(1);
        let all_agree = |fleet: &Fleet, is_drained: bool| {
            (0..hosts).all(|observer| {
                fleet
                    .host_as_seen_by(observer, id)
                    .is_some_and(|view| drain_of(&view).is_some() == is_drained && view.not_offered == is_drained)
            })
        };
        for reason in [Some("new disk"), None] {
            fleet.drain(1, reason);
            let elapsed = fleet.run_until(seconds(10.0), seconds(0.05), |fleet| all_agree(fleet, reason.is_some()));
            assert!(
                elapsed.is_some_and(|elapsed| elapsed <= seconds(2.0)),
                "{hosts} hosts, T = {interval} s, {reason:?}: {elapsed:?}"
            );
            fleet.run(seconds(3.0));
        }
    }
}
