//! The rules that are machines, and what the node does for them: it shows each the [`Scene`], and carries out what it wants.

use std::sync::Arc;
use std::time::Duration;

use crate::model::{Age, Aged, Destination, Dice, Inquiry, Message, NodeId, Record, RecordKind, Timestamp};

use super::Node;
use crate::gossip::broadcast::first_hops::FirstHops;
use crate::gossip::broadcast::outbox::Outbox;
use crate::gossip::broadcast::relay::{Fanout, Relay};
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::diagnostics::Examining;
use crate::gossip::failure::heartbeat::Watch;
use crate::gossip::failure::indirect_probe::Inquiries;
use crate::gossip::failure::reachability::Reachability;
use crate::gossip::failure::suspicion::Doubts;
use crate::gossip::join::Join;
use crate::gossip::join::initial_sync::Rounds;
use crate::gossip::join::reconnect::Greet;
use crate::gossip::local::OwnHost;
use crate::gossip::repair::digests::Sync;
use crate::gossip::repair::reports::Looks;
use crate::gossip::repair::stale_owner::Owners;
use crate::gossip::state::incarnation::Calendar;
use crate::gossip::state::live_set::Census;
use crate::gossip::state::roster::{Held, Roster};
use crate::gossip::validate::address::Proofs;
use crate::gossip::validate::corroboration::Voices;
use crate::gossip::validate::signatures::{Authors, counts_for_all, is_to_renew};
use crate::gossip::{Output, Settings};

/// Each owns its state, and no other writes it.
#[derive(Clone, Debug)]
pub(crate) struct Rules {
    /// For those without dice of their own.
    pub dice: Dice,
    pub own: OwnHost,
    pub authors: Authors,
    pub owners: Owners,
    pub watch: Watch,
    pub inquiries: Inquiries,
    pub doubts: Doubts,
    pub reach: Reachability,
    pub first_hops: FirstHops,
    pub greet: Greet,
    pub join: Join,
    pub rounds: Rounds,
    pub examining: Examining,
    pub looks: Looks,
    pub proofs: Proofs,
    pub voices: Voices,
    pub sync: Sync,
    pub relay: Relay,
    pub outbox: Outbox,
}

impl Rules {
    pub fn new(now: Timestamp, own: OwnHost, interval: Duration, seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        // Some have dice of their own, so that what one of them draws changes nothing for another.
        let mut own_dice = || Dice::new(dice.number());
        let (watch, doubts, reach) =
            (Watch::new(own_dice()), Doubts::new(now, own_dice()), Reachability::new(own_dice()));
        let first_hops = FirstHops::new(&mut dice);
        Self {
            dice,
            own,
            authors: Authors::default(),
            owners: Owners::default(),
            watch,
            inquiries: Inquiries::default(),
            doubts,
            reach,
            first_hops,
            greet: Greet::new(now),
            join: Join::new(now, interval),
            rounds: Rounds::new(now),
            examining: Examining::default(),
            looks: Looks::new(now),
            proofs: Proofs::default(),
            voices: Voices::new(now),
            sync: Sync::new(now),
            relay: Relay::new(now),
            outbox: Outbox::default(),
        }
    }

    /// When the first of them wants to be asked again.
    pub fn due(&self) -> Timestamp {
        let always = [self.own.due(), self.looks.due(), self.sync.due(), self.join.due()];
        let rare = [self.examining.due(), self.greet.due(), self.doubts.due(), self.reach.due(), self.proofs.due()];
        let sometimes = [
            self.rounds.due(),
            self.outbox.due(),
            self.relay.due(),
            self.watch.due(),
            self.inquiries.due(),
            self.voices.due(),
        ];
        always.into_iter().chain(sometimes.into_iter().chain(rare).flatten()).min().unwrap_or_default()
    }

    /// What they see of the rest of the node.
    fn scene<'a>(
        &self,
        now: Timestamp,
        settings: &'a Settings,
        calendar: Calendar,
        roster: &'a Roster,
        census: &'a Census,
    ) -> Scene<'a> {
        Scene {
            now,
            me: self.own.id(),
            endpoint: self.own.endpoint(),
            settings,
            calendar,
            is_isolated: self.join.is_isolated(),
            is_newcomer: self.rounds.is_newcomer(),
            roster,
            census,
        }
    }
}

impl Node {
    /// What rules see.
    pub(crate) fn see(&self, now: Timestamp) -> Scene<'_> {
        self.rules.scene(now, &self.settings, self.calendar, &self.roster, &self.census)
    }

    /// Lets rules look and decide, and then does what they want.
    pub(crate) fn rule<R>(
        &mut self,
        now: Timestamp,
        decide: impl FnOnce(&mut Rules, &Scene<'_>, &mut Effects) -> R,
    ) -> R {
        let see = self.rules.scene(now, &self.settings, self.calendar, &self.roster, &self.census);
        let mut effects = Effects::new();
        let decided = decide(&mut self.rules, &see, &mut effects);
        for effect in effects {
            self.carry_out(now, effect);
        }
        decided
    }

    /// Lets the relay tell others something.
    pub(crate) fn fan_out(&mut self, now: Timestamp, tell: impl FnOnce(&mut Relay, &Scene<'_>, &mut Fanout<'_>)) {
        self.rule(now, |Rules { relay, dice, first_hops, reach, outbox, .. }, see, _| {
            tell(relay, see, &mut Fanout { dice, first_hops, reach, outbox });
        });
    }

    pub(crate) fn carry_out(&mut self, now: Timestamp, effect: Effect) {
        match effect {
            Effect::Send(to, message) => self.send(now, to, message),
            Effect::Answer(to, records) => self.send_found(now, to, records),
            Effect::Hello(to) => self.out.push(Output::Hello { to }),
            Effect::Spread(record) => self.fan_out(now, |relay, see, by| relay.hand_over_urgent(see, &record, by)),
            Effect::Event(event) => self.out.push(Output::Event(event)),
            Effect::DoubtSession => self.rule(now, |rules, see, out| rules.own.doubt_session(see, out)),
            Effect::LeaveSession => self.rule(now, |rules, see, out| rules.own.leave_session(see, out)),
            Effect::Recount => self.census.outdate(),
            Effect::Suspect(id) => self.suspect(now, id),
            Effect::Unanswered(id, since) => self.rules.reach.note_silence(id, since),
            Effect::Question(id) => self.rule(now, |rules, see, out| rules.reach.question(see.now, id, out)),
            Effect::Lives(id) => self.note_life(now, id, now),
            Effect::Disbelieve(id) => self.disbelieve(id),
            Effect::NotHeardBy(id) => self.rule(now, |rules, see, out| rules.reach.is_not_heard_by(see, id, out)),
            Effect::Measure => self.out.push(Output::Measure),
            Effect::DrawSession => self.out.push(Output::DrawSession),
            Effect::Say(record) => self.say(now, record),
            Effect::HandOver => self.fan_out(now, Relay::hand_over_report),
            Effect::Tell(kind) => self.tell_own(now, kind),
            Effect::Refute => {
                let id = self.rules.own.id();
                let report = self.roster.get(id).and_then(|host| host.report.as_ref());
                if let Some(record) = report.map(|held| Record::Report(held.record.clone())) {
                    self.fan_out(now, |relay, see, by| relay.refute(see, &record, by));
                }
            }
            Effect::Show(mut witnesses) => {
                witnesses.extend(self.rules.watch.watchers());
                witnesses.sort_unstable();
                witnesses.dedup();
                let records = self.roster.news_about(now, self.rules.own.id());
                for id in witnesses {
                    self.send(now, Destination::Member(id), Message::Bundle { records: records.clone() });
                }
            }
            Effect::Depart(departure) => {
                let record = Record::Departure(departure);
                self.fan_out(now, |_, see, by| by.hand_over_departure(see, &record));
            }
            Effect::Renamed(before) => {
                self.remove(before);
                let id = self.rules.own.id();
                if self.remove(id).is_some() {
                    self.out.push(Output::Dismiss(id));
                }
            }
            Effect::BeginRounds => {
                // The id of before is nobody any more: who knew nobody is alone still.
                self.recount(now);
                self.rules.rounds.begin(now);
            }
        }
    }

    /// What this host says of itself stands in its table, as what others say does.
    fn say(&mut self, now: Timestamp, record: Record) {
        let id = self.rules.own.id();
        match record {
            Record::Card(card) => {
                let card = Held { made: now, record: Arc::from(card) };
                self.roster.put_own(id, |host| host.card = Some(card));
                self.census.outdate();
            }
            Record::Report(report) => {
                self.roster.put_own(id, |host| host.report = Some(Held { made: now, record: report }));
            }
            Record::Departure(_) | Record::Suspicion(_) | Record::Unknown(_) => {}
        }
    }

    /// Tells everybody, in two hops, what this host says of itself.
    fn tell_own(&mut self, now: Timestamp, kind: RecordKind) {
        let Some(host) = self.roster.get(self.rules.own.id()) else { return };
        let card = host.card.as_ref().filter(|_| kind == RecordKind::Card);
        let report = host.report.as_ref().filter(|_| kind == RecordKind::Report);
        let card = card.map(|held| Record::Card(Box::new(held.record.as_ref().clone())));
        if let Some(record) = card.or_else(|| report.map(|held| Record::Report(held.record.clone()))) {
            self.fan_out(now, |relay, see, by| relay.hand_over_urgent(see, &record, by));
        }
    }

    /// No answer of its own, a third host's no and no yes: this host suspects `id`, unless all have been told so.
    fn suspect(&mut self, now: Timestamp, id: NodeId) {
        let see = self.see(now);
        if !self.roster.doubted_by(id).is_some_and(|by| by == see.me || counts_for_all(&see, id, by)) {
            self.accuse(now, id);
        }
    }

    /// Tells first `id` and then everybody that this host suspects it.
    fn accuse(&mut self, now: Timestamp, id: NodeId) {
        let Some(host) = self.roster.get(id).filter(|_| !self.rules.join.is_isolated()) else { return };
        let record = Record::Suspicion(self.rules.own.accuse(id, host.version()));
        self.roster.merge(now, now, record.clone());
        self.census.outdate();
        let told = vec![Aged { age: Age::default(), value: record.clone() }];
        self.send(now, Destination::Member(id), Message::Bundle { records: told });
        self.rule(now, |rules, see, _| rules.doubts.note_accusation(see, id));
        self.fan_out(now, |relay, see, by| relay.hand_over_urgent(see, &record, by));
    }

    /// Whether this host can see for itself what is true of a suspicion of `id`.
    pub(crate) fn can_look(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.rule(now, |rules, see, _| rules.doubts.can_look(see, id))
    }

    /// Somebody who is not there to watch `id` suspects it. Whether this host is, and finds out: where it misses `id` too, it need not
    /// ask any more.
    pub(crate) fn watches_for(&mut self, now: Timestamp, id: NodeId) -> bool {
        match self.rule(now, |rules, see, _| rules.watch.hear_of_silence(see, id)) {
            Some(true) => self.suspect(now, id),
            Some(false) => {}
            None => return false,
        }
        true
    }

    /// Another suspicion of `id` came: one that counts only here makes room for it.
    pub(crate) fn forget_a_strangers_word(&mut self, now: Timestamp, id: NodeId) {
        let by = self.roster.doubted_by(id).filter(|by| *by != self.rules.own.id());
        if by.is_some_and(|by| !counts_for_all(&self.see(now), id, by))
            && let Some(host) = self.roster.get_mut(id)
        {
            host.suspicion = None;
        }
    }

    /// From now on a suspect must be heard anew.
    fn disbelieve(&mut self, id: NodeId) {
        let Some(host) = self.roster.get_mut(id).filter(|host| host.is_accused()) else { return };
        let raised = host.suspicion.as_ref().map(|held| held.made);
        if host.heard > raised {
            host.heard = raised;
            self.census.outdate();
        }
    }

    /// Something from `id` opened.
    pub(crate) fn heard_from(&mut self, now: Timestamp, id: NodeId) {
        let doubted_by = self.roster.doubted_by(id);
        if let Some(host) = self.roster.get_mut(id) {
            host.heard = Some(now);
        }
        self.rule(now, |rules, see, out| rules.reach.spoke(see, id, out));
        if let Some(by) = doubted_by {
            self.census.outdate();
            if by == self.rules.own.id() {
                self.was_refuted(now, id);
            }
        }
        self.rule(now, |rules, see, out| rules.doubts.heard(see, id, out));
        self.rule(now, |rules, see, out| rules.inquiries.heard(see, id, out));
    }

    /// Somebody asks about another host, or says that the other one does not hear this host.
    pub(crate) fn take_inquiry(&mut self, now: Timestamp, asker: Destination, inquiry: Inquiry) {
        let is_deaf = inquiry.silence == Age::default() && asker != Destination::Member(inquiry.suspect);
        if is_deaf {
            self.carry_out(now, Effect::NotHeardBy(inquiry.suspect));
            if let Destination::Member(asker) = asker {
                self.rule(now, |rules, see, out| rules.own.show_life(see, asker, out));
            }
        } else {
            self.rule(now, |rules, see, out| rules.inquiries.take(see, asker, inquiry, out));
        }
    }

    /// This host was stopped for a while, or its clock jumped: all silences start anew.
    pub(crate) fn forget_silences(&mut self, now: Timestamp) {
        self.rules.watch.forget_silences(now);
        self.rules.inquiries.forget();
    }

    /// A suspicion of this host's was wrong.
    pub(crate) fn was_refuted(&mut self, now: Timestamp, id: NodeId) {
        self.rules.watch.was_refuted(now, id);
    }

    /// A suspicion of `id` came.
    pub(crate) fn weigh_suspicion(&mut self, now: Timestamp, id: NodeId) {
        self.rule(now, |rules, see, out| {
            rules.doubts.weigh(see, id, out);
            // Where it lives and answers nobody, its watchers shall not find that out one after the other, each by a suspicion.
            if rules.watch.watches(id) && see.roster.doubt(id).is_some() && !rules.reach.is_silent(id) {
                out.push(Effect::Question(id));
            }
        });
    }

    /// Something newer of `id` came: it refutes a suspicion, or was said before that.
    pub(crate) fn review_suspicion(&mut self, now: Timestamp, id: NodeId) {
        if is_to_renew(&self.see(now), id) && self.rules.doubts.may_renew(now) {
            self.accuse(now, id);
        }
        self.rule(now, |rules, see, out| {
            rules.doubts.news_came(see, id, out);
            rules.inquiries.news_came(see, id, out);
        });
    }

    /// `id` said something that it made at `made`, here or elsewhere.
    pub(crate) fn note_life(&mut self, now: Timestamp, id: NodeId, made: Timestamp) {
        self.rule(now, |rules, see, out| rules.reach.lives(see, id, made, out));
    }

    /// News of `id` came by another host.
    pub(crate) fn note_hearsay(&mut self, now: Timestamp, id: NodeId) {
        self.rule(now, |rules, see, out| rules.reach.hearsay(see, id, out));
    }

    /// `id` answered this host.
    pub(crate) fn note_answer(&mut self, id: NodeId) {
        if self.rules.reach.answered(id) {
            self.census.outdate();
        }
    }

    /// `id` has a new session. No ping was sealed for it, so what was not answered says nothing.
    pub(crate) fn note_session(&mut self, now: Timestamp, id: NodeId) {
        self.note_answer(id);
        if self.rules.watch.watches(id) {
            self.carry_out(now, Effect::Question(id));
        }
    }
}
