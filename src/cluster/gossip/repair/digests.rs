//! Fetches the metadata that the broadcast failed to deliver, so that every host eventually knows all others
//! (anti-entropy; Demers et al., PODC 1987). By default, a host compares its table with one peer's every 5 s. The node
//! calls this module for each step of such a *comparison*:
//!
//! 1. The requester sends a *digest*, one hash of all its metadata records (`CardHash`).
//! 2. If the responder's digest differs, it returns the hashes of 64 id ranges, the *buckets* (`Buckets`).
//! 3. The requester lists the versions that it holds in the differing buckets (`AskCards`).
//! 4. The responder sends the records that the requester lacks (`Found`).
//!
//! A joining host runs comparisons rapidly, which is its *initial sync*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{
    Aged, Destination, HostState, KnownVersion, Message, NodeId, Record, SeededRng, Sender, Timestamp, Version,
};

use super::peer_order::PeerOrder;
use crate::cluster::gossip::broadcast::relay_selector::PeerSelector;
use crate::cluster::gossip::contacts;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::roster::Host;
use crate::cluster::rate_limit::TokenBucket;

/// Comparisons per report interval in the steady state.
const SYNCS_PER_INTERVAL: u32 = 4;

/// Minimum time between routine comparisons, since metadata rarely diverges.
const SYNC_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// How long a routine comparison waits for another event to wake the process.
const SYNC_TIMER_SLACK: Duration = Duration::from_secs(1);

/// After a membership change, whose broadcast may be lost, comparisons run ten times as often for this long.
const FAST_SYNC_DURATION: Duration = Duration::from_secs(10);
const FAST_SYNC_SPEEDUP: u32 = 10;

/// If more than one bucket in this many differs, as after a partition, the initial sync restarts.
const FULL_RESYNC_BUCKET_DIVISOR: usize = 8;

/// Metadata records per full response, which spans several datagrams.
const FULL_RESPONSE_RECORDS_MAX: usize = 28;

/// Metadata records per response to a non-member, or under load.
pub(crate) const SMALL_RESPONSE_RECORDS_MAX: usize = 7;

/// Rate limits for full and small responses. Excess requesters are turned away. Small responses are not queued, because
/// a cold start waits on the seeds' first responses; 500 a second are about 600 kB.
const FULL_RESPONSE_BURST_MAX: u32 = 8;
const FULL_RESPONSE_REFILL_INTERVAL: Duration = Duration::from_millis(50);
const SMALL_RESPONSE_BURST_MAX: u32 = 40;
const SMALL_RESPONSE_REFILL_INTERVAL: Duration = Duration::from_millis(2);

/// Peers suggested to a new host when we are overloaded, so that a cold start spreads out instead of queueing at the
/// seeds.
const SUGGESTED_PEERS_PER_REPLY: usize = 2;
const PEER_SUGGESTION_BURST_MAX: u32 = 500;
const PEER_SUGGESTION_REFILL_INTERVAL: Duration = Duration::from_millis(1);

/// Maximum ids remembered as rejected by `valid_ips` or for lack of room.
const REJECTED_IDS_MAX: usize = 1_024;

/// Maximum peers skipped per comparison.
const SKIPPED_PEERS_MAX: usize = 8;

/// Maximum backoff, in intervals, for a peer whose comparisons yield nothing.
const BACKOFF_INTERVALS_MAX: u32 = 6;

#[derive(Clone, Copy, Debug)]
enum ResponseSize {
    Full,
    Small,
}

impl ResponseSize {
    fn max_records(self) -> usize {
        match self {
            Self::Full => FULL_RESPONSE_RECORDS_MAX,
            Self::Small => SMALL_RESPONSE_RECORDS_MAX,
        }
    }

    /// Builds the response. A full one is queued, and a small one is sent at once.
    fn build_response(self, requester: Destination, records: Vec<Aged<Record>>) -> Option<Effect> {
        (!records.is_empty()).then_some(match self {
            Self::Full => Effect::SendResponse(requester, records),
            Self::Small => Effect::Send(requester, Message::Found { records }),
        })
    }
}

/// Timers, peer order and rate limits of digest comparisons.
#[derive(Clone, Debug)]
pub(crate) struct DigestSync {
    peer_order: PeerOrder,
    next_sync_at: Timestamp,
    fast_sync_until: Timestamp,
    full_response_rate_limit: TokenBucket,
    small_response_rate_limit: TokenBucket,
    peer_suggestion_rate_limit: TokenBucket,
    rejected_hosts: BTreeMap<NodeId, Timestamp>,
    backoffs: BTreeMap<NodeId, PeerBackoff>,
}

#[derive(Clone, Copy, Debug)]
struct PeerBackoff {
    duration: Duration,
    until: Timestamp,
}

/// A request for the metadata records in an id range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetadataRequest<'a> {
    pub requester: Destination,
    /// The requester's id, if it is a known member. Its own metadata is not offered as a record that it lacks.
    pub member: Option<NodeId>,
    pub from: NodeId,
    pub to: NodeId,
    /// The requester's metadata versions in the range.
    pub known: &'a [KnownVersion],
}

/// The bucket of an id: its first six bits.
fn bucket_index(id: NodeId) -> usize {
    usize::from(id.as_bytes()[0] >> 2)
}

/// First and last id of a bucket.
fn bucket_range(bucket: usize) -> (NodeId, NodeId) {
    let first = u8::try_from(bucket << 2).unwrap_or(u8::MAX);
    let mut from = [0; 6];
    let mut to = [0xff; 6];
    from[0] = first;
    to[0] = first | 3;
    (NodeId::from_bytes(from), NodeId::from_bytes(to))
}

/// One record's contribution to its bucket's order-independent sum. The hash is not cryptographic: a member gains
/// nothing from a collision that it could not do otherwise.
fn metadata_digest(id: NodeId, (version, session): (Version, u64)) -> u64 {
    // The finaliser of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
    let splitmix64_finalise = |number: u64| {
        let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        number ^ (number >> 31)
    };

    let hash = splitmix64_finalise(id.as_u64());
    let hash = splitmix64_finalise(hash ^ version.incarnation);
    let hash = splitmix64_finalise(hash ^ u64::from(version.sequence));
    splitmix64_finalise(hash ^ session)
}

pub(crate) fn is_in_buckets(id: NodeId, buckets: &[usize]) -> bool {
    buckets.contains(&bucket_index(id))
}

/// Which hosts a hash covers. A host is *verified* once a handshake or two members have confirmed that it exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DigestScope {
    /// All hosts. A requester includes its unverified ones, so that a peer with the same hash confirms them.
    AllStored,
    /// Verified hosts, and the requester if one is given. A responder uses this scope.
    VerifiedAndRequester(Option<NodeId>),
}

pub(crate) fn is_in_digest(cx: &GossipContext, id: NodeId, host: &Host) -> bool {
    host.metadata.is_some()
        && !host.is_suspected()
        && matches!(cx.state_of(id, host), HostState::Fresh | HostState::Late)
}

fn bucket_hashes(cx: &GossipContext, scope: DigestScope) -> [u64; Message::BUCKETS] {
    let mut hashes = [0u64; Message::BUCKETS];
    for (id, host) in cx.roster.iter() {
        let is_in_scope = match scope {
            DigestScope::AllStored => true,
            DigestScope::VerifiedAndRequester(requester) => host.is_verified() || requester == Some(id),
        };
        if is_in_scope && is_in_digest(cx, id, host) {
            let hash = &mut hashes[bucket_index(id)];
            *hash = hash.wrapping_add(metadata_digest(id, host.metadata_fingerprint()));
        }
    }
    hashes
}

/// The digest of all metadata records.
pub(crate) fn table_digest(cx: &GossipContext) -> u64 {
    combine_hashes(&bucket_hashes(cx, DigestScope::AllStored))
}

/// The buckets whose hashes differ from ours.
pub(crate) fn differing_buckets(cx: &GossipContext, hashes: &[u32]) -> Vec<usize> {
    differing_buckets_in_scope(cx, DigestScope::AllStored, hashes)
}

/// The `differing` buckets that still differ when our unverified hosts are left out. In the others, the peer has
/// exactly our verified hosts, and so nothing new.
pub(crate) fn buckets_with_new_records(cx: &GossipContext, hashes: &[u32], differing: Vec<usize>) -> Vec<usize> {
    let differing_verified_buckets = differing_buckets_in_scope(cx, DigestScope::VerifiedAndRequester(None), hashes);
    differing.into_iter().filter(|bucket| differing_verified_buckets.contains(bucket)).collect()
}

fn differing_buckets_in_scope(cx: &GossipContext, scope: DigestScope, hashes: &[u32]) -> Vec<usize> {
    let local_hashes = truncate_hashes(&bucket_hashes(cx, scope));
    (0..Message::BUCKETS).filter(|index| hashes.get(*index) != local_hashes.get(*index)).collect()
}

/// Whether enough buckets differ to restart the initial sync.
pub(crate) fn needs_full_resync(differing: &[usize]) -> bool {
    differing.len() > Message::BUCKETS / FULL_RESYNC_BUCKET_DIVISOR
}

pub(crate) fn handle_digest(
    cx: &GossipContext,
    sender: &Sender,
    hash: u64,
    wants_digest_match_reply: bool,
    out: &mut Effects,
) {
    let requester = cx.reply_destination(sender);
    let local_hashes = bucket_hashes(cx, DigestScope::VerifiedAndRequester(sender.member));
    if combine_hashes(&local_hashes) != hash {
        out.push(Effect::Send(requester, Message::Buckets { hashes: truncate_hashes(&local_hashes) }));
    } else if wants_digest_match_reply {
        out.push(Effect::Send(requester, Message::Agree));
    }
}

impl DigestSync {
    pub fn new(now: Timestamp) -> Self {
        Self {
            peer_order: PeerOrder::default(),
            next_sync_at: now,
            fast_sync_until: now,
            full_response_rate_limit: TokenBucket::new(now, FULL_RESPONSE_BURST_MAX, FULL_RESPONSE_REFILL_INTERVAL),
            small_response_rate_limit: TokenBucket::new(now, SMALL_RESPONSE_BURST_MAX, SMALL_RESPONSE_REFILL_INTERVAL),
            peer_suggestion_rate_limit: TokenBucket::new(
                now,
                PEER_SUGGESTION_BURST_MAX,
                PEER_SUGGESTION_REFILL_INTERVAL,
            ),
            rejected_hosts: BTreeMap::new(),
            backoffs: BTreeMap::new(),
        }
    }

    /// From this time, any tick starts a comparison.
    pub fn tick_window_start(&self) -> Timestamp {
        self.next_sync_at
    }

    /// When the process must wake for the next comparison. A routine one may be `SYNC_TIMER_SLACK` late, so that it can
    /// share another timer's wake-up. One during a fast sync may not.
    pub fn deadline(&self) -> Timestamp {
        if self.next_sync_at <= self.fast_sync_until {
            return self.next_sync_at;
        }
        self.next_sync_at.after(SYNC_TIMER_SLACK)
    }

    /// Speeds up comparisons after a membership or metadata change.
    pub fn start_fast_sync(&mut self, now: Timestamp) {
        if self.fast_sync_until <= now {
            // Scale the remaining delay so that hosts stay desynchronised.
            self.next_sync_at = now.after(self.next_sync_at.since(now) / FAST_SYNC_SPEEDUP);
        }
        self.fast_sync_until = now.after(FAST_SYNC_DURATION);
    }

    pub fn remove_host(&mut self, id: NodeId) {
        self.backoffs.remove(&id);
    }

    /// Suppresses requests for a rejected host until `until`.
    pub fn reject_host_until(&mut self, id: NodeId, until: Timestamp) {
        if self.rejected_hosts.len() < REJECTED_IDS_MAX || self.rejected_hosts.contains_key(&id) {
            self.rejected_hosts.insert(id, until);
        }
    }

    pub fn is_rejected(&self, id: NodeId, now: Timestamp) -> bool {
        self.rejected_hosts.get(&id).is_some_and(|until| *until > now)
    }

    /// Clears the rejections after `valid_ips` is reloaded.
    pub fn clear_rejected_hosts(&mut self) {
        self.rejected_hosts.clear();
    }

    /// Starts a comparison if one is due. `wants_digest_match_reply` requests a response even if the digests match.
    pub fn tick(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        peer_selector: &PeerSelector,
        wants_digest_match_reply: bool,
        out: &mut Effects,
    ) {
        if self.next_sync_at > cx.now {
            return;
        }

        let delay = (cx.settings.interval / SYNCS_PER_INTERVAL).max(SYNC_INTERVAL_MIN);
        let delay = if cx.now < self.fast_sync_until { delay / FAST_SYNC_SPEEDUP } else { delay };
        self.next_sync_at = cx.now.after(rng.jitter(delay, 5));
        self.rejected_hosts.retain(|_, until| *until > cx.now);

        if cx.is_joining {
            return;
        }
        for _ in 0..SKIPPED_PEERS_MAX {
            let Some(peer) = self.peer_order.next_peer(cx, rng, peer_selector) else { return };
            if cx.roster.get(peer).is_some() && !self.is_backed_off(cx.now, peer) {
                let digest = Message::CardHash { hash: table_digest(cx), confirm: wants_digest_match_reply };
                out.push(Effect::Send(Destination::Member(peer), digest));
                return;
            }
        }
    }

    fn is_backed_off(&self, now: Timestamp, peer: NodeId) -> bool {
        self.backoffs.get(&peer).is_some_and(|backoff| backoff.until > now)
    }

    /// Doubles the backoff for `peer`. [`Self::reset_backoff`] resets it.
    pub fn back_off(&mut self, cx: &GossipContext, peer: NodeId) {
        if cx.roster.get(peer).is_some() {
            let previous = self.backoffs.get(&peer).map_or(Duration::ZERO, |backoff| backoff.duration);
            let duration = (previous * 2).clamp(cx.settings.interval, cx.settings.interval * BACKOFF_INTERVALS_MAX);
            self.backoffs.insert(peer, PeerBackoff { duration, until: cx.now.after(duration) });
        }
    }

    /// Resets the backoff of a peer that supplied a new metadata record.
    pub fn reset_backoff(&mut self, peer: NodeId) {
        self.backoffs.remove(&peer);
    }

    /// Builds the `AskCards` requests for the `differing` buckets. Each names an id range and the versions that we hold
    /// in it, and must fit one datagram. Successive buckets share a range while their versions fit, and a bucket with
    /// too many is split.
    ///
    /// During the initial sync, a range is extended only within one *group*, the hosts that share an id prefix, because
    /// each request goes to a member of that group.
    pub fn build_requests(&self, cx: &GossipContext, differing: &[usize]) -> Vec<Message> {
        let mut requests = Vec::new();
        let mut pending_range: Option<(NodeId, NodeId, Vec<KnownVersion>)> = None;
        for index in differing {
            let (from, to) = bucket_range(*index);
            if let Some((start, end, known)) = &mut pending_range
                && (!cx.is_joining || contacts::in_same_group(cx, *start, from))
            {
                let merged_versions = self.known_versions_in(cx, *start, to);
                if merged_versions.len() <= Message::REQUESTED_HOSTS_MAX {
                    *end = to;
                    *known = merged_versions;
                    continue;
                }
            }

            requests.extend(pending_range.take());
            let mut ranges = split_id_range(from, to, self.known_versions_in(cx, from, to));
            pending_range = ranges.pop();
            requests.extend(ranges);
        }

        requests.extend(pending_range);
        requests.into_iter().map(|(from, to, known)| Message::AskCards { from, to, known }).collect()
    }

    /// Our metadata versions in a range. Rejected hosts get the maximum version so that they are not sent.
    fn known_versions_in(&self, cx: &GossipContext, from: NodeId, to: NodeId) -> Vec<KnownVersion> {
        let stored = cx.roster.range(from, to).filter(|(_, host)| host.metadata.is_some());
        let mut known: Vec<KnownVersion> = stored
            .filter(|(id, host)| is_in_digest(cx, *id, host) || host.has_left())
            .map(|(id, host)| KnownVersion { id, version: host.metadata_version() })
            .collect();

        let rejected_hosts = self.rejected_hosts.range(from..=to).filter(|(_, until)| **until > cx.now);
        known.extend(rejected_hosts.map(|(id, _)| KnownVersion { id: *id, version: Version::MAX }));

        known.sort_unstable();
        known.dedup_by_key(|known| known.id);
        known
    }

    /// Sends the metadata records that the requester lacks, and any departure or suspicion of the hosts that it lists.
    /// Also requests the records of which it has a newer version.
    pub fn handle_id_range_request(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        request: &MetadataRequest,
        out: &mut Effects,
    ) {
        let MetadataRequest { requester, member, from, to, known } = *request;
        let Some(size) = self.allowed_response_size(cx.now, requester) else {
            // We are overloaded. A requester that does not list us may be new, and is sent other peers to try.
            let should_suggest_peers = known.iter().all(|known| known.id != cx.local_id);
            if should_suggest_peers {
                self.suggest_other_peers(cx, rng, requester, out);
            } else {
                out.push(Effect::Send(requester, Message::Busy));
            }
            return;
        };
        let max_count = size.max_records();

        let requester_versions: BTreeMap<NodeId, Version> =
            known.iter().map(|known| (known.id, known.version)).collect();
        let mut ids_to_send = Vec::new();
        let mut departures_and_suspicions = Vec::new();
        for (id, host) in cx.roster.range(from, to) {
            let requester_version = requester_versions.get(&id).copied().unwrap_or_default();
            if host.has_left() && requester_versions.contains_key(&id) {
                departures_and_suspicions.extend(cx.roster.departure_of(cx.now, id));
            } else if host.is_suspected() && requester_versions.contains_key(&id) {
                departures_and_suspicions.extend(cx.roster.suspicion_of(cx.now, id));
            } else if host.metadata_version() > requester_version
                && is_in_digest(cx, id, host)
                && host.is_verified()
                && Some(id) != member
            {
                ids_to_send.push(id);
            }
        }

        // Ask in turn for the metadata that is missing or older here. `Version::MAX` is no real version: it marks a
        // host that the requester has rejected.
        let outdated_ids: Vec<NodeId> = known
            .iter()
            .filter(|known| known.version != Version::MAX && known.id != cx.local_id)
            .filter(|known| cx.roster.get(known.id).is_none_or(|host| host.metadata_version() < known.version))
            .filter(|known| !self.is_rejected(known.id, cx.now))
            // The initial sync is about to fetch other groups anyway.
            .filter(|known| !cx.is_joining || contacts::in_same_group(cx, known.id, cx.local_id))
            .map(|known| known.id)
            .take(FULL_RESPONSE_RECORDS_MAX)
            .collect();
        if !outdated_ids.is_empty() {
            out.push(Effect::Send(requester, Message::WantCards { ids: outdated_ids }));
        }

        if ids_to_send.len() > max_count {
            rng.shuffle(&mut ids_to_send);
            ids_to_send.truncate(max_count);
            // The requester needs our metadata to continue after a partial response.
            if !requester_versions.contains_key(&cx.local_id) && !ids_to_send.contains(&cx.local_id) {
                ids_to_send[0] = cx.local_id;
            }
        }

        let mut records = cx.roster.metadata_and_reports(cx.now, ids_to_send);
        records.extend(departures_and_suspicions);
        out.extend(size.build_response(requester, records));
    }

    /// Responds to a request for specific metadata records.
    pub fn handle_id_request(&mut self, cx: &GossipContext, requester: Destination, ids: &[NodeId], out: &mut Effects) {
        let Some(size) = self.allowed_response_size(cx.now, requester) else { return };
        let records = cx.roster.metadata_and_reports(cx.now, ids.iter().copied().take(size.max_records()));
        out.extend(size.build_response(requester, records));
    }

    /// The response size that the rate limits allow, if any.
    fn allowed_response_size(&mut self, now: Timestamp, requester: Destination) -> Option<ResponseSize> {
        let is_member = matches!(requester, Destination::Member(_));
        if is_member && self.full_response_rate_limit.try_take(now) {
            Some(ResponseSize::Full)
        } else {
            self.small_response_rate_limit.try_take(now).then_some(ResponseSize::Small)
        }
    }

    /// Sends a new host our metadata and that of a few peers to try instead.
    fn suggest_other_peers(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        requester: Destination,
        out: &mut Effects,
    ) {
        if !self.peer_suggestion_rate_limit.try_take(cx.now) {
            return;
        }

        let mut suggested_peer_ids = BTreeSet::from([cx.local_id]);
        suggested_peer_ids
            .extend((0..SUGGESTED_PEERS_PER_REPLY).filter_map(|_| rng.choose(&cx.live_set.live_ids).copied()));
        if let Destination::Member(id) = requester {
            suggested_peer_ids.remove(&id);
        }

        out.push(Effect::Send(
            requester,
            Message::Found { records: cx.roster.metadata_and_reports(cx.now, suggested_peer_ids) },
        ));
    }
}

fn combine_hashes(buckets: &[u64]) -> u64 {
    buckets.iter().fold(0, |sum, hash| sum.wrapping_mul(31).wrapping_add(*hash))
}

fn truncate_hashes(buckets: &[u64]) -> Vec<u32> {
    buckets.iter().map(|hash| (hash >> 32) as u32).collect()
}

/// Splits an id range into pieces of at most [`Message::REQUESTED_HOSTS_MAX`] known hosts.
fn split_id_range(from: NodeId, to: NodeId, known: Vec<KnownVersion>) -> Vec<(NodeId, NodeId, Vec<KnownVersion>)> {
    let mut ranges = Vec::new();
    let mut start = from;
    let mut rest = known.as_slice();
    while rest.len() > Message::REQUESTED_HOSTS_MAX {
        let (chunk, remainder) = rest.split_at(Message::REQUESTED_HOSTS_MAX);
        // Consecutive pieces share their boundary host, which both list as known.
        let end = chunk[Message::REQUESTED_HOSTS_MAX - 1].id;
        ranges.push((start, end, chunk.to_vec()));
        start = end;
        rest = if remainder.is_empty() { remainder } else { &rest[Message::REQUESTED_HOSTS_MAX - 1..] };
    }

    ranges.push((start, to, rest.to_vec()));
    ranges
}

#[cfg(test)]
mod tests;
