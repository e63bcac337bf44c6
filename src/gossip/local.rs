//! What this host says of itself: its card and its reports, early news, refutations, and rule 6: only the
//! owner raises a version, and it stays above whatever is said in its name.

use std::collections::VecDeque;
use std::time::Duration;

use crate::authentic::{CHAIN_LINKS, HashChain, SessionKeys, report_code, sign_card, sign_suspicion};
use crate::model::{
    Age, Body, Card, ChainLink, Departure, Dice, Endpoint, NodeId, Record, RecordKind, Report, Signed, Statement,
    Suspicion, Timestamp, Version,
};

use super::context::{Effect, Effects, Scene};
use super::failure::liveness_report::{Sign, Witnesses};
use super::rate_limit::Budget;
use super::state::incarnation::Calendar;
use super::{Event, Identity};

/// The load is looked at this often between reports, so that a job start is known in seconds.
const EARLY_LOOK_MAX: Duration = Duration::from_secs(2);

/// Early reports: one per T, saved up to this many.
const EARLY_BURST: u32 = 3;

/// Refutations and rises above a forged version: three at once, since several hosts may accuse one that they don't
/// reach, then one a second: a forger may not make a host speak for it.
const REFUTATION_BURST: u32 = 3;
const REFUTATION_PAUSE: Duration = Duration::from_secs(1);

/// Hearing of itself with a higher version this often within [`TWIN_INTERVALS`] means that another host
/// speaks with this one's id.
const TWIN_RISES: usize = 3;
const TWIN_INTERVALS: u32 = 10;

/// At least this span, however short T is: of two machines with one address each is heard in turn, and one that is
/// not says nothing to anybody before it finds itself isolated.
const TWIN_SPAN_MIN: Duration = Duration::from_secs(300);

/// A session that somebody else spends, or that brought nothing back, is left for another one this often at most: a
/// new session is a new card for everybody.
const SESSION_PAUSE: Duration = Duration::from_secs(5);

/// Why the load is being read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Early,
    Witness,
    Routine,
    Refutation,
}

/// What a host knows of itself.
#[derive(Clone, Debug)]
pub(crate) struct OwnHost {
    id: NodeId,
    keys: SessionKeys,
    /// That its reports show; none where it proves nothing. With it the life that it belongs to.
    chain: Option<(u64, HashChain)>,
    is_twin: bool,
    identity: Identity,
    /// Of the newest report.
    version: Version,
    /// Of the newest card.
    card_version: Version,
    /// What its newest report and its newest card say.
    said: Option<Statement>,
    measuring: Option<Purpose>,
    /// The card changed, and is told with the next reading.
    card_untold: bool,
    report_due: Timestamp,
    early_due: Timestamp,
    early_budget: Budget,
    refutations: Budget,
    witnesses: Witnesses,
    /// A suspicion waits for its refutation.
    refutation_due: Option<Timestamp>,
    rises: VecDeque<Timestamp>,
    session_drawn: Timestamp,
    id_drawn: Option<Timestamp>,
}

impl OwnHost {
    pub fn new(now: Timestamp, identity: Identity, keys: SessionKeys, wall_seconds: u64, interval: Duration) -> Self {
        Self {
            id: identity.endpoint.id(),
            keys,
            chain: None,
            is_twin: false,
            identity,
            version: Version { incarnation: wall_seconds, sequence: 0 },
            card_version: Version { incarnation: wall_seconds, sequence: 0 },
            said: None,
            measuring: None,
            card_untold: false,
            report_due: now,
            early_due: now.after(interval.min(EARLY_LOOK_MAX)),
            early_budget: Budget::new(now, EARLY_BURST, interval),
            refutations: Budget::new(now, REFUTATION_BURST, REFUTATION_PAUSE),
            witnesses: Witnesses::new(now),
            refutation_due: None,
            rises: VecDeque::new(),
            session_drawn: now,
            id_drawn: None,
        }
    }

    pub fn due(&self) -> Timestamp {
        self.refutation_due.into_iter().fold(self.report_due.min(self.early_due), Timestamp::min)
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Where others are told that this host is.
    pub fn endpoint(&self) -> Endpoint {
        self.identity.endpoint
    }

    /// Another host seems to run with this one's id.
    pub fn is_twin(&self) -> bool {
        self.is_twin
    }

    /// What its newest report and its newest card say; nothing before the first reading.
    pub fn said(&self) -> Option<&Statement> {
        self.said.as_ref()
    }

    /// What its settings say of it.
    pub fn as_set(&self) -> &Body {
        &self.identity.slow
    }

    /// First byte of the hash of the key that this host puts first.
    pub fn first_key(&self) -> Option<u8> {
        self.identity.key_ids.first().copied()
    }

    /// Asks for a reading where one is due.
    pub fn tick(&mut self, see: &Scene, dice: &mut Dice, out: &mut Effects) {
        let interval = see.settings.interval;
        if self.report_due <= see.now {
            // The first pause is anywhere in T: hosts that start together don't speak together for ever.
            let pause = match self.said {
                None => dice.within(interval),
                Some(_) => dice.jitter(interval, 5),
            };
            self.report_due = see.now.after(pause);
            self.measure(Purpose::Routine, out);
        }
        if self.early_due <= see.now {
            self.early_due = see.now.after(interval.min(EARLY_LOOK_MAX));
            self.measure(Purpose::Early, out);
        }
        if self.refutation_due.is_some_and(|due| due <= see.now) && self.refutations.take(see.now) {
            self.refutation_due = None;
            self.measure(Purpose::Refutation, out);
        }
        let quiet = (interval * TWIN_INTERVALS).max(TWIN_SPAN_MIN);
        while self.rises.front().is_some_and(|rise| see.now.since(*rise) > quiet) {
            self.rises.pop_front();
        }
        if self.rises.is_empty() {
            self.is_twin = false;
        }
    }

    /// What it said is no longer so.
    pub fn restate(&mut self, out: &mut Effects) {
        self.measure(Purpose::Refutation, out);
    }

    fn measure(&mut self, purpose: Purpose, out: &mut Effects) {
        if self.measuring.is_none() {
            out.push(Effect::Measure);
        }
        self.measuring = self.measuring.max(Some(purpose));
    }

    /// A reading came.
    pub fn take_statement(&mut self, see: &Scene, statement: Statement, out: &mut Effects) {
        let is_urgent = statement.is_urgent;
        match self.measuring.take() {
            Some(Purpose::Routine) => {
                // A job start that is seen by chance in an ordinary reading is no less urgent.
                let early = self.said.is_some() && is_urgent && self.early_budget.take(see.now);
                self.publish(see, statement, out);
                out.push(if early { Effect::Tell(RecordKind::Report) } else { Effect::HandOver });
            }
            Some(Purpose::Refutation) => {
                self.publish(see, statement, out);
                // A card is told with the report that belongs to it.
                if !self.card_untold {
                    out.push(Effect::Refute);
                }
            }
            Some(Purpose::Witness) => self.publish(see, statement, out),
            Some(Purpose::Early) if is_urgent && self.early_budget.take(see.now) => {
                self.publish(see, statement, out);
                // It is as new as the next one would be. Where a job starts everywhere, they shall not all speak together from then on.
                self.report_due = see.now.after((see.settings.interval + self.report_due.since(see.now)) / 2);
                out.push(Effect::Tell(RecordKind::Report));
            }
            Some(Purpose::Early) | None => {}
        }
        let is_read = self.said.is_some() && self.measuring.is_none();
        if is_read && std::mem::take(&mut self.card_untold) {
            out.push(Effect::Tell(RecordKind::Card));
        }
    }

    /// Puts a new report into the table; a new card too, where what it says has changed.
    fn publish(&mut self, see: &Scene, statement: Statement, out: &mut Effects) {
        let outdates_card = statement.outdates_card;
        let is_first = self.said.replace(statement).is_none();
        if is_first || outdates_card {
            self.renew_card(see, out);
            self.card_untold |= !is_first;
        }
        self.raise_report(see, out);
    }

    /// A report of the reading that was taken just now. Its version is raised even when the load is unchanged: peers judge by the
    /// version that this host lives.
    fn raise_report(&mut self, see: &Scene, out: &mut Effects) {
        self.refutation_due = None;
        let Some(said) = &self.said else { return };
        let (quick, not_offered) = (said.quick.clone(), said.not_offered);
        let Some(version) = self.version.next() else { return self.take_new_salt(see, out) };
        if version.incarnation != self.version.incarnation || self.is_used_up(version) {
            self.version = Version { sequence: version.sequence - 1, ..version };
            self.renew_card(see, out);
            self.card_untold = true;
        }
        self.version = version;
        let card = self.card_version.sequence;
        let mut report = Report { id: self.id, version, card, not_offered, link: None, quick };
        let shown = self.chain.as_ref().and_then(|(_, chain)| chain.at(version.sequence));
        report.link = shown.map(|(link, next)| ChainLink { link, mac: report_code(&next, &report) });
        out.push(Effect::Say(Record::Report(report)));
        out.extend(Some(self.witnesses.take()).filter(|waiting| !waiting.is_empty()).map(Effect::Show));
    }

    /// `witness` hears this host, and another one does not: a report that is made now shows that one that this host lives.
    pub fn show_life(&mut self, see: &Scene, witness: NodeId, out: &mut Effects) {
        match self.witnesses.ask(see, witness) {
            Sign::Nothing => {}
            Sign::Newest => out.push(Effect::Show(vec![witness])),
            Sign::Next => self.measure(Purpose::Witness, out),
        }
    }

    /// The report of that version needs another chain.
    fn is_used_up(&self, version: Version) -> bool {
        self.chain.as_ref().is_some_and(|(_, chain)| chain.at(version.sequence).is_none())
    }

    /// A new version of the card, in the life of the reports.
    pub fn renew_card(&mut self, see: &Scene, out: &mut Effects) {
        let incarnation = self.version.incarnation;
        let sequence =
            if self.card_version.incarnation == incarnation { self.card_version.sequence.saturating_add(1) } else { 1 };
        self.card_version = Version { incarnation, sequence };
        let next = Version { sequence: self.version.sequence.saturating_add(1), incarnation };
        if self.chain.as_ref().is_none_or(|(life, _)| *life != incarnation) || self.is_used_up(next) {
            let new = || (incarnation, HashChain::new(&self.keys, incarnation, self.version.sequence));
            self.chain = self.keys.public().map(|_| new());
        }
        let signed = self.keys.public().zip(self.chain.as_ref()).map(|(key, (_, chain))| {
            let (base, anchor) = chain.anchor();
            Box::new(Signed { key, base, anchor, signature: [0; 64] })
        });
        let identity = &self.identity;
        let mut card = Card {
            id: self.id,
            version: self.card_version,
            name: identity.name.clone(),
            endpoint: identity.endpoint,
            more_addresses: identity.more_addresses.clone(),
            session: self.keys.session(),
            key_ids: identity.key_ids.clone(),
            interval: Age::from_duration(see.settings.interval),
            collector: see.settings.collector,
            signed,
            slow: self.said.as_ref().map_or(&identity.slow, |said| &said.slow).clone(),
        };
        sign_card(&self.keys, &mut card);
        out.push(Effect::Say(Record::Card(Box::new(card))));
    }

    /// What others say of this host.
    pub fn hear(&mut self, see: &Scene, dice: &mut Dice, made: Timestamp, record: &Record, out: &mut Effects) {
        let held = see.roster.get(self.id);
        match record {
            Record::Card(card) if card.endpoint != self.identity.endpoint => {
                let (theirs, mine) = (&card.endpoint, &self.identity.endpoint);
                if (theirs.address, theirs.port) < (mine.address, mine.port) {
                    self.take_new_salt(see, out);
                }
            }
            Record::Card(card) => {
                let own = held.and_then(|host| host.card.as_ref());
                let foreign = card.version == self.card_version && own.is_some_and(|own| *own.record != **card);
                if card.version > self.card_version || foreign {
                    self.rise_above(see, card.version, out);
                }
            }
            Record::Report(report) => self.hear_version(see, report.version, out),
            Record::Unknown(unknown) => self.hear_version(see, unknown.version, out),
            Record::Departure(departure) => {
                if departure.version >= self.version {
                    self.rise_above(see, departure.version, out);
                }
            }
            Record::Suspicion(suspicion) => {
                let newest = held.and_then(|host| host.report.as_ref()).map(|held| held.made);
                if newest.is_none_or(|newest| newest <= made) {
                    self.refutation_due = Some(self.refutations.ready().max(see.now));
                    self.tick(see, dice, out);
                    out.push(Effect::NotHeardBy(suspicion.by));
                }
            }
        }
    }

    /// A version that others hold of this host.
    pub fn hear_version(&mut self, see: &Scene, version: Version, out: &mut Effects) {
        if version > self.version {
            self.rise_above(see, version, out);
        }
    }

    /// Rule 6: goes above a version that somebody has of this host (an earlier life of its own, a forger, a
    /// twin).
    fn rise_above(&mut self, see: &Scene, version: Version, out: &mut Effects) {
        if see.calendar.is_believed_by_nobody(see.now, version.incarnation) || !self.refutations.take(see.now) {
            return;
        }
        let latest = see.calendar.latest_own_life(see.now);
        let above = version.max(self.version).next_life().filter(|above| above.incarnation <= latest);
        let Some(above) = above else { return self.take_new_salt(see, out) };
        self.version = Version { sequence: 0, ..above };
        self.note_rise(see, out);
        self.change_card(see, out);
    }

    fn note_rise(&mut self, see: &Scene, out: &mut Effects) {
        self.rises.push_back(see.now);
        if self.rises.len() < TWIN_RISES {
            return;
        }
        if !std::mem::replace(&mut self.is_twin, true) {
            out.push(Effect::Event(Event::Twin));
        }
        self.rises.truncate(TWIN_RISES);
        self.draw_session_after(see, see.settings.interval, out);
    }

    /// Others may hold the session to be spent. That of a key is nobody else's.
    pub fn doubt_session(&mut self, see: &Scene, out: &mut Effects) {
        if !self.keys.session().has_key() {
            self.leave_session(see, out);
        }
    }

    /// The session is spent: another one.
    pub fn leave_session(&mut self, see: &Scene, out: &mut Effects) {
        self.draw_session_after(see, SESSION_PAUSE, out);
    }

    /// A new session is a new card for everybody: a forger may not ask for one after the other.
    fn draw_session_after(&mut self, see: &Scene, pause: Duration, out: &mut Effects) {
        if see.now.since(self.session_drawn) >= pause {
            self.session_drawn = see.now;
            out.push(Effect::DrawSession);
        }
    }

    /// The card is another one. It is told with figures that are read for it: those of the last report are as old as
    /// that is, and a report of another life says nothing of this one.
    fn change_card(&mut self, see: &Scene, out: &mut Effects) {
        self.renew_card(see, out);
        self.card_untold = true;
        self.measure(Purpose::Refutation, out);
    }

    /// An id that is free: the old one is taken, or its version cannot be exceeded.
    fn take_new_salt(&mut self, see: &Scene, out: &mut Effects) {
        if self.id_drawn.is_some_and(|drawn| see.now.since(drawn) < SESSION_PAUSE) {
            return;
        }
        self.id_drawn = Some(see.now);
        // A new id has no past: who has come to the end of all lives begins with the first.
        if self.version.next_life().is_none() {
            self.version = Version::default();
        }
        self.identity.endpoint.salt = self.identity.endpoint.salt.wrapping_add(1);
        self.take_id(see, out);
        // Whoever asks at this address learns by it that the host of the old id is gone.
        out.push(Effect::DrawSession);
    }

    /// Where the clock was far ahead at the start nobody believes what this host says: it begins anew, with a life that is
    /// dated as those of others are.
    pub fn follow_calendar(&mut self, see: &Scene, out: &mut Effects) {
        let others = see.roster.iter().filter(|(id, _)| *id != self.id);
        let newest = others.map(|(_, host)| host.card_version().incarnation).max().filter(|newest| *newest > 0);
        let latest = newest.map(|newest| Calendar::new(see.now, newest).latest_own_life(see.now));
        if latest.is_some_and(|latest| latest < self.version.incarnation) {
            self.version = Version { incarnation: newest.unwrap_or_default(), sequence: 0 };
            self.take_new_salt(see, out);
        }
    }

    /// Has come this far with its versions, as after a long life.
    #[cfg(test)]
    pub fn wear_out(&mut self, version: Version) {
        self.version = version;
    }

    /// From now on this host is the one at its endpoint.
    fn take_id(&mut self, see: &Scene, out: &mut Effects) {
        let before = std::mem::replace(&mut self.id, self.identity.endpoint.id());
        out.push(Effect::Renamed(before));
        self.change_card(see, out);
        out.push(Effect::BeginRounds);
    }

    /// Whether others reach this host where they would reach one with `identity`.
    pub fn is_at(&self, identity: &Identity) -> bool {
        identity.endpoint.socket() == self.identity.endpoint.socket()
    }

    /// The addresses of this host changed: where others reached it the old host has left, and a new one joins.
    pub fn take_identity(&mut self, see: &Scene, mut identity: Identity, out: &mut Effects) {
        if self.is_at(&identity) {
            identity.endpoint.salt = self.identity.endpoint.salt;
            self.identity = identity;
            self.renew_card(see, out);
            return out.push(Effect::Tell(RecordKind::Card));
        }
        self.identity = identity;
        self.take_id(see, out);
        // A clone that moves shares its session with the one that stays, and each would be refused for the other's
        // counters.
        out.push(Effect::DrawSession);
    }

    /// The settings and the keys were read again.
    pub fn take_settings_and_keys(&mut self, see: &Scene, slow: Body, key_ids: Vec<u8>, out: &mut Effects) {
        if (&self.identity.slow, &self.identity.key_ids) != (&slow, &key_ids) {
            self.identity.slow = slow;
            self.identity.key_ids = key_ids;
            self.change_card(see, out);
        }
    }

    /// A new session was drawn.
    pub fn take_session(&mut self, see: &Scene, keys: SessionKeys, out: &mut Effects) {
        (self.keys, self.chain) = (keys, None);
        self.session_drawn = see.now;
        self.change_card(see, out);
    }

    /// The next life, dated `hint` where that is later: a machine restored from a snapshot goes above what it said after the
    /// snapshot was taken.
    pub fn begin_life(&mut self, hint: u64, out: &mut Effects) {
        if let Some(next) = self.version.next_life() {
            self.version = Version { incarnation: next.incarnation.max(hint), sequence: 0 };
        }
        out.push(Effect::DrawSession);
    }

    /// Tells everybody that this host leaves.
    pub fn say_goodbye(&mut self, out: &mut Effects) {
        let Some(mut version) = self.version.next() else { return };
        // Whoever hears that can go on with this chain: its last report was this.
        let chain = self.chain.take().filter(|(life, _)| *life == version.incarnation).map(|(_, chain)| chain);
        let end = chain.map(|chain| {
            version.sequence = chain.anchor().0.saturating_add(CHAIN_LINKS);
            chain.end()
        });
        self.version = version;
        out.push(Effect::Depart(Departure { id: self.id, version, end, tail: Body::default() }));
    }

    /// This host believes that `id` has crashed, of which it holds that version.
    pub fn accuse(&self, id: NodeId, version: Version) -> Suspicion {
        let mut suspicion = Suspicion { id, version, by: self.id, signature: None, tail: Body::default() };
        sign_suspicion(&self.keys, &mut suspicion);
        suspicion
    }
}
