//! Rule 3: look for what is old. Asks another host for whatever is older than it should be, and for cards that got lost;
//! sends nothing when nothing is. Where nothing is lost that is all there is of anti-entropy (Demers et
//! al., PODC 1987) for reports: a pull by versions.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Aged, Destination, Dice, HostState, Known, Message, NodeId, Record, Timestamp, Version};

use super::peer_order::Walk;
use crate::gossip::Omission;
use crate::gossip::broadcast::first_hops::Peers;
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::node::intake::WANTED_MAX;
use crate::gossip::state::groups;
use crate::gossip::state::news::bound_unknown;
use crate::gossip::state::roster::Host;

/// Looks per T: what two hops lost is known a few seconds later, and each host asks rarely.
const LOOKS_PER_INTERVAL: u32 = 12;

/// A report is old above 135 hundredths of its T: T, its jitter and the relay's hold have passed by then.
const OLD_PERCENT: u32 = 135;

/// Of all hosts, at most this share is asked for at once, so that a host that was deaf for a while does not
/// have the whole table sent by one.
const ASKED_PERCENT: usize = 40;

/// A missing card is asked for again after this, and then after twice as long each time: answers get lost, but a host whose
/// card is always another one shall not keep everybody asking.
const QUESTION_PAUSE: Duration = Duration::from_secs(1);
const QUESTION_DOUBLINGS_MAX: u32 = 5;

/// After this long without a question all are forgotten.
const QUESTIONS_FORGOTTEN: Duration = Duration::from_secs(60);

/// Who did not tell so many reports in a row by itself is asked for the next one itself: then it knows that its relay does not tell.
/// Where nothing is wrong but a tenth of all datagrams gets lost, that is one report of 150.
const MISSED_IN_A_ROW: u8 = 3;

/// Hosts whose cards are asked for within that time: more are invented, or come with the next comparison of cards.
const QUESTIONS_MAX: usize = 16_384;

/// Questions for the card of one host.
#[derive(Clone, Copy, Debug)]
struct Questions {
    last: Timestamp,
    doublings: u32,
}

/// A report that was asked for, as it did not come by itself.
#[derive(Clone, Copy, Debug)]
struct Missed {
    /// The one before it.
    version: Version,
    in_a_row: u8,
    is_owner_told: bool,
}

/// What rule 3 remembers.
#[derive(Clone, Debug)]
pub(crate) struct Looks {
    walk: Walk,
    due: Timestamp,
    /// Whose cards were asked for of late.
    questions: BTreeMap<NodeId, Questions>,
    /// Whose last report did not come by itself.
    missed: BTreeMap<NodeId, Missed>,
}

impl Looks {
    pub fn new(now: Timestamp) -> Self {
        Self { walk: Walk::default(), due: now, questions: BTreeMap::new(), missed: BTreeMap::new() }
    }

    pub fn due(&self) -> Timestamp {
        self.due
    }

    /// `id` has left the table.
    pub fn forget(&mut self, id: NodeId) {
        self.questions.remove(&id);
        self.missed.remove(&id);
    }

    /// Whether the card of `id` should be asked for now. It counts as asked for.
    pub fn wants_card(&mut self, see: &Scene, id: NodeId) -> bool {
        see.roster.get(id).is_some_and(|host| !host.card_is_current()) && self.wants_another_card(see.now, id)
    }

    /// The same where something came that belongs to another card than the one that is here.
    pub fn wants_another_card(&mut self, now: Timestamp, id: NodeId) -> bool {
        let asked = self.questions.get(&id).filter(|asked| now.since(asked.last) <= QUESTIONS_FORGOTTEN);
        let doublings = match asked {
            Some(asked) if now.since(asked.last) < QUESTION_PAUSE * 2u32.pow(asked.doublings) => return false,
            Some(asked) => (asked.doublings + 1).min(QUESTION_DOUBLINGS_MAX),
            None => 0,
        };
        if asked.is_none() && self.questions.len() >= QUESTIONS_MAX {
            return false;
        }
        self.questions.insert(id, Questions { last: now, doublings });
        true
    }

    pub fn tick(&mut self, see: &Scene, dice: &mut Dice, peers: &Peers, out: &mut Effects) {
        if self.due > see.now {
            return;
        }
        self.due = see.now.after(dice.jitter(see.settings.interval / LOOKS_PER_INTERVAL, 5));
        self.questions.retain(|_, asked| see.now.since(asked.last) <= QUESTIONS_FORGOTTEN);
        let mut old = if see.settings.is_without(Omission::Looks) { Vec::new() } else { old_reports(see, dice) };
        let strangers = self.hosts_without_card(see);
        if old.is_empty() && strangers.is_empty() {
            return;
        }
        if let Some(owner) = self.tell_an_owner(see, &mut old, peers) {
            let to = Destination::Member(owner.id);
            out.push(Effect::Send(to, Message::Look { known: vec![owner] }));
        }
        let Some(peer) = self.walk.next_peer(see, dice, peers) else { return };
        if !old.is_empty() {
            out.push(Effect::Send(Destination::Member(peer), Message::Look { known: old }));
        }
        if !strangers.is_empty() {
            out.push(Effect::Send(Destination::Member(peer), Message::WantCards { ids: strangers }));
        }
    }

    /// Takes one of `old` whose reports have not come by themselves for a while: that host itself is asked.
    fn tell_an_owner(&mut self, see: &Scene, old: &mut Vec<Known>, peers: &Peers) -> Option<Known> {
        self.missed.retain(|id, missed| {
            let held = see.roster.get(*id).map(Host::version);
            held == Some(missed.version) || held == missed.version.next()
        });
        if see.census.bits >= groups::DIRECT {
            return None;
        }
        for Known { id, version } in old.iter().copied() {
            let before = self.missed.get(&id).copied();
            if before.is_none_or(|before| before.version != version) {
                let in_a_row = before.map_or(1, |before| before.in_a_row.saturating_add(1));
                self.missed.insert(id, Missed { version, in_a_row, is_owner_told: false });
            }
        }
        let place = old.iter().position(|known| {
            let missed = self.missed.get(&known.id);
            missed.is_some_and(|missed| missed.in_a_row >= MISSED_IN_A_ROW && !missed.is_owner_told)
                && peers.answers(known.id)
        })?;
        let known = old.swap_remove(place);
        self.missed.get_mut(&known.id).into_iter().for_each(|missed| missed.is_owner_told = true);
        Some(known)
    }

    /// Hosts that speak, and whose card got lost.
    fn hosts_without_card(&mut self, see: &Scene) -> Vec<NodeId> {
        let lacking = see.roster.iter().filter(|(id, host)| *id != see.me && !host.card_is_current());
        let lacking = lacking.map(|(id, _)| id).take(WANTED_MAX);
        lacking.filter(|id| self.wants_card(see, *id)).collect()
    }
}

/// Living, undoubted hosts whose report is older than it should be. Where there are more than may be
/// asked for, any of them.
fn old_reports(see: &Scene, dice: &mut Dice) -> Vec<Known> {
    let mut old = Vec::new();
    for (id, host) in see.roster.iter() {
        let limit = see.census.horizon(host).interval * OLD_PERCENT / 100;
        let is_old = host.report.as_ref().is_none_or(|held| see.now.since(held.made) > limit);
        if is_old && id != see.me && see.census.is_living(id) && !host.is_doubted() {
            old.push(Known { id, version: host.version() });
        }
    }
    let most = (see.census.living.len() * ASKED_PERCENT / 100).max(1);
    if old.len() > most {
        dice.shuffle(&mut old);
        old.truncate(most);
    }
    old
}

/// Answers with what is newer here, departures and suspicions too.
pub(crate) fn answer_look(see: &Scene, asker: Destination, known: &[Known], out: &mut Effects) {
    let mut records: Vec<Aged<Record>> = known.iter().flat_map(|known| newer_than(see, *known)).collect();
    bound_unknown(&mut records);
    if !records.is_empty() {
        out.push(Effect::Answer(asker, records));
    }
}

fn newer_than(see: &Scene, known: Known) -> Vec<Aged<Record>> {
    let Some(host) = see.roster.get(known.id).filter(|host| host.is_proven()) else { return Vec::new() };
    if host.version() <= known.version {
        return see.roster.suspicion_of(see.now, known.id).into_iter().collect();
    }
    match see.state_of(known.id, host) {
        HostState::Left => see.roster.departure_of(see.now, known.id).into_iter().collect(),
        HostState::Fresh | HostState::Late | HostState::Suspect => see.roster.news_about(see.now, known.id),
        HostState::Dead => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::broadcast::first_hops::stage::Ways;
    use crate::gossip::context::stage::Stage;

    /// What a host looks for that has just come to it.
    fn looked_for(stage: &Stage) -> Effects {
        let (mut looks, mut dice, mut out) = (Looks::new(stage.now), Dice::new(1), Effects::new());
        looks.tick(&stage.see(), &mut dice, &Ways::open().peers(), &mut out);
        out
    }

    #[test]
    fn a_report_is_asked_for_when_it_is_older_than_135_hundredths_of_its_interval() {
        let mut stage = Stage::new(2);
        stage.pass(27_000);
        assert_eq!(looked_for(&stage), []);
        stage.pass(1);
        let (id, to) = (stage.id(1), Destination::Member(stage.id(1)));
        let known = vec![Known { id, version: stage.roster.get(id).map(Host::version).unwrap() }];
        assert_eq!(looked_for(&stage), [Effect::Send(to, Message::Look { known })]);
    }

    #[test]
    fn a_host_that_was_deaf_asks_one_for_two_fifths_of_all_reports_at_most() {
        let mut stage = Stage::new(10);
        stage.pass(30_000);
        let out = looked_for(&stage);
        let [Effect::Send(_, Message::Look { known })] = &out[..] else { panic!("{out:?}") };
        assert_eq!(known.len(), 4);
    }

    #[test]
    fn who_answers_nothing_is_not_asked_and_the_next_look_comes_after_a_twelfth_of_the_interval() {
        let mut stage = Stage::new(4);
        stage.pass(30_000);
        let (mut looks, mut dice, mut out) = (Looks::new(stage.now), Dice::new(1), Effects::new());
        let all = [1, 2, 3].map(|host| stage.id(host));
        looks.tick(&stage.see(), &mut dice, &Ways::closed_to(&all).peers(), &mut out);
        assert_eq!(out, []);
        let pause = looks.due().since(stage.now).as_millis();
        assert!((1_580..=1_750).contains(&pause), "{pause}");
        stage.now = looks.due();
        looks.tick(&stage.see(), &mut dice, &Ways::closed_to(&[all[0], all[2]]).peers(), &mut out);
        assert!(matches!(out[..], [Effect::Send(Destination::Member(id), _)] if id == stage.id(2)), "{out:?}");
    }

    #[test]
    fn who_never_told_the_last_three_reports_by_itself_is_asked_for_the_next_one() {
        let mut stage = Stage::new(40);
        stage.census.bits = groups::bits(&stage.census.living);
        let (mut looks, mut dice, ways) = (Looks::new(stage.now), Dice::new(1), Ways::open());
        let mut asked = Vec::new();
        for turn in 0..5 {
            // All others tell theirs.
            stage.pass(20_000);
            (1..40).filter(|host| *host != 7).for_each(|host| stage.publishes(host));
            stage.pass(7_001);
            let mut out = Effects::new();
            looks.tick(&stage.see(), &mut dice, &ways.peers(), &mut out);
            let [Effect::Send(Destination::Member(id), Message::Look { known })] = &out[..] else { panic!("{out:?}") };
            assert_eq!(known.iter().map(|known| known.id).collect::<Vec<_>>(), [stage.id(7)]);
            asked.extend((*id == stage.id(7)).then_some(turn));
            // Somebody has it.
            stage.publishes(7);
        }
        assert_eq!(asked, [2, 3, 4]);
    }

    #[test]
    fn a_missing_card_is_asked_for_after_a_second_and_then_after_twice_as_long_each_time_up_to_half_a_minute() {
        let mut stage = Stage::new(2);
        let (start, id, mut looks) = (stage.now, stage.id(1), Looks::new(stage.now));
        assert!(!looks.wants_card(&stage.see(), id));
        stage.starts_again(1);
        let mut asked = Vec::new();
        while stage.now.since(start) < Duration::from_secs(100) {
            if looks.wants_card(&stage.see(), id) {
                asked.push(stage.now.since(start).as_secs());
            }
            stage.pass(500);
        }
        assert_eq!(asked, [0, 1, 3, 7, 15, 31, 63, 95]);
        // A minute without a question, and it begins anew.
        stage.pass(60_000);
        assert!(looks.wants_card(&stage.see(), id));
        stage.pass(1_000);
        assert!(looks.wants_card(&stage.see(), id));
    }

    #[test]
    fn a_look_is_answered_with_newer_reports_and_with_suspicions_of_what_is_not_newer() {
        let mut stage = Stage::new(4);
        let asker = Destination::Member(stage.id(3));
        let held = |stage: &Stage, host| stage.roster.get(stage.id(host)).map(Host::version).unwrap();
        let known: Vec<Known> = (1..3).map(|host| Known { id: stage.id(host), version: held(&stage, host) }).collect();
        let answer = |stage: &Stage| {
            let mut out = Effects::new();
            answer_look(&stage.see(), asker, &known, &mut out);
            out
        };
        assert_eq!(answer(&stage), []);
        stage.publishes(1);
        stage.pass(1_000);
        stage.accuse(stage.id(2), stage.id(3));
        let out = answer(&stage);
        let [Effect::Answer(_, records)] = &out[..] else { panic!("{out:?}") };
        let said: Vec<(NodeId, bool)> =
            records.iter().map(|record| (record.value.id(), matches!(record.value, Record::Suspicion(_)))).collect();
        assert_eq!(said, [(stage.id(1), false), (stage.id(2), true)]);
    }
}
