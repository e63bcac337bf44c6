//! On-demand reports that a helper (the witness) forwards to a watcher as evidence that this host is alive.

use std::time::Duration;

use crate::model::{NodeId, Timestamp};

use crate::cluster::gossip::context::Context;
use crate::cluster::gossip::rate_limit::TokenBucket;

/// Rate limit for requests.
const WITNESSES_MAX: u32 = 8;
const WITNESS_PAUSE: Duration = Duration::from_secs(1);

/// A report younger than this is reused.
const OF_THIS_MOMENT: Duration = Duration::from_millis(50);

/// Peers waiting for the next local report.
#[derive(Clone, Debug)]
pub(crate) struct LivenessRequests {
    waiting: Vec<NodeId>,
    budget: TokenBucket,
}

/// Which report a requester receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LivenessReply {
    Nothing,
    /// The current one, which is recent enough.
    Newest,
    /// The next one, which needs a new sample.
    Next,
}

impl LivenessRequests {
    pub fn new(now: Timestamp) -> Self {
        Self { waiting: Vec::new(), budget: TokenBucket::new(now, WITNESSES_MAX, WITNESS_PAUSE) }
    }

    pub fn ask(&mut self, cx: &Context, witness: NodeId) -> LivenessReply {
        if !self.budget.take(cx.now) {
            return LivenessReply::Nothing;
        }
        let newest = cx.roster.get(cx.me).and_then(|host| host.report.as_ref()).map(|held| held.made);
        if newest.is_some_and(|newest| cx.now.since(newest) < OF_THIS_MOMENT) {
            return LivenessReply::Newest;
        }
        self.waiting.push(witness);
        LivenessReply::Next
    }

    /// Removes and returns the waiting peers.
    pub fn take(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.waiting)
    }
}
