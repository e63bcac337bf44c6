//! Decides when this host tells the others that a peer has crashed. `Node` calls it when a probe fails or a suspicion
//! arrives.
//!
//! Hosts form a ring, ordered by id, and each is *watched* by the next three. A watcher whose probes fail broadcasts a
//! *suspicion*, and is then its *accuser*. A live suspect *refutes* the suspicion with a newer report.
//!
//! Only a *neighbour* of the suspect is believed by all hosts, which limits false accusations. The neighbours are the
//! next six unsuspected hosts on the ring. If the suspect does not sign its records, every host counts as one.

use super::Node;
use crate::cluster::gossip::context::Effect;
use crate::cluster::gossip::failure::heartbeat::NeighbourProbe;
use crate::cluster::gossip::validate::signatures::{
    is_eligible_accuser, is_signing_successor, should_reissue_suspicion,
};
use crate::model::{Age, Aged, Destination, Message, NodeId, Record, Timestamp};

impl Node {
    /// Raises a suspicion of `id`, unless this host or a neighbour of `id` already suspects it.
    pub(super) fn raise_suspicion(&mut self, now: Timestamp, id: NodeId) {
        let accuser = self.roster.suspected_by(id);
        if !accuser.is_some_and(|accuser| self.is_local_or_neighbour(now, id, accuser)) {
            self.broadcast_suspicion(now, id);
        }
    }

    /// Whether `accuser` is this host or a neighbour of `suspect`.
    fn is_local_or_neighbour(&self, now: Timestamp, suspect: NodeId, accuser: NodeId) -> bool {
        let cx = self.context(now);
        accuser == cx.local_id || is_eligible_accuser(&cx, suspect, accuser)
    }

    /// Stores a new suspicion of `id`, and sends it to the suspect and to all other hosts. An isolated host raises none.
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

    /// Handles another host's suspicion of `id`, once it is stored.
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

    /// Whether this host can verify a suspicion of `id` directly.
    pub(super) fn can_verify_suspicion(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.with_components(now, |components, cx, _| components.suspicions.can_verify_suspicion(cx, id))
    }

    /// Checks a doubtful suspicion, which comes from a non-neighbour or may be a replay. If we watch `id`, probes it
    /// and returns true. If its heartbeat is already overdue, we suspect it at once.
    pub(super) fn probe_if_watched_neighbour(&mut self, now: Timestamp, id: NodeId) -> bool {
        let probe = self
            .with_components(now, |components, cx, _| components.failure_detector.probe_suspected_neighbour(cx, id));
        match probe {
            NeighbourProbe::Overdue => self.raise_suspicion(now, id),
            NeighbourProbe::Probing => {}
            NeighbourProbe::NotNeighbour => return false,
        }
        true
    }

    /// Makes room for a received suspicion of `id`, because only one per host is stored. Drops the stored one if its
    /// accuser is neither this host nor a neighbour of `id`.
    pub(super) fn drop_non_neighbour_suspicion(&mut self, now: Timestamp, id: NodeId) {
        let Some(accuser) = self.roster.suspected_by(id) else { return };
        if !self.is_local_or_neighbour(now, id, accuser)
            && let Some(host) = self.roster.get_mut(id)
        {
            host.suspicion = None;
        }
    }

    /// Forgets that we heard `id` after an unrefuted suspicion was raised, so that the suspicion applies on this host
    /// too. This is called once the suspect has fallen silent again.
    pub(super) fn rewind_last_heard_to_suspicion(&mut self, id: NodeId) {
        let Some(host) = self.roster.get_mut(id).filter(|host| host.has_unrefuted_suspicion()) else { return };
        let raised_at = host.suspicion.as_ref().map(|stored| stored.created_at);
        if host.last_heard > raised_at {
            host.last_heard = raised_at;
            self.live_set.invalidate();
        }
    }

    /// Handles a newer record of a host that may be suspected. A refutation is forwarded to the hosts that wait for it.
    ///
    /// Peers reject a suspicion that is over four reports behind, as a possible replay. If delayed reports put an
    /// unrefuted suspicion that far behind, a neighbour may raise it again.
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

    /// Raises `accuser`'s suspicions again in our own name, after its signing key has changed, as in a restart. A host
    /// that missed one of them would reject the old signature as forged.
    ///
    /// Only a *signing successor* does this: a neighbour of the suspect, if both sign their records. A suspicion that
    /// has not taken effect yet (its *grace period*) is renewed only if `accuser` is a signing successor too. A dead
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
