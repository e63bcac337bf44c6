//! Rule 5: watch. Three hosts watch each host; a silent one is pinged, third hosts are asked to ping it too (the indirect
//! probe of SWIM, Das, Gupta and Motivala 2002), and only then a suspicion goes out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::{Age, Destination, Dice, Inquiry, Message, NodeId, Timestamp, Verdict};

use crate::gossip::Omission;
use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::state::groups;
use crate::gossip::state::roster::Host;

/// How many hosts watch each host: the chance that a crash takes all of a host's watchers with it, where a
/// tenth of all crash at once, is 1 in 1,000.
pub(crate) const WATCHERS: usize = 3;

/// What a bench compares that with.
const MANY_WATCHERS: usize = 5;

/// A heartbeat's pause H follows T within these bounds: not a flood for short T, a crash seen in time for
/// long T.
const HEARTBEAT_MIN: Duration = Duration::from_millis(500);
const HEARTBEAT_MAX: Duration = Duration::from_millis(2_400);

/// In groups with a T up to this, relays tell a host something every second or so; what its new life cannot open is enough.
const OFTEN_TOLD: Duration = Duration::from_secs(5);

/// Beyond its turn a heartbeat may be this late.
const TURN_GRACE: Duration = Duration::from_millis(250);

/// Silence beyond H before the first ping: a heartbeat may be this late.
const GRACE: Duration = Duration::from_millis(500);

/// Pings in a row and their distance: at 30 % loss twelve answers are all lost once in 3,000 times.
const PINGS: u8 = 12;
const PING_PAUSE: Duration = Duration::from_millis(80);

/// Third hosts that are asked.
const HELPERS: usize = 3;

/// So many pings without an answer, and a third host that has one, make a host that may be out of reach.
const UNANSWERED_MIN: u8 = 4;

/// A neighbour on the ring answers questions, so a third host that hears it can have it show that it lives, within this. Who
/// only says so may be lying.
const SHOWN_WITHIN: Duration = Duration::from_millis(700);

/// Hosts that take this one for a watcher though it is none of theirs by the ring as it is known here.
const ASKED_TO_MAX: usize = 64;

/// A watcher that was not heard for so long, and a little more than T, was perhaps cut off, and is pinged in place of the
/// next heartbeat. In groups neighbours are heard by chance only, so this is rare: among few hosts it is known sooner.
const UNHEARD_MIN: Duration = Duration::from_secs(120);

/// Whoever was not heard for this long is no third host. Longer than it takes a host that is cut off to know it: that one
/// suspects nobody.
const OUT_OF_REACH: Duration = Duration::from_secs(20);

/// After this many intervals a watcher's patience halves.
const PATIENCE_INTERVALS: u32 = 10;

/// Watchers and the watched, and the probes of these.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    dice: Dice,
    watched: Vec<Watched>,
    watchers: Vec<Watcher>,
    /// Whose turn it was last, and when the next one has its turn.
    turn: usize,
    turn_due: Timestamp,
    /// Who takes this host for a watcher, as its heartbeats say, and is no neighbour here: it reaches fewer hosts.
    asked_to: BTreeSet<NodeId>,
    patience: BTreeMap<NodeId, Patience>,
    /// When to look next, at the earliest. What is heard and told meanwhile only puts it off, so it is not
    /// reckoned at every step.
    due: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    id: NodeId,
    /// When something was last sent to it; a new one hears of this host at once.
    told: Timestamp,
}

#[derive(Clone, Debug)]
struct Watched {
    id: NodeId,
    /// Silence counts from here at the earliest.
    since: Timestamp,
    /// It is a neighbour on the ring; else it is watched for its heartbeats.
    neighbour: bool,
    /// When its last heartbeat came; none after one that was missed.
    heartbeat: Option<Timestamp>,
    probe: Option<Probe>,
}

/// The pings of a watcher.
#[derive(Clone, Debug)]
struct Probe {
    started: Timestamp,
    token: u32,
    sent: u8,
    next: Timestamp,
    refused: bool,
    helpers: Vec<NodeId>,
    denied: bool,
    /// When the first third host said that it hears it.
    vouched: Option<Timestamp>,
}

/// Doublings of the silence that a watcher bears, after suspicions that were refuted.
#[derive(Clone, Copy, Debug)]
struct Patience {
    doublings: u32,
    changed: Timestamp,
}

/// The pause between two heartbeats of a host with this interval.
fn heartbeat(interval: Duration) -> Duration {
    interval.clamp(HEARTBEAT_MIN, HEARTBEAT_MAX)
}

fn watchers(see: &Scene) -> usize {
    if see.settings.is_without(Omission::FewWatchers) { MANY_WATCHERS } else { WATCHERS }
}

/// The watchers of a host hear of it in turn, one of them each 0.8 s, whatever else it told them: so there is always one
/// that soon misses the heartbeat of a host which was started again and whose new life knows nobody. That one says hello.
fn turn(see: &Scene) -> Duration {
    HEARTBEAT_MAX / watchers(see) as u32
}

/// Whether the watchers of a host with this interval hear of it in turn.
fn takes_turns(see: &Scene, interval: Duration) -> bool {
    let is_told_often = see.census.bits < groups::DIRECT && interval <= OFTEN_TOLD;
    heartbeat(interval) > turn(see) && !is_told_often
}

impl Probe {
    fn new(now: Timestamp, dice: &mut Dice) -> Self {
        let (token, helpers) = (dice.number() as u32, Vec::new());
        Self { started: now, token, sent: 0, next: now, refused: false, helpers, denied: false, vouched: None }
    }
}

impl Watched {
    /// When it was last heard, or when its silence began to count.
    fn heard(&self, see: &Scene) -> Timestamp {
        see.heard(self.id).map_or(self.since, |heard| heard.max(self.since))
    }

    /// It was pinged as often as it is before anything is believed of it.
    fn is_pinged_out(&self) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.sent >= PINGS)
    }

    /// When the heartbeat is missed that its turn should have brought.
    fn turn_ends(&self, see: &Scene) -> Option<Timestamp> {
        let watchers = see.census.living.len().saturating_sub(1).clamp(1, watchers(see));
        let turns = turn(see) * u32::try_from(watchers).unwrap_or(1) + TURN_GRACE;
        self.heartbeat.map(|came| came.after(turns))
    }
}

impl Watch {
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

    /// Whom this host watches, and who watches it: neighbours on the ring of ids. Only a host that answers can be watched,
    /// so whoever is new is asked.
    pub fn follow_ring(&mut self, see: &Scene, out: &mut Effects) {
        if see.settings.is_without(Omission::Watching) {
            return;
        }
        let ring = &see.census.ring;
        let place = ring.partition_point(|id| *id < see.me);
        let others = ring.len().saturating_sub(usize::from(ring.get(place) == Some(&see.me)));
        let count = others.min(watchers(see));
        let after = |steps: usize| ring[(place + steps) % ring.len()];
        self.watchers = (1..=count).map(after).map(|id| Watcher { id, told: self.told(id) }).collect();
        let neighbours: Vec<NodeId> = (1..=count).map(|steps| after(ring.len() - steps)).collect();
        self.asked_to.retain(|id| ring.binary_search(id).is_ok() && !neighbours.contains(id));
        // Who takes the place of a suspect was watched by it, and may have crashed with it and its other watchers.
        let has_lost_one = self.watched.iter().any(|watched| watched.neighbour && see.is_suspect(watched.id));
        let others = self.asked_to.iter().map(|id| (*id, false));
        let watched = neighbours.into_iter().map(|id| (id, true)).chain(others).map(|(id, neighbour)| {
            let known = self.watched.iter().find(|watched| watched.id == id).cloned();
            let known = known.unwrap_or_else(|| {
                out.push(Effect::Question(id));
                let is_orphan = has_lost_one && neighbour && !self.patience.contains_key(&id);
                let probe = is_orphan.then(|| Probe::new(see.now, &mut self.dice));
                Watched { id, since: see.now, neighbour, heartbeat: None, probe }
            });
            Watched { neighbour, ..known }
        });
        self.watched = watched.collect();
        let removal = see.census.median * PATIENCE_INTERVALS;
        self.patience.retain(|_, patience| see.now.since(patience.changed) < removal * (patience.doublings + 1));
        self.reckon_due(see);
    }

    /// A heartbeat came: its sender takes this host for a watcher.
    pub fn heartbeat_came(&mut self, see: &Scene, from: NodeId, out: &mut Effects) {
        self.note_heartbeat(see, from);
        let is_in_reach = see.census.ring.binary_search(&from).is_ok();
        if is_in_reach && !self.watches(from) && self.asked_to.len() < ASKED_TO_MAX && from != see.me {
            self.asked_to.insert(from);
            self.follow_ring(see, out);
        }
    }

    /// Who watches this host.
    pub fn watchers(&self) -> impl Iterator<Item = NodeId> {
        self.watchers.iter().map(|watcher| watcher.id)
    }

    pub fn watches(&self, id: NodeId) -> bool {
        self.watched.iter().any(|watched| watched.id == id)
    }

    /// Somebody else hears nothing of `id`: where it is a neighbour, it is asked now. Whether this host misses it too; `None`: it is
    /// no neighbour.
    pub fn hear_of_silence(&mut self, see: &Scene, id: NodeId) -> Option<bool> {
        let probe = Probe::new(see.now, &mut self.dice);
        let watched = self.watched.iter_mut().find(|watched| watched.id == id && watched.neighbour)?;
        let interval = see.roster.get(id).map_or(see.settings.interval, Host::interval);
        let is_missed = see.now.since(watched.heard(see)) > heartbeat(interval);
        watched.probe.get_or_insert(probe);
        self.due = Some(see.now);
        Some(is_missed)
    }

    /// A heartbeat, or the ping that one of them is at times.
    pub fn note_heartbeat(&mut self, see: &Scene, from: NodeId) {
        let came = see.roster.get(from).is_some_and(|host| takes_turns(see, host.interval())).then_some(see.now);
        self.watched.iter_mut().filter(|watched| watched.id == from).for_each(|watched| watched.heartbeat = came);
    }

    /// All silences start anew: this host was stopped for a while, or its clock jumped.
    pub fn forget_silences(&mut self, now: Timestamp) {
        for watched in &mut self.watched {
            *watched = Watched { since: now, heartbeat: None, probe: None, ..*watched };
        }
    }

    /// Something was sent to `id`.
    pub fn note_told(&mut self, now: Timestamp, id: NodeId) {
        self.watchers.iter_mut().filter(|watcher| watcher.id == id).for_each(|watcher| watcher.told = now);
    }

    fn told(&self, id: NodeId) -> Timestamp {
        self.watchers.iter().find(|watcher| watcher.id == id).map_or(Timestamp::ZERO, |watcher| watcher.told)
    }

    fn tell(&mut self, see: &Scene, id: NodeId, message: Message, out: &mut Effects) {
        self.note_told(see.now, id);
        out.push(Effect::Send(Destination::Member(id), message));
    }

    fn reckon_due(&mut self, see: &Scene) {
        let pause = heartbeat(see.settings.interval);
        let heartbeats = self.watchers.iter().map(|watcher| watcher.told.after(pause));
        let turn = takes_turns(see, see.settings.interval).then_some(self.turn_due);
        let probes = self.watched.iter().map(|watched| match &watched.probe {
            Some(probe) => probe.next,
            None => watched.turn_ends(see).into_iter().fold(self.patience_ends(see, watched), Timestamp::min),
        });
        self.due = heartbeats.chain(turn).chain(probes).min();
    }

    /// When the silence of a watched host has lasted too long.
    fn patience_ends(&self, see: &Scene, watched: &Watched) -> Timestamp {
        let interval = see.roster.get(watched.id).map_or(see.settings.interval, Host::interval);
        let silence = heartbeat(interval) + GRACE;
        let doublings = self.patience.get(&watched.id).map_or(0, |patience| patience.doublings);
        let most = interval.max(HEARTBEAT_MAX + GRACE);
        watched.heard(see).after((silence * 2u32.saturating_pow(doublings)).min(most))
    }

    pub fn tick(&mut self, see: &Scene, out: &mut Effects) {
        if takes_turns(see, see.settings.interval) && self.turn_due <= see.now {
            let next = self.turn_due.after(turn(see));
            self.turn_due = if next > see.now { next } else { see.now.after(turn(see)) };
            self.turn += 1;
            let turn = self.turn.checked_rem(self.watchers.len());
            if let Some(id) = turn.map(|turn| self.watchers[turn].id) {
                self.send_heartbeat(see, id, out);
            }
        }
        for place in 0..self.watchers.len() {
            let Watcher { id, told } = self.watchers[place];
            if told.after(heartbeat(see.settings.interval)) <= see.now {
                self.send_heartbeat(see, id, out);
            }
        }
        for place in 0..self.watched.len() {
            self.look_at(see, place, out);
        }
        self.watched.retain(|watched| watched.neighbour || self.asked_to.contains(&watched.id));
        self.reckon_due(see);
    }

    /// A watcher that was not heard for long may hear nothing either, and then watches nobody: it is asked.
    fn send_heartbeat(&mut self, see: &Scene, watcher: NodeId, out: &mut Effects) {
        if !see.was_not_heard_for(watcher, UNHEARD_MIN) {
            return self.tell(see, watcher, Message::Heartbeat, out);
        }
        self.note_told(see.now, watcher);
        out.push(Effect::Question(watcher));
    }

    /// Looks whether number `place` of the watched is silent, and goes on with its probe.
    fn look_at(&mut self, see: &Scene, place: usize, out: &mut Effects) {
        let mut watched = self.watched[place].clone();
        if let Some(started) = watched.probe.as_ref().map(|probe| probe.started) {
            if watched.heard(see) > started {
                watched.probe = None;
                // Who is no neighbour, answers and sends no heartbeats has chosen other watchers.
                self.asked_to.remove(&watched.id);
            } else if watched.is_pinged_out() && see.roster.get(watched.id).and_then(Host::newest) > Some(started) {
                // Its records come, and nothing else of it: it lives, and is out of reach.
                watched.probe = None;
                watched.since = see.now;
                out.extend([Effect::Unanswered(watched.id, started), Effect::Lives(watched.id)]);
            }
        }
        if watched.probe.is_none() && watched.turn_ends(see).is_some_and(|end| end <= see.now) {
            watched.heartbeat = None;
            out.extend(see.roster.socket_of(watched.id).map(Effect::Hello));
        }
        if watched.probe.is_none() && self.patience_ends(see, &watched) <= see.now {
            watched.probe = Some(Probe::new(see.now, &mut self.dice));
        }
        if watched.probe.as_ref().is_some_and(|probe| probe.next <= see.now) {
            self.go_on(see, &mut watched, out);
        }
        self.watched[place] = watched;
    }

    /// The next ping of a probe, or what comes of it.
    fn go_on(&mut self, see: &Scene, watched: &mut Watched, out: &mut Effects) {
        let id = watched.id;
        let Some(probe) = &mut watched.probe else { return };
        if probe.sent < PINGS && !probe.refused {
            probe.sent += 1;
            probe.next = see.now.after(PING_PAUSE);
            self.tell(see, id, Message::Ping { token: probe.token }, out);
            match probe.sent {
                3 => {
                    probe.helpers = self.helpers(see, id);
                    self.inquire(see, id, probe, out);
                }
                // The host may have a new session, for which no ping is sealed.
                4 => out.extend(see.roster.socket_of(id).map(Effect::Hello)),
                // The last time they have found out, and say again what got lost.
                6 | 10 => self.inquire(see, id, probe, out),
                _ => {}
            }
            return;
        }
        out.push(Effect::Unanswered(id, probe.started));
        let is_out = |other: &NodeId| see.was_not_heard_for(*other, OUT_OF_REACH);
        let alone = see.census.ring.iter().all(|other| *other == see.me || *other == id || is_out(other));
        let shown_until = probe.vouched.map(|vouched| vouched.after(SHOWN_WITHIN));
        if let Some(until) = shown_until.filter(|until| *until > see.now) {
            probe.next = until;
        } else if probe.denied || probe.vouched.is_some() || alone {
            watched.probe = None;
            watched.since = see.now;
            out.push(Effect::Suspect(id));
        } else if probe.sent < PINGS {
            // Its port refuses us; one third host must say no before it is suspected.
            if probe.helpers.is_empty() {
                probe.helpers = self.helpers(see, id);
            }
            probe.sent += 1;
            probe.next = see.now.after(PING_PAUSE);
            self.inquire(see, id, probe, out);
        } else {
            // Nobody said anything: other third hosts are asked.
            watched.probe = Some(Probe::new(see.now, &mut self.dice));
        }
    }

    fn helpers(&mut self, see: &Scene, suspect: NodeId) -> Vec<NodeId> {
        let mut helpers = Vec::with_capacity(HELPERS);
        for _ in 0..4 * HELPERS {
            match self.dice.pick(&see.census.ring) {
                Some(id) if *id != see.me && *id != suspect && !helpers.contains(id) => helpers.push(*id),
                Some(_) | None => {}
            }
            if helpers.len() == HELPERS {
                break;
            }
        }
        helpers
    }

    fn inquire(&mut self, see: &Scene, suspect: NodeId, probe: &Probe, out: &mut Effects) {
        // Only what a third host heard since the first ping says more than the watcher knows: two that heard the
        // host's last word together would assure each other for ever.
        let silence = Age::at(see.now, probe.started);
        for helper in &probe.helpers {
            let inquiry = Inquiry { token: probe.token, suspect, silence };
            self.tell(see, *helper, Message::Inquire(inquiry), out);
        }
    }

    /// A suspicion of this host's was wrong: more patience with that host.
    pub fn was_refuted(&mut self, now: Timestamp, id: NodeId) {
        let patience = self.patience.entry(id).or_insert(Patience { doublings: 0, changed: now });
        patience.doublings = (patience.doublings + 1).min(16);
        patience.changed = now;
    }

    /// Nobody listens at the port of `id`.
    pub fn is_refused(&mut self, now: Timestamp, id: NodeId) {
        let probe = Probe::new(now, &mut self.dice);
        if let Some(watched) = self.watched.iter_mut().find(|watched| watched.id == id) {
            watched.probe.get_or_insert(probe).refused = true;
            self.due = Some(now);
        }
    }

    /// A third host found something out.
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
