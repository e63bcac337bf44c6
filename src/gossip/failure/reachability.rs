//! Rule 5, who is out of this host's reach: it lives, as its records show, and does not answer here. A firewall, an
//! address translation or half a broken switch stands between. This host does not watch it, asks nothing of it, and
//! asks nobody about it; those whom it reaches watch it. Now and then it is pinged.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Dice, Message, NodeId, Timestamp};

use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::state::groups;
use crate::gossip::state::roster::Host;

/// Pings of who is out of reach: one of them each T / 4 within these bounds, in turn.
const PING_DIVISOR: u32 = 4;
const PING_PAUSE_MIN: Duration = Duration::from_secs(1);
const PING_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Who speaks here without answering is pinged at most this often besides.
const SPEAKER_PAUSE: Duration = Duration::from_secs(3);

/// Where T is short, silence of this length says something.
const UNHEARD_MIN: Duration = Duration::from_secs(2);

/// Who was pinged answers within this, however busy it is.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// Pings of a question, all within that time, until one is answered. Loss must not pass for a closed way: who is out of reach is not
/// watched, and has this host look at 64 more. At 30 % loss all eight bring nothing once in 200 times.
const QUESTION_PINGS: u8 = 8;
const QUESTION_PAUSE: Duration = Duration::from_millis(125);

/// All are looked at together at most this often, and so many of them; who was heard just now needs no look.
const LOOK_AROUND_PAUSE: Duration = Duration::from_secs(10);
const LOOKED_AT_MAX: usize = 64;
const HEARD_JUST_NOW: Duration = Duration::from_secs(1);

/// What this host knows of its ways to others.
#[derive(Clone, Debug)]
pub(crate) struct Reachability {
    dice: Dice,
    /// Since when a host has answered no ping.
    unanswered: BTreeMap<NodeId, Timestamp>,
    /// Who is being asked: when the next ping goes, and how many are left.
    questions: BTreeMap<NodeId, (Timestamp, u8)>,
    /// Who is out of reach, and when it was pinged last.
    lost: BTreeMap<NodeId, Timestamp>,
    /// Who spoke elsewhere and not here, and when its answer to this host's pings is overdue.
    missed: BTreeMap<NodeId, Timestamp>,
    ping_due: Option<Timestamp>,
    looked_around: Option<Timestamp>,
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
            looked_around: None,
        }
    }

    pub fn is_lost(&self, id: NodeId) -> bool {
        self.lost.contains_key(&id)
    }

    /// It answered no ping, whether it lives or not: there is no use in asking it anything.
    pub fn is_silent(&self, id: NodeId) -> bool {
        self.lost.contains_key(&id) || self.unanswered.contains_key(&id)
    }

    /// Nobody is out of reach.
    pub fn is_whole(&self) -> bool {
        self.lost.is_empty()
    }

    pub fn due(&self) -> Option<Timestamp> {
        let questions = self.questions.values().map(|(next, _)| *next);
        questions.chain(self.missed.values().copied()).chain(self.ping_due).min()
    }

    /// Pings that began at `since` were not answered.
    pub fn note_silence(&mut self, id: NodeId, since: Timestamp) {
        self.unanswered.entry(id).or_insert(since);
    }

    /// Only who is known is kept.
    pub fn retain(&mut self, is_known: impl Fn(NodeId) -> bool) {
        self.unanswered.retain(|id, _| is_known(*id));
        self.lost.retain(|id, _| is_known(*id));
        self.missed.retain(|id, _| is_known(*id));
    }

    /// `id` said something that it made at `made`, here or elsewhere: if it answers no ping of this host, it is out of
    /// its reach.
    pub fn lives(&mut self, see: &Scene, id: NodeId, made: Timestamp, out: &mut Effects) {
        if self.unanswered.get(&id).is_some_and(|since| made > *since) {
            self.lose(see.now, id, out);
            self.look_around(see, out);
        }
    }

    fn lose(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        self.unanswered.remove(&id);
        self.missed.remove(&id);
        self.lost.insert(id, now.before(SPEAKER_PAUSE));
        self.ping_due.get_or_insert(now.after(PING_PAUSE_MIN));
        out.push(Effect::Recount);
    }

    /// One way is closed: others may be, too. Whoever was not heard a moment ago is pinged, so that all that are out
    /// of reach are known when their next records come.
    fn look_around(&mut self, see: &Scene, out: &mut Effects) {
        let pause = see.settings.interval.max(LOOK_AROUND_PAUSE);
        if self.looked_around.is_some_and(|looked| see.now.since(looked) < pause) {
            return;
        }
        self.looked_around = Some(see.now);
        let is_silent =
            |id: &NodeId| *id != see.me && see.heard(*id).is_none_or(|heard| see.now.since(heard) > HEARD_JUST_NOW);
        let mut silent: Vec<NodeId> = see.census.ring.iter().copied().filter(is_silent).collect();
        self.dice.shuffle(&mut silent);
        silent.truncate(LOOKED_AT_MAX);
        for id in silent {
            self.question(see.now, id, out);
        }
    }

    /// News of `id` came by another host. Among few hosts all tell theirs straight: if nothing of it was heard for a
    /// while, the way may be closed. Who was never heard may be invented, and is watched as all are.
    pub fn hearsay(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        let all_is_told_straight = see.census.bits >= groups::DIRECT;
        let was_heard = see.heard(id).is_some();
        if all_is_told_straight && was_heard && !self.is_silent(id) && see.was_not_heard_for(id, UNHEARD_MIN) {
            self.is_not_heard_by(see, id, out);
        }
    }

    /// `id` lives, and may not hear this host: where it does not answer it is out of reach, and others must watch this host.
    pub fn is_not_heard_by(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        let is_asked = self.is_lost(id) || self.missed.contains_key(&id);
        if see.census.is_living(id) && id != see.me && !is_asked {
            self.question(see.now, id, out);
            self.missed.insert(id, see.now.after(ANSWER_WAIT));
        }
    }

    /// Asks `id` whether it answers: if it speaks later, and has not, it is out of reach.
    pub fn question(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        if !self.is_silent(id) {
            self.questions.insert(id, (now.after(QUESTION_PAUSE), QUESTION_PINGS - 1));
        }
        self.note_silence(id, now.after(ANSWER_WAIT));
        self.ping(id, out);
    }

    /// Something of `id` opened that may be no answer: is it in reach again?
    pub fn spoke(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        self.lives(see, id, see.now, out);
        if self.lost.get(&id).is_some_and(|pinged| see.now.since(*pinged) >= SPEAKER_PAUSE) {
            self.ping_lost(see.now, id, out);
        }
    }

    /// `id` answered this host; whether it was out of reach.
    pub fn answered(&mut self, id: NodeId) -> bool {
        self.questions.remove(&id);
        self.unanswered.remove(&id);
        self.missed.remove(&id);
        self.lost.remove(&id).is_some()
    }

    pub fn tick(&mut self, see: &Scene, out: &mut Effects) {
        self.ask_again(see.now, out);
        let overdue: Vec<NodeId> = self.missed.iter().filter(|(_, due)| **due <= see.now).map(|(id, _)| *id).collect();
        for id in overdue {
            let asked = self.missed.remove(&id).map(|due| due.before(ANSWER_WAIT));
            // Who said nothing since may have crashed: its watchers are to find out.
            if see.roster.get(id).and_then(Host::newest) > asked {
                self.lose(see.now, id, out);
            }
        }
        if self.ping_due.is_none_or(|due| due > see.now) {
            return;
        }
        let longest = self.lost.iter().min_by_key(|(_, pinged)| **pinged).map(|(id, _)| *id);
        if let Some(id) = longest {
            self.ping_lost(see.now, id, out);
        }
        let pause = (see.settings.interval / PING_DIVISOR).clamp(PING_PAUSE_MIN, PING_PAUSE_MAX);
        self.ping_due = longest.map(|_| see.now.after(pause));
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
    use crate::gossip::context::stage::{Stage, sent_to};

    fn is_ping(message: &Message) -> bool {
        matches!(message, Message::Ping { .. })
    }

    fn reach() -> Reachability {
        Reachability::new(Dice::new(1))
    }

    #[test]
    fn who_lives_and_answers_no_ping_is_out_of_reach() {
        let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        let id = stage.id(2);
        reach.note_silence(id, stage.now);
        reach.lives(&stage.see(), id, stage.now, &mut out);
        assert!(!reach.is_lost(id), "what it said before it was pinged proves nothing");
        stage.pass(5);
        reach.lives(&stage.see(), id, stage.now, &mut out);
        assert!(reach.is_lost(id) && out.contains(&Effect::Recount));
    }

    #[test]
    fn a_question_is_eight_pings_within_a_second_or_as_many_as_it_takes() {
        for (answered, pings) in [(1, 1), (3, 3), (usize::MAX, 8)] {
            let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
            reach.question(stage.now, stage.id(2), &mut out);
            for _ in 0..999 {
                if out.len() == answered {
                    reach.answered(stage.id(2));
                }
                stage.pass(1);
                reach.tick(&stage.see(), &mut out);
            }
            assert_eq!((sent_to(&out, is_ping).len(), reach.due()), (pings, None));
        }
    }

    #[test]
    fn who_answers_is_in_reach_again() {
        let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        let id = stage.id(2);
        reach.note_silence(id, stage.now);
        stage.pass(5);
        reach.lives(&stage.see(), id, stage.now, &mut out);
        assert!(reach.answered(id));
        assert!(reach.is_whole() && !reach.is_silent(id));
    }

    #[test]
    fn the_first_that_is_lost_makes_a_host_ping_all_that_were_not_heard_in_the_last_second() {
        let (mut stage, mut reach, mut out) = (Stage::new(6), reach(), Effects::new());
        reach.note_silence(stage.id(2), stage.now);
        stage.pass(1_500);
        stage.hears(3);
        reach.lives(&stage.see(), stage.id(2), stage.now, &mut out);
        let mut pinged = sent_to(&out, is_ping);
        pinged.sort_unstable();
        pinged.dedup();
        assert_eq!(pinged, [1, 2, 4, 5].map(|host| stage.id(host)));
        // And not again for the second one.
        out.clear();
        stage.pass(1_010);
        reach.lives(&stage.see(), stage.id(4), stage.now, &mut out);
        assert!(reach.is_lost(stage.id(4)) && sent_to(&out, is_ping).is_empty());
    }

    #[test]
    fn who_is_said_not_to_hear_this_host_has_a_second_to_answer() {
        let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        let id = stage.id(1);
        reach.is_not_heard_by(&stage.see(), id, &mut out);
        reach.is_not_heard_by(&stage.see(), id, &mut out);
        assert_eq!(sent_to(&out, is_ping), [id], "it is asked once");
        stage.pass(999);
        stage.publishes(1);
        reach.tick(&stage.see(), &mut out);
        assert!(!reach.is_lost(id));
        assert_eq!(reach.due(), Some(stage.now.after(Duration::from_millis(1))));
        stage.pass(1);
        reach.tick(&stage.see(), &mut out);
        assert!(reach.is_lost(id));
    }

    #[test]
    fn who_is_said_not_to_hear_this_host_and_says_nothing_more_is_left_to_its_watchers() {
        let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        let id = stage.id(1);
        reach.is_not_heard_by(&stage.see(), id, &mut out);
        for _ in 0..50 {
            stage.pass(100);
            reach.tick(&stage.see(), &mut out);
        }
        assert!(!reach.is_lost(id) && reach.is_silent(id));
        assert_eq!(reach.due(), None);
    }

    #[test]
    fn nobody_asks_a_host_that_it_does_not_know() {
        let (stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        reach.is_not_heard_by(&stage.see(), NodeId::from_bytes([7; 6]), &mut out);
        reach.is_not_heard_by(&stage.see(), stage.id(0), &mut out);
        assert_eq!((out, reach.due()), (Effects::new(), None));
    }

    #[test]
    fn news_by_way_of_others_raise_a_question_when_a_host_was_not_heard_for_more_than_its_interval() {
        let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        stage.pass(25_000);
        reach.hearsay(&stage.see(), stage.id(2), &mut out);
        assert_eq!(out, []);
        stage.pass(1);
        reach.hearsay(&stage.see(), stage.id(2), &mut out);
        assert_eq!(sent_to(&out, is_ping).len(), 1);
        // In groups hosts hear of most others by relays only.
        out.clear();
        stage.census.bits = 3;
        reach.hearsay(&stage.see(), stage.id(3), &mut out);
        assert_eq!(out, []);
    }

    #[test]
    fn who_is_out_of_reach_is_pinged_each_five_seconds_and_soon_when_it_speaks() {
        let (mut stage, mut reach, mut out) = (Stage::new(5), reach(), Effects::new());
        let id = stage.id(2);
        reach.note_silence(id, stage.now);
        stage.pass(1);
        reach.lives(&stage.see(), id, stage.now, &mut out);
        let mut pings = Vec::new();
        for second in 1..=12 {
            out.clear();
            stage.pass(1_000);
            reach.tick(&stage.see(), &mut out);
            pings.extend(sent_to(&out, is_ping).iter().map(|_| second));
        }
        assert_eq!(pings, [1, 6, 11]);
        out.clear();
        stage.pass(1_000);
        reach.spoke(&stage.see(), id, &mut out);
        assert_eq!(sent_to(&out, is_ping), [], "it was pinged two seconds ago");
        stage.pass(1_000);
        reach.spoke(&stage.see(), id, &mut out);
        assert_eq!(sent_to(&out, is_ping), [id]);
    }
}
