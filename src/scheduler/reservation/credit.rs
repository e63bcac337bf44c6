//! A token bucket per requesting host, which limits the time that GPUs are set aside and not used.

use std::collections::BTreeMap;

use crate::model::{NodeId, Timestamp};

/// In GPU-seconds: half an hour at first, then a quarter of one GPU.
const BALANCE_MAX_GPU_SECONDS: f64 = 1_800.0;
const REFILL_GPU_SECONDS_PER_SECOND: f64 = 0.25;

/// Debt is capped, so that a host recovers within ten minutes of its last unused grant.
const BALANCE_MIN_GPU_SECONDS: f64 = -150.0;

/// The balances that are below capacity, each with the time of its last change.
#[derive(Clone, Debug, Default)]
pub(super) struct GpuTimeCredits(BTreeMap<NodeId, (f64, Timestamp)>);

impl GpuTimeCredits {
    pub fn is_exhausted(&self, now: Timestamp, host: NodeId) -> bool {
        self.balance(now, host) <= 0.0
    }

    /// A negative amount is a refund.
    pub fn charge(&mut self, now: Timestamp, host: NodeId, gpu_seconds: f64) {
        let balance = (self.balance(now, host) - gpu_seconds).max(BALANCE_MIN_GPU_SECONDS);
        self.0.insert(host, (balance, now));
        self.0.retain(|_, entry| balance_after_refill(now, *entry) < BALANCE_MAX_GPU_SECONDS);
    }

    fn balance(&self, now: Timestamp, host: NodeId) -> f64 {
        self.0.get(&host).map_or(BALANCE_MAX_GPU_SECONDS, |entry| balance_after_refill(now, *entry))
    }
}

fn balance_after_refill(now: Timestamp, (balance, updated_at): (f64, Timestamp)) -> f64 {
    (balance + now.since(updated_at).as_secs_f64() * REFILL_GPU_SECONDS_PER_SECOND).min(BALANCE_MAX_GPU_SECONDS)
}
