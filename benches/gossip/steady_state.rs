//! The steady state: traffic, data age, false suspicions, load balance and CPU cost.

use std::time::Instant;

use peermon::sim::{Fleet, HostTableStatistics, HybridFleet};

use crate::fleet_ext::FleetExt;
use crate::rows::{Effort, Report, converge, converged_fleet, seconds};

/// Measures traffic and data age without packet loss and with 30 % loss.
pub fn traffic_and_age(report: &mut Report, effort: Effort) {
    let cases = [(32, 5.0, (700.0, 450.0)), (100, 5.0, (1_500.0, 1_050.0)), (500, 20.0, (1_500.0, 1_050.0))];
    let cases = cases.into_iter().take(effort.pick(2, 3));
    for ((hosts, interval, (limit, goal)), loss) in cases.flat_map(|case| [(case, 0), (case, 30)]) {
        let (survey, rate) = measure_steady_state(hosts, interval, loss, 10);
        let case = format!("N={hosts}, T={interval} s, {loss} % loss");
        let if_lossless = |number| (loss == 0).then_some(number);
        report.row(&format!("bytes per host and second, {case}"), if_lossless(limit), if_lossless(goal), rate);
        let (mean, p99) = if loss == 0 { ((0.8, 0.68), (1.6, 1.3)) } else { ((1.05, 0.85), (2.3, 1.75)) };
        report.row(&format!("mean age in T, {case}"), Some(mean.0), Some(mean.1), survey.mean_age());
        report.row(&format!("p99 age in T, {case}"), Some(p99.0), Some(p99.1), survey.age_percentile(99.0));
    }

    if effort == Effort::Full {
        let (survey, rate) = measure_steady_state(2_000, 20.0, 0, 2);
        let case = "N=2000, T=20 s, 0 % loss";
        report.row(&format!("bytes per host and second, {case}"), None, None, rate);
        report.row(&format!("mean age in T, {case}"), None, None, survey.mean_age());
        report.row(&format!("p99 age in T, {case}"), None, None, survey.age_percentile(99.0));
    }
}

/// Runs a converged fleet for `rounds` intervals. Returns a survey of its tables and the bytes per host and second.
fn measure_steady_state(hosts: usize, interval: f64, loss: u32, rounds: u32) -> (HostTableStatistics, f64) {
    let mut fleet = converged_fleet(hosts as u64, hosts, interval, loss);
    let before = fleet.total_traffic();
    let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 4.0));
    let sent = fleet.total_traffic().since(&before).sent_bytes as f64;
    (survey, sent / hosts as f64 / interval / f64::from(rounds))
}

/// Measures the traffic and CPU cost of host authentication by running the same fleet without and with it.
pub fn authentication_cost(report: &mut Report, effort: Effort) {
    let cases = [(32, 5.0, Some(510.0), None), (100, 5.0, Some(1_050.0), Some(0.03)), (500, 20.0, None, None)];
    for (hosts, interval, max_bytes, max_cpu) in cases.into_iter().take(effort.pick(2, 3)) {
        let rounds = if interval < 10.0 { 40 } else { 5 };
        let costs = |fleet: Fleet| {
            let mut fleet = converge(fleet, hosts, interval, 0);
            let (before, start) = (fleet.total_traffic(), Instant::now());
            fleet.run_rounds(rounds);
            let host_seconds = hosts as f64 * interval * f64::from(rounds);
            let sent = fleet.total_traffic().since(&before).sent_bytes as f64;
            (sent / host_seconds, start.elapsed().as_secs_f64() * 100.0 / host_seconds)
        };
        let (plain, authenticated) = (costs(Fleet::new(9).without_record_signing()), costs(Fleet::new(9)));
        let case = format!("N={hosts}, T={interval} s");
        report.row(&format!("bytes per host and second without host authentication, {case}"), max_bytes, None, plain.0);
        report.row(
            &format!("bytes per host and second with host authentication, {case}"),
            Some(1_350.0),
            None,
            authenticated.0,
        );
        report.row(&format!("CPU without host authentication, % of a core, {case}"), None, None, plain.1);
        report.row(
            &format!("extra CPU for host authentication, % of a core, {case}"),
            max_cpu,
            None,
            authenticated.1 - plain.1,
        );
    }
}

/// Measures how often packet loss causes a live host to be unavailable or falsely suspected.
pub fn availability_under_loss(report: &mut Report, effort: Effort) {
    for (loss, goal) in [(10, Some(0.01)), (30, None)] {
        let (hosts, rounds) = effort.pick((100, 40), (100, 540));
        let interval = 20.0;
        let mut fleet = converged_fleet(u64::from(loss), hosts, interval, loss);
        let start = fleet.elapsed();
        let survey = fleet.survey(seconds(interval) * rounds, seconds(interval / 2.0));
        let missing_fraction = survey.unavailable_pair_count as f64 / survey.sampled_pair_count as f64;
        let host_days = hosts as f64 * (fleet.elapsed() - start).as_secs_f64() / 86_400.0;
        let false_suspicions = fleet.suspicions_since(start).count() as f64 / host_days;
        let name = format!("share of {} samples with a live host missing, {loss} % loss", survey.sampled_pair_count);
        report.row(&name, Some(0.0), None, missing_fraction);
        let name = format!("false suspicions per host and day, {loss} % loss ({host_days:.0} host days)");
        report.row(&name, Some(0.1), goal, false_suspicions);
    }
}

/// Compares the most datagrams that any host receives in one interval with the mean.
pub fn load_balance(report: &mut Report, effort: Effort) {
    for hosts in effort.pick(vec![25, 100], vec![25, 100, 500]) {
        let mut fleet = converged_fleet(3, hosts, 5.0, 0);
        let mut worst: f64 = 0.0;
        for _ in 0..effort.pick(10, 30) {
            let before: Vec<u64> = (0..hosts).map(|host| fleet.traffic(host).received_datagrams).collect();
            fleet.run_rounds(1);
            let received: Vec<u64> =
                (0..hosts).map(|host| fleet.traffic(host).received_datagrams - before[host]).collect();
            let mean = received.iter().sum::<u64>() as f64 / hosts as f64;
            worst = worst.max(received.iter().max().copied().unwrap_or(0) as f64 / mean);
        }
        report.row(
            &format!("peak datagrams received per interval, relative to the mean, N={hosts}"),
            Some(3.0),
            Some(2.0),
            worst,
        );
    }
}

/// Checks availability and data age when half of the hosts use T = 1 s and half use T = 20 s.
pub fn mixed_intervals(report: &mut Report, effort: Effort) {
    let half = effort.pick(20, 50);
    let fleet = Fleet::new(17);
    let mut fleet = fleet.interval(seconds(1.0)).hosts(half).interval(seconds(20.0)).hosts(half);
    fleet.run(seconds(60.0));
    let survey = fleet.survey(seconds(200.0), seconds(1.0));
    report.row(
        "live hosts missing, half T=1 s, half T=20 s",
        Some(0.0),
        Some(0.0),
        survey.unavailable_pair_count as f64,
    );
    report.row("p99 age in the larger T, half T=1 s, half T=20 s", Some(1.6), None, survey.age_percentile(99.0));
}

/// Measures the increase in traffic when a job starts on every host within 2 s.
pub fn job_start(report: &mut Report, effort: Effort) {
    let hosts = effort.pick(100, 500);
    let mut fleet = converged_fleet(5, hosts, 20.0, 0);
    let before = fleet.total_traffic().sent_datagrams;
    fleet.run(seconds(20.0));
    let idle_sent = fleet.total_traffic().sent_datagrams - before;
    fleet.start_job_on_all_hosts(seconds(2.0), 1_600).run(seconds(20.0));
    let ratio = (fleet.total_traffic().sent_datagrams - before - idle_sent) as f64 / idle_sent as f64;
    report.row(&format!("job on every host: datagram rate relative to idle, N={hosts}"), Some(2.0), None, ratio);
}

/// Measures a fleet of 10,000 hosts, simulated as 100 full hosts among stand-ins.
pub fn ten_thousand_hosts(report: &mut Report, effort: Effort) {
    let (full_hosts, hosts, bits, interval) = effort.pick((20, 1_000, 6, 20.0), (100, 10_000, 7, 20.0));
    let (survey, rate) = measure_with_stand_ins(full_hosts, hosts, bits, interval);
    let case = format!("N={hosts}, T={interval} s, {full_hosts} full hosts among stand-ins");
    report.row(&format!("bytes per host and second, {case}"), None, Some(20_000.0), rate);
    report.row(&format!("mean age in T, {case}"), None, Some(0.68), survey.mean_age());
    report.row(&format!("p99 age in T, {case}"), None, Some(1.3), survey.age_percentile(99.0));
    report.row(&format!("live hosts missing, {case}"), None, Some(0.0), survey.unavailable_pair_count as f64);
}

/// Like [`measure_steady_state`], but only `full_hosts` hosts are fully simulated; the rest are stand-ins that generate traffic.
fn measure_with_stand_ins(full_hosts: usize, hosts: usize, bits: u8, interval: f64) -> (HostTableStatistics, f64) {
    let mut crowd = HybridFleet::new(10, full_hosts, hosts - full_hosts, seconds(interval), bits);
    crowd.run(seconds(2.0 * interval));
    let before = crowd.traffic();
    let mut survey = HostTableStatistics::default();
    for _ in 0..8 {
        crowd.run(seconds(interval / 4.0));
        crowd.sample_report_ages(&mut survey);
    }
    let sent = crowd.traffic().since(&before).sent_bytes as f64;
    (survey, sent / full_hosts as f64 / interval / 2.0)
}

/// Measures the CPU time per host, including the codec, encryption and the simulator itself, and the time to build a
/// client's table.
pub fn cpu_cost(report: &mut Report, effort: Effort) {
    let mut fleet = converged_fleet(6, 100, 5.0, 0);
    let start = Instant::now();
    fleet.run(seconds(effort.pick(50.0, 200.0)));
    let cpu_percent = start.elapsed().as_secs_f64() / effort.pick(50.0, 200.0) / 100.0 * 100.0;
    report.row("user CPU, % of a core, N=100, T=5 s", Some(0.2), Some(0.05), cpu_percent);
    let hosts = effort.pick(500, 2_000);
    let fleet = converged_fleet(6, hosts, 20.0, 0);
    // Query the same host repeatedly, as the clients of a busy daemon do. The first query is a warm-up.
    let mut rows = fleet.table(0).len();
    let start = Instant::now();
    rows += (1..10).map(|_| fleet.table(0).len()).sum::<usize>();
    let ms_per_table = start.elapsed().as_secs_f64() * 1e3 / 9.0;
    assert_eq!(rows, 10 * hosts);
    report.row(
        &format!("building a client's table, without encoding, ms, N={hosts}"),
        Some(5.0),
        Some(2.0),
        ms_per_table,
    );
}
