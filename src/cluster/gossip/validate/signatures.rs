//! Record authentication, which stops members from forging each other's cards, reports, departures and suspicions.
//!
//! A card is signed with the session key, which `address` and `corroboration` bind to the host. Each report reveals the
//! next link of a hash chain anchored in the card. Its content is verified by the following report, so tampering by a
//! relay is detected one report later.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::cluster::auth::{CHAIN_LINKS, ShownLink, is_its_accusers, is_its_owners, report_code};
use crate::model::{Card, Departure, HashLink, IdMap, NodeId, Record, Report, Sender, Suspicion, Timestamp, Version};

use crate::cluster::gossip::context::Context;
use crate::cluster::gossip::rate_limit::TokenBucket;

/// Ring successors whose suspicions are accepted. This is twice the number of watchers, because views of the ring
/// differ.
const ACCUSERS: usize = 6;

/// Maximum reports that an accuser may be behind, which prevents replay of old suspicions.
const ACCUSER_LACKS_MAX: u32 = 4;

/// Per-member limit on hash operations: a burst of about a sixth of a CPU second, needed to join a large cluster, then
/// a sixtieth of a core. Unverified senders share one limit.
const HASHES_BURST: u32 = 1 << 20;
const HASHES_PAUSE: Duration = Duration::from_micros(10);

/// The cost of a signature check, in hashes.
const SIGNATURE: u32 = 300;

/// Maximum number of rate-limited members.
const MEMBERS_MAX: usize = 16_384;

/// A copy of a suspicion that is this much younger cannot be explained by rounding.
const YOUNGER_MAX: Duration = Duration::from_millis(500);

/// Verifies records and tracks each peer's hash chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordVerifier {
    known: IdMap<ChainState>,
    /// Rate limits by verified sender address.
    budgets: BTreeMap<Option<IpAddr>, TokenBucket>,
}

#[derive(Clone, Copy, Debug)]
struct ChainState {
    /// Identifies the chain.
    anchor: HashLink,
    shown: ShownLink,
    /// Address of the peer that delivered the latest link.
    by: IpAddr,
    /// Whether that peer was the owner.
    is_first_hand: bool,
}

/// The peer that delivered a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    pub sender: &'a Sender,
    /// Its verified address, if any.
    pub voucher: Option<IpAddr>,
}

impl Source<'_> {
    /// The verified address, or else the source address.
    pub fn address(&self) -> IpAddr {
        self.voucher.unwrap_or(self.sender.address.ip())
    }
}

/// The result of authenticating a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authenticity {
    /// Authentic. `forger` is set if it shows that the previous report was altered.
    Genuine { forger: Option<IpAddr> },
    /// The owner's own copy, which replaces one that `forger` altered.
    Restored { forger: IpAddr },
    /// A suspicion from a non-neighbour, used only by hosts that can verify it.
    FromNonNeighbour,
    /// A suspicion that is too many reports behind and may be a replay.
    Stale,
    /// The record does not match the stored card, or there is no card.
    CardMismatch,
    /// Unverifiable or redundant.
    Dropped,
    /// Not created by its claimed author.
    Forged,
}

const GENUINE: Authenticity = Authenticity::Genuine { forger: None };

impl RecordVerifier {
    /// Drops the state of a host that was removed from the table.
    pub fn forget(&mut self, id: NodeId) {
        self.known.remove(id);
    }

    /// Authenticates a record created at `made`, and fills in a report's incarnation.
    pub fn verify(&mut self, cx: &Context, by: Source<'_>, made: Timestamp, record: &mut Record) -> Authenticity {
        let card = cx.roster.get(record.id()).and_then(|host| host.card.as_ref()).map(|held| &*held.record);
        match record {
            Record::Card(new) => self.verify_card(cx, by, card, new),
            Record::Report(report) => self.verify_report(cx, by, made, card, report),
            Record::Departure(departure) => self.verify_departure(cx, by, card, departure),
            Record::Suspicion(suspicion) => self.verify_suspicion(cx, by, made, suspicion),
            // Unknown kinds cannot be verified by this version.
            Record::Unknown(_) => GENUINE,
        }
    }

    /// The decoder has already checked that the session matches the key.
    fn verify_card(&mut self, cx: &Context, by: Source<'_>, held: Option<&Card>, card: &Card) -> Authenticity {
        let is_news = held.is_none_or(|held| held.version <= card.version && held != card);
        match &card.signed {
            Some(_) if is_news && !self.may_cost(cx.now, by, SIGNATURE) => Authenticity::Dropped,
            Some(signed) if is_news && !is_its_owners(card, signed) => Authenticity::Forged,
            Some(_) | None => GENUINE,
        }
    }

    fn verify_report(
        &mut self,
        cx: &Context,
        by: Source<'_>,
        made: Timestamp,
        card: Option<&Card>,
        report: &mut Report,
    ) -> Authenticity {
        let host = cx.roster.get(report.id);
        let is_made_older =
            |report: &Report| host.is_some_and(|host| host.is_made_older(made, report, cx.live_set.expiry(host)));
        let signed = card.and_then(|card| Some((card, card.signed.as_ref()?)));
        let ((card, signed), shows) = match (signed, &report.link) {
            (Some(signed), Some(shows)) => (signed, *shows),
            (None, None) => return if is_made_older(report) { Authenticity::Dropped } else { GENUINE },
            (Some(_), None) | (None, Some(_)) => return Authenticity::CardMismatch,
        };
        let shown = ShownLink { sequence: report.version.sequence, link: shows.link };
        let known = self.known.get(report.id).copied().filter(|author| author.anchor == signed.anchor);
        let last = known.map_or(ShownLink::of(signed), |author| author.shown);
        let (older, newer) = if shown.sequence > last.sequence { (last, shown) } else { (shown, last) };
        let Some(distance) = older.distance(newer.sequence.into()) else { return Authenticity::CardMismatch };
        if !self.may_cost(cx.now, by, distance) {
            return Authenticity::Dropped;
        }
        let Some(next) = older.follow(card.session, newer.sequence.into(), &newer.link) else {
            return Authenticity::CardMismatch;
        };
        report.version.incarnation = card.version.incarnation;
        // Reject before advancing the chain, because the next copy may be valid.
        if is_made_older(report) {
            return Authenticity::Dropped;
        }
        let held = host.and_then(|host| host.report.as_ref()).map(|held| &held.record);
        let is_first_hand = by.sender.session == card.session;
        let author = ChainState { anchor: signed.anchor, shown, by: by.address(), is_first_hand };
        if shown.sequence > last.sequence {
            let before = held.filter(|held| known.is_some() && held.version.sequence == last.sequence);
            let is_changed = |held: &&Report| held.link.is_some_and(|shown| shown.mac != report_code(&next, held));
            let forger = before.filter(is_changed).and(known).map(|author| author.by);
            self.known.insert(report.id, author);
            return Authenticity::Genuine { forger };
        }
        if held.is_some_and(|held| held == report || held.version > report.version) {
            return GENUINE;
        }
        match known.filter(|_| is_first_hand) {
            // Among third-party copies the first wins. The owner's copy overrides it.
            None => Authenticity::Dropped,
            Some(before) if !before.is_first_hand => {
                self.known.insert(report.id, author);
                Authenticity::Restored { forger: before.by }
            }
            // A clone has the same keys. The merge reports the conflict.
            Some(_) => GENUINE,
        }
    }

    /// A departure must reveal the last link, which only the owner knows.
    fn verify_departure(
        &mut self,
        cx: &Context,
        by: Source<'_>,
        card: Option<&Card>,
        departure: &Departure,
    ) -> Authenticity {
        let Some((card, signed)) = card.and_then(|card| Some((card, card.signed.as_ref()?))) else { return GENUINE };
        let held = cx.roster.get(departure.id).and_then(|host| host.departure.as_ref());
        if held.is_some_and(|held| held.record == *departure) {
            return GENUINE;
        }
        // It must supersede every report of the chain, since the last link lets any peer forge them.
        let sequence = u64::from(signed.base) + u64::from(CHAIN_LINKS);
        let Version { incarnation, sequence: said } = departure.version;
        let is_the_last = incarnation == card.version.incarnation && u64::from(said) == sequence;
        let Some(end) = departure.end.filter(|_| is_the_last) else { return Authenticity::Forged };
        let last = self.known.get(departure.id).filter(|author| author.anchor == signed.anchor);
        let last = last.map_or(ShownLink::of(signed), |author| author.shown);
        if !last.distance(sequence).is_some_and(|distance| self.may_cost(cx.now, by, distance)) {
            return Authenticity::Dropped;
        }
        if last.follow(card.session, sequence, &end).is_some() { GENUINE } else { Authenticity::Forged }
    }

    fn verify_suspicion(
        &mut self,
        cx: &Context,
        by: Source<'_>,
        made: Timestamp,
        suspicion: &Suspicion,
    ) -> Authenticity {
        let signed = |id: NodeId| cx.roster.get(id)?.card.as_ref()?.record.signed.as_ref();
        if signed(suspicion.id).is_none() {
            return GENUINE;
        }
        // Only the accuser may renew a suspicion.
        let is_own_word = by.sender.member == Some(suspicion.by);
        let held = cx.roster.get(suspicion.id).and_then(|host| host.suspicion.as_ref());
        let copied = held.filter(|held| held.record == *suspicion && !is_own_word);
        let life = cx.roster.get(suspicion.id).map(|host| host.version().incarnation);
        if suspicion.by == cx.me
            || life > Some(suspicion.version.incarnation)
            || copied.is_some_and(|held| made > held.made.after(YOUNGER_MAX))
        {
            return Authenticity::Dropped;
        }
        if copied.is_some() && !is_old(cx, suspicion) {
            return GENUINE;
        }
        match signed(suspicion.by) {
            Some(_) if !self.may_cost(cx.now, by, SIGNATURE) => Authenticity::Dropped,
            Some(accuser) if !is_its_accusers(suspicion, &accuser.key) => Authenticity::Forged,
            Some(_) | None if is_old(cx, suspicion) => Authenticity::Stale,
            // In a partial partition a non-neighbour can be a legitimate watcher.
            Some(_) if is_near(cx, suspicion.id, suspicion.by) => GENUINE,
            Some(_) | None => Authenticity::FromNonNeighbour,
        }
    }

    fn may_cost(&mut self, now: Timestamp, by: Source<'_>, hashes: u32) -> bool {
        if self.budgets.len() >= MEMBERS_MAX && !self.budgets.contains_key(&by.voucher) {
            self.budgets.retain(|_, budget| !budget.is_full(now));
            if self.budgets.len() >= MEMBERS_MAX {
                return false;
            }
        }
        let new = || TokenBucket::new(now, HASHES_BURST, HASHES_PAUSE);
        self.budgets.entry(by.voucher).or_insert_with(new).take_many(now, hashes + 1)
    }
}

/// Whether all hosts accept a suspicion of `id` raised by `by`.
pub(crate) fn counts_for_all(cx: &Context, id: NodeId, by: NodeId) -> bool {
    !is_signed(cx, id) || is_near(cx, id, by)
}

/// Whether to reissue an active suspicion that late-arriving reports have made too stale for other hosts. A
/// non-neighbour's suspicion is never promoted this way.
pub(crate) fn is_to_renew(cx: &Context, id: NodeId) -> bool {
    let counted = |held: &Suspicion| [held.by, cx.me].iter().all(|by| is_signed(cx, *by) && is_near(cx, id, *by));
    cx.roster.active_suspicion(id).is_some_and(|held| is_signed(cx, id) && is_old(cx, held) && counted(held))
}

fn is_signed(cx: &Context, id: NodeId) -> bool {
    cx.roster.get(id).and_then(|host| host.card.as_ref()).is_some_and(|held| held.record.signed.is_some())
}

/// Whether `by` is among the first [`ACCUSERS`] unsuspected successors of `id`.
fn is_near(cx: &Context, id: NodeId, by: NodeId) -> bool {
    let living = &cx.live_set.living;
    let place = living.partition_point(|other| *other <= id);
    let around = living[place..].iter().chain(&living[..place]).copied().filter(|other| *other != id);
    let counts = |other: &NodeId| *other == by || cx.roster.get(*other).is_some_and(|host| !host.is_suspected());
    around.filter(counts).take(ACCUSERS).any(|other| other == by)
}

fn is_old(cx: &Context, suspicion: &Suspicion) -> bool {
    let Some(held) = cx.roster.get(suspicion.id).map(|host| host.version()) else { return false };
    let lacks = held.sequence.saturating_sub(suspicion.version.sequence);
    held.incarnation > suspicion.version.incarnation
        || held.incarnation == suspicion.version.incarnation && lacks > ACCUSER_LACKS_MAX
}
