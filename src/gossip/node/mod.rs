//! One host's part in the gossip: [`Node::step`] takes what the world says and answers what should happen.

pub(super) mod dispatch;
pub(super) mod intake;
pub(super) mod newcomer;
#[cfg(test)]
pub(super) mod proptests;
pub(super) mod rows;

use std::net::SocketAddr;
use std::time::Duration;

use crate::authentic::SessionKeys;
use crate::model::{
    Aged, Body, Card, Destination, Examination, Member, Message, NodeId, Record, Sender, SessionId, Statement,
    Timestamp, Urgency,
};

use super::broadcast::first_hops::Peers;
use super::broadcast::relay::Fanout;
use super::context::Effect;
use super::local::OwnHost;
use super::repair::digests::{AskedCards, answer_card_hash};
use super::repair::reports::answer_look;
use super::state::incarnation::Calendar;
use super::state::live_set::Census;
use super::state::roster::Roster;
use super::validate::address::compare;
use super::{Identity, Input, Output, Settings, Summary};
use dispatch::Rules;

/// A step this much later than it was asked for: the process was stopped, or the machine slept. What others
/// did not say meanwhile says nothing about them.
const LATE_STEP: Duration = Duration::from_millis(500);

/// One host's part in the gossip.
#[derive(Clone, Debug)]
pub struct Node {
    pub(super) settings: Settings,
    pub(super) calendar: Calendar,
    pub(super) roster: Roster,
    pub(super) census: Census,
    pub(super) rules: Rules,
    /// What the step at hand wants done.
    pub(super) out: Vec<Output>,
    deadline: Timestamp,
}

impl Node {
    /// A host that knows nobody. `wall_seconds`: seconds since 1970, a hint for the incarnation. `seed`:
    /// drawn by the shell from the system's entropy.
    #[must_use]
    pub fn new(
        now: Timestamp,
        settings: Settings,
        identity: Identity,
        keys: SessionKeys,
        wall_seconds: u64,
        seed: u64,
    ) -> Self {
        let interval = settings.interval;
        let own = OwnHost::new(now, identity, keys, wall_seconds, interval);
        let mut node = Self {
            settings,
            calendar: Calendar::new(now, wall_seconds),
            roster: Roster::default(),
            census: Census::new(now, interval),
            rules: Rules::new(now, own, interval, seed),
            out: Vec::new(),
            deadline: now,
        };
        node.rule(now, |rules, see, out| rules.own.renew_card(see, out));
        node
    }

    /// Takes one input at `now`, pushes what should happen. Cannot fail, never blocks.
    pub fn step(&mut self, now: Timestamp, input: Input, out: &mut Vec<Output>) {
        if now.since(self.deadline) > LATE_STEP {
            self.forget_silences(now);
            self.rules.join.wake(now);
        }
        self.take_census(now);
        match input {
            Input::Tick => self.tick(now),
            Input::Measured(statement) => {
                self.rule(now, |rules, see, out| rules.own.take_statement(see, statement, out));
            }
            Input::Received { sender, lag, message } => self.receive(now, &sender, lag, message),
            Input::Welcomed { address, session } => {
                self.rules.examining.welcomed(address);
                let waited = self.rule(now, |rules, see, out| rules.proofs.answered(see, address, session, out));
                if let Some(waited) = waited {
                    self.take_waited(now, waited);
                }
                for id in self.rule(now, |_, see, out| compare(see, address, session, out)) {
                    self.prove(id);
                }
                self.take_welcome(now, address, session);
            }
            Input::Refused { address } => self.refused(now, address),
            Input::Strayed { from } => {
                self.rule(now, |rules, see, out| rules.greet.stray(see, from, out));
            }
            Input::Seeds(seeds) => self.rules.join.set_seeds(seeds, now),
            Input::Reload { valid, slow, key_ids } => {
                self.settings.valid = valid;
                self.rules.sync.forget_refused();
                self.drop_invalid();
                self.rule(now, |rules, see, out| rules.own.take_settings_and_keys(see, slow, key_ids, out));
            }
            Input::Restate => self.rule(now, |rules, _, out| rules.own.restate(out)),
            Input::Moved(identity) => {
                if !self.rules.own.is_at(&identity) {
                    self.rule(now, |rules, _, out| rules.own.say_goodbye(out));
                }
                self.rule(now, |rules, see, out| rules.own.take_identity(see, identity, out));
            }
            Input::ClockJumped { wall_seconds } => {
                let hint = self.calendar.jump(now, wall_seconds).unwrap_or_default();
                self.rule(now, |rules, _, out| rules.own.begin_life(hint, out));
                self.forget_silences(now);
                self.rules.rounds.begin(now);
            }
            Input::SessionSpent => self.carry_out(now, Effect::LeaveSession),
            Input::SessionDrawn(keys) => {
                self.rule(now, |rules, see, out| rules.own.take_session(see, keys, out));
            }
            Input::Examine => {
                // Whoever came a moment ago can be asked too.
                self.recount(now);
                self.rule(now, |rules, see, out| {
                    rules.examining.begin(see, rules.join.seeds(), &mut rules.dice, out);
                });
            }
            Input::Leave => {
                self.recount(now);
                self.rule(now, |rules, _, out| rules.own.say_goodbye(out));
                for (to, message) in self.rules.outbox.take_all(now) {
                    self.send(now, to, message);
                }
            }
        }
        for (to, message) in self.rules.outbox.take_due(now) {
            self.send(now, to, message);
        }
        // Never in the past: who is woken at once for something overdue is not late.
        self.deadline = self.rules.due().min(self.census.due()).max(now);
        out.append(&mut self.out);
    }

    /// When the next [`Input::Tick`] is wanted.
    #[must_use]
    pub fn next_deadline(&self) -> Timestamp {
        self.deadline
    }

    /// This host's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.rules.own.id()
    }

    /// What it said last of itself; nothing before the first reading.
    #[must_use]
    pub fn said(&self) -> Option<&Statement> {
        self.rules.own.said()
    }

    /// What stands on its newest card.
    #[must_use]
    pub fn on_card(&self) -> Option<&Body> {
        Some(&self.roster.get(self.id())?.card.as_ref()?.record.slow)
    }

    /// What its settings say of it.
    #[must_use]
    pub fn as_set(&self) -> &Body {
        self.rules.own.as_set()
    }

    /// Whether it still compares its cards as a newcomer does (rule 4).
    #[must_use]
    pub fn is_newcomer(&self) -> bool {
        self.rules.rounds.is_newcomer()
    }

    /// How many hosts something is held about, shown or not: at most [`super::HOSTS_MAX`].
    #[must_use]
    pub fn table_size(&self) -> usize {
        self.roster.len()
    }

    /// Whether it has heard no member since then, or for so long that it is isolated.
    #[must_use]
    pub fn is_alone_since(&self, since: Timestamp) -> bool {
        self.rules.join.is_isolated() || self.rules.join.heard().is_none_or(|heard| heard < since)
    }

    /// All members, as they were admitted.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let others = self.roster.iter().filter(|(id, _)| *id != self.rules.own.id());
        let member = |id: NodeId, card: &Card| Member {
            id,
            address: card.endpoint.socket(),
            session: card.session,
            key_ids: card.key_ids.clone(),
            key: card.signed.as_ref().map(|signed| signed.key),
        };
        others.filter_map(|(id, host)| Some(member(id, &host.card.as_ref()?.record))).collect()
    }

    /// Where others are, as their cards say: at most `most` of them.
    #[must_use]
    pub fn some_addresses(&self, most: usize) -> Vec<SocketAddr> {
        let others = self.roster.iter().filter(|(id, _)| *id != self.rules.own.id());
        others.filter_map(|(_, host)| Some(host.card.as_ref()?.record.endpoint.socket())).take(most).collect()
    }

    /// What `--status` shows of it.
    #[must_use]
    pub fn summary(&self, now: Timestamp) -> Summary {
        let first_key = self.rules.own.first_key();
        let lacks = |id: &&NodeId| {
            let card = self.roster.get(**id).and_then(|host| host.card.as_ref());
            card.is_some_and(|held| first_key.is_some_and(|key| !held.record.key_ids.contains(&key)))
        };
        let lacking = self.census.living.iter().filter(lacks).count();
        Summary {
            hosts: self.census.counts,
            last_heard: self.rules.join.heard().map(|heard| now.since(heard)),
            isolated: self.rules.join.is_isolated(),
            twin: self.rules.own.is_twin(),
            lacking_first_key: u32::try_from(lacking).unwrap_or(u32::MAX),
        }
    }

    /// What came of the last examination so far; `None`: there was none.
    #[must_use]
    pub fn examination(&self, now: Timestamp) -> Option<Examination> {
        self.rules.examining.found(now)
    }

    fn tick(&mut self, now: Timestamp) {
        self.rule(now, |rules, see, out| rules.own.tick(see, &mut rules.dice, out));
        self.rule(now, |rules, see, out| rules.watch.tick(see, out));
        self.rule(now, |rules, see, out| rules.inquiries.tick(see, out));
        self.rule(now, |rules, see, out| rules.doubts.tick(see, out));
        self.rule(now, |rules, see, out| rules.reach.tick(see, out));
        self.rule(now, |rules, see, _| {
            let Rules { relay, proofs, dice, first_hops, reach, outbox, .. } = rules;
            relay.tick(see, |id| proofs.is_waiting(id), &mut Fanout { dice, first_hops, reach, outbox });
        });
        self.run_join(now);
        for waited in self.rule(now, |rules, see, out| rules.proofs.tick(see, out)) {
            self.take_waited(now, waited);
        }
        for id in self.rule(now, |rules, see, out| rules.voices.tick(see, &mut rules.proofs, out)) {
            self.forget(id);
        }
        self.rule(now, |rules, see, out| rules.greet.tick(see, out));
        self.rule(now, |rules, see, out| {
            let peers = Peers { first_hops: &rules.first_hops, reach: &rules.reach };
            rules.looks.tick(see, &mut rules.dice, &peers, out);
        });
        self.rule(now, |rules, see, out| {
            let confirm = !rules.voices.is_quiet();
            let peers = Peers { first_hops: &rules.first_hops, reach: &rules.reach };
            rules.sync.tick(see, &mut rules.dice, &peers, confirm, out);
        });
        self.rule(now, |rules, see, out| rules.examining.tick(see, out));
    }

    fn receive(&mut self, now: Timestamp, sender: &Sender, lag: Duration, message: Message) {
        if let Some(id) = sender.member {
            // First, or it would seem to live without answering.
            if matches!(message, Message::Pong { .. }) {
                self.note_answer(id);
            }
            self.heard_a_member(now);
            self.heard_from(now, id);
        }
        match message {
            Message::Handover { bits, urgency, records } => {
                let mut taken = self.take(now, sender, lag, records);
                self.rule(now, |rules, see, _| {
                    // Its group has that card by the same way; who has not, asks for it when the report comes.
                    taken.origins.retain(|item| !rules.rounds.have_brought(see, item));
                    rules.relay.hold(see, sender.member, bits, urgency, &taken.origins);
                });
            }
            Message::Bundle { records } => {
                self.take(now, sender, lag, records);
            }
            Message::Found { records } => {
                let taken = self.take(now, sender, lag, records);
                self.count_found(now, sender, taken.new_cards);
            }
            Message::Look { known } => {
                // Who asks for others too wants whatever is old.
                let is_missed = matches!(&known[..], [known] if known.id == self.id());
                if let Some(asker) = sender.member.filter(|_| is_missed) {
                    self.rule(now, |rules, see, _| rules.first_hops.is_missed_by(see, asker));
                }
                let asker = self.see(now).reply_to(sender);
                self.rule(now, |_, see, out| answer_look(see, asker, &known, out));
            }
            Message::CardHash { hash, confirm } => {
                self.rule(now, |_, see, out| answer_card_hash(see, sender, hash, confirm, out));
            }
            Message::Agree => {
                self.vouches_for_all(now, sender);
                self.count_agreement(now);
            }
            Message::Busy => self.rules.rounds.differ(),
            Message::Buckets { hashes } => self.take_buckets(now, sender, &hashes),
            Message::AskCards { from, to, known } => {
                let (asker, member) = (self.see(now).reply_to(sender), sender.member);
                let asked = AskedCards { asker, member, from, to, known: &known };
                self.rule(now, |rules, see, out| rules.sync.answer_cards(see, &mut rules.dice, &asked, out));
            }
            Message::WantCards { ids } => {
                let asker = self.see(now).reply_to(sender);
                self.rule(now, |rules, see, out| rules.sync.answer_wanted(see, asker, &ids, out));
            }
            Message::Heartbeat => {
                if let Some(id) = sender.member {
                    self.rule(now, |rules, see, out| rules.watch.heartbeat_came(see, id, out));
                }
            }
            // What somebody who goes there asks of a host is no gossip, and what was before neither.
            Message::Pong { .. } | Message::Claim(_) | Message::Claimed { .. } | Message::Past(_) => {}
            Message::Ping { token } => {
                if let Some(id) = sender.member {
                    self.rule(now, |rules, see, _| rules.watch.note_heartbeat(see, id));
                    self.rules.examining.pinged(id, token);
                }
                self.send(now, self.see(now).reply_to(sender), Message::Pong { token });
            }
            Message::Inquire(inquiry) => self.take_inquiry(now, self.see(now).reply_to(sender), inquiry),
            Message::Answer { token, verdict } => {
                if let Some(id) = sender.member {
                    self.rule(now, |rules, _, out| rules.watch.take_verdict(now, id, token, verdict, out));
                }
            }
            Message::YourVersion { version } => {
                self.rule(now, |rules, see, out| rules.own.hear_version(see, version, out));
            }
        }
    }

    fn refused(&mut self, now: Timestamp, address: SocketAddr) {
        self.rules.examining.refused(address);
        if let Some(id) = self.see(now).living_at(address) {
            self.fan_out(now, |relay, see, by| relay.hand_over_elsewhere(see, id, by));
            self.rules.watch.is_refused(now, id);
        }
    }

    /// Hosts that valid_ips no longer accepts leave the table.
    fn drop_invalid(&mut self) {
        let outside = |address| !self.settings.valid.accepts(address);
        let gone: Vec<NodeId> = self
            .roster
            .iter()
            .filter(|(id, _)| *id != self.rules.own.id())
            .filter(|(_, host)| host.card.as_ref().is_some_and(|held| outside(held.record.endpoint.address)))
            .map(|(id, _)| id)
            .collect();
        for id in gone {
            self.forget(id);
        }
        self.census.outdate();
    }

    /// Sends now: what is small, or an answer that somebody waits for.
    pub(super) fn send(&mut self, now: Timestamp, to: Destination, message: Message) {
        if let Message::CardHash { .. } = message
            && let Some(session) = self.session_of(&to)
        {
            self.rules.voices.compare(now, session);
        }
        if let Destination::Member(id) = to {
            self.rules.watch.note_told(now, id);
        }
        self.out.push(Output::Send { to, message });
    }

    fn session_of(&self, to: &Destination) -> Option<SessionId> {
        match to {
            Destination::Member(id) => self.roster.session_of(*id),
            Destination::Stranger { session, .. } => Some(*session),
        }
    }

    /// Sends when there is room: answers with many records.
    pub(super) fn send_found(&mut self, now: Timestamp, to: Destination, records: Vec<Aged<Record>>) {
        self.rules.outbox.push(now, Urgency::Urgent, to, Message::Found { records });
    }
}
