//! Connects the failure detection components to the table and the broadcast.

use super::Node;
use crate::cluster::gossip::context::Effect;
use crate::cluster::gossip::validate::signatures::{counts_for_all, is_to_renew};
use crate::model::{Age, Aged, Destination, Inquiry, Message, NodeId, Record, Timestamp};

impl Node {
    /// Raises a suspicion after a failed probe, unless one that all hosts accept already exists.
    pub(super) fn suspect(&mut self, now: Timestamp, id: NodeId) {
        let cx = self.context(now);
        if !self.roster.suspected_by(id).is_some_and(|by| by == cx.me || counts_for_all(&cx, id, by)) {
            self.accuse(now, id);
        }
    }

    /// Sends a suspicion to `id`, then broadcasts it.
    fn accuse(&mut self, now: Timestamp, id: NodeId) {
        let Some(host) = self.roster.get(id).filter(|_| !self.parts.join.is_isolated()) else { return };
        let record = Record::Suspicion(self.parts.own.accuse(id, host.version()));
        self.roster.merge(now, now, record.clone());
        self.live_set.invalidate();
        let told = vec![Aged { age: Age::default(), value: record.clone() }];
        self.send(now, Destination::Member(id), Message::Bundle { records: told });
        self.run(now, |parts, cx, _| parts.suspicions.note_accusation(cx, id));
        self.fan_out(now, |relay, cx, by| relay.hand_over_urgent(cx, &record, by));
    }

    /// Whether this host can verify a suspicion of `id` directly.
    pub(super) fn can_verify(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.run(now, |parts, cx, _| parts.suspicions.can_verify(cx, id))
    }

    /// Handles a stale or non-neighbour suspicion. If we watch `id`, probes it, suspects it immediately if its
    /// heartbeat is overdue, and returns true.
    pub(super) fn watches_for(&mut self, now: Timestamp, id: NodeId) -> bool {
        match self.run(now, |parts, cx, _| parts.detector.hear_of_silence(cx, id)) {
            Some(true) => self.suspect(now, id),
            Some(false) => {}
            None => return false,
        }
        true
    }

    /// Drops a stored non-neighbour suspicion to make room for a new one.
    pub(super) fn drop_non_neighbour_suspicion(&mut self, now: Timestamp, id: NodeId) {
        let by = self.roster.suspected_by(id).filter(|by| *by != self.parts.own.id());
        if by.is_some_and(|by| !counts_for_all(&self.context(now), id, by))
            && let Some(host) = self.roster.get_mut(id)
        {
            host.suspicion = None;
        }
    }

    /// Discards contact made since the suspicion, so that the suspect must be heard again.
    pub(super) fn expire_contact(&mut self, id: NodeId) {
        let Some(host) = self.roster.get_mut(id).filter(|host| host.is_accused()) else { return };
        let raised = host.suspicion.as_ref().map(|held| held.made);
        if host.heard > raised {
            host.heard = raised;
            self.live_set.invalidate();
        }
    }

    /// Records an authenticated datagram from `id`.
    pub(super) fn heard_from(&mut self, now: Timestamp, id: NodeId) {
        let suspected_by = self.roster.suspected_by(id);
        if let Some(host) = self.roster.get_mut(id) {
            host.heard = Some(now);
        }
        self.run(now, |parts, cx, out| parts.reach.spoke(cx, id, out));
        if let Some(by) = suspected_by {
            self.live_set.invalidate();
            if by == self.parts.own.id() {
                self.was_refuted(now, id);
            }
        }
        self.run(now, |parts, cx, out| parts.suspicions.heard(cx, id, out));
        self.run(now, |parts, cx, out| parts.indirect_probes.heard(cx, id, out));
    }

    /// Handles an indirect probe request, or a notice that another host cannot hear us.
    pub(super) fn take_inquiry(&mut self, now: Timestamp, asker: Destination, inquiry: Inquiry) {
        let is_deaf = inquiry.silence == Age::default() && asker != Destination::Member(inquiry.suspect);
        if is_deaf {
            self.apply(now, Effect::NotHeardBy(inquiry.suspect));
            if let Destination::Member(asker) = asker {
                self.run(now, |parts, cx, out| parts.own.show_life(cx, asker, out));
            }
        } else {
            self.run(now, |parts, cx, out| parts.indirect_probes.take(cx, asker, inquiry, out));
        }
    }

    /// Restarts all silence timers after a process stall or clock jump.
    pub(super) fn forget_silences(&mut self, now: Timestamp) {
        self.parts.detector.forget_silences(now);
        self.parts.indirect_probes.forget();
    }

    /// Doubles the silence timeout for `id` after it refuted our suspicion.
    pub(super) fn was_refuted(&mut self, now: Timestamp, id: NodeId) {
        self.parts.detector.was_refuted(now, id);
    }

    /// Handles a received suspicion of `id`.
    pub(super) fn check_suspicion(&mut self, now: Timestamp, id: NodeId) {
        self.run(now, |parts, cx, out| {
            parts.suspicions.check(cx, id, out);
            // Check reachability now, so that the watchers of an unreachable host do not each raise a suspicion in
            // turn.
            if parts.detector.watches(id) && cx.roster.active_suspicion(id).is_some() && !parts.reach.is_silent(id) {
                out.push(Effect::CheckReachability(id));
            }
        });
    }

    /// Reassesses a suspicion after a newer record of `id`, which may refute or predate it.
    pub(super) fn review_suspicion(&mut self, now: Timestamp, id: NodeId) {
        if is_to_renew(&self.context(now), id) && self.parts.suspicions.may_renew(now) {
            self.accuse(now, id);
        }
        self.run(now, |parts, cx, out| {
            parts.suspicions.news_came(cx, id, out);
            parts.indirect_probes.news_came(cx, id, out);
        });
    }

    /// Records that `id` was alive at `made`.
    pub(super) fn note_life(&mut self, now: Timestamp, id: NodeId, made: Timestamp) {
        self.run(now, |parts, cx, out| parts.reach.lives(cx, id, made, out));
    }

    /// Records that a report of `id` arrived indirectly.
    pub(super) fn note_indirect_report(&mut self, now: Timestamp, id: NodeId) {
        self.run(now, |parts, cx, out| parts.reach.heard_indirectly(cx, id, out));
    }

    /// Records a response from `id`.
    pub(super) fn note_answer(&mut self, id: NodeId) {
        if self.parts.reach.answered(id) {
            self.live_set.invalidate();
        }
    }

    /// Resets reachability after a session change, since `id` could not decrypt the earlier pings.
    pub(super) fn note_session(&mut self, now: Timestamp, id: NodeId) {
        self.note_answer(id);
        if self.parts.detector.watches(id) {
            self.apply(now, Effect::CheckReachability(id));
        }
    }
}
