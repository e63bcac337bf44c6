//! Keeps a broken host from failing a whole series of a user's jobs. `jobs::sweep` calls this on the job's host, to
//! decide whether the host declines the job.
//!
//! After three quick failures in a row, the host declines jobs for 75 s if they could run elsewhere. The host is only
//! *suspected*, because the failures may be the user's own mistake.
//!
//! After that pause, a job may bring *evidence*: its submitter reports that similar jobs work on other hosts. Such a
//! job is a *trial*. If the trial fails too, the host's fault is *confirmed*, and the pauses get longer.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use crate::model::Timestamp;

/// A job that fails sooner may have been failed by its host. One that runs longer shows that the host works.
pub const QUICK_FAILURE_TIME_MAX: Duration = Duration::from_secs(60);

/// This many quick failures in a row are a *streak*.
pub const STREAK_LENGTH_MIN: usize = 3;

/// The pause without evidence. By its end, similar jobs on other hosts have failed quickly too, or have not.
pub const SHORT_PAUSE: Duration = Duration::from_secs(75);

/// From this many failures on, each is followed by the short pause. Otherwise a broken host would fail all of a user's
/// jobs while other users occupy the hosts that could give evidence.
pub const LONG_STREAK_LENGTH: usize = 12;

/// While a trial runs, its result is requested at intervals that grow with its age, between these limits.
const TRIAL_POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
const TRIAL_POLL_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// What a host on which the user's jobs keep failing needs to know about the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepJob {
    /// Whether the job could run elsewhere, so that this host may decline it.
    pub has_other_host: bool,
    /// Whether the job comes without evidence against this host.
    #[serde(default)]
    pub lacks_evidence: bool,
    /// Set if the caller knows of no streak here, and so has not looked for evidence.
    #[serde(default)]
    pub is_unaware: bool,
    /// Set for a rerun that should not serve as a trial.
    #[serde(default)]
    pub is_rerun: bool,
    /// The time since the user cancelled or reran jobs. If none has failed here since, the next trial is due at once.
    pub time_since_resumption: Option<Duration>,
}

/// How sure it is that a host, and not the job, causes the failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Blame {
    #[default]
    Suspected,
    Confirmed,
}

/// A job that is running or has failed quickly. Any other end removes it, and a success removes the failures too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Start {
    pub started_at: Timestamp,
    pub failed_at: Option<Timestamp>,
    /// Whether similar jobs were doing better elsewhere when it started.
    pub has_evidence: bool,
}

/// Returns how long the host declines `job`, if it does. `starts` are in order.
///
/// - A suspected host pauses for 75 s after the third failure, and after each one from the twelfth on.
/// - A confirmed host pauses for 3 minutes after the failed trial, and four times as long after each further failure,
///   up to 4 hours.
///
/// A running job between two failures separates them, so that a large host is not blamed for the few jobs of a burst
/// that fail by themselves.
#[must_use]
pub fn pause(starts: &[Start], now: Timestamp, job: SweepJob) -> Option<(Duration, Blame)> {
    if !job.has_other_host {
        return None;
    }
    // `running` are the jobs that started after the last failed one. `streak` is the unbroken run of failures that ends
    // with it. Without three failures there, the host accepts the job.
    let (earlier, running) = starts.split_at(starts.iter().rposition(|start| start.failed_at.is_some())? + 1);
    let streak = earlier.rsplit(|start| start.failed_at.is_none()).next()?;
    let short_pause_end = streak.get(STREAK_LENGTH_MIN - 1)?.failed_at?.after(SHORT_PAUSE);
    let last_failure = streak.iter().filter_map(|start| start.failed_at).max()?;

    let first_trial = streak.iter().position(|start| start.has_evidence && start.started_at >= short_pause_end);
    let is_resumed = job.time_since_resumption.is_some_and(|time| time < now.since(last_failure));
    let (due_at, blame) = match first_trial.map(|index| (streak.len() - index) as u32) {
        Some(_) if is_resumed => (now, Blame::Confirmed),
        Some(trial_count) => (last_failure.after(Backoff::FAILING_HOST.pause(trial_count)), Blame::Confirmed),
        None if streak.len() >= LONG_STREAK_LENGTH => (last_failure.after(SHORT_PAUSE), Blame::Suspected),
        None => (short_pause_end, Blame::Suspected),
    };

    match running.first().map(|trial| now.since(trial.started_at)) {
        // A job that has run for a minute since the streak shows that the host works.
        Some(age) if age >= QUICK_FAILURE_TIME_MAX => None,
        // Until then, other jobs wait for its result. The exception is a job without evidence, once a suspected host's
        // pause is over.
        Some(_) if due_at <= now && blame == Blame::Suspected && job.lacks_evidence => None,
        Some(age) => Some((age.clamp(TRIAL_POLL_INTERVAL_MIN, TRIAL_POLL_INTERVAL_MAX), blame)),
        None if now < due_at => Some((due_at.since(now), blame)),
        // A rerun has already failed once, so it is not risked as a trial.
        None if job.is_rerun && blame == Blame::Confirmed => Some((SHORT_PAUSE, blame)),
        // A caller that does not know of the streak is declined once, so that it looks for evidence. Otherwise jobs
        // that arrive minutes apart would never meet the short pause.
        None if job.is_unaware && blame == Blame::Suspected => Some((TRIAL_POLL_INTERVAL_MAX, blame)),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITH_EVIDENCE: SweepJob = SweepJob {
        has_other_host: true,
        lacks_evidence: false,
        is_unaware: false,
        is_rerun: false,
        time_since_resumption: None,
    };
    const WITHOUT_EVIDENCE: SweepJob = SweepJob { lacks_evidence: true, ..WITH_EVIDENCE };

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_micros(seconds * 1_000_000)
    }

    /// One job a second: F has failed at once, and R is running.
    fn starts(pattern: &str) -> Vec<Start> {
        let start = |(second, job)| Start {
            started_at: at(second),
            failed_at: (job == 'F').then(|| at(second)),
            has_evidence: false,
        };
        (0..).zip(pattern.chars()).map(start).collect()
    }

    /// The failures of jobs that each fail after `run_time` seconds, and that wait for the host until the second `end`.
    fn failures(job: SweepJob, run_time: i64, end: i64) -> Vec<Start> {
        let mut starts = Vec::new();
        let mut second = 0;
        while second < end {
            if pause(&starts, at(second), job).is_none() {
                let failed_at = Some(at(second + run_time));
                starts.push(Start { started_at: at(second), failed_at, has_evidence: !job.lacks_evidence });
                second += run_time;
            }
            second += 1;
        }
        starts
    }

    #[test]
    fn broken_host_fails_few_jobs_overnight() {
        assert_eq!([0, 5, 59].map(|run_time| failures(WITH_EVIDENCE, run_time, 12 * 3600).len()), [9; 3]);
    }

    #[test]
    fn own_failures_cause_only_short_pauses() {
        assert_eq!(failures(WITHOUT_EVIDENCE, 0, 120).len(), LONG_STREAK_LENGTH);

        let starts = failures(WITHOUT_EVIDENCE, 0, 3600);
        assert!(starts.len() < 60);
        assert_eq!(pause(&starts, at(3600).after(SHORT_PAUSE), WITH_EVIDENCE), None);
    }

    #[test]
    fn streak_needs_three_failures_in_a_row() {
        for (pattern, is_streak) in [("FF", false), ("FFF", true), ("RFFF", true), ("FFRF", false), ("FRFRFRF", false)]
        {
            assert_eq!(pause(&starts(pattern), at(10), WITH_EVIDENCE).is_some(), is_streak, "{pattern}");
        }
    }

    #[test]
    fn one_trial_runs_at_a_time() {
        let mut starts = starts("FFF");
        assert_eq!(pause(&starts, at(77), WITH_EVIDENCE), None);

        starts.push(Start { started_at: at(77), failed_at: None, has_evidence: true });
        assert_eq!(pause(&starts, at(80), WITH_EVIDENCE), Some((Duration::from_secs(3), Blame::Suspected)));
        assert_eq!(pause(&starts, at(137), WITH_EVIDENCE), None);
    }

    #[test]
    fn resumption_costs_one_trial() {
        let resumed = |seconds| SweepJob { time_since_resumption: Some(Duration::from_secs(seconds)), ..WITH_EVIDENCE };
        let mut starts = failures(WITH_EVIDENCE, 0, 120);
        assert_eq!(pause(&starts, at(130), resumed(10)), None);

        starts.push(Start { started_at: at(130), failed_at: Some(at(131)), has_evidence: true });
        assert!(pause(&starts, at(140), resumed(20)).is_some());
    }

    #[test]
    fn rerun_is_no_trial_of_broken_host() {
        let starts = failures(WITH_EVIDENCE, 0, 120);
        assert_eq!(pause(&starts, at(3600), WITH_EVIDENCE), None);
        assert!(pause(&starts, at(3600), SweepJob { is_rerun: true, ..WITH_EVIDENCE }).is_some());
    }
}
