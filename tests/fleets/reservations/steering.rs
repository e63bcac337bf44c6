//! Nights in which users steer their own queues.

use std::time::Duration;

use super::checks::Check;
use super::nights::{SECOND, assert_caught, night, random_night_with_limits, run_checked, sweep};
use super::scenario::{Arrivals, HOUR, Length, LimitChange, MINUTE, Outcome, Policy, Scenario, Stream};
use crate::rng::TestRng;

/// Each sweep is slowed down, paused and released at random, and is overtaken by a few jobs with `--first`.
pub fn random_steered_night(seed: u64) -> Scenario {
    let mut rng = TestRng::new(seed);
    let mut scenario = random_night_with_limits(seed);
    for stream_index in 0..scenario.streams.len() {
        let mut at = Duration::ZERO;
        for _ in 0..4 {
            at += rng.duration_below(HOUR);
            let limit = [None, Some(0), Some(1), Some(3)][rng.number_below(4)];
            scenario.limit_changes.push(LimitChange { at, stream_index, limit });
        }
        scenario.limit_changes.push(LimitChange { at: at + HOUR, stream_index, limit: None });

        let stream = scenario.streams[stream_index];
        if !stream.has_typo {
            let arrivals = Arrivals::Sweep(rng.duration_below(at), 1 + rng.number_below(3));
            scenario.streams.push(Stream { is_first: true, arrivals, ..stream });
        }
    }
    scenario
}

/// Changes the limit of the first stream at these minutes.
fn with_limits(scenario: Scenario, changes: &[(u32, Option<u32>)]) -> Scenario {
    let to_change = |&(minute, limit): &(u32, _)| LimitChange { at: minute * MINUTE, stream_index: 0, limit };
    Scenario { limit_changes: changes.iter().map(to_change).collect(), ..scenario }
}

fn jobs_of_ten_minutes(user: u32, at: Duration, count: usize) -> Stream {
    Stream { length: Length::Between(10 * MINUTE, 10 * MINUTE), ..sweep(user, at, count, HOUR) }
}

#[test]
fn first_job_is_the_next_to_start() {
    for max_running in [None, Some(1), Some(3)] {
        let sweep = Stream { max_running, ..jobs_of_ten_minutes(1, MINUTE, 6) };
        let urgent = |minute: u32| Stream { is_first: true, max_running, ..jobs_of_ten_minutes(1, minute * MINUTE, 1) };
        let outcome = run_checked(&night(1, 1, vec![sweep, urgent(2), urgent(3)]));

        let waits = [1, 2].map(|index: usize| (outcome.streams[index].longest_wait().as_secs() + 30) / 60);
        assert_eq!(waits, [9, 18], "{max_running:?}");
    }
}

/// Three desktops are busy while four users submit. The second user submits twice, perhaps with `--first`.
fn night_of_four_users([is_sweep_first, is_urgent_first]: [bool; 2]) -> Outcome {
    let submit = |user, second: u32, count| jobs_of_ten_minutes(user, 2 * MINUTE + second * SECOND, count);
    let mut streams = vec![
        Stream { is_first: is_sweep_first, ..submit(2, 10, 3) },
        Stream { is_first: is_urgent_first, ..submit(2, 40, 3) },
        submit(1, 0, 2),
        submit(3, 20, 2),
        submit(4, 30, 2),
    ];
    // The desktops become free one after another.
    streams.extend([0, 20, 40].map(|second: u32| jobs_of_ten_minutes(0, MINUTE + second * SECOND, 1)));
    run_checked(&night(3, 1, streams))
}

#[test]
fn first_changes_nothing_between_users() {
    let ordinary = night_of_four_users([false, false]);
    for options in [[false, true], [true, true]] {
        let outcome = night_of_four_users(options);
        for (stream, expected) in outcome.streams.iter().zip(&ordinary.streams).skip(2) {
            let is_alike = stream.waits.iter().zip(&expected.waits).all(|(a, b)| a.abs_diff(*b) < 15 * SECOND);
            assert!(is_alike, "{options:?}: {:?}, but {:?} without --first", stream.waits, expected.waits);
        }
    }
}

#[test]
fn ignored_limit_change_is_caught() {
    let scenario = night(3, 1, vec![sweep(1, MINUTE, 16, 5 * MINUTE)]);
    let scenario = with_limits(scenario, &[(2, Some(1)), (12, Some(0)), (25, Some(2)), (35, None)]);
    assert_caught(scenario, Policy::NoLimitChanges, &[Check::WithinLimit]);
}

#[test]
fn nothing_is_set_aside_for_a_paused_job() {
    // The large job collects the host's second GPU, until it is paused.
    let large_job = Stream { gpus: 2, ..sweep(1, 2 * MINUTE, 1, MINUTE) };
    let scenario = night(1, 2, vec![large_job, sweep(2, MINUTE, 1, 2 * HOUR), sweep(3, 5 * MINUTE, 1, MINUTE)]);
    let scenario = Scenario { ambiguous_until: 3 * HOUR, ..scenario };
    assert!(run_checked(&scenario).streams[2].longest_wait() > 50 * MINUTE);

    let scenario = with_limits(scenario, &[(4, Some(0)), (150, None)]);
    assert!(run_checked(&scenario).streams[2].longest_wait() < MINUTE);
}
