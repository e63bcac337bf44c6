//! Decides from a user's recent jobs on one host whether that host should get another. It performs no I/O.

use std::time::Duration;

use crate::model::Timestamp;

/// A job that fails sooner may have been failed by its host. One that runs longer shows that the host works.
pub(super) const QUICK_FAILURE_TIME_MAX: Duration = Duration::from_secs(60);

/// This many quick failures in a row make a streak.
pub(super) const STREAK_LENGTH_MIN: usize = 3;

/// The pause before the next trial is this multiple of the streak's duration, within the two limits.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_secs(60);
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(4 * 3600);

/// While a trial runs, its result is requested at intervals that grow with its age, between these limits.
const TRIAL_POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
const TRIAL_POLL_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// A job that is running or has failed quickly. Any other end removes it, and a success removes the failures too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Start {
    pub started_at: Timestamp,
    pub failed_at: Option<Timestamp>,
}

/// Returns how long the host declines further jobs, if it does. `starts` are in order. `resumed_at` is when the user last
/// submitted a job after a pause.
///
/// A running job between two failures separates them, so that a large host is not blamed for the few jobs of a burst that
/// fail by themselves.
pub(super) fn pause(starts: &[Start], now: Timestamp, resumed_at: Option<Timestamp>) -> Option<Duration> {
    let (earlier, running) = starts.split_at(starts.iter().rposition(|start| start.failed_at.is_some())? + 1);
    let failures: Vec<Timestamp> = earlier.iter().rev().map_while(|start| start.failed_at).collect();
    if failures.len() < STREAK_LENGTH_MIN {
        return None;
    }
    if let Some(trial_age) = running.first().map(|trial| now.since(trial.started_at)) {
        let poll_interval = trial_age.clamp(TRIAL_POLL_INTERVAL_MIN, TRIAL_POLL_INTERVAL_MAX);
        return (trial_age < QUICK_FAILURE_TIME_MAX).then_some(poll_interval);
    }
    let (first, last) = (*failures.iter().min()?, *failures.iter().max()?);
    let due_at = last.after((last.since(first) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX));
    (now < due_at && resumed_at.is_none_or(|resumed_at| resumed_at < last)).then(|| due_at.since(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_micros(seconds * 1_000_000)
    }

    /// One job a second: F has failed at once, and R is running.
    fn starts(pattern: &str) -> Vec<Start> {
        let start = |(second, job)| Start { started_at: at(second), failed_at: (job == 'F').then(|| at(second)) };
        (0..).zip(pattern.chars()).map(start).collect()
    }

    /// The failures on a host that fails each job after `run_time` seconds, while jobs wait for it for twelve hours.
    fn failures_overnight(run_time: i64) -> usize {
        let (mut starts, mut second) = (Vec::new(), 0);
        while second < 12 * 3600 {
            if pause(&starts, at(second), Some(at(0))).is_none() {
                starts.push(Start { started_at: at(second), failed_at: Some(at(second + run_time)) });
                second += run_time;
            }
            second += 1;
        }
        starts.len()
    }

    #[test]
    fn broken_host_fails_few_jobs_overnight() {
        for run_time in [0, 5, 59] {
            assert!((6..=10).contains(&failures_overnight(run_time)), "{run_time}: {}", failures_overnight(run_time));
        }
    }

    #[test]
    fn streak_needs_three_failures_in_a_row() {
        for (pattern, is_streak) in [("FF", false), ("FFF", true), ("RFFF", true), ("FFRF", false), ("FRFRFRF", false)]
        {
            assert_eq!(pause(&starts(pattern), at(10), None).is_some(), is_streak, "{pattern}");
        }
    }

    #[test]
    fn one_trial_runs_at_a_time() {
        let mut starts = starts("FFF");
        assert_eq!(pause(&starts, at(62), None), None);
        starts.push(Start { started_at: at(62), failed_at: None });
        assert_eq!(pause(&starts, at(65), None), Some(Duration::from_secs(3)));
        assert_eq!(pause(&starts, at(122), None), None);
    }

    #[test]
    fn resumed_submission_gets_one_trial() {
        let mut starts = starts("FFF");
        assert_eq!(pause(&starts, at(10), Some(at(9))), None);
        starts.push(Start { started_at: at(10), failed_at: Some(at(11)) });
        assert!(pause(&starts, at(12), Some(at(9))).is_some());
    }
}
