//! Lets a joining host quickly fetch the metadata of all other hosts (anti-entropy; Demers et al., PODC 1987).
//! `node::joining` runs this *initial sync* in *rounds*, and handles the replies.
//!
//! In each round, the host sends three peers a *digest*, which is a hash of all its metadata records. It then requests
//! the id ranges (*buckets*) that differ. A peer *agrees* if it has nothing new for us. The sync ends after three
//! agreements in a row (fewer with fewer peers), or when the rounds run out. `repair::digests` then continues at a
//! lower rate.
//!
//! A *group* is the hosts that share an id prefix. Requests preferably go to *contacts*: the few verified peers in each
//! group that we have heard directly.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::model::{Destination, Message, NodeId, SeededRng, Timestamp};

use crate::cluster::gossip::broadcast::relay::RecordRef;
use crate::cluster::gossip::contacts;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::repair::digests::table_digest;

const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// Time to the next round after a response with many new metadata records.
const FAST_ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of rounds, excluding those that brought many metadata records.
const ROUNDS_MAX: u8 = 20;

/// Peers per round, and the consecutive agreements that end the sync.
const PEERS_PER_ROUND: usize = 3;
const MATCHING_DIGESTS_REQUIRED: u8 = 3;

/// The most metadata requests that are all sent to one peer.
const UNDISTRIBUTED_REQUESTS_MAX: usize = 3;

/// Delay between our metadata and the request that follows it. A request that overtook the metadata would get only the
/// small response allowed for non-members.
const REQUEST_DELAY: Duration = Duration::from_millis(5);

/// Maximum delayed requests, enough for one round.
const DELAYED_REQUESTS_MAX: usize = 256;

/// Maximum recently discovered hosts kept as candidates for the next round.
const DISCOVERED_HOSTS_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(crate) struct InitialSync {
    /// `None` once the table has converged.
    progress: Option<SyncProgress>,
    /// When the last sync ended.
    ended_at: Timestamp,
    discovered_hosts: Vec<NodeId>,
    /// Peers that were sent our metadata. A new round empties the set, unless the previous one brought many records.
    peers_with_our_metadata: BTreeSet<NodeId>,
    /// Requests delayed by [`REQUEST_DELAY`].
    delayed_requests: VecDeque<(Timestamp, Destination, Message)>,
}

#[derive(Clone, Copy, Debug)]
struct SyncProgress {
    rounds_left: u8,
    matching_digest_count: u8,
    next_round_at: Timestamp,
    /// Bitmap of the buckets requested in this round.
    requested_buckets: u64,
    /// Whether this round brought many metadata records.
    is_round_expedited: bool,
}

/// What to do when a round is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncRoundAction {
    /// Compare digests with a few peers.
    CompareDigests,
    /// Stop, because the round limit is reached.
    End,
}

impl SyncProgress {
    fn new(now: Timestamp) -> Self {
        Self {
            rounds_left: ROUNDS_MAX,
            matching_digest_count: 0,
            next_round_at: now,
            requested_buckets: 0,
            is_round_expedited: false,
        }
    }
}

impl InitialSync {
    pub fn new(now: Timestamp) -> Self {
        Self {
            progress: Some(SyncProgress::new(now)),
            ended_at: now,
            discovered_hosts: Vec::new(),
            peers_with_our_metadata: BTreeSet::new(),
            delayed_requests: VecDeque::new(),
        }
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        let next_request_at = self.delayed_requests.front().map(|(deadline, ..)| *deadline);
        self.progress.map(|progress| progress.next_round_at).into_iter().chain(next_request_at).min()
    }

    pub fn is_joining(&self) -> bool {
        self.progress.is_some()
    }

    /// Starts a sync unless one is running.
    pub fn start(&mut self, now: Timestamp) {
        self.progress.get_or_insert(SyncProgress::new(now));
    }

    pub fn finish(&mut self, now: Timestamp) {
        self.progress = None;
        self.ended_at = now;
        self.discovered_hosts.clear();
        self.peers_with_our_metadata.clear();
    }

    /// Whether this host may skip a metadata record that its owner has asked it to forward to this host's group.
    /// When a whole cluster starts, the group's members fetch such records in their own syncs. A member that has not
    /// will request the record on the owner's next report.
    ///
    /// That applies if we first saw the owner's session (one run of its daemon) before our sync ended, and the record
    /// already existed then.
    pub fn arrived_during_initial_sync(&self, cx: &GossipContext, record_ref: &RecordRef) -> bool {
        let sync_end_time = if self.is_joining() { cx.now } else { self.ended_at };
        let Some(host) = cx.roster.get(record_ref.id).filter(|host| host.session_first_seen() < sync_end_time) else {
            return false;
        };
        let first_metadata_of_session =
            host.metadata.as_ref().filter(|metadata| metadata.created_at <= host.session_first_seen());
        record_ref.is_metadata()
            && first_metadata_of_session.is_some_and(|metadata| metadata.record.version == record_ref.version)
    }

    /// Records a newly discovered host as a sync candidate.
    pub fn record_discovered_host(&mut self, id: NodeId) {
        if self.is_joining() {
            if self.discovered_hosts.len() >= DISCOVERED_HOSTS_MAX {
                self.discovered_hosts.remove(0);
            }
            self.discovered_hosts.push(id);
        }
    }

    /// Filters out buckets already requested in this round, since concurrent comparisons find the same differences.
    pub fn filter_unrequested_buckets(&mut self, mut buckets: Vec<usize>) -> Vec<usize> {
        if let Some(progress) = &mut self.progress {
            buckets.retain(|bucket| progress.requested_buckets & 1 << bucket == 0);
            progress.requested_buckets |=
                buckets.iter().fold(0, |requested_buckets, bucket| requested_buckets | 1 << bucket);
        }
        buckets
    }

    /// Starts the next round if it is due and a peer is known.
    pub fn start_round_if_due(&mut self, cx: &GossipContext) -> Option<SyncRoundAction> {
        let progress = self.progress.as_mut().filter(|progress| progress.next_round_at <= cx.now)?;
        progress.next_round_at = cx.now.after(ROUND_INTERVAL);
        progress.requested_buckets = 0;
        if !std::mem::take(&mut progress.is_round_expedited) {
            // Our metadata may have been lost.
            self.peers_with_our_metadata.clear();
        }

        if cx.live_set.live_ids.iter().all(|id| *id == cx.local_id) {
            return None;
        }

        if progress.rounds_left == 0 {
            return Some(SyncRoundAction::End);
        }
        progress.rounds_left -= 1;
        Some(SyncRoundAction::CompareDigests)
    }

    /// Sends our digest to a few peers, favouring recently discovered ones.
    pub fn send_digests(&mut self, cx: &GossipContext, rng: &mut SeededRng, out: &mut Effects) {
        let hash = table_digest(cx);
        for peer in self.choose_sync_peers(cx, rng) {
            // `confirm` makes the peer reply even if the digests match, so that its agreement can be counted.
            self.schedule_request(cx, Destination::Member(peer), Message::CardHash { hash, confirm: true }, out);
        }
    }

    /// Schedules a request, preceded by our metadata if the peer may not have it.
    pub fn schedule_request(
        &mut self,
        cx: &GossipContext,
        destination: Destination,
        request: Message,
        out: &mut Effects,
    ) {
        let was_sent_local_metadata = match destination {
            Destination::Member(id) => !self.peers_with_our_metadata.insert(id),
            Destination::Stranger { .. } => false,
        };
        if !was_sent_local_metadata {
            let records = cx.roster.metadata_and_reports(cx.now, [cx.local_id]);
            out.push(Effect::Send(destination, Message::Bundle { records }));
        }

        if self.delayed_requests.len() < DELAYED_REQUESTS_MAX {
            self.delayed_requests.push_back((cx.now.after(REQUEST_DELAY), destination, request));
        }
    }

    pub fn send_delayed_requests(&mut self, now: Timestamp, out: &mut Effects) {
        while let Some((_, destination, request)) = self.delayed_requests.pop_front_if(|(due, ..)| *due <= now) {
            out.push(Effect::Send(destination, request));
        }
    }

    /// Sends metadata requests to `responder`, the peer whose buckets differed. If there are more than three, all but
    /// one go to contacts in the requested id ranges, so that no peer sends the whole table.
    pub fn distribute_requests(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        responder: Destination,
        requests: Vec<Message>,
        out: &mut Effects,
    ) {
        let should_distribute = requests.len() > UNDISTRIBUTED_REQUESTS_MAX;
        // After a partition, `responder` may be the only peer that has the missing metadata records.
        let responder_index = rng.number_below(requests.len());

        for (index, request) in requests.into_iter().enumerate() {
            let target_peer = match request {
                Message::AskCards { from, to, .. } if should_distribute && index != responder_index => {
                    contacts::random_direct_peer_in_id_range(cx, rng, from, to)
                }
                _ => None,
            };

            let destination = target_peer.map_or(responder, Destination::Member);
            if self.is_joining() {
                self.schedule_request(cx, destination, request, out);
            } else {
                out.push(Effect::Send(destination, request));
            }
        }
    }

    /// Picks up to three distinct peers. Each attempt draws a random host, and takes a contact in its group, or else
    /// the host itself. Every second attempt draws from the recently discovered hosts, if there are any.
    fn choose_sync_peers(&self, cx: &GossipContext, rng: &mut SeededRng) -> Vec<NodeId> {
        let mut peers = Vec::with_capacity(PEERS_PER_ROUND);
        for attempt in 0..4 * PEERS_PER_ROUND {
            let candidates = if attempt % 2 == 0 && !self.discovered_hosts.is_empty() {
                &self.discovered_hosts
            } else {
                &cx.live_set.live_ids
            };
            let Some(random_id) = rng.choose(candidates).copied() else { break };

            // Try our own group first. It must learn of us, because other hosts fetch our metadata from it.
            let target_id = if attempt == 0 { cx.local_id } else { random_id };
            let id = contacts::random_direct_peer_in_group(cx, rng, target_id, |id| !peers.contains(&id))
                .unwrap_or(random_id);
            if id != cx.local_id && !peers.contains(&id) && cx.live_set.is_live(id) {
                peers.push(id);
            }

            if peers.len() == PEERS_PER_ROUND {
                break;
            }
        }
        peers
    }

    /// Counts an agreement from one of `peer_count` peers. Returns whether the sync is complete.
    pub fn record_matching_digest(&mut self, peer_count: usize) -> bool {
        let required_matches = u8::try_from(peer_count).unwrap_or(u8::MAX).min(MATCHING_DIGESTS_REQUIRED);
        self.progress.as_mut().is_some_and(|progress| {
            progress.matching_digest_count += 1;
            progress.matching_digest_count >= required_matches
        })
    }

    pub fn reset_matching_digests(&mut self) {
        if let Some(progress) = &mut self.progress {
            progress.matching_digest_count = 0;
        }
    }

    /// Brings the next round forward after a response with many new metadata records.
    pub fn expedite_next_round(&mut self, now: Timestamp) {
        let expedited_round_at = now.after(FAST_ROUND_INTERVAL);
        if let Some(progress) = self.progress.as_mut().filter(|progress| progress.next_round_at > expedited_round_at) {
            progress.next_round_at = expedited_round_at;
            progress.is_round_expedited = true;
            // Give this round back, so that a large table does not use up `ROUNDS_MAX` while records still arrive.
            progress.rounds_left = (progress.rounds_left + 1).min(ROUNDS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, recipients};

    #[test]
    fn initial_sync_ends_after_twenty_rounds() {
        let mut fixture = Fixture::new(3);
        let (start, mut initial_sync, mut rounds) = (fixture.now, InitialSync::new(fixture.now), Vec::new());
        while rounds.last().is_none_or(|(_, action)| *action == SyncRoundAction::CompareDigests) {
            fixture.now = initial_sync.deadline().unwrap();
            rounds.extend(
                initial_sync
                    .start_round_if_due(&fixture.context())
                    .map(|action| (fixture.now.since(start).as_millis(), action)),
            );
        }
        assert_eq!((rounds.len(), rounds[1].0, rounds[20]), (21, 500, (10_000, SyncRoundAction::End)));
    }

    #[test]
    fn initial_sync_does_not_expire_without_peers() {
        let mut fixture = Fixture::new(1);
        let mut initial_sync = InitialSync::new(fixture.now);
        for _ in 0..50 {
            assert_eq!(initial_sync.start_round_if_due(&fixture.context()), None);
            fixture.advance_millis(500);
        }
        let two_hosts = Fixture::new(2);
        assert_eq!(
            initial_sync.start_round_if_due(&GossipContext { now: fixture.now, ..two_hosts.context() }),
            Some(SyncRoundAction::CompareDigests)
        );
    }

    #[test]
    fn initial_sync_ends_after_three_consecutive_matching_digests() {
        let now = Timestamp::ZERO;
        let mut initial_sync = InitialSync::new(now);
        assert_eq!([(); 2].map(|()| initial_sync.record_matching_digest(9)), [false, false]);
        initial_sync.reset_matching_digests();
        assert_eq!([(); 3].map(|()| initial_sync.record_matching_digest(9)), [false, false, true]);
        assert!(InitialSync::new(now).record_matching_digest(1));
        initial_sync.finish(now);
        assert!(!initial_sync.record_matching_digest(1) && !initial_sync.is_joining());
    }

    #[test]
    fn new_records_speed_up_and_extend_initial_sync() {
        let mut fixture = Fixture::new(3);
        let mut initial_sync = InitialSync::new(fixture.now);
        for _ in 0..100 {
            assert_eq!(initial_sync.start_round_if_due(&fixture.context()), Some(SyncRoundAction::CompareDigests));
            initial_sync.expedite_next_round(fixture.now);
            assert_eq!(initial_sync.deadline(), Some(fixture.now.after(Duration::from_millis(100))));
            fixture.advance_millis(100);
        }
    }

    #[test]
    fn local_metadata_is_sent_once_before_sync_requests() {
        let mut fixture = Fixture::new(2);
        let (destination, mut initial_sync) = (Destination::Member(fixture.id(1)), InitialSync::new(fixture.now));
        let (mut out, is_introduction) =
            (Effects::new(), |message: &Message| matches!(message, Message::Bundle { .. }));
        initial_sync.start_round_if_due(&fixture.context());
        initial_sync.schedule_request(&fixture.context(), destination, Message::Agree, &mut out);
        initial_sync.schedule_request(&fixture.context(), destination, Message::Busy, &mut out);
        assert_eq!((out.len(), recipients(&out, is_introduction)), (1, vec![fixture.id(1)]));
        out.clear();
        fixture.advance_millis(4);
        initial_sync.send_delayed_requests(fixture.now, &mut out);
        assert_eq!(out, []);
        fixture.advance_millis(1);
        initial_sync.send_delayed_requests(fixture.now, &mut out);
        assert_eq!(out, [Effect::Send(destination, Message::Agree), Effect::Send(destination, Message::Busy)]);
    }
}
