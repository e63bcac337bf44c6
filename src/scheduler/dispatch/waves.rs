//! Decides when the pool of `peermon workers` pauses because its workers keep failing, and when it gives up.
//!
//! A *wave* (or round) is the set of workers started between two counted failures. Only the first failure in the
//! current wave counts, so a hundred workers that fail together count once. It does not count while a worker of an
//! earlier wave is still running, which shows that the command can work.

use std::time::Duration;

use super::backoff::Backoff;
use crate::model::Timestamp;

/// This many failed waves in a row end the command.
pub(crate) const FAILED_ROUNDS_MAX: u32 = 5;

/// A worker that has run for this long clears the record of failures.
pub(crate) const STABLE_WORKER_RUNTIME_MIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(crate) struct Waves {
    retry_round: u64,
    failed_rounds: u32,
    next_round_time: Option<Timestamp>,
}

impl Waves {
    /// The wave of a worker that starts now.
    pub fn retry_round(&self) -> u64 {
        self.retry_round
    }

    pub fn may_start(&self, now: Timestamp) -> bool {
        self.next_round_time.is_none_or(|retry_at| retry_at <= now)
    }

    /// Records a failure in wave `retry_round`, given the oldest wave that still runs. Returns whether to give up.
    pub fn record_command_failure(&mut self, now: Timestamp, retry_round: u64, oldest_round: Option<u64>) -> bool {
        if retry_round == self.retry_round && oldest_round.is_none_or(|oldest_round| oldest_round == retry_round) {
            self.retry_round += 1;
            self.failed_rounds += 1;
            self.next_round_time = Some(now.after(Backoff::WORKER.pause(self.failed_rounds)));
        }
        self.failed_rounds >= FAILED_ROUNDS_MAX
    }

    pub fn record_command_success(&mut self) {
        (self.failed_rounds, self.next_round_time) = (0, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_micros(0);

    #[test]
    fn simultaneous_worker_failures_count_as_one_attempt() {
        let mut waves = Waves::default();
        for seconds in [1, 2, 4, 8] {
            let retry_round = waves.retry_round();
            assert!((0..100).all(|_| !waves.record_command_failure(NOW, retry_round, Some(retry_round))));
            assert!(!waves.may_start(NOW.after(Duration::from_secs(seconds - 1))));
            assert!(waves.may_start(NOW.after(Duration::from_secs(seconds))));
        }
        assert!(waves.clone().record_command_failure(NOW, waves.retry_round(), None));
        waves.record_command_success();
        assert!(!waves.record_command_failure(NOW, waves.retry_round(), None));
    }

    #[test]
    fn failing_host_does_not_delay_workers_on_other_hosts() {
        let mut waves = Waves::default();
        for _ in 0..100 {
            assert!(!waves.record_command_failure(NOW, waves.retry_round(), Some(0)));
        }
        assert!(waves.may_start(NOW.after(Duration::from_secs(1))));
    }
}
