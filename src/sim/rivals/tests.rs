use std::time::Duration;

use crate::sim::{Scenario, SimulationResults, SystemModel};

/// A quiet lab with T = 5 s.
fn run_fault_free_lab(system: SystemModel, hosts: usize, minutes: u32, seed: u64) -> SimulationResults {
    let millis = Duration::from_millis;
    let scenario = Scenario {
        system,
        hosts,
        interval: millis(5_000),
        duration: millis(60_000) * minutes,
        loss_percent: 0,
        delay: (millis(1), millis(2)),
        crashed_host_fraction: 0.0,
        partition: None,
        cut_link_fraction: 0.0,
        crashes_per_hour: 0.0,
        slow_host_fraction: 0.0,
        seed,
    };
    scenario.run(|_| {})
}

/// The mean over six seeds.
fn mean_crash_detection_seconds(system: SystemModel, hosts: usize) -> f64 {
    (1..=6).map(|seed| run_fault_free_lab(system, hosts, 1, seed).crash_seconds.unwrap()).sum::<f64>() / 6.0
}

#[test]
fn peermon_1_1_model_matches_real_missing_host_rate() {
    // Measured: 0 of 10 hosts, 54 % of 64, 66 % of 100; a crash was noticed by all of 64 after 53 s.
    for (hosts, measured) in [(10, 0.0), (64, 0.54), (100, 0.66)] {
        let results = run_fault_free_lab(SystemModel::Released, hosts, 10, 1);
        let missing_fraction = results.missing as f64 / results.looks as f64;
        assert!((missing_fraction - measured).abs() < 0.06, "{hosts}: {missing_fraction}");
    }
    let detection_seconds = mean_crash_detection_seconds(SystemModel::Released, 64);
    assert!((45.0..62.0).contains(&detection_seconds), "{detection_seconds}");
}

#[test]
fn peermon_paper_model_has_expected_traffic_and_data_age() {
    // Expected: 1,708 B/s, and 1.75 T if all three peers are random. Two of them are, once all hosts know each other.
    let results = run_fault_free_lab(SystemModel::Paper, 100, 10, 1);
    assert!((1_600.0..1_800.0).contains(&results.bytes_per_second), "{}", results.bytes_per_second);
    assert!((1.4..2.0).contains(&(results.age_mean_seconds.unwrap() / 5.0)), "{:?}", results.age_mean_seconds);
}

#[test]
fn swim_model_detects_crashes_as_fast_as_serf() {
    // Serf was measured at 5.6 s with 10 hosts and 10.6 s with 100. It also gossips five times a second, which the
    // papers do not, so their protocol takes a few seconds longer.
    for (hosts, measured) in [(10, 5.6), (100, 10.6)] {
        let detection_seconds = mean_crash_detection_seconds(SystemModel::Swim, hosts);
        assert!((measured..measured + 4.5).contains(&detection_seconds), "{hosts}: {detection_seconds}");
    }
}

#[test]
fn scuttlebutt_model_detects_crashes_at_phi_threshold() {
    // 8 ln 10 = 18.4 intervals of about a second after the last update has spread, which matches Cassandra's
    // documentation.
    let results = run_fault_free_lab(SystemModel::Scuttlebutt, 32, 10, 1);
    let median_seconds = results.offered.iter().find(|(_, share)| *share < 0.5).unwrap().0;
    assert!((18.4..32.0).contains(&median_seconds), "{median_seconds}");
}
