//! Passes evidence that a peer is alive, such as a datagram or a reply, to the components that watch it.
//!
//! A peer that is alive but ignores our pings is *unreachable*, and is excluded from our failure detection.

use super::Node;
use crate::cluster::gossip::context::Effect;
use crate::model::{Destination, NodeId, Timestamp};

impl Node {
    /// Records an authenticated datagram from `id`.
    pub(super) fn record_datagram_from_host(&mut self, now: Timestamp, id: NodeId) {
        let suspected_by = self.roster.suspected_by(id);
        if let Some(host) = self.roster.get_mut(id) {
            host.last_heard = Some(now);
        }
        self.with_components(now, |components, cx, out| components.reachability.handle_datagram(cx, id, out));

        // Hearing a suspect overrides the suspicion on this host. If the suspicion was ours, it was a false alarm, so
        // we tolerate a longer silence from now on.
        if let Some(suspecting_host) = suspected_by {
            self.live_set.invalidate();
            if suspecting_host == self.components.local_host.id() {
                self.handle_refutation(now, id);
            }
        }

        self.with_components(now, |components, cx, out| components.suspicions.handle_datagram(cx, id, out));
        self.with_components(now, |components, cx, out| components.indirect_probes.handle_datagram(cx, id, out));
    }

    /// Handles a request to ping `target`. A requester that names itself tests its connectivity, for `peermon doctor`.
    ///
    /// Any other `target` cannot hear us. We check that path, and give the requester a current report to forward.
    pub(super) fn handle_ping_request(&mut self, now: Timestamp, requester: Destination, token: u32, target: NodeId) {
        if requester == Destination::Member(target) {
            self.with_components(now, |components, cx, out| {
                components.indirect_probes.ping_requester(cx, target, token, out)
            });
            return;
        }

        self.apply_effect(now, Effect::CheckOutboundReachability(target));
        if let Destination::Member(requester) = requester {
            self.with_components(now, |components, cx, out| {
                components.local_host.handle_liveness_request(cx, requester, out)
            });
        }
    }

    /// Restarts all silence timers after a process stall or clock jump.
    pub(super) fn reset_silence_timers(&mut self, now: Timestamp) {
        self.components.failure_detector.reset_silence_timers(now);
        self.components.indirect_probes.clear();
    }

    /// Doubles the silence timeout for `id` after it refuted our suspicion.
    pub(super) fn handle_refutation(&mut self, now: Timestamp, id: NodeId) {
        self.components.failure_detector.handle_refutation(now, id);
    }

    /// Marks `id` as unreachable if it was already ignoring our pings at `alive_at`.
    pub(super) fn record_host_alive(&mut self, now: Timestamp, id: NodeId, alive_at: Timestamp) {
        self.with_components(now, |components, cx, out| {
            components.reachability.record_peer_alive(cx, id, alive_at, out)
        });
    }

    /// Handles a report of `id` that came through another peer. In a small cluster, this may start pings to `id`.
    pub(super) fn record_relayed_report(&mut self, now: Timestamp, id: NodeId) {
        self.with_components(now, |components, cx, out| components.reachability.handle_relayed_report(cx, id, out));
    }

    /// Records that `id` has answered, and so is reachable.
    pub(super) fn record_reply(&mut self, id: NodeId) {
        if self.components.reachability.record_reply(id) {
            self.live_set.invalidate();
        }
    }

    /// Handles a new session of `id`. Its reachability is checked again, since it could not decrypt the earlier pings.
    pub(super) fn handle_session_change(&mut self, now: Timestamp, id: NodeId) {
        self.record_reply(id);
        if self.components.failure_detector.is_watching(id) {
            self.apply_effect(now, Effect::CheckReachability(id));
        }
    }
}
