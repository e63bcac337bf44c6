//! Decides when to retry a failed worker, and when to give up.
//!
//! A failure always delays its host. It also counts against the command, unless a worker of an earlier wave is still
//! running, which shows that the command can work. A wave is the set of workers started between two counted failures, so
//! a hundred workers that fail together count once.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{NodeId, Timestamp};

/// This many failed waves in a row end the command.
pub(super) const FAILED_ROUNDS_MAX: u32 = 5;

/// A worker that has run for this long clears the record of failures.
pub(super) const STABLE_WORKER_RUNTIME_MIN: Duration = Duration::from_secs(60);

const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// A host's failures are forgotten this long after its delay, so that it regains its rank.
const FAILURE_EXPIRY: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, Default)]
pub(super) struct Backoff {
    /// Consecutive failures of each host, and the time of its next attempt.
    host_failures: BTreeMap<NodeId, (u32, Timestamp)>,
    retry_round: u64,
    failed_rounds: u32,
    next_round_time: Option<Timestamp>,
}

impl Backoff {
    /// The wave of a worker that starts now.
    pub fn retry_round(&self) -> u64 {
        self.retry_round
    }

    pub fn may_start_on_host(&self, now: Timestamp, host: NodeId) -> bool {
        self.next_round_time.is_none_or(|retry_at| retry_at <= now)
            && self.host_failures.get(&host).is_none_or(|(_, retry_at)| *retry_at <= now)
    }

    pub fn failure_count(&self, now: Timestamp, host: NodeId) -> u32 {
        self.host_failures
            .get(&host)
            .filter(|(_, retry_at)| now < retry_at.after(FAILURE_EXPIRY))
            .map_or(0, |(failure_count, _)| *failure_count)
    }

    /// Delays the next attempt on `host` without counting a failure.
    pub fn postpone_host(&mut self, now: Timestamp, host: NodeId, delay: Duration) {
        self.host_failures.insert(host, (self.failure_count(now, host), now.after(delay)));
    }

    /// Delays the next attempt on `host` by at least `minimum`.
    pub fn record_host_failure(&mut self, now: Timestamp, host: NodeId, min_delay: Duration) {
        let failure_count = self.failure_count(now, host).saturating_add(1);
        self.host_failures.insert(host, (failure_count, now.after(delay(failure_count).max(min_delay))));
    }

    pub fn record_host_success(&mut self, host: NodeId) {
        self.host_failures.remove(&host);
    }

    /// Records the failure of a worker of `wave`, given the oldest wave that still runs. Returns whether to give up.
    pub fn record_command_failure(&mut self, now: Timestamp, retry_round: u64, oldest_round: Option<u64>) -> bool {
        if retry_round == self.retry_round && oldest_round.is_none_or(|oldest_round| oldest_round == retry_round) {
            self.retry_round += 1;
            self.failed_rounds += 1;
            self.next_round_time = Some(now.after(delay(self.failed_rounds)));
        }
        self.failed_rounds >= FAILED_ROUNDS_MAX
    }

    pub fn record_command_success(&mut self) {
        (self.failed_rounds, self.next_round_time) = (0, None);
    }
}

fn delay(failure_count: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(failure_count - 1)).min(RETRY_DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_micros(0);
    const HOST: NodeId = NodeId::from_u64(1);

    #[test]
    fn simultaneous_worker_failures_count_as_one_attempt() {
        let mut backoff = Backoff::default();
        for seconds in [1, 2, 4, 8] {
            let retry_round = backoff.retry_round();
            assert!((0..100).all(|_| !backoff.record_command_failure(NOW, retry_round, Some(retry_round))));
            assert!(!backoff.may_start_on_host(NOW.after(Duration::from_secs(seconds - 1)), HOST));
            assert!(backoff.may_start_on_host(NOW.after(Duration::from_secs(seconds)), HOST));
        }
        assert!(backoff.clone().record_command_failure(NOW, backoff.retry_round(), None));
        backoff.record_command_success();
        assert!(!backoff.record_command_failure(NOW, backoff.retry_round(), None));
    }

    #[test]
    fn host_failures_expire() {
        let mut backoff = Backoff::default();
        backoff.record_host_failure(NOW, HOST, Duration::ZERO);
        assert_eq!(backoff.failure_count(NOW.after(RETRY_DELAY_MAX), HOST), 1);
        assert_eq!(backoff.failure_count(NOW.after(RETRY_DELAY_MAX + FAILURE_EXPIRY), HOST), 0);
    }

    #[test]
    fn failing_host_does_not_delay_workers_on_other_hosts() {
        let mut backoff = Backoff::default();
        for _ in 0..100 {
            backoff.record_host_failure(NOW, HOST, Duration::ZERO);
            assert!(!backoff.record_command_failure(NOW, backoff.retry_round(), Some(0)));
        }
        let soon = NOW.after(Duration::from_secs(1));
        assert!(backoff.may_start_on_host(soon, NodeId::from_u64(2)) && !backoff.may_start_on_host(soon, HOST));
        assert!(backoff.may_start_on_host(NOW.after(RETRY_DELAY_MAX), HOST));
    }
}
