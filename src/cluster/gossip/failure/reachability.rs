//! Tracks peers that are alive but unreachable, for example behind a firewall, NAT or faulty switch.
//!
//! Their records arrive indirectly, but they do not answer our pings. They are excluded from watching, probing and
//! repair, and are pinged occasionally to detect recovery.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Dice, Message, NodeId, Timestamp};

use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::roster::Host;

/// One unreachable peer is pinged every T / 4, clamped to this range, in rotation.
const PING_DIVISOR: u32 = 4;
const PING_PAUSE_MIN: Duration = Duration::from_secs(1);
const PING_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Minimum spacing of extra pings to an unreachable peer whose datagrams still arrive.
const SPEAKER_PAUSE: Duration = Duration::from_secs(3);

/// Lower bound of the silence threshold when T is short.
const UNHEARD_MIN: Duration = Duration::from_secs(2);

/// Even a busy host answers a ping within this time.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// Maximum pings per check. A false result stops us watching the peer and triggers 64 more checks, so it must be rare:
/// at 30% loss all eight fail once in 200.
const QUESTION_PINGS: u8 = 8;
const QUESTION_PAUSE: Duration = Duration::from_millis(125);

/// Frequency and size limits of a reachability sweep, which skips peers that were just heard.
const LOOK_AROUND_PAUSE: Duration = Duration::from_secs(10);
const LOOKED_AT_MAX: usize = 64;
const HEARD_JUST_NOW: Duration = Duration::from_secs(1);

/// Which peers this host can reach.
#[derive(Clone, Debug)]
pub(crate) struct Reachability {
    dice: Dice,
    /// Since when each peer has answered no ping.
    unanswered: BTreeMap<NodeId, Timestamp>,
    /// Checks in progress: the time of the next ping and the number remaining.
    questions: BTreeMap<NodeId, (Timestamp, u8)>,
    /// Unreachable peers and when each was last pinged.
    lost: BTreeMap<NodeId, Timestamp>,
    /// Peers heard only indirectly, and their deadlines for answering our pings.
    missed: BTreeMap<NodeId, Timestamp>,
    ping_due: Option<Timestamp>,
    last_sweep: Option<Timestamp>,
}

impl Reachability {
    pub fn new(dice: Dice) -> Self {
        Self {
            dice,
            unanswered: BTreeMap::new(),
            questions: BTreeMap::new(),
            lost: BTreeMap::new(),
            missed: BTreeMap::new(),
            ping_due: None,
            last_sweep: None,
        }
    }

    pub fn is_lost(&self, id: NodeId) -> bool {
        self.lost.contains_key(&id)
    }

    /// Whether `id` is not answering pings, alive or not.
    pub fn is_silent(&self, id: NodeId) -> bool {
        self.lost.contains_key(&id) || self.unanswered.contains_key(&id)
    }

    /// Whether no peer is known to be unreachable.
    pub fn is_whole(&self) -> bool {
        self.lost.is_empty()
    }

    pub fn due(&self) -> Option<Timestamp> {
        if self.questions.is_empty() && self.missed.is_empty() {
            return self.ping_due;
        }
        let questions = self.questions.values().map(|(next, _)| *next);
        questions.chain(self.missed.values().copied()).chain(self.ping_due).min()
    }

    /// Records that pings have gone unanswered since `since`.
    pub fn note_silence(&mut self, id: NodeId, since: Timestamp) {
        self.unanswered.entry(id).or_insert(since);
    }

    /// Drops the state of hosts that are no longer in the table.
    pub fn retain(&mut self, is_known: impl Fn(NodeId) -> bool) {
        self.unanswered.retain(|id, _| is_known(*id));
        self.lost.retain(|id, _| is_known(*id));
        self.missed.retain(|id, _| is_known(*id));
    }

    /// Records that `id` was alive at `made`. If it was already ignoring our pings then, it is unreachable.
    pub fn lives(&mut self, cx: &Context, id: NodeId, made: Timestamp, out: &mut Effects) {
        if self.unanswered.get(&id).is_some_and(|since| made > *since) {
            self.lose(cx.now, id, out);
            self.sweep(cx, out);
        }
    }

    fn lose(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        self.unanswered.remove(&id);
        self.missed.remove(&id);
        self.lost.insert(id, now.before(SPEAKER_PAUSE));
        self.ping_due.get_or_insert(now.after(PING_PAUSE_MIN));
        out.push(Effect::InvalidateLiveSet);
    }

    /// One broken path suggests others. Pings quiet peers so that their next records reveal which are unreachable.
    fn sweep(&mut self, cx: &Context, out: &mut Effects) {
        let pause = cx.settings.interval.max(LOOK_AROUND_PAUSE);
        if self.last_sweep.is_some_and(|looked| cx.now.since(looked) < pause) {
            return;
        }
        self.last_sweep = Some(cx.now);
        let is_silent =
            |id: &NodeId| *id != cx.me && cx.heard(*id).is_none_or(|heard| cx.now.since(heard) > HEARD_JUST_NOW);
        let mut silent: Vec<NodeId> = cx.live_set.ring.iter().copied().filter(is_silent).collect();
        self.dice.shuffle(&mut silent);
        silent.truncate(LOOKED_AT_MAX);
        for id in silent {
            self.question(cx.now, id, out);
        }
    }

    /// Handles a report that arrived indirectly. In direct mode this suggests a broken path if `id` has also been
    /// silent. A host that was never heard may be fake, and stays watched.
    pub fn heard_indirectly(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        let all_is_told_straight = cx.live_set.bits >= groups::DIRECT;
        let was_heard = cx.heard(id).is_some();
        if all_is_told_straight && was_heard && !self.is_silent(id) && cx.was_not_heard_for(id, UNHEARD_MIN) {
            self.is_not_heard_by(cx, id, out);
        }
    }

    /// Checks a live peer that may not hear us. If it is unreachable, we need another watcher.
    pub fn is_not_heard_by(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        let is_asked = self.is_lost(id) || self.missed.contains_key(&id);
        if cx.live_set.is_living(id) && id != cx.me && !is_asked {
            self.question(cx.now, id, out);
            self.missed.insert(id, cx.now.after(ANSWER_WAIT));
        }
    }

    /// Starts a check: `id` is unreachable if it publishes later without having answered.
    pub fn question(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        if !self.is_silent(id) {
            self.questions.insert(id, (now.after(QUESTION_PAUSE), QUESTION_PINGS - 1));
        }
        self.note_silence(id, now.after(ANSWER_WAIT));
        self.ping(id, out);
    }

    /// Handles a datagram from `id`, which need not be a response, and rechecks the path.
    pub fn spoke(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        self.lives(cx, id, cx.now, out);
        if self.lost.get(&id).is_some_and(|pinged| cx.now.since(*pinged) >= SPEAKER_PAUSE) {
            self.ping_lost(cx.now, id, out);
        }
    }

    /// Records a response. Returns whether `id` had been unreachable.
    pub fn answered(&mut self, id: NodeId) -> bool {
        self.questions.remove(&id);
        self.unanswered.remove(&id);
        self.missed.remove(&id);
        self.lost.remove(&id).is_some()
    }

    pub fn tick(&mut self, cx: &Context, out: &mut Effects) {
        if self.due().is_none() {
            return;
        }
        self.ask_again(cx.now, out);
        let overdue: Vec<NodeId> = self.missed.iter().filter(|(_, due)| **due <= cx.now).map(|(id, _)| *id).collect();
        for id in overdue {
            let asked = self.missed.remove(&id).map(|due| due.before(ANSWER_WAIT));
            // Without a newer record it may have crashed, which its watchers decide.
            if cx.roster.get(id).and_then(Host::newest) > asked {
                self.lose(cx.now, id, out);
            }
        }
        if self.ping_due.is_none_or(|due| due > cx.now) {
            return;
        }
        let longest = self.lost.iter().min_by_key(|(_, pinged)| **pinged).map(|(id, _)| *id);
        if let Some(id) = longest {
            self.ping_lost(cx.now, id, out);
        }
        let pause = (cx.settings.interval / PING_DIVISOR).clamp(PING_PAUSE_MIN, PING_PAUSE_MAX);
        self.ping_due = longest.map(|_| cx.now.after(pause));
    }

    fn ask_again(&mut self, now: Timestamp, out: &mut Effects) {
        let mut asked = Vec::new();
        for (id, (next, left)) in self.questions.iter_mut().filter(|(_, (next, _))| *next <= now) {
            (*next, *left) = (now.after(QUESTION_PAUSE), *left - 1);
            asked.push(*id);
        }
        self.questions.retain(|_, (_, left)| *left > 0);
        asked.into_iter().for_each(|id| self.ping(id, out));
    }

    fn ping_lost(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        self.lost.insert(id, now);
        self.ping(id, out);
    }

    fn ping(&mut self, id: NodeId, out: &mut Effects) {
        let token = self.dice.number() as u32;
        out.push(Effect::Send(Destination::Member(id), Message::Ping { token }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, sent_to};

    fn is_ping(message: &Message) -> bool {
        matches!(message, Message::Ping { .. })
    }

    fn reach() -> Reachability {
        Reachability::new(Dice::new(1))
    }

    #[test]
    fn who_lives_and_answers_no_ping_is_out_of_reach() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        let id = fixture.id(2);
        reach.note_silence(id, fixture.now);
        reach.lives(&fixture.context(), id, fixture.now, &mut out);
        assert!(!reach.is_lost(id), "what it said before it was pinged proves nothing");
        fixture.pass(5);
        reach.lives(&fixture.context(), id, fixture.now, &mut out);
        assert!(reach.is_lost(id) && out.contains(&Effect::InvalidateLiveSet));
    }

    #[test]
    fn a_question_is_eight_pings_within_a_second_or_as_many_as_it_takes() {
        for (answered, pings) in [(1, 1), (3, 3), (usize::MAX, 8)] {
            let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
            reach.question(fixture.now, fixture.id(2), &mut out);
            for _ in 0..999 {
                if out.len() == answered {
                    reach.answered(fixture.id(2));
                }
                fixture.pass(1);
                reach.tick(&fixture.context(), &mut out);
            }
            assert_eq!((sent_to(&out, is_ping).len(), reach.due()), (pings, None));
        }
    }

    #[test]
    fn who_answers_is_in_reach_again() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        let id = fixture.id(2);
        reach.note_silence(id, fixture.now);
        fixture.pass(5);
        reach.lives(&fixture.context(), id, fixture.now, &mut out);
        assert!(reach.answered(id));
        assert!(reach.is_whole() && !reach.is_silent(id));
    }

    #[test]
    fn the_first_that_is_lost_makes_a_host_ping_all_that_were_not_heard_in_the_last_second() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(6), reach(), Effects::new());
        reach.note_silence(fixture.id(2), fixture.now);
        fixture.pass(1_500);
        fixture.hears(3);
        reach.lives(&fixture.context(), fixture.id(2), fixture.now, &mut out);
        let mut pinged = sent_to(&out, is_ping);
        pinged.sort_unstable();
        pinged.dedup();
        assert_eq!(pinged, [1, 2, 4, 5].map(|host| fixture.id(host)));
        // A second unreachable peer does not repeat the sweep.
        out.clear();
        fixture.pass(1_010);
        reach.lives(&fixture.context(), fixture.id(4), fixture.now, &mut out);
        assert!(reach.is_lost(fixture.id(4)) && sent_to(&out, is_ping).is_empty());
    }

    #[test]
    fn who_is_said_not_to_hear_this_host_has_a_second_to_answer() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        let id = fixture.id(1);
        reach.is_not_heard_by(&fixture.context(), id, &mut out);
        reach.is_not_heard_by(&fixture.context(), id, &mut out);
        assert_eq!(sent_to(&out, is_ping), [id], "it is asked once");
        fixture.pass(999);
        fixture.publishes(1);
        reach.tick(&fixture.context(), &mut out);
        assert!(!reach.is_lost(id));
        assert_eq!(reach.due(), Some(fixture.now.after(Duration::from_millis(1))));
        fixture.pass(1);
        reach.tick(&fixture.context(), &mut out);
        assert!(reach.is_lost(id));
    }

    #[test]
    fn who_is_said_not_to_hear_this_host_and_says_nothing_more_is_left_to_its_watchers() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        let id = fixture.id(1);
        reach.is_not_heard_by(&fixture.context(), id, &mut out);
        for _ in 0..50 {
            fixture.pass(100);
            reach.tick(&fixture.context(), &mut out);
        }
        assert!(!reach.is_lost(id) && reach.is_silent(id));
        assert_eq!(reach.due(), None);
    }

    #[test]
    fn nobody_asks_a_host_that_it_does_not_know() {
        let (fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        reach.is_not_heard_by(&fixture.context(), NodeId::from_bytes([7; 6]), &mut out);
        reach.is_not_heard_by(&fixture.context(), fixture.id(0), &mut out);
        assert_eq!((out, reach.due()), (Effects::new(), None));
    }

    #[test]
    fn news_by_way_of_others_raise_a_question_when_a_host_was_not_heard_for_more_than_its_interval() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        fixture.pass(25_000);
        reach.heard_indirectly(&fixture.context(), fixture.id(2), &mut out);
        assert_eq!(out, []);
        fixture.pass(1);
        reach.heard_indirectly(&fixture.context(), fixture.id(2), &mut out);
        assert_eq!(sent_to(&out, is_ping).len(), 1);
        // With groups, indirect delivery is normal.
        out.clear();
        fixture.live_set.bits = 3;
        reach.heard_indirectly(&fixture.context(), fixture.id(3), &mut out);
        assert_eq!(out, []);
    }

    #[test]
    fn who_is_out_of_reach_is_pinged_each_five_seconds_and_soon_when_it_speaks() {
        let (mut fixture, mut reach, mut out) = (Fixture::new(5), reach(), Effects::new());
        let id = fixture.id(2);
        reach.note_silence(id, fixture.now);
        fixture.pass(1);
        reach.lives(&fixture.context(), id, fixture.now, &mut out);
        let mut pings = Vec::new();
        for second in 1..=12 {
            out.clear();
            fixture.pass(1_000);
            reach.tick(&fixture.context(), &mut out);
            pings.extend(sent_to(&out, is_ping).iter().map(|_| second));
        }
        assert_eq!(pings, [1, 6, 11]);
        out.clear();
        fixture.pass(1_000);
        reach.spoke(&fixture.context(), id, &mut out);
        assert_eq!(sent_to(&out, is_ping), [], "it was pinged two seconds ago");
        fixture.pass(1_000);
        reach.spoke(&fixture.context(), id, &mut out);
        assert_eq!(sent_to(&out, is_ping), [id]);
    }
}
