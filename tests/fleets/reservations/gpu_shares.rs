//! Sweeps of shares beside jobs for whole GPUs. The lab panics if a GPU is ever overbooked.

use super::scenario::{Arrivals, DAY, HOUR, Length, MINUTE, Policy, Scenario, Stream};
use super::{run, shared_lab};

const JOB_LENGTH: Length = Length::Between(HOUR.checked_div(2).unwrap(), HOUR);

fn sweep(user: u32, gib: u32) -> Stream {
    Stream { gpu_share_mib: gib << 10, length: JOB_LENGTH, ..Stream::new(user, Arrivals::Backlog(20)) }
}

fn whole_jobs(user: u32) -> Stream {
    Stream { length: JOB_LENGTH, ..Stream::new(user, Arrivals::Every(DAY / 2)) }
}

/// The average number of jobs that ran at once.
fn concurrency(gpu_hours: f64, scenario: &Scenario) -> f64 {
    gpu_hours / scenario.duration.div_duration_f64(HOUR)
}

#[test]
fn whole_job_waits_only_for_the_running_shares() {
    let scenario = Scenario { streams: vec![sweep(1, 8), whole_jobs(2)], ..shared_lab(1, 1, 6) };
    let outcome = run("a sweep of shares and whole jobs", &scenario);
    assert!(outcome.streams[1].median_wait() <= HOUR);
    // It may also wait for one earlier job of its user, and for a partition.
    assert!(outcome.streams[1].longest_wait() <= 2 * HOUR + 10 * MINUTE);
    assert!(concurrency(outcome.streams[0].gpu_hours, &scenario) >= 6.5);
}

#[test]
fn sweep_of_shares_gets_half_of_a_contested_gpu() {
    let rival = Stream { arrivals: Arrivals::Backlog(20), ..whole_jobs(2) };
    let scenario = Scenario { streams: vec![sweep(1, 8), rival], ..shared_lab(1, 1, 4) };
    let outcome = run("a sweep of shares and one of whole jobs", &scenario);
    assert!((0.4..=0.6).contains(&concurrency(outcome.streams[1].gpu_hours, &scenario)));
    assert!(concurrency(outcome.streams[0].gpu_hours, &scenario) >= 3.0);
}

#[test]
fn shares_of_several_sizes_survive_frequent_faults() {
    let pairs = Stream { gpus: 2, ..whole_jobs(4) };
    let scenario = Scenario {
        streams: vec![sweep(1, 8), sweep(2, 24), whole_jobs(3), pairs],
        fault_interval: 20 * MINUTE,
        has_unreliable_clients: true,
        ..shared_lab(2, 2, 2)
    };
    let outcome = run("mixed shares", &scenario);
    assert!(outcome.busy >= 0.85);
    assert!(outcome.streams[2..].iter().all(|stream| stream.median_wait() <= 3 * HOUR));
}

/// The outsiders belong to both users.
fn sweeps_beside_outsiders(policy: Policy) -> Scenario {
    let trickle = Stream { arrivals: Arrivals::Every(HOUR), ..sweep(2, 8) };
    let streams = vec![sweep(1, 24), trickle];
    Scenario { streams, policy, outsider_interval: Some(HOUR), fault_interval: 2 * HOUR, ..shared_lab(1, 2, 2) }
}

#[test]
fn shares_leave_outsiders_their_memory() {
    let scenario = sweeps_beside_outsiders(Policy::Complete);
    let outcome = run("shares beside outsiders", &scenario);
    assert!(outcome.outsiders >= 10);
    assert!(concurrency(outcome.streams[0].gpu_hours, &scenario) >= 3.0);
}

#[test]
#[should_panic = "double-booked"]
fn free_memory_alone_overbooks_gpus_with_outsiders() {
    run("shares beside unlisted outsiders", &sweeps_beside_outsiders(Policy::NoProcessList));
}
