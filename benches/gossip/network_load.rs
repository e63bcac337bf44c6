//! ARP and firewall load.

use std::time::Duration;

use peermon::sim::{Fleet, HybridFleet};

use crate::rows::{Effort, Report, seconds};

/// The idle timeout of a UDP connection tracking entry in Linux (`nf_conntrack_udp_timeout_stream`). Each pair of hosts
/// needs two entries, because unsolicited datagrams are sent from the port above the gossip port.
const CONNTRACK_TIMEOUT: Duration = Duration::from_secs(120);

/// Measures ARP traffic and the number of neighbour table and connection tracking entries.
pub fn arp_and_conntrack(report: &mut Report, effort: Effort) {
    let cases = [(32, 5.0, None), (100, 5.0, None), (250, 20.0, Some((12.0, 5.0)))];
    for (hosts, interval, broadcasts) in cases {
        let mut fleet = Fleet::new(7).interval(seconds(interval)).hosts(hosts);
        fleet.run(seconds(60.0)).reset_counters();
        fleet.run(seconds(40.0));
        let per_host = (0..hosts).map(|host| fleet.arp_lookup_counts(host));
        let sums = per_host
            .fold((0, 0), |sum, lookups| (sum.0 + lookups.broadcast_requests, sum.1 + lookups.unicast_requests));
        let entries = (0..hosts).map(|host| fleet.neighbour_count(host)).max().unwrap_or(0);
        let case = format!("N={hosts}, T={interval} s");
        let (limit, goal) = broadcasts.unzip();
        report.row(&format!("ARP broadcasts a second, 60 to 100 s, {case}"), limit, goal, sums.0 as f64 / 40.0);
        report.row(&format!("unicast lookups a second, {case}"), None, None, sums.1 as f64 / 40.0);
        report.row(&format!("neighbour entries, {case}"), None, None, entries as f64);
        fleet.reset_counters();
        fleet.run(CONNTRACK_TIMEOUT);
        let max_destinations = (0..hosts).map(|host| fleet.destination_count(host)).max().unwrap_or(0);
        report.row(&format!("firewall connection entries, {case}"), None, None, 2.0 * max_destinations as f64);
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
