//! Pull-based anti-entropy for cards (Demers et al., PODC 1987). Peers compare one digest, then the hashes of 64 id
//! ranges (buckets), then request the cards that they lack.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{Aged, Destination, Dice, HostState, Known, Message, NodeId, Record, Sender, Timestamp, Version};

use super::peer_order::PeerOrder;
use crate::cluster::gossip::Omission;
use crate::cluster::gossip::broadcast::relay_selector::Peers;
use crate::cluster::gossip::contacts;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::rate_limit::TokenBucket;
use crate::cluster::gossip::state::roster::Host;

/// Comparisons per T in the steady state.
const SYNCS_PER_INTERVAL: u32 = 4;

/// Minimum period. Cards rarely diverge, however short T is.
const SYNC_PAUSE_MIN: Duration = Duration::from_secs(5);

/// After a membership change, whose broadcast may be lost, comparisons run ten times as often for this long.
const HURRY: Duration = Duration::from_secs(10);
const HURRIED: u32 = 10;

/// If more than one bucket in this many differs, as after a partition, the initial sync restarts.
const DIFFERENT_SHARE: usize = 8;

/// Cards per full response, which spans several datagrams.
const ANSWER_MAX: usize = 28;

/// Cards per response to a non-member, or under load.
pub(crate) const ANSWER_SMALL: usize = 7;

/// Rate limits for full and small responses. Excess requesters are sent elsewhere. Small responses bypass the outbox
/// because a cold start waits on the seeds' first responses; 500 a second are about 600 kB.
const SERVED_BURST: u32 = 8;
const SERVED_PAUSE: Duration = Duration::from_millis(50);
const SMALL_BURST: u32 = 40;
const SMALL_PAUSE: Duration = Duration::from_millis(2);

/// Peers suggested to a new host when we are overloaded, so that a cold start spreads out instead of queueing at the
/// seeds.
const REFERRALS: usize = 2;
const REFERRED_BURST: u32 = 500;
const REFERRED_PAUSE: Duration = Duration::from_millis(1);

/// Maximum ids remembered as rejected by `valid_ips` or for lack of room.
const REFUSED_MAX: usize = 1_024;

/// Maximum peers skipped per comparison.
const PEERS_PASSED_OVER: usize = 8;

/// Maximum backoff, in intervals, for a peer whose comparisons yield nothing.
const PAUSE_INTERVALS_MAX: u32 = 6;

/// Size class of a card response.
#[derive(Clone, Copy, Debug)]
enum Size {
    Full,
    Small,
}

impl Size {
    fn cards(self) -> usize {
        match self {
            Self::Full => ANSWER_MAX,
            Self::Small => ANSWER_SMALL,
        }
    }

    /// Builds the response. Only full ones are paced.
    fn answer(self, asker: Destination, records: Vec<Aged<Record>>) -> Option<Effect> {
        (!records.is_empty()).then_some(match self {
            Self::Full => Effect::Answer(asker, records),
            Self::Small => Effect::Send(asker, Message::Found { records }),
        })
    }
}

/// Timers, peer order and rate limits of digest comparisons.
#[derive(Clone, Debug)]
pub(crate) struct DigestSync {
    walk: PeerOrder,
    due: Timestamp,
    hurries_until: Timestamp,
    full: TokenBucket,
    small: TokenBucket,
    referred: TokenBucket,
    refused: BTreeMap<NodeId, Timestamp>,
    /// Backoff of peers whose recent comparisons yielded nothing.
    pauses: BTreeMap<NodeId, Pause>,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    span: Duration,
    until: Timestamp,
}

/// A request for the cards in an id range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CardRequest<'a> {
    /// Destination of the response.
    pub asker: Destination,
    /// The requesting member, regardless of session.
    pub member: Option<NodeId>,
    pub from: NodeId,
    pub to: NodeId,
    /// The requester's card versions in the range.
    pub known: &'a [Known],
}

/// The bucket of an id: its first six bits.
fn bucket(id: NodeId) -> usize {
    usize::from(id.as_bytes()[0] >> 2)
}

/// First and last id of a bucket.
fn bucket_range(bucket: usize) -> (NodeId, NodeId) {
    let first = u8::try_from(bucket << 2).unwrap_or(u8::MAX);
    let (mut from, mut to) = ([0; 6], [0xff; 6]);
    from[0] = first;
    to[0] = first | 3;
    (NodeId::from_bytes(from), NodeId::from_bytes(to))
}

/// One card's contribution to its bucket's order-independent sum. The hash is not cryptographic: a member gains nothing
/// from a collision that it could not do otherwise.
fn card_digest(id: NodeId, (version, session): (Version, u64)) -> u64 {
    // The finaliser of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
    let mix = |number: u64| {
        let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        number ^ (number >> 31)
    };
    mix(mix(mix(mix(id.as_u64()) ^ version.incarnation) ^ u64::from(version.sequence)) ^ session)
}

/// Whether `id` is in one of these buckets.
pub(crate) fn is_in(id: NodeId, buckets: &[usize]) -> bool {
    buckets.contains(&bucket(id))
}

/// Which cards are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Compared {
    /// The requester's side: all cards, so that agreement corroborates unverified hosts.
    Stored,
    /// The responder's side: the cards of verified hosts and of the requester.
    ProvenTo(Option<NodeId>),
}

/// Whether a host's card is included in digests.
fn card_counts(cx: &Context, id: NodeId, host: &Host) -> bool {
    host.card.is_some() && !host.is_suspected() && matches!(cx.state_of(id, host), HostState::Fresh | HostState::Late)
}

fn bucket_hashes(cx: &Context, compared: Compared) -> [u64; Message::BUCKETS] {
    let mut hashes = [0u64; Message::BUCKETS];
    for (id, host) in cx.roster.iter() {
        let is_compared = match compared {
            Compared::Stored => true,
            Compared::ProvenTo(asker) => host.is_proven() || asker == Some(id),
        };
        if is_compared && card_counts(cx, id, host) {
            let hash = &mut hashes[bucket(id)];
            *hash = hash.wrapping_add(card_digest(id, host.card_mark()));
        }
    }
    hashes
}

/// The digest of all cards.
pub(crate) fn card_hash(cx: &Context) -> u64 {
    one_hash(&bucket_hashes(cx, Compared::Stored))
}

/// The buckets whose hashes differ from ours.
pub(crate) fn different_buckets(cx: &Context, hashes: &[u32]) -> Vec<usize> {
    buckets_unlike(cx, Compared::Stored, hashes)
}

/// Excludes buckets that differ only by our unverified hosts, since the peer has nothing new in them.
pub(crate) fn buckets_with_news(cx: &Context, hashes: &[u32], different: Vec<usize>) -> Vec<usize> {
    let unlike = buckets_unlike(cx, Compared::ProvenTo(None), hashes);
    different.into_iter().filter(|bucket| unlike.contains(bucket)).collect()
}

fn buckets_unlike(cx: &Context, compared: Compared, hashes: &[u32]) -> Vec<usize> {
    let own = short_hashes(&bucket_hashes(cx, compared));
    (0..Message::BUCKETS).filter(|place| hashes.get(*place) != own.get(*place)).collect()
}

/// Whether enough buckets differ to restart the initial sync.
pub(crate) fn is_much(different: &[usize]) -> bool {
    different.len() > Message::BUCKETS / DIFFERENT_SHARE
}

/// Responds to a peer's digest.
pub(crate) fn answer_card_hash(cx: &Context, sender: &Sender, hash: u64, confirm: bool, out: &mut Effects) {
    let asker = cx.reply_to(sender);
    let own = bucket_hashes(cx, Compared::ProvenTo(sender.member));
    if one_hash(&own) != hash {
        out.push(Effect::Send(asker, Message::Buckets { hashes: short_hashes(&own) }));
    } else if confirm {
        out.push(Effect::Send(asker, Message::Agree));
    }
}

impl DigestSync {
    pub fn new(now: Timestamp) -> Self {
        Self {
            walk: PeerOrder::default(),
            due: now,
            hurries_until: now,
            full: TokenBucket::new(now, SERVED_BURST, SERVED_PAUSE),
            small: TokenBucket::new(now, SMALL_BURST, SMALL_PAUSE),
            referred: TokenBucket::new(now, REFERRED_BURST, REFERRED_PAUSE),
            refused: BTreeMap::new(),
            pauses: BTreeMap::new(),
        }
    }

    pub fn due(&self) -> Timestamp {
        self.due
    }

    /// Speeds up comparisons after a membership or card change.
    pub fn hurry(&mut self, now: Timestamp) {
        if self.hurries_until <= now {
            // Scale the remaining delay so that hosts stay desynchronised.
            self.due = now.after(self.due.since(now) / HURRIED);
        }
        self.hurries_until = now.after(HURRY);
    }

    /// Drops the state of a host that was removed from the table.
    pub fn forget(&mut self, id: NodeId) {
        self.pauses.remove(&id);
    }

    /// Suppresses requests for a rejected host until `until`.
    pub fn refuse(&mut self, id: NodeId, until: Timestamp) {
        if self.refused.len() < REFUSED_MAX || self.refused.contains_key(&id) {
            self.refused.insert(id, until);
        }
    }

    pub fn refuses(&self, id: NodeId, now: Timestamp) -> bool {
        self.refused.get(&id).is_some_and(|until| *until > now)
    }

    /// Clears the rejections after `valid_ips` is reloaded.
    pub fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// Starts a comparison if one is due. `confirm` requests a response even if the digests match.
    pub fn tick(&mut self, cx: &Context, dice: &mut Dice, peers: &Peers, confirm: bool, out: &mut Effects) {
        if self.due > cx.now {
            return;
        }
        let pause = (cx.settings.interval / SYNCS_PER_INTERVAL).max(SYNC_PAUSE_MIN);
        let pause = if cx.now < self.hurries_until { pause / HURRIED } else { pause };
        self.due = cx.now.after(dice.jitter(pause, 5));
        self.refused.retain(|_, until| *until > cx.now);
        if cx.is_newcomer || cx.settings.is_without(Omission::Comparisons) {
            return;
        }
        for _ in 0..PEERS_PASSED_OVER {
            let Some(peer) = self.walk.next_peer(cx, dice, peers) else { return };
            if cx.roster.get(peer).is_some() && !self.is_left_alone(cx.now, peer) {
                let hash = card_hash(cx);
                return out.push(Effect::Send(Destination::Member(peer), Message::CardHash { hash, confirm }));
            }
        }
    }

    fn is_left_alone(&self, now: Timestamp, peer: NodeId) -> bool {
        self.pauses.get(&peer).is_some_and(|pause| pause.until > now)
    }

    /// Doubles the backoff for `peer`. [`Self::learned_from`] resets it.
    pub fn leave_alone(&mut self, cx: &Context, peer: NodeId) {
        if cx.roster.get(peer).is_some() {
            let before = self.pauses.get(&peer).map_or(Duration::ZERO, |pause| pause.span);
            let span = (before * 2).clamp(cx.settings.interval, cx.settings.interval * PAUSE_INTERVALS_MAX);
            self.pauses.insert(peer, Pause { span, until: cx.now.after(span) });
        }
    }

    /// Resets the backoff of a peer that supplied a new card.
    pub fn learned_from(&mut self, peer: NodeId) {
        self.pauses.remove(&peer);
    }

    /// Builds range requests that each fit a datagram, merging nearby ranges. During the initial sync, ranges merge
    /// only within a group, because each goes to a contact there.
    pub fn questions(&self, cx: &Context, different: &[usize]) -> Vec<Message> {
        let mut questions = Vec::new();
        let mut open: Option<(NodeId, NodeId, Vec<Known>)> = None;
        for place in different {
            let (from, to) = bucket_range(*place);
            if let Some((begin, end, known)) = &mut open
                && (!cx.is_newcomer || contacts::share_group(cx, *begin, from))
            {
                let joined = self.known_between(cx, *begin, to);
                if joined.len() <= Message::ASKED_MAX {
                    (*end, *known) = (to, joined);
                    continue;
                }
            }
            questions.extend(open.take());
            let mut pieces = split_range(from, to, self.known_between(cx, from, to));
            open = pieces.pop();
            questions.extend(pieces);
        }
        questions.extend(open);
        questions.into_iter().map(|(from, to, known)| Message::AskCards { from, to, known }).collect()
    }

    /// Our card versions in a range. Rejected hosts get the maximum version so that they are not sent.
    fn known_between(&self, cx: &Context, from: NodeId, to: NodeId) -> Vec<Known> {
        let held = cx.roster.range(from, to).filter(|(_, host)| host.card.is_some());
        let mut known: Vec<Known> = held
            .filter(|(id, host)| card_counts(cx, *id, host) || host.has_left())
            .map(|(id, host)| Known { id, version: host.card_version() })
            .collect();
        let refused = self.refused.range(from..=to).filter(|(_, until)| **until > cx.now);
        known.extend(refused.map(|(id, _)| Known { id: *id, version: Version::MAX }));
        known.sort_unstable();
        known.dedup_by_key(|known| known.id);
        known
    }

    /// Sends the cards that the requester lacks, and requests those that it has newer.
    pub fn answer_cards(&mut self, cx: &Context, dice: &mut Dice, asked: &CardRequest, out: &mut Effects) {
        let CardRequest { asker, member, from, to, known } = *asked;
        let Some(size) = self.may_answer(cx.now, asker) else {
            let is_lost = known.iter().all(|known| known.id != cx.me);
            return if is_lost {
                self.refer(cx, dice, asker, out)
            } else {
                out.push(Effect::Send(asker, Message::Busy))
            };
        };
        let most = size.cards();
        let theirs: BTreeMap<NodeId, Version> = known.iter().map(|known| (known.id, known.version)).collect();
        let mut lacking = Vec::new();
        let mut gone = Vec::new();
        for (id, host) in cx.roster.range(from, to) {
            let held = theirs.get(&id).copied().unwrap_or_default();
            if host.has_left() && theirs.contains_key(&id) {
                gone.extend(cx.roster.departure_of(cx.now, id));
            } else if host.is_suspected() && theirs.contains_key(&id) {
                gone.extend(cx.roster.suspicion_of(cx.now, id));
            } else if host.card_version() > held && card_counts(cx, id, host) && host.is_proven() && Some(id) != member
            {
                lacking.push(id);
            }
        }
        let newer_there: Vec<NodeId> = known
            .iter()
            .filter(|known| known.version != Version::MAX && known.id != cx.me)
            .filter(|known| cx.roster.get(known.id).is_none_or(|host| host.card_version() < known.version))
            .filter(|known| !self.refuses(known.id, cx.now))
            // The initial sync is about to fetch other groups anyway.
            .filter(|known| !cx.is_newcomer || contacts::share_group(cx, known.id, cx.me))
            .map(|known| known.id)
            .take(ANSWER_MAX)
            .collect();
        if !newer_there.is_empty() {
            out.push(Effect::Send(asker, Message::WantCards { ids: newer_there }));
        }
        if lacking.len() > most {
            dice.shuffle(&mut lacking);
            lacking.truncate(most);
            // The requester needs our card to continue after a partial response.
            if !theirs.contains_key(&cx.me) && !lacking.contains(&cx.me) {
                lacking[0] = cx.me;
            }
        }
        let mut records = cx.roster.cards_of(cx.now, lacking);
        records.extend(gone);
        out.extend(size.answer(asker, records));
    }

    /// Responds to a request for specific cards.
    pub fn answer_wanted(&mut self, cx: &Context, asker: Destination, ids: &[NodeId], out: &mut Effects) {
        let Some(size) = self.may_answer(cx.now, asker) else { return };
        let records = cx.roster.cards_of(cx.now, ids.iter().copied().take(size.cards()));
        out.extend(size.answer(asker, records));
    }

    /// The response size that the rate limits allow, if any.
    fn may_answer(&mut self, now: Timestamp, asker: Destination) -> Option<Size> {
        let is_member = matches!(asker, Destination::Member(_));
        if is_member && self.full.take(now) { Some(Size::Full) } else { self.small.take(now).then_some(Size::Small) }
    }

    /// Sends a new host our card and those of a few peers to try instead.
    fn refer(&mut self, cx: &Context, dice: &mut Dice, asker: Destination, out: &mut Effects) {
        if !self.referred.take(cx.now) {
            return;
        }
        let mut told = BTreeSet::from([cx.me]);
        told.extend((0..REFERRALS).filter_map(|_| dice.pick(&cx.live_set.living).copied()));
        if let Destination::Member(id) = asker {
            told.remove(&id);
        }
        out.push(Effect::Send(asker, Message::Found { records: cx.roster.cards_of(cx.now, told) }));
    }
}

/// Combines the bucket hashes into one digest.
fn one_hash(buckets: &[u64]) -> u64 {
    buckets.iter().fold(0, |sum, hash| sum.wrapping_mul(31).wrapping_add(*hash))
}

/// Truncates each bucket hash to 32 bits.
fn short_hashes(buckets: &[u64]) -> Vec<u32> {
    buckets.iter().map(|hash| (hash >> 32) as u32).collect()
}

/// Splits an id range into pieces of at most [`Message::ASKED_MAX`] known hosts.
fn split_range(from: NodeId, to: NodeId, known: Vec<Known>) -> Vec<(NodeId, NodeId, Vec<Known>)> {
    let mut pieces = Vec::new();
    let mut start = from;
    let mut rest = known.as_slice();
    while rest.len() > Message::ASKED_MAX {
        let (piece, later) = rest.split_at(Message::ASKED_MAX);
        // Consecutive pieces share their boundary host, which both list as known.
        let end = piece[Message::ASKED_MAX - 1].id;
        pieces.push((start, end, piece.to_vec()));
        start = end;
        rest = if later.is_empty() { later } else { &rest[Message::ASKED_MAX - 1..] };
    }
    pieces.push((start, to, rest.to_vec()));
    pieces
}

#[cfg(test)]
mod tests;
