//! Limits the time for which a host keeps resources idle for large requests.
//!
//! When the limit is reached, it doubles, and the host sets nothing aside for that long. So a job that never ends idles the
//! rest of its host for at most about half the time, and the limit still grows beyond the length of ordinary jobs.

use std::time::Duration;

pub(super) const INITIAL_SET_ASIDE_LIMIT: Duration = Duration::from_secs(12 * 3_600);

/// Five doublings.
const SET_ASIDE_LIMIT_MAX: Duration = Duration::from_secs(16 * 24 * 3_600);

/// The request for which resources are idle.
#[derive(Clone, Copy, Debug)]
pub(super) struct SetAsideRequest {
    /// The dominant share that it needs.
    pub share: f64,
    /// The busy GPUs that it waits for.
    pub awaited_gpus: u32,
}

#[derive(Clone, Debug)]
pub(super) struct SetAsideLimit {
    limit: Duration,
    /// Time with idle resources, less the time without and less what led to a start.
    used_time: Duration,
    pause_left: Duration,
    /// Time since resources were last idle or the last pause ended.
    time_since_last_use: Duration,
    /// The request that reached the limit last.
    last_timed_out_request: SetAsideRequest,
}

impl Default for SetAsideLimit {
    fn default() -> Self {
        Self {
            limit: INITIAL_SET_ASIDE_LIMIT,
            used_time: Duration::ZERO,
            pause_left: Duration::ZERO,
            time_since_last_use: Duration::ZERO,
            last_timed_out_request: SetAsideRequest { share: 0.0, awaited_gpus: 0 },
        }
    }
}

impl SetAsideLimit {
    pub fn is_paused(&self) -> bool {
        !self.pause_left.is_zero()
    }

    pub fn advance(&mut self, elapsed: Duration, set_aside_request: Option<SetAsideRequest>) {
        if self.is_paused() {
            self.pause_left = self.pause_left.saturating_sub(elapsed);
        } else if let Some(set_aside_request) = set_aside_request {
            (self.used_time, self.time_since_last_use) = (self.used_time + elapsed, Duration::ZERO);
            if self.used_time >= self.limit {
                self.limit = (self.limit * 2).min(SET_ASIDE_LIMIT_MAX);
                (self.used_time, self.pause_left, self.last_timed_out_request) =
                    (Duration::ZERO, self.limit, set_aside_request);
            }
        } else {
            (self.used_time, self.time_since_last_use) =
                (self.used_time.saturating_sub(elapsed), self.time_since_last_use + elapsed);
            if self.time_since_last_use >= self.limit {
                self.limit = INITIAL_SET_ASIDE_LIMIT;
            }
        }
    }

    /// Ends a pause once every GPU that caused it has been free.
    pub fn record_free_gpus(&mut self, free_gpus: u32) {
        let awaited = &mut self.last_timed_out_request.awaited_gpus;
        if *awaited != 0 && *awaited & !free_gpus == 0 {
            self.pause_left = Duration::ZERO;
        }
        *awaited &= !free_gpus;
    }

    /// A request for `share` has started after resources were idle for it for `idle_time`. Only one that is as large as the
    /// last failure shows that a shorter limit may do.
    pub fn record_start(&mut self, share: f64, idle_time: Duration) {
        self.used_time = self.used_time.saturating_sub(idle_time);
        if share >= self.last_timed_out_request.share && idle_time < self.limit / 2 {
            self.limit = (self.limit / 2).max(INITIAL_SET_ASIDE_LIMIT);
        }
    }
}
