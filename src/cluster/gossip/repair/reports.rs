//! Pull-based repair of overdue reports and missing cards (Demers et al., PODC 1987). It sends nothing unless records
//! were lost.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Aged, Destination, Dice, HostState, Known, Message, NodeId, Record, Timestamp, Version};

use super::peer_order::PeerOrder;
use crate::cluster::gossip::Omission;
use crate::cluster::gossip::broadcast::relay_selector::Peers;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::outgoing::bound_unknown;
use crate::cluster::gossip::state::roster::Host;

/// Maximum cards per request: the number of reports that fit the largest datagram.
pub(crate) const WANTED_MAX: usize = 64;

/// Scans per T, so that a lost report is noticed within seconds.
const LOOKS_PER_INTERVAL: u32 = 12;

/// A report is overdue at this percentage of T, which covers jitter and the relay's batching delay.
const OLD_PERCENT: u32 = 135;

/// Maximum percentage of hosts per request, so that one peer does not send the whole table after an outage.
const ASKED_PERCENT: usize = 40;

/// Exponential backoff for card requests. Responses can be lost, but a constantly changing card must not cause constant
/// requests.
const QUESTION_PAUSE: Duration = Duration::from_secs(1);
const QUESTION_DOUBLINGS_MAX: u32 = 5;

/// The backoff resets after this long without a request.
const QUESTIONS_FORGOTTEN: Duration = Duration::from_secs(60);

/// After this many consecutive missed reports we ask the origin directly, which signals a failed relay. At 10% loss
/// this happens by chance for one report in 150.
const MISSED_IN_A_ROW: u8 = 3;

/// Maximum hosts with a recent card request. Any others are fake or will arrive by digest sync.
const QUESTIONS_MAX: usize = 16_384;

/// Backoff state of the requests for one card.
#[derive(Clone, Copy, Debug)]
struct CardBackoff {
    last: Timestamp,
    doublings: u32,
}

/// A report that the broadcast did not deliver.
#[derive(Clone, Copy, Debug)]
struct Missed {
    /// The version preceding the missed report.
    version: Version,
    in_a_row: u8,
    is_owner_told: bool,
}

/// State of report repair.
#[derive(Clone, Debug)]
pub(crate) struct ReportRepair {
    walk: PeerOrder,
    ready: Timestamp,
    due: Timestamp,
    /// Recent card requests.
    questions: BTreeMap<NodeId, CardBackoff>,
    /// Hosts whose last report was missed.
    missed: BTreeMap<NodeId, Missed>,
}

impl ReportRepair {
    pub fn new(now: Timestamp) -> Self {
        Self { walk: PeerOrder::default(), ready: now, due: now, questions: BTreeMap::new(), missed: BTreeMap::new() }
    }

    /// From this time, any tick scans the table.
    pub fn ready(&self) -> Timestamp {
        self.ready
    }

    /// When a scan needs a tick of its own, because it may find something.
    pub fn due(&self) -> Timestamp {
        self.due
    }

    /// Drops the state of a host that was removed from the table.
    pub fn forget(&mut self, id: NodeId) {
        self.questions.remove(&id);
        self.missed.remove(&id);
    }

    /// Whether to request the card of `id` now. Records the request if so.
    pub fn wants_card(&mut self, cx: &Context, id: NodeId) -> bool {
        cx.roster.get(id).is_some_and(|host| !host.card_is_current()) && self.wants_another_card(cx.now, id)
    }

    /// Like [`Self::wants_card`], after a record that does not match the stored card.
    pub fn wants_another_card(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.due = self.ready;
        let asked = self.questions.get(&id).filter(|asked| now.since(asked.last) <= QUESTIONS_FORGOTTEN);
        let doublings = match asked {
            Some(asked) if now.since(asked.last) < QUESTION_PAUSE * 2u32.pow(asked.doublings) => return false,
            Some(asked) => (asked.doublings + 1).min(QUESTION_DOUBLINGS_MAX),
            None => 0,
        };
        if asked.is_none() && self.questions.len() >= QUESTIONS_MAX {
            return false;
        }
        self.questions.insert(id, CardBackoff { last: now, doublings });
        true
    }

    pub fn tick(&mut self, cx: &Context, dice: &mut Dice, peers: &Peers, out: &mut Effects) {
        if self.ready > cx.now {
            return;
        }
        let pause = dice.jitter(cx.settings.interval / LOOKS_PER_INTERVAL, 5);
        let next_gap = next_gap(cx);
        self.ready = cx.now.after(pause);
        // Half a period is the mean delay of a periodic scan.
        self.due = next_gap.after(pause / 2).max(self.ready);
        self.questions.retain(|_, asked| cx.now.since(asked.last) <= QUESTIONS_FORGOTTEN);
        if next_gap > cx.now {
            return;
        }
        let mut old = if cx.settings.is_without(Omission::Looks) { Vec::new() } else { old_reports(cx, dice) };
        let strangers = self.hosts_without_card(cx);
        if old.is_empty() && strangers.is_empty() {
            return;
        }
        if let Some(owner) = self.tell_an_owner(cx, &mut old, peers) {
            let to = Destination::Member(owner.id);
            out.push(Effect::Send(to, Message::Look { known: vec![owner] }));
        }
        let Some(peer) = self.walk.next_peer(cx, dice, peers) else { return };
        if !old.is_empty() {
            out.push(Effect::Send(Destination::Member(peer), Message::Look { known: old }));
        }
        if !strangers.is_empty() {
            out.push(Effect::Send(Destination::Member(peer), Message::WantCards { ids: strangers }));
        }
    }

    /// Removes from `old` one host whose reports are repeatedly missed, to be asked directly.
    fn tell_an_owner(&mut self, cx: &Context, old: &mut Vec<Known>, peers: &Peers) -> Option<Known> {
        self.missed.retain(|id, missed| {
            let held = cx.roster.get(*id).map(Host::version);
            held == Some(missed.version) || held == missed.version.next()
        });
        if cx.live_set.bits >= groups::DIRECT {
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

    /// Reporting hosts whose current card is missing.
    fn hosts_without_card(&mut self, cx: &Context) -> Vec<NodeId> {
        let lacking = cx.roster.iter().filter(|(id, host)| *id != cx.me && !host.card_is_current());
        let lacking = lacking.map(|(id, _)| id).take(WANTED_MAX);
        lacking.filter(|id| self.wants_card(cx, *id)).collect()
    }
}

/// The age at which the report of `host` is overdue.
fn age_limit(cx: &Context, host: &Host) -> Duration {
    cx.live_set.expiry(host).interval * OLD_PERCENT / 100
}

/// The earliest time at which there can be something to request if nothing arrives, at most T from now.
fn next_gap(cx: &Context) -> Timestamp {
    let mut first = cx.now.after(cx.settings.interval);
    for (id, host) in cx.roster.iter().filter(|(id, _)| *id != cx.me) {
        let overdue = host.report.as_ref().map_or(cx.now, |held| held.made.after(age_limit(cx, host)));
        if overdue < first && cx.live_set.is_living(id) {
            first = overdue;
        }
        if first <= cx.now || !host.card_is_current() {
            return cx.now;
        }
    }
    first
}

/// Live, unsuspected hosts with overdue reports; a random subset if there are too many.
fn old_reports(cx: &Context, dice: &mut Dice) -> Vec<Known> {
    let mut old = Vec::new();
    for (id, host) in cx.roster.iter() {
        let is_old = host.report.as_ref().is_none_or(|held| cx.now.since(held.made) > age_limit(cx, host));
        if is_old && id != cx.me && cx.live_set.is_living(id) && !host.is_suspected() {
            old.push(Known { id, version: host.version() });
        }
    }
    let most = (cx.live_set.living.len() * ASKED_PERCENT / 100).max(1);
    if old.len() > most {
        dice.shuffle(&mut old);
        old.truncate(most);
    }
    old
}

/// Responds with newer reports, departures and suspicions.
pub(crate) fn answer_look(cx: &Context, asker: Destination, known: &[Known], out: &mut Effects) {
    let mut records: Vec<Aged<Record>> = known.iter().flat_map(|known| newer_than(cx, *known)).collect();
    bound_unknown(&mut records);
    if !records.is_empty() {
        out.push(Effect::Answer(asker, records));
    }
}

fn newer_than(cx: &Context, known: Known) -> Vec<Aged<Record>> {
    let Some(host) = cx.roster.get(known.id).filter(|host| host.is_proven()) else { return Vec::new() };
    if host.version() <= known.version {
        return cx.roster.suspicion_of(cx.now, known.id).into_iter().collect();
    }
    match cx.state_of(known.id, host) {
        HostState::Left => cx.roster.departure_of(cx.now, known.id).into_iter().collect(),
        HostState::Fresh | HostState::Late | HostState::Suspect => cx.roster.news_about(cx.now, known.id),
        HostState::Dead => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::broadcast::relay_selector::fixture::PeerFixture;
    use crate::cluster::gossip::context::fixture::Fixture;

    /// The effects of a first scan.
    fn looked_for(fixture: &Fixture) -> Effects {
        let (mut repair, mut dice, mut out) = (ReportRepair::new(fixture.now), Dice::new(1), Effects::new());
        repair.tick(&fixture.context(), &mut dice, &PeerFixture::open().peers(), &mut out);
        out
    }

    #[test]
    fn a_report_is_asked_for_when_it_is_older_than_135_hundredths_of_its_interval() {
        let mut fixture = Fixture::new(2);
        fixture.pass(27_000);
        assert_eq!(looked_for(&fixture), []);
        fixture.pass(1);
        let (id, to) = (fixture.id(1), Destination::Member(fixture.id(1)));
        let known = vec![Known { id, version: fixture.roster.get(id).map(Host::version).unwrap() }];
        assert_eq!(looked_for(&fixture), [Effect::Send(to, Message::Look { known })]);
    }

    #[test]
    fn a_host_that_was_deaf_asks_one_for_two_fifths_of_all_reports_at_most() {
        let mut fixture = Fixture::new(10);
        fixture.pass(30_000);
        let out = looked_for(&fixture);
        let [Effect::Send(_, Message::Look { known })] = &out[..] else { panic!("{out:?}") };
        assert_eq!(known.len(), 4);
    }

    #[test]
    fn who_answers_nothing_is_not_asked_and_the_next_look_comes_after_a_twelfth_of_the_interval() {
        let mut fixture = Fixture::new(4);
        fixture.pass(30_000);
        let (mut repair, mut dice, mut out) = (ReportRepair::new(fixture.now), Dice::new(1), Effects::new());
        let all = [1, 2, 3].map(|host| fixture.id(host));
        repair.tick(&fixture.context(), &mut dice, &PeerFixture::closed_to(&all).peers(), &mut out);
        assert_eq!(out, []);
        let pause = repair.due().since(fixture.now).as_millis();
        assert!((1_580..=1_750).contains(&pause), "{pause}");
        fixture.now = repair.due();
        repair.tick(&fixture.context(), &mut dice, &PeerFixture::closed_to(&[all[0], all[2]]).peers(), &mut out);
        assert!(matches!(out[..], [Effect::Send(Destination::Member(id), _)] if id == fixture.id(2)), "{out:?}");
    }

    #[test]
    fn who_never_told_the_last_three_reports_by_itself_is_asked_for_the_next_one() {
        let mut fixture = Fixture::new(40);
        fixture.live_set.bits = groups::bits(&fixture.live_set.living);
        let (mut repair, mut dice, ways) = (ReportRepair::new(fixture.now), Dice::new(1), PeerFixture::open());
        let mut asked = Vec::new();
        for turn in 0..5 {
            // All other reports arrive.
            fixture.pass(20_000);
            (1..40).filter(|host| *host != 7).for_each(|host| fixture.publishes(host));
            fixture.pass(7_001);
            let mut out = Effects::new();
            repair.tick(&fixture.context(), &mut dice, &ways.peers(), &mut out);
            let [Effect::Send(Destination::Member(id), Message::Look { known })] = &out[..] else { panic!("{out:?}") };
            assert_eq!(known.iter().map(|known| known.id).collect::<Vec<_>>(), [fixture.id(7)]);
            asked.extend((*id == fixture.id(7)).then_some(turn));
            // The repair succeeds.
            fixture.publishes(7);
        }
        assert_eq!(asked, [2, 3, 4]);
    }

    #[test]
    fn a_missing_card_is_asked_for_after_a_second_and_then_after_twice_as_long_each_time_up_to_half_a_minute() {
        let mut fixture = Fixture::new(2);
        let (start, id, mut repair) = (fixture.now, fixture.id(1), ReportRepair::new(fixture.now));
        assert!(!repair.wants_card(&fixture.context(), id));
        fixture.starts_again(1);
        let mut asked = Vec::new();
        while fixture.now.since(start) < Duration::from_secs(100) {
            if repair.wants_card(&fixture.context(), id) {
                asked.push(fixture.now.since(start).as_secs());
            }
            fixture.pass(500);
        }
        assert_eq!(asked, [0, 1, 3, 7, 15, 31, 63, 95]);
        // The backoff resets after a minute.
        fixture.pass(60_000);
        assert!(repair.wants_card(&fixture.context(), id));
        fixture.pass(1_000);
        assert!(repair.wants_card(&fixture.context(), id));
    }

    #[test]
    fn a_look_is_answered_with_newer_reports_and_with_suspicions_of_what_is_not_newer() {
        let mut fixture = Fixture::new(4);
        let asker = Destination::Member(fixture.id(3));
        let held = |fixture: &Fixture, host| fixture.roster.get(fixture.id(host)).map(Host::version).unwrap();
        let known: Vec<Known> =
            (1..3).map(|host| Known { id: fixture.id(host), version: held(&fixture, host) }).collect();
        let answer = |fixture: &Fixture| {
            let mut out = Effects::new();
            answer_look(&fixture.context(), asker, &known, &mut out);
            out
        };
        assert_eq!(answer(&fixture), []);
        fixture.publishes(1);
        fixture.pass(1_000);
        fixture.accuse(fixture.id(2), fixture.id(3));
        let out = answer(&fixture);
        let [Effect::Answer(_, records)] = &out[..] else { panic!("{out:?}") };
        let said: Vec<(NodeId, bool)> =
            records.iter().map(|record| (record.value.id(), matches!(record.value, Record::Suspicion(_)))).collect();
        assert_eq!(said, [(fixture.id(1), false), (fixture.id(2), true)]);
    }
}
