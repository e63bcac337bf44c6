//! Marks hosts as verified after a handshake or corroboration.

use std::net::IpAddr;

use super::Node;
use crate::cluster::gossip::repair::digests::is_in_buckets;
use crate::model::{NodeId, Sender, Timestamp};

impl Node {
    /// The sender's address, if it is verified and may vouch for others.
    pub(super) fn confirming_peer_address(&self, sender: &Sender) -> Option<IpAddr> {
        let is_verified_sender =
            |id: &NodeId| self.roster.is_verified(*id) && self.roster.session_of(*id) == Some(sender.session);
        match sender.member.filter(is_verified_sender) {
            Some(id) => self.roster.socket_of(id).map(|address| address.ip()),
            None => self.components.validator.is_validated(sender).then(|| sender.address.ip().to_canonical()),
        }
    }

    /// Records that a member at `voucher` reported `id`.
    pub(super) fn record_peer_confirmation(&mut self, now: Timestamp, id: NodeId, voucher: Option<IpAddr>) {
        let Some(voucher) = voucher.filter(|voucher| self.roster.is_new_confirming_peer(id, *voucher)) else { return };
        if self.with_components(now, |components, cx, _| components.corroboration.try_consume_vouch_quota(cx, voucher))
            && self.roster.add_peer_confirmation(id, voucher)
        {
            self.mark_verified(id);
        }
    }

    /// Marks `id` as verified by a handshake.
    pub(super) fn verify_by_handshake(&mut self, id: NodeId) {
        if self.roster.mark_verified(id) {
            self.mark_verified(id);
        }
    }

    fn mark_verified(&mut self, id: NodeId) {
        self.components.corroboration.remove_host(id);
        self.live_set.invalidate();
    }

    /// Treats a matching digest as vouching for every metadata record that it covered.
    pub(super) fn confirm_hosts_in_digest(&mut self, now: Timestamp, sender: &Sender) {
        if let Some(compared_at) = self.components.corroboration.take_digest_comparison(sender.session) {
            self.confirm_covered_hosts(now, sender, |_, first_seen| first_seen <= compared_at);
        }
    }

    /// Treats matching buckets as vouching for their metadata records.
    pub(super) fn confirm_hosts_in_equal_buckets(&mut self, now: Timestamp, sender: &Sender, differing: &[usize]) {
        self.confirm_covered_hosts(now, sender, |id, _| !is_in_buckets(id, differing));
    }

    fn confirm_covered_hosts(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        is_covered: impl Fn(NodeId, Timestamp) -> bool,
    ) {
        let voucher = self.confirming_peer_address(sender).filter(|_| !self.components.corroboration.is_empty());
        if voucher.is_some() {
            let session_first_seen = |id: NodeId| self.roster.get(id).map(|host| host.session_first_seen());
            let unverified = self.components.corroboration.unverified();
            let covered_hosts: Vec<NodeId> = unverified
                .filter(|id| session_first_seen(*id).is_some_and(|first_seen| is_covered(*id, first_seen)))
                .collect();
            covered_hosts.into_iter().for_each(|id| self.record_peer_confirmation(now, id, voucher));
        }
    }
}
