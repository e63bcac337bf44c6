use std::time::Duration;

use crate::cluster::sim::{Findings, Scenario, SystemModel};

/// A quiet lab with T = 5 s.
fn lab(system: SystemModel, hosts: usize, minutes: u32, seed: u64) -> Findings {
    let millis = Duration::from_millis;
    let scenario = Scenario {
        system,
        hosts,
        interval: millis(5_000),
        span: millis(60_000) * minutes,
        loss: 0,
        delay: (millis(1), millis(2)),
        kill: 0.0,
        split: None,
        cut: 0.0,
        churn: 0.0,
        slow: 0.0,
        seed,
    };
    scenario.run(|_| {})
}

/// The mean over six seeds.
fn crash(system: SystemModel, hosts: usize) -> f64 {
    (1..=6).map(|seed| lab(system, hosts, 1, seed).crash_seconds.unwrap()).sum::<f64>() / 6.0
}

#[test]
fn the_model_of_peermon_1_1_misses_as_many_hosts_as_the_program_did() {
    // Measured: 0 of 10 hosts, 54 % of 64, 66 % of 100; a crash was noticed by all of 64 after 53 s.
    for (hosts, measured) in [(10, 0.0), (64, 0.54), (100, 0.66)] {
        let found = lab(SystemModel::Released, hosts, 10, 1);
        let missing = found.missing as f64 / found.looks as f64;
        assert!((missing - measured).abs() < 0.06, "{hosts}: {missing}");
    }
    let noticed = crash(SystemModel::Released, 64);
    assert!((45.0..62.0).contains(&noticed), "{noticed}");
}

#[test]
fn the_model_of_the_paper_costs_and_ages_as_it_did_round_by_round() {
    // Expected: 1,708 B/s, and 1.75 T if all three peers are random. Two of them are, once all hosts know each other.
    let found = lab(SystemModel::Paper, 100, 10, 1);
    assert!((1_600.0..1_800.0).contains(&found.bytes_per_second), "{}", found.bytes_per_second);
    assert!((1.4..2.0).contains(&(found.age_mean_seconds.unwrap() / 5.0)), "{:?}", found.age_mean_seconds);
}

#[test]
fn in_the_model_of_swim_all_know_of_a_crash_as_soon_as_with_serf() {
    // Serf was measured at 5.6 s with 10 hosts and 10.6 s with 100. It also gossips five times a second, which the
    // papers do not, so their protocol takes a few seconds longer.
    for (hosts, measured) in [(10, 5.6), (100, 10.6)] {
        let noticed = crash(SystemModel::Swim, hosts);
        assert!((measured..measured + 4.5).contains(&noticed), "{hosts}: {noticed}");
    }
}

#[test]
fn in_the_model_of_scuttlebutt_the_silence_is_as_long_as_phi_has_it() {
    // 8 ln 10 = 18.4 intervals of about a second after the last update has spread, which matches Cassandra's
    // documentation.
    let found = lab(SystemModel::Scuttlebutt, 32, 10, 1);
    let half = found.offered.iter().find(|(_, share)| *share < 0.5).unwrap().0;
    assert!((18.4..32.0).contains(&half), "{half}");
}
