//! The recent history of all hosts, without interpolation. This module does no I/O.
//!
//! Samples are [`STEP`] apart on the boot clock, so wall-clock changes have no effect and a suspend leaves a gap. The
//! last ten minutes are kept in full. Older data is reduced to five-minute cells of mean and maximum. Each value takes
//! one byte; [`Metric`] describes the scales.

mod backfill;
mod metric;
mod persistence;
mod ring;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::facts::drain_of;
use crate::model::{
    HostName, HostPast, HostState, HostView, LabEvent, LabPast, NodeId, PastQuestion, PastSpan, Timestamp,
};
use backfill::{BackfilledRange, Gap};
pub use metric::Metric;
pub use persistence::RestoreError;
use ring::{HostRing, RING_BYTES_MAX};

/// The sample interval.
pub const STEP: Duration = Duration::from_secs(5);

/// Samples kept at full resolution: ten minutes.
const RECENT: usize = 120;

/// Samples per cell: five minutes.
const CELL: usize = 60;

/// Cells per hour.
const CELLS_OF_HOUR: usize = 12;

/// Memory limit for all hosts together. At the limit, new hosts get no history.
const BYTES_MAX: usize = 16 << 20;

const HOSTS_MAX: usize = BYTES_MAX / RING_BYTES_MAX;

/// Limits on events in total and per host, so that a flapping host cannot evict the others' events.
const EVENTS_MAX: usize = 2_000;
const EVENTS_OF_ONE_MAX: usize = 40;

/// Steps after startup by which all live hosts are known.
const STEPS_OF_START: u64 = 6;

/// The recorded state of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum RecordedState {
    Up,
    /// Drained for this reason.
    Drained(String),
    Suspected,
    Left,
    Dead,
}

impl RecordedState {
    fn of(host: &HostView) -> Self {
        match host.state {
            HostState::Fresh | HostState::Late => drain_of(host).map_or(Self::Up, |drain| Self::Drained(drain.reason)),
            HostState::Suspect => Self::Suspected,
            HostState::Left => Self::Left,
            HostState::Dead => Self::Dead,
        }
    }

    fn is_heard(&self) -> bool {
        matches!(self, Self::Up | Self::Drained(_))
    }

    fn as_str(&self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Drained(_) => "drained",
            Self::Suspected => "suspected",
            Self::Left => "left",
            Self::Dead => "dead",
        }
    }
}

#[derive(Clone, Debug)]
struct StateChange {
    step: u64,
    host: NodeId,
    name: HostName,
    /// `None` if the host is new.
    before: Option<RecordedState>,
    now: RecordedState,
}

impl StateChange {
    fn what(&self) -> &'static str {
        match (&self.before, &self.now) {
            (None, _) => "joined",
            (Some(RecordedState::Drained(_)), RecordedState::Up) => "undrained",
            (Some(_), RecordedState::Up) => "back",
            (Some(_), now) => now.as_str(),
        }
    }
}

/// The ring buffers of all hosts and the event log.
#[derive(Clone, Debug)]
pub struct History {
    /// The time of step 0.
    began: Timestamp,
    /// The step of the first sample.
    first: u64,
    /// The step of the latest sample.
    step: u64,
    cells: usize,
    has_people: bool,
    hosts: BTreeMap<NodeId, HostRing>,
    events: VecDeque<StateChange>,
    without: u32,
    /// Hosts first seen before this step were already running and get no "joined" event.
    quiet_until: u64,
    /// The gap that is being backfilled.
    gap: Option<Gap>,
    hearsay: Vec<BackfilledRange>,
}

impl History {
    /// An empty history that retains `hours`. User counts are recorded only if `has_people` is set.
    #[must_use]
    pub fn new(now: Timestamp, hours: u8, has_people: bool) -> Self {
        let cells = usize::from(hours) * CELLS_OF_HOUR;
        let first = (cells * CELL) as u64;
        Self {
            began: now.before(STEP * u32::try_from(first).unwrap_or(u32::MAX)),
            first,
            step: first,
            cells,
            has_people,
            hosts: BTreeMap::new(),
            events: VecDeque::new(),
            without: 0,
            quiet_until: first + STEPS_OF_START,
            gap: Gap::between(0, first, &[]),
            hearsay: Vec::new(),
        }
    }

    /// When the next sample is due.
    #[must_use]
    pub fn due(&self) -> Timestamp {
        self.time_of(self.step + 1)
    }

    fn time_of(&self, step: u64) -> Timestamp {
        self.began.after(STEP * u32::try_from(step).unwrap_or(u32::MAX))
    }

    /// Records a sample of all hosts.
    pub fn note(&mut self, now: Timestamp, hosts: impl Iterator<Item = HostView>) {
        self.advance(now.since(self.began).as_secs() / STEP.as_secs());
        self.without = 0;
        for host in hosts {
            self.note_host(&host);
        }
        self.miss();
        let oldest = self.step.saturating_sub((self.cells * CELL) as u64);
        // Short-lived hosts may be fake, so they expire early.
        let newest = self.step.saturating_sub(RECENT as u64);
        self.hosts.retain(|_, ring| ring.heard >= if ring.is_proven() { oldest } else { newest });
        while self.events.front().is_some_and(|event| event.step < oldest) {
            self.events.pop_front();
        }
        self.hearsay.retain(|told| told.is_newer(oldest));
    }

    /// Marks hosts as dead that vanished while this daemon was down.
    fn miss(&mut self) {
        if self.step < self.quiet_until {
            return;
        }
        let latest = self.step.saturating_sub(STEPS_OF_START);
        for (id, ring) in self.hosts.iter_mut().filter(|(_, ring)| ring.condition.is_heard() && ring.heard < latest) {
            let before = std::mem::replace(&mut ring.condition, RecordedState::Dead);
            let (step, name) = (self.step, ring.name.clone());
            keep(
                &mut self.events,
                StateChange { step, host: *id, name, before: Some(before), now: RecordedState::Dead },
            );
        }
    }

    /// Advances the ring buffers to step `to`, leaving gaps for skipped steps.
    fn advance(&mut self, to: u64) {
        let kept = ((self.cells + 1) * CELL) as u64;
        for step in (self.step + 1).max(to.saturating_sub(kept))..=to {
            for ring in self.hosts.values_mut() {
                ring.turn(step, self.cells);
            }
        }
        self.step = self.step.max(to);
    }

    fn note_host(&mut self, host: &HostView) {
        let condition = RecordedState::of(host);
        let room = self.hosts.len() < HOSTS_MAX;
        let ring = match self.hosts.entry(host.id) {
            Entry::Occupied(ring) => ring.into_mut(),
            // A host that was never seen alive has no history.
            Entry::Vacant(_) if !condition.is_heard() => return,
            Entry::Vacant(_) if !room => {
                self.without += 1;
                return;
            }
            Entry::Vacant(place) => {
                let ring = place.insert(HostRing::new(host.name.clone(), self.step, condition.clone()));
                if self.step >= self.quiet_until {
                    let event = StateChange {
                        step: self.step,
                        host: host.id,
                        name: host.name.clone(),
                        before: None,
                        now: condition.clone(),
                    };
                    keep(&mut self.events, event);
                }
                ring
            }
        };
        if ring.condition != condition {
            let before = std::mem::replace(&mut ring.condition, condition.clone());
            let event = StateChange {
                step: self.step,
                host: host.id,
                name: host.name.clone(),
                before: Some(before),
                now: condition,
            };
            keep(&mut self.events, event);
        }
        if ring.condition.is_heard() {
            ring.name.clone_from(&host.name);
            ring.heard = self.step;
            for figure in Metric::ALL.into_iter().filter(|figure| self.has_people || *figure != Metric::Users) {
                ring.put(self.step, figure, figure.of(host));
            }
        }
    }

    /// Answers a client's query.
    #[must_use]
    pub fn tell(&self, now: Timestamp, question: &PastQuestion) -> LabPast {
        let ended = |step: u64| now.since(self.time_of(step)).as_secs();
        let mut past = LabPast {
            since_seconds: ended(self.hearsay.iter().map(BackfilledRange::from).fold(self.first, u64::min)),
            without: self.without,
            hosts: Vec::new(),
            events: Vec::new(),
            heard_from: self.heard_from(now),
        };
        let mut events: Vec<&StateChange> = self.events.iter().collect();
        match question {
            PastQuestion::Events => {}
            PastQuestion::Host(name) => {
                // A host that changed its address has several ids.
                let mut rings: Vec<&HostRing> = self.hosts.values().filter(|ring| ring.name == *name).collect();
                rings.sort_by_key(|ring| std::cmp::Reverse(ring.heard));
                past.hosts = rings.into_iter().map(|ring| ring.tell(self.step, self.cells, ended)).collect();
                // Events from before a rename carry the old name.
                let is_renamed = |id: &NodeId| self.hosts.get(id).is_some_and(|ring| ring.name == *name);
                events.retain(|event| event.name == *name || is_renamed(&event.host));
            }
            PastQuestion::Then(ago) => {
                let then = now.before(Duration::from_secs((*ago).into())).since(self.began).as_secs() / STEP.as_secs();
                let then = then.min(self.step);
                // Older cells have been overwritten.
                if self.step.saturating_sub(then) <= (self.cells * CELL) as u64 {
                    past.hosts = self.then(then, ended(then));
                }
                events.clear();
            }
        }
        past.events = events.into_iter().map(|event| told(event, ended(event.step))).collect();
        past
    }

    /// All hosts known at `step`.
    fn then(&self, step: u64, ended_seconds: u64) -> Vec<HostPast> {
        let condition = |host: &NodeId| self.events.iter().rfind(|event| event.host == *host && event.step <= step);
        let known = self.hosts.iter().filter(|(_, ring)| ring.since <= step);
        let host = |(id, ring): (&NodeId, &HostRing)| {
            // Before its first event, a host was in that event's previous state.
            let later = self
                .events
                .iter()
                .find(|event| event.host == *id)
                .and_then(|event| event.before.as_ref())
                .map(RecordedState::as_str);
            let state = condition(id).map(|event| event.now.as_str()).or(later).unwrap_or(ring.condition.as_str());
            let figures = ring.then(step, self.step, self.cells);
            let is_heard = figures.iter().any(|series| series.mean.iter().any(Option::is_some));
            // There is no sample for that time.
            let state = if matches!(state, "up" | "drained") && !is_heard { "unknown" } else { state };
            HostPast {
                name: ring.name.clone(),
                state: state.to_owned(),
                recent: PastSpan { step_seconds: 0, ended_seconds, figures },
                day: PastSpan::default(),
            }
        };
        known.map(host).collect()
    }
}

/// Appends an event. At a limit, evicts the oldest event of the same host, or else the oldest of all.
fn keep(events: &mut VecDeque<StateChange>, event: StateChange) {
    let own = events.iter().filter(|other| other.host == event.host).count();
    if own >= EVENTS_OF_ONE_MAX
        && let Some(place) = events.iter().position(|other| other.host == event.host)
    {
        events.remove(place);
    } else if events.len() >= EVENTS_MAX {
        events.pop_front();
    }
    events.push_back(event);
}

fn told(event: &StateChange, ago_seconds: u64) -> LabEvent {
    let reason = match &event.now {
        RecordedState::Drained(reason) => reason.clone(),
        _ => String::new(),
    };
    LabEvent { ago_seconds, name: event.name.clone(), what: event.what().to_owned(), reason }
}

#[cfg(test)]
mod tests;
