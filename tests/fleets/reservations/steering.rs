//! Nights in which users steer their own queues.

use std::time::Duration;

use super::checks::Check;
use super::nights::{assert_caught, night, random_night_with_limits, run_checked, sweep};
use super::scenario::{HOUR, LimitChange, MINUTE, Policy, Scenario, Stream};
use crate::rng::TestRng;

/// Each sweep is slowed down, paused and released at random.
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
    }
    scenario
}

/// Changes the limit of the first stream at these minutes.
fn with_limits(scenario: Scenario, changes: &[(u32, Option<u32>)]) -> Scenario {
    let to_change = |&(minute, limit): &(u32, _)| LimitChange { at: minute * MINUTE, stream_index: 0, limit };
    Scenario { limit_changes: changes.iter().map(to_change).collect(), ..scenario }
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
