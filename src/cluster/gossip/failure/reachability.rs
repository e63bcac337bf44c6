//! Tracks peers that are alive but unreachable, for example behind a firewall, NAT or faulty switch. Such peers are
//! excluded from failure detection and repair, and are pinged occasionally to detect recovery. T is the report
//! interval.
//!
//! A peer that does not answer our pings is *unresponsive*, and may have crashed. It becomes *unreachable* if it then
//! shows a sign of life, such as a new report that another host passes on. An answer clears both states.
//!
//! A *check* sends up to eight pings within a second, for example to a host that we begin to watch for crashes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Destination, Message, NodeId, SeededRng, Timestamp};

use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::roster::Host;

/// One unreachable peer is pinged every T / 4, clamped to this range, in rotation.
const RECHECKS_PER_REPORT_INTERVAL: u32 = 4;
const RECHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const RECHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Minimum spacing of extra pings to an unreachable peer whose datagrams still arrive.
const EXTRA_PING_INTERVAL_MIN: Duration = Duration::from_secs(3);

/// Lower bound of the silence threshold when T is short.
const SILENCE_THRESHOLD_MIN: Duration = Duration::from_secs(2);

/// Even a busy host answers a ping within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum pings per check. At 30% loss all eight fail once in 200. That must be rare, because we then stop monitoring
/// the peer and check many others.
const PINGS_PER_CHECK: u8 = 8;
const PING_RETRY_INTERVAL: Duration = Duration::from_millis(125);

/// The limits of `ping_silent_peers`.
const SILENT_PEER_SCAN_INTERVAL_MIN: Duration = Duration::from_secs(10);
const SILENT_PEERS_PER_SCAN_MAX: usize = 64;
const RECENTLY_HEARD_WINDOW: Duration = Duration::from_secs(1);

/// Which peers this host can reach.
#[derive(Clone, Debug)]
pub(crate) struct Reachability {
    rng: SeededRng,
    /// The unresponsive peers, and since when. A check allows `PING_TIMEOUT` for an answer, so the time can be in the
    /// future.
    unanswered_since: BTreeMap<NodeId, Timestamp>,
    /// Checks in progress: the time of the next ping and the number remaining.
    active_ping_checks: BTreeMap<NodeId, (Timestamp, u8)>,
    /// Unreachable peers and when each was last pinged.
    unreachable_peers: BTreeMap<NodeId, Timestamp>,
    /// When each check from `check_outbound_reachability` is decided.
    reply_deadlines: BTreeMap<NodeId, Timestamp>,
    next_ping_at: Option<Timestamp>,
    last_silent_peer_scan_at: Option<Timestamp>,
}

impl Reachability {
    pub fn new(rng: SeededRng) -> Self {
        Self {
            rng,
            unanswered_since: BTreeMap::new(),
            active_ping_checks: BTreeMap::new(),
            unreachable_peers: BTreeMap::new(),
            reply_deadlines: BTreeMap::new(),
            next_ping_at: None,
            last_silent_peer_scan_at: None,
        }
    }

    pub fn is_unreachable(&self, id: NodeId) -> bool {
        self.unreachable_peers.contains_key(&id)
    }

    /// Whether `id` is not answering pings, alive or not.
    pub fn is_unresponsive(&self, id: NodeId) -> bool {
        self.unreachable_peers.contains_key(&id) || self.unanswered_since.contains_key(&id)
    }

    pub fn are_all_peers_reachable(&self) -> bool {
        self.unreachable_peers.is_empty()
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        if self.active_ping_checks.is_empty() && self.reply_deadlines.is_empty() {
            return self.next_ping_at;
        }
        let ping_times = self.active_ping_checks.values().map(|(next_ping, _)| *next_ping);
        ping_times.chain(self.reply_deadlines.values().copied()).chain(self.next_ping_at).min()
    }

    pub fn record_missing_reply(&mut self, id: NodeId, since: Timestamp) {
        self.unanswered_since.entry(id).or_insert(since);
    }

    /// Drops the state of hosts that are no longer in the table.
    pub fn retain_known_peers(&mut self, is_known: impl Fn(NodeId) -> bool) {
        self.unanswered_since.retain(|id, _| is_known(*id));
        self.unreachable_peers.retain(|id, _| is_known(*id));
        self.reply_deadlines.retain(|id, _| is_known(*id));
    }

    /// Records that `id` was alive at `alive_at`. If it was already ignoring our pings then, it is unreachable.
    ///
    /// The node does not call this for a new record if another host had suspected `id` of having crashed.
    pub fn record_peer_alive(&mut self, cx: &GossipContext, id: NodeId, alive_at: Timestamp, out: &mut Effects) {
        if self.unanswered_since.get(&id).is_some_and(|since| alive_at > *since) {
            self.mark_unreachable(cx.now, id, out);
            self.ping_silent_peers(cx, out);
        }
    }

    fn mark_unreachable(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        self.unanswered_since.remove(&id);
        self.reply_deadlines.remove(&id);
        // The last ping is backdated, so that the peer's next datagram triggers an extra ping at once.
        self.unreachable_peers.insert(id, now.before(EXTRA_PING_INTERVAL_MIN));
        self.next_ping_at.get_or_insert(now.after(RECHECK_INTERVAL_MIN));
        out.push(Effect::InvalidateLiveSet);
    }

    /// Checks up to 64 peers that were not just heard, because the fault that hides one peer could hide them too.
    fn ping_silent_peers(&mut self, cx: &GossipContext, out: &mut Effects) {
        let delay = cx.settings.interval.max(SILENT_PEER_SCAN_INTERVAL_MIN);
        if self.last_silent_peer_scan_at.is_some_and(|swept_at| cx.now.since(swept_at) < delay) {
            return;
        }
        self.last_silent_peer_scan_at = Some(cx.now);

        let is_silent = |id: &NodeId| {
            *id != cx.local_id
                && cx.last_heard(*id).is_none_or(|last_heard| cx.now.since(last_heard) > RECENTLY_HEARD_WINDOW)
        };
        let mut silent_peers: Vec<NodeId> = cx.live_set.responsive_ids.iter().copied().filter(is_silent).collect();
        self.rng.shuffle(&mut silent_peers);
        silent_peers.truncate(SILENT_PEERS_PER_SCAN_MAX);

        for id in silent_peers {
            self.start_ping_check(cx.now, id, out);
        }
    }

    /// Handles a report that came through another peer. In a small cluster, hosts send their reports directly, so the
    /// path to `id` is checked if `id` has been silent. A host that was never heard is skipped: it may be fake, and
    /// must stay subject to failure detection.
    pub fn handle_relayed_report(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        let is_direct_mode = cx.live_set.prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS;
        let was_ever_heard = cx.last_heard(id).is_some();
        if is_direct_mode && was_ever_heard && !self.is_unresponsive(id) && cx.is_silent_for(id, SILENCE_THRESHOLD_MIN)
        {
            self.check_outbound_reachability(cx, id, out);
        }
    }

    /// Starts a check with a deadline, for a live peer that may not hear us. The peer is unreachable if it has not
    /// answered after `PING_TIMEOUT`, but has published a record since the first ping.
    pub fn check_outbound_reachability(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        let is_already_tracked = self.is_unreachable(id) || self.reply_deadlines.contains_key(&id);
        if cx.live_set.is_live(id) && id != cx.local_id && !is_already_tracked {
            self.start_ping_check(cx.now, id, out);
            self.reply_deadlines.insert(id, cx.now.after(PING_TIMEOUT));
        }
    }

    /// Starts a check without a deadline. Until `id` answers, any sign of life from more than `PING_TIMEOUT` later
    /// marks it as unreachable.
    pub fn start_ping_check(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        if !self.is_unresponsive(id) {
            self.active_ping_checks.insert(id, (now.after(PING_RETRY_INTERVAL), PINGS_PER_CHECK - 1));
        }
        self.record_missing_reply(id, now.after(PING_TIMEOUT));
        self.ping(id, out);
    }

    /// Handles a datagram from `id`, which need not be a response, and rechecks the path.
    pub fn handle_datagram(&mut self, cx: &GossipContext, id: NodeId, out: &mut Effects) {
        self.record_peer_alive(cx, id, cx.now, out);
        if self.unreachable_peers.get(&id).is_some_and(|pinged_at| cx.now.since(*pinged_at) >= EXTRA_PING_INTERVAL_MIN)
        {
            self.ping_unreachable_peer(cx.now, id, out);
        }
    }

    /// Records a response. Returns whether `id` had been unreachable.
    pub fn record_reply(&mut self, id: NodeId) -> bool {
        self.active_ping_checks.remove(&id);
        self.unanswered_since.remove(&id);
        self.reply_deadlines.remove(&id);
        self.unreachable_peers.remove(&id).is_some()
    }

    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) {
        if self.deadline().is_none() {
            return;
        }
        self.send_due_ping_retries(cx.now, out);

        let overdue_peers: Vec<NodeId> =
            self.reply_deadlines.iter().filter(|(_, deadline)| **deadline <= cx.now).map(|(id, _)| *id).collect();
        for id in overdue_peers {
            let pinged_at = self.reply_deadlines.remove(&id).map(|deadline| deadline.before(PING_TIMEOUT));
            // A peer without a new record may have crashed, which the failure detector decides.
            if cx.roster.get(id).and_then(Host::newest_record_at) > pinged_at {
                self.mark_unreachable(cx.now, id, out);
            }
        }

        if self.next_ping_at.is_none_or(|deadline| deadline > cx.now) {
            return;
        }
        let least_recently_pinged =
            self.unreachable_peers.iter().min_by_key(|(_, pinged_at)| **pinged_at).map(|(id, _)| *id);
        if let Some(id) = least_recently_pinged {
            self.ping_unreachable_peer(cx.now, id, out);
        }

        let delay =
            (cx.settings.interval / RECHECKS_PER_REPORT_INTERVAL).clamp(RECHECK_INTERVAL_MIN, RECHECK_INTERVAL_MAX);
        self.next_ping_at = least_recently_pinged.map(|_| cx.now.after(delay));
    }

    fn send_due_ping_retries(&mut self, now: Timestamp, out: &mut Effects) {
        let mut due_ids = Vec::new();
        for (id, (next_ping, remaining)) in
            self.active_ping_checks.iter_mut().filter(|(_, (next_ping, _))| *next_ping <= now)
        {
            *next_ping = now.after(PING_RETRY_INTERVAL);
            *remaining -= 1;
            due_ids.push(*id);
        }

        self.active_ping_checks.retain(|_, (_, remaining)| *remaining > 0);
        for id in due_ids {
            self.ping(id, out);
        }
    }

    fn ping_unreachable_peer(&mut self, now: Timestamp, id: NodeId, out: &mut Effects) {
        self.unreachable_peers.insert(id, now);
        self.ping(id, out);
    }

    fn ping(&mut self, id: NodeId, out: &mut Effects) {
        let token = self.rng.next_u64() as u32;
        out.push(Effect::Send(Destination::Member(id), Message::Ping { token }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::{Fixture, recipients};

    fn is_ping(message: &Message) -> bool {
        matches!(message, Message::Ping { .. })
    }

    fn reachability() -> Reachability {
        Reachability::new(SeededRng::new(1))
    }

    #[test]
    fn live_peer_that_ignores_pings_is_marked_unreachable() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        let id = fixture.id(2);
        reachability.record_missing_reply(id, fixture.now);
        reachability.record_peer_alive(&fixture.context(), id, fixture.now, &mut out);
        assert!(!reachability.is_unreachable(id), "a record older than the ping is no evidence");
        fixture.advance_millis(5);
        reachability.record_peer_alive(&fixture.context(), id, fixture.now, &mut out);
        assert!(reachability.is_unreachable(id) && out.contains(&Effect::InvalidateLiveSet));
    }

    #[test]
    fn reachability_check_stops_after_reply_or_eight_pings() {
        for (reply_after_pings, pings) in [(1, 1), (3, 3), (usize::MAX, 8)] {
            let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
            reachability.start_ping_check(fixture.now, fixture.id(2), &mut out);
            for _ in 0..999 {
                if out.len() == reply_after_pings {
                    reachability.record_reply(fixture.id(2));
                }
                fixture.advance_millis(1);
                reachability.tick(&fixture.context(), &mut out);
            }
            assert_eq!((recipients(&out, is_ping).len(), reachability.deadline()), (pings, None));
        }
    }

    #[test]
    fn reply_restores_reachability() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        let id = fixture.id(2);
        reachability.record_missing_reply(id, fixture.now);
        fixture.advance_millis(5);
        reachability.record_peer_alive(&fixture.context(), id, fixture.now, &mut out);
        assert!(reachability.record_reply(id));
        assert!(reachability.are_all_peers_reachable() && !reachability.is_unresponsive(id));
    }

    #[test]
    fn silent_peers_are_pinged_when_one_becomes_unreachable() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(6), reachability(), Effects::new());
        reachability.record_missing_reply(fixture.id(2), fixture.now);
        fixture.advance_millis(1_500);
        fixture.simulate_datagram_from_host(3);
        reachability.record_peer_alive(&fixture.context(), fixture.id(2), fixture.now, &mut out);
        let mut pinged_ids = recipients(&out, is_ping);
        pinged_ids.sort_unstable();
        pinged_ids.dedup();
        assert_eq!(pinged_ids, [1, 2, 4, 5].map(|host| fixture.id(host)));
        // A second unreachable peer does not repeat the sweep.
        out.clear();
        fixture.advance_millis(1_010);
        reachability.record_peer_alive(&fixture.context(), fixture.id(4), fixture.now, &mut out);
        assert!(reachability.is_unreachable(fixture.id(4)) && recipients(&out, is_ping).is_empty());
    }

    #[test]
    fn peer_is_unreachable_one_second_after_unanswered_ping() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        let id = fixture.id(1);
        reachability.check_outbound_reachability(&fixture.context(), id, &mut out);
        reachability.check_outbound_reachability(&fixture.context(), id, &mut out);
        assert_eq!(recipients(&out, is_ping), [id], "only one check is started");
        fixture.advance_millis(999);
        fixture.publish_report(1);
        reachability.tick(&fixture.context(), &mut out);
        assert!(!reachability.is_unreachable(id));
        assert_eq!(reachability.deadline(), Some(fixture.now.after(Duration::from_millis(1))));
        fixture.advance_millis(1);
        reachability.tick(&fixture.context(), &mut out);
        assert!(reachability.is_unreachable(id));
    }

    #[test]
    fn possibly_dead_peer_is_not_marked_unreachable() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        let id = fixture.id(1);
        reachability.check_outbound_reachability(&fixture.context(), id, &mut out);
        for _ in 0..50 {
            fixture.advance_millis(100);
            reachability.tick(&fixture.context(), &mut out);
        }
        assert!(!reachability.is_unreachable(id) && reachability.is_unresponsive(id));
        assert_eq!(reachability.deadline(), None);
    }

    #[test]
    fn unknown_and_local_hosts_get_no_reachability_check() {
        let (fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        reachability.check_outbound_reachability(&fixture.context(), NodeId::from_bytes([7; 6]), &mut out);
        reachability.check_outbound_reachability(&fixture.context(), fixture.id(0), &mut out);
        assert_eq!((out, reachability.deadline()), (Effects::new(), None));
    }

    #[test]
    fn receiving_only_relayed_reports_triggers_reachability_check() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        fixture.advance_millis(25_000);
        reachability.handle_relayed_report(&fixture.context(), fixture.id(2), &mut out);
        assert_eq!(out, []);
        fixture.advance_millis(1);
        reachability.handle_relayed_report(&fixture.context(), fixture.id(2), &mut out);
        assert_eq!(recipients(&out, is_ping).len(), 1);
        // With groups, indirect delivery is normal.
        out.clear();
        fixture.live_set.prefix_bits = 3;
        reachability.handle_relayed_report(&fixture.context(), fixture.id(3), &mut out);
        assert_eq!(out, []);
    }

    #[test]
    fn unreachable_peer_is_pinged_periodically_and_when_heard() {
        let (mut fixture, mut reachability, mut out) = (Fixture::new(5), reachability(), Effects::new());
        let id = fixture.id(2);
        reachability.record_missing_reply(id, fixture.now);
        fixture.advance_millis(1);
        reachability.record_peer_alive(&fixture.context(), id, fixture.now, &mut out);
        let mut pings = Vec::new();
        for second in 1..=12 {
            out.clear();
            fixture.advance_millis(1_000);
            reachability.tick(&fixture.context(), &mut out);
            pings.extend(recipients(&out, is_ping).iter().map(|_| second));
        }
        assert_eq!(pings, [1, 6, 11]);
        out.clear();
        fixture.advance_millis(1_000);
        reachability.handle_datagram(&fixture.context(), id, &mut out);
        assert_eq!(recipients(&out, is_ping), [], "it was pinged two seconds ago");
        fixture.advance_millis(1_000);
        reachability.handle_datagram(&fixture.context(), id, &mut out);
        assert_eq!(recipients(&out, is_ping), [id]);
    }
}
