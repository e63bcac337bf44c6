//! Keeps invented hosts from being listed or used as peers. `Node` calls it with any evidence that a new host exists.
//!
//! A host is *verified* once it answers a handshake, or members at two other addresses (*confirming peers*) *vouch* for
//! it. A member vouches by sending the host's records, or a hash which shows that it holds the same metadata.

use std::net::IpAddr;

use super::Node;
use crate::cluster::gossip::repair::digests::{is_in_buckets, is_in_digest};
use crate::model::{NodeId, Sender, Timestamp};

impl Node {
    /// The sender's address, if it is verified and may vouch for others.
    pub(super) fn confirming_peer_address(&self, sender: &Sender) -> Option<IpAddr> {
        let is_verified_sender =
            |id: &NodeId| self.roster.is_verified(*id) && self.roster.session_of(*id) == Some(sender.session);
        // A verified member in its current session vouches under its stored address. Any other sender vouches under its
        // source address, and only if it has recently answered there in this session.
        match sender.member.filter(is_verified_sender) {
            Some(id) => self.roster.socket_of(id).map(|address| address.ip()),
            None => self.components.address_validator.is_validated(sender).then(|| sender.address.ip().to_canonical()),
        }
    }

    /// Records that a member at `confirming_peer` reported `id`.
    pub(super) fn record_peer_confirmation(&mut self, now: Timestamp, id: NodeId, confirming_peer: Option<IpAddr>) {
        let Some(confirming_peer) = confirming_peer else { return };
        if !self.roster.is_new_confirming_peer(id, confirming_peer) {
            return;
        }

        // Except while this host is joining, each address has a quota of hosts that it may vouch for per minute. This
        // limits the hosts that a member can invent.
        let is_within_quota = self.with_components(now, |components, cx, _| {
            components.host_verifier.try_consume_confirmation_quota(cx, confirming_peer)
        });
        if is_within_quota && self.roster.add_peer_confirmation(id, confirming_peer) {
            self.handle_verified(id);
        }
    }

    pub(super) fn verify_by_handshake(&mut self, id: NodeId) {
        if self.roster.mark_verified(id) {
            self.handle_verified(id);
        }
    }

    /// Starts to use a host that has just been verified.
    ///
    /// Its session (its identity for encryption) may not be registered yet. Merging registers it only for a new
    /// metadata version, and a daemon that restarts within a second reuses its version.
    fn handle_verified(&mut self, id: NodeId) {
        self.register_member_session(id);
        self.components.host_verifier.remove_host(id);
        self.live_set.invalidate();
    }

    /// Handles a peer's reply that our *digest*, the hash of our whole table, matches its own. The peer thereby vouches
    /// for the hosts whose sessions we knew when we computed that digest.
    pub(super) fn confirm_hosts_in_digest(&mut self, now: Timestamp, sender: &Sender) {
        if let Some(compared_at) = self.components.host_verifier.take_digest_comparison(sender.session) {
            self.confirm_hosts_known_to_sender(now, sender, |_, first_seen| first_seen <= compared_at);
        }
    }

    /// Lets the sender vouch for the hosts in each *bucket* (a range of ids) whose hash matches ours.
    pub(super) fn confirm_hosts_in_equal_buckets(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        differing_buckets: &[usize],
    ) {
        self.confirm_hosts_known_to_sender(now, sender, |id, _| !is_in_buckets(id, differing_buckets));
    }

    fn confirm_hosts_known_to_sender(
        &mut self,
        now: Timestamp,
        sender: &Sender,
        is_known_to_sender: impl Fn(NodeId, Timestamp) -> bool,
    ) {
        let confirming_peer = self.confirming_peer_address(sender);
        if confirming_peer.is_none() || self.components.host_verifier.is_empty() {
            return;
        }

        // Digests omit suspected, departed and dead hosts, so a match says nothing about those.
        let cx = self.context(now);
        let mut hosts_known_to_sender = Vec::new();
        for id in self.components.host_verifier.unverified() {
            let Some(host) = self.roster.get(id) else { continue };
            if is_in_digest(&cx, id, host) && is_known_to_sender(id, host.session_first_seen()) {
                hosts_known_to_sender.push(id);
            }
        }

        for id in hosts_known_to_sender {
            self.record_peer_confirmation(now, id, confirming_peer);
        }
    }
}
