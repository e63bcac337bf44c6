//! The gossip node, which routes inputs, timers and messages to the protocol components.

mod dispatch;
mod intake;
mod joining;
mod liveness;
mod membership;
#[cfg(test)]
mod proptests;
mod queries;
mod verification;

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::auth::SessionKeys;
use crate::model::{Aged, Destination, Message, Record, Sender, SessionId, Timestamp, Urgency};

use super::broadcast::relay::Fanout;
use super::broadcast::relay_selector::Peers;
use super::context::Effect;
use super::local::LocalHost;
use super::repair::digests::{CardRequest, answer_card_hash};
use super::repair::reports::answer_look;
use super::state::incarnation::IncarnationClock;
use super::state::live_set::LiveSet;
use super::state::roster::Roster;
use super::validate::address::compare;
use super::{Identity, Input, Output, Settings};
use dispatch::Components;

/// A step this late means that the process was stopped or suspended, so peers' silence is no evidence of failure.
const LATE_STEP: Duration = Duration::from_millis(500);

/// One host's gossip state machine.
#[derive(Clone, Debug)]
pub struct Node {
    settings: Settings,
    clock: IncarnationClock,
    roster: Roster,
    live_set: LiveSet,
    parts: Components,
    /// Outputs of the current step.
    out: Vec<Output>,
    deadline: Timestamp,
}

impl Node {
    /// Creates a node without peers. `wall_seconds` is the Unix time, used as the first incarnation. `seed` should come
    /// from system entropy.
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
        let own = LocalHost::new(now, identity, keys, wall_seconds, interval);
        let mut node = Self {
            settings,
            clock: IncarnationClock::new(now, wall_seconds),
            roster: Roster::default(),
            live_set: LiveSet::new(now, interval),
            parts: Components::new(now, own, interval, seed),
            out: Vec::new(),
            deadline: now,
        };
        node.run(now, |parts, cx, out| parts.own.renew_card(cx, out));
        node
    }

    /// Processes one input and appends the resulting actions to `out`. Never fails or blocks.
    pub fn step(&mut self, now: Timestamp, input: Input, out: &mut Vec<Output>) {
        if now.since(self.deadline) > LATE_STEP {
            self.forget_silences(now);
            self.parts.join.wake(now);
        }
        self.refresh_if_due(now);
        match input {
            Input::Tick => self.tick(now),
            Input::Measured(statement) => {
                self.run(now, |parts, cx, out| parts.own.take_statement(cx, statement, out));
            }
            Input::Received { sender, lag, message } => self.receive(now, &sender, lag, message),
            Input::Welcomed { address, session } => {
                self.parts.diagnostics.welcomed(address);
                let released = self.run(now, |parts, cx, out| parts.validator.answered(cx, address, session, out));
                if let Some(released) = released {
                    self.take_released(now, released);
                }
                for id in self.run(now, |_, cx, out| compare(cx, address, session, out)) {
                    self.prove(id);
                }
                self.take_welcome(now, address, session);
            }
            Input::Refused { address } => self.refused(now, address),
            Input::Strayed { from } => {
                self.run(now, |parts, cx, out| parts.reconnect.stray(cx, from, out));
            }
            Input::Seeds(seeds) => self.parts.join.set_seeds(seeds, now),
            Input::Reload { valid, slow, key_ids } => {
                self.settings.valid = valid;
                self.parts.sync.forget_refused();
                self.drop_invalid();
                self.run(now, |parts, cx, out| parts.own.take_settings_and_keys(cx, slow, key_ids, out));
            }
            Input::Restate => self.run(now, |parts, _, out| parts.own.restate(out)),
            Input::Moved(identity) => {
                if !self.parts.own.is_at(&identity) {
                    self.run(now, |parts, _, out| parts.own.depart(out));
                }
                self.run(now, |parts, cx, out| parts.own.take_identity(cx, identity, out));
            }
            Input::ClockJumped { wall_seconds } => {
                let hint = self.clock.jump(now, wall_seconds).unwrap_or_default();
                self.run(now, |parts, _, out| parts.own.begin_incarnation(hint, out));
                self.forget_silences(now);
                self.parts.initial_sync.begin(now);
            }
            Input::SessionSpent => self.apply(now, Effect::ReplaceSession),
            Input::SessionDrawn(keys) => {
                self.run(now, |parts, cx, out| parts.own.take_session(cx, keys, out));
            }
            Input::Examine => {
                // Include peers that have only just joined.
                self.refresh_live_set(now);
                self.run(now, |parts, cx, out| {
                    parts.diagnostics.begin(cx, parts.join.seeds(), &mut parts.dice, out);
                });
            }
            Input::Leave => {
                self.refresh_live_set(now);
                self.run(now, |parts, _, out| parts.own.depart(out));
                for (to, message) in self.parts.outbox.take_all(now) {
                    self.send(now, to, message);
                }
            }
        }
        for (to, message) in self.parts.outbox.take_due(now) {
            self.send(now, to, message);
        }
        self.deadline = self.plan_tick(now);
        out.append(&mut self.out);
    }

    /// Chooses the time of the next tick. Waking costs more than most timers' work, so a timer that may already run
    /// does so now, while the process is awake.
    fn plan_tick(&mut self, now: Timestamp) -> Timestamp {
        if self.parts.ready() <= now {
            return now;
        }
        let others = self.parts.due(&self.context(now)).min(self.live_set.due());
        if self.parts.detector.due().is_some_and(|due| due < others) {
            self.run(now, |parts, cx, _| parts.detector.postpone(cx));
        }
        // A deadline in the past would make the next step look like a stall.
        self.parts.detector.due().map_or(others, |due| due.min(others)).max(now)
    }

    /// When the next [`Input::Tick`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Timestamp {
        self.deadline
    }

    fn tick(&mut self, now: Timestamp) {
        self.run(now, |parts, cx, out| parts.own.tick(cx, &mut parts.dice, out));
        self.run(now, |parts, cx, out| parts.detector.tick(cx, out));
        self.run(now, |parts, cx, out| parts.indirect_probes.tick(cx, out));
        self.run(now, |parts, cx, out| parts.suspicions.tick(cx, out));
        self.run(now, |parts, cx, out| parts.reach.tick(cx, out));
        self.run(now, |parts, cx, _| {
            let Components { relay, validator, dice, first_hops, reach, outbox, .. } = parts;
            relay.tick(cx, |id| validator.is_waiting(id), &mut Fanout { dice, first_hops, reach, outbox });
        });
        self.run_join(now);
        for released in self.run(now, |parts, cx, out| parts.validator.tick(cx, out)) {
            self.take_released(now, released);
        }
        for id in self.run(now, |parts, cx, out| parts.corroboration.tick(cx, &mut parts.validator, out)) {
            self.forget(id);
        }
        self.run(now, |parts, cx, out| parts.reconnect.tick(cx, out));
        self.run(now, |parts, cx, out| {
            let peers = Peers { first_hops: &parts.first_hops, reach: &parts.reach };
            parts.repair.tick(cx, &mut parts.dice, &peers, out);
        });
        self.run(now, |parts, cx, out| {
            let confirm = !parts.corroboration.is_quiet();
            let peers = Peers { first_hops: &parts.first_hops, reach: &parts.reach };
            parts.sync.tick(cx, &mut parts.dice, &peers, confirm, out);
        });
        self.run(now, |parts, cx, out| parts.diagnostics.tick(cx, out));
    }

    fn receive(&mut self, now: Timestamp, sender: &Sender, lag: Duration, message: Message) {
        if let Some(id) = sender.member {
            // Record the response first, or the peer would be classified as alive but unreachable.
            if matches!(message, Message::Pong { .. }) {
                self.note_answer(id);
            }
            self.heard_a_member(now);
            self.heard_from(now, id);
        }
        match message {
            Message::Handover { bits, urgency, records } => {
                let mut taken = self.take(now, sender, lag, records);
                self.run(now, |parts, cx, _| {
                    // The group got this card by initial sync too. Any member that did not will request it on the next
                    // report.
                    taken.origins.retain(|item| !parts.initial_sync.have_brought(cx, item));
                    parts.relay.hold(cx, sender.member, bits, urgency, &taken.origins);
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
                // Only a request for our report alone is a complaint about the relay.
                let is_missed = matches!(&known[..], [known] if known.id == self.id());
                if let Some(asker) = sender.member.filter(|_| is_missed) {
                    self.run(now, |parts, cx, _| parts.first_hops.is_missed_by(cx, asker));
                }
                let asker = self.context(now).reply_to(sender);
                self.run(now, |_, cx, out| answer_look(cx, asker, &known, out));
            }
            Message::CardHash { hash, confirm } => {
                self.run(now, |_, cx, out| answer_card_hash(cx, sender, hash, confirm, out));
            }
            Message::Agree => {
                self.vouches_for_all(now, sender);
                self.count_agreement(now);
            }
            Message::Busy => self.parts.initial_sync.differ(),
            Message::Buckets { hashes } => self.take_buckets(now, sender, &hashes),
            Message::AskCards { from, to, known } => {
                let (asker, member) = (self.context(now).reply_to(sender), sender.member);
                let asked = CardRequest { asker, member, from, to, known: &known };
                self.run(now, |parts, cx, out| parts.sync.answer_cards(cx, &mut parts.dice, &asked, out));
            }
            Message::WantCards { ids } => {
                let asker = self.context(now).reply_to(sender);
                self.run(now, |parts, cx, out| parts.sync.answer_wanted(cx, asker, &ids, out));
            }
            Message::Heartbeat => {
                if let Some(id) = sender.member {
                    self.run(now, |parts, cx, out| parts.detector.heartbeat_came(cx, id, out));
                }
            }
            // Pongs are handled above; reservations and history are handled outside gossip.
            Message::Pong { .. } | Message::Claim(_) | Message::Claimed { .. } | Message::Past(_) => {}
            Message::Ping { token } => {
                if let Some(id) = sender.member {
                    self.run(now, |parts, cx, _| parts.detector.note_heartbeat(cx, id));
                    self.parts.diagnostics.pinged(id, token);
                }
                self.send(now, self.context(now).reply_to(sender), Message::Pong { token });
            }
            Message::Inquire(inquiry) => self.take_inquiry(now, self.context(now).reply_to(sender), inquiry),
            Message::Answer { token, verdict } => {
                if let Some(id) = sender.member {
                    self.run(now, |parts, _, out| parts.detector.take_verdict(now, id, token, verdict, out));
                }
            }
            Message::YourVersion { version } => {
                self.run(now, |parts, cx, out| parts.own.hear_version(cx, version, out));
            }
        }
    }

    fn refused(&mut self, now: Timestamp, address: SocketAddr) {
        self.parts.diagnostics.refused(address);
        if let Some(id) = self.context(now).living_at(address) {
            self.fan_out(now, |relay, cx, by| relay.hand_over_elsewhere(cx, id, by));
            self.parts.detector.is_refused(now, id);
        }
    }

    /// Sends a small or latency-sensitive message without pacing.
    fn send(&mut self, now: Timestamp, to: Destination, message: Message) {
        if let Message::CardHash { .. } = message
            && let Some(session) = self.session_of(&to)
        {
            self.parts.corroboration.compare(now, session);
        }
        if let Destination::Member(id) = to {
            self.parts.detector.note_told(now, id);
        }
        self.out.push(Output::Send { to, message });
    }

    fn session_of(&self, to: &Destination) -> Option<SessionId> {
        match to {
            Destination::Member(id) => self.roster.session_of(*id),
            Destination::Stranger { session, .. } => Some(*session),
        }
    }

    /// Queues a large response in the outbox.
    fn send_found(&mut self, now: Timestamp, to: Destination, records: Vec<Aged<Record>>) {
        self.parts.outbox.push(now, Urgency::Urgent, to, Message::Found { records });
    }
}
