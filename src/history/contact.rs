//! Keeps the history from logging every peer as dead when only this host has lost its network. `sampling` asks here
//! before it records a failure. A *step* is one sample of the host table, taken every 5 s.

use std::time::Duration;

use super::{STARTUP_STEPS, STEP_DURATION};
use crate::facts::{Problem, Severity};
use crate::model::NodeId;

/// A peer that was heard this recently proves that this host's network works. A loss of the network takes longer than
/// this to make any host look down.
const RECENT_CONTACT: Duration = Duration::from_secs(1);

/// Steps for which the table may be out of date after a silence that was too short to count as isolation.
const STEPS_AFTER_SILENCE: u64 = 2;

/// This host's contact with its peers at the time of a sample.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    /// This host.
    pub local_id: NodeId,
    /// The time since any peer was heard.
    pub silence: Duration,
    /// Whether the daemon considers itself isolated.
    pub is_isolated: bool,
}

/// Decides whether the table's failures can be believed.
#[derive(Clone, Debug, Default)]
pub(super) struct ContactTracker {
    pub latest: Option<Contact>,
    /// The peers that were alive before this step.
    pub peer_count: usize,
    /// No failure is recorded before this step.
    pub trusted_from_step: u64,
    /// Whether this process has stalled since the previous step.
    pub has_stalled: bool,
}

impl ContactTracker {
    pub fn local_id(&self) -> Option<NodeId> {
        self.latest.map(|contact| contact.local_id)
    }

    /// Counts the peers. If there are several and none has been heard for a step, no failure is trusted until the table
    /// has had time to recover.
    pub fn start_step(&mut self, step: u64, live_hosts: impl Iterator<Item = NodeId>) {
        let Some(contact) = self.latest else { return };
        // Stop counting while isolated from several peers. The history drops them after a day, and a count of zero
        // would make the isolation seem over.
        if !contact.is_isolated || self.peer_count <= 1 {
            self.peer_count = live_hosts.filter(|id| *id != contact.local_id).count();
        }
        if self.contact_with_several_peers().is_some() && (contact.is_isolated || contact.silence >= STEP_DURATION) {
            self.trusted_from_step = step + if contact.is_isolated { STARTUP_STEPS } else { STEPS_AFTER_SILENCE };
        }
        if std::mem::take(&mut self.has_stalled) {
            self.trusted_from_step = self.trusted_from_step.max(step + STEPS_AFTER_SILENCE);
        }
    }

    /// With a single peer, silence is just as likely to be that peer's failure, and is reported as such.
    fn contact_with_several_peers(&self) -> Option<Contact> {
        if self.peer_count > 1 { self.latest } else { None }
    }

    /// Whether this host's isolation is reported instead of its peers' failures.
    pub fn blames_own_network(&self) -> bool {
        self.contact_with_several_peers().is_some_and(|contact| contact.is_isolated)
    }

    /// Whether a host that the table shows as down at `step` has failed. With several peers, one must have been heard
    /// just now, unless the host `was_down` at the previous step too.
    pub fn confirms_failure(&self, step: u64, was_down: bool) -> bool {
        step >= self.trusted_from_step
            && (was_down || self.contact_with_several_peers().is_none_or(|contact| contact.silence < RECENT_CONTACT))
    }

    /// The problem that replaces the failures of all peers, if `host` is this host and is isolated.
    pub fn problem_of(&self, host: NodeId) -> Option<Problem> {
        if !self.blames_own_network() || self.local_id() != Some(host) {
            return None;
        }

        let message =
            format!("lost contact with all {} peers; either its network or all of them are down", self.peer_count);
        Some(Problem { name: "isolated".to_owned(), severity: Severity::Warning, message })
    }
}
