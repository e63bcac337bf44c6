//! Limits the time for which a host *sets resources aside*: keeps them idle until a large request has all that it
//! needs.
//!
//! When the limit is reached, it doubles, and the host sets nothing aside for that long. For example, after 12 hours of
//! idling in vain, the host pauses for 24 hours, and then allows 24 hours of idling. A job that never ends thus idles
//! the rest of its host for at most about half the time, and the limit still grows beyond the length of ordinary jobs.

use std::time::Duration;

pub(super) const INITIAL_SET_ASIDE_TIMEOUT: Duration = Duration::from_hours(12);

/// Five doublings.
const SET_ASIDE_TIMEOUT_MAX: Duration = Duration::from_secs(16 * 24 * 3_600);

/// The request for which resources are idle.
#[derive(Clone, Copy, Debug)]
pub(super) struct SetAsideRequest {
    /// The largest fraction of the host's GPUs, CPUs or memory that it needs.
    pub share: f64,
    /// The busy GPUs that it waits for.
    pub awaited_gpu_mask: u32,
}

#[derive(Clone, Debug)]
pub(super) struct SetAsideTimeLimiter {
    limit: Duration,
    /// Grows while resources are idle and shrinks while they are not. Idle time that led to a job's start is refunded.
    used_time_budget: Duration,
    remaining_pause: Duration,
    /// Time since resources were last idle or the last pause ended.
    time_since_last_use: Duration,
    /// The request that reached the limit last.
    last_timed_out_request: SetAsideRequest,
}

impl Default for SetAsideTimeLimiter {
    fn default() -> Self {
        Self {
            limit: INITIAL_SET_ASIDE_TIMEOUT,
            used_time_budget: Duration::ZERO,
            remaining_pause: Duration::ZERO,
            time_since_last_use: Duration::ZERO,
            last_timed_out_request: SetAsideRequest { share: 0.0, awaited_gpu_mask: 0 },
        }
    }
}

impl SetAsideTimeLimiter {
    pub fn is_paused(&self) -> bool {
        !self.remaining_pause.is_zero()
    }

    /// Accounts for `elapsed`, during which resources were idle for `set_aside_request`, if there is one. A pause
    /// begins when the idle time reaches the limit.
    ///
    /// The limit returns to its initial value once nothing has been set aside for as long as the limit, not counting a
    /// pause.
    pub fn advance(&mut self, elapsed: Duration, set_aside_request: Option<SetAsideRequest>) {
        if self.is_paused() {
            self.remaining_pause = self.remaining_pause.saturating_sub(elapsed);
        } else if let Some(set_aside_request) = set_aside_request {
            self.used_time_budget += elapsed;
            self.time_since_last_use = Duration::ZERO;
            if self.used_time_budget >= self.limit {
                self.limit = (self.limit * 2).min(SET_ASIDE_TIMEOUT_MAX);
                self.used_time_budget = Duration::ZERO;
                self.remaining_pause = self.limit;
                self.last_timed_out_request = set_aside_request;
            }
        } else {
            self.used_time_budget = self.used_time_budget.saturating_sub(elapsed);
            self.time_since_last_use += elapsed;
            if self.time_since_last_use >= self.limit {
                self.limit = INITIAL_SET_ASIDE_TIMEOUT;
            }
        }
    }

    /// Ends a pause early once the jobs that caused it have ended: each GPU that the timed-out request waited for has
    /// been free, not necessarily together.
    pub fn record_free_gpus(&mut self, free_gpus: u32) {
        // The mask keeps the awaited GPUs that have not been free yet.
        let awaited_mask = &mut self.last_timed_out_request.awaited_gpu_mask;
        if *awaited_mask != 0 && *awaited_mask & !free_gpus == 0 {
            self.remaining_pause = Duration::ZERO;
        }
        *awaited_mask &= !free_gpus;
    }

    /// Refunds the `idle_time` of a request for `share` of the host, because its job has started.
    ///
    /// A raised limit halves if this start shows that half is enough: the request needed less than half, although it
    /// was at least as large as the last one that timed out.
    pub fn record_start(&mut self, share: f64, idle_time: Duration) {
        self.used_time_budget = self.used_time_budget.saturating_sub(idle_time);
        if share >= self.last_timed_out_request.share && idle_time < self.limit / 2 {
            self.limit = (self.limit / 2).max(INITIAL_SET_ASIDE_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    /// A limiter whose pause has just ended, after `count` requests for the whole host have reached its limit.
    fn limiter_after_timeouts(count: usize) -> SetAsideTimeLimiter {
        let mut limiter = SetAsideTimeLimiter::default();
        for _ in 0..count {
            limiter.advance(limiter.limit, Some(SetAsideRequest { share: 1.0, awaited_gpu_mask: 0 }));
            limiter.advance(limiter.remaining_pause, None);
        }
        limiter
    }

    #[test]
    fn limit_stops_doubling() {
        assert_eq!(limiter_after_timeouts(6).limit, SET_ASIDE_TIMEOUT_MAX);
    }

    #[test]
    fn unused_limit_recovers() {
        let mut limiter = limiter_after_timeouts(2);
        limiter.advance(47 * HOUR, None);
        assert_eq!(limiter.limit, 48 * HOUR);
        limiter.advance(HOUR, None);
        assert_eq!(limiter.limit, INITIAL_SET_ASIDE_TIMEOUT);
    }

    #[test]
    fn quick_large_start_halves_raised_limit() {
        for (timeouts, share, idle_hours, limit_hours) in
            [(2, 1.0, 23, 24), (2, 0.5, 23, 48), (2, 1.0, 24, 48), (0, 1.0, 1, 12)]
        {
            let mut limiter = limiter_after_timeouts(timeouts);
            limiter.record_start(share, idle_hours * HOUR);
            assert_eq!(limiter.limit, limit_hours * HOUR, "share {share}, idle for {idle_hours} h");
        }
    }
}
