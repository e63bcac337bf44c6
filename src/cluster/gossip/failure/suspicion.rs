//! Keeps a live host available when a peer wrongly claims that it has crashed, as happens if a link between them fails.
//!
//! That claim is a *suspicion*, which an *accuser* raises against a *suspect* that it watches. It takes effect after a
//! grace period of 0.7 s, unless the suspect *refutes* it with a newer report. T is the report interval.
//!
//! If this host heard the suspect recently, it starts a *check*: it pings the suspect during the grace period. A
//! suspect that responds stays available here, and is sent the suspicion. We forward its refutation to the accuser,
//! which broadcasts it. Our word alone clears no suspicion on other hosts, or a peer could keep a dead host alive.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Message, NodeId, Record, SeededRng, Timestamp};

use super::heartbeat::WATCHERS_PER_HOST;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::roster::Host;
use crate::cluster::rate_limit::TokenBucket;

/// Pings within the grace period. At 30% loss all four fail once in 15 checks.
const PINGS_PER_CHECK: u8 = 4;
const PING_INTERVAL: Duration = Duration::from_millis(150);

/// A suspect heard within its T, plus some slack, is presumed reachable. This covers every peer in a small cluster, and
/// otherwise relays and ring neighbours.
const RECENTLY_HEARD_WINDOW_PERCENT: u32 = 125;
const RECENTLY_HEARD_WINDOW_MIN: Duration = Duration::from_secs(5);

/// Rate limit for checks. Suspicions above the limit are accepted unchecked.
const SUSPICION_CHECK_BURST_MAX: u32 = 32;
const SUSPICION_CHECK_REFILL_INTERVAL: Duration = Duration::from_millis(100);

/// Lifetime of a check. Broadcast and refutation take about a second each.
const CHECK_LIFETIME: Duration = Duration::from_secs(10);

/// Suspicions this close in time are copies that differ only by age rounding.
const DUPLICATE_SUSPICION_WINDOW: Duration = Duration::from_millis(500);

/// Maximum accusers corrected per suspect. Only forgery or a fragmented network yields more accusers than watchers.
const SUSPECTING_HOSTS_MAX: usize = 16;

/// Rate limit for reacting to stale suspicions, which any member can replay.
const STALE_SUSPICION_BURST_MAX: u32 = 4;
const STALE_SUSPICION_REFILL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct SuspicionChecks {
    checks: BTreeMap<NodeId, SuspicionCheck>,
    rate_limit: TokenBucket,
    stale_suspicion_rate_limit: TokenBucket,
    rng: SeededRng,
    deadline: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct SuspicionCheck {
    /// The accusers, possibly including us, and whether each has been sent the refutation.
    accuser_notified_flags: BTreeMap<NodeId, bool>,
    /// When the suspicion was raised, according to its first copy.
    raised_at: Timestamp,
    pings_sent: u8,
    next_ping_at: Timestamp,
    expires_at: Timestamp,
    /// Whether the suspect responded and was sent the suspicion.
    is_suspect_notified: bool,
}

impl SuspicionCheck {
    fn new(now: Timestamp, raised_at: Timestamp) -> Self {
        let expires_at = now.after(CHECK_LIFETIME);
        Self {
            accuser_notified_flags: BTreeMap::new(),
            raised_at,
            pings_sent: 0,
            next_ping_at: now,
            expires_at,
            is_suspect_notified: false,
        }
    }
}

impl SuspicionChecks {
    pub fn new(now: Timestamp, rng: SeededRng) -> Self {
        Self {
            checks: BTreeMap::new(),
            rate_limit: TokenBucket::new(now, SUSPICION_CHECK_BURST_MAX, SUSPICION_CHECK_REFILL_INTERVAL),
            stale_suspicion_rate_limit: TokenBucket::new(
                now,
                STALE_SUSPICION_BURST_MAX,
                STALE_SUSPICION_REFILL_INTERVAL,
            ),
            rng,
            deadline: None,
        }
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    fn update_deadline(&mut self) {
        let check_deadline = |check: &SuspicionCheck| {
            if check.pings_sent < PINGS_PER_CHECK && !check.is_suspect_notified {
                check.next_ping_at
            } else {
                check.expires_at
            }
        };
        self.deadline = self.checks.values().map(check_deadline).min();
    }

    fn was_recently_heard(cx: &GossipContext, host: &Host) -> bool {
        let interval = cx.live_set.expiry_thresholds(host).interval;
        let recently_heard_window = (interval * RECENTLY_HEARD_WINDOW_PERCENT / 100).max(RECENTLY_HEARD_WINDOW_MIN);
        host.last_heard.is_some_and(|last_heard| cx.now.since(last_heard) <= recently_heard_window)
    }

    /// Whether this host can verify a suspicion of `id` directly.
    pub fn can_verify_suspicion(&self, cx: &GossipContext, id: NodeId) -> bool {
        cx.roster.get(id).is_some_and(|host| Self::was_recently_heard(cx, host))
            && self.rate_limit.next_token_time() <= cx.now
    }

    /// Handles a received suspicion of `id`. A new one starts a check if we heard the suspect recently and the rate
    /// limit allows it. Another copy adds its accuser to the existing check.
    pub fn handle_suspicion(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        let Some(host) = cx.roster.get(id) else { return };
        let Some((accuser, raised_at)) = host.suspicion.as_ref().map(|stored| (stored.record.by, stored.created_at))
        else {
            return;
        };
        if accuser == cx.local_id {
            return;
        }

        let was_recently_heard = Self::was_recently_heard(cx, host);
        // Only a datagram that arrived after the suspicion was raised proves that the suspect is alive.
        let is_alive = host.last_heard > Some(raised_at);
        let is_refuted = !host.has_unrefuted_suspicion();

        let is_new_suspicion =
            self.checks.get(&id).is_none_or(|check| raised_at > check.raised_at.after(DUPLICATE_SUSPICION_WINDOW));
        if is_new_suspicion && !(was_recently_heard && self.rate_limit.try_take(cx.now)) {
            return;
        }
        if is_new_suspicion {
            self.checks.insert(id, SuspicionCheck::new(cx.now, raised_at));
        }

        let Some(check) = self.checks.get_mut(&id) else { return };
        if check.accuser_notified_flags.len() < SUSPECTING_HOSTS_MAX {
            check.accuser_notified_flags.entry(accuser).or_insert(false);
        }

        if is_refuted {
            self.forward_refutation(cx, id, out);
        } else if is_alive && !check.is_suspect_notified {
            self.notify_suspect(cx, id, out);
        }
        self.tick(cx, out);
    }

    /// Sends our latest report of `id` to one of its watchers. Call it after dropping a suspicion that is too many
    /// reports behind.
    ///
    /// The watchers may have accepted that suspicion, and would then raise no other, even after a real crash. With the
    /// report, the watcher either raises a current suspicion or learns that `id` is alive.
    pub fn send_report_to_watcher(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        if cx.roster.active_suspicion(id).is_some() || !self.stale_suspicion_rate_limit.try_take(cx.now) {
            return;
        }

        // The watchers of `id` are its successors on the ring of ids, which wraps around from the highest to the
        // lowest.
        let (before, after) =
            cx.live_set.responsive_ids.split_at(cx.live_set.responsive_ids.partition_point(|other| *other <= id));
        let others = after.iter().chain(before).copied().filter(|other| ![id, cx.local_id].contains(other));
        if let Some(watcher) = self.rng.choose(&others.take(WATCHERS_PER_HOST).collect::<Vec<_>>()) {
            let records = cx.roster.report_of(cx.now, id).into_iter().collect();
            out.push(Effect::Send(Destination::Member(*watcher), Message::Bundle { records }));
        }
    }

    pub fn allow_stale_suspicion_renewal(&mut self, now: Timestamp) -> bool {
        self.stale_suspicion_rate_limit.try_take(now)
    }

    /// Records our own suspicion, so that `id` is notified if it is heard again.
    pub fn record_local_suspicion(&mut self, cx: &GossipContext, id: NodeId) {
        let check = self.checks.entry(id).or_insert_with(|| SuspicionCheck::new(cx.now, cx.now));
        check.accuser_notified_flags.insert(cx.local_id, false);
        // This check sends no pings. Our own suspicion usually follows a probe that has just failed.
        check.pings_sent = PINGS_PER_CHECK;
        self.update_deadline();
    }

    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) {
        if self.checks.is_empty() {
            self.deadline = None;
            return;
        }

        // Extend an expired check if its suspect has not refuted, but was heard within `retention`. That time uses the
        // cluster's median T, which the suspect cannot inflate.
        let retention = (cx.live_set.median_interval * RECENTLY_HEARD_WINDOW_PERCENT / 100).max(CHECK_LIFETIME);
        let expired_ids: Vec<NodeId> =
            self.checks.iter().filter(|(_, check)| check.expires_at <= cx.now).map(|(id, _)| *id).collect();
        for id in expired_ids {
            let suspect = cx.roster.get(id).filter(|host| host.has_unrefuted_suspicion());
            let expires_at = suspect.and_then(|host| host.last_heard).map(|last_heard| last_heard.after(retention));
            match expires_at.filter(|expires_at| *expires_at > cx.now).zip(self.checks.get_mut(&id)) {
                Some((expires_at, check)) => check.expires_at = expires_at,
                None => {
                    self.checks.remove(&id);
                    // If the suspicion is still unrefuted, forget that we heard the suspect after it was raised, so
                    // that it takes effect here too. A live host would have published or been heard again by now.
                    out.push(Effect::ClearLastHeard(id));
                }
            }
        }

        for (id, check) in &mut self.checks {
            if !check.is_suspect_notified && check.pings_sent < PINGS_PER_CHECK && check.next_ping_at <= cx.now {
                check.pings_sent += 1;
                check.next_ping_at = cx.now.after(PING_INTERVAL);
                let token = self.rng.next_u64() as u32;
                out.push(Effect::Send(Destination::Member(*id), Message::Ping { token }));
            }
        }

        self.update_deadline();
    }

    /// Handles a datagram from a suspect, which shows that it is alive.
    pub fn handle_datagram(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        if self.checks.get(&id).is_some_and(|check| !check.is_suspect_notified) {
            self.notify_suspect(cx, id, out);
        }
    }

    fn notify_suspect(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        let Some(check) = self.checks.get_mut(&id) else { return };
        check.is_suspect_notified = true;
        let records: Vec<_> = cx.roster.unrefuted_suspicion_of(cx.now, id).into_iter().collect();
        if !records.is_empty() {
            out.push(Effect::Send(Destination::Member(id), Message::Bundle { records }));
        }
        self.update_deadline();
    }

    /// Handles a new record of `id`. A refutation is forwarded to the accusers, which might otherwise miss it.
    pub fn handle_new_record(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        if cx.roster.get(id).is_some_and(Host::has_unrefuted_suspicion) {
            return;
        }

        let Some(check) = self.checks.get_mut(&id) else { return };
        if check.accuser_notified_flags.remove(&cx.local_id).is_some() {
            retract_suspicion(cx, id, out);
        }
        if check.is_suspect_notified {
            self.forward_refutation(cx, id, out);
        }
    }

    fn forward_refutation(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        let Some(check) = self.checks.get_mut(&id) else { return };
        check.is_suspect_notified = true;

        for (accuser, is_notified) in
            check.accuser_notified_flags.iter_mut().filter(|(accuser, _)| **accuser != cx.local_id)
        {
            if !*is_notified {
                *is_notified = true;
                let records = cx.roster.latest_records(cx.now, id);
                out.push(Effect::Send(Destination::Member(*accuser), Message::Bundle { records }));
            }
        }
    }
}

/// Retracts our suspicion by broadcasting the suspect's report, unless we have since heard the suspect directly. Hosts
/// that got the suspicion from us may have no other path to that report.
fn retract_suspicion(cx: &GossipContext, id: NodeId, out: &mut Effects) {
    let Some(host) = cx.roster.get(id) else { return };
    let was_heard_directly = host.last_heard > host.suspicion.as_ref().map(|stored| stored.created_at);
    if !was_heard_directly && let Some(report) = &host.report {
        out.push(Effect::Broadcast(Record::Report(report.record.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, recipients};

    /// Merges a new suspicion of host 2 by host 1.
    fn add_suspicion(fixture: &mut Fixture) -> NodeId {
        let (id, accuser) = (fixture.id(2), fixture.id(1));
        fixture.add_suspicion(id, accuser);
        id
    }

    fn suspicions(fixture: &Fixture) -> SuspicionChecks {
        SuspicionChecks::new(fixture.now, SeededRng::new(1))
    }

    fn is_ping(message: &Message) -> bool {
        matches!(message, Message::Ping { .. })
    }

    fn is_record_batch(message: &Message) -> bool {
        matches!(message, Message::Bundle { .. })
    }

    #[test]
    fn recently_heard_suspect_is_pinged_four_times() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.advance_millis(20_000);
        let id = add_suspicion(&mut fixture);
        suspicions.handle_suspicion(&fixture.context(), id, &mut out);
        for _ in 0..6 {
            fixture.advance_millis(150);
            suspicions.tick(&fixture.context(), &mut out);
        }
        assert_eq!(recipients(&out, is_ping), [id; 4]);
    }

    #[test]
    fn long_silent_suspect_is_not_pinged() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.advance_millis(25_001);
        let id = add_suspicion(&mut fixture);
        suspicions.handle_suspicion(&fixture.context(), id, &mut out);
        assert_eq!((out, suspicions.deadline()), (Effects::new(), None));
    }

    #[test]
    fn refutation_from_live_suspect_is_forwarded_to_accuser() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.advance_millis(5_000);
        let id = add_suspicion(&mut fixture);
        suspicions.handle_suspicion(&fixture.context(), id, &mut out);
        fixture.advance_millis(1);
        fixture.simulate_datagram_from_host(2);
        suspicions.handle_datagram(&fixture.context(), id, &mut out);
        suspicions.handle_datagram(&fixture.context(), id, &mut out);
        assert_eq!(recipients(&out, is_record_batch), [id], "once");
        out.clear();
        fixture.advance_millis(1);
        fixture.publish_report(2);
        suspicions.handle_new_record(&fixture.context(), id, &mut out);
        assert_eq!(recipients(&out, is_record_batch), [fixture.id(1)]);
    }

    #[test]
    fn host_that_raised_suspicion_broadcasts_its_refutation() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.advance_millis(5_000);
        let (id, local_id) = (fixture.id(2), fixture.id(0));
        fixture.add_suspicion(id, local_id);
        suspicions.record_local_suspicion(&fixture.context(), id);
        fixture.advance_millis(10);
        fixture.publish_report(2);
        suspicions.handle_new_record(&fixture.context(), id, &mut out);
        assert!(matches!(out.as_slice(), [Effect::Broadcast(Record::Report(report))] if report.id == id), "{out:?}");
    }

    #[test]
    fn last_heard_time_is_cleared_for_unrefuted_suspect() {
        let mut fixture = Fixture::new(5);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.advance_millis(5_000);
        let id = add_suspicion(&mut fixture);
        suspicions.handle_suspicion(&fixture.context(), id, &mut out);
        fixture.advance_millis(1);
        fixture.simulate_datagram_from_host(2);
        suspicions.handle_datagram(&fixture.context(), id, &mut out);
        let mut elapsed_secs = 0;
        while !out.contains(&Effect::ClearLastHeard(id)) {
            assert!(elapsed_secs < 60, "{out:?}");
            elapsed_secs += 1;
            fixture.advance_millis(1_000);
            suspicions.tick(&fixture.context(), &mut out);
        }
        assert_eq!(elapsed_secs, 25);
        assert_eq!(suspicions.deadline(), None);
    }

    #[test]
    fn responses_to_outdated_suspicions_are_rate_limited() {
        let fixture = Fixture::new(9);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        (0..100).for_each(|_| suspicions.send_report_to_watcher(&fixture.context(), fixture.id(2), &mut out));
        let (notified, watchers) = (recipients(&out, is_record_batch), [3, 4, 5].map(|host| fixture.id(host)));
        assert!(notified.len() == 4 && notified.iter().all(|id| watchers.contains(id)), "{out:?}");
    }

    #[test]
    fn suspicion_checks_are_rate_limited() {
        let mut fixture = Fixture::new(60);
        let (mut suspicions, mut out) = (suspicions(&fixture), Effects::new());
        fixture.advance_millis(5_000);
        for host in 2..60 {
            let (id, accuser) = (fixture.id(host), fixture.id(1));
            fixture.add_suspicion(id, accuser);
            suspicions.handle_suspicion(&fixture.context(), id, &mut out);
        }
        assert_eq!(recipients(&out, is_ping).len(), SUSPICION_CHECK_BURST_MAX as usize);
    }
}
