//! Rule 5, a doubt before the verdict: what becomes of a suspicion where somebody heard the suspect.
//!
//! A watcher that lost its way to a host is not told from a host that crashed, so an accusation alone settles nothing
//! for who has a way of its own. Whoever heard the suspect a while ago pings it before the grace is over. If it
//! answers it stays in that table, is passed the suspicion, and publishes a newer report, which clears it elsewhere:
//! who passed the suspicion on brings the report to the accuser, and the accuser to all whom it had told. Nobody's
//! word but the suspect's own record clears a suspicion in the table of another, or the dead could be kept alive.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Dice, Message, NodeId, Record, Timestamp};

use super::heartbeat::WATCHERS;
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::rate_limit::Budget;
use crate::gossip::state::roster::Host;

/// Pings before the grace of a suspicion is over, and their distance: at 30 % loss all are lost once in 15 times.
const PINGS: u8 = 4;
const PING_PAUSE: Duration = Duration::from_millis(150);

/// Who heard the suspect within its T has a way to it: all, among few hosts, else its relays, its neighbours, its
/// watchers. A report may be a little late.
const RECENTLY_PERCENT: u32 = 125;
const RECENTLY_MIN: Duration = Duration::from_secs(5);

/// Suspects that are pinged: so many at once, then ten a second. Where more crash together the rest is believed.
const CHECKS_BURST: u32 = 32;
const CHECKS_PAUSE: Duration = Duration::from_millis(100);

/// A suspicion is told for a second, and refuted within the next.
const CHECK_SPAN: Duration = Duration::from_secs(10);

/// What is raised again so soon is the same suspicion: its copies differ by what ages are rounded.
const REPEATED_WITHIN: Duration = Duration::from_millis(500);

/// Accusers of one suspect who are corrected: more than watch a host come only from a forger, or each from its own
/// part of a network in pieces.
const ACCUSERS_MAX: usize = 16;

/// Reports that are sent for stale suspicions, and such suspicions that are raised anew: so many at once, then one a second. Any member can tell old ones again.
const UPDATES_BURST: u32 = 4;
const UPDATES_PAUSE: Duration = Duration::from_secs(1);

/// Suspicions that are being looked into.
#[derive(Clone, Debug)]
pub(crate) struct Doubts {
    checks: BTreeMap<NodeId, Check>,
    budget: Budget,
    updates: Budget,
    dice: Dice,
    due: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct Check {
    /// Who suspects the host, and whether it was told the suspect's newer report. This host may be one of them.
    accusers: BTreeMap<NodeId, bool>,
    /// When the suspicion was raised, as its first copy had it.
    made: Timestamp,
    pings: u8,
    next: Timestamp,
    until: Timestamp,
    /// The suspect answered, and was told of it.
    passed: bool,
}

impl Check {
    fn new(now: Timestamp, made: Timestamp) -> Self {
        let until = now.after(CHECK_SPAN);
        Self { accusers: BTreeMap::new(), made, pings: 0, next: now, until, passed: false }
    }
}

impl Doubts {
    pub fn new(now: Timestamp, dice: Dice) -> Self {
        Self {
            checks: BTreeMap::new(),
            budget: Budget::new(now, CHECKS_BURST, CHECKS_PAUSE),
            updates: Budget::new(now, UPDATES_BURST, UPDATES_PAUSE),
            dice,
            due: None,
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    fn reckon_due(&mut self) {
        let waiting = |check: &Check| if check.pings < PINGS && !check.passed { check.next } else { check.until };
        self.due = self.checks.values().map(waiting).min();
    }

    /// Who heard the suspect a while ago has a way to it.
    fn has_way(see: &Scene, host: &Host) -> bool {
        let interval = see.census.horizon(host).interval;
        let recently = (interval * RECENTLY_PERCENT / 100).max(RECENTLY_MIN);
        host.heard.is_some_and(|heard| see.now.since(heard) <= recently)
    }

    /// Whether this host can see for itself what is true of a suspicion of `id`.
    pub fn can_look(&self, see: &Scene, id: NodeId) -> bool {
        see.roster.get(id).is_some_and(|host| Self::has_way(see, host)) && self.budget.ready() <= see.now
    }

    /// Somebody suspects `id`.
    pub fn weigh(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        let Some(host) = see.roster.get(id) else { return };
        let Some((by, made)) = host.suspicion.as_ref().map(|held| (held.record.by, held.made)) else { return };
        if by == see.me {
            return;
        }
        let has_way = Self::has_way(see, host);
        let (lives, is_refuted) = (host.heard > Some(made), !host.is_accused());
        let is_new = self.checks.get(&id).is_none_or(|check| made > check.made.after(REPEATED_WITHIN));
        if is_new && !(has_way && self.budget.take(see.now)) {
            return;
        }
        if is_new {
            self.checks.insert(id, Check::new(see.now, made));
        }
        let Some(check) = self.checks.get_mut(&id) else { return };
        if check.accusers.len() < ACCUSERS_MAX {
            check.accusers.entry(by).or_insert(false);
        }
        if is_refuted {
            self.correct_accusers(see, id, out);
        } else if lives && !check.passed {
            self.pass_suspicion(see, id, out);
        }
        self.tick(see, out);
    }

    /// A suspicion of `id` came that lacks too many of its reports to count here. Its watchers may believe it, and raise no other: one of
    /// them gets the last report, and so raises one that counts, or learns that `id` lives.
    pub fn update_a_watcher(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        if see.roster.doubt(id).is_some() || !self.updates.take(see.now) {
            return;
        }
        let (before, after) = see.census.ring.split_at(see.census.ring.partition_point(|other| *other <= id));
        let others = after.iter().chain(before).copied().filter(|other| ![id, see.me].contains(other));
        if let Some(watcher) = self.dice.pick(&others.take(WATCHERS).collect::<Vec<_>>()) {
            let records = see.roster.report_of(see.now, id).into_iter().collect();
            out.push(Effect::Send(Destination::Member(*watcher), Message::Bundle { records }));
        }
    }

    /// Whether a stale suspicion may be raised anew now; it counts as raised.
    pub fn may_renew(&mut self, now: Timestamp) -> bool {
        self.updates.take(now)
    }

    /// This host suspects `id` itself: where it hears it after all, the suspect shall know.
    pub fn note_accusation(&mut self, see: &Scene, id: NodeId) {
        let check = self.checks.entry(id).or_insert_with(|| Check::new(see.now, see.now));
        check.accusers.insert(see.me, false);
        check.pings = PINGS;
        self.reckon_due();
    }

    pub fn tick(&mut self, see: &Scene, out: &mut Effects) {
        let kept = (see.census.median * RECENTLY_PERCENT / 100).max(CHECK_SPAN);
        let over: Vec<NodeId> =
            self.checks.iter().filter(|(_, check)| check.until <= see.now).map(|(id, _)| *id).collect();
        for id in over {
            let accused = see.roster.get(id).filter(|host| host.is_accused());
            let until = accused.and_then(|host| host.heard).map(|heard| heard.after(kept));
            match until.filter(|until| *until > see.now).zip(self.checks.get_mut(&id)) {
                Some((until, check)) => check.until = until,
                None => {
                    self.checks.remove(&id);
                    // A host that lives would have published something newer by now, or have been heard again. T is the
                    // median of the living, not what its own card claims.
                    out.push(Effect::Disbelieve(id));
                }
            }
        }
        for (id, check) in &mut self.checks {
            if !check.passed && check.pings < PINGS && check.next <= see.now {
                check.pings += 1;
                check.next = see.now.after(PING_PAUSE);
                let token = self.dice.number() as u32;
                out.push(Effect::Send(Destination::Member(*id), Message::Ping { token }));
            }
        }
        self.reckon_due();
    }

    /// Something of a suspect opened, so the way to it is open, and it lives.
    pub fn heard(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        if self.checks.get(&id).is_some_and(|check| !check.passed) {
            self.pass_suspicion(see, id, out);
        }
    }

    fn pass_suspicion(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        let Some(check) = self.checks.get_mut(&id) else { return };
        check.passed = true;
        let records: Vec<_> = see.roster.accusation_of(see.now, id).into_iter().collect();
        if !records.is_empty() {
            out.push(Effect::Send(Destination::Member(id), Message::Bundle { records }));
        }
        self.reckon_due();
    }

    /// Something new of `id` came. Where that refutes a suspicion, whoever raised it may not hear that by itself.
    pub fn news_came(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        if see.roster.get(id).is_some_and(Host::is_accused) {
            return;
        }
        let Some(check) = self.checks.get_mut(&id) else { return };
        if check.accusers.remove(&see.me).is_some() {
            take_back(see, id, out);
        }
        if check.passed {
            self.correct_accusers(see, id, out);
        }
    }

    fn correct_accusers(&mut self, see: &Scene, id: NodeId, out: &mut Effects) {
        let Some(check) = self.checks.get_mut(&id) else { return };
        check.passed = true;
        for (accuser, corrected) in check.accusers.iter_mut().filter(|(accuser, _)| **accuser != see.me) {
            if !std::mem::replace(corrected, true) {
                let records = see.roster.news_about(see.now, id);
                out.push(Effect::Send(Destination::Member(*accuser), Message::Bundle { records }));
            }
        }
    }
}

/// A suspicion of this host's own was wrong. Where it has not heard the suspect itself, those whom it told may have no
/// other way to the news.
fn take_back(see: &Scene, id: NodeId, out: &mut Effects) {
    let Some(host) = see.roster.get(id) else { return };
    let heard = host.heard > host.suspicion.as_ref().map(|held| held.made);
    if let Some(report) = host.report.as_ref().filter(|_| !heard) {
        out.push(Effect::Spread(Record::Report(report.record.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::{Stage, sent_to};

    /// Host 2 is suspected by host 1, as a record says that is made and comes now.
    fn accuse(stage: &mut Stage) -> NodeId {
        let (id, by) = (stage.id(2), stage.id(1));
        stage.accuse(id, by);
        id
    }

    fn doubts(stage: &Stage) -> Doubts {
        Doubts::new(stage.now, Dice::new(1))
    }

    fn is_ping(message: &Message) -> bool {
        matches!(message, Message::Ping { .. })
    }

    fn is_told(message: &Message) -> bool {
        matches!(message, Message::Bundle { .. })
    }

    #[test]
    fn who_heard_the_suspect_within_its_interval_pings_it_four_times_before_the_grace_is_over() {
        let mut stage = Stage::new(5);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        stage.pass(20_000);
        let id = accuse(&mut stage);
        doubts.weigh(&stage.see(), id, &mut out);
        for _ in 0..6 {
            stage.pass(150);
            doubts.tick(&stage.see(), &mut out);
        }
        assert_eq!(sent_to(&out, is_ping), [id; 4]);
    }

    #[test]
    fn who_has_not_heard_the_suspect_for_longer_believes_the_watcher() {
        let mut stage = Stage::new(5);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        stage.pass(25_001);
        let id = accuse(&mut stage);
        doubts.weigh(&stage.see(), id, &mut out);
        assert_eq!((out, doubts.due()), (Effects::new(), None));
    }

    #[test]
    fn a_suspect_that_answers_is_told_who_suspects_it_and_its_news_go_to_the_accuser() {
        let mut stage = Stage::new(5);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        stage.pass(5_000);
        let id = accuse(&mut stage);
        doubts.weigh(&stage.see(), id, &mut out);
        stage.pass(1);
        stage.hears(2);
        doubts.heard(&stage.see(), id, &mut out);
        doubts.heard(&stage.see(), id, &mut out);
        assert_eq!(sent_to(&out, is_told), [id], "once");
        out.clear();
        stage.pass(1);
        stage.publishes(2);
        doubts.news_came(&stage.see(), id, &mut out);
        assert_eq!(sent_to(&out, is_told), [stage.id(1)]);
    }

    #[test]
    fn an_accuser_that_still_does_not_hear_the_suspect_tells_everybody_that_it_was_wrong() {
        let mut stage = Stage::new(5);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        stage.pass(5_000);
        let (id, me) = (stage.id(2), stage.id(0));
        stage.accuse(id, me);
        doubts.note_accusation(&stage.see(), id);
        stage.pass(10);
        stage.publishes(2);
        doubts.news_came(&stage.see(), id, &mut out);
        assert!(matches!(out.as_slice(), [Effect::Spread(Record::Report(report))] if report.id == id), "{out:?}");
    }

    #[test]
    fn a_suspect_that_answered_and_refutes_nothing_is_disbelieved_after_the_interval_of_the_living() {
        let mut stage = Stage::new(5);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        stage.pass(5_000);
        let id = accuse(&mut stage);
        doubts.weigh(&stage.see(), id, &mut out);
        stage.pass(1);
        stage.hears(2);
        doubts.heard(&stage.see(), id, &mut out);
        let mut until = 0;
        while !out.contains(&Effect::Disbelieve(id)) {
            assert!(until < 60, "{out:?}");
            until += 1;
            stage.pass(1_000);
            doubts.tick(&stage.see(), &mut out);
        }
        assert_eq!(until, 25);
        assert_eq!(doubts.due(), None);
    }

    #[test]
    fn of_many_stale_suspicions_four_bring_a_watcher_the_last_report() {
        let stage = Stage::new(9);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        (0..100).for_each(|_| doubts.update_a_watcher(&stage.see(), stage.id(2), &mut out));
        let (told, watchers) = (sent_to(&out, is_told), [3, 4, 5].map(|host| stage.id(host)));
        assert!(told.len() == 4 && told.iter().all(|id| watchers.contains(id)), "{out:?}");
    }

    #[test]
    fn of_many_that_are_suspected_at_once_32_are_pinged() {
        let mut stage = Stage::new(60);
        let (mut doubts, mut out) = (doubts(&stage), Effects::new());
        stage.pass(5_000);
        for host in 2..60 {
            let (id, by) = (stage.id(host), stage.id(1));
            stage.accuse(id, by);
            doubts.weigh(&stage.see(), id, &mut out);
        }
        assert_eq!(sent_to(&out, is_ping).len(), CHECKS_BURST as usize);
    }
}
