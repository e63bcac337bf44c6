//! Random nights with typos, corrections, retries, a broken host, missing programs and missing keys.
//! `PEERMON_SEEDS=1..1000` runs more.

use std::time::Duration;
use std::{env, thread};

use super::checks::Check;
use super::lab::Lab;
use super::scenario::{Arrivals, Correction, DAY, HOUR, Length, MINUTE, Outcome, Policy, Scenario, Stream};
use crate::rng::TestRng;

pub const SECOND: Duration = Duration::from_secs(1);

const PROGRAMS: [&str; 2] = ["train", "evaluate"];

const COMMANDS: [&[&str]; 7] = [
    &["python3", "PROGRAM.py", "--seed", "SEED"],
    &["python3", "-m", "PROGRAM", "--seed", "SEED"],
    &["uv", "run", "python", "-u", "-m", "lab.PROGRAM", "seed=SEED"],
    &["sh", "-c", ". ./env.sh && python PROGRAM.py --out runs/SEED"],
    &["env", "RUN=SEED", "nice", "./PROGRAM"],
    &["bash", "runs/SEED/PROGRAM-SEED.sh"],
    &["./PROGRAM", "SEED"],
];

/// Ends when all jobs have ended, which takes far less than its duration.
pub fn night(gpu_hosts: usize, gpus_per_host: u8, streams: Vec<Stream>) -> Scenario {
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
        broken_since: Duration::ZERO,
        ambiguous_until: Duration::ZERO,
        command: COMMANDS[0],
        missing_keys: Vec::new(),
        outsider_interval: None,
        limit_changes: Vec::new(),
    }
}

pub fn sweep(user: u32, at: Duration, count: usize, length: Duration) -> Stream {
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
            scenario.streams.push(Stream { has_typo: true, program: PROGRAMS[rng.number_below(2)], ..typos });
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
    Scenario { command: COMMANDS[rng.number_below(COMMANDS.len())], ..scenario }
}

pub fn random_night_with_retries(seed: u64) -> Scenario {
    let mut scenario = random_night(seed);
    for stream in scenario.streams.iter_mut().filter(|stream| !stream.has_typo) {
        stream.retries = (seed % 4) as u32;
    }
    scenario
}

pub fn random_night_with_limits(seed: u64) -> Scenario {
    let mut scenario = random_night_with_retries(seed);
    for stream in &mut scenario.streams {
        stream.max_running = Some(2 + ((seed + u64::from(stream.user)) % 3) as u32);
    }
    Scenario { duration: 10 * DAY, ..scenario }
}

/// A user's long jobs fill all hosts but one, on which later jobs fail until the user corrects them.
fn random_corrections(seed: u64) -> Scenario {
    let mut rng = TestRng::new(!seed);
    let hosts = 2 + rng.number_below(3);
    let at = 4 * MINUTE + rng.duration_below(10 * MINUTE);
    let correction = [Correction::Rerun, Correction::Repair, Correction::Cancel][rng.number_below(3)];
    let mistakes = Stream {
        has_typo: true,
        program: PROGRAMS[rng.number_below(2)],
        retries: rng.number_below(4) as u32,
        correction: Some((at + rng.duration_below(10 * MINUTE), correction)),
        ..sweep(1, at, 1 + rng.number_below(10), rng.duration_below(20 * SECOND))
    };
    let good_job = sweep(1, at + rng.duration_below(10 * MINUTE), 1, MINUTE);

    Scenario {
        command: COMMANDS[rng.number_below(COMMANDS.len())],
        has_shared_home: rng.number_below(4) != 0,
        ..night(hosts, 1, vec![sweep(1, MINUTE, hosts - 1, HOUR), mistakes, good_job])
    }
}

#[test]
fn random_corrections_pass_all_checks() {
    assert_seeds_pass(random_corrections);
}

pub fn seeds(default: &str) -> Vec<u64> {
    let range = env::var("PEERMON_SEEDS").unwrap_or(default.to_owned());
    let (first, last) = range.split_once("..").unwrap_or((&range, &range));
    (first.parse().unwrap()..=last.parse().unwrap()).collect()
}

pub fn assert_seeds_pass(scenario: fn(u64) -> Scenario) {
    let seeds = seeds("1..4");
    let run = |seeds: &[u64]| {
        let results = seeds.iter().map(|seed| (seed, Lab::run(&scenario(*seed), *seed).violations));
        let failures: Vec<_> = results.filter(|(_, violations)| !violations.is_empty()).collect();
        assert!(failures.is_empty(), "violations by seed: {failures:?}");
    };
    thread::scope(|scope| {
        for seeds in seeds.chunks(seeds.len().div_ceil(thread::available_parallelism().unwrap().get())) {
            scope.spawn(move || run(seeds));
        }
    });
}

pub fn assert_nights_pass(seeds: &[u64]) {
    for &seed in seeds {
        let violations = Lab::run(&random_night(seed), seed).violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    }
}

#[test]
fn broken_host_is_avoided_while_all_are_suspected() {
    assert_nights_pass(&[957]);
}

#[test]
fn forgotten_streak_is_no_evidence() {
    let violations = Lab::run(&random_night_with_retries(226), 226).violations;
    assert!(violations.is_empty(), "{violations:?}");
}

#[track_caller]
pub fn run_checked(scenario: &Scenario) -> Outcome {
    let outcome = Lab::run(scenario, 1);
    assert!(outcome.violations.is_empty(), "{:?}: {:?}", scenario.command, outcome.violations);
    outcome
}

/// Two hosts, one of which runs the user's long job from the first minute on. That job is the last stream.
fn beside_long_job(streams: &[Stream]) -> Scenario {
    night(2, 1, [streams, &[sweep(1, MINUTE, 1, HOUR)]].concat())
}

fn mistakes(at: Duration, count: usize) -> Stream {
    Stream { has_typo: true, ..sweep(1, at, count, SECOND) }
}

#[test]
fn corrected_rerun_uses_free_gpu() {
    for (at, count) in [(65 * SECOND, 1), (3 * MINUTE, 1), (3 * MINUTE, 6), (65 * SECOND, 5)] {
        let stream = Stream { correction: Some((8 * MINUTE, Correction::Rerun)), ..mistakes(at, count) };
        let outcome = run_checked(&Scenario { ambiguous_until: 8 * MINUTE, ..beside_long_job(&[stream]) });
        assert_eq!(outcome.streams[0].successes, count);
    }
}

#[test]
fn retry_uses_free_gpu() {
    let stream = Stream { retries: 9, correction: Some((10 * MINUTE, Correction::Repair)), ..mistakes(3 * MINUTE, 1) };
    let outcome = run_checked(&beside_long_job(&[stream]));
    assert_eq!(outcome.streams[0].successes, 1);
}

#[test]
fn retries_outlast_brief_fault() {
    let stream = Stream { retries: 3, correction: Some((90 * SECOND, Correction::Repair)), ..mistakes(MINUTE, 1) };
    assert_eq!(run_checked(&night(1, 1, vec![stream])).streams[0].successes, 1);
}

#[test]
fn earlier_job_is_no_evidence() {
    let outcome = run_checked(&beside_long_job(&[mistakes(3 * MINUTE, 6), sweep(1, 181 * SECOND, 1, MINUTE)]));
    assert!(outcome.streams[1].longest_wait() < 2 * MINUTE);
}

#[test]
fn cancellation_ends_pause() {
    let stream = Stream { correction: Some((8 * MINUTE, Correction::Cancel)), ..mistakes(65 * SECOND, 6) };
    let scenario = beside_long_job(&[stream, sweep(1, 2 * MINUTE, 1, MINUTE)]);
    run_checked(&Scenario { ambiguous_until: 8 * MINUTE, ..scenario });
}

#[test]
fn other_program_is_no_evidence() {
    let evaluations = Stream { program: "evaluate", ..mistakes(65 * SECOND, 7) };
    let plot = Stream { program: "plot", ..sweep(1, 70 * SECOND, 1, MINUTE) };
    for command in COMMANDS {
        let outcome = run_checked(&Scenario { command, ..beside_long_job(&[evaluations, plot]) });
        assert!(outcome.streams[1].longest_wait() < 2 * MINUTE);
    }
}

/// Four desktops have one GPU each. While they are busy, one student after another submits four jobs of 50 to 70
/// minutes. Returns how long each student waits for the first.
pub fn first_waits_of_class(students: u32, policy: Policy, seed: u64) -> Vec<Duration> {
    let length = Length::Between(50 * MINUTE, 70 * MINUTE);
    let jobs_of = |user| Stream { length, ..sweep(user, 2 * MINUTE + user * 2 * SECOND, 4, HOUR) };
    let mut streams = vec![sweep(0, MINUTE, 4, 10 * MINUTE)];
    streams.extend((1..=students).map(jobs_of));

    let outcome = Lab::run(&Scenario { policy, ..night(4, 1, streams) }, seed);
    assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
    outcome.streams[1..].iter().map(|stream| stream.waits[0]).collect()
}

#[test]
fn four_gpus_go_to_four_students() {
    let served_at_once =
        |policy| first_waits_of_class(4, policy, 1).into_iter().filter(|wait| *wait < 10 * MINUTE).count();
    assert_eq!([Policy::Complete, Policy::NoDates].map(served_at_once), [4, 1]);
}

#[test]
fn lone_user_gets_every_gpu() {
    let outcome = run_checked(&night(4, 1, vec![sweep(1, MINUTE, 4, HOUR)]));
    assert!(outcome.streams[0].longest_wait() < MINUTE);
}

/// The night passes all checks as it is, and fails `checks` with the planted `fault`.
#[track_caller]
pub fn assert_caught(scenario: Scenario, fault: Policy, checks: &[Check]) {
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

#[test]
fn exceeded_limit_is_caught() {
    let limited = Stream { max_running: Some(2), ..sweep(1, MINUTE, 12, 5 * MINUTE) };
    let missing_keys = vec![(1, 4 * MINUTE..20 * MINUTE)];
    let scenario = Scenario { missing_keys, ..night(4, 1, vec![limited, sweep(2, 2 * MINUTE, 6, 5 * MINUTE)]) };
    assert_caught(scenario, Policy::NoCounting, &[Check::WithinLimit]);
}
