//! Heartbeat failure detector with SWIM-style probes (Das, Gupta and Motivala, DSN 2002).
//!
//! A host's three ring successors watch it. A watcher pings a silent host, asks helpers to ping it too, and only then
//! raises a suspicion.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{Age, Destination, Dice, Inquiry, Message, NodeId, Timestamp, Verdict};

use crate::cluster::gossip::Omission;
use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::roster::Host;

/// Watchers per host. If a tenth of all hosts crash, one in 1,000 loses all its watchers.
pub(crate) const WATCHERS: usize = 3;

/// The alternative in the ablation benchmark.
const MANY_WATCHERS: usize = 5;

/// The heartbeat period is T clamped to this range, which bounds both traffic and detection time.
const HEARTBEAT_MIN: Duration = Duration::from_millis(500);
const HEARTBEAT_MAX: Duration = Duration::from_millis(2_400);

/// With groups and T up to this, bundles arrive about every second. A restarted host rejoins from those, so heartbeats
/// need not rotate.
const OFTEN_TOLD: Duration = Duration::from_secs(5);

/// Allowed lateness of a rotating heartbeat.
const TURN_GRACE: Duration = Duration::from_millis(250);

/// Allowed silence beyond the heartbeat period before probing starts.
const GRACE: Duration = Duration::from_millis(500);

/// Pings per probe. At 30% loss all twelve round trips fail once in 3,000 probes.
const PINGS: u8 = 12;
const PING_PAUSE: Duration = Duration::from_millis(80);

/// Helpers per indirect probe.
const HELPERS: usize = 3;

/// A host may be unreachable if a helper hears it while this many of our pings go unanswered.
const UNANSWERED_MIN: u8 = 4;

/// Deadline for a new report after a helper claims that a ring neighbour is alive. The claim alone could be false.
const SHOWN_WITHIN: Duration = Duration::from_millis(700);

/// Maximum number of hosts watched only because they send us heartbeats.
const ASKED_TO_MAX: usize = 64;

/// A watcher silent for this long, and for over 1.25 T, may be cut off and is pinged instead of sent a heartbeat. The
/// time is long because with groups, neighbours are heard only by chance.
const UNHEARD_MIN: Duration = Duration::from_secs(120);

/// A peer silent for this long is not expected to help. This exceeds the isolation timeout, so a disconnected host
/// suspects no peer.
const OUT_OF_REACH: Duration = Duration::from_secs(20);

/// An extended timeout is kept for this many intervals, and as many again per doubling.
const PATIENCE_INTERVALS: u32 = 10;

/// Sends heartbeats to our watchers and probes the hosts that we watch.
#[derive(Clone, Debug)]
pub(crate) struct FailureDetector {
    dice: Dice,
    watched: Vec<Watched>,
    watchers: Vec<Watcher>,
    /// Position in the heartbeat rotation.
    turn: usize,
    turn_due: Timestamp,
    /// Hosts that send us heartbeats but are not our ring neighbours, because they reach fewer peers.
    asked_to: BTreeSet<NodeId>,
    patience: BTreeMap<NodeId, Backoff>,
    /// Cached deadline. Traffic can only postpone it.
    due: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    id: NodeId,
    /// When we last sent it anything. Zero for a new watcher, which gets a heartbeat immediately.
    told: Timestamp,
}

#[derive(Clone, Debug)]
struct Watched {
    id: NodeId,
    /// Earliest time from which silence is measured.
    since: Timestamp,
    /// Whether it is a ring neighbour, rather than watched because it sends heartbeats.
    neighbour: bool,
    /// Arrival of its last heartbeat. Cleared after a missed one.
    heartbeat: Option<Timestamp>,
    probe: Option<Probe>,
}

/// A probe in progress.
#[derive(Clone, Debug)]
struct Probe {
    started: Timestamp,
    token: u32,
    sent: u8,
    next: Timestamp,
    refused: bool,
    helpers: Vec<NodeId>,
    denied: bool,
    /// When a helper first reported the host alive.
    vouched: Option<Timestamp>,
}

/// Exponential backoff of the silence timeout after refuted suspicions.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    doublings: u32,
    changed: Timestamp,
}

/// The heartbeat period of a host with this interval.
fn heartbeat(interval: Duration) -> Duration {
    interval.clamp(HEARTBEAT_MIN, HEARTBEAT_MAX)
}

fn watchers(cx: &Context) -> usize {
    if cx.settings.is_without(Omission::FewWatchers) { MANY_WATCHERS } else { WATCHERS }
}

/// Spacing of rotating heartbeats. One watcher expects a heartbeat every 0.8 s regardless of other traffic, so a host
/// that restarts with an empty table is soon missed and sent a hello.
fn turn(cx: &Context) -> Duration {
    HEARTBEAT_MAX / watchers(cx) as u32
}

/// Whether a host with this interval rotates its heartbeats.
fn takes_turns(cx: &Context, interval: Duration) -> bool {
    let is_told_often = cx.live_set.bits < groups::DIRECT && interval <= OFTEN_TOLD;
    heartbeat(interval) > turn(cx) && !is_told_often
}

impl Probe {
    fn new(now: Timestamp, dice: &mut Dice) -> Self {
        let (token, helpers) = (dice.number() as u32, Vec::new());
        Self { started: now, token, sent: 0, next: now, refused: false, helpers, denied: false, vouched: None }
    }
}

impl Watched {
    /// Start of the current silence.
    fn heard(&self, cx: &Context) -> Timestamp {
        cx.heard(self.id).map_or(self.since, |heard| heard.max(self.since))
    }

    /// Whether the probe has sent all its pings.
    fn is_pinged_out(&self) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.sent >= PINGS)
    }

    /// When the next rotating heartbeat becomes overdue.
    fn turn_ends(&self, cx: &Context) -> Option<Timestamp> {
        let watchers = cx.live_set.living.len().saturating_sub(1).clamp(1, watchers(cx));
        let turns = turn(cx) * u32::try_from(watchers).unwrap_or(1) + TURN_GRACE;
        self.heartbeat.map(|came| came.after(turns))
    }
}

impl FailureDetector {
    pub fn new(dice: Dice) -> Self {
        Self {
            dice,
            watched: Vec::new(),
            watchers: Vec::new(),
            turn: 0,
            turn_due: Timestamp::ZERO,
            asked_to: BTreeSet::new(),
            patience: BTreeMap::new(),
            due: None,
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Moves the deadline back if traffic has made it unnecessary.
    pub fn postpone(&mut self, cx: &Context) {
        if self.due.is_some_and(|due| due > cx.now) {
            self.update_deadline(cx);
        }
    }

    /// Recomputes watchers and watched hosts from the ring. Each newly watched host is checked for reachability.
    pub fn follow_ring(&mut self, cx: &Context, out: &mut Effects) {
        if cx.settings.is_without(Omission::Watching) {
            return;
        }
        let ring = &cx.live_set.ring;
        let place = ring.partition_point(|id| *id < cx.me);
        let others = ring.len().saturating_sub(usize::from(ring.get(place) == Some(&cx.me)));
        let count = others.min(watchers(cx));
        let after = |steps: usize| ring[(place + steps) % ring.len()];
        self.watchers = (1..=count).map(after).map(|id| Watcher { id, told: self.told(id) }).collect();
        let neighbours: Vec<NodeId> = (1..=count).map(|steps| after(ring.len() - steps)).collect();
        self.asked_to.retain(|id| ring.binary_search(id).is_ok() && !neighbours.contains(id));
        // The host that replaces a suspect may have crashed together with all its watchers.
        let has_lost_one = self.watched.iter().any(|watched| watched.neighbour && cx.is_suspect(watched.id));
        let others = self.asked_to.iter().map(|id| (*id, false));
        let watched = neighbours.into_iter().map(|id| (id, true)).chain(others).map(|(id, neighbour)| {
            let known = self.watched.iter().find(|watched| watched.id == id).cloned();
            let known = known.unwrap_or_else(|| {
                out.push(Effect::CheckReachability(id));
                let is_orphan = has_lost_one && neighbour && !self.patience.contains_key(&id);
                let probe = is_orphan.then(|| Probe::new(cx.now, &mut self.dice));
                Watched { id, since: cx.now, neighbour, heartbeat: None, probe }
            });
            Watched { neighbour, ..known }
        });
        self.watched = watched.collect();
        let removal = cx.live_set.median * PATIENCE_INTERVALS;
        self.patience.retain(|_, patience| cx.now.since(patience.changed) < removal * (patience.doublings + 1));
        self.update_deadline(cx);
    }

    /// Handles a heartbeat, whose sender expects us to watch it.
    pub fn heartbeat_came(&mut self, cx: &Context, from: NodeId, out: &mut Effects) {
        self.note_heartbeat(cx, from);
        let is_in_reach = cx.live_set.ring.binary_search(&from).is_ok();
        if is_in_reach && !self.watches(from) && self.asked_to.len() < ASKED_TO_MAX && from != cx.me {
            self.asked_to.insert(from);
            self.follow_ring(cx, out);
        }
    }

    /// The peers that watch the local host.
    pub fn watchers(&self) -> impl Iterator<Item = NodeId> {
        self.watchers.iter().map(|watcher| watcher.id)
    }

    pub fn watches(&self, id: NodeId) -> bool {
        self.watched.iter().any(|watched| watched.id == id)
    }

    /// Probes a neighbour that another host reports silent. Returns whether its heartbeat is overdue here too, or
    /// `None` if `id` is not a neighbour.
    pub fn hear_of_silence(&mut self, cx: &Context, id: NodeId) -> Option<bool> {
        let probe = Probe::new(cx.now, &mut self.dice);
        let watched = self.watched.iter_mut().find(|watched| watched.id == id && watched.neighbour)?;
        let interval = cx.roster.get(id).map_or(cx.settings.interval, Host::interval);
        let is_missed = cx.now.since(watched.heard(cx)) > heartbeat(interval);
        watched.probe.get_or_insert(probe);
        self.due = Some(cx.now);
        Some(is_missed)
    }

    /// Records a heartbeat, or a ping sent in place of one.
    pub fn note_heartbeat(&mut self, cx: &Context, from: NodeId) {
        let came = cx.roster.get(from).is_some_and(|host| takes_turns(cx, host.interval())).then_some(cx.now);
        self.watched.iter_mut().filter(|watched| watched.id == from).for_each(|watched| watched.heartbeat = came);
    }

    /// Restarts all silence timers after a process stall or clock jump.
    pub fn forget_silences(&mut self, now: Timestamp) {
        for watched in &mut self.watched {
            *watched = Watched { since: now, heartbeat: None, probe: None, ..*watched };
        }
    }

    /// Records that a message was sent to `id`.
    pub fn note_told(&mut self, now: Timestamp, id: NodeId) {
        self.watchers.iter_mut().filter(|watcher| watcher.id == id).for_each(|watcher| watcher.told = now);
    }

    fn told(&self, id: NodeId) -> Timestamp {
        self.watchers.iter().find(|watcher| watcher.id == id).map_or(Timestamp::ZERO, |watcher| watcher.told)
    }

    fn tell(&mut self, cx: &Context, id: NodeId, message: Message, out: &mut Effects) {
        self.note_told(cx.now, id);
        out.push(Effect::Send(Destination::Member(id), message));
    }

    fn update_deadline(&mut self, cx: &Context) {
        let pause = heartbeat(cx.settings.interval);
        let heartbeats = self.watchers.iter().map(|watcher| watcher.told.after(pause));
        let turn = takes_turns(cx, cx.settings.interval).then_some(self.turn_due);
        let probes = self.watched.iter().map(|watched| match &watched.probe {
            Some(probe) => probe.next,
            None => watched.turn_ends(cx).into_iter().fold(self.patience_ends(cx, watched), Timestamp::min),
        });
        self.due = heartbeats.chain(turn).chain(probes).min();
    }

    /// When a watched host's silence triggers a probe.
    fn patience_ends(&self, cx: &Context, watched: &Watched) -> Timestamp {
        let interval = cx.roster.get(watched.id).map_or(cx.settings.interval, Host::interval);
        let silence = heartbeat(interval) + GRACE;
        let doublings = self.patience.get(&watched.id).map_or(0, |patience| patience.doublings);
        let most = interval.max(HEARTBEAT_MAX + GRACE);
        watched.heard(cx).after((silence * 2u32.saturating_pow(doublings)).min(most))
    }

    pub fn tick(&mut self, cx: &Context, out: &mut Effects) {
        if takes_turns(cx, cx.settings.interval) && self.turn_due <= cx.now {
            let next = self.turn_due.after(turn(cx));
            self.turn_due = if next > cx.now { next } else { cx.now.after(turn(cx)) };
            self.turn += 1;
            let turn = self.turn.checked_rem(self.watchers.len());
            if let Some(id) = turn.map(|turn| self.watchers[turn].id) {
                self.send_heartbeat(cx, id, out);
            }
        }
        for place in 0..self.watchers.len() {
            let Watcher { id, told } = self.watchers[place];
            if told.after(heartbeat(cx.settings.interval)) <= cx.now {
                self.send_heartbeat(cx, id, out);
            }
        }
        for place in 0..self.watched.len() {
            self.check_host(cx, place, out);
        }
        self.watched.retain(|watched| watched.neighbour || self.asked_to.contains(&watched.id));
        self.update_deadline(cx);
    }

    /// Sends a heartbeat, or checks reachability if the watcher has long been silent and may be cut off.
    fn send_heartbeat(&mut self, cx: &Context, watcher: NodeId, out: &mut Effects) {
        if !cx.was_not_heard_for(watcher, UNHEARD_MIN) {
            return self.tell(cx, watcher, Message::Heartbeat, out);
        }
        self.note_told(cx.now, watcher);
        out.push(Effect::CheckReachability(watcher));
    }

    /// Starts, advances or ends the probe of the watched host at index `place`.
    fn check_host(&mut self, cx: &Context, place: usize, out: &mut Effects) {
        let mut watched = self.watched[place].clone();
        if let Some(started) = watched.probe.as_ref().map(|probe| probe.started) {
            if watched.heard(cx) > started {
                watched.probe = None;
                // A non-neighbour that responds but sends no heartbeats has chosen other watchers.
                self.asked_to.remove(&watched.id);
            } else if watched.is_pinged_out() && cx.roster.get(watched.id).and_then(Host::newest) > Some(started) {
                // Its records still arrive indirectly, so it is alive but unreachable.
                watched.probe = None;
                watched.since = cx.now;
                out.extend([Effect::Unanswered(watched.id, started), Effect::Alive(watched.id)]);
            }
        }
        if watched.probe.is_none() && watched.turn_ends(cx).is_some_and(|end| end <= cx.now) {
            watched.heartbeat = None;
            out.extend(cx.roster.socket_of(watched.id).map(Effect::Hello));
        }
        if watched.probe.is_none() && self.patience_ends(cx, &watched) <= cx.now {
            watched.probe = Some(Probe::new(cx.now, &mut self.dice));
        }
        if watched.probe.as_ref().is_some_and(|probe| probe.next <= cx.now) {
            self.advance_probe(cx, &mut watched, out);
        }
        self.watched[place] = watched;
    }

    /// Sends the next ping or concludes the probe.
    fn advance_probe(&mut self, cx: &Context, watched: &mut Watched, out: &mut Effects) {
        let id = watched.id;
        let Some(probe) = &mut watched.probe else { return };
        if probe.sent < PINGS && !probe.refused {
            probe.sent += 1;
            probe.next = cx.now.after(PING_PAUSE);
            self.tell(cx, id, Message::Ping { token: probe.token }, out);
            match probe.sent {
                3 => {
                    probe.helpers = self.helpers(cx, id);
                    self.inquire(cx, id, probe, out);
                }
                // The host may have a new session and be unable to decrypt the pings.
                4 => out.extend(cx.roster.socket_of(id).map(Effect::Hello)),
                // Retransmit. By the last request the helpers have a verdict and repeat it.
                6 | 10 => self.inquire(cx, id, probe, out),
                _ => {}
            }
            return;
        }
        out.push(Effect::Unanswered(id, probe.started));
        let is_out = |other: &NodeId| cx.was_not_heard_for(*other, OUT_OF_REACH);
        let alone = cx.live_set.ring.iter().all(|other| *other == cx.me || *other == id || is_out(other));
        let shown_until = probe.vouched.map(|vouched| vouched.after(SHOWN_WITHIN));
        if let Some(until) = shown_until.filter(|until| *until > cx.now) {
            probe.next = until;
        } else if probe.denied || probe.vouched.is_some() || alone {
            watched.probe = None;
            watched.since = cx.now;
            out.push(Effect::Suspect(id));
        } else if probe.sent < PINGS {
            // The port is closed, but a helper must confirm the failure.
            if probe.helpers.is_empty() {
                probe.helpers = self.helpers(cx, id);
            }
            probe.sent += 1;
            probe.next = cx.now.after(PING_PAUSE);
            self.inquire(cx, id, probe, out);
        } else {
            // No helper responded, so retry with others.
            watched.probe = Some(Probe::new(cx.now, &mut self.dice));
        }
    }

    fn helpers(&mut self, cx: &Context, suspect: NodeId) -> Vec<NodeId> {
        let mut helpers = Vec::with_capacity(HELPERS);
        for _ in 0..4 * HELPERS {
            match self.dice.pick(&cx.live_set.ring) {
                Some(id) if *id != cx.me && *id != suspect && !helpers.contains(id) => helpers.push(*id),
                Some(_) | None => {}
            }
            if helpers.len() == HELPERS {
                break;
            }
        }
        helpers
    }

    fn inquire(&mut self, cx: &Context, suspect: NodeId, probe: &Probe, out: &mut Effects) {
        // Only contact since the first ping is evidence. Otherwise two watchers that received the host's last datagram
        // together would reassure each other indefinitely.
        let silence = Age::at(cx.now, probe.started);
        for helper in &probe.helpers {
            let inquiry = Inquiry { token: probe.token, suspect, silence };
            self.tell(cx, *helper, Message::Inquire(inquiry), out);
        }
    }

    /// Doubles the silence timeout for `id` after it refuted our suspicion.
    pub fn was_refuted(&mut self, now: Timestamp, id: NodeId) {
        let patience = self.patience.entry(id).or_insert(Backoff { doublings: 0, changed: now });
        patience.doublings = (patience.doublings + 1).min(16);
        patience.changed = now;
    }

    /// Handles an ICMP port unreachable error.
    pub fn is_refused(&mut self, now: Timestamp, id: NodeId) {
        let probe = Probe::new(now, &mut self.dice);
        if let Some(watched) = self.watched.iter_mut().find(|watched| watched.id == id) {
            watched.probe.get_or_insert(probe).refused = true;
            self.due = Some(now);
        }
    }

    /// Handles a helper's verdict.
    pub fn take_verdict(&mut self, now: Timestamp, from: NodeId, token: u32, verdict: Verdict, out: &mut Effects) {
        for watched in &mut self.watched {
            let Some(probe) = &mut watched.probe else { continue };
            if probe.token != token || !probe.helpers.contains(&from) {
                continue;
            }
            match verdict {
                Verdict::Alive if watched.neighbour => {
                    probe.vouched.get_or_insert(now);
                }
                Verdict::Alive => {
                    if probe.sent >= UNANSWERED_MIN {
                        out.push(Effect::Unanswered(watched.id, probe.started));
                    }
                    watched.probe = None;
                    watched.since = now;
                }
                Verdict::Silent => probe.denied = true,
            }
        }
    }
}

#[cfg(test)]
mod tests;
