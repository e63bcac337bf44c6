//! The local host's records: its card, periodic and early reports, and refutations.
//!
//! Only a host raises its own version. If it sees a higher one under its id, it supersedes it with a new incarnation.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cluster::auth::{CHAIN_LINKS, HashChain, SessionKeys, report_code, sign_card, sign_suspicion};
use crate::model::{
    Age, Body, Card, ChainLink, Departure, Dice, Endpoint, NodeId, Record, RecordKind, Report, Signed, Statement,
    Suspicion, Timestamp, Version,
};

use super::context::{Context, Effect, Effects};
use super::failure::liveness_report::{LivenessReply, LivenessRequests};
use super::rate_limit::TokenBucket;
use super::state::incarnation::IncarnationClock;
use super::{Event, Identity};

/// Longest time between samples, so that a job start is detected within seconds.
const EARLY_LOOK_MAX: Duration = Duration::from_secs(2);

/// With a short T, the longest time between samples as a percentage of T. It leaves one sample between two reports.
const EARLY_LOOK_PERCENT: u32 = 60;

/// Burst limit for early reports, refilled at one per T.
const EARLY_BURST: u32 = 3;

/// Rate limit for refutations and incarnation increases. The burst covers several accusers; the rate stops a forger
/// from forcing continuous broadcasts.
const REFUTATION_BURST: u32 = 3;
const REFUTATION_PAUSE: Duration = Duration::from_secs(1);

/// This many forced incarnation increases within [`TWIN_INTERVALS`] indicate another host with our id.
const TWIN_RISES: usize = 3;
const TWIN_INTERVALS: u32 = 10;

/// Minimum window for duplicate detection. Two machines at one address are heard alternately, and the unheard one
/// resumes contact only once it detects isolation.
const TWIN_SPAN_MIN: Duration = Duration::from_secs(300);

/// Minimum time between session changes, each of which broadcasts a new card.
const SESSION_PAUSE: Duration = Duration::from_secs(5);

/// The reason for a sample, in ascending priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Early,
    Witness,
    Routine,
    Refutation,
}

/// Identity, versions and publishing timers of the local host.
#[derive(Clone, Debug)]
pub(crate) struct LocalHost {
    id: NodeId,
    keys: SessionKeys,
    /// The hash chain for reports, with its incarnation. `None` if record authentication is off.
    chain: Option<(u64, HashChain)>,
    is_twin: bool,
    identity: Identity,
    /// Version of the latest report.
    version: Version,
    /// Version of the latest card.
    card_version: Version,
    /// Contents of the latest report and card.
    said: Option<Statement>,
    measuring: Option<Purpose>,
    /// The card changed and will be broadcast with the next sample.
    card_untold: bool,
    report_due: Timestamp,
    /// The next sample between reports is taken in this window.
    early_ready: Timestamp,
    early_due: Timestamp,
    early_budget: TokenBucket,
    refutations: TokenBucket,
    witnesses: LivenessRequests,
    /// When a pending refutation may be sent.
    refutation_due: Option<Timestamp>,
    rises: VecDeque<Timestamp>,
    session_drawn: Timestamp,
    id_drawn: Option<Timestamp>,
}

impl LocalHost {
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
            early_ready: now,
            early_due: now,
            early_budget: TokenBucket::new(now, EARLY_BURST, interval),
            refutations: TokenBucket::new(now, REFUTATION_BURST, REFUTATION_PAUSE),
            witnesses: LivenessRequests::new(now),
            refutation_due: None,
            rises: VecDeque::new(),
            session_drawn: now,
            id_drawn: None,
        }
    }

    /// From this time, any tick takes a sample.
    pub fn ready(&self) -> Timestamp {
        self.early_ready
    }

    pub fn due(&self) -> Timestamp {
        self.refutation_due.into_iter().fold(self.report_due.min(self.early_due), Timestamp::min)
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The local host's advertised endpoint.
    pub fn endpoint(&self) -> Endpoint {
        self.identity.endpoint
    }

    /// Whether another host appears to use our id.
    pub fn is_twin(&self) -> bool {
        self.is_twin
    }

    /// Contents of the latest local report and card. `None` before the first sample.
    pub fn said(&self) -> Option<&Statement> {
        self.said.as_ref()
    }

    /// The host metadata that comes from the configuration.
    pub fn as_set(&self) -> &Body {
        &self.identity.slow
    }

    /// Id of the preferred cluster key.
    pub fn first_key(&self) -> Option<u8> {
        self.identity.key_ids.first().copied()
    }

    /// Requests a sample if one is due.
    pub fn tick(&mut self, cx: &Context, dice: &mut Dice, out: &mut Effects) {
        let interval = cx.settings.interval;
        if self.report_due <= cx.now {
            // A random first delay desynchronises hosts that start together.
            let pause = match self.said {
                None => dice.within(interval),
                Some(_) => dice.jitter(interval, 5),
            };
            self.report_due = cx.now.after(pause);
            self.plan_sample(cx);
            self.measure(Purpose::Routine, out);
        }
        if self.early_ready <= cx.now {
            self.plan_sample(cx);
            self.measure(Purpose::Early, out);
        }
        if self.refutation_due.is_some_and(|due| due <= cx.now) && self.refutations.take(cx.now) {
            self.refutation_due = None;
            self.measure(Purpose::Refutation, out);
        }
        let quiet = (interval * TWIN_INTERVALS).max(TWIN_SPAN_MIN);
        while self.rises.front().is_some_and(|rise| cx.now.since(*rise) > quiet) {
            self.rises.pop_front();
        }
        if self.rises.is_empty() {
            self.is_twin = false;
        }
    }

    /// Schedules the next sample. It may be up to a quarter early, unless that adds a sample before the next report.
    fn plan_sample(&mut self, cx: &Context) {
        let gap = (cx.settings.interval * EARLY_LOOK_PERCENT / 100).min(EARLY_LOOK_MAX);
        let left = self.report_due.since(cx.now).as_micros();
        let remainder = left.saturating_sub(1) % gap.as_micros().max(1) + 1;
        let remainder = u64::try_from(remainder).map_or(gap, Duration::from_micros);
        (self.early_ready, self.early_due) = (cx.now.after(remainder.max(gap - gap / 4)), cx.now.after(gap));
    }

    /// Samples and broadcasts immediately because the local state changed.
    pub fn restate(&mut self, out: &mut Effects) {
        self.measure(Purpose::Refutation, out);
    }

    fn measure(&mut self, purpose: Purpose, out: &mut Effects) {
        if self.measuring.is_none() {
            out.push(Effect::Measure);
        }
        self.measuring = self.measuring.max(Some(purpose));
    }

    /// Handles a completed sample.
    pub fn take_statement(&mut self, cx: &Context, statement: Statement, out: &mut Effects) {
        let is_urgent = statement.is_urgent;
        match self.measuring.take() {
            Some(Purpose::Routine) => {
                // A routine sample can also reveal an urgent change.
                let early = self.said.is_some() && is_urgent && self.early_budget.take(cx.now);
                self.publish(cx, statement, out);
                out.push(if early { Effect::BroadcastLocal(RecordKind::Report) } else { Effect::HandOver });
            }
            Some(Purpose::Refutation) => {
                self.publish(cx, statement, out);
                // A pending card broadcast already includes the report.
                if !self.card_untold {
                    out.push(Effect::Refute);
                }
            }
            Some(Purpose::Witness) => self.publish(cx, statement, out),
            Some(Purpose::Early) if is_urgent && self.early_budget.take(cx.now) => {
                self.publish(cx, statement, out);
                // Postpone the routine report only halfway, so that a cluster-wide job start does not synchronise the
                // hosts.
                self.report_due = cx.now.after((cx.settings.interval + self.report_due.since(cx.now)) / 2);
                out.push(Effect::BroadcastLocal(RecordKind::Report));
            }
            Some(Purpose::Early) | None => {}
        }
        let is_read = self.said.is_some() && self.measuring.is_none();
        if is_read && std::mem::take(&mut self.card_untold) {
            out.push(Effect::BroadcastLocal(RecordKind::Card));
        }
    }

    /// Stores a new report, and a new card if the metadata changed.
    fn publish(&mut self, cx: &Context, statement: Statement, out: &mut Effects) {
        let outdates_card = statement.outdates_card;
        let is_first = self.said.replace(statement).is_none();
        if is_first || outdates_card {
            self.renew_card(cx, out);
            self.card_untold |= !is_first;
        }
        self.raise_report(cx, out);
    }

    /// Builds a report from the latest sample. The version increases even if the metrics are unchanged, because it
    /// signals liveness.
    fn raise_report(&mut self, cx: &Context, out: &mut Effects) {
        self.refutation_due = None;
        let Some(said) = &self.said else { return };
        let (quick, not_offered) = (said.quick.clone(), said.not_offered);
        let Some(version) = self.version.next() else { return self.take_new_salt(cx, out) };
        if version.incarnation != self.version.incarnation || self.is_used_up(version) {
            self.version = Version { sequence: version.sequence - 1, ..version };
            self.renew_card(cx, out);
            self.card_untold = true;
        }
        self.version = version;
        let card = self.card_version.sequence;
        let mut report = Report { id: self.id, version, card, not_offered, link: None, quick };
        let shown = self.chain.as_ref().and_then(|(_, chain)| chain.at(version.sequence));
        report.link = shown.map(|(link, next)| ChainLink { link, mac: report_code(&next, &report) });
        out.push(Effect::StoreLocal(Record::Report(report)));
        out.extend(Some(self.witnesses.take()).filter(|waiting| !waiting.is_empty()).map(Effect::SendReport));
    }

    /// Gives `witness` a current report to forward to a watcher that cannot hear us.
    pub fn show_life(&mut self, cx: &Context, witness: NodeId, out: &mut Effects) {
        match self.witnesses.ask(cx, witness) {
            LivenessReply::Nothing => {}
            LivenessReply::Newest => out.push(Effect::SendReport(vec![witness])),
            LivenessReply::Next => self.measure(Purpose::Witness, out),
        }
    }

    /// Whether the hash chain has no link for `version`.
    fn is_used_up(&self, version: Version) -> bool {
        self.chain.as_ref().is_some_and(|(_, chain)| chain.at(version.sequence).is_none())
    }

    /// Builds the next version of the card in the current incarnation.
    pub fn renew_card(&mut self, cx: &Context, out: &mut Effects) {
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
            interval: Age::from_duration(cx.settings.interval),
            collector: cx.settings.collector,
            signed,
            slow: self.said.as_ref().map_or(&identity.slow, |said| &said.slow).clone(),
        };
        sign_card(&self.keys, &mut card);
        out.push(Effect::StoreLocal(Record::Card(Box::new(card))));
    }

    /// Handles a received record about the local host.
    pub fn hear(&mut self, cx: &Context, dice: &mut Dice, made: Timestamp, record: &Record, out: &mut Effects) {
        let held = cx.roster.get(self.id);
        match record {
            Record::Card(card) if card.endpoint != self.identity.endpoint => {
                let (theirs, mine) = (&card.endpoint, &self.identity.endpoint);
                if (theirs.address, theirs.port) < (mine.address, mine.port) {
                    self.take_new_salt(cx, out);
                }
            }
            Record::Card(card) => {
                let own = held.and_then(|host| host.card.as_ref());
                let foreign = card.version == self.card_version && own.is_some_and(|own| *own.record != **card);
                if card.version > self.card_version || foreign {
                    self.supersede(cx, card.version, out);
                }
            }
            Record::Report(report) => self.hear_version(cx, report.version, out),
            Record::Unknown(unknown) => self.hear_version(cx, unknown.version, out),
            Record::Departure(departure) => {
                if departure.version >= self.version {
                    self.supersede(cx, departure.version, out);
                }
            }
            Record::Suspicion(suspicion) => {
                let newest = held.and_then(|host| host.report.as_ref()).map(|held| held.made);
                if newest.is_none_or(|newest| newest <= made) {
                    self.refutation_due = Some(self.refutations.ready().max(cx.now));
                    self.tick(cx, dice, out);
                    out.push(Effect::NotHeardBy(suspicion.by));
                }
            }
        }
    }

    /// Handles a version that a peer holds for the local host.
    pub fn hear_version(&mut self, cx: &Context, version: Version, out: &mut Effects) {
        if version > self.version {
            self.supersede(cx, version, out);
        }
    }

    /// Starts an incarnation above `version`, which came from an earlier run, a forger or a duplicate host.
    fn supersede(&mut self, cx: &Context, version: Version, out: &mut Effects) {
        if cx.clock.is_implausible(cx.now, version.incarnation) || !self.refutations.take(cx.now) {
            return;
        }
        let latest = cx.clock.max_own_incarnation(cx.now);
        let above = version.max(self.version).next_life().filter(|above| above.incarnation <= latest);
        let Some(above) = above else { return self.take_new_salt(cx, out) };
        self.version = Version { sequence: 0, ..above };
        self.note_rise(cx, out);
        self.change_card(cx, out);
    }

    fn note_rise(&mut self, cx: &Context, out: &mut Effects) {
        self.rises.push_back(cx.now);
        if self.rises.len() < TWIN_RISES {
            return;
        }
        if !std::mem::replace(&mut self.is_twin, true) {
            out.push(Effect::Event(Event::Twin));
        }
        self.rises.truncate(TWIN_RISES);
        self.draw_session_after(cx, cx.settings.interval, out);
    }

    /// Replaces a session whose counters another host may have used. A session with its own key is immune.
    pub fn session_at_risk(&mut self, cx: &Context, out: &mut Effects) {
        if !self.keys.session().has_key() {
            self.replace_session(cx, out);
        }
    }

    /// Replaces an exhausted session.
    pub fn replace_session(&mut self, cx: &Context, out: &mut Effects) {
        self.draw_session_after(cx, SESSION_PAUSE, out);
    }

    /// Requests a new session at most once per `pause`, so that a forger cannot force repeated card broadcasts.
    fn draw_session_after(&mut self, cx: &Context, pause: Duration, out: &mut Effects) {
        if cx.now.since(self.session_drawn) >= pause {
            self.session_drawn = cx.now;
            out.push(Effect::DrawSession);
        }
    }

    /// Renews the card and broadcasts it with a new sample. The last report is older and may belong to another
    /// incarnation.
    fn change_card(&mut self, cx: &Context, out: &mut Effects) {
        self.renew_card(cx, out);
        self.card_untold = true;
        self.measure(Purpose::Refutation, out);
    }

    /// Changes the id because it collides or its version cannot be superseded.
    fn take_new_salt(&mut self, cx: &Context, out: &mut Effects) {
        if self.id_drawn.is_some_and(|drawn| cx.now.since(drawn) < SESSION_PAUSE) {
            return;
        }
        self.id_drawn = Some(cx.now);
        // A new id has no history, so exhausted incarnations can restart at zero.
        if self.version.next_life().is_none() {
            self.version = Version::default();
        }
        self.identity.endpoint.salt = self.identity.endpoint.salt.wrapping_add(1);
        self.take_id(cx, out);
        // The new session shows peers validating this address that the old id is gone.
        out.push(Effect::DrawSession);
    }

    /// Recovers from a start with the wall clock far ahead, which makes peers reject our records. Takes a new id and an
    /// incarnation in line with theirs.
    pub fn align_incarnation(&mut self, cx: &Context, out: &mut Effects) {
        let others = cx.roster.iter().filter(|(id, _)| *id != self.id);
        let newest = others.map(|(_, host)| host.card_version().incarnation).max().filter(|newest| *newest > 0);
        let latest = newest.map(|newest| IncarnationClock::new(cx.now, newest).max_own_incarnation(cx.now));
        if latest.is_some_and(|latest| latest < self.version.incarnation) {
            self.version = Version { incarnation: newest.unwrap_or_default(), sequence: 0 };
            self.take_new_salt(cx, out);
        }
    }

    /// Sets the version to simulate a long uptime.
    #[cfg(test)]
    pub fn wear_out(&mut self, version: Version) {
        self.version = version;
    }

    /// Adopts the id derived from the current endpoint.
    fn take_id(&mut self, cx: &Context, out: &mut Effects) {
        let before = std::mem::replace(&mut self.id, self.identity.endpoint.id());
        out.push(Effect::Renamed(before));
        self.change_card(cx, out);
        out.push(Effect::StartInitialSync);
    }

    /// Whether `identity` has the current address and port.
    pub fn is_at(&self, identity: &Identity) -> bool {
        identity.endpoint.socket() == self.identity.endpoint.socket()
    }

    /// Applies a changed identity. A new advertised address means joining as a new host.
    pub fn take_identity(&mut self, cx: &Context, mut identity: Identity, out: &mut Effects) {
        if self.is_at(&identity) {
            identity.endpoint.salt = self.identity.endpoint.salt;
            self.identity = identity;
            self.renew_card(cx, out);
            return out.push(Effect::BroadcastLocal(RecordKind::Card));
        }
        self.identity = identity;
        self.take_id(cx, out);
        // A clone that moves would share its session with the original, and their counters would look like replays.
        out.push(Effect::DrawSession);
    }

    /// Applies reloaded settings and keys.
    pub fn take_settings_and_keys(&mut self, cx: &Context, slow: Body, key_ids: Vec<u8>, out: &mut Effects) {
        if (&self.identity.slow, &self.identity.key_ids) != (&slow, &key_ids) {
            self.identity.slow = slow;
            self.identity.key_ids = key_ids;
            self.change_card(cx, out);
        }
    }

    /// Switches to a new session.
    pub fn take_session(&mut self, cx: &Context, keys: SessionKeys, out: &mut Effects) {
        (self.keys, self.chain) = (keys, None);
        self.session_drawn = cx.now;
        self.change_card(cx, out);
    }

    /// Starts an incarnation of at least `hint`, so that a machine restored from a snapshot supersedes the records that
    /// it published after the snapshot.
    pub fn begin_incarnation(&mut self, hint: u64, out: &mut Effects) {
        if let Some(next) = self.version.next_life() {
            self.version = Version { incarnation: next.incarnation.max(hint), sequence: 0 };
        }
        out.push(Effect::DrawSession);
    }

    /// Broadcast the local host's departure.
    pub fn depart(&mut self, out: &mut Effects) {
        let Some(mut version) = self.version.next() else { return };
        // Revealing the last link lets any peer extend the chain, so it must not be used again.
        let chain = self.chain.take().filter(|(life, _)| *life == version.incarnation).map(|(_, chain)| chain);
        let end = chain.map(|chain| {
            version.sequence = chain.anchor().0.saturating_add(CHAIN_LINKS);
            chain.end()
        });
        self.version = version;
        out.push(Effect::Depart(Departure { id: self.id, version, end, tail: Body::default() }));
    }

    /// Builds a signed suspicion of `id` at `version`.
    pub fn accuse(&self, id: NodeId, version: Version) -> Suspicion {
        let mut suspicion = Suspicion { id, version, by: self.id, signature: None, tail: Body::default() };
        sign_suspicion(&self.keys, &mut suspicion);
        suspicion
    }
}
