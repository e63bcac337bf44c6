//! Detects crashed hosts, with heartbeats and SWIM-style probes (Das, Gupta and Motivala, DSN 2002). The times below
//! are for the default report interval T of 20 s.
//!
//! Hosts form a ring, ordered by id. Each sends heartbeats to its three successors, its *watchers*, and watches its
//! three predecessors, its *neighbours*. After 2.9 s of silence, a watcher starts a *probe*: it sends twelve pings in
//! about a second, and asks three *helpers* to ping the host too. If that fails, it raises a *suspicion*, which a live
//! host refutes with a newer report.
//!
//! An ordinary heartbeat goes to a watcher that has been sent nothing for 2.4 s. A *rotating* heartbeat goes to the
//! next watcher in turn every 0.8 s, regardless of other traffic. A watcher that misses a rotating one sends a *hello*
//! (a handshake request), through which a host that restarted with an empty table rejoins.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{Age, Destination, Inquiry, Message, NodeId, SeededRng, Timestamp, Verdict};

use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::roster::Host;

/// Watchers per host. If a tenth of all hosts crash, one in 1,000 loses all its watchers.
pub(crate) const WATCHERS_PER_HOST: usize = 3;

/// The heartbeat period is T clamped to this range, which bounds both traffic and detection time.
const HEARTBEAT_PERIOD_MIN: Duration = Duration::from_millis(500);
const HEARTBEAT_PERIOD_MAX: Duration = Duration::from_millis(2_400);

/// In a cluster with relays and T up to this, relayed reports arrive about every second. A restarted host rejoins from
/// those, so heartbeats need not rotate.
const FREQUENT_REPORT_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Allowed lateness of a rotating heartbeat.
const HEARTBEAT_LATENESS_MAX: Duration = Duration::from_millis(250);

/// Allowed silence beyond the heartbeat period before probing starts.
const HEARTBEAT_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// Pings per probe. At 30% loss all twelve round trips fail once in 3,000 probes.
const PINGS_PER_PROBE: u8 = 12;
const PING_INTERVAL: Duration = Duration::from_millis(80);

const INDIRECT_PROBE_PEER_COUNT: usize = 3;

/// Our path to a host may be broken if a helper hears the host after this many of our pings went unanswered.
const UNANSWERED_PINGS_THRESHOLD: u8 = 4;

/// Deadline for a new report after a helper claims that a ring neighbour is alive. The claim alone could be false.
const ALIVE_CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(700);

/// Maximum number of hosts watched only because they send us heartbeats.
const WATCHED_NON_NEIGHBOURS_MAX: usize = 64;

/// A watcher silent for this long, and for over 1.25 T, may be cut off and is pinged instead of sent a heartbeat. The
/// time is long because, in a cluster with relays, a host hears its watchers only by chance.
const SILENT_WATCHER_TIMEOUT: Duration = Duration::from_mins(2);

/// A peer silent for this long is not expected to help, and without helpers a watcher suspects on its own. A
/// disconnected host considers itself isolated before this time, and then suspects no peer.
const INDIRECT_PROBER_SILENCE_MAX: Duration = Duration::from_secs(20);

/// How long a silence timeout stays doubled after a refuted suspicion: this many T, plus as many for each doubling.
/// With T = 20 s, one doubling lasts 400 s.
const BACKOFF_LIFETIME_IN_INTERVALS: u32 = 10;

#[derive(Clone, Copy, Debug)]
pub(crate) enum NeighbourProbe {
    NotNeighbour,
    Probing,
    /// Probing, and the neighbour's heartbeat is overdue here too.
    Overdue,
}

/// Sends heartbeats to our watchers and probes the hosts that we watch.
#[derive(Clone, Debug)]
pub(crate) struct FailureDetector {
    rng: SeededRng,
    watched: Vec<WatchedHost>,
    watchers: Vec<Watcher>,
    next_watcher_index: usize,
    next_round_robin_heartbeat_at: Timestamp,
    /// Hosts that send us heartbeats but are not our ring neighbours, because they reach fewer peers.
    watched_non_neighbours: BTreeSet<NodeId>,
    timeout_backoffs: BTreeMap<NodeId, TimeoutBackoff>,
    /// Cached deadline. Traffic can only postpone it.
    deadline: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    id: NodeId,
    /// When we last sent it anything. Zero for a new watcher, which gets a heartbeat immediately.
    last_sent: Timestamp,
}

#[derive(Clone, Debug)]
struct WatchedHost {
    id: NodeId,
    /// Earliest time from which silence is measured.
    watched_since: Timestamp,
    /// Whether it is a ring neighbour, rather than watched because it sends heartbeats.
    is_neighbour: bool,
    /// Arrival of its last heartbeat. Cleared after a missed one.
    last_heartbeat: Option<Timestamp>,
    probe: Option<Probe>,
}

#[derive(Clone, Debug)]
struct Probe {
    started_at: Timestamp,
    token: u32,
    pings_sent: u8,
    next_ping_at: Timestamp,
    is_port_closed: bool,
    indirect_probers: Vec<NodeId>,
    indirect_probe_failed: bool,
    /// When a helper first reported the host alive.
    reported_alive_at: Option<Timestamp>,
}

/// Exponential backoff of the silence timeout after refuted suspicions.
#[derive(Clone, Copy, Debug)]
struct TimeoutBackoff {
    doublings: u32,
    changed_at: Timestamp,
}

fn heartbeat_period(interval: Duration) -> Duration {
    interval.clamp(HEARTBEAT_PERIOD_MIN, HEARTBEAT_PERIOD_MAX)
}

/// Spacing of rotating heartbeats, such that each of three watchers gets one per longest heartbeat period.
fn round_robin_heartbeat_interval() -> Duration {
    HEARTBEAT_PERIOD_MAX / WATCHERS_PER_HOST as u32
}

/// Whether a host with this interval rotates its heartbeats. It does if T exceeds 0.8 s, or 5 s in a cluster with
/// relays. A cluster has relays if its `prefix_bits` are fewer than in direct mode.
fn uses_round_robin_heartbeats(cx: &GossipContext, interval: Duration) -> bool {
    let receives_frequent_reports =
        cx.live_set.prefix_bits < groups::DIRECT_MODE_PREFIX_BITS && interval <= FREQUENT_REPORT_INTERVAL_MAX;
    heartbeat_period(interval) > round_robin_heartbeat_interval() && !receives_frequent_reports
}

impl Probe {
    fn new(now: Timestamp, rng: &mut SeededRng) -> Self {
        Self {
            started_at: now,
            token: rng.next_u64() as u32,
            pings_sent: 0,
            next_ping_at: now,
            is_port_closed: false,
            indirect_probers: Vec::new(),
            indirect_probe_failed: false,
            reported_alive_at: None,
        }
    }
}

impl WatchedHost {
    fn silent_since(&self, cx: &GossipContext) -> Timestamp {
        cx.last_heard(self.id).map_or(self.watched_since, |last_heard| last_heard.max(self.watched_since))
    }

    fn has_sent_all_pings(&self) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.pings_sent >= PINGS_PER_PROBE)
    }

    /// When the next rotating heartbeat becomes overdue.
    fn heartbeat_overdue_at(&self, cx: &GossipContext) -> Option<Timestamp> {
        let active_watchers = cx.live_set.live_ids.len().saturating_sub(1).clamp(1, WATCHERS_PER_HOST);
        let round_robin_period =
            round_robin_heartbeat_interval() * u32::try_from(active_watchers).unwrap_or(1) + HEARTBEAT_LATENESS_MAX;
        self.last_heartbeat.map(|received_at| received_at.after(round_robin_period))
    }
}

impl FailureDetector {
    pub fn new(rng: SeededRng) -> Self {
        Self {
            rng,
            watched: Vec::new(),
            watchers: Vec::new(),
            next_watcher_index: 0,
            next_round_robin_heartbeat_at: Timestamp::ZERO,
            watched_non_neighbours: BTreeSet::new(),
            timeout_backoffs: BTreeMap::new(),
            deadline: None,
        }
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// Postpones the deadline if traffic since it was set allows that.
    pub fn recompute_deadline_if_not_due(&mut self, cx: &GossipContext) {
        if self.deadline.is_some_and(|deadline| deadline > cx.now) {
            self.update_deadline(cx);
        }
    }

    /// Recomputes watchers and watched hosts from the ring. Each newly watched host is checked for reachability.
    pub fn update_watch_assignments(&mut self, cx: &GossipContext, out: &mut Effects) {
        let sorted_host_ids = &cx.live_set.responsive_ids;
        let index = sorted_host_ids.partition_point(|id| *id < cx.local_id);
        let peer_count =
            sorted_host_ids.len().saturating_sub(usize::from(sorted_host_ids.get(index) == Some(&cx.local_id)));
        let count = peer_count.min(WATCHERS_PER_HOST);
        let successor = |steps: usize| sorted_host_ids[(index + steps) % sorted_host_ids.len()];
        self.watchers = (1..=count).map(successor).map(|id| Watcher { id, last_sent: self.last_sent(id) }).collect();

        let neighbours: Vec<NodeId> = (1..=count).map(|steps| successor(sorted_host_ids.len() - steps)).collect();
        self.watched_non_neighbours.retain(|id| sorted_host_ids.binary_search(id).is_ok() && !neighbours.contains(id));

        // Probe a new neighbour immediately if it replaces a suspect: it may have crashed together with all its
        // watchers.
        let has_suspect_neighbour =
            self.watched.iter().any(|watched| watched.is_neighbour && cx.is_suspect(watched.id));
        let non_neighbours = self.watched_non_neighbours.iter().map(|id| (*id, false));
        let watched = neighbours.into_iter().map(|id| (id, true)).chain(non_neighbours).map(|(id, is_neighbour)| {
            let existing = self.watched.iter().find(|watched| watched.id == id).cloned();
            let existing = existing.unwrap_or_else(|| {
                out.push(Effect::CheckReachability(id));
                let should_probe_immediately =
                    has_suspect_neighbour && is_neighbour && !self.timeout_backoffs.contains_key(&id);
                let probe = should_probe_immediately.then(|| Probe::new(cx.now, &mut self.rng));
                WatchedHost { id, watched_since: cx.now, is_neighbour, last_heartbeat: None, probe }
            });
            WatchedHost { is_neighbour, ..existing }
        });
        self.watched = watched.collect();

        let backoff_retention = cx.live_set.median_interval * BACKOFF_LIFETIME_IN_INTERVALS;
        self.timeout_backoffs
            .retain(|_, backoff| cx.now.since(backoff.changed_at) < backoff_retention * (backoff.doublings + 1));
        self.update_deadline(cx);
    }

    /// Handles a heartbeat, whose sender expects us to watch it.
    pub fn handle_heartbeat(&mut self, cx: &GossipContext, sender: NodeId, out: &mut Effects) {
        self.record_heartbeat(cx, sender);

        let is_reachable = cx.live_set.responsive_ids.binary_search(&sender).is_ok();
        if is_reachable
            && !self.is_watching(sender)
            && self.watched_non_neighbours.len() < WATCHED_NON_NEIGHBOURS_MAX
            && sender != cx.local_id
        {
            self.watched_non_neighbours.insert(sender);
            self.update_watch_assignments(cx, out);
        }
    }

    pub fn watchers(&self) -> impl Iterator<Item = NodeId> {
        self.watchers.iter().map(|watcher| watcher.id)
    }

    pub fn is_watching(&self, id: NodeId) -> bool {
        self.watched.iter().any(|watched| watched.id == id)
    }

    /// Probes a neighbour that another host reports silent.
    pub fn probe_suspected_neighbour(&mut self, cx: &GossipContext, id: NodeId) -> NeighbourProbe {
        let probe = Probe::new(cx.now, &mut self.rng);
        let Some(watched) = self.watched.iter_mut().find(|watched| watched.id == id && watched.is_neighbour) else {
            return NeighbourProbe::NotNeighbour;
        };
        let interval = cx.roster.get(id).map_or(cx.settings.interval, Host::interval);
        let is_overdue = cx.now.since(watched.silent_since(cx)) > heartbeat_period(interval);
        watched.probe.get_or_insert(probe);
        self.deadline = Some(cx.now);
        if is_overdue { NeighbourProbe::Overdue } else { NeighbourProbe::Probing }
    }

    /// Records a heartbeat, or a ping sent in place of one. Its time is kept only if the sender rotates its heartbeats,
    /// because only then is the next one expected at a fixed time.
    pub fn record_heartbeat(&mut self, cx: &GossipContext, sender: NodeId) {
        let received_at = cx
            .roster
            .get(sender)
            .is_some_and(|host| uses_round_robin_heartbeats(cx, host.interval()))
            .then_some(cx.now);
        self.watched
            .iter_mut()
            .filter(|watched| watched.id == sender)
            .for_each(|watched| watched.last_heartbeat = received_at);
    }

    /// Restarts all silence timers after a process stall or clock jump.
    pub fn reset_silence_timers(&mut self, now: Timestamp) {
        for watched in &mut self.watched {
            *watched = WatchedHost { watched_since: now, last_heartbeat: None, probe: None, ..*watched };
        }
    }

    pub fn record_message_sent(&mut self, now: Timestamp, id: NodeId) {
        self.watchers.iter_mut().filter(|watcher| watcher.id == id).for_each(|watcher| watcher.last_sent = now);
    }

    fn last_sent(&self, id: NodeId) -> Timestamp {
        self.watchers.iter().find(|watcher| watcher.id == id).map_or(Timestamp::ZERO, |watcher| watcher.last_sent)
    }

    fn send(&mut self, cx: &GossipContext, id: NodeId, message: Message, out: &mut Effects) {
        self.record_message_sent(cx.now, id);
        out.push(Effect::Send(Destination::Member(id), message));
    }

    fn update_deadline(&mut self, cx: &GossipContext) {
        let period = heartbeat_period(cx.settings.interval);
        let heartbeat_deadlines = self.watchers.iter().map(|watcher| watcher.last_sent.after(period));
        let next_round_robin_heartbeat_at =
            uses_round_robin_heartbeats(cx, cx.settings.interval).then_some(self.next_round_robin_heartbeat_at);
        let probe_deadlines = self.watched.iter().map(|watched| match &watched.probe {
            Some(probe) => probe.next_ping_at,
            None => {
                watched.heartbeat_overdue_at(cx).into_iter().fold(self.probe_start_time(cx, watched), Timestamp::min)
            }
        });

        self.deadline = heartbeat_deadlines.chain(next_round_robin_heartbeat_at).chain(probe_deadlines).min();
    }

    /// When a watched host's silence triggers a probe: after its heartbeat period plus the grace period. Each refuted
    /// suspicion doubles that timeout, up to the host's T or 2.9 s, whichever is longer.
    fn probe_start_time(&self, cx: &GossipContext, watched: &WatchedHost) -> Timestamp {
        let interval = cx.roster.get(watched.id).map_or(cx.settings.interval, Host::interval);
        let base_timeout = heartbeat_period(interval) + HEARTBEAT_GRACE_PERIOD;
        let doublings = self.timeout_backoffs.get(&watched.id).map_or(0, |backoff| backoff.doublings);
        let max_timeout = interval.max(HEARTBEAT_PERIOD_MAX + HEARTBEAT_GRACE_PERIOD);
        watched.silent_since(cx).after((base_timeout * 2u32.saturating_pow(doublings)).min(max_timeout))
    }

    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) {
        if uses_round_robin_heartbeats(cx, cx.settings.interval) && self.next_round_robin_heartbeat_at <= cx.now {
            self.send_round_robin_heartbeat(cx, out);
        }

        for index in 0..self.watchers.len() {
            let Watcher { id, last_sent } = self.watchers[index];
            if last_sent.after(heartbeat_period(cx.settings.interval)) <= cx.now {
                self.send_heartbeat(cx, id, out);
            }
        }

        for index in 0..self.watched.len() {
            self.update_host_probe(cx, index, out);
        }
        self.watched.retain(|watched| watched.is_neighbour || self.watched_non_neighbours.contains(&watched.id));

        self.update_deadline(cx);
    }

    fn send_round_robin_heartbeat(&mut self, cx: &GossipContext, out: &mut Effects) {
        let next_heartbeat_at = self.next_round_robin_heartbeat_at.after(round_robin_heartbeat_interval());
        self.next_round_robin_heartbeat_at =
            if next_heartbeat_at > cx.now { next_heartbeat_at } else { cx.now.after(round_robin_heartbeat_interval()) };

        self.next_watcher_index += 1;
        let watcher_index = self.next_watcher_index.checked_rem(self.watchers.len());
        if let Some(id) = watcher_index.map(|watcher_index| self.watchers[watcher_index].id) {
            self.send_heartbeat(cx, id, out);
        }
    }

    /// Sends a heartbeat, or checks reachability if the watcher has long been silent and may be cut off.
    fn send_heartbeat(&mut self, cx: &GossipContext, watcher: NodeId, out: &mut Effects) {
        if !cx.is_silent_for(watcher, SILENT_WATCHER_TIMEOUT) {
            return self.send(cx, watcher, Message::Heartbeat, out);
        }
        self.record_message_sent(cx.now, watcher);
        out.push(Effect::CheckReachability(watcher));
    }

    /// Starts, advances or ends the probe of the watched host at `index`.
    fn update_host_probe(&mut self, cx: &GossipContext, index: usize, out: &mut Effects) {
        let mut watched = self.watched[index].clone();
        if let Some(started_at) = watched.probe.as_ref().map(|probe| probe.started_at) {
            if watched.silent_since(cx) > started_at {
                watched.probe = None;
                // A non-neighbour that responds but sends no heartbeats has chosen other watchers.
                self.watched_non_neighbours.remove(&watched.id);
            } else if watched.has_sent_all_pings()
                && cx.roster.get(watched.id).and_then(Host::newest_record_at) > Some(started_at)
            {
                // Its records still arrive indirectly, so it is alive but unreachable.
                watched.probe = None;
                watched.watched_since = cx.now;
                out.extend([Effect::PingsUnanswered(watched.id, started_at), Effect::MarkAlive(watched.id)]);
            }
        }

        if watched.probe.is_none() && watched.heartbeat_overdue_at(cx).is_some_and(|end| end <= cx.now) {
            watched.last_heartbeat = None;
            out.extend(cx.roster.socket_of(watched.id).map(Effect::SendHello));
        }

        if watched.probe.is_none() && self.probe_start_time(cx, &watched) <= cx.now {
            watched.probe = Some(Probe::new(cx.now, &mut self.rng));
        }
        if watched.probe.as_ref().is_some_and(|probe| probe.next_ping_at <= cx.now) {
            self.advance_probe(cx, &mut watched, out);
        }

        self.watched[index] = watched;
    }

    /// Sends the next ping, or concludes the probe after the last ping or an ICMP port unreachable error:
    ///
    /// - If a helper claims that the host is alive, a new report must prove it within 0.7 s, or the host is suspected.
    /// - Otherwise the host is suspected if a helper found it silent too, or if no peer can help.
    /// - If no helper has answered, probing continues.
    fn advance_probe(&mut self, cx: &GossipContext, watched: &mut WatchedHost, out: &mut Effects) {
        let id = watched.id;
        let Some(probe) = &mut watched.probe else { return };

        if probe.pings_sent < PINGS_PER_PROBE && !probe.is_port_closed {
            probe.pings_sent += 1;
            probe.next_ping_at = cx.now.after(PING_INTERVAL);
            self.send(cx, id, Message::Ping { token: probe.token }, out);
            match probe.pings_sent {
                3 => {
                    probe.indirect_probers = self.choose_indirect_probers(cx, id);
                    self.request_indirect_probes(cx, id, probe, out);
                }
                // The host may have a new session and be unable to decrypt the pings.
                4 => out.extend(cx.roster.socket_of(id).map(Effect::SendHello)),
                // Retransmit. By the last request the helpers have a verdict and repeat it.
                6 | 10 => self.request_indirect_probes(cx, id, probe, out),
                _ => {}
            }
            return;
        }

        out.push(Effect::PingsUnanswered(id, probe.started_at));
        let is_presumed_unreachable = |other: &NodeId| cx.is_silent_for(*other, INDIRECT_PROBER_SILENCE_MAX);
        let has_no_indirect_probers = cx
            .live_set
            .responsive_ids
            .iter()
            .all(|other| *other == cx.local_id || *other == id || is_presumed_unreachable(other));
        let confirmation_deadline =
            probe.reported_alive_at.map(|reported_alive_at| reported_alive_at.after(ALIVE_CONFIRMATION_TIMEOUT));

        if let Some(until) = confirmation_deadline.filter(|until| *until > cx.now) {
            probe.next_ping_at = until;
        } else if probe.indirect_probe_failed || probe.reported_alive_at.is_some() || has_no_indirect_probers {
            watched.probe = None;
            watched.watched_since = cx.now;
            out.push(Effect::RaiseSuspicion(id));
        } else if probe.pings_sent < PINGS_PER_PROBE {
            // The port is closed, but a helper must confirm the failure.
            if probe.indirect_probers.is_empty() {
                probe.indirect_probers = self.choose_indirect_probers(cx, id);
            }
            probe.pings_sent += 1;
            probe.next_ping_at = cx.now.after(PING_INTERVAL);
            self.request_indirect_probes(cx, id, probe, out);
        } else {
            // No helper responded, so retry with others.
            watched.probe = Some(Probe::new(cx.now, &mut self.rng));
        }
    }

    fn choose_indirect_probers(&mut self, cx: &GossipContext, suspect: NodeId) -> Vec<NodeId> {
        let mut indirect_probers = Vec::with_capacity(INDIRECT_PROBE_PEER_COUNT);
        for _ in 0..4 * INDIRECT_PROBE_PEER_COUNT {
            match self.rng.choose(&cx.live_set.responsive_ids) {
                Some(id) if *id != cx.local_id && *id != suspect && !indirect_probers.contains(id) => {
                    indirect_probers.push(*id)
                }
                Some(_) | None => {}
            }
            if indirect_probers.len() == INDIRECT_PROBE_PEER_COUNT {
                break;
            }
        }
        indirect_probers
    }

    fn request_indirect_probes(&mut self, cx: &GossipContext, suspect: NodeId, probe: &Probe, out: &mut Effects) {
        // Only contact since the first ping is evidence. Otherwise two watchers that received the host's last datagram
        // together would reassure each other indefinitely.
        let silence = Age::between(cx.now, probe.started_at);
        for helper in &probe.indirect_probers {
            let probe_request = Inquiry { token: probe.token, suspect, silence };
            self.send(cx, *helper, Message::Inquire(probe_request), out);
        }
    }

    /// Doubles the silence timeout for `id` after it refuted our suspicion.
    pub fn handle_refutation(&mut self, now: Timestamp, id: NodeId) {
        let backoff = self.timeout_backoffs.entry(id).or_insert(TimeoutBackoff { doublings: 0, changed_at: now });
        backoff.doublings = (backoff.doublings + 1).min(16);
        backoff.changed_at = now;
    }

    pub fn handle_port_unreachable(&mut self, now: Timestamp, id: NodeId) {
        let probe = Probe::new(now, &mut self.rng);
        if let Some(watched) = self.watched.iter_mut().find(|watched| watched.id == id) {
            watched.probe.get_or_insert(probe).is_port_closed = true;
            self.deadline = Some(now);
        }
    }

    /// Handles a helper's verdict.
    pub fn handle_indirect_probe_result(
        &mut self,
        now: Timestamp,
        sender: NodeId,
        token: u32,
        probe_result: Verdict,
        out: &mut Effects,
    ) {
        for watched in &mut self.watched {
            let Some(probe) = &mut watched.probe else { continue };
            if probe.token != token || !probe.indirect_probers.contains(&sender) {
                continue;
            }

            match probe_result {
                // For a ring neighbour, the helper's word is not enough: `advance_probe` waits for a new report as
                // proof. For any other watched host, it ends the probe.
                Verdict::Alive if watched.is_neighbour => {
                    probe.reported_alive_at.get_or_insert(now);
                }
                Verdict::Alive => {
                    if probe.pings_sent >= UNANSWERED_PINGS_THRESHOLD {
                        out.push(Effect::PingsUnanswered(watched.id, probe.started_at));
                    }
                    watched.probe = None;
                    watched.watched_since = now;
                }
                Verdict::Silent => probe.indirect_probe_failed = true,
            }
        }
    }
}

#[cfg(test)]
mod tests;
