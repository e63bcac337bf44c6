//! A cached summary of the table: live hosts in ring order, group size and median interval. A refresh also detects
//! state changes and expired entries.

use std::time::Duration;

use crate::model::{Card, HostState, NodeId, StateCounts, Timestamp};

use super::expiry::Expiry;
use super::groups;
use super::roster::{Host, Roster};
use crate::cluster::gossip::{Event, Omission, Settings};

/// Hosts age without any input, so the set refreshes every fifth of the median T, clamped to this range.
const REFRESH_DIVISOR: u32 = 5;
const REFRESH_MIN: Duration = Duration::from_millis(500);
const REFRESH_MAX: Duration = Duration::from_secs(5);

/// Minimum time between refreshes, which coalesces bursts of changes.
const REFRESH_PAUSE: Duration = Duration::from_millis(20);

/// A suspect is logged only after this delay. In a partial partition many suspicions are refuted within a second.
const SUSPICION_TOLD_AFTER: Duration = Duration::from_millis(1_500);

/// The result of the latest refresh.
#[derive(Clone, Debug)]
pub(crate) struct LiveSet {
    /// Verified fresh, late and suspect hosts, including the local one, in ring order.
    pub living: Vec<NodeId>,
    /// `living` without suspect and unreachable hosts. Watchers and helpers come from here.
    pub ring: Vec<NodeId>,
    /// The group prefix length.
    pub bits: u8,
    /// The median interval of the live hosts.
    pub median: Duration,
    /// Counts of verified hosts by state.
    pub counts: StateCounts,
    /// Per-host state for change detection, sorted by id.
    marks: Vec<(NodeId, Mark)>,
    taken: Timestamp,
    ready: Timestamp,
    due: Timestamp,
}

/// A host's state at the last refresh.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    /// Whether it is absent and being retried.
    is_missed: bool,
    /// The last logged state.
    told: Option<HostState>,
}

/// Changes since the previous refresh.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    /// Expired hosts to remove from the table.
    pub forgotten: Vec<NodeId>,
    pub events: Vec<Event>,
    /// Hosts that became absent (true) or returned (false).
    pub missed: Vec<(NodeId, bool)>,
}

impl LiveSet {
    pub fn new(now: Timestamp, interval: Duration) -> Self {
        Self {
            living: Vec::new(),
            ring: Vec::new(),
            bits: groups::DIRECT,
            median: interval,
            counts: StateCounts::default(),
            marks: Vec::new(),
            taken: now.before(REFRESH_PAUSE),
            ready: now,
            due: now,
        }
    }

    /// Schedules a refresh after a membership change.
    pub fn invalidate(&mut self) {
        self.due = self.due.min(self.taken.after(REFRESH_PAUSE));
    }

    /// From this time, any step refreshes the set.
    pub fn ready(&self) -> Timestamp {
        self.ready.min(self.due)
    }

    /// When a refresh needs a tick of its own.
    pub fn due(&self) -> Timestamp {
        self.due
    }

    /// The age thresholds for `host`.
    pub fn expiry(&self, host: &Host) -> Expiry {
        Expiry { interval: host.interval().max(self.median) }
    }

    /// The state of `host`. The local host is always fresh.
    pub fn state_of(&self, now: Timestamp, host: &Host, is_local: bool) -> HostState {
        if is_local { HostState::Fresh } else { host.state(now, self.expiry(host)) }
    }

    pub fn is_living(&self, id: NodeId) -> bool {
        self.living.binary_search(&id).is_ok()
    }

    /// Computes the next live set from the table. An isolated node expires no entries.
    pub fn refreshed(
        &self,
        now: Timestamp,
        me: NodeId,
        roster: &Roster,
        settings: &Settings,
        is_isolated: bool,
        is_unreachable: impl Fn(NodeId) -> bool,
    ) -> (Self, Changes) {
        let mut live_set = Self::new(now, self.median);
        let mut changes = Changes::default();
        let mut before = self.marks.iter().peekable();
        let mut intervals = Vec::with_capacity(self.living.len());
        let mut graces_end = Timestamp::from_micros(i64::MAX);
        for (id, host) in roster.iter() {
            if id != me && host.forgotten(self.expiry(host)) < now && !is_isolated {
                changes.forgotten.push(id);
                continue;
            }
            while before.next_if(|(other, _)| *other < id).is_some() {}
            let mark = before.next_if(|(other, _)| *other == id).map(|(_, mark)| *mark);
            let Some(card) = host.card.as_ref().filter(|_| host.is_proven()) else {
                // Keep the mark so that a restart is not logged as a join.
                live_set.marks.extend(mark.map(|mark| (id, mark)));
                continue;
            };
            let mut mark = mark.unwrap_or_default();
            let state = self.state_of(now, host, id == me);
            *count_of(&mut live_set.counts, state) += 1;
            let graces = host.grace_ends().into_iter().flat_map(|end| [end, end.after(SUSPICION_TOLD_AFTER)]);
            let next = graces.filter(|end| *end > now).min();
            graces_end = next.into_iter().fold(graces_end, Timestamp::min);
            if mark.told != Some(state) && !(state == HostState::Suspect && next.is_some()) {
                let by = host.suspicion.as_ref().map(|held| held.record.by);
                let told = mark.told.replace(state);
                changes.events.extend(event(&card.record, told, state, by).filter(|_| id != me));
            }
            let is_missed = matches!(state, HostState::Suspect | HostState::Left | HostState::Dead);
            if mark.is_missed != is_missed && id != me {
                mark.is_missed = is_missed;
                changes.missed.push((id, is_missed));
            }
            live_set.marks.push((id, mark));
            if matches!(state, HostState::Fresh | HostState::Late | HostState::Suspect) {
                live_set.living.push(id);
                if state != HostState::Suspect && !is_unreachable(id) {
                    live_set.ring.push(id);
                }
                intervals.push(host.interval());
            }
        }
        if !intervals.is_empty() {
            let middle = intervals.len() / 2;
            live_set.median = *intervals.select_nth_unstable(middle).1;
        }
        let is_same = live_set.living == self.living;
        live_set.bits = match settings.without {
            Some(Omission::Groups) => groups::DIRECT,
            _ if is_same => self.bits,
            _ => groups::bits(&live_set.living),
        };
        let age = (live_set.median / REFRESH_DIVISOR).clamp(REFRESH_MIN, REFRESH_MAX);
        live_set.taken = now;
        live_set.ready = now.after(age);
        live_set.due = now.after(age + age / 2).min(graces_end);
        (live_set, changes)
    }
}

fn count_of(counts: &mut StateCounts, state: HostState) -> &mut u32 {
    match state {
        HostState::Fresh => &mut counts.fresh,
        HostState::Late => &mut counts.late,
        HostState::Suspect => &mut counts.suspect,
        HostState::Left => &mut counts.left,
        HostState::Dead => &mut counts.dead,
    }
}

/// The event for a transition from `told`, the last logged state, to `state`. `by` is the accuser, if any.
fn event(card: &Card, told: Option<HostState>, state: HostState, by: Option<NodeId>) -> Option<Event> {
    let (name, address) = (card.name.clone(), card.endpoint.socket());
    let was_here = matches!(told, Some(HostState::Fresh | HostState::Late | HostState::Suspect));
    match state {
        HostState::Fresh | HostState::Late if told == Some(HostState::Suspect) => {
            Some(Event::Recovered { name, address })
        }
        HostState::Fresh | HostState::Late if was_here => None,
        HostState::Fresh | HostState::Late => Some(Event::Joined { name, address }),
        HostState::Suspect => by.map(|by| Event::Suspected { name, address, by }),
        HostState::Left if was_here => Some(Event::Left { name, address }),
        HostState::Dead if was_here => Some(Event::Lost { name, address }),
        HostState::Left | HostState::Dead => None,
    }
}
