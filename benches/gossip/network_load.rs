//! ARP and firewall load, and the effect of disabling each gossip mechanism.

use std::time::Duration;

use peermon::cluster::gossip::Omission;
use peermon::cluster::sim::{Crowd, Fleet};

use crate::events::crash_a_tenth;
use crate::rows::{Effort, Report, seconds, settle, until_gone};

/// The idle timeout of a UDP connection tracking entry in Linux (`nf_conntrack_udp_timeout_stream`). Each pair of hosts
/// needs two entries, because unsolicited datagrams are sent from the port above the gossip port.
const CONNECTION: Duration = Duration::from_secs(120);

/// Measures ARP traffic and the number of neighbour table and connection tracking entries.
pub fn lookups(report: &mut Report, effort: Effort) {
    let cases = [(32, 5.0, None), (100, 5.0, None), (250, 20.0, Some((12.0, 5.0)))];
    for (hosts, interval, broadcasts) in cases {
        for omission in [None, Some(Omission::StayingRelays)] {
            let mut fleet = Fleet::new(7).interval(seconds(interval));
            fleet = omission.into_iter().fold(fleet, Fleet::without).hosts(hosts);
            fleet.run(seconds(60.0)).count_anew();
            fleet.run(seconds(40.0));
            let all = (0..hosts).map(|host| fleet.lookups(host));
            let sums = all.fold((0, 0), |sum, one| (sum.0 + one.broadcasts, sum.1 + one.probes));
            let entries = (0..hosts).map(|host| fleet.neighbours(host)).max().unwrap_or(0);
            let name = if omission.is_some() { "changing relays" } else { "stable relays" };
            let case = format!("N={hosts}, T={interval} s, {name}");
            let limits = broadcasts.filter(|_| omission.is_none());
            let (must, goal) = (limits.map(|limits| limits.0), limits.map(|limits| limits.1));
            report.row(&format!("ARP broadcasts a second, 60 to 100 s, {case}"), must, goal, sums.0 as f64 / 40.0);
            report.row(&format!("unicast lookups a second, {case}"), None, None, sums.1 as f64 / 40.0);
            report.row(&format!("neighbour entries, {case}"), None, None, entries as f64);
            fleet.count_anew();
            fleet.run(CONNECTION);
            let told = (0..hosts).map(|host| fleet.destinations(host)).max().unwrap_or(0);
            report.row(&format!("firewall connection entries, {case}"), None, None, 2.0 * told as f64);
        }
    }
    let crowds = [(1_000, 6, Some(150.0), None), (2_000, 6, None, Some(256.0)), (10_000, 7, None, Some(400.0))];
    for (hosts, bits, destinations, entries) in crowds.into_iter().take(effort.pick(1, 3)) {
        let whole = 40;
        let mut crowd = Crowd::new(10, whole, hosts - whole, seconds(20.0), bits);
        crowd.run(seconds(120.0));
        crowd.count_anew();
        crowd.run(seconds(600.0));
        let fleet = crowd.fleet();
        let most = |of: &dyn Fn(usize) -> usize| (0..whole).map(of).max().unwrap_or(0) as f64;
        let mean = |of: &dyn Fn(usize) -> usize| (0..whole).map(of).sum::<usize>() as f64 / whole as f64;
        let case = format!("N={hosts}, T=20 s, {whole} full hosts among stand-ins");
        let told = |host| fleet.destinations(host);
        let known = |host| fleet.neighbours(host);
        report.row(&format!("mean destinations per host in ten minutes, {case}"), destinations, None, mean(&told));
        report.row(&format!("maximum destinations per host in ten minutes, {case}"), None, None, most(&told));
        report.row(&format!("maximum neighbour entries, {case}"), entries, None, most(&known));
        let broadcasts = (0..whole).map(|host| fleet.lookups(host).broadcasts).sum::<u64>() as f64;
        let all = broadcasts / 600.0 / whole as f64 * hosts as f64;
        report.row(&format!("ARP broadcasts a second from all hosts, {case}"), None, None, all);
        crowd.count_anew();
        crowd.run(CONNECTION);
        let told = (0..whole).map(|host| crowd.fleet().destinations(host)).max().unwrap_or(0);
        report.row(&format!("firewall connection entries, {case}"), None, None, 2.0 * told as f64);
    }
}

/// Disables one gossip mechanism at a time and measures the effect.
pub fn ablation(report: &mut Report, effort: Effort) {
    let cases = [
        None,
        Some(Omission::Groups),
        Some(Omission::Holding),
        Some(Omission::StayingRelays),
        Some(Omission::Looks),
        Some(Omission::Comparisons),
        Some(Omission::Watching),
        Some(Omission::FewWatchers),
    ];
    let (hosts, interval) = (100, 5.0);
    for omission in cases {
        let case = omission.map_or("all mechanisms".to_owned(), |omission| format!("without {omission:?}"));
        let with_loss = |loss| {
            let fleet = omission.into_iter().fold(Fleet::new(3), Fleet::without);
            settle(fleet, hosts, interval, loss)
        };
        let mut fleet = with_loss(0);
        let before = fleet.total_traffic();
        let rounds = effort.pick(6, 12);
        let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 4.0));
        let sent = fleet.total_traffic().since(&before);
        let host_seconds = hosts as f64 * interval * f64::from(rounds);
        report.row(&format!("bytes per host and second, {case}"), None, None, sent.sent_bytes as f64 / host_seconds);
        report.row(&format!("datagrams per host and second, {case}"), None, None, sent.sent as f64 / host_seconds);
        report.row(&format!("mean age in T, {case}"), None, None, survey.mean_age());
        report.row(&format!("p99 age in T, {case}"), None, None, survey.age_percentile(99.0));
        let crashes = effort.pick(2, 10);
        let crash = |host| {
            let mut fleet = fleet.clone();
            let id = fleet.id(host);
            until_gone(fleet.crash(host), &[id], 120.0)
        };
        let mean = (50..50 + crashes).map(crash).sum::<f64>() / crashes as f64;
        report.row(&format!("crash detected by all, s, mean, {case}"), None, None, mean);
        let mut fleet = with_loss(10);
        let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 4.0));
        report.row(&format!("p99 age in T, 10 % loss, {case}"), None, None, survey.age_percentile(99.0));
        let last = (0..crashes as u64).map(|seed| {
            let mut fleet = fleet.clone();
            let gone = crash_a_tenth(&mut fleet, seed);
            until_gone(&mut fleet, &gone, 120.0)
        });
        report.row(
            &format!("10 % of hosts crash, 10 % loss: detected by all, s, worst, {case}"),
            None,
            None,
            last.fold(0.0, f64::max),
        );
        let joined = fleet.add_host();
        fleet.start(joined);
        let known = |fleet: &Fleet| fleet.everyone_knows_everyone();
        let took =
            fleet.run_until(seconds(120.0), seconds(0.1), known).map_or(f64::INFINITY, |took| took.as_secs_f64());
        report.row(&format!("convergence after a join at 10 % loss, s, {case}"), None, None, took);
    }
}
