//! The nights that take seconds each without optimisation, which `tests/nights.rs` omits.

use std::time::Duration;

use super::checks::Check;
use super::lab::Lab;
use super::nights::{
    SECOND, assert_caught, assert_nights_pass, assert_seeds_pass, first_waits_of_class, night,
    random_night_with_limits, random_night_with_retries, run_checked, seeds, sweep,
};
use super::scenario::{HOUR, Length, MINUTE, Policy, Scenario, Stream};
use super::steering::random_steered_night;

#[test]
fn random_nights_pass_all_checks() {
    assert_seeds_pass(random_night_with_retries);
}

#[test]
fn limited_nights_pass_all_checks() {
    assert_seeds_pass(random_night_with_limits);
}

#[test]
fn steered_nights_pass_all_checks() {
    assert_seeds_pass(random_steered_night);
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
fn later_correction_is_no_evidence() {
    let violations = Lab::run(&random_night_with_retries(114), 114).violations;
    assert!(violations.is_empty(), "{violations:?}");
}

#[test]
fn host_that_breaks_later_fails_few_jobs() {
    let scenario = night(3, 1, vec![Stream { retries: 3, ..sweep(1, MINUTE, 30, HOUR) }]);
    let scenario = Scenario { broken_host: Some((0, SECOND)), broken_since: 2 * HOUR, ..scenario };
    assert_eq!(run_checked(&scenario).streams[0].successes, 30);
}

/// Prints the figures in docs/internals/dispatch.md.
#[test]
fn fed_sweep_loses_bounded_number_of_jobs() {
    // Without evidence, twelve jobs fail and then one every 75 s, until a job starts elsewhere. Six trials follow.
    for (slots, broken_since, failures_max) in [(3, Duration::ZERO, 10), (3, 2 * HOUR, 12 + 56 + 6), (8, 2 * HOUR, 10)]
    {
        let length = Length::Between(50 * MINUTE, 70 * MINUTE);
        let stream = Stream { fed_jobs: 1000, length, ..sweep(1, MINUTE, slots, HOUR) };
        let scenario =
            Scenario { broken_host: Some((0, SECOND)), broken_since, duration: 12 * HOUR, ..night(3, 1, vec![stream]) };

        let failures: Vec<_> =
            seeds("1").into_iter().map(|seed| Lab::run(&scenario, seed).streams[0].failures).collect();
        println!("-j{slots}, broken after {broken_since:?}: {failures:?} failures");
        assert!(failures.iter().all(|count| *count <= failures_max));
    }
}

/// Prints the figures in docs/internals/dispatch.md.
#[test]
fn dates_halve_wait_for_first_job() {
    for seed in seeds("1") {
        let [with_dates, without_dates] = [Policy::Complete, Policy::NoDates].map(|policy| {
            let waits = first_waits_of_class(24, policy, seed);
            (waits.iter().sum::<Duration>() / 24, waits.into_iter().max().unwrap())
        });
        println!("seed {seed}: mean and longest wait {with_dates:.0?} with dates, {without_dates:.0?} without");
        assert!(with_dates.0 <= without_dates.0 / 2 && with_dates.1 <= without_dates.1 / 2);
    }
}

#[test]
fn ignored_evidence_is_caught() {
    let scenario = Scenario { broken_host: Some((0, SECOND)), ..night(3, 1, vec![sweep(1, MINUTE, 40, HOUR)]) };
    assert_caught(scenario, Policy::NoEvidence, &[Check::FewFailures]);
}
