//! Coordinates a join: a handshake starts a digest comparison, the results pace the initial sync, and convergence
//! triggers the card broadcast.

use std::net::SocketAddr;

use crate::model::{Destination, HostState, Message, NodeId, RecordKind, Sender, SessionId, Timestamp};

use super::Node;
use crate::cluster::gossip::context::Effect;
use crate::cluster::gossip::join::initial_sync::RoundAction;
use crate::cluster::gossip::repair::digests::{ANSWER_SMALL, buckets_with_news, card_hash, different_buckets, is_much};
use crate::cluster::gossip::{Event, Output};

impl Node {
    pub(super) fn run_join(&mut self, now: Timestamp) {
        self.run(now, |parts, cx, out| {
            parts.join.notice_isolation(cx, out);
            parts.initial_sync.ask_the_introduced(cx.now, out);
            parts.join.tick(cx, &mut parts.dice, &parts.reconnect, out);
        });
        match self.run(now, |parts, cx, _| parts.initial_sync.turn(cx)) {
            Some(RoundAction::Compare) => {
                self.run(now, |parts, cx, out| parts.own.align_incarnation(cx, out));
                self.run(now, |parts, cx, out| {
                    for (to, question) in parts.corroboration.questions(cx, &mut parts.dice) {
                        parts.initial_sync.ask(cx, to, question, out);
                    }
                    parts.initial_sync.compare(cx, &mut parts.dice, out);
                });
            }
            Some(RoundAction::End) => self.end_initial_sync(now),
            None => {}
        }
    }

    /// Records contact with a member, and resyncs if that ends isolation.
    pub(super) fn heard_a_member(&mut self, now: Timestamp) {
        if self.parts.join.heard_a_member(now) {
            self.out.push(Output::Event(Event::Reconnected));
            self.parts.initial_sync.begin(now);
        }
    }

    /// Compares a peer's bucket hashes and requests the cards that differ.
    pub(super) fn take_buckets(&mut self, now: Timestamp, sender: &Sender, hashes: &[u32]) {
        let different = different_buckets(&self.context(now), hashes);
        self.vouches_for_all_but(now, sender, &different);
        let different = buckets_with_news(&self.context(now), hashes, different);
        if different.is_empty() {
            return self.count_agreement(now);
        }
        if is_much(&different) {
            self.parts.initial_sync.begin(now);
        }
        let answerer = self.context(now).reply_to(sender);
        if let Some(id) = sender.member {
            self.run(now, |parts, cx, _| parts.sync.leave_alone(cx, id));
        }
        let unasked = self.parts.initial_sync.not_asked_in_this_round(different);
        let questions = self.parts.sync.questions(&self.context(now), &unasked);
        self.run(now, |parts, cx, out| parts.initial_sync.spread(cx, &mut parts.dice, answerer, questions, out));
    }

    /// Updates the sync state after a response.
    pub(super) fn count_found(&mut self, now: Timestamp, sender: &Sender, new_cards: usize) {
        if new_cards >= ANSWER_SMALL / 2 {
            self.parts.initial_sync.hasten(now);
        }
        if new_cards > 0 {
            self.parts.initial_sync.differ();
            sender.member.into_iter().for_each(|id| self.parts.sync.learned_from(id));
        }
    }

    /// Records that a peer has no card that we lack.
    pub(super) fn count_agreement(&mut self, now: Timestamp) {
        if !self.parts.initial_sync.is_newcomer() {
            return;
        }
        // On a LAN, agreement follows the first cards within a millisecond, before the live set refreshes.
        self.refresh_live_set(now);
        if self.parts.initial_sync.agree(self.live_set.living.len().saturating_sub(1)) {
            self.end_initial_sync(now);
        }
    }

    /// Ends the initial sync and broadcasts the local card.
    fn end_initial_sync(&mut self, now: Timestamp) {
        self.parts.initial_sync.end(now);
        self.refresh_live_set(now);
        self.apply(now, Effect::BroadcastLocal(RecordKind::Card));
    }

    /// Handles the response to our hello.
    pub(super) fn take_welcome(&mut self, now: Timestamp, address: SocketAddr, session: SessionId) {
        self.parts.join.answered(address);
        let cx = self.context(now);
        let lives = |id: &NodeId| {
            let state = cx.roster.get(*id).map(|host| cx.state_of(*id, host));
            state.is_some_and(|state| !matches!(state, HostState::Left | HostState::Dead))
        };
        let mut there = cx.others_at(address, cx.me);
        let known = there.find(|id| cx.roster.session_of(*id) == Some(session) && lives(id));
        drop(there);
        if let Some(id) = known {
            self.heard_from(now, id);
            self.note_answer(id);
            if !self.parts.join.is_isolated() {
                return;
            }
        }
        self.parts.join.leave_alone(now, address);
        // The peer is unknown, has restarted, or may hold a wrong card for us. Send our card and compare digests.
        let to = Destination::Stranger { address, session };
        self.run(now, |parts, cx, out| {
            parts.initial_sync.ask(cx, to, Message::CardHash { hash: card_hash(cx), confirm: true }, out);
        });
    }
}
