//! Keeps one user from leaving this host's GPUs idle for long. Each user has a balance of GPU-seconds, which refills
//! over time.
//!
//! The ledger charges for GPUs that were granted but never used: 4 GPUs for 120 s cost 480.
//!
//! A user with no balance left gets no further GPUs while an earlier GPU grant awaits its job. Nothing is kept idle for
//! that user.

use std::collections::BTreeMap;

use crate::model::Timestamp;

/// A user can waste half an hour of one GPU at once, and a quarter of one GPU in the long run.
const GPU_SECONDS_BALANCE_MAX: f64 = 1_800.0;
const REFILL_GPU_SECONDS_PER_SECOND: f64 = 0.25;

/// Debt is capped, so that a user recovers within ten minutes of its last unused grant.
const GPU_SECONDS_BALANCE_MIN: f64 = -150.0;

/// The balances that are below capacity, each with the time of its last change.
#[derive(Clone, Debug, Default)]
pub(super) struct GpuTimeCredits(BTreeMap<String, (f64, Timestamp)>);

impl GpuTimeCredits {
    pub fn is_exhausted(&self, now: Timestamp, user: &str) -> bool {
        self.balance(now, user) <= 0.0
    }

    pub fn charge(&mut self, now: Timestamp, user: &str, gpu_seconds: f64) {
        let balance = (self.balance(now, user) - gpu_seconds).max(GPU_SECONDS_BALANCE_MIN);
        self.0.insert(user.to_owned(), (balance, now));
        self.0.retain(|_, entry| balance_after_refill(now, *entry) < GPU_SECONDS_BALANCE_MAX);
    }

    fn balance(&self, now: Timestamp, user: &str) -> f64 {
        self.0.get(user).map_or(GPU_SECONDS_BALANCE_MAX, |entry| balance_after_refill(now, *entry))
    }
}

fn balance_after_refill(now: Timestamp, (balance, updated_at): (f64, Timestamp)) -> f64 {
    (balance + now.since(updated_at).as_secs_f64() * REFILL_GPU_SECONDS_PER_SECOND).min(GPU_SECONDS_BALANCE_MAX)
}
