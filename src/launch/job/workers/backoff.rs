//! Decides when to retry a failed worker, and when to give up.
//!
//! A failure always delays its host. It also counts against the command, unless a worker of an earlier wave is still
//! running, which shows that the command can work. A wave is the set of workers started between two counted failures, so
//! a hundred workers that fail together count once.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{NodeId, Timestamp};

/// This many failed waves in a row end the command.
pub(super) const ATTEMPTS: u32 = 5;

/// A worker that has run for this long clears the record of failures.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(60);

const DELAY_MAX: Duration = Duration::from_secs(60);

/// A host's failures are forgotten this long after its delay, so that it regains its rank.
const FORGET_AFTER: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, Default)]
pub(super) struct Backoff {
    /// Consecutive failures of each host, and the time of its next attempt.
    hosts: BTreeMap<NodeId, (u32, Timestamp)>,
    wave: u64,
    failed_waves: u32,
    next_wave: Option<Timestamp>,
}

impl Backoff {
    /// The wave of a worker that starts now.
    pub fn wave(&self) -> u64 {
        self.wave
    }

    pub fn allows(&self, now: Timestamp, host: NodeId) -> bool {
        self.next_wave.is_none_or(|at| at <= now) && self.hosts.get(&host).is_none_or(|(_, at)| *at <= now)
    }

    pub fn failures(&self, now: Timestamp, host: NodeId) -> u32 {
        self.hosts.get(&host).filter(|(_, at)| now < at.after(FORGET_AFTER)).map_or(0, |(failures, _)| *failures)
    }

    /// Delays the next attempt on `host` without counting a failure.
    pub fn postpone(&mut self, now: Timestamp, host: NodeId, delay: Duration) {
        self.hosts.insert(host, (self.failures(now, host), now.after(delay)));
    }

    /// Delays the next attempt on `host` by at least `minimum`.
    pub fn host_failed(&mut self, now: Timestamp, host: NodeId, minimum: Duration) {
        let failures = self.failures(now, host).saturating_add(1);
        self.hosts.insert(host, (failures, now.after(delay(failures).max(minimum))));
    }

    pub fn host_worked(&mut self, host: NodeId) {
        self.hosts.remove(&host);
    }

    /// Records the failure of a worker of `wave`, given the oldest wave that still runs. Returns whether to give up.
    pub fn command_failed(&mut self, now: Timestamp, wave: u64, oldest: Option<u64>) -> bool {
        if wave == self.wave && oldest.is_none_or(|oldest| oldest == wave) {
            self.wave += 1;
            self.failed_waves += 1;
            self.next_wave = Some(now.after(delay(self.failed_waves)));
        }
        self.failed_waves >= ATTEMPTS
    }

    pub fn command_worked(&mut self) {
        (self.failed_waves, self.next_wave) = (0, None);
    }
}

fn delay(failures: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(failures - 1)).min(DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_micros(0);
    const HOST: NodeId = NodeId::from_u64(1);

    #[test]
    fn simultaneous_failures_count_once() {
        let mut backoff = Backoff::default();
        for seconds in [1, 2, 4, 8] {
            let wave = backoff.wave();
            assert!((0..100).all(|_| !backoff.command_failed(NOW, wave, Some(wave))));
            assert!(!backoff.allows(NOW.after(Duration::from_secs(seconds - 1)), HOST));
            assert!(backoff.allows(NOW.after(Duration::from_secs(seconds)), HOST));
        }
        assert!(backoff.clone().command_failed(NOW, backoff.wave(), None));
        backoff.command_worked();
        assert!(!backoff.command_failed(NOW, backoff.wave(), None));
    }

    #[test]
    fn failures_are_forgotten() {
        let mut backoff = Backoff::default();
        backoff.host_failed(NOW, HOST, Duration::ZERO);
        assert_eq!(backoff.failures(NOW.after(DELAY_MAX), HOST), 1);
        assert_eq!(backoff.failures(NOW.after(DELAY_MAX + FORGET_AFTER), HOST), 0);
    }

    #[test]
    fn one_bad_host_delays_only_itself() {
        let mut backoff = Backoff::default();
        for _ in 0..100 {
            backoff.host_failed(NOW, HOST, Duration::ZERO);
            assert!(!backoff.command_failed(NOW, backoff.wave(), Some(0)));
        }
        let soon = NOW.after(Duration::from_secs(1));
        assert!(backoff.allows(soon, NodeId::from_u64(2)) && !backoff.allows(soon, HOST));
        assert!(backoff.allows(NOW.after(DELAY_MAX), HOST));
    }
}
