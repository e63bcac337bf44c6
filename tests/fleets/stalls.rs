//! After a suspend, a host claims no contact until its table is usable. `PEERMON_SEEDS` runs more seeds.

use peermon::cluster::gossip::Event;
use peermon::sim::Fleet;

use super::{POLL_INTERVAL, converge, converged_fleet, seconds, seeds};
use crate::fleet_ext::FleetExt;

/// Report intervals and pauses, in seconds. The longest pause empties the table.
const LONG_PAUSES: [(f64, f64); 3] = [(1.0, 8.0), (20.0, 130.0), (1.0, 100.0)];

fn is_awaiting_report(fleet: &Fleet) -> bool {
    fleet.membership_summary(0).unwrap().is_awaiting_report
}

fn lists_all_hosts(fleet: &Fleet) -> bool {
    fleet.live_hosts().all(|host| fleet.lists_as_available(0, fleet.id(host)))
}

#[test]
fn resumed_host_has_no_contact_until_report_arrives() {
    for seed in seeds(1..=3) {
        for (interval, pause) in LONG_PAUSES {
            let case = format!("seed {seed}, interval {interval}, pause {pause}");
            let mut fleet = converged_fleet(seed, 2 + seed as usize % 3 * 3, interval, 0);
            fleet.suspend(0).run(seconds(pause)).partition(1).resume(0).run(seconds(3.0));
            let summary = fleet.membership_summary(0).unwrap();
            assert!(summary.is_awaiting_report && summary.last_heard >= Some(seconds(pause)), "{case}: {summary:?}");

            fleet.heal_network();
            let waited = fleet.run_until(seconds(5.0), POLL_INTERVAL, |fleet| !is_awaiting_report(fleet));
            assert!(waited.is_some(), "{case}");
            assert!(fleet.run_until(seconds(2.0), POLL_INTERVAL, lists_all_hosts).is_some(), "{case}");
            assert!(!fleet.events().iter().any(|(_, host, event)| *host == 0 && *event == Event::Isolated), "{case}");
        }
    }
}

/// These pauses leave the table usable at first, but the silence that follows makes the peers suspect or dead.
#[test]
fn brief_pause_counts_towards_lost_contact() {
    for seed in seeds(1..=3) {
        for (interval, pause) in [(20.0, 18.0), (20.0, 30.0), (20.0, 90.0), (3.0, 11.0)] {
            let case = format!("seed {seed}, interval {interval}, pause {pause}");
            let mut fleet = converged_fleet(seed, 2 + seed as usize % 3 * 3, interval, 0);
            // The link is cut first, so that no datagram is on its way at the resume.
            fleet.partition(1).suspend(0).run(seconds(pause)).resume(0).run(seconds(0.5));
            let claims_contact = |fleet: &Fleet| !is_awaiting_report(fleet);
            assert_eq!(fleet.run_until(seconds(8.0), POLL_INTERVAL, claims_contact), None, "{case}");

            fleet.heal_network();
            assert!(fleet.run_until(seconds(15.0), POLL_INTERVAL, claims_contact).is_some(), "{case}");

            // With the network up, contact returns at once.
            fleet.run(seconds(interval * 3.0)).suspend(0).run(seconds(pause)).resume(0).run(seconds(0.1));
            assert!(fleet.run_until(seconds(3.0), POLL_INTERVAL, claims_contact).is_some(), "{case}");
        }
    }
}

/// The peers are already silent when the pause begins, and it empties the table, so the host knows no address.
#[test]
fn host_without_seeds_has_no_contact_after_long_pause() {
    for seed in seeds(1..=3) {
        let mut fleet = Fleet::new(seed).interval(seconds(1.0)).seeds(1).hosts(3);
        converge(&mut fleet);
        fleet.partition(1).run(seconds(5.0)).suspend(0).run(seconds(100.0)).resume(0).run(seconds(0.5));
        let claims_contact = |fleet: &Fleet| !is_awaiting_report(fleet);
        assert_eq!(fleet.run_until(seconds(20.0), POLL_INTERVAL, claims_contact), None, "seed {seed}");

        fleet.heal_network();
        assert!(fleet.run_until(seconds(60.0), POLL_INTERVAL, claims_contact).is_some(), "seed {seed}");
    }
}

#[test]
fn short_stall_keeps_contact() {
    for seed in seeds(1..=3) {
        let mut fleet = converged_fleet(seed, 4, 20.0, 0);
        // The crashed host passes the age of 120 s during one of the stalls.
        fleet.crash(3);
        for _ in 0..30 {
            fleet.stop_process(0).run(seconds(2.0)).resume(0);
            assert!(!is_awaiting_report(&fleet), "seed {seed}");
            fleet.run(seconds(3.0));
        }
    }
}

#[test]
fn last_host_of_the_night_resumes_without_alarm() {
    for seed in seeds(1..=3) {
        for (interval, pause) in LONG_PAUSES {
            let mut fleet = converged_fleet(seed, 3, interval, 0);
            fleet.leave(1).run(seconds(2.0)).leave(2).run(seconds(2.0));
            fleet.suspend(0).run(seconds(pause)).resume(0);

            let has_alarm = |fleet: &Fleet| is_awaiting_report(fleet) || fleet.membership_summary(0).unwrap().isolated;
            assert_eq!(fleet.run_until(seconds(30.0), seconds(0.5), has_alarm), None, "seed {seed}");
        }
    }
}
