//! Random nights with typos, a broken host, missing programs and missing keys. `PEERMON_SEEDS=1..1000` runs more.

use std::time::Duration;
use std::{env, thread};

use super::checks::Check;
use super::lab::Lab;
use super::scenario::{Arrivals, DAY, HOUR, Length, MINUTE, Policy, Scenario, Stream};
use crate::rng::TestRng;

const SECOND: Duration = Duration::from_secs(1);

/// Ends when all jobs have ended, which takes far less than its duration.
fn night(gpu_hosts: usize, gpus_per_host: u8, streams: Vec<Stream>) -> Scenario {
    Scenario {
        streams,
        loss_percent: 0,
        partition_max: MINUTE,
        is_night: true,
        gpu_hosts,
        gpus_per_host,
        duration: 3 * DAY,
        fault_interval: 6 * HOUR,
        has_unreliable_clients: false,
        policy: Policy::Complete,
        has_shared_home: true,
        broken_host: None,
        missing_keys: Vec::new(),
    }
}

fn sweep(user: u32, at: Duration, count: usize, length: Duration) -> Stream {
    Stream { length: Length::Between(length / 2, length), ..Stream::new(user, Arrivals::Sweep(at, count)) }
}

fn random_night(seed: u64) -> Scenario {
    let mut rng = TestRng::new(!seed);
    let mut scenario = night(2 + rng.number_below(4), 1 + rng.number_below(2) as u8, Vec::new());
    scenario.has_shared_home = rng.number_below(4) != 0;
    if rng.number_below(2) == 0 {
        scenario.broken_host = Some((0, rng.duration_below(50 * SECOND)));
    }

    let user_count = 1 + rng.number_below(3) as u32;
    let gpu_count = (scenario.gpu_hosts as u32 - 1) * u32::from(scenario.gpus_per_host);
    for user in 1..=user_count {
        let at = MINUTE + rng.duration_below(HOUR);
        if rng.number_below(2) == 0 {
            let typos = sweep(user, at, 1 + rng.number_below(40), rng.duration_below(20 * SECOND));
            scenario.streams.push(Stream { has_typo: true, program: rng.number_below(2) as u32, ..typos });
        }

        let count = 20 + rng.number_below(60);
        let all_night = 16 * HOUR * gpu_count / user_count / count as u32;
        let length = [30 * SECOND, 5 * MINUTE, all_night][rng.number_below(3)];
        let mut stream = sweep(user, at + SECOND, count, length);

        let fault_at = at + rng.duration_below(5 * length);
        match rng.number_below(4) {
            0 => stream.program_missing = Some((fault_at, fault_at + rng.duration_below(30 * MINUTE))),
            1 => scenario.missing_keys.push((user, fault_at..fault_at + rng.duration_below(3 * HOUR))),
            _ => {}
        }
        scenario.streams.push(stream);
    }
    scenario
}

#[test]
fn random_nights_pass_all_checks() {
    let range = env::var("PEERMON_SEEDS").unwrap_or("1..4".to_owned());
    let (first, last) = range.split_once("..").unwrap_or((&range, &range));
    let seeds: Vec<u64> = (first.parse().unwrap()..=last.parse().unwrap()).collect();

    let run = |seeds: &[u64]| {
        let results = seeds.iter().map(|seed| (seed, Lab::run(&random_night(*seed), *seed).violations));
        let failures: Vec<_> = results.filter(|(_, violations)| !violations.is_empty()).collect();
        assert!(failures.is_empty(), "violations by seed: {failures:?}");
    };
    thread::scope(|scope| {
        for seeds in seeds.chunks(seeds.len().div_ceil(thread::available_parallelism().unwrap().get())) {
            scope.spawn(move || run(seeds));
        }
    });
}

fn assert_nights_pass(seeds: &[u64]) {
    for &seed in seeds {
        let violations = Lab::run(&random_night(seed), seed).violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    }
}

#[test]
fn refused_user_leaves_no_grant_behind() {
    assert_nights_pass(&[122, 214, 535, 956]);
}

#[test]
fn unfinished_streak_is_no_evidence() {
    assert_nights_pass(&[434, 962]);
}

#[test]
fn broken_host_is_avoided_while_all_are_suspected() {
    assert_nights_pass(&[957]);
}

/// The night passes all checks as it is, and fails `checks` with the planted `fault`.
#[track_caller]
fn assert_caught(scenario: Scenario, fault: Policy, checks: &[Check]) {
    let violations = Lab::run(&scenario, 1).violations;
    assert!(violations.is_empty(), "{violations:?}");

    let violations = Lab::run(&Scenario { policy: fault, duration: 2 * HOUR, ..scenario }, 1).violations;
    assert!(checks.iter().all(|check| violations.contains_key(check)), "{violations:?}");
}

fn night_with_rebuild() -> Scenario {
    night(4, 1, vec![Stream { program_missing: Some((2 * MINUTE, 12 * MINUTE)), ..sweep(1, MINUTE, 40, 5 * MINUTE) }])
}

#[test]
fn blame_for_typos_is_caught() {
    let colleague = sweep(2, MINUTE, 1, DAY);
    let typos = Stream { has_typo: true, ..sweep(1, 2 * MINUTE, 6, SECOND) };
    let scenario = night(2, 1, vec![colleague, typos, sweep(1, 3 * MINUTE, 1, MINUTE)]);
    assert_caught(scenario, Policy::FalseEvidence, &[Check::NoIdleGpu]);
}

#[test]
fn ignored_evidence_is_caught() {
    let scenario = Scenario { broken_host: Some((0, SECOND)), ..night(3, 1, vec![sweep(1, MINUTE, 40, HOUR)]) };
    assert_caught(scenario, Policy::NoEvidence, &[Check::FewFailures]);
}

#[test]
fn broken_host_is_noticed_among_sparse_jobs() {
    let streams = (1..60).map(|number| sweep(1, number * 2 * MINUTE, 1, 4 * MINUTE)).collect();
    let scenario = Scenario { broken_host: Some((0, SECOND)), ..night(3, 1, streams) };
    assert_caught(scenario, Policy::NoEvidence, &[Check::FewFailures]);
}

#[test]
fn check_for_each_job_is_caught() {
    assert_caught(night_with_rebuild(), Policy::NoGrouping, &[Check::FewLogins]);
}

#[test]
fn login_for_each_poll_is_caught() {
    let missing_keys = vec![(1, 2 * MINUTE..HOUR)];
    let scenario = Scenario { missing_keys, ..night(3, 1, vec![sweep(1, MINUTE, 10, 5 * MINUTE)]) };
    assert_caught(scenario, Policy::NoLoginPauses, &[Check::FewRefusals]);
}

#[test]
fn second_attempt_is_caught() {
    // One host refuses the login, and the jobs still wait for the other when the key is back.
    let streams = vec![sweep(2, MINUTE, 1, HOUR), sweep(1, 2 * MINUTE, 3, MINUTE)];
    let scenario = Scenario { missing_keys: vec![(1, MINUTE..4 * MINUTE)], ..night(2, 1, streams) };
    assert_caught(scenario, Policy::NoStopping, &[Check::OneAttempt]);
}

#[test]
fn outdated_reason_is_caught() {
    assert_caught(night_with_rebuild(), Policy::NoCheckResults, &[Check::TrueReason, Check::AllEnd]);
}
