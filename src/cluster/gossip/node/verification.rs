//! Marks hosts as verified after a handshake or corroboration.

use std::net::IpAddr;

use super::Node;
use crate::cluster::gossip::repair::digests::is_in;
use crate::model::{NodeId, Sender, Timestamp};

impl Node {
    /// The sender's address, if it is verified and may vouch for others.
    pub(super) fn voucher_of(&self, sender: &Sender) -> Option<IpAddr> {
        let is_itself = |id: &NodeId| self.roster.is_proven(*id) && self.roster.session_of(*id) == Some(sender.session);
        match sender.member.filter(is_itself) {
            Some(id) => self.roster.socket_of(id).map(|address| address.ip()),
            None => self.parts.validator.has_answered(sender).then(|| sender.address.ip().to_canonical()),
        }
    }

    /// Records that a member at `voucher` reported `id`.
    pub(super) fn vouch(&mut self, now: Timestamp, id: NodeId, voucher: Option<IpAddr>) {
        let Some(voucher) = voucher.filter(|voucher| self.roster.is_news_from(id, *voucher)) else { return };
        if self.run(now, |parts, cx, _| parts.corroboration.may_vouch(cx, voucher)) && self.roster.vouch(id, voucher) {
            self.mark_verified(id);
        }
    }

    /// Marks `id` as verified by a handshake.
    pub(super) fn prove(&mut self, id: NodeId) {
        if self.roster.prove(id) {
            self.mark_verified(id);
        }
    }

    fn mark_verified(&mut self, id: NodeId) {
        self.parts.corroboration.forget(id);
        self.live_set.invalidate();
    }

    /// Treats a matching digest as vouching for every card that it covered.
    pub(super) fn vouches_for_all(&mut self, now: Timestamp, sender: &Sender) {
        if let Some(asked) = self.parts.corroboration.take_comparison(sender.session) {
            self.vouches_for(now, sender, |_, came| came <= asked);
        }
    }

    /// Treats matching buckets as vouching for their cards.
    pub(super) fn vouches_for_all_but(&mut self, now: Timestamp, sender: &Sender, different: &[usize]) {
        self.vouches_for(now, sender, |id, _| !is_in(id, different));
    }

    fn vouches_for(&mut self, now: Timestamp, sender: &Sender, is_meant: impl Fn(NodeId, Timestamp) -> bool) {
        let voucher = self.voucher_of(sender).filter(|_| !self.parts.corroboration.is_quiet());
        if voucher.is_some() {
            let life = |id: NodeId| self.roster.get(id).map(|host| host.session_seen());
            let unproven = self.parts.corroboration.unproven();
            let meant: Vec<NodeId> = unproven.filter(|id| life(*id).is_some_and(|came| is_meant(*id, came))).collect();
            meant.into_iter().for_each(|id| self.vouch(now, id, voucher));
        }
    }
}
