//! A token bucket per requesting host, which limits the time that GPUs are set aside and not used.

use std::collections::BTreeMap;

use crate::model::{NodeId, Timestamp};

/// In GPU-seconds: half an hour at first, then a quarter of one GPU.
const CAPACITY: f64 = 1_800.0;
const REFILL_PER_SECOND: f64 = 0.25;

/// Debt is capped, so that a host recovers within ten minutes of its last unused grant.
const BALANCE_MIN: f64 = -150.0;

/// The balances that are below capacity, each with the time of its last change.
#[derive(Clone, Debug, Default)]
pub(super) struct Credits(BTreeMap<NodeId, (f64, Timestamp)>);

impl Credits {
    pub fn is_exhausted(&self, now: Timestamp, host: NodeId) -> bool {
        self.balance(now, host) <= 0.0
    }

    /// A negative amount is a refund.
    pub fn charge(&mut self, now: Timestamp, host: NodeId, gpu_seconds: f64) {
        let balance = (self.balance(now, host) - gpu_seconds).max(BALANCE_MIN);
        self.0.insert(host, (balance, now));
        self.0.retain(|_, entry| refilled(now, *entry) < CAPACITY);
    }

    fn balance(&self, now: Timestamp, host: NodeId) -> f64 {
        self.0.get(&host).map_or(CAPACITY, |entry| refilled(now, *entry))
    }
}

fn refilled(now: Timestamp, (balance, updated_at): (f64, Timestamp)) -> f64 {
    (balance + now.since(updated_at).as_secs_f64() * REFILL_PER_SECOND).min(CAPACITY)
}
