//! Who counts: a host that has answered at the address of its card, in the session that the card names, or of which two members
//! at two addresses tell. Whoever holds the network's key can invent hosts, but makes an address answer only where it is.
//!
//! Until then a host is held, and neither shown, nor told on, nor counted on. Two members tell of a newcomer soon anyway: two
//! relays of its card. A newcomer has two in each group ([`contacts`]). So in a large network hardly anybody is asked by everybody.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Destination, Dice, Known, Message, NodeId, Sender, SessionId, Timestamp, Version};

use super::address::Proofs;
use crate::gossip::context::{Effects, Scene};
use crate::gossip::join::contacts;
use crate::gossip::node::Node;
use crate::gossip::rate_limit::Budget;
use crate::gossip::repair::digests::is_in;
use crate::gossip::state::groups;

/// A second member has this long to tell of a host before that is asked itself: relays hold its card for less.
const SECOND_VOICE: Duration = Duration::from_secs(1);

/// Hosts of which others tell are asked at this pace: so many at once, and then 66 a second. That is half of a kernel's table of neighbours,
/// and more than a newcomer among 10,000 has contacts. Who speaks for itself is asked at once: it has paid for the question.
const ASKED_BURST: u32 = 512;
const ASKED_PAUSE: Duration = Duration::from_millis(15);

/// A newcomer that waits for fewer hosts than this asks the next one at once: the last ones of a start are known to so few that no second
/// voice is found.
const FEW_UNPROVEN: usize = 4;

/// Who does not answer is asked again after this: at 30 % loss one in eight hears none of three hellos, or is not heard.
const ASKED_AGAIN: Duration = Duration::from_secs(3);

/// Who has not shown by now that it is there leaves the table: three hellos and comparisons with some members have come and gone.
const PATIENCE_MIN: Duration = Duration::from_secs(10);

/// The question with which cards are compared waits until its sender was introduced: what came meanwhile was not compared.
const COMPARED_BEFORE: Duration = Duration::from_millis(10);

/// A member speaks for so many hosts in a minute: an eighth of the living, and at least eight. A relay tells of less even when
/// half of all come back at once, and a few that lie together fill no table. Who is beyond that is asked itself.
const SPOKEN_FOR_DIVISOR: usize = 8;
const SPOKEN_FOR_MIN: usize = 8;
const SPOKEN_FOR_SPAN: Duration = Duration::from_secs(60);

/// Members with whom cards were compared of late.
const COMPARED_MAX: usize = 256;

/// Hosts that have yet to show that they are there.
#[derive(Clone, Debug)]
pub(crate) struct Voices {
    unproven: BTreeMap<NodeId, Probation>,
    /// The same in the order of what comes next.
    steps: BTreeSet<(Timestamp, NodeId)>,
    budget: Budget,
    /// When the next may be asked.
    ready: Timestamp,
    /// What was held then was compared with the cards of who speaks in that session.
    compared: BTreeMap<SessionId, Timestamp>,
    /// For how many more hosts a member at that address may speak in the minute that began then.
    spoken_for: BTreeMap<IpAddr, (Timestamp, usize)>,
}

/// One of them.
#[derive(Clone, Copy, Debug)]
struct Probation {
    next: Timestamp,
    end: Timestamp,
    is_asked: bool,
}

impl Voices {
    pub fn new(now: Timestamp) -> Self {
        Self {
            unproven: BTreeMap::new(),
            steps: BTreeSet::new(),
            budget: Budget::new(now, ASKED_BURST, ASKED_PAUSE),
            ready: now,
            compared: BTreeMap::new(),
            spoken_for: BTreeMap::new(),
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.steps.first().map(|(next, _)| *next.max(&self.ready))
    }

    /// `id` came into the table, or began another life. `speaks`: it says so itself.
    pub fn begin(&mut self, see: &Scene, proofs: &mut Proofs, id: NodeId, speaks: bool, out: &mut Effects) {
        self.forget(id);
        let end = see.now.after(see.census.median.max(PATIENCE_MIN));
        // Among few hosts each tells all others of itself, and a newcomer cannot wait.
        let is_awaited = |other| self.unproven.get(&other).is_some_and(|probation| probation.is_asked);
        let is_urgent = (see.is_newcomer || see.census.bits >= groups::DIRECT)
            && (self.unproven.len() < FEW_UNPROVEN || contacts::is_wanted(see, id, is_awaited));
        let is_asked = speaks || is_urgent && self.budget.take(see.now);
        if is_asked {
            ask(see, proofs, id, out);
        }
        let next = see.now.after(if is_asked { ASKED_AGAIN } else { SECOND_VOICE });
        self.put(id, Probation { next, end, is_asked });
    }

    /// `id` speaks for itself, and others had told of it.
    pub fn speaks(&mut self, see: &Scene, proofs: &mut Proofs, id: NodeId, out: &mut Effects) {
        if let Some(probation) = self.unproven.get(&id).copied().filter(|probation| !probation.is_asked) {
            ask(see, proofs, id, out);
            self.forget(id);
            self.put(id, Probation { next: see.now.after(ASKED_AGAIN), is_asked: true, ..probation });
        }
    }

    /// What a newcomer asks of whom, to hear a second voice: in each group a contact for the reports of those that lack one.
    pub fn questions(&self, see: &Scene, dice: &mut Dice) -> Vec<(Destination, Message)> {
        let waiting = self.unproven.iter().filter(|(_, probation)| !probation.is_asked);
        let waiting: Vec<NodeId> = waiting.map(|(id, _)| *id).collect();
        let is_second = |contact: NodeId, id: NodeId| {
            see.roster.socket_of(contact).is_some_and(|address| see.roster.is_news_from(id, address.ip()))
        };
        let groups = waiting.chunk_by(|one, other| contacts::share_group(see, *one, *other));
        let question = |group: &[NodeId]| {
            let any = *dice.pick(group)?;
            let contact = contacts::near(see, dice, any, |contact| is_second(contact, any))?;
            let known = group.iter().filter(|id| is_second(contact, **id));
            let known = known.map(|id| Known { id: *id, version: Version::default() }).collect();
            Some((Destination::Member(contact), Message::Look { known }))
        };
        groups.filter_map(question).collect()
    }

    /// Asks those for whom no second member speaks. Returns who did not show in time that it is there.
    pub fn tick(&mut self, see: &Scene, proofs: &mut Proofs, out: &mut Effects) -> Vec<NodeId> {
        let mut given_up = Vec::new();
        while let Some((next, id)) = self.steps.first().copied().filter(|(next, _)| *next <= see.now) {
            let Some(probation) = self.unproven.get(&id).copied() else {
                self.steps.remove(&(next, id));
                continue;
            };
            self.forget(id);
            if probation.is_asked && probation.end <= see.now {
                given_up.push(id);
            } else if self.budget.take(see.now) {
                ask(see, proofs, id, out);
                // However long it waited for its turn, it has time to answer.
                let end = probation.end.max(see.now.after(SECOND_VOICE));
                self.put(id, Probation { next: end.min(see.now.after(ASKED_AGAIN)), end, is_asked: true });
            } else if probation.is_asked {
                self.put(id, Probation { next: probation.end, ..probation });
            } else {
                self.put(id, probation);
                self.ready = self.budget.ready();
                break;
            }
        }
        given_up
    }

    /// It has shown that it is there, or left the table.
    pub fn forget(&mut self, id: NodeId) {
        if let Some(probation) = self.unproven.remove(&id) {
            self.steps.remove(&(probation.next, id));
        }
    }

    /// Whether a member at `voice` may speak for another host. Who knows nobody yet has to believe what it is told.
    pub fn may_speak(&mut self, see: &Scene, voice: IpAddr) -> bool {
        let is_old = |since: Timestamp| see.now.since(since) >= SPOKEN_FOR_SPAN;
        if see.is_newcomer {
            return true;
        }
        if self.spoken_for.len() >= COMPARED_MAX {
            self.spoken_for.retain(|_, (since, _)| !is_old(*since));
        }
        // Counted when the minute begins: what is invented meanwhile makes no room for more.
        let most = (see.census.living.len() / SPOKEN_FOR_DIVISOR).max(SPOKEN_FOR_MIN);
        let (since, left) = self.spoken_for.entry(voice).or_insert((see.now, most));
        if is_old(*since) {
            (*since, *left) = (see.now, most);
        }
        let may = *left > 0;
        *left = left.saturating_sub(1);
        may
    }

    /// Whether all have shown that they are there.
    pub fn is_quiet(&self) -> bool {
        self.unproven.is_empty()
    }

    /// The one whose turn is next: it makes room where there is none.
    pub fn first(&self) -> Option<NodeId> {
        self.steps.first().map(|(_, id)| *id)
    }

    /// Cards are compared with who speaks in `session`.
    pub fn compare(&mut self, now: Timestamp, session: SessionId) {
        if self.compared.len() >= COMPARED_MAX {
            self.compared.clear();
        }
        self.compared.insert(session, now.before(COMPARED_BEFORE));
    }

    fn put(&mut self, id: NodeId, probation: Probation) {
        self.unproven.insert(id, probation);
        self.steps.insert((probation.next, id));
    }
}

fn ask(see: &Scene, proofs: &mut Proofs, id: NodeId, out: &mut Effects) {
    if let Some(address) = see.roster.socket_of(id) {
        proofs.ask_who_is_at(see.now, address, None, out);
    }
}

impl Node {
    /// Where the member is that says something of others; none where it has not shown that it is there.
    pub(crate) fn voice_of(&self, sender: &Sender) -> Option<IpAddr> {
        let is_itself = |id: &NodeId| self.roster.is_proven(*id) && self.roster.session_of(*id) == Some(sender.session);
        match sender.member.filter(is_itself) {
            Some(id) => self.roster.socket_of(id).map(|address| address.ip()),
            None => self.rules.proofs.has_answered(sender).then(|| sender.address.ip().to_canonical()),
        }
    }

    /// A member at `voice` tells of `id`.
    pub(crate) fn vouch(&mut self, now: Timestamp, id: NodeId, voice: Option<IpAddr>) {
        let Some(voice) = voice.filter(|voice| self.roster.is_news_from(id, *voice)) else { return };
        if self.rule(now, |rules, see, _| rules.voices.may_speak(see, voice)) && self.roster.vouch(id, voice) {
            self.counts_from_now_on(id);
        }
    }

    /// `id` has answered at its address, in its session.
    pub(crate) fn prove(&mut self, id: NodeId) {
        if self.roster.prove(id) {
            self.counts_from_now_on(id);
        }
    }

    fn counts_from_now_on(&mut self, id: NodeId) {
        self.rules.voices.forget(id);
        self.census.outdate();
    }

    /// Who sent this holds the same cards as this host did when it asked.
    pub(crate) fn vouches_for_all(&mut self, now: Timestamp, sender: &Sender) {
        if let Some(asked) = self.rules.voices.compared.remove(&sender.session) {
            self.vouches_for(now, sender, |_, came| came <= asked);
        }
    }

    /// Who sent this holds the same cards as this host in all buckets but those.
    pub(crate) fn vouches_for_all_but(&mut self, now: Timestamp, sender: &Sender, different: &[usize]) {
        self.vouches_for(now, sender, |id, _| !is_in(id, different));
    }

    fn vouches_for(&mut self, now: Timestamp, sender: &Sender, is_meant: impl Fn(NodeId, Timestamp) -> bool) {
        let voice = self.voice_of(sender).filter(|_| !self.rules.voices.is_quiet());
        if voice.is_some() {
            let life = |id: NodeId| self.roster.get(id).map(|host| host.life_came());
            let unproven = self.rules.voices.unproven.keys().copied();
            let meant: Vec<NodeId> = unproven.filter(|id| life(*id).is_some_and(|came| is_meant(*id, came))).collect();
            meant.into_iter().for_each(|id| self.vouch(now, id, voice));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::Effect;
    use crate::gossip::context::stage::Stage;
    use crate::gossip::node::proptests::card;
    use crate::model::{Body, Record, Version};

    /// Five hosts in groups; others have told of the last, which has yet to show that it is there.
    fn stage() -> (Stage, NodeId) {
        let mut stage = Stage::new(5);
        stage.census.bits = 1;
        let id = stage.id(4);
        stage.roster.remove(id);
        let version = Version { incarnation: 1, sequence: 1 };
        let card = Record::Card(Box::new(card(stage.number(4), version, Body::default())));
        stage.roster.merge(stage.now, stage.now, card);
        (stage, id)
    }

    fn voices(stage: &Stage) -> (Voices, Proofs, Effects) {
        (Voices::new(stage.now), Proofs::default(), Effects::new())
    }

    #[test]
    fn two_members_at_two_addresses_speak_for_a_host_and_neither_is_where_it_is() {
        let (mut stage, id) = stage();
        let own = stage.roster.socket_of(id).unwrap().ip();
        let [one, other] = [1, 2].map(|host| stage.roster.socket_of(stage.id(host)).unwrap().ip());
        for (voice, counts) in [(one, false), (one, false), (own, false), (other, true), (other, false)] {
            assert_eq!(stage.roster.vouch(id, voice), counts, "{voice}");
        }
        assert!(stage.roster.is_proven(id));
    }

    #[test]
    fn in_groups_a_host_that_others_tell_of_is_asked_a_second_later_and_among_few_at_once() {
        let (mut stage, id) = stage();
        let (mut voices, mut proofs, mut out) = voices(&stage);
        voices.begin(&stage.see(), &mut proofs, id, false, &mut out);
        assert_eq!((&out[..], voices.due().unwrap().since(stage.now)), (&[][..], SECOND_VOICE));
        stage.pass(1_000);
        assert_eq!(voices.tick(&stage.see(), &mut proofs, &mut out), []);
        let hello = [Effect::Hello(stage.roster.socket_of(id).unwrap())];
        assert_eq!(out, hello);

        stage.census.bits = groups::DIRECT;
        let (mut voices, mut proofs, mut out) = self::voices(&stage);
        voices.begin(&stage.see(), &mut proofs, id, false, &mut out);
        assert_eq!(out, hello);
    }

    #[test]
    fn who_speaks_for_itself_is_asked_at_once_and_once_whoever_told_of_it_before() {
        let (stage, id) = stage();
        let (mut voices, mut proofs, mut out) = voices(&stage);
        voices.begin(&stage.see(), &mut proofs, id, false, &mut out);
        for _ in 0..2 {
            voices.speaks(&stage.see(), &mut proofs, id, &mut out);
            assert_eq!(out, [Effect::Hello(stage.roster.socket_of(id).unwrap())]);
        }
    }

    #[test]
    fn who_has_not_answered_after_20_seconds_leaves_the_table_and_who_has_does_not() {
        let (mut stage, id) = stage();
        for answers in [false, true] {
            let (mut voices, mut proofs, mut out) = voices(&stage);
            voices.begin(&stage.see(), &mut proofs, id, true, &mut out);
            if answers {
                voices.forget(id);
            }
            let mut gone = Vec::new();
            while let Some(due) = voices.due() {
                stage.now = due;
                gone.extend(voices.tick(&stage.see(), &mut proofs, &mut out));
            }
            assert_eq!(gone, if answers { vec![] } else { vec![id] });
            assert!(voices.is_quiet());
        }
    }

    #[test]
    fn a_members_word_counts_for_eight_hosts_a_minute_or_an_eighth_of_the_living() {
        for (living, most) in [(5, 8), (64, 8), (200, 25)] {
            let mut stage = Stage::new(living);
            let mut voices = voices(&stage).0;
            let [one, other] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
            for (millis, expected) in [(0, most), (59_999, 0), (1, most)] {
                stage.pass(millis);
                let may = (0..1_000).filter(|_| voices.may_speak(&stage.see(), one)).count();
                assert_eq!(may, expected, "{living} living, after {millis} ms more");
            }
            assert!(voices.may_speak(&stage.see(), other));
        }
    }
}
