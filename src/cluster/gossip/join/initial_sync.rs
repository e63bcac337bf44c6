//! Initial sync: rapid anti-entropy rounds (Demers et al., PODC 1987) until three consecutive peers have nothing new.
//! [`crate::cluster::gossip::repair::digests`] then continues at a lower rate.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::model::{Destination, Dice, Message, NodeId, Timestamp};

use crate::cluster::gossip::broadcast::relay::Item;
use crate::cluster::gossip::contacts;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::repair::digests::card_hash;

/// Time between rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Time to the next round after a response with many new cards.
const ROUND_PAUSE_LEARNING: Duration = Duration::from_millis(100);

/// Maximum number of rounds, excluding those that brought many cards.
const ROUNDS_MAX: u8 = 20;

/// Peers per round, and the consecutive agreements that end the sync.
const PEERS: usize = 3;
const AGREEMENTS: u8 = 3;

/// Delay between our card and the request that follows it. A request that overtook the card would get only the small
/// response allowed for non-members.
const INTRODUCTION_LEAD: Duration = Duration::from_millis(5);

/// Maximum delayed requests, enough for one round.
const LATER_MAX: usize = 256;

/// Maximum recently discovered hosts kept as candidates for the next round.
const LEARNED_MAX: usize = 256;

/// State of the initial sync.
#[derive(Clone, Debug)]
pub(crate) struct InitialSync {
    /// `None` once the table has converged.
    progress: Option<Progress>,
    /// When the last sync ended.
    ended: Timestamp,
    learned: Vec<NodeId>,
    /// Peers that were sent our card since the last unproductive round.
    introduced: BTreeSet<NodeId>,
    /// Requests delayed by [`INTRODUCTION_LEAD`].
    later: VecDeque<(Timestamp, Destination, Message)>,
}

/// Progress of a running sync.
#[derive(Clone, Copy, Debug)]
struct Progress {
    left: u8,
    agreed: u8,
    next: Timestamp,
    /// Bitmap of the buckets requested in this round.
    asked: u64,
    /// Whether this round brought many cards.
    is_learning: bool,
}

/// What to do when a round is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundAction {
    /// Compare digests with a few peers.
    Compare,
    /// Stop, because the round limit is reached.
    End,
}

impl Progress {
    fn new(now: Timestamp) -> Self {
        Self { left: ROUNDS_MAX, agreed: 0, next: now, asked: 0, is_learning: false }
    }
}

impl InitialSync {
    pub fn new(now: Timestamp) -> Self {
        Self {
            progress: Some(Progress::new(now)),
            ended: now,
            learned: Vec::new(),
            introduced: BTreeSet::new(),
            later: VecDeque::new(),
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        let later = self.later.front().map(|(due, ..)| *due);
        self.progress.map(|progress| progress.next).into_iter().chain(later).min()
    }

    pub fn is_newcomer(&self) -> bool {
        self.progress.is_some()
    }

    /// Starts a sync unless one is running.
    pub fn begin(&mut self, now: Timestamp) {
        self.progress.get_or_insert(Progress::new(now));
    }

    /// Ends the sync.
    pub fn end(&mut self, now: Timestamp) {
        (self.progress, self.ended) = (None, now);
        self.learned.clear();
        self.introduced.clear();
    }

    /// Whether `item` is a card that arrived during the initial sync, as in a cluster-wide start.
    pub fn have_brought(&self, cx: &Context, item: &Item) -> bool {
        let until = if self.is_newcomer() { cx.now } else { self.ended };
        let Some(host) = cx.roster.get(item.id).filter(|host| host.session_seen() < until) else { return false };
        let first = host.card.as_ref().filter(|card| card.made <= host.session_seen());
        item.is_card() && first.is_some_and(|card| card.record.version == item.version)
    }

    /// Records a newly discovered host as a sync candidate.
    pub fn learned(&mut self, id: NodeId) {
        if self.is_newcomer() {
            if self.learned.len() >= LEARNED_MAX {
                self.learned.remove(0);
            }
            self.learned.push(id);
        }
    }

    /// Filters out buckets already requested in this round, since concurrent comparisons find the same differences.
    pub fn not_asked_in_this_round(&mut self, mut buckets: Vec<usize>) -> Vec<usize> {
        if let Some(progress) = &mut self.progress {
            buckets.retain(|bucket| progress.asked & 1 << bucket == 0);
            progress.asked |= buckets.iter().fold(0, |asked, bucket| asked | 1 << bucket);
        }
        buckets
    }

    /// Starts the next round if it is due and a peer is known.
    pub fn turn(&mut self, cx: &Context) -> Option<RoundAction> {
        let progress = self.progress.as_mut().filter(|progress| progress.next <= cx.now)?;
        (progress.next, progress.asked) = (cx.now.after(ROUND_PAUSE), 0);
        if !std::mem::take(&mut progress.is_learning) {
            // Our card may have been lost.
            self.introduced.clear();
        }
        if cx.live_set.living.iter().all(|id| *id == cx.me) {
            return None;
        }
        let left = progress.left.checked_sub(1);
        progress.left = left.unwrap_or_default();
        Some(if left.is_some() { RoundAction::Compare } else { RoundAction::End })
    }

    /// Sends our digest to a few peers, favouring recently discovered ones.
    pub fn compare(&mut self, cx: &Context, dice: &mut Dice, out: &mut Effects) {
        let hash = card_hash(cx);
        for peer in self.peers(cx, dice) {
            self.ask(cx, Destination::Member(peer), Message::CardHash { hash, confirm: true }, out);
        }
    }

    /// Schedules a request, preceded by our card if the peer may not have it.
    pub fn ask(&mut self, cx: &Context, to: Destination, question: Message, out: &mut Effects) {
        let is_introduced = match to {
            Destination::Member(id) => !self.introduced.insert(id),
            Destination::Stranger { .. } => false,
        };
        if !is_introduced {
            let records = cx.roster.cards_of(cx.now, [cx.me]);
            out.push(Effect::Send(to, Message::Bundle { records }));
        }
        if self.later.len() < LATER_MAX {
            self.later.push_back((cx.now.after(INTRODUCTION_LEAD), to, question));
        }
    }

    /// Sends the delayed requests that are due.
    pub fn ask_the_introduced(&mut self, now: Timestamp, out: &mut Effects) {
        while self.later.front().is_some_and(|(due, ..)| *due <= now) {
            out.extend(self.later.pop_front().map(|(_, to, question)| Effect::Send(to, question)));
        }
    }

    /// Sends requests to `answerer`. If there are many, all but one go to contacts in the relevant groups, so that no
    /// peer sends the whole table.
    pub fn spread(
        &mut self,
        cx: &Context,
        dice: &mut Dice,
        answerer: Destination,
        questions: Vec<Message>,
        out: &mut Effects,
    ) {
        let is_many = questions.len() > AGREEMENTS as usize;
        // After a partition, `answerer` may be the only peer that has the missing cards.
        let of_the_answerer = dice.below(questions.len());
        for (place, question) in questions.into_iter().enumerate() {
            let contact = match question {
                Message::AskCards { from, to, .. } if is_many && place != of_the_answerer => {
                    contacts::between(cx, dice, from, to)
                }
                _ => None,
            };
            let to = contact.map_or(answerer, Destination::Member);
            if self.is_newcomer() {
                self.ask(cx, to, question, out);
            } else {
                out.push(Effect::Send(to, question));
            }
        }
    }

    /// Picks distinct peers, half of them near recently discovered hosts, preferring contacts.
    fn peers(&self, cx: &Context, dice: &mut Dice) -> Vec<NodeId> {
        let mut peers = Vec::with_capacity(PEERS);
        for turn in 0..4 * PEERS {
            let from = if turn % 2 == 0 && !self.learned.is_empty() { &self.learned } else { &cx.live_set.living };
            let Some(any) = dice.pick(from).copied() else { break };
            // Our own group must learn of us, because other hosts fetch our card from it.
            let near = if turn == 0 { cx.me } else { any };
            let id = contacts::near(cx, dice, near, |id| !peers.contains(&id)).unwrap_or(any);
            if id != cx.me && !peers.contains(&id) && cx.live_set.is_living(id) {
                peers.push(id);
            }
            if peers.len() == PEERS {
                break;
            }
        }
        peers
    }

    /// Counts an agreement from one of `others` peers. Returns whether the sync is complete.
    pub fn agree(&mut self, others: usize) -> bool {
        let enough = u8::try_from(others).unwrap_or(u8::MAX).min(AGREEMENTS);
        self.progress.as_mut().is_some_and(|progress| {
            progress.agreed += 1;
            progress.agreed >= enough
        })
    }

    /// Resets the count of consecutive agreements.
    pub fn differ(&mut self) {
        self.progress.iter_mut().for_each(|progress| progress.agreed = 0);
    }

    /// Brings the next round forward after a response with many new cards.
    pub fn hasten(&mut self, now: Timestamp) {
        let soon = now.after(ROUND_PAUSE_LEARNING);
        if let Some(progress) = self.progress.as_mut().filter(|progress| progress.next > soon) {
            (progress.next, progress.is_learning) = (soon, true);
            progress.left = (progress.left + 1).min(ROUNDS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, sent_to};

    #[test]
    fn a_newcomer_asks_every_half_second_and_after_twenty_rounds_no_more() {
        let mut fixture = Fixture::new(3);
        let (start, mut initial_sync, mut turns) = (fixture.now, InitialSync::new(fixture.now), Vec::new());
        while turns.last().is_none_or(|(_, turn)| *turn == RoundAction::Compare) {
            fixture.now = initial_sync.due().unwrap();
            turns
                .extend(initial_sync.turn(&fixture.context()).map(|turn| (fixture.now.since(start).as_millis(), turn)));
        }
        assert_eq!((turns.len(), turns[1].0, turns[20]), (21, 500, (10_000, RoundAction::End)));
    }

    #[test]
    fn who_knows_nobody_yet_spends_no_round() {
        let mut fixture = Fixture::new(1);
        let mut initial_sync = InitialSync::new(fixture.now);
        for _ in 0..50 {
            assert_eq!(initial_sync.turn(&fixture.context()), None);
            fixture.pass(500);
        }
        let others = Fixture::new(2);
        assert_eq!(initial_sync.turn(&Context { now: fixture.now, ..others.context() }), Some(RoundAction::Compare));
    }

    #[test]
    fn three_hosts_in_a_row_must_agree_or_all_where_there_are_fewer() {
        let now = Timestamp::ZERO;
        let mut initial_sync = InitialSync::new(now);
        assert_eq!([(); 2].map(|()| initial_sync.agree(9)), [false, false]);
        initial_sync.differ();
        assert_eq!([(); 3].map(|()| initial_sync.agree(9)), [false, false, true]);
        assert!(InitialSync::new(now).agree(1));
        initial_sync.end(now);
        assert!(!initial_sync.agree(1) && !initial_sync.is_newcomer());
    }

    #[test]
    fn after_an_answer_with_much_that_is_new_the_next_round_comes_in_a_tenth_of_a_second_and_costs_none() {
        let mut fixture = Fixture::new(3);
        let mut initial_sync = InitialSync::new(fixture.now);
        for _ in 0..100 {
            assert_eq!(initial_sync.turn(&fixture.context()), Some(RoundAction::Compare));
            initial_sync.hasten(fixture.now);
            assert_eq!(initial_sync.due(), Some(fixture.now.after(Duration::from_millis(100))));
            fixture.pass(100);
        }
    }

    #[test]
    fn a_question_follows_the_introduction_by_five_milliseconds_and_one_introduction_a_round_is_enough() {
        let mut fixture = Fixture::new(2);
        let (to, mut initial_sync) = (Destination::Member(fixture.id(1)), InitialSync::new(fixture.now));
        let (mut out, is_introduction) =
            (Effects::new(), |message: &Message| matches!(message, Message::Bundle { .. }));
        initial_sync.turn(&fixture.context());
        initial_sync.ask(&fixture.context(), to, Message::Agree, &mut out);
        initial_sync.ask(&fixture.context(), to, Message::Busy, &mut out);
        assert_eq!((out.len(), sent_to(&out, is_introduction)), (1, vec![fixture.id(1)]));
        out.clear();
        fixture.pass(4);
        initial_sync.ask_the_introduced(fixture.now, &mut out);
        assert_eq!(out, []);
        fixture.pass(1);
        initial_sync.ask_the_introduced(fixture.now, &mut out);
        assert_eq!(out, [Effect::Send(to, Message::Agree), Effect::Send(to, Message::Busy)]);
    }
}
