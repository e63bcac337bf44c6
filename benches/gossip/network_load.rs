//! ARP and firewall load, and the effect of disabling each gossip mechanism.

use std::time::Duration;

use peermon::cluster::gossip::ProtocolMechanism;
use peermon::sim::{Fleet, HybridFleet};

use crate::events::crash_ten_percent;
use crate::fleet_ext::FleetExt;
use crate::rows::{Effort, Report, converge, seconds, seconds_until_excluded};

/// The idle timeout of a UDP connection tracking entry in Linux (`nf_conntrack_udp_timeout_stream`). Each pair of hosts
/// needs two entries, because unsolicited datagrams are sent from the port above the gossip port.
const CONNTRACK_TIMEOUT: Duration = Duration::from_secs(120);

/// Measures ARP traffic and the number of neighbour table and connection tracking entries.
pub fn arp_and_conntrack(report: &mut Report, effort: Effort) {
    let cases = [(32, 5.0, None), (100, 5.0, None), (250, 20.0, Some((12.0, 5.0)))];
    for (hosts, interval, broadcasts) in cases {
        for omission in [None, Some(ProtocolMechanism::StableRelays)] {
            let mut fleet = Fleet::new(7).interval(seconds(interval));
            fleet = omission.into_iter().fold(fleet, Fleet::without_protocol_mechanism).hosts(hosts);
            fleet.run(seconds(60.0)).reset_counters();
            fleet.run(seconds(40.0));
            let per_host = (0..hosts).map(|host| fleet.arp_lookup_counts(host));
            let sums = per_host
                .fold((0, 0), |sum, lookups| (sum.0 + lookups.broadcast_requests, sum.1 + lookups.unicast_requests));
            let entries = (0..hosts).map(|host| fleet.neighbour_count(host)).max().unwrap_or(0);
            let name = if omission.is_some() { "changing relays" } else { "stable relays" };
            let case = format!("N={hosts}, T={interval} s, {name}");
            let limits = broadcasts.filter(|_| omission.is_none());
            let (limit, goal) = (limits.map(|limits| limits.0), limits.map(|limits| limits.1));
            report.row(&format!("ARP broadcasts a second, 60 to 100 s, {case}"), limit, goal, sums.0 as f64 / 40.0);
            report.row(&format!("unicast lookups a second, {case}"), None, None, sums.1 as f64 / 40.0);
            report.row(&format!("neighbour entries, {case}"), None, None, entries as f64);
            fleet.reset_counters();
            fleet.run(CONNTRACK_TIMEOUT);
            let max_destinations = (0..hosts).map(|host| fleet.destination_count(host)).max().unwrap_or(0);
            report.row(&format!("firewall connection entries, {case}"), None, None, 2.0 * max_destinations as f64);
        }
    }
    let crowds = [(1_000, 6, Some(150.0), None), (2_000, 6, None, Some(256.0)), (10_000, 7, None, Some(400.0))];
    for (hosts, bits, destinations, entries) in crowds.into_iter().take(effort.pick(1, 3)) {
        let full_hosts = 40;
        let mut crowd = HybridFleet::new(10, full_hosts, hosts - full_hosts, seconds(20.0), bits);
        crowd.run(seconds(120.0));
        crowd.reset_counters();
        crowd.run(seconds(600.0));
        let fleet = crowd.fleet();
        let max = |metric: &dyn Fn(usize) -> usize| (0..full_hosts).map(metric).max().unwrap_or(0) as f64;
        let mean =
            |metric: &dyn Fn(usize) -> usize| (0..full_hosts).map(metric).sum::<usize>() as f64 / full_hosts as f64;
        let case = format!("N={hosts}, T=20 s, {full_hosts} full hosts among stand-ins");
        let destination_count = |host| fleet.destination_count(host);
        let neighbour_count = |host| fleet.neighbour_count(host);
        report.row(
            &format!("mean destinations per host in ten minutes, {case}"),
            destinations,
            None,
            mean(&destination_count),
        );
        report.row(
            &format!("maximum destinations per host in ten minutes, {case}"),
            None,
            None,
            max(&destination_count),
        );
        report.row(&format!("maximum neighbour entries, {case}"), entries, None, max(&neighbour_count));
        let broadcasts =
            (0..full_hosts).map(|host| fleet.arp_lookup_counts(host).broadcast_requests).sum::<u64>() as f64;
        let total_rate = broadcasts / 600.0 / full_hosts as f64 * hosts as f64;
        report.row(&format!("ARP broadcasts a second from all hosts, {case}"), None, None, total_rate);
        crowd.reset_counters();
        crowd.run(CONNTRACK_TIMEOUT);
        let max_destinations = (0..full_hosts).map(|host| crowd.fleet().destination_count(host)).max().unwrap_or(0);
        report.row(&format!("firewall connection entries, {case}"), None, None, 2.0 * max_destinations as f64);
    }
}

/// Disables one gossip mechanism at a time and measures the effect.
pub fn ablation(report: &mut Report, effort: Effort) {
    let cases = [
        None,
        Some(ProtocolMechanism::RelayGroups),
        Some(ProtocolMechanism::RelayBatching),
        Some(ProtocolMechanism::StableRelays),
        Some(ProtocolMechanism::OverdueReportRequests),
        Some(ProtocolMechanism::PeriodicDigestSync),
        Some(ProtocolMechanism::FailureDetection),
        Some(ProtocolMechanism::ReducedWatcherCount),
    ];
    let (hosts, interval) = (100, 5.0);
    for omission in cases {
        let case = omission.map_or("all mechanisms".to_owned(), |omission| format!("without {omission:?}"));
        let with_loss = |loss| {
            let fleet = omission.into_iter().fold(Fleet::new(3), Fleet::without_protocol_mechanism);
            converge(fleet, hosts, interval, loss)
        };
        let mut fleet = with_loss(0);
        let before = fleet.total_traffic();
        let rounds = effort.pick(6, 12);
        let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 4.0));
        let sent = fleet.total_traffic().since(&before);
        let host_seconds = hosts as f64 * interval * f64::from(rounds);
        report.row(&format!("bytes per host and second, {case}"), None, None, sent.sent_bytes as f64 / host_seconds);
        report.row(
            &format!("datagrams per host and second, {case}"),
            None,
            None,
            sent.sent_datagrams as f64 / host_seconds,
        );
        report.row(&format!("mean age in T, {case}"), None, None, survey.mean_age());
        report.row(&format!("p99 age in T, {case}"), None, None, survey.age_percentile(99.0));
        let crashes = effort.pick(2, 10);
        let crash = |host| {
            let mut fleet = fleet.clone();
            let id = fleet.id(host);
            seconds_until_excluded(fleet.crash(host), &[id], 120.0)
        };
        let mean = (50..50 + crashes).map(crash).sum::<f64>() / crashes as f64;
        report.row(&format!("crash detected by all, s, mean, {case}"), None, None, mean);
        let mut fleet = with_loss(10);
        let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 4.0));
        report.row(&format!("p99 age in T, 10 % loss, {case}"), None, None, survey.age_percentile(99.0));
        let detection_times = (0..crashes as u64).map(|seed| {
            let mut fleet = fleet.clone();
            let crashed = crash_ten_percent(&mut fleet, seed);
            seconds_until_excluded(&mut fleet, &crashed, 120.0)
        });
        report.row(
            &format!("10 % of hosts crash, 10 % loss: detected by all, s, worst, {case}"),
            None,
            None,
            detection_times.fold(0.0, f64::max),
        );
        let new_host = fleet.add_host();
        fleet.start(new_host);
        let is_converged = |fleet: &Fleet| fleet.is_converged();
        let elapsed = fleet
            .run_until(seconds(120.0), seconds(0.1), is_converged)
            .map_or(f64::INFINITY, |elapsed| elapsed.as_secs_f64());
        report.row(&format!("convergence after a join at 10 % loss, s, {case}"), None, None, elapsed);
    }
}
