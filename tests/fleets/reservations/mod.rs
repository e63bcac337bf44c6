//! Fair sharing of 16 GPUs over weeks, with real waiters, queues, forwarders and ledgers. `--nocapture` prints the figures, and
//! `PEERMON_SEED` selects another run.

mod checks;
mod gpu_shares;
mod job;
mod lab;
mod login;
mod long_nights;
mod nights;
mod outsiders;
mod runner;
mod scenario;
mod steering;
mod users;

use std::time::Duration;

use lab::Lab;
use scenario::{Arrivals, DAY, HOUR, Length, MINUTE, Outcome, Policy, Scenario, Stream};

/// The positions of the streams in [`shared_lab`], and of the one that [`with_large_requests`] adds.
const HEAVY: usize = 0;
const MODERATE: usize = 1;
const LIGHT: usize = 2;
const LARGE: usize = 3;

/// As GPUs per host and hosts.
const FOUR_GPUS: (u8, u16) = (4, 1);
const TWO_HOSTS: (u8, u16) = (1, 2);

/// Two users keep 100 and 20 jobs queued, and a third wants one GPU six times a day.
fn shared_lab(gpu_hosts: usize, gpus_per_host: u8, days: u32) -> Scenario {
    Scenario {
        gpu_hosts,
        gpus_per_host,
        duration: days * DAY,
        streams: vec![
            Stream::new(1, Arrivals::Backlog(100)),
            Stream::new(2, Arrivals::Backlog(20)),
            Stream::new(3, Arrivals::Every(4 * HOUR)),
        ],
        loss_percent: 10,
        fault_interval: 6 * HOUR,
        partition_max: 3 * MINUTE,
        has_unreliable_clients: false,
        policy: Policy::Complete,
        is_night: false,
        has_shared_home: true,
        broken_host: None,
        broken_since: Duration::ZERO,
        ambiguous_until: Duration::ZERO,
        command: &["./PROGRAM"],
        missing_keys: Vec::new(),
        outsider_interval: None,
        limit_changes: Vec::new(),
    }
}

fn with_large_requests(mut scenario: Scenario, (gpus, hosts): (u8, u16)) -> Scenario {
    scenario.streams.push(Stream { gpus, hosts, ..Stream::new(4, Arrivals::Every(12 * HOUR)) });
    scenario
}

fn first_seed() -> u64 {
    std::env::var("PEERMON_SEED").map_or(1, |seed| seed.parse().unwrap())
}

fn run(name: &str, scenario: &Scenario) -> Outcome {
    run_with_seed(name, scenario, first_seed())
}

fn run_with_seed(name: &str, scenario: &Scenario, seed: u64) -> Outcome {
    let outcome = Lab::run(scenario, seed);
    let hours = |duration: Duration| duration.div_duration_f64(HOUR).min(f64::from(u16::MAX));
    println!(
        "{name}, seed {seed}: {:.1} % busy, {} partitions, {} restarts, time with GPUs set aside {:.2?}",
        100.0 * outcome.busy,
        outcome.partitions,
        outcome.restarts,
        outcome.set_aside_time
    );
    for (index, stream) in outcome.streams.iter().enumerate() {
        println!(
            "  stream {index}: {} started, {} waiting, {:.0} GPU-hours, median wait {:.2} h, longest {:.2} h",
            stream.waits.len(),
            stream.unfinished_waits.len(),
            stream.gpu_hours,
            hours(stream.median_wait()),
            hours(stream.longest_wait())
        );
    }
    assert!(outcome.partitions > 0 && outcome.restarts > 0, "{name} had too few faults");
    assert!(outcome.violations.is_empty(), "{name}: {:?}", outcome.violations);
    outcome
}

fn light_user_waits_briefly(outcome: &Outcome) -> bool {
    outcome.streams[LIGHT].median_wait() < 15 * MINUTE
}

fn sweeps_share_evenly(outcome: &Outcome) -> bool {
    let (heavy, moderate) = (outcome.streams[HEAVY].gpu_hours, outcome.streams[MODERATE].gpu_hours);
    (0.45..=0.55).contains(&(heavy / (heavy + moderate)))
}

fn large_requests_start_soon(outcome: &Outcome) -> bool {
    outcome.streams[LARGE].median_wait() <= 6 * HOUR
}

#[track_caller]
fn assert_fair_and_busy(outcome: &Outcome) {
    assert!(light_user_waits_briefly(outcome));
    assert!(sweeps_share_evenly(outcome));
    assert!(outcome.busy >= 0.9);
}

#[test]
fn users_share_gpus_fairly_on_four_hosts() {
    assert_fair_and_busy(&run("4 x 4", &shared_lab(4, 4, 14)));
}

#[test]
fn users_share_gpus_fairly_on_sixteen_hosts() {
    assert_fair_and_busy(&run("16 x 1", &shared_lab(16, 1, 14)));
}

#[test]
fn fifo_policy_fails_the_fairness_checks() {
    for (hosts, gpus) in [(4, 4), (16, 1)] {
        let scenario = Scenario { policy: Policy::ArrivalOrder, ..shared_lab(hosts, gpus, 4) };
        let outcome = run(&format!("{hosts} x {gpus} in arrival order"), &scenario);
        assert!(!light_user_waits_briefly(&outcome) && !sweeps_share_evenly(&outcome));
    }
}

#[test]
fn large_requests_start_within_six_hours() {
    for size in [FOUR_GPUS, TWO_HOSTS] {
        let outcome = run(&format!("large {size:?}"), &with_large_requests(shared_lab(4, 4, 21), size));
        assert!(large_requests_start_soon(&outcome));
        assert_fair_and_busy(&outcome);
    }
}

#[test]
fn large_requests_starve_unless_resources_are_set_aside() {
    for size in [FOUR_GPUS, TWO_HOSTS] {
        let scenario = Scenario { policy: Policy::NoSettingAside, ..with_large_requests(shared_lab(4, 4, 5), size) };
        assert!(!large_requests_start_soon(&run(&format!("large {size:?} without setting aside"), &scenario)));
    }
}

#[test]
fn large_requests_are_not_starved_by_48_hour_jobs() {
    for size in [FOUR_GPUS, TWO_HOSTS] {
        let mut scenario = with_large_requests(Scenario { fault_interval: DAY, ..shared_lab(4, 4, 30) }, size);
        for stream in &mut scenario.streams[..LIGHT] {
            stream.length = Length::Between(47 * HOUR, 49 * HOUR);
        }
        let large = &run(&format!("large {size:?} among 48-hour jobs"), &scenario).streams[LARGE];
        assert!(large.waits.len() >= 40 && large.longest_wait() < 10 * DAY);
    }
}

#[test]
fn setting_gpus_aside_wastes_bounded_share_of_time() {
    let four_gpus = |user| Stream { gpus: 4, ..Stream::new(user, Arrivals::Sweep(HOUR, 1)) };
    let streams = vec![
        Stream { length: Length::Between(31 * DAY, 31 * DAY), ..Stream::new(1, Arrivals::Sweep(Duration::ZERO, 1)) },
        Stream::new(2, Arrivals::Backlog(20)),
        four_gpus(3),
        four_gpus(4),
    ];
    // A restart forgets the limit, so restarts must be rare for it to grow.
    let outcome = run("month-long job", &Scenario { streams, fault_interval: 3 * DAY, ..shared_lab(1, 4, 30) });
    assert!((0.25..=0.55).contains(&outcome.set_aside_time[0]));
    assert!(outcome.streams[1].gpu_hours >= 0.45 * 3.0 * 30.0 * 24.0);
}

/// The limit on waits applies to the median of five runs, because one run in ten exceeds it by chance.
#[test]
fn competing_multi_host_requests_never_deadlock() {
    let wide = |user, gpus, hosts| Stream { gpus, hosts, ..Stream::new(user, Arrivals::Backlog(4)) };
    let streams = vec![wide(1, 4, 3), wide(2, 4, 2), wide(3, 3, 4), Stream::new(4, Arrivals::Backlog(20))];
    let scenario = Scenario { streams, ..shared_lab(4, 4, 10) };

    let mut longest_waits = Vec::new();
    for seed in first_seed()..first_seed() + 5 {
        let outcome = run_with_seed("competing multi-host requests", &scenario, seed);
        assert!(outcome.streams.iter().all(|stream| stream.waits.len() >= 15));
        longest_waits.push(outcome.streams.iter().map(|stream| stream.longest_wait()).max().unwrap());
    }

    longest_waits.sort_unstable();
    assert!(longest_waits[2] < 6 * DAY, "{longest_waits:?}");
}

/// Jobs of a second and a fault every 45 s, so that faults hit every step of starting.
#[test]
fn frequent_faults_never_double_book_a_gpu() {
    let short = |user, gpus, hosts| Stream {
        gpus,
        hosts,
        length: Length::Exponential(Duration::from_secs(1)),
        ..Stream::new(user, Arrivals::Backlog(4))
    };
    let scenario = Scenario {
        // The number of starts varies by a sixth between seeds, and every seed must reach the minimum below.
        duration: 75 * MINUTE,
        streams: vec![short(1, 1, 1), short(2, 2, 1), short(3, 4, 1), short(4, 8, 1), short(5, 2, 2), short(6, 4, 1)],
        fault_interval: Duration::from_secs(45),
        partition_max: Duration::from_secs(20),
        has_unreliable_clients: true,
        ..shared_lab(3, 8, 0)
    };
    let outcome = run("frequent faults", &scenario);
    assert!(outcome.streams.iter().map(|stream| stream.waits.len()).sum::<usize>() > 10_000);
    assert!(outcome.streams.iter().all(|stream| stream.waits.len() > 200 && stream.longest_wait() < 20 * MINUTE));
    assert!(outcome.killed_waiters > 100 && outcome.lost_grants > 0 && outcome.restarts > 20);
}
