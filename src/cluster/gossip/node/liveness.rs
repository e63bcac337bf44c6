//! Raises, renews and drops suspicions, and passes signs of life to the failure detection components. The rest of
//! `Node` calls these methods when a datagram arrives or a component returns an effect.
//!
//! Hosts form a ring, ordered by id, and each is *watched* by its three successors. A watcher whose probes fail
//! broadcasts a *suspicion*, which a live suspect *refutes* with a newer report. Only one suspicion per host is stored.
//!
//! All hosts accept a suspicion from an *eligible* accuser: one of the suspect's six closest unsuspected successors, or
//! any host if the suspect does not sign its records. A *signing successor* is one of those six, if both it and the
//! suspect sign. A *non-neighbour* suspicion, from an ineligible accuser, is used only by hosts that can probe the
//! suspect. A *stale* suspicion (for example, over four reports behind) may be a replay and is dropped on receipt.

use super::Node;
use crate::cluster::gossip::context::Effect;
use crate::cluster::gossip::failure::heartbeat::NeighbourProbe;
use crate::cluster::gossip::validate::signatures::{
    is_eligible_accuser, is_signing_successor, should_reissue_suspicion,
};
use crate::model::{Age, Aged, Destination, Inquiry, Message, NodeId, Record, Timestamp};

impl Node {
    /// Raises a suspicion after a failed probe, unless `id` is already suspected by this host, or by one whose
    /// suspicions all hosts accept.
    pub(super) fn raise_suspicion(&mut self, now: Timestamp, id: NodeId) {
        let cx = self.context(now);
        if !self.roster.suspected_by(id).is_some_and(|suspecting_host| {
            suspecting_host == cx.local_id || is_eligible_accuser(&cx, id, suspecting_host)
        }) {
            self.broadcast_suspicion(now, id);
        }
    }

    /// Sends a suspicion to `id`, then broadcasts it.
    fn broadcast_suspicion(&mut self, now: Timestamp, id: NodeId) {
        let Some(host) = self.roster.get(id) else { return };
        if self.components.discovery.is_isolated() {
            return;
        }

        let record = Record::Suspicion(self.components.local_host.build_suspicion(id, host.version()));
        self.roster.merge(now, now, record.clone());
        self.live_set.invalidate();

        let records = vec![Aged { age: Age::default(), value: record.clone() }];
        self.send(now, Destination::Member(id), Message::Bundle { records });
        self.with_components(now, |components, cx, _| components.suspicions.record_local_suspicion(cx, id));
        self.with_broadcast_context(now, |relay, cx, fanout| relay.send_urgent_to_relays(cx, &record, fanout));
    }

    /// Whether this host can verify a suspicion of `id` directly.
    pub(super) fn can_verify_suspicion(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.with_components(now, |components, cx, _| components.suspicions.can_verify_suspicion(cx, id))
    }

    /// Handles a stale or non-neighbour suspicion. If we watch `id`, probes it, suspects it immediately if its
    /// heartbeat is overdue, and returns true.
    pub(super) fn probe_if_watched_neighbour(&mut self, now: Timestamp, id: NodeId) -> bool {
        match self
            .with_components(now, |components, cx, _| components.failure_detector.probe_suspected_neighbour(cx, id))
        {
            NeighbourProbe::Overdue => self.raise_suspicion(now, id),
            NeighbourProbe::Probing => {}
            NeighbourProbe::NotNeighbour => return false,
        }
        true
    }

    /// Drops the stored suspicion of `id` if it is another host's non-neighbour suspicion, to make room for a received
    /// one.
    pub(super) fn drop_non_neighbour_suspicion(&mut self, now: Timestamp, id: NodeId) {
        let suspecting_host =
            self.roster.suspected_by(id).filter(|suspecting_host| *suspecting_host != self.components.local_host.id());
        if suspecting_host.is_some_and(|suspecting_host| !is_eligible_accuser(&self.context(now), id, suspecting_host))
            && let Some(host) = self.roster.get_mut(id)
        {
            host.suspicion = None;
        }
    }

    /// Lets an unrefuted suspicion of `id` take effect again. Hearing a suspect overrides the suspicion on this host,
    /// so this moves `last_heard` back to when it was raised. It is called once the suspect has fallen silent.
    pub(super) fn rewind_last_heard_to_suspicion(&mut self, id: NodeId) {
        let Some(host) = self.roster.get_mut(id).filter(|host| host.has_unrefuted_suspicion()) else { return };
        let raised_at = host.suspicion.as_ref().map(|stored| stored.created_at);
        if host.last_heard > raised_at {
            host.last_heard = raised_at;
            self.live_set.invalidate();
        }
    }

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

    /// Handles a request to probe `suspect` for a watcher. If `silence` is zero, it is instead a notice that `suspect`
    /// cannot hear us: we check that path, and give the requester a current report to forward. A requester that names
    /// itself only wants a ping, for `peermon doctor`.
    pub(super) fn handle_probe_request(&mut self, now: Timestamp, requester: Destination, probe_request: Inquiry) {
        let is_one_way_link_notice =
            probe_request.silence == Age::default() && requester != Destination::Member(probe_request.suspect);
        if is_one_way_link_notice {
            self.apply_effect(now, Effect::CheckOutboundReachability(probe_request.suspect));
            if let Destination::Member(requester) = requester {
                self.with_components(now, |components, cx, out| {
                    components.local_host.handle_liveness_request(cx, requester, out)
                });
            }
        } else {
            self.with_components(now, |components, cx, out| {
                components.indirect_probes.handle_probe_request(cx, requester, probe_request, out)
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

    /// Handles a received suspicion of `id`.
    pub(super) fn handle_received_suspicion(&mut self, now: Timestamp, id: NodeId) {
        self.with_components(now, |components, cx, out| {
            components.suspicions.handle_suspicion(cx, id, out);
            // Check reachability now, so that the watchers of an unreachable host do not each raise a suspicion in
            // turn.
            if components.failure_detector.is_watching(id)
                && cx.roster.active_suspicion(id).is_some()
                && !components.reachability.is_unresponsive(id)
            {
                out.push(Effect::CheckReachability(id));
            }
        });
    }

    /// Handles a newer record of a possibly suspected host. If the record does not refute the suspicion but makes it
    /// stale, a close successor raises it again. If it refutes it, it is forwarded to the hosts that are waiting for
    /// it.
    pub(super) fn reassess_suspicion(&mut self, now: Timestamp, id: NodeId) {
        if should_reissue_suspicion(&self.context(now), id)
            && self.components.suspicions.allow_stale_suspicion_renewal(now)
        {
            self.broadcast_suspicion(now, id);
        }
        self.with_components(now, |components, cx, out| {
            components.suspicions.handle_new_record(cx, id, out);
            components.indirect_probes.forward_report_to_requesters(cx, id, out);
        });
    }

    /// Records that `id` was alive at `alive_at`.
    pub(super) fn record_host_alive(&mut self, now: Timestamp, id: NodeId, alive_at: Timestamp) {
        self.with_components(now, |components, cx, out| {
            components.reachability.record_peer_alive(cx, id, alive_at, out)
        });
    }

    /// Records that a report of `id` arrived indirectly.
    pub(super) fn record_relayed_report(&mut self, now: Timestamp, id: NodeId) {
        self.with_components(now, |components, cx, out| components.reachability.handle_relayed_report(cx, id, out));
    }

    /// Records a response from `id`.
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

    /// Raises `accuser`'s suspicions again after its session has changed, if this host is a signing successor of the
    /// suspect.
    ///
    /// `accuser` signed them with the key of its previous session, so a host that missed one would reject it as forged.
    /// A suspicion that has taken effect is renewed for any accuser. One that is still in its *grace period*, in which
    /// the suspect stays available and can refute it, is renewed only if `accuser` is a signing successor too. A dead
    /// host needs no suspicion.
    pub(super) fn renew_suspicions_by(&mut self, now: Timestamp, accuser: NodeId) {
        let cx = self.context(now);
        let mut suspects = Vec::new();
        for (id, host) in self.roster.iter() {
            if self.roster.suspected_by(id) != Some(accuser) || !is_signing_successor(&cx, id, cx.local_id) {
                continue;
            }

            let is_in_grace_period = cx.state_of(id, host).is_available();
            if cx.is_suspect(id) || is_in_grace_period && is_signing_successor(&cx, id, accuser) {
                suspects.push(id);
            }
        }

        for id in suspects {
            if self.components.suspicions.allow_stale_suspicion_renewal(now) {
                self.broadcast_suspicion(now, id);
            }
        }
    }
}
