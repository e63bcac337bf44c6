//! Compares peermon with a model of the original PeerMon and with the theoretical minimum traffic.

use peermon::sim::original::PeerSelection;

use crate::original_model;
use crate::rows::{Effort, Report, seconds};
use crate::steady_state::{measure_steady_state, measure_with_stand_ins};

/// The size of a CBOR-encoded report, including its age and record framing.
const REPORT_BYTES: f64 = 26.0;

/// Prints the bytes per host and second, the mean and p99 age, and the missing pairs for each fleet size.
pub fn compare_designs(_: &mut Report, effort: Effort) {
    println!();
    println!(
        "{:>6} {:>5}  {:>8}  {:>22}  {:>34}  {:>34}",
        "N",
        "T, s",
        "N r / T",
        "peermon: B/s mean p99",
        "original, random: B/s mean p99 miss",
        "original, heuristics: same, herd"
    );
    for (hosts, interval) in [(10, 5.0), (32, 5.0), (100, 5.0), (500, 20.0), (2_000, 20.0), (10_000, 20.0)] {
        if effort == Effort::Quick && hosts > 100 {
            continue;
        }
        let min_rate = hosts as f64 * REPORT_BYTES / interval;
        // 10,000 tables of 10,000 hosts do not fit in memory, so simulate 100 full hosts among stand-ins.
        let (survey, rate) = if hosts > 2_000 {
            let (survey, rate) = measure_with_stand_ins(100, hosts, 7, interval);
            (survey, rate)
        } else {
            measure_steady_state(hosts, interval, 0, if hosts > 500 { 2 } else { 8 })
        };
        let peermon_cell = format!("{rate:.0} {:.2} {:.2}", survey.mean_age(), survey.age_percentile(99.0));
        let rounds = if hosts > 2_000 { 12 } else { 30 };
        let [random, heuristics] = [PeerSelection::Random, PeerSelection::Heuristic]
            .map(|choice| original_model::run(1, hosts, seconds(interval), rounds, choice));
        let format_outcome = |outcome: &original_model::Outcome| {
            format!(
                "{:.0} {:.2} {:.2} {:.1} ‰",
                outcome.bytes_per_second, outcome.mean_age, outcome.p99_age, outcome.missing_permille
            )
        };
        println!(
            "{hosts:>6} {interval:>5}  {min_rate:>8.0}  {peermon_cell:>22}  {:>34}  {:>34}",
            format_outcome(&random),
            format!("{} {:.1}", format_outcome(&heuristics), heuristics.herd_factor)
        );
    }
    println!();
}
