//! Hosts that members invent. A host counts only once it has proved that it exists.

use std::net::IpAddr;

use peermon::model::Message;
use peermon::sim::{Fleet, HostTableStatistics};

use super::{POLL_INTERVAL, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;
use crate::forged::invented_records;

const INVENTED_HOSTS: u32 = 2_000;
const HOSTS_PER_DATAGRAM: u32 = 4;

/// The number of invented hosts listed as available, summed over all live hosts.
fn available_invented_hosts(fleet: &Fleet) -> usize {
    let is_invented = |address: IpAddr| matches!(address, IpAddr::V4(address) if address.octets()[0] == 11);
    let count_at = |observer: usize| {
        fleet.table(observer).iter().filter(|view| is_invented(view.address) && view.is_available()).count()
    };
    fleet.live_hosts().map(count_at).sum()
}

/// Each attacker announces the same 2,000 hosts to all peers within five seconds. Returns the peak number available.
fn announce_invented_hosts(fleet: &mut Fleet, attackers: &[usize], interval: f64) -> usize {
    let mut peak = 0;
    for number in (0..INVENTED_HOSTS).step_by(HOSTS_PER_DATAGRAM as usize) {
        for attacker in attackers {
            fleet.broadcast_raw(
                *attacker,
                &Message::Bundle { records: invented_records(number, HOSTS_PER_DATAGRAM, 1, interval) },
            );
        }
        fleet.run(seconds(0.01));
        if number % 100 == 0 {
            peak = peak.max(available_invented_hosts(fleet));
        }
    }
    peak
}

/// Surveys two rounds plus ten seconds. Also returns the peak number of invented hosts that were available.
fn run_survey(fleet: &mut Fleet) -> (HostTableStatistics, usize) {
    let (mut survey, mut peak) = (HostTableStatistics::default(), 0);
    let end = fleet.elapsed() + 2 * fleet.round_length() + seconds(10.0);
    while fleet.elapsed() < end {
        fleet.run(seconds(0.5));
        survey.sample_all_host_pairs(fleet, fleet.round_length());
        peak = peak.max(available_invented_hosts(fleet));
    }
    (survey, peak)
}

/// Checks that each host lists at most `max_available` invented hosts, and that ages and crash detection are unharmed.
#[track_caller]
fn check_attack(hosts: usize, attackers: &[usize], max_available: usize) {
    for interval in [1.0, 20.0] {
        let mut fleet = converged_fleet(88, hosts, interval, 0);
        let (baseline, _) = run_survey(&mut fleet);
        let peak_during = announce_invented_hosts(&mut fleet, attackers, interval);
        let (after_attack, peak_after) = run_survey(&mut fleet);
        let case = format!("T = {interval} s");
        assert!(
            peak_during.max(peak_after) <= max_available * hosts,
            "{case}: {peak_during} and {peak_after} available"
        );
        assert_eq!((after_attack.unavailable_pair_count, after_attack.dead_pair_count), (0, 0), "{case}");
        let ages = (after_attack.mean_age(), baseline.mean_age());
        assert!(ages.0 <= 1.1 * ages.1, "{case}: {ages:?} T");

        announce_invented_hosts(&mut fleet, attackers, interval);
        let killed = fleet.id(20);
        fleet.kill(20);
        let elapsed =
            fleet.run_until(seconds(6.0), POLL_INTERVAL, |fleet| fleet.count_observers_seeing_available(killed) == 0);
        assert!(
            elapsed.is_some(),
            "{case}: still listed by {} after 6 s",
            fleet.count_observers_seeing_available(killed)
        );
    }
}

#[test]
fn hosts_forged_by_one_peer_never_become_available() {
    check_attack(60, &[7], 0);
}

#[test]
fn colluding_peers_can_add_only_few_forged_hosts() {
    check_attack(30, &[7, 8, 9], 12);
}
