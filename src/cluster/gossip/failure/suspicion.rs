//! Local verification of suspicions, and delivery of refutations.
//!
//! A watcher cannot distinguish a partition from a crash, so a host that recently heard the suspect pings it during the
//! grace period. If the suspect responds, it stays available locally, receives the suspicion and publishes a newer
//! report. That report is forwarded to the accuser, which broadcasts it. Only the suspect's own record clears a
//! suspicion on other hosts; otherwise a peer could keep a dead host alive.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Dice, Message, NodeId, Record, Timestamp};

use super::heartbeat::WATCHERS;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::rate_limit::TokenBucket;
use crate::cluster::gossip::state::roster::Host;

/// Pings within the grace period. At 30% loss all four fail once in 15 checks.
const PINGS: u8 = 4;
const PING_PAUSE: Duration = Duration::from_millis(150);

/// A suspect heard within its T, plus some slack, is presumed reachable. This covers every peer in direct mode, and
/// otherwise relays, neighbours and watchers.
const RECENTLY_PERCENT: u32 = 125;
const RECENTLY_MIN: Duration = Duration::from_secs(5);

/// Rate limit for checks. Suspicions above the limit are accepted unchecked.
const CHECKS_BURST: u32 = 32;
const CHECKS_PAUSE: Duration = Duration::from_millis(100);

/// Lifetime of a check. Broadcast and refutation take about a second each.
const CHECK_SPAN: Duration = Duration::from_secs(10);

/// Suspicions this close in time are copies that differ only by age rounding.
const REPEATED_WITHIN: Duration = Duration::from_millis(500);

/// Maximum accusers corrected per suspect. Only forgery or a fragmented network yields more accusers than watchers.
const ACCUSERS_MAX: usize = 16;

/// Rate limit for reacting to stale suspicions, which any member can replay.
const UPDATES_BURST: u32 = 4;
const UPDATES_PAUSE: Duration = Duration::from_secs(1);

/// Suspicions under verification.
#[derive(Clone, Debug)]
pub(crate) struct SuspicionChecks {
    checks: BTreeMap<NodeId, Check>,
    budget: TokenBucket,
    updates: TokenBucket,
    dice: Dice,
    due: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct Check {
    /// The accusers, possibly including us, and whether each has been sent the refutation.
    accusers: BTreeMap<NodeId, bool>,
    /// When the suspicion was raised, according to its first copy.
    made: Timestamp,
    pings: u8,
    next: Timestamp,
    until: Timestamp,
    /// Whether the suspect responded and was sent the suspicion.
    passed: bool,
}

impl Check {
    fn new(now: Timestamp, made: Timestamp) -> Self {
        let until = now.after(CHECK_SPAN);
        Self { accusers: BTreeMap::new(), made, pings: 0, next: now, until, passed: false }
    }
}

impl SuspicionChecks {
    pub fn new(now: Timestamp, dice: Dice) -> Self {
        Self {
            checks: BTreeMap::new(),
            budget: TokenBucket::new(now, CHECKS_BURST, CHECKS_PAUSE),
            updates: TokenBucket::new(now, UPDATES_BURST, UPDATES_PAUSE),
            dice,
            due: None,
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    fn update_deadline(&mut self) {
        let waiting = |check: &Check| if check.pings < PINGS && !check.passed { check.next } else { check.until };
        self.due = self.checks.values().map(waiting).min();
    }

    /// Whether `host` was heard recently enough to be presumed reachable.
    fn has_way(cx: &Context, host: &Host) -> bool {
        let interval = cx.live_set.expiry(host).interval;
        let recently = (interval * RECENTLY_PERCENT / 100).max(RECENTLY_MIN);
        host.heard.is_some_and(|heard| cx.now.since(heard) <= recently)
    }

    /// Whether this host can verify a suspicion of `id` directly.
    pub fn can_verify(&self, cx: &Context, id: NodeId) -> bool {
        cx.roster.get(id).is_some_and(|host| Self::has_way(cx, host)) && self.budget.ready() <= cx.now
    }

    /// Handles a received suspicion of `id`.
    pub fn check(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        let Some(host) = cx.roster.get(id) else { return };
        let Some((by, made)) = host.suspicion.as_ref().map(|held| (held.record.by, held.made)) else { return };
        if by == cx.me {
            return;
        }
        let has_way = Self::has_way(cx, host);
        let (lives, is_refuted) = (host.heard > Some(made), !host.is_accused());
        let is_new = self.checks.get(&id).is_none_or(|check| made > check.made.after(REPEATED_WITHIN));
        if is_new && !(has_way && self.budget.take(cx.now)) {
            return;
        }
        if is_new {
            self.checks.insert(id, Check::new(cx.now, made));
        }
        let Some(check) = self.checks.get_mut(&id) else { return };
        if check.accusers.len() < ACCUSERS_MAX {
            check.accusers.entry(by).or_insert(false);
        }
        if is_refuted {
            self.correct_accusers(cx, id, out);
        } else if lives && !check.passed {
            self.pass_suspicion(cx, id, out);
        }
        self.tick(cx, out);
    }

    /// Handles a suspicion that is too many reports behind to accept. The watchers may have accepted it and would raise
    /// no other, so one is sent the latest report. It then renews the suspicion or learns that `id` is alive.
    pub fn update_a_watcher(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        if cx.roster.active_suspicion(id).is_some() || !self.updates.take(cx.now) {
            return;
        }
        let (before, after) = cx.live_set.ring.split_at(cx.live_set.ring.partition_point(|other| *other <= id));
        let others = after.iter().chain(before).copied().filter(|other| ![id, cx.me].contains(other));
        if let Some(watcher) = self.dice.pick(&others.take(WATCHERS).collect::<Vec<_>>()) {
            let records = cx.roster.report_of(cx.now, id).into_iter().collect();
            out.push(Effect::Send(Destination::Member(*watcher), Message::Bundle { records }));
        }
    }

    /// Takes a token for renewing a stale suspicion.
    pub fn may_renew(&mut self, now: Timestamp) -> bool {
        self.updates.take(now)
    }

    /// Records our own suspicion, so that `id` is notified if it is heard again.
    pub fn note_accusation(&mut self, cx: &Context, id: NodeId) {
        let check = self.checks.entry(id).or_insert_with(|| Check::new(cx.now, cx.now));
        check.accusers.insert(cx.me, false);
        check.pings = PINGS;
        self.update_deadline();
    }

    pub fn tick(&mut self, cx: &Context, out: &mut Effects) {
        if self.checks.is_empty() {
            self.due = None;
            return;
        }
        let kept = (cx.live_set.median * RECENTLY_PERCENT / 100).max(CHECK_SPAN);
        let over: Vec<NodeId> =
            self.checks.iter().filter(|(_, check)| check.until <= cx.now).map(|(id, _)| *id).collect();
        for id in over {
            let accused = cx.roster.get(id).filter(|host| host.is_accused());
            let until = accused.and_then(|host| host.heard).map(|heard| heard.after(kept));
            match until.filter(|until| *until > cx.now).zip(self.checks.get_mut(&id)) {
                Some((until, check)) => check.until = until,
                None => {
                    self.checks.remove(&id);
                    // A live host would have published or been heard again by now. The wait uses the median T, which
                    // the suspect cannot inflate.
                    out.push(Effect::ExpireContact(id));
                }
            }
        }
        for (id, check) in &mut self.checks {
            if !check.passed && check.pings < PINGS && check.next <= cx.now {
                check.pings += 1;
                check.next = cx.now.after(PING_PAUSE);
                let token = self.dice.number() as u32;
                out.push(Effect::Send(Destination::Member(*id), Message::Ping { token }));
            }
        }
        self.update_deadline();
    }

    /// Handles a datagram from a suspect, which shows that it is alive.
    pub fn heard(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        if self.checks.get(&id).is_some_and(|check| !check.passed) {
            self.pass_suspicion(cx, id, out);
        }
    }

    fn pass_suspicion(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        let Some(check) = self.checks.get_mut(&id) else { return };
        check.passed = true;
        let records: Vec<_> = cx.roster.accusation_of(cx.now, id).into_iter().collect();
        if !records.is_empty() {
            out.push(Effect::Send(Destination::Member(id), Message::Bundle { records }));
        }
        self.update_deadline();
    }

    /// Handles a new record of `id`. A refutation is forwarded to the accusers, which might otherwise miss it.
    pub fn news_came(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        if cx.roster.get(id).is_some_and(Host::is_accused) {
            return;
        }
        let Some(check) = self.checks.get_mut(&id) else { return };
        if check.accusers.remove(&cx.me).is_some() {
            retract(cx, id, out);
        }
        if check.passed {
            self.correct_accusers(cx, id, out);
        }
    }

    fn correct_accusers(&mut self, cx: &Context, id: NodeId, out: &mut Effects) {
        let Some(check) = self.checks.get_mut(&id) else { return };
        check.passed = true;
        for (accuser, corrected) in check.accusers.iter_mut().filter(|(accuser, _)| **accuser != cx.me) {
            if !std::mem::replace(corrected, true) {
                let records = cx.roster.news_about(cx.now, id);
                out.push(Effect::Send(Destination::Member(*accuser), Message::Bundle { records }));
            }
        }
    }
}

/// Retracts our suspicion. If we have not heard the suspect directly, the hosts that we notified may depend on us for
/// its report.
fn retract(cx: &Context, id: NodeId, out: &mut Effects) {
    let Some(host) = cx.roster.get(id) else { return };
    let heard = host.heard > host.suspicion.as_ref().map(|held| held.made);
    if let Some(report) = host.report.as_ref().filter(|_| !heard) {
        out.push(Effect::Broadcast(Record::Report(report.record.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, sent_to};

    /// Merges a new suspicion of host 2 by host 1.
    fn accuse(fixture: &mut Fixture) -> NodeId {
        let (id, by) = (fixture.id(2), fixture.id(1));
        fixture.accuse(id, by);
        id
    }

    fn suspicions(fixture: &Fixture) -> SuspicionChecks {
        SuspicionChecks::new(fixture.now, Dice::new(1))
    }

    fn is_ping(message: &Message) -> bool {
        matches!(message, Message::Ping { .. })
    }

    fn is_told(message: &Message) -> bool {
        matches!(message, Message::Bundle { .. })
    }

    #[test]
    fn who_heard_the_suspect_within_its_interval_pings_it_four_times_before_the_grace_is_over() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.pass(20_000);
        let id = accuse(&mut fixture);
        suspicions.check(&fixture.context(), id, &mut out);
        for _ in 0..6 {
            fixture.pass(150);
            suspicions.tick(&fixture.context(), &mut out);
        }
        assert_eq!(sent_to(&out, is_ping), [id; 4]);
    }

    #[test]
    fn who_has_not_heard_the_suspect_for_longer_believes_the_watcher() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.pass(25_001);
        let id = accuse(&mut fixture);
        suspicions.check(&fixture.context(), id, &mut out);
        assert_eq!((out, suspicions.due()), (Effects::new(), None));
    }

    #[test]
    fn a_suspect_that_answers_is_told_who_suspects_it_and_its_news_go_to_the_accuser() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.pass(5_000);
        let id = accuse(&mut fixture);
        suspicions.check(&fixture.context(), id, &mut out);
        fixture.pass(1);
        fixture.hears(2);
        suspicions.heard(&fixture.context(), id, &mut out);
        suspicions.heard(&fixture.context(), id, &mut out);
        assert_eq!(sent_to(&out, is_told), [id], "once");
        out.clear();
        fixture.pass(1);
        fixture.publishes(2);
        suspicions.news_came(&fixture.context(), id, &mut out);
        assert_eq!(sent_to(&out, is_told), [fixture.id(1)]);
    }

    #[test]
    fn an_accuser_that_still_does_not_hear_the_suspect_tells_everybody_that_it_was_wrong() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.pass(5_000);
        let (id, me) = (fixture.id(2), fixture.id(0));
        fixture.accuse(id, me);
        suspicions.note_accusation(&fixture.context(), id);
        fixture.pass(10);
        fixture.publishes(2);
        suspicions.news_came(&fixture.context(), id, &mut out);
        assert!(matches!(out.as_slice(), [Effect::Broadcast(Record::Report(report))] if report.id == id), "{out:?}");
    }

    #[test]
    fn a_suspect_that_answered_and_refutes_nothing_is_disbelieved_after_the_interval_of_the_living() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.pass(5_000);
        let id = accuse(&mut fixture);
        suspicions.check(&fixture.context(), id, &mut out);
        fixture.pass(1);
        fixture.hears(2);
        suspicions.heard(&fixture.context(), id, &mut out);
        let mut until = 0;
        while !out.contains(&Effect::ExpireContact(id)) {
            assert!(until < 60, "{out:?}");
            until += 1;
            fixture.pass(1_000);
            suspicions.tick(&fixture.context(), &mut out);
        }
        assert_eq!(until, 25);
        assert_eq!(suspicions.due(), None);
    }

    #[test]
    fn of_many_stale_suspicions_four_bring_a_watcher_the_last_report() {
        let fixture = Fixture::new(9);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        (0..100).for_each(|_| suspicions.update_a_watcher(&fixture.context(), fixture.id(2), &mut out));
        let (told, watchers) = (sent_to(&out, is_told), [3, 4, 5].map(|host| fixture.id(host)));
        assert!(told.len() == 4 && told.iter().all(|id| watchers.contains(id)), "{out:?}");
    }

    #[test]
    fn of_many_that_are_suspected_at_once_32_are_pinged() {
        let mut fixture = Fixture::new(60);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.pass(5_000);
        for host in 2..60 {
            let (id, by) = (fixture.id(host), fixture.id(1));
            fixture.accuse(id, by);
            suspicions.check(&fixture.context(), id, &mut out);
        }
        assert_eq!(sent_to(&out, is_ping).len(), CHECKS_BURST as usize);
    }
}
