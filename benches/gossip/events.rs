//! Crashes, shutdowns, joins, cold starts and partitions.

use peermon::model::NodeId;
use peermon::sim::Fleet;

use crate::fleet_ext::FleetExt;
use crate::rng::TestRng;
use crate::rows::{Effort, Report, converged_fleet, seconds, seconds_until_excluded};

/// Measures the worst time from a host's power loss until all peers exclude it.
pub fn crash(report: &mut Report, effort: Effort) {
    let cases: &[(usize, f64)] = &[(2, 5.0), (3, 5.0), (10, 20.0), (32, 0.5), (32, 5.0), (100, 5.0), (500, 20.0)];
    for (hosts, interval) in cases.iter().filter(|(hosts, _)| effort == Effort::Full || *hosts <= 100) {
        let mut fleet = converged_fleet(*hosts as u64, *hosts, *interval, 0);
        let mut worst: f64 = 0.0;
        for host in 0..effort.pick(4, 12).min(*hosts - 1) {
            let id = fleet.id(host);
            fleet.crash(host);
            worst = worst.max(seconds_until_excluded(&mut fleet, &[id], 60.0));
            fleet.run(seconds(*interval * 0.37));
            fleet.start(host).run(seconds(interval.max(10.0)));
        }
        report.row(
            &format!("crash detected by all, s, N={hosts}, T={interval} s"),
            Some(5.0),
            (*interval <= 5.0).then_some(3.0),
            worst,
        );
    }
}

/// Crashes 10 % of the hosts at once, with 10 % packet loss. Each run uses different hosts and a different time.
pub fn mass_crash(report: &mut Report, effort: Effort) {
    let (hosts, interval) = effort.pick((100, 5.0), (500, 20.0));
    let (fleets, crashes) = effort.pick((2, 5), (4, 25));
    let (mut undetected, mut pairs, mut detection_times) = (0, 0, Vec::new());
    for seed in 1..=fleets {
        let mut converged = converged_fleet(seed, hosts, interval, 10);
        for crash in 0..crashes {
            converged.run(seconds(interval * 0.13));
            let mut fleet = converged.clone();
            let crashed = crash_ten_percent(&mut fleet, seed * crashes + crash);
            fleet.run(seconds(6.0));
            undetected += crashed.iter().map(|id| fleet.count_observers_seeing_available(*id)).sum::<usize>();
            pairs += crashed.len() * (hosts - crashed.len());
            detection_times.push(6.0 + seconds_until_excluded(&mut fleet, &crashed, 6.0 * interval));
        }
    }
    detection_times.sort_by(f64::total_cmp);
    let case = format!("N={hosts}, T={interval} s, {} runs", detection_times.len());
    let name = format!("10 % of hosts crash, 10 % loss: share undetected after 6 s, {case}");
    report.row(&name, Some(0.005), Some(0.0005), undetected as f64 / pairs as f64);
    let name = format!("10 % of hosts crash, 10 % loss: detected by all, s, p95, {case}");
    report.row(&name, Some(8.0), None, detection_times[(detection_times.len() * 95).div_ceil(100) - 1]);
    let name = format!("10 % of hosts crash, 10 % loss: detected by all, s, worst, {case}");
    report.row(&name, Some(12.0), None, detection_times[detection_times.len() - 1]);
}

/// Crashes 10 % of the live hosts, chosen at random from `seed`, and returns their IDs.
pub fn crash_ten_percent(fleet: &mut Fleet, seed: u64) -> Vec<NodeId> {
    let mut hosts: Vec<usize> = fleet.live_hosts().collect();
    TestRng::new(seed).shuffle(&mut hosts);
    hosts[..hosts.len() / 10].iter().map(|host| fleet.crash(*host).initial_host_id(*host)).collect()
}

/// Measures the worst time from a clean shutdown until all peers exclude the host.
pub fn leave(report: &mut Report, effort: Effort) {
    for (loss, limit) in [(0, Some(2.0)), (10, None)] {
        for hosts in effort.pick(vec![3, 32, 100], vec![3, 32, 100, 500]) {
            let mut fleet = converged_fleet(hosts as u64, hosts, 20.0, loss);
            let mut worst: f64 = 0.0;
            for host in 0..effort.pick(4, 10).min(hosts - 1) {
                let id = fleet.id(host);
                fleet.leave(host);
                worst = worst.max(seconds_until_excluded(&mut fleet, &[id], 60.0));
                fleet.run(seconds(3.0));
            }
            report.row(&format!("shutdown detected by all, s, N={hosts}, {loss} % loss"), limit, Some(2.0), worst);
        }
    }
}

/// Measures the worst convergence time after one host joins.
pub fn join(report: &mut Report, effort: Effort) {
    let hosts = effort.pick(100, 1_000);
    let mut fleet = converged_fleet(8, hosts, 20.0, 0);
    let mut worst: f64 = 0.0;
    for _ in 0..3 {
        let new_host = fleet.add_host();
        fleet.start(new_host);
        let id = fleet.id(new_host);
        let is_converged = |fleet: &Fleet| {
            fleet.count_observers_seeing_available(id) == fleet.len()
                && fleet.table(new_host).iter().filter(|view| view.is_available()).count() == fleet.len()
        };
        let elapsed = fleet.run_until(seconds(60.0), seconds(0.05), is_converged);
        worst = worst.max(elapsed.map_or(f64::INFINITY, |elapsed| elapsed.as_secs_f64()));
        fleet.run(seconds(5.0));
    }
    report.row(&format!("convergence after one host joins, s, N={hosts}"), Some(5.0), Some(2.0), worst);
}

/// Hosts per network segment. Linux's neighbour table holds 1,024 entries by default, and during a cold start each seed
/// host is contacted by every host.
const HOSTS_PER_SEGMENT: usize = 250;

/// Measures the convergence time and traffic when all hosts start at once from three seed hosts.
pub fn cold_start(report: &mut Report, effort: Effort) {
    let cases = [(100, 6.0, 2.5), (500, 10.0, 5.0), (2_000, 15.0, 5.0)];
    for (hosts, limit, goal) in cases.into_iter().take(effort.pick(1, 3)) {
        let fleet = Fleet::new(hosts as u64).interval(seconds(20.0)).start_time_spread(seconds(0.1));
        let mut fleet = fleet.hosts_per_segment(HOSTS_PER_SEGMENT).hosts(hosts);
        let is_converged = |fleet: &Fleet| fleet.live_hosts().count() == hosts && fleet.is_converged();
        let elapsed = fleet
            .run_until(seconds(60.0), seconds(0.1), is_converged)
            .map_or(f64::INFINITY, |elapsed| elapsed.as_secs_f64());
        let mut row = |label: &str, limit, goal, measured| {
            report.row(&format!("cold start from three seeds: {label}, N={hosts}"), limit, goal, measured);
        };
        row("convergence, s", Some(limit), Some(goal), elapsed);
        fleet.run(seconds(20.0).saturating_sub(fleet.elapsed()));
        let peers_contacted = (0..hosts).map(|host| fleet.destination_count(host)).sum::<usize>();
        row("peers contacted per host", None, None, peers_contacted as f64 / hosts as f64);
        let total_sent = fleet.total_traffic().sent_datagrams as f64;
        let max_sent = (0..hosts).map(|host| fleet.traffic(host).sent_datagrams).max().unwrap_or(0) as f64;
        let idle_sent = fleet.run(seconds(20.0)).total_traffic().sent_datagrams as f64 - total_sent;
        row("datagrams per host in 20 s", None, None, total_sent / hosts as f64);
        row("datagram rate relative to idle", None, Some(5.0), total_sent / idle_sent);
        row("busiest seed's rate relative to idle", None, Some(10.0), max_sent * hosts as f64 / idle_sent);
        row("false suspicions", Some(0.0), None, fleet.suspicions_since(seconds(0.0)).count() as f64);
    }
}

/// Splits the fleet in half for at least ten removal timeouts, and measures convergence after the partition heals.
pub fn partition(report: &mut Report, effort: Effort) {
    for (hosts, interval, rounds) in
        effort.pick(vec![(60, 5.0, 60)], vec![(60, 5.0, 60), (100, 20.0, 60), (20, 20.0, 4_320)])
    {
        let mut fleet = converged_fleet(9, hosts, interval, 0);
        fleet.partition(hosts / 2).run_rounds(rounds);
        fleet.heal_network();
        let elapsed = fleet.run_until(seconds(10.0 * interval), seconds(0.1), Fleet::is_converged);
        let name = format!("convergence after a partition of {rounds} T, s, N={hosts}, T={interval} s");
        report.row(
            &name,
            Some(2.0 * interval + 5.0),
            None,
            elapsed.map_or(f64::INFINITY, |elapsed| elapsed.as_secs_f64()),
        );
    }
}
