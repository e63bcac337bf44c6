//! Clock jumps, counter exhaustion, churn and traffic storms.

use std::time::Duration;

use peermon::model::{HostView, NodeId};
use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converge, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// A session counter just below the threshold for starting a new session.
const NEARLY_EXHAUSTED_COUNTER: u32 = u32::MAX - (1 << 20) - 20;

#[test]
fn hosts_stay_available_when_all_sessions_renew() {
    let mut fleet = converged_fleet(91, 20, 5.0, 0);
    let before: Vec<_> = (0..20).map(|host| fleet.member(host).unwrap().session).collect();
    (0..20).for_each(|host| {
        fleet.advance_datagram_counter(host, NEARLY_EXHAUSTED_COUNTER);
    });
    let survey = fleet.survey(seconds(100.0), seconds(0.5));
    assert_eq!((survey.unavailable_pair_count, survey.dead_pair_count), (0, 0));
    assert!(
        (0..20).all(|host| fleet.member(host).unwrap().session != before[host]),
        "every host must have a new session"
    );
}

/// A host's rows for all other hosts.
fn peer_rows(fleet: &Fleet, observer: usize) -> Vec<HostView> {
    fleet.table(observer).into_iter().filter(|view| view.id != fleet.id(observer)).collect()
}

#[test]
fn socket_queue_delay_does_not_distort_report_ages() {
    for pause in [0.9, 3.0, 29.0] {
        let mut fleet = converged_fleet(92, 20, 5.0, 0);
        fleet.stop_process(6).run(seconds(pause));
        fleet.set_load(3, 700).resume(6);
        // The clock kept running, so no row is younger than at its owner, apart from the transit time.
        for view in peer_rows(&fleet, 6) {
            let owner = (0..20).find(|host| fleet.id(*host) == view.id).expect("the host is in the fleet");
            let owner_view = fleet.host_as_seen_by(owner, view.id).expect("a host lists itself");
            assert!(
                view.age_hundredths + 1 >= owner_view.age_hundredths,
                "stopped for {pause} s: {view:?} {owner_view:?}"
            );
        }
        fleet.run_rounds(2);
        fleet.assert_converged();
        let survey = fleet.survey(seconds(10.0), seconds(0.5));
        assert!(survey.age_percentile(100.0) < 3.0, "{:.2} T", survey.age_percentile(100.0));
    }
}

#[test]
fn report_ages_include_time_spent_suspended() {
    // During a suspend, the boot clock advances but the daemon does not run.
    for days in [0.1, 1.0] {
        let mut fleet = converged_fleet(93, 5, 20.0, 0);
        fleet.suspend(4).run(seconds(days * 86_400.0)).resume(4);
        let available = fleet.table(4).into_iter().filter(|view| view.is_available()).count();
        assert_eq!(available, 1, "only the host itself may be available after {days} days");
        let local_view = fleet.host_as_seen_by(4, fleet.id(4)).unwrap();
        fleet.run(seconds(1.0));
        let later_view = fleet.host_as_seen_by(4, fleet.id(4)).unwrap();
        assert!(
            later_view.age_hundredths <= 100 && local_view.age_hundredths <= 100,
            "the local report must be refreshed within a second"
        );
        let elapsed = fleet.run_until(seconds(40.0), POLL_INTERVAL, Fleet::is_converged);
        assert!(elapsed.is_some(), "{} pairs missing", fleet.missing_pairs());
    }
}

/// Restarts one of 50 hosts every 200 ms.
#[track_caller]
fn check_churn(duration: Duration) {
    let mut fleet = Fleet::new(94).interval(seconds(5.0)).hosts(50);
    converge(&mut fleet);
    let restarts = u32::try_from(duration.as_millis() / 200).unwrap();
    let mut max_table_size = 0;
    for restart in 0..restarts {
        // Use a stride, so that neighbors do not restart consecutively.
        let host = (restart * 17 % 50) as usize;
        fleet.kill(host).start(host).run(seconds(0.2));
        max_table_size = (0..50).map(|observer| fleet.table_size(observer)).max().unwrap_or(0).max(max_table_size);
        if restart % 25 == 24 {
            // All hosts list each other, except for those that restarted in the last few seconds.
            let stable_hosts: Vec<usize> =
                (0..50).filter(|host| (0..25).all(|ago| (restart - ago) * 17 % 50 != *host as u32)).collect();
            for observer in &stable_hosts {
                let missing: Vec<&usize> =
                    stable_hosts.iter().filter(|peer| !fleet.lists_as_available(*observer, fleet.id(**peer))).collect();
                assert!(missing.is_empty(), "restart {restart}: {observer} lacks {missing:?}");
            }
        }
    }
    assert!(max_table_size <= 50, "tables hold {max_table_size} entries");
    fleet.run_rounds(2);
    fleet.assert_converged();
}

#[test]
fn tables_stay_correct_and_bounded_under_churn() {
    check_churn(seconds(60.0));
}

/// Datagrams per host before and after an event, and the number of false suspicions.
struct TrafficComparison {
    quiet_datagrams: f64,
    busy_datagrams: f64,
    false_suspicions: usize,
}

/// Compares the traffic in the 20 s after `event` with a quiet interval. Suspicions of `crashed` hosts are not false.
fn measure_traffic(fleet: &mut Fleet, crashed: &[NodeId], event: impl FnOnce(&mut Fleet)) -> TrafficComparison {
    let hosts = fleet.live_hosts().count() as f64;
    let before = fleet.total_traffic().sent_datagrams;
    fleet.run_rounds(1);
    let quiet_datagrams = (fleet.total_traffic().sent_datagrams - before) as f64 / hosts;
    let (before, start) = (fleet.total_traffic().sent_datagrams, fleet.elapsed());
    event(fleet);
    fleet.run(seconds(20.0));
    let busy_datagrams = (fleet.total_traffic().sent_datagrams - before) as f64 / hosts;
    let false_suspicions = fleet.suspicions_since(start).filter(|(_, peer)| !crashed.contains(peer)).count();
    TrafficComparison { quiet_datagrams, busy_datagrams, false_suspicions }
}

#[test]
fn mass_crash_causes_no_traffic_storm_or_false_suspicion() {
    let mut fleet = converged_fleet(95, 100, 20.0, 0);
    let crashed: Vec<NodeId> = (0..10).map(|nth| fleet.id(5 + nth * 10)).collect();
    let traffic = measure_traffic(&mut fleet, &crashed, |fleet| {
        (0..10).for_each(|nth| {
            fleet.crash(5 + nth * 10);
        });
    });
    assert_eq!(traffic.false_suspicions, 0);
    assert!(
        traffic.busy_datagrams <= 5.0 * traffic.quiet_datagrams,
        "{:.0} datagrams per host against {:.0}",
        traffic.busy_datagrams,
        traffic.quiet_datagrams
    );
}

#[test]
fn cold_start_causes_no_traffic_storm() {
    let mut fleet = Fleet::new(96).interval(seconds(20.0)).start_time_spread(seconds(0.1)).hosts(200);
    fleet.run(seconds(20.0));
    let max_sent = (0..200).map(|host| fleet.traffic(host).sent_datagrams).max().unwrap_or(0);
    fleet.assert_converged();
    let before: Vec<u64> = (0..200).map(|host| fleet.traffic(host).sent_datagrams).collect();
    fleet.run_rounds(1);
    let quiet_datagrams = (0..200).map(|host| fleet.traffic(host).sent_datagrams - before[host]).sum::<u64>() / 200;
    assert_eq!(fleet.suspicions_since(Duration::ZERO).count(), 0);
    assert!(
        max_sent <= 40 * quiet_datagrams,
        "at most {max_sent} datagrams from one host, {quiet_datagrams} in a quiet T"
    );
}

#[test]
fn one_lossy_host_rarely_causes_false_suspicions() {
    let mut fleet = converged_fleet(97, 60, 5.0, 0);
    let start = fleet.elapsed();
    fleet.set_host_packet_loss(11, 30);
    let survey = fleet.survey(seconds(600.0), seconds(5.0));
    let suspicions = fleet.suspicions_since(start).count();
    // The target at 30 % loss on all links is one suspicion per host per day.
    assert!(suspicions <= 1, "{suspicions} in ten minutes");
    assert_eq!((survey.unavailable_pair_count, survey.dead_pair_count), (0, 0));
}
