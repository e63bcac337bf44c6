//! Decides which report this host sends when a peer asks for proof that it is alive. The peer forwards the report to a
//! host that cannot hear this one and is about to suspect it of having crashed.

use std::time::Duration;

use crate::model::{NodeId, Timestamp};

use crate::cluster::gossip::context::GossipContext;
use crate::cluster::rate_limit::TokenBucket;

const REQUEST_BURST_MAX: u32 = 8;
const REQUEST_REFILL_INTERVAL: Duration = Duration::from_secs(1);

/// A report younger than this is reused. An older one may predate the peer's check, and would then prove nothing.
const REUSABLE_REPORT_AGE_MAX: Duration = Duration::from_millis(50);

/// Peers waiting for the next local report.
#[derive(Clone, Debug)]
pub(crate) struct PendingLivenessRequests {
    waiting_peers: Vec<NodeId>,
    rate_limit: TokenBucket,
}

/// Which report a requester receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LivenessReply {
    RateLimited,
    /// The current one, which is recent enough.
    CurrentReport,
    /// The next one, which needs a new sample.
    NextReport,
}

impl PendingLivenessRequests {
    pub fn new(now: Timestamp) -> Self {
        Self {
            waiting_peers: Vec::new(),
            rate_limit: TokenBucket::new(now, REQUEST_BURST_MAX, REQUEST_REFILL_INTERVAL),
        }
    }

    pub fn handle_request(&mut self, cx: &GossipContext, requester: NodeId) -> LivenessReply {
        if !self.rate_limit.try_take(cx.now) {
            return LivenessReply::RateLimited;
        }

        let last_report_at =
            cx.roster.get(cx.local_id).and_then(|host| host.report.as_ref()).map(|stored| stored.created_at);
        if last_report_at.is_some_and(|last_report_at| cx.now.since(last_report_at) < REUSABLE_REPORT_AGE_MAX) {
            return LivenessReply::CurrentReport;
        }

        self.waiting_peers.push(requester);
        LivenessReply::NextReport
    }

    pub fn take_waiting_peers(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.waiting_peers)
    }
}
