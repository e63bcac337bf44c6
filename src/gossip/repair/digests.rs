//! Rule 4, the cards: hosts compare a hash of all their cards, then of 64 stretches of the ring, then ask
//! for what they lack. Nothing is pushed: anti-entropy with digests (Demers et al., PODC 1987).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{Aged, Destination, Dice, HostState, Known, Message, NodeId, Record, Sender, Timestamp, Version};

use super::peer_order::Walk;
use crate::gossip::Omission;
use crate::gossip::broadcast::first_hops::Peers;
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::join::contacts;
use crate::gossip::rate_limit::Budget;
use crate::gossip::state::roster::Host;

/// Comparisons per T of a settled host.
const SYNCS_PER_INTERVAL: u32 = 4;

/// But no more often than this: what a comparison puts right is seldom wrong, whatever T is.
const SYNC_PAUSE_MIN: Duration = Duration::from_secs(5);

/// For so long after something has changed pauses are a tenth: what is told at once may be lost.
const HURRY: Duration = Duration::from_secs(10);
const HURRIED: u32 = 10;

/// More than this share of the buckets different: something large happened (a partition healed), and both
/// hosts compare on with others as newcomers do.
const DIFFERENT_SHARE: usize = 8;

/// Cards in the answer to one question: about four datagrams.
const ANSWER_MAX: usize = 28;

/// Cards in an answer to who is no member, or when many ask at once: about one datagram.
pub(crate) const ANSWER_SMALL: usize = 7;

/// Full answers: so many at once, then one each pause; small ones likewise. Who asks more is told to ask
/// elsewhere. Small ones are not paced further: when a whole lab starts, everybody waits for a seed's first
/// answer. At 500 a second they are 600 kB.
const SERVED_BURST: u32 = 8;
const SERVED_PAUSE: Duration = Duration::from_millis(50);
const SMALL_BURST: u32 = 40;
const SMALL_PAUSE: Duration = Duration::from_millis(2);

/// What else a newcomer gets that knows nobody: this host's card and those of as many others, whom to ask next.
/// So a lab that starts spreads over its hosts instead of standing in line at its seeds.
const REFERRALS: usize = 2;
const REFERRED_BURST: u32 = 500;
const REFERRED_PAUSE: Duration = Duration::from_millis(1);

/// Ids that are remembered as refused (by valid_ips or for want of room).
const REFUSED_MAX: usize = 1_024;

/// So many of them a walk passes over at a time.
const PEERS_PASSED_OVER: usize = 8;

/// Peers with which comparing changed nothing are left alone for at most this many intervals.
const PAUSE_INTERVALS_MAX: u32 = 6;

/// Of an answer to a question for cards.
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

    /// Full answers wait for their burst.
    fn answer(self, asker: Destination, records: Vec<Aged<Record>>) -> Option<Effect> {
        (!records.is_empty()).then_some(match self {
            Self::Full => Effect::Answer(asker, records),
            Self::Small => Effect::Send(asker, Message::Found { records }),
        })
    }
}

/// Timers, walk and budgets of the comparisons.
#[derive(Clone, Debug)]
pub(crate) struct Sync {
    walk: Walk,
    due: Timestamp,
    hurries_until: Timestamp,
    full: Budget,
    small: Budget,
    referred: Budget,
    refused: BTreeMap<NodeId, Timestamp>,
    /// With whom comparing changed nothing of late.
    pauses: BTreeMap<NodeId, Pause>,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    span: Duration,
    until: Timestamp,
}

/// Somebody asks for the cards of a stretch of the ring.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AskedCards<'a> {
    /// Where the answer goes.
    pub asker: Destination,
    /// Who asks, in whatever session.
    pub member: Option<NodeId>,
    pub from: NodeId,
    pub to: NodeId,
    /// What it holds there.
    pub known: &'a [Known],
}

/// The bucket of an id: its first six bits.
fn bucket(id: NodeId) -> usize {
    usize::from(id.as_bytes()[0] >> 2)
}

/// First and last id of a bucket.
fn stretch(bucket: usize) -> (NodeId, NodeId) {
    let first = u8::try_from(bucket << 2).unwrap_or(u8::MAX);
    let (mut from, mut to) = ([0; 6], [0xff; 6]);
    from[0] = first;
    to[0] = first | 3;
    (NodeId::from_bytes(from), NodeId::from_bytes(to))
}

/// What one card adds to the hash of its bucket. Sums don't depend on the order. Not a cryptographic hash: a
/// member that wants two tables to look alike only harms what it could harm anyway.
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
    /// By who asks: all that it holds, so that who agrees vouches for those that have yet to show that they are there.
    Held,
    /// By who is asked: those of hosts that are there, and of who asks.
    ProvenTo(Option<NodeId>),
}

/// Whether a host's card counts when cards are compared.
fn card_counts(see: &Scene, id: NodeId, host: &Host) -> bool {
    host.card.is_some() && !host.is_doubted() && matches!(see.state_of(id, host), HostState::Fresh | HostState::Late)
}

fn bucket_hashes(see: &Scene, compared: Compared) -> [u64; Message::BUCKETS] {
    let mut hashes = [0u64; Message::BUCKETS];
    for (id, host) in see.roster.iter() {
        let is_compared = match compared {
            Compared::Held => true,
            Compared::ProvenTo(asker) => host.is_proven() || asker == Some(id),
        };
        if is_compared && card_counts(see, id, host) {
            let hash = &mut hashes[bucket(id)];
            *hash = hash.wrapping_add(card_digest(id, host.card_mark()));
        }
    }
    hashes
}

/// The digest of all cards.
pub(crate) fn card_hash(see: &Scene) -> u64 {
    one_hash(&bucket_hashes(see, Compared::Held))
}

/// The buckets in which others hold other cards than this host.
pub(crate) fn different_buckets(see: &Scene, hashes: &[u32]) -> Vec<usize> {
    buckets_unlike(see, Compared::Held, hashes)
}

/// Those of them in which others may hold something that this host lacks: not where it only holds more, of hosts that have yet
/// to show that they are there.
pub(crate) fn buckets_with_news(see: &Scene, hashes: &[u32], different: Vec<usize>) -> Vec<usize> {
    let unlike = buckets_unlike(see, Compared::ProvenTo(None), hashes);
    different.into_iter().filter(|bucket| unlike.contains(bucket)).collect()
}

fn buckets_unlike(see: &Scene, compared: Compared, hashes: &[u32]) -> Vec<usize> {
    let own = short_hashes(&bucket_hashes(see, compared));
    (0..Message::BUCKETS).filter(|place| hashes.get(*place) != own.get(*place)).collect()
}

/// So many different buckets: something large happened.
pub(crate) fn is_much(different: &[usize]) -> bool {
    different.len() > Message::BUCKETS / DIFFERENT_SHARE
}

/// Somebody compares its cards with those that are held here.
pub(crate) fn answer_card_hash(see: &Scene, sender: &Sender, hash: u64, confirm: bool, out: &mut Effects) {
    let asker = see.reply_to(sender);
    let own = bucket_hashes(see, Compared::ProvenTo(sender.member));
    if one_hash(&own) != hash {
        out.push(Effect::Send(asker, Message::Buckets { hashes: short_hashes(&own) }));
    } else if confirm {
        out.push(Effect::Send(asker, Message::Agree));
    }
}

impl Sync {
    pub fn new(now: Timestamp) -> Self {
        Self {
            walk: Walk::default(),
            due: now,
            hurries_until: now,
            full: Budget::new(now, SERVED_BURST, SERVED_PAUSE),
            small: Budget::new(now, SMALL_BURST, SMALL_PAUSE),
            referred: Budget::new(now, REFERRED_BURST, REFERRED_PAUSE),
            refused: BTreeMap::new(),
            pauses: BTreeMap::new(),
        }
    }

    pub fn due(&self) -> Timestamp {
        self.due
    }

    /// Somebody came, went, is suspected, or says other things of itself. Who missed that shall not miss it for long.
    pub fn hurry(&mut self, now: Timestamp) {
        if self.hurries_until <= now {
            // Sooner by the same factor for all, so that they don't compare all at once.
            self.due = now.after(self.due.since(now) / HURRIED);
        }
        self.hurries_until = now.after(HURRY);
    }

    /// `id` has left the table.
    pub fn forget(&mut self, id: NodeId) {
        self.pauses.remove(&id);
    }

    /// `id` may not enter the table; it is not asked for again before `until`.
    pub fn refuse(&mut self, id: NodeId, until: Timestamp) {
        if self.refused.len() < REFUSED_MAX || self.refused.contains_key(&id) {
            self.refused.insert(id, until);
        }
    }

    pub fn refuses(&self, id: NodeId, now: Timestamp) -> bool {
        self.refused.get(&id).is_some_and(|until| *until > now)
    }

    /// valid_ips was read again.
    pub fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// `confirm`: who is asked shall say so where it agrees.
    pub fn tick(&mut self, see: &Scene, dice: &mut Dice, peers: &Peers, confirm: bool, out: &mut Effects) {
        if self.due > see.now {
            return;
        }
        let pause = (see.settings.interval / SYNCS_PER_INTERVAL).max(SYNC_PAUSE_MIN);
        let pause = if see.now < self.hurries_until { pause / HURRIED } else { pause };
        self.due = see.now.after(dice.jitter(pause, 5));
        self.refused.retain(|_, until| *until > see.now);
        if see.is_newcomer || see.settings.is_without(Omission::Comparisons) {
            return;
        }
        for _ in 0..PEERS_PASSED_OVER {
            let Some(peer) = self.walk.next_peer(see, dice, peers) else { return };
            if see.roster.get(peer).is_some() && !self.is_left_alone(see.now, peer) {
                let hash = card_hash(see);
                return out.push(Effect::Send(Destination::Member(peer), Message::CardHash { hash, confirm }));
            }
        }
    }

    fn is_left_alone(&self, now: Timestamp, peer: NodeId) -> bool {
        self.pauses.get(&peer).is_some_and(|pause| pause.until > now)
    }

    /// The next comparison with `peer` waits, longer each time, unless this one brings something.
    pub fn leave_alone(&mut self, see: &Scene, peer: NodeId) {
        if see.roster.get(peer).is_some() {
            let before = self.pauses.get(&peer).map_or(Duration::ZERO, |pause| pause.span);
            let span = (before * 2).clamp(see.settings.interval, see.settings.interval * PAUSE_INTERVALS_MAX);
            self.pauses.insert(peer, Pause { span, until: see.now.after(span) });
        }
    }

    /// `peer` held something new.
    pub fn learned_from(&mut self, peer: NodeId) {
        self.pauses.remove(&peer);
    }

    /// What to ask for, in stretches of the ring that each fit a datagram. Neighbouring stretches are joined
    /// where they fit together, with what lies between them; by a newcomer only within a group, since it asks somebody there.
    pub fn questions(&self, see: &Scene, different: &[usize]) -> Vec<Message> {
        let mut questions = Vec::new();
        let mut open: Option<(NodeId, NodeId, Vec<Known>)> = None;
        for place in different {
            let (from, to) = stretch(*place);
            if let Some((begin, end, known)) = &mut open
                && (!see.is_newcomer || contacts::share_group(see, *begin, from))
            {
                let joined = self.known_between(see, *begin, to);
                if joined.len() <= Message::ASKED_MAX {
                    (*end, *known) = (to, joined);
                    continue;
                }
            }
            questions.extend(open.take());
            let mut pieces = split_stretch(from, to, self.known_between(see, from, to));
            open = pieces.pop();
            questions.extend(pieces);
        }
        questions.extend(open);
        questions.into_iter().map(|(from, to, known)| Message::AskCards { from, to, known }).collect()
    }

    /// The cards that are held between two ids, and the hosts that are not wanted.
    fn known_between(&self, see: &Scene, from: NodeId, to: NodeId) -> Vec<Known> {
        let held = see.roster.range(from, to).filter(|(_, host)| host.card.is_some());
        let mut known: Vec<Known> = held
            .filter(|(id, host)| card_counts(see, *id, host) || host.has_left())
            .map(|(id, host)| Known { id, version: host.card_version() })
            .collect();
        let refused = self.refused.range(from..=to).filter(|(_, until)| **until > see.now);
        known.extend(refused.map(|(id, _)| Known { id: *id, version: Version::MAX }));
        known.sort_unstable();
        known.dedup_by_key(|known| known.id);
        known
    }

    /// Answers with the cards that the asker lacks, asks for those that are newer there.
    pub fn answer_cards(&mut self, see: &Scene, dice: &mut Dice, asked: &AskedCards, out: &mut Effects) {
        let AskedCards { asker, member, from, to, known } = *asked;
        let Some(size) = self.may_answer(see.now, asker) else {
            let is_lost = known.iter().all(|known| known.id != see.me);
            return if is_lost {
                self.refer(see, dice, asker, out)
            } else {
                out.push(Effect::Send(asker, Message::Busy))
            };
        };
        let most = size.cards();
        let theirs: BTreeMap<NodeId, Version> = known.iter().map(|known| (known.id, known.version)).collect();
        let mut lacking = Vec::new();
        let mut gone = Vec::new();
        for (id, host) in see.roster.range(from, to) {
            let held = theirs.get(&id).copied().unwrap_or_default();
            if host.has_left() && theirs.contains_key(&id) {
                gone.extend(see.roster.departure_of(see.now, id));
            } else if host.is_doubted() && theirs.contains_key(&id) {
                gone.extend(see.roster.suspicion_of(see.now, id));
            } else if host.card_version() > held && card_counts(see, id, host) && host.is_proven() && Some(id) != member
            {
                lacking.push(id);
            }
        }
        let newer_there: Vec<NodeId> = known
            .iter()
            .filter(|known| known.version != Version::MAX && known.id != see.me)
            .filter(|known| see.roster.get(known.id).is_none_or(|host| host.card_version() < known.version))
            .filter(|known| !self.refuses(known.id, see.now))
            // A newcomer is about to ask for the others anyway, and would get them twice.
            .filter(|known| !see.is_newcomer || contacts::share_group(see, known.id, see.me))
            .map(|known| known.id)
            .take(ANSWER_MAX)
            .collect();
        if !newer_there.is_empty() {
            out.push(Effect::Send(asker, Message::WantCards { ids: newer_there }));
        }
        if lacking.len() > most {
            dice.shuffle(&mut lacking);
            lacking.truncate(most);
            // A newcomer that can't be served whole goes on with this host, which it must know for that.
            if !theirs.contains_key(&see.me) && !lacking.contains(&see.me) {
                lacking[0] = see.me;
            }
        }
        let mut records = see.roster.cards_of(see.now, lacking);
        records.extend(gone);
        out.extend(size.answer(asker, records));
    }

    /// Somebody asks for the cards of these hosts.
    pub fn answer_wanted(&mut self, see: &Scene, asker: Destination, ids: &[NodeId], out: &mut Effects) {
        let Some(size) = self.may_answer(see.now, asker) else { return };
        let records = see.roster.cards_of(see.now, ids.iter().copied().take(size.cards()));
        out.extend(size.answer(asker, records));
    }

    /// How much an answer to `asker` may hold now; `None`: too many ask.
    fn may_answer(&mut self, now: Timestamp, asker: Destination) -> Option<Size> {
        let is_member = matches!(asker, Destination::Member(_));
        if is_member && self.full.take(now) { Some(Size::Full) } else { self.small.take(now).then_some(Size::Small) }
    }

    /// A newcomer that knows nobody gets to know this host, and a few whom it can ask instead.
    fn refer(&mut self, see: &Scene, dice: &mut Dice, asker: Destination, out: &mut Effects) {
        if !self.referred.take(see.now) {
            return;
        }
        let mut told = BTreeSet::from([see.me]);
        told.extend((0..REFERRALS).filter_map(|_| dice.pick(&see.census.living).copied()));
        if let Destination::Member(id) = asker {
            told.remove(&id);
        }
        out.push(Effect::Send(asker, Message::Found { records: see.roster.cards_of(see.now, told) }));
    }
}

/// All buckets in one number.
fn one_hash(buckets: &[u64]) -> u64 {
    buckets.iter().fold(0, |sum, hash| sum.wrapping_mul(31).wrapping_add(*hash))
}

/// Each bucket in half of its bits.
fn short_hashes(buckets: &[u64]) -> Vec<u32> {
    buckets.iter().map(|hash| (hash >> 32) as u32).collect()
}

/// A stretch of the ring in pieces that list at most [`Message::ASKED_MAX`] hosts each.
fn split_stretch(from: NodeId, to: NodeId, known: Vec<Known>) -> Vec<(NodeId, NodeId, Vec<Known>)> {
    let mut pieces = Vec::new();
    let mut start = from;
    let mut rest = known.as_slice();
    while rest.len() > Message::ASKED_MAX {
        let (piece, later) = rest.split_at(Message::ASKED_MAX);
        // A piece ends at its last host; the next begins there too, and finds that one known.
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
