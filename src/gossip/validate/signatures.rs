//! Whose word a record is. Where a host proves what it says (`authentic`), nobody else makes, renews or changes its card or its
//! reports, says goodbye in its name, or accuses another host in it.
//!
//! Its card is signed with the key of its session, and whether that session is a host's own is shown by its address (`proof`, `voices`). A
//! report shows the next link of a chain that the card anchors. What a report says is known to be its owner's when the next
//! one comes: until then a relay could have changed it, and is found out after that.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::authentic::{CHAIN_LINKS, ShownLink, is_its_accusers, is_its_owners, report_code};
use crate::model::{Card, Departure, HashLink, IdMap, NodeId, Record, Report, Sender, Suspicion, Timestamp, Version};

use crate::gossip::context::Scene;
use crate::gossip::rate_limit::Budget;

/// A host is watched by its next three on the ring. Who knows other hosts than this one may take others for them.
const ACCUSERS: usize = 6;

/// An accuser may lack the last reports of its suspect, but not many: else an old accusation could be raised again.
const ACCUSER_LACKS_MAX: u32 = 4;

/// Hashes that one member may cost here: a sixth of a second at once, as a newcomer needs that learns of a large network from a few
/// hosts, and then a sixtieth of a processor. Whoever has yet to show where it is shares with all others like it.
const HASHES_BURST: u32 = 1 << 20;
const HASHES_PAUSE: Duration = Duration::from_micros(10);

/// To check a signature costs as much as so many.
const SIGNATURE: u32 = 300;

/// Members whose hashes are counted.
const MEMBERS_MAX: usize = 16_384;

/// A copy of a suspicion that is so much younger was not made by ages that are rounded.
const YOUNGER_MAX: Duration = Duration::from_millis(500);

/// What this host knows of the chains of others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Authors {
    known: IdMap<Author>,
    /// By where they are.
    budgets: BTreeMap<Option<IpAddr>, Budget>,
}

#[derive(Clone, Copy, Debug)]
struct Author {
    /// Which chain it is.
    anchor: HashLink,
    shown: ShownLink,
    /// Where who brought the report is that showed it.
    by: IpAddr,
    /// It was the host itself.
    is_first_hand: bool,
}

/// Who brings something.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bringer<'a> {
    pub sender: &'a Sender,
    /// Where it is, if it has shown that it is there.
    pub voice: Option<IpAddr>,
}

impl Bringer<'_> {
    /// Where it is; where it has not shown that, where it says.
    pub fn address(&self) -> IpAddr {
        self.voice.unwrap_or(self.sender.address.ip())
    }
}

/// Whose word it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Word {
    /// That of the host that it names. `forger`: who brought what is held has changed what the host said.
    Genuine { forger: Option<IpAddr> },
    /// The host says itself what somebody there has changed: that makes room.
    Restored { forger: IpAddr },
    /// That of a host that says it of another one which it is not there to watch: only who can see for itself listens.
    OfAStranger,
    /// That of an accuser that lacks many reports of its suspect. It may be an old one that somebody tells again.
    Stale,
    /// It belongs to another card than the one that is here, or to none.
    OfAnotherCard,
    /// Nobody can tell, or it says nothing new.
    Dropped,
    /// Somebody else's.
    Forged,
}

const GENUINE: Word = Word::Genuine { forger: None };

impl Authors {
    /// `id` has left the table.
    pub fn forget(&mut self, id: NodeId) {
        self.known.remove(id);
    }

    /// Judges what was brought, which was made at `made`. A report gets the life to which it belongs.
    pub fn judge(&mut self, see: &Scene, by: Bringer<'_>, made: Timestamp, record: &mut Record) -> Word {
        let card = see.roster.get(record.id()).and_then(|host| host.card.as_ref()).map(|held| &*held.record);
        match record {
            Record::Card(new) => self.judge_card(see, by, card, new),
            Record::Report(report) => self.judge_report(see, by, made, card, report),
            Record::Departure(departure) => self.judge_departure(see, by, card, departure),
            Record::Suspicion(suspicion) => self.judge_suspicion(see, by, made, suspicion),
            // Of what only newer versions know, nobody here can tell whose it is.
            Record::Unknown(_) => GENUINE,
        }
    }

    /// Its session is that of its key, or it would not have been read.
    fn judge_card(&mut self, see: &Scene, by: Bringer<'_>, held: Option<&Card>, card: &Card) -> Word {
        let is_news = held.is_none_or(|held| held.version <= card.version && held != card);
        match &card.signed {
            Some(_) if is_news && !self.may_cost(see.now, by, SIGNATURE) => Word::Dropped,
            Some(signed) if is_news && !is_its_owners(card, signed) => Word::Forged,
            Some(_) | None => GENUINE,
        }
    }

    fn judge_report(
        &mut self,
        see: &Scene,
        by: Bringer<'_>,
        made: Timestamp,
        card: Option<&Card>,
        report: &mut Report,
    ) -> Word {
        let host = see.roster.get(report.id);
        let is_made_older =
            |report: &Report| host.is_some_and(|host| host.is_made_older(made, report, see.census.horizon(host)));
        let signed = card.and_then(|card| Some((card, card.signed.as_ref()?)));
        let ((card, signed), shows) = match (signed, &report.link) {
            (Some(signed), Some(shows)) => (signed, *shows),
            (None, None) => return if is_made_older(report) { Word::Dropped } else { GENUINE },
            (Some(_), None) | (None, Some(_)) => return Word::OfAnotherCard,
        };
        let shown = ShownLink { sequence: report.version.sequence, link: shows.link };
        let known = self.known.get(report.id).copied().filter(|author| author.anchor == signed.anchor);
        let last = known.map_or(ShownLink::of(signed), |author| author.shown);
        let (older, newer) = if shown.sequence > last.sequence { (last, shown) } else { (shown, last) };
        let Some(distance) = older.distance(newer.sequence.into()) else { return Word::OfAnotherCard };
        if !self.may_cost(see.now, by, distance) {
            return Word::Dropped;
        }
        let Some(next) = older.follow(card.session, newer.sequence.into(), &newer.link) else {
            return Word::OfAnotherCard;
        };
        report.version.incarnation = card.version.incarnation;
        // Before anything is remembered of it: the next copy may be right.
        if is_made_older(report) {
            return Word::Dropped;
        }
        let held = host.and_then(|host| host.report.as_ref()).map(|held| &held.record);
        let is_first_hand = by.sender.session == card.session;
        let author = Author { anchor: signed.anchor, shown, by: by.address(), is_first_hand };
        if shown.sequence > last.sequence {
            let before = held.filter(|held| known.is_some() && held.version.sequence == last.sequence);
            let is_changed = |held: &&Report| held.link.is_some_and(|shown| shown.mac != report_code(&next, held));
            let forger = before.filter(is_changed).and(known).map(|author| author.by);
            self.known.insert(report.id, author);
            return Word::Genuine { forger };
        }
        if held.is_some_and(|held| held == report || held.version > report.version) {
            return GENUINE;
        }
        match known.filter(|_| is_first_hand) {
            // Of what others say what came first counts, and before that the host itself.
            None => Word::Dropped,
            Some(before) if !before.is_first_hand => {
                self.known.insert(report.id, author);
                Word::Restored { forger: before.by }
            }
            // Another one has its keys (a clone), and is told so.
            Some(_) => GENUINE,
        }
    }

    /// Only its owner knows the end of a chain.
    fn judge_departure(&mut self, see: &Scene, by: Bringer<'_>, card: Option<&Card>, departure: &Departure) -> Word {
        let Some((card, signed)) = card.and_then(|card| Some((card, card.signed.as_ref()?))) else { return GENUINE };
        let held = see.roster.get(departure.id).and_then(|host| host.departure.as_ref());
        if held.is_some_and(|held| held.record == *departure) {
            return GENUINE;
        }
        // It comes after all reports of that chain: whoever hears the end can make them.
        let sequence = u64::from(signed.base) + u64::from(CHAIN_LINKS);
        let Version { incarnation, sequence: said } = departure.version;
        let is_the_last = incarnation == card.version.incarnation && u64::from(said) == sequence;
        let Some(end) = departure.end.filter(|_| is_the_last) else { return Word::Forged };
        let last = self.known.get(departure.id).filter(|author| author.anchor == signed.anchor);
        let last = last.map_or(ShownLink::of(signed), |author| author.shown);
        if !last.distance(sequence).is_some_and(|distance| self.may_cost(see.now, by, distance)) {
            return Word::Dropped;
        }
        if last.follow(card.session, sequence, &end).is_some() { GENUINE } else { Word::Forged }
    }

    fn judge_suspicion(&mut self, see: &Scene, by: Bringer<'_>, made: Timestamp, suspicion: &Suspicion) -> Word {
        let signed = |id: NodeId| see.roster.get(id)?.card.as_ref()?.record.signed.as_ref();
        if signed(suspicion.id).is_none() {
            return GENUINE;
        }
        // Nobody but its accuser raises one again.
        let is_own_word = by.sender.member == Some(suspicion.by);
        let held = see.roster.get(suspicion.id).and_then(|host| host.suspicion.as_ref());
        let copied = held.filter(|held| held.record == *suspicion && !is_own_word);
        let life = see.roster.get(suspicion.id).map(|host| host.version().incarnation);
        if suspicion.by == see.me
            || life > Some(suspicion.version.incarnation)
            || copied.is_some_and(|held| made > held.made.after(YOUNGER_MAX))
        {
            return Word::Dropped;
        }
        if copied.is_some() && !is_old(see, suspicion) {
            return GENUINE;
        }
        match signed(suspicion.by) {
            Some(_) if !self.may_cost(see.now, by, SIGNATURE) => Word::Dropped,
            Some(accuser) if !is_its_accusers(suspicion, &accuser.key) => Word::Forged,
            Some(_) | None if is_old(see, suspicion) => Word::Stale,
            // Where not all reach each other, others than its neighbours may watch a host.
            Some(_) if is_near(see, suspicion.id, suspicion.by) => GENUINE,
            Some(_) | None => Word::OfAStranger,
        }
    }

    fn may_cost(&mut self, now: Timestamp, by: Bringer<'_>, hashes: u32) -> bool {
        if self.budgets.len() >= MEMBERS_MAX && !self.budgets.contains_key(&by.voice) {
            self.budgets.retain(|_, budget| !budget.is_full(now));
            if self.budgets.len() >= MEMBERS_MAX {
                return false;
            }
        }
        let new = || Budget::new(now, HASHES_BURST, HASHES_PAUSE);
        self.budgets.entry(by.voice).or_insert_with(new).take_many(now, hashes + 1)
    }
}

/// Whether a suspicion that `by` raises of `id` counts for all others.
pub(crate) fn counts_for_all(see: &Scene, id: NodeId, by: NodeId) -> bool {
    !is_signed(see, id) || is_near(see, id, by)
}

/// Whether this host is to raise anew the suspicion that it believes of `id`: the last reports of that host came after it, and whoever
/// got those first does not take it. No stranger's word is made a neighbour's by that.
pub(crate) fn is_to_renew(see: &Scene, id: NodeId) -> bool {
    let counted = |held: &Suspicion| [held.by, see.me].iter().all(|by| is_signed(see, *by) && is_near(see, id, *by));
    see.roster.doubt(id).is_some_and(|held| is_signed(see, id) && is_old(see, held) && counted(held))
}

fn is_signed(see: &Scene, id: NodeId) -> bool {
    see.roster.get(id).and_then(|host| host.card.as_ref()).is_some_and(|held| held.record.signed.is_some())
}

/// Whether `by` is one of the next few after `id`, those not counted that are suspected themselves.
fn is_near(see: &Scene, id: NodeId, by: NodeId) -> bool {
    let living = &see.census.living;
    let place = living.partition_point(|other| *other <= id);
    let around = living[place..].iter().chain(&living[..place]).copied().filter(|other| *other != id);
    let counts = |other: &NodeId| *other == by || see.roster.get(*other).is_some_and(|host| !host.is_doubted());
    around.filter(counts).take(ACCUSERS).any(|other| other == by)
}

fn is_old(see: &Scene, suspicion: &Suspicion) -> bool {
    let Some(held) = see.roster.get(suspicion.id).map(|host| host.version()) else { return false };
    let lacks = held.sequence.saturating_sub(suspicion.version.sequence);
    held.incarnation > suspicion.version.incarnation
        || held.incarnation == suspicion.version.incarnation && lacks > ACCUSER_LACKS_MAX
}
