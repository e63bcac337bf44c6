//! Fetches the list of hosts when this host joins a network. `Node` calls it on each tick and for peers' replies.
//!
//! When an unknown peer answers our *hello* (a handshake request), we send it our metadata and a *digest*, the hash of
//! all metadata that we hold. If its digest differs, it returns the hashes of 64 id ranges (*buckets*), and we request
//! those that differ. This *initial sync* repeats until peers have nothing new. We then broadcast our metadata.

use std::net::SocketAddr;

use crate::model::{Destination, HostState, Message, NodeId, RecordKind, Sender, SessionId, Timestamp};

use super::Node;
use crate::cluster::gossip::context::Effect;
use crate::cluster::gossip::join::initial_sync::SyncRoundAction;
use crate::cluster::gossip::repair::digests::{
    SMALL_RESPONSE_RECORDS_MAX, buckets_with_new_records, differing_buckets, needs_full_resync, table_digest,
};
use crate::cluster::gossip::{Event, NodeOutput};

impl Node {
    pub(super) fn tick_cluster_join(&mut self, now: Timestamp) {
        // Count a live peer as heard if no member has been heard yet. During a join, all of a peer's datagrams may
        // arrive before it becomes a member, and so go unrecorded.
        if self.components.discovery.last_heard().is_none()
            && let Some(peer) = self.live_set.live_ids.iter().copied().find(|id| *id != self.id())
        {
            self.record_datagram_from_member(now, peer);
        }

        self.with_components(now, |components, cx, out| {
            let has_become_isolated = components.discovery.detect_isolation(cx, out);
            // Advertise that we are unavailable only if we once had peers. No peer lists a host that has never joined,
            // so this would only delay its first join.
            if has_become_isolated && components.discovery.last_heard().is_some() {
                components.local_host.set_advertises_isolation(true, out);
            } else if components.discovery.is_last_host && !components.discovery.is_isolated() {
                components.local_host.set_advertises_isolation(false, out);
            }

            components.initial_sync.send_delayed_requests(cx.now, out);
            components.discovery.tick(cx, &mut components.rng, &components.reconnector, out);
        });

        match self.with_components(now, |components, cx, _| components.initial_sync.start_round_if_due(cx)) {
            // First correct our version numbers, if they came from a clock far ahead of the peers'.
            Some(SyncRoundAction::CompareDigests) => {
                self.with_components(now, |components, cx, out| {
                    components.local_host.align_incarnation_with_peers(cx, out)
                });
                self.with_components(now, |components, cx, out| {
                    for (to, request) in components.host_verifier.build_verification_requests(cx, &mut components.rng) {
                        components.initial_sync.schedule_request(cx, to, request, out);
                    }
                    components.initial_sync.send_digests(cx, &mut components.rng, out);
                });
            }
            Some(SyncRoundAction::End) => self.end_initial_sync(now),
            None => {}
        }
    }

    /// Records contact with a member, and resyncs if that ends isolation.
    pub(super) fn record_datagram_from_member(&mut self, now: Timestamp, member: NodeId) {
        if self.advertises_isolation() {
            self.with_components(now, |components, _, out| components.local_host.end_isolation(member, out));
        }
        if self.components.discovery.record_datagram_from_member(now) {
            self.out.push(NodeOutput::Event(Event::Reconnected));
            self.components.initial_sync.start(now);
        }
    }

    /// Whether `member` has left, and no other verified peer is available.
    pub(super) fn was_last_to_leave(&self, now: Timestamp, member: NodeId) -> bool {
        if !self.roster.get(member).is_some_and(|host| host.has_left()) {
            return false;
        }
        let cx = self.context(now);
        let mut peers = self.roster.iter().filter(|(id, host)| *id != cx.local_id && host.is_verified());
        !peers.any(|(id, host)| cx.state_of(id, host).is_available())
    }

    /// Compares a peer's bucket hashes and requests the metadata records that differ.
    pub(super) fn handle_bucket_hashes(&mut self, now: Timestamp, sender: &Sender, hashes: &[u32]) {
        let differing_bucket_indices = differing_buckets(&self.context(now), hashes);
        // An equal bucket shows that the peer knows the same hosts, so it vouches for them. A bucket that differs only
        // by our unverified hosts has nothing to fetch.
        self.confirm_hosts_in_equal_buckets(now, sender, &differing_bucket_indices);
        let differing_bucket_indices = buckets_with_new_records(&self.context(now), hashes, differing_bucket_indices);
        if differing_bucket_indices.is_empty() {
            return self.record_matching_digest(now);
        }

        if needs_full_resync(&differing_bucket_indices) {
            self.components.initial_sync.start(now);
        }

        let responder = self.context(now).reply_destination(sender);
        // Make routine comparisons skip this peer for a while, in case it has nothing new. `record_sync_response`
        // undoes that if it sends new metadata.
        if let Some(id) = sender.member {
            self.with_components(now, |components, cx, _| components.digest_sync.back_off(cx, id));
        }

        let unrequested_buckets = self.components.initial_sync.filter_unrequested_buckets(differing_bucket_indices);
        let requests = self.components.digest_sync.build_requests(&self.context(now), &unrequested_buckets);
        self.with_components(now, |components, cx, out| {
            components.initial_sync.distribute_requests(cx, &mut components.rng, responder, requests, out)
        });
    }

    /// Handles the number of new metadata records in a peer's response. Three or more suggest that more are missing, so
    /// the next round of an initial sync comes sooner. Any new record restarts the count of matching digests, and lets
    /// routine comparisons use this peer again.
    pub(super) fn record_sync_response(&mut self, now: Timestamp, sender: &Sender, new_metadata_count: usize) {
        if new_metadata_count >= SMALL_RESPONSE_RECORDS_MAX / 2 {
            self.components.initial_sync.expedite_next_round(now);
        }
        if new_metadata_count > 0 {
            self.components.initial_sync.reset_matching_digests();
            if let Some(id) = sender.member {
                self.components.digest_sync.reset_backoff(id);
            }
        }
    }

    /// Records that a peer has no metadata record that we lack. Enough such matches end the initial sync.
    pub(super) fn record_matching_digest(&mut self, now: Timestamp) {
        if !self.components.initial_sync.is_joining() {
            return;
        }
        // Refresh before counting the peers. On a LAN, agreement follows the first metadata records within a
        // millisecond.
        self.refresh_live_set(now);
        if self.components.initial_sync.record_matching_digest(self.live_set.live_ids.len().saturating_sub(1)) {
            self.end_initial_sync(now);
        }
    }

    fn end_initial_sync(&mut self, now: Timestamp) {
        self.components.initial_sync.finish(now);
        self.refresh_live_set(now);
        self.apply_effect(now, Effect::BroadcastLocalRecord(RecordKind::Card));
    }

    /// Handles the response to our hello.
    pub(super) fn handle_hello_reply(&mut self, now: Timestamp, address: SocketAddr, session: SessionId) {
        self.components.discovery.record_hello_reply(address);

        let cx = self.context(now);
        let is_alive = |id: &NodeId| {
            let state = cx.roster.get(*id).map(|host| cx.state_of(*id, host));
            state.is_some_and(|state| !matches!(state, HostState::Left | HostState::Dead))
        };
        let mut hosts_at_address = cx.other_hosts_at(address, cx.local_id);
        let known_host = hosts_at_address.find(|id| cx.roster.session_of(*id) == Some(session) && is_alive(id));
        drop(hosts_at_address);

        // A live host that we know under this session needs no sync, unless we are isolated.
        if let Some(id) = known_host {
            self.record_datagram_from_host(now, id);
            self.record_reply(id);
            if !self.components.discovery.is_isolated() {
                return;
            }
        }
        self.components.discovery.suppress_hellos(now, address);

        // The peer is unknown, has restarted, or may hold a wrong metadata record for us. Send our metadata and compare
        // digests. `CardHash` carries the digest, and `confirm` asks for a reply even if it matches.
        let to = Destination::Stranger { address, session };
        self.with_components(now, |components, cx, out| {
            components.initial_sync.schedule_request(
                cx,
                to,
                Message::CardHash { hash: table_digest(cx), confirm: true },
                out,
            );
        });
    }
}
