//! Decides when the pool of `peermon workers` pauses because its workers keep failing, and when it gives up.
//!
//! A *wave* is the set of workers started between two counted failures. Only the first failure in the
//! current wave counts, so a hundred workers that fail together count once. It does not count while a worker of an
//! earlier wave is still running, which shows that the command can work.

use std::time::Duration;

use super::backoff::Backoff;
use crate::model::Timestamp;

/// This many failed waves in a row end the command.
pub(crate) const FAILED_WAVES_MAX: u32 = 5;

/// A worker that has run for this long clears the record of failures.
pub(crate) const STABLE_WORKER_RUNTIME_MIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(crate) struct Waves {
    current: u64,
    failed_waves: u32,
    next_wave_time: Option<Timestamp>,
}

impl Waves {
    /// The wave of a worker that starts now.
    pub fn current(&self) -> u64 {
        self.current
    }

    pub fn may_start(&self, now: Timestamp) -> bool {
        self.next_wave_time.is_none_or(|retry_at| retry_at <= now)
    }

    /// Records a failure in `wave`, given the oldest wave that still runs. Returns whether to give up.
    pub fn record_command_failure(&mut self, now: Timestamp, wave: u64, oldest_wave: Option<u64>) -> bool {
        if wave == self.current && oldest_wave.is_none_or(|oldest_wave| oldest_wave == wave) {
            self.current += 1;
            self.failed_waves += 1;
            self.next_wave_time = Some(now.after(Backoff::WORKER.pause(self.failed_waves)));
        }
        self.failed_waves >= FAILED_WAVES_MAX
    }

    pub fn record_command_success(&mut self) {
        self.failed_waves = 0;
        self.next_wave_time = None;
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
            let wave = waves.current();
            assert!((0..100).all(|_| !waves.record_command_failure(NOW, wave, Some(wave))));
            assert!(!waves.may_start(NOW.after(Duration::from_secs(seconds - 1))));
            assert!(waves.may_start(NOW.after(Duration::from_secs(seconds))));
        }
        assert!(waves.clone().record_command_failure(NOW, waves.current(), None));
        waves.record_command_success();
        assert!(!waves.record_command_failure(NOW, waves.current(), None));
    }

    #[test]
    fn failing_host_does_not_delay_workers_on_other_hosts() {
        let mut waves = Waves::default();
        for _ in 0..100 {
            assert!(!waves.record_command_failure(NOW, waves.current(), Some(0)));
        }
        assert!(waves.may_start(NOW.after(Duration::from_secs(1))));
    }
}
