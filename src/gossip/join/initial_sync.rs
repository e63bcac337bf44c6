//! Rule 4, the rounds of a newcomer: it compares its cards with a few hosts at a time until three in a row agree. That is
//! anti-entropy (Demers et al., PODC 1987) in a hurry; afterwards [`crate::gossip::repair::digests`] does the same at its leisure.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::model::{Destination, Dice, Message, NodeId, Timestamp};

use super::contacts;
use crate::gossip::broadcast::relay::Item;
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::repair::digests::card_hash;

/// The pause between two rounds of a newcomer.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// The pause after an answer that held many new cards: as long as there is much to learn, it is learned quickly.
const ROUND_PAUSE_LEARNING: Duration = Duration::from_millis(100);

/// A newcomer asks at most this many rounds, those that taught it much not counted.
const ROUNDS_MAX: u8 = 20;

/// Hosts that a newcomer compares its cards with in a round, and how many in a row must agree.
const PEERS: usize = 3;
const AGREEMENTS: u8 = 3;

/// What is asked of a host that does not know this one yet follows its introduction by this: where the question
/// overtook it, the answer would be one for a stranger, and cut to almost nothing.
const INTRODUCTION_LEAD: Duration = Duration::from_millis(5);

/// Questions that wait for their introductions to arrive: those of a round to all whom it asks.
const LATER_MAX: usize = 256;

/// Hosts that a newcomer learned of last, and goes on with.
const LEARNED_MAX: usize = 256;

/// What a newcomer does.
#[derive(Clone, Debug)]
pub(crate) struct Rounds {
    /// None once it knows everybody.
    course: Option<Course>,
    /// When its last rounds ended.
    ended: Timestamp,
    learned: Vec<NodeId>,
    /// To whom this host introduced itself since a round last taught it little.
    introduced: BTreeSet<NodeId>,
    /// What follows the introductions.
    later: VecDeque<(Timestamp, Destination, Message)>,
}

/// What it still has to do.
#[derive(Clone, Copy, Debug)]
struct Course {
    left: u8,
    agreed: u8,
    next: Timestamp,
    /// The buckets of cards that were asked for in this round, a bit each.
    asked: u64,
    /// This round taught it much.
    is_learning: bool,
}

/// What a round is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Compare cards with a few hosts.
    Compare,
    /// There were enough.
    End,
}

impl Course {
    fn new(now: Timestamp) -> Self {
        Self { left: ROUNDS_MAX, agreed: 0, next: now, asked: 0, is_learning: false }
    }
}

impl Rounds {
    pub fn new(now: Timestamp) -> Self {
        Self {
            course: Some(Course::new(now)),
            ended: now,
            learned: Vec::new(),
            introduced: BTreeSet::new(),
            later: VecDeque::new(),
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        let later = self.later.front().map(|(due, ..)| *due);
        self.course.map(|course| course.next).into_iter().chain(later).min()
    }

    pub fn is_newcomer(&self) -> bool {
        self.course.is_some()
    }

    /// This host compares its cards with others until they agree.
    pub fn begin(&mut self, now: Timestamp) {
        self.course.get_or_insert(Course::new(now));
    }

    /// It knows everybody.
    pub fn end(&mut self, now: Timestamp) {
        (self.course, self.ended) = (None, now);
        self.learned.clear();
        self.introduced.clear();
    }

    /// Whether `item` is a card that came while this host was a newcomer: as where both started together, and a whole lab with them.
    pub fn have_brought(&self, see: &Scene, item: &Item) -> bool {
        let until = if self.is_newcomer() { see.now } else { self.ended };
        let Some(host) = see.roster.get(item.id).filter(|host| host.life_came() < until) else { return false };
        let first = host.card.as_ref().filter(|card| card.made <= host.life_came());
        item.is_card() && first.is_some_and(|card| card.record.version == item.version)
    }

    /// A card came: a newcomer goes on with that host.
    pub fn learned(&mut self, id: NodeId) {
        if self.is_newcomer() {
            if self.learned.len() >= LEARNED_MAX {
                self.learned.remove(0);
            }
            self.learned.push(id);
        }
    }

    /// Of these buckets, those that a newcomer has not asked for in this round: it compares with several hosts
    /// at once, and would ask each for the same.
    pub fn not_asked_in_this_round(&mut self, mut buckets: Vec<usize>) -> Vec<usize> {
        if let Some(course) = &mut self.course {
            buckets.retain(|bucket| course.asked & 1 << bucket == 0);
            course.asked |= buckets.iter().fold(0, |asked, bucket| asked | 1 << bucket);
        }
        buckets
    }

    /// Begins the next round, where its time has come and somebody is there.
    pub fn turn(&mut self, see: &Scene) -> Option<Turn> {
        let course = self.course.as_mut().filter(|course| course.next <= see.now)?;
        (course.next, course.asked) = (see.now.after(ROUND_PAUSE), 0);
        if !std::mem::take(&mut course.is_learning) {
            // An introduction may have been lost.
            self.introduced.clear();
        }
        if see.census.living.iter().all(|id| *id == see.me) {
            return None;
        }
        let left = course.left.checked_sub(1);
        course.left = left.unwrap_or_default();
        Some(if left.is_some() { Turn::Compare } else { Turn::End })
    }

    /// Compares cards with a few hosts, those that were learned last first.
    pub fn compare(&mut self, see: &Scene, dice: &mut Dice, out: &mut Effects) {
        let hash = card_hash(see);
        for peer in self.peers(see, dice) {
            self.ask(see, Destination::Member(peer), Message::CardHash { hash, confirm: true }, out);
        }
    }

    /// Asks a host something that may not know this one: first it is told who asks, and then what.
    pub fn ask(&mut self, see: &Scene, to: Destination, question: Message, out: &mut Effects) {
        let is_introduced = match to {
            Destination::Member(id) => !self.introduced.insert(id),
            Destination::Stranger { .. } => false,
        };
        if !is_introduced {
            let records = see.roster.cards_of(see.now, [see.me]);
            out.push(Effect::Send(to, Message::Bundle { records }));
        }
        if self.later.len() < LATER_MAX {
            self.later.push_back((see.now.after(INTRODUCTION_LEAD), to, question));
        }
    }

    /// Asks those whose introductions have arrived.
    pub fn ask_the_introduced(&mut self, now: Timestamp, out: &mut Effects) {
        while self.later.front().is_some_and(|(due, ..)| *due <= now) {
            out.extend(self.later.pop_front().map(|(_, to, question)| Effect::Send(to, question)));
        }
    }

    /// Asks who answered. Of many questions all but one go to contacts, each to where it is about: nobody sends the whole table.
    pub fn spread(
        &mut self,
        see: &Scene,
        dice: &mut Dice,
        answerer: Destination,
        questions: Vec<Message>,
        out: &mut Effects,
    ) {
        let is_many = questions.len() > AGREEMENTS as usize;
        // Where a split heals, only who answered may know more.
        let of_the_answerer = dice.below(questions.len());
        for (place, question) in questions.into_iter().enumerate() {
            let contact = match question {
                Message::AskCards { from, to, .. } if is_many && place != of_the_answerer => {
                    contacts::between(see, dice, from, to)
                }
                _ => None,
            };
            let to = contact.map_or(answerer, Destination::Member);
            if self.is_newcomer() {
                self.ask(see, to, question, out);
            } else {
                out.push(Effect::Send(to, question));
            }
        }
    }

    /// Different members, half of them near those that were learned a moment ago; contacts where there are such.
    fn peers(&self, see: &Scene, dice: &mut Dice) -> Vec<NodeId> {
        let mut peers = Vec::with_capacity(PEERS);
        for turn in 0..4 * PEERS {
            let from = if turn % 2 == 0 && !self.learned.is_empty() { &self.learned } else { &see.census.living };
            let Some(any) = dice.pick(from).copied() else { break };
            // Others ask its own group for this host, so that one must get to know it.
            let near = if turn == 0 { see.me } else { any };
            let id = contacts::near(see, dice, near, |id| !peers.contains(&id)).unwrap_or(any);
            if id != see.me && !peers.contains(&id) && see.census.is_living(id) {
                peers.push(id);
            }
            if peers.len() == PEERS {
                break;
            }
        }
        peers
    }

    /// One of `others` holds nothing that this newcomer lacks. Returns whether enough have said so.
    pub fn agree(&mut self, others: usize) -> bool {
        let enough = u8::try_from(others).unwrap_or(u8::MAX).min(AGREEMENTS);
        self.course.as_mut().is_some_and(|course| {
            course.agreed += 1;
            course.agreed >= enough
        })
    }

    /// A member held something new.
    pub fn differ(&mut self) {
        self.course.iter_mut().for_each(|course| course.agreed = 0);
    }

    /// A member held much that was new: the next round comes soon.
    pub fn hasten(&mut self, now: Timestamp) {
        let soon = now.after(ROUND_PAUSE_LEARNING);
        if let Some(course) = self.course.as_mut().filter(|course| course.next > soon) {
            (course.next, course.is_learning) = (soon, true);
            course.left = (course.left + 1).min(ROUNDS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::{Stage, sent_to};

    #[test]
    fn a_newcomer_asks_every_half_second_and_after_twenty_rounds_no_more() {
        let mut stage = Stage::new(3);
        let (start, mut rounds, mut turns) = (stage.now, Rounds::new(stage.now), Vec::new());
        while turns.last().is_none_or(|(_, turn)| *turn == Turn::Compare) {
            stage.now = rounds.due().unwrap();
            turns.extend(rounds.turn(&stage.see()).map(|turn| (stage.now.since(start).as_millis(), turn)));
        }
        assert_eq!((turns.len(), turns[1].0, turns[20]), (21, 500, (10_000, Turn::End)));
    }

    #[test]
    fn who_knows_nobody_yet_spends_no_round() {
        let mut stage = Stage::new(1);
        let mut rounds = Rounds::new(stage.now);
        for _ in 0..50 {
            assert_eq!(rounds.turn(&stage.see()), None);
            stage.pass(500);
        }
        let others = Stage::new(2);
        assert_eq!(rounds.turn(&Scene { now: stage.now, ..others.see() }), Some(Turn::Compare));
    }

    #[test]
    fn three_hosts_in_a_row_must_agree_or_all_where_there_are_fewer() {
        let now = Timestamp::ZERO;
        let mut rounds = Rounds::new(now);
        assert_eq!([(); 2].map(|()| rounds.agree(9)), [false, false]);
        rounds.differ();
        assert_eq!([(); 3].map(|()| rounds.agree(9)), [false, false, true]);
        assert!(Rounds::new(now).agree(1));
        rounds.end(now);
        assert!(!rounds.agree(1) && !rounds.is_newcomer());
    }

    #[test]
    fn after_an_answer_with_much_that_is_new_the_next_round_comes_in_a_tenth_of_a_second_and_costs_none() {
        let mut stage = Stage::new(3);
        let mut rounds = Rounds::new(stage.now);
        for _ in 0..100 {
            assert_eq!(rounds.turn(&stage.see()), Some(Turn::Compare));
            rounds.hasten(stage.now);
            assert_eq!(rounds.due(), Some(stage.now.after(Duration::from_millis(100))));
            stage.pass(100);
        }
    }

    #[test]
    fn a_question_follows_the_introduction_by_five_milliseconds_and_one_introduction_a_round_is_enough() {
        let mut stage = Stage::new(2);
        let (to, mut rounds) = (Destination::Member(stage.id(1)), Rounds::new(stage.now));
        let (mut out, is_introduction) =
            (Effects::new(), |message: &Message| matches!(message, Message::Bundle { .. }));
        rounds.turn(&stage.see());
        rounds.ask(&stage.see(), to, Message::Agree, &mut out);
        rounds.ask(&stage.see(), to, Message::Busy, &mut out);
        assert_eq!((out.len(), sent_to(&out, is_introduction)), (1, vec![stage.id(1)]));
        out.clear();
        stage.pass(4);
        rounds.ask_the_introduced(stage.now, &mut out);
        assert_eq!(out, []);
        stage.pass(1);
        rounds.ask_the_introduced(stage.now, &mut out);
        assert_eq!(out, [Effect::Send(to, Message::Agree), Effect::Send(to, Message::Busy)]);
    }
}
