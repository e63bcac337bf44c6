//! Decides what follows an attempt of a detached job that has `--retries` left.
//!
//! A failed or lost attempt is repeated only once it is known to have stopped, so that two attempts never run at once.

use std::time::Duration;

use super::backoff::Backoff;
use super::streak::QUICK_FAILURE_TIME_MAX;
use crate::model::job::JobState;

/// What is known about an attempt.
#[derive(Clone, Copy, Debug)]
pub struct AttemptStatus {
    /// The recorded state. A job on a silent host is still `Running`.
    pub state: JobState,
    /// Whether the command never started, or is known to have no process left.
    pub has_stopped: bool,
    pub has_cancel_request: bool,
    /// Whether it reached the limit of `--wait` in the queue.
    pub has_wait_expired: bool,
    pub has_been_rerun: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryStep {
    /// The attempt has not started.
    Wait,
    /// The attempt may be running, so its hosts must be asked.
    AskHosts,
    Retry,
    /// Nothing is left to do for this attempt.
    Finish,
}

#[must_use]
pub fn next_step(attempt: AttemptStatus) -> RetryStep {
    if attempt.has_cancel_request || attempt.has_been_rerun || attempt.has_wait_expired {
        return RetryStep::Finish;
    }
    match attempt.state {
        JobState::Waiting | JobState::Stalled => RetryStep::Wait,
        JobState::Failed | JobState::Lost if attempt.has_stopped => RetryStep::Retry,
        JobState::Running | JobState::Failed | JobState::Lost => RetryStep::AskHosts,
        JobState::Done | JobState::Cancelled | JobState::Timeout => RetryStep::Finish,
    }
}

/// The time between the end of an attempt, counted from 1, and its retry. Only a quick failure is followed by a pause,
/// so that a brief fault does not use up all attempts.
#[must_use]
pub fn pause(attempt: u32, state: JobState, run_time: Duration) -> Duration {
    if state == JobState::Failed && run_time < QUICK_FAILURE_TIME_MAX {
        Backoff::RETRY.pause(attempt)
    } else {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILED: AttemptStatus = AttemptStatus {
        state: JobState::Failed,
        has_stopped: true,
        has_cancel_request: false,
        has_wait_expired: false,
        has_been_rerun: false,
    };

    #[test]
    fn only_quick_failures_pause() {
        assert_eq!(
            [1, 2, 3, 4].map(|attempt| pause(attempt, JobState::Failed, Duration::ZERO).as_secs()),
            [5, 15, 45, 60]
        );
        assert!(pause(3, JobState::Failed, QUICK_FAILURE_TIME_MAX).is_zero());
        assert!(pause(3, JobState::Lost, Duration::ZERO).is_zero());
    }

    #[test]
    fn retry_needs_proof_of_the_end() {
        for state in [JobState::Failed, JobState::Lost] {
            assert_eq!(next_step(AttemptStatus { state, ..FAILED }), RetryStep::Retry);
            assert_eq!(next_step(AttemptStatus { state, has_stopped: false, ..FAILED }), RetryStep::AskHosts);
        }
    }

    #[test]
    fn unfinished_attempt_stays_watched() {
        assert_eq!(next_step(AttemptStatus { state: JobState::Waiting, ..FAILED }), RetryStep::Wait);
        assert_eq!(next_step(AttemptStatus { state: JobState::Running, ..FAILED }), RetryStep::AskHosts);
    }

    #[test]
    fn intended_ends_are_final() {
        for attempt in [
            AttemptStatus { state: JobState::Done, ..FAILED },
            AttemptStatus { state: JobState::Cancelled, ..FAILED },
            AttemptStatus { state: JobState::Timeout, ..FAILED },
            AttemptStatus { has_wait_expired: true, ..FAILED },
            AttemptStatus { has_cancel_request: true, ..FAILED },
            AttemptStatus { has_been_rerun: true, ..FAILED },
        ] {
            assert_eq!(next_step(attempt), RetryStep::Finish, "{attempt:?}");
        }
    }
}
