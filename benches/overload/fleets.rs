//! Traffic storms and churn in simulated fleets, and the cost of decoding hostile input.

use std::hint::black_box;
use std::time::{Duration, Instant};

use peermon::model::NodeId;
use peermon::sim::Fleet;
use peermon::wire::datagram::decode as decode_datagram;

use crate::fleet_ext::FleetExt;
use crate::plaintexts;
use crate::rows::{Effort, Report, converged_fleet, seconds};

/// Reports the highest median decoding time among the hostile plaintexts.
pub fn decode(report: &mut Report, _: Effort) {
    let slowest = plaintexts::hostile().into_iter().map(|(_, plaintext)| {
        let mut times: Vec<Duration> = (0..501)
            .map(|_| {
                let start = Instant::now();
                let _ = black_box(decode_datagram(black_box(&plaintext)));
                start.elapsed()
            })
            .collect();
        times.sort_unstable();
        times[times.len() / 2]
    });
    let micros = slowest.max().unwrap_or_default().as_secs_f64() * 1e6;
    report.row("hostile CBOR: the slowest datagram to decode, us", None, Some(100.0), micros);
}

/// Returns the datagrams per host in the 20 s after `trigger` relative to the 20 s before it, and the number of
/// suspicions of hosts that are not in `crashed`.
fn measure_storm(fleet: &mut Fleet, crashed: &[NodeId], trigger: impl FnOnce(&mut Fleet)) -> (f64, usize) {
    let hosts = fleet.live_hosts().count() as f64;
    let before = fleet.total_traffic().sent_datagrams;
    fleet.run(seconds(20.0));
    let idle_rate = (fleet.total_traffic().sent_datagrams - before) as f64 / hosts;
    trigger(fleet);
    let survivors = fleet.live_hosts().count() as f64;
    let (before, start_time) = (fleet.total_traffic().sent_datagrams, fleet.elapsed());
    fleet.run(seconds(20.0));
    let storm_rate = (fleet.total_traffic().sent_datagrams - before) as f64 / survivors;
    (
        storm_rate / idle_rate,
        fleet.suspicions_since(start_time).filter(|(_, subject)| !crashed.contains(subject)).count(),
    )
}

/// Measures traffic and false suspicions when a job starts on every host.
pub fn job_start(report: &mut Report, effort: Effort) {
    let hosts = effort.pick(100, 500);
    let mut fleet = converged_fleet(5, hosts, 20.0, 0);
    let (ratio, false_suspicions) = measure_storm(&mut fleet, &[], |fleet| {
        fleet.start_job_on_all_hosts(seconds(2.0), 1_600);
    });
    let name = format!("job on every host: datagram rate relative to idle, N={hosts}");
    report.row(&name, Some(5.0), Some(2.0), ratio);
    report.row(&format!("job on every host: false suspicions, N={hosts}"), Some(0.0), None, false_suspicions as f64);
}

/// Measures traffic and false suspicions when 10 % of the hosts crash at once.
pub fn mass_crash(report: &mut Report, effort: Effort) {
    let hosts = effort.pick(200, 2_000);
    let mut fleet = converged_fleet(6, hosts, 20.0, 0);
    let crashed: Vec<NodeId> = (0..hosts / 10).map(|index| fleet.id(7 + index * 10)).collect();
    let (ratio, false_suspicions) = measure_storm(&mut fleet, &crashed, |fleet| {
        (0..hosts / 10).for_each(|index| {
            fleet.crash(7 + index * 10);
        });
    });
    let name = format!("10 % of hosts crash: datagram rate relative to idle, N={hosts}");
    report.row(&name, Some(5.0), Some(2.0), ratio);
    report.row(&format!("10 % of hosts crash: false suspicions, N={hosts}"), Some(0.0), None, false_suspicions as f64);
}

/// Gives one host 30 % packet loss for an hour, and counts the false suspicions that it raises or causes.
pub fn lossy_watcher(report: &mut Report, effort: Effort) {
    let (hosts, hours) = effort.pick((60, 0.2), (100, 1.0));
    let mut fleet = converged_fleet(8, hosts, 20.0, 0);
    fleet.set_host_packet_loss(11, 30);
    let start_time = fleet.elapsed();
    let survey = fleet.survey(seconds(hours * 3_600.0), seconds(20.0));
    let raised = fleet.suspicions_since(start_time).count() as f64;
    let name = format!("one host with 30 % loss: suspicions in {hours} h, N={hosts}");
    report.row(&name, Some(1.0), Some(0.0), raised);
    let name = format!("one host with 30 % loss: share of samples missing a live host, N={hosts}");
    report.row(&name, Some(1e-5), Some(0.0), survey.unavailable_pair_count as f64 / survey.sampled_pair_count as f64);
}

/// Kills and restarts one of 50 hosts every 200 ms for a simulated hour.
pub fn churn(report: &mut Report, effort: Effort) {
    churn_for(report, effort.pick(120, 3_600));
}

/// Like [`churn`], but for a simulated day.
pub fn day_long_churn(report: &mut Report, _: Effort) {
    churn_for(report, 86_400);
}

fn churn_for(report: &mut Report, duration_seconds: u32) {
    let mut fleet = converged_fleet(9, 50, 5.0, 0);
    let (mut missing, mut samples, mut max_table_size, mut resident) = (0u64, 0u64, 0usize, None);
    for round in 0..duration_seconds * 5 {
        let host = (round * 17 % 50) as usize;
        fleet.kill(host).start(host).run(seconds(0.2));
        if round % 50 == 49 {
            // The hosts that were not restarted in the last 5 s.
            let stable_hosts: Vec<usize> = (0..50)
                .filter(|host| (0..25).all(|ago| (round - ago) * 17 % 50 != *host))
                .map(|host| host as usize)
                .collect();
            for observer in &stable_hosts {
                missing += stable_hosts
                    .iter()
                    .filter(|subject| !fleet.lists_as_available(*observer, fleet.id(**subject)))
                    .count() as u64;
                samples += stable_hosts.len() as u64;
                max_table_size = max_table_size.max(fleet.table_size(*observer));
            }
            fleet.clear_events();
        }
        if round == duration_seconds {
            resident = Some(resident_mib());
        }
    }
    let growth = resident_mib() / resident.unwrap_or(1.0);
    let case = format!("50 hosts, 5 restarts/s for {duration_seconds} s");
    report.row(&format!("{case}: misses in {samples} samples"), Some(0.0), None, missing as f64);
    report.row(&format!("{case}: maximum table rows"), Some(50.0), None, max_table_size as f64);
    report.row(&format!("{case}: memory growth factor after warm-up"), Some(1.1), Some(1.02), growth);
}

fn resident_mib() -> f64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
}
