//! Rule 4, what the node does between the rules: who is welcomed compares cards, what that brings sets the pace of its
//! rounds, and who knows everybody tells its card.

use std::net::SocketAddr;

use crate::model::{Destination, HostState, Message, NodeId, RecordKind, Sender, SessionId, Timestamp};

use super::Node;
use crate::gossip::context::Effect;
use crate::gossip::join::initial_sync::Turn;
use crate::gossip::repair::digests::{ANSWER_SMALL, buckets_with_news, card_hash, different_buckets, is_much};
use crate::gossip::{Event, Output};

impl Node {
    pub(crate) fn run_join(&mut self, now: Timestamp) {
        self.rule(now, |rules, see, out| {
            rules.join.notice_isolation(see, out);
            rules.rounds.ask_the_introduced(see.now, out);
            rules.join.tick(see, &mut rules.dice, &rules.greet, out);
        });
        match self.rule(now, |rules, see, _| rules.rounds.turn(see)) {
            Some(Turn::Compare) => {
                self.rule(now, |rules, see, out| rules.own.follow_calendar(see, out));
                self.rule(now, |rules, see, out| {
                    for (to, question) in rules.voices.questions(see, &mut rules.dice) {
                        rules.rounds.ask(see, to, question, out);
                    }
                    rules.rounds.compare(see, &mut rules.dice, out);
                });
            }
            Some(Turn::End) => self.end_rounds(now),
            None => {}
        }
    }

    /// A datagram of a member opened.
    pub(crate) fn heard_a_member(&mut self, now: Timestamp) {
        if self.rules.join.heard_a_member(now) {
            self.out.push(Output::Event(Event::Reconnected));
            self.rules.rounds.begin(now);
        }
    }

    /// A member holds other cards in some of these buckets, and is asked for them.
    pub(crate) fn take_buckets(&mut self, now: Timestamp, sender: &Sender, hashes: &[u32]) {
        let different = different_buckets(&self.see(now), hashes);
        self.vouches_for_all_but(now, sender, &different);
        let different = buckets_with_news(&self.see(now), hashes, different);
        if different.is_empty() {
            return self.count_agreement(now);
        }
        if is_much(&different) {
            self.rules.rounds.begin(now);
        }
        let answerer = self.see(now).reply_to(sender);
        if let Some(id) = sender.member {
            self.rule(now, |rules, see, _| rules.sync.leave_alone(see, id));
        }
        let unasked = self.rules.rounds.not_asked_in_this_round(different);
        let questions = self.rules.sync.questions(&self.see(now), &unasked);
        self.rule(now, |rules, see, out| rules.rounds.spread(see, &mut rules.dice, answerer, questions, out));
    }

    /// What came of a question.
    pub(crate) fn count_found(&mut self, now: Timestamp, sender: &Sender, new_cards: usize) {
        if new_cards >= ANSWER_SMALL / 2 {
            self.rules.rounds.hasten(now);
        }
        if new_cards > 0 {
            self.rules.rounds.differ();
            sender.member.into_iter().for_each(|id| self.rules.sync.learned_from(id));
        }
    }

    /// A member holds nothing that this newcomer lacks.
    pub(crate) fn count_agreement(&mut self, now: Timestamp) {
        if !self.rules.rounds.is_newcomer() {
            return;
        }
        // On a LAN the first agreement comes less than a millisecond after the first cards.
        self.recount(now);
        if self.rules.rounds.agree(self.census.living.len().saturating_sub(1)) {
            self.end_rounds(now);
        }
    }

    /// The newcomer knows everybody; now everybody may know it.
    fn end_rounds(&mut self, now: Timestamp) {
        self.rules.rounds.end(now);
        self.recount(now);
        self.carry_out(now, Effect::Tell(RecordKind::Card));
    }

    /// A hello of ours was answered.
    pub(crate) fn take_welcome(&mut self, now: Timestamp, address: SocketAddr, session: SessionId) {
        self.rules.join.answered(address);
        let see = self.see(now);
        let lives = |id: &NodeId| {
            let state = see.roster.get(*id).map(|host| see.state_of(*id, host));
            state.is_some_and(|state| !matches!(state, HostState::Left | HostState::Dead))
        };
        let mut there = see.others_at(address, see.me);
        let known = there.find(|id| see.roster.session_of(*id) == Some(session) && lives(id));
        drop(there);
        if let Some(id) = known {
            self.heard_from(now, id);
            self.note_answer(id);
            if !self.rules.join.is_isolated() {
                return;
            }
        }
        self.rules.join.leave_alone(now, address);
        // A stranger, a new life of somebody, or somebody who may take another for this host, as long as nothing of
        // it opens here: introduce ourselves, compare cards.
        let to = Destination::Stranger { address, session };
        self.rule(now, |rules, see, out| {
            rules.rounds.ask(see, to, Message::CardHash { hash: card_hash(see), confirm: true }, out);
        });
    }
}
