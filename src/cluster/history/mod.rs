//! The recent history of all hosts, without interpolation. This module does no I/O.
//!
//! Samples are [`STEP_DURATION`] apart on the boot clock, so wall-clock changes have no effect and a suspend leaves a gap. The
//! last ten minutes are kept in full. The last day is reduced to five-minute cells of mean and maximum, and the rest
//! of the month to the hourly cells of the archive. Each value takes one byte; [`Metric`] describes the scales.

mod archive;
mod archived_events;
mod backfill;
mod cell;
mod contact;
mod metric;
mod period;
mod persistence;
mod problems;
mod ring;
mod simulated;
mod summary;
mod timeline;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::facts::{Problem, drain_of};
use crate::model::{
    HistoryQuery, HistoryReply, HistorySpan, HostHistory, HostName, HostState, HostView, LabEvent, NodeId, Timestamp,
};
use archive::Archive;
use backfill::{BackfilledRange, HistoryGap};
pub use contact::Contact;
use contact::ContactTracker;
pub use metric::Metric;
pub use persistence::RestoreError;
use problems::{OpenProblem, ProblemChange};
use ring::{HOST_HISTORY_BYTES_MAX, HostRingBuffers};

/// The sample interval.
pub const STEP_DURATION: Duration = Duration::from_secs(5);

/// Samples kept at full resolution: ten minutes.
const RECENT_SAMPLE_COUNT: usize = 120;

/// Samples per cell: five minutes.
const STEPS_PER_AGGREGATE: usize = 60;

/// Cells per hour.
const AGGREGATES_PER_HOUR: usize = 12;

const STEPS_PER_HOUR: u64 = (AGGREGATES_PER_HOUR * STEPS_PER_AGGREGATE) as u64;

/// Hours for which five-minute cells are kept, and for which a host that is down stays listed.
const DAY_HOURS: u16 = 24;

/// Memory limit for the last day of all hosts. At the limit, new hosts get no history.
const HISTORY_BYTES_MAX: usize = 16 << 20;

const HOSTS_MAX: usize = HISTORY_BYTES_MAX / HOST_HISTORY_BYTES_MAX;

/// Limits on each event log in total and per host, so that a flapping host cannot evict the others' events.
const EVENTS_MAX: usize = 2_000;
const EVENTS_PER_HOST_MAX: usize = 40;

/// Steps after startup by which all live hosts are known.
const STARTUP_STEPS: u64 = 6;

/// The recorded state of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum RecordedHostState {
    Up,
    /// Drained for this reason.
    Drained(String),
    Suspected,
    Left,
    Dead,
}

impl RecordedHostState {
    fn from_host(host: &HostView) -> Self {
        match host.state {
            HostState::Fresh | HostState::Late => drain_of(host).map_or(Self::Up, |drain| Self::Drained(drain.reason)),
            HostState::Suspect => Self::Suspected,
            HostState::Left => Self::Left,
            HostState::Dead => Self::Dead,
        }
    }

    fn is_alive(&self) -> bool {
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
    old_state: Option<RecordedHostState>,
    new_state: RecordedHostState,
}

/// An entry in one of the event logs.
trait HostEvent {
    fn host(&self) -> NodeId;

    fn move_to(self, archive: &mut Archive);
}

impl HostEvent for StateChange {
    fn host(&self) -> NodeId {
        self.host
    }

    fn move_to(self, archive: &mut Archive) {
        archive.record_event(self.host, self.step, &to_lab_event(&self, None, 0));
    }
}

impl StateChange {
    fn event_name(&self) -> &'static str {
        match (&self.old_state, &self.new_state) {
            (None, _) => "joined",
            (Some(RecordedHostState::Drained(_)), RecordedHostState::Up) => "undrained",
            (Some(_), RecordedHostState::Up) => "back",
            (Some(_), new_state) => new_state.as_str(),
        }
    }
}

/// The ring buffers of all hosts and the event log.
#[derive(Clone, Debug)]
pub struct History {
    /// The time of step 0.
    step_zero_time: Timestamp,
    /// The step of the first sample.
    first_step: u64,
    /// The step of the latest sample.
    step: u64,
    retention_hours: u16,
    aggregate_count: usize,
    should_record_user_counts: bool,
    hosts: BTreeMap<NodeId, HostRingBuffers>,
    events: VecDeque<StateChange>,
    problem_events: VecDeque<ProblemChange>,
    unrecorded_host_count: u32,
    /// Hosts first seen before this step were already running and get no "joined" event.
    startup_end_step: u64,
    /// The gap that is being backfilled.
    gap: Option<HistoryGap>,
    backfilled_ranges: Vec<BackfilledRange>,
    contact: ContactTracker,
    archive: Archive,
}

impl History {
    /// An empty history that retains `hours`. User counts are recorded only if `should_record_user_counts` is set.
    #[must_use]
    pub fn new(now: Timestamp, hours: u16, should_record_user_counts: bool) -> Self {
        let aggregate_count = usize::from(hours.min(DAY_HOURS)) * AGGREGATES_PER_HOUR;
        let first_step = (aggregate_count * STEPS_PER_AGGREGATE) as u64;
        Self {
            step_zero_time: now.before(STEP_DURATION * u32::try_from(first_step).unwrap_or(u32::MAX)),
            first_step,
            step: first_step,
            retention_hours: hours,
            aggregate_count,
            should_record_user_counts,
            hosts: BTreeMap::new(),
            events: VecDeque::new(),
            problem_events: VecDeque::new(),
            unrecorded_host_count: 0,
            startup_end_step: first_step + STARTUP_STEPS,
            gap: HistoryGap::from_step_range(0, first_step, &[]),
            backfilled_ranges: Vec::new(),
            contact: ContactTracker::default(),
            archive: Archive::new(hours),
        }
    }

    /// The memory that the history before the last day occupies.
    #[must_use]
    pub fn archive_bytes(&self) -> usize {
        self.archive.hosts.values().map(|host| host.size_bytes()).sum()
    }

    /// When the next sample is due.
    #[must_use]
    pub fn next_sample_time(&self) -> Timestamp {
        self.time_of_step(self.step + 1)
    }

    fn time_of_step(&self, step: u64) -> Timestamp {
        self.step_zero_time.after(STEP_DURATION * u32::try_from(step).unwrap_or(u32::MAX))
    }

    fn age_of_step(&self, now: Timestamp, step: u64) -> u64 {
        now.since(self.time_of_step(step)).as_secs()
    }

    /// The step `age_seconds` ago, or the nearest one that exists.
    fn step_at_age(&self, now: Timestamp, age_seconds: u64) -> u64 {
        let time = now.before(Duration::from_secs(age_seconds));
        (time.since(self.step_zero_time).as_secs() / STEP_DURATION.as_secs()).min(self.step)
    }

    /// Sets this host's contact with its peers for the following samples.
    pub fn set_contact(&mut self, contact: Contact) {
        self.contact.latest = Some(contact);
    }

    /// Records a sample of all hosts.
    pub fn record_host_samples(&mut self, now: Timestamp, hosts: impl Iterator<Item = HostView>) {
        self.advance_to_step(now.since(self.step_zero_time).as_secs() / STEP_DURATION.as_secs());
        self.unrecorded_host_count = 0;

        self.contact
            .start_step(self.step, self.hosts.iter().filter(|(_, ring)| ring.state.is_alive()).map(|(id, _)| *id));
        for host in hosts {
            self.record_host(&host);
        }

        self.mark_missing_hosts_dead();
        self.expire_day();
    }

    /// Removes the hosts and archives the events that are older than the last day.
    fn expire_day(&mut self) {
        let retention_start_step = self.step.saturating_sub((self.aggregate_count * STEPS_PER_AGGREGATE) as u64);
        // Short-lived hosts may be fake, so they expire early.
        let recent_start_step = self.step.saturating_sub(RECENT_SAMPLE_COUNT as u64);
        self.hosts.retain(|_, ring| {
            ring.last_step
                >= if ring.has_enough_history_to_aggregate() { retention_start_step } else { recent_start_step }
        });

        while self.events.front().is_some_and(|event| event.step < retention_start_step) {
            evict_event(&mut self.events, &mut self.archive, 0);
        }
        while self.problem_events.front().is_some_and(|event| event.step < retention_start_step) {
            evict_event(&mut self.problem_events, &mut self.archive, 0);
        }

        // A backfilled range lives on in the archive.
        self.first_step =
            self.backfilled_ranges.iter().map(BackfilledRange::first_step).fold(self.first_step, u64::min);
        self.backfilled_ranges.retain(|range| range.ends_after_step(retention_start_step));
    }

    /// Marks hosts as dead that vanished while this daemon was down.
    fn mark_missing_hosts_dead(&mut self) {
        if self.step < self.startup_end_step || !self.contact.confirms_failure(self.step, true) {
            return;
        }

        let last_seen_cutoff = self.step.saturating_sub(STARTUP_STEPS);
        for (id, ring) in
            self.hosts.iter_mut().filter(|(_, ring)| ring.state.is_alive() && ring.last_step < last_seen_cutoff)
        {
            let old_state = std::mem::replace(&mut ring.state, RecordedHostState::Dead);
            let step = self.step;
            let name = ring.name.clone();
            push_event(
                &mut self.events,
                &mut self.archive,
                StateChange { step, host: *id, name, old_state: Some(old_state), new_state: RecordedHostState::Dead },
            );
        }
    }

    /// Advances the ring buffers to `target_step`, leaving gaps for skipped steps.
    fn advance_to_step(&mut self, target_step: u64) {
        self.archive_expiring_hours(target_step);

        let retained_steps = ((self.aggregate_count + 1) * STEPS_PER_AGGREGATE) as u64;
        for step in (self.step + 1).max(target_step.saturating_sub(retained_steps))..=target_step {
            for ring in self.hosts.values_mut() {
                ring.start_step(step, self.aggregate_count);
            }
        }
        self.step = self.step.max(target_step);
    }

    fn record_host(&mut self, host: &HostView) {
        let state = RecordedHostState::from_host(host);
        let has_room = self.hosts.len() < HOSTS_MAX;
        let ring = match self.hosts.entry(host.id) {
            Entry::Occupied(ring) => ring.into_mut(),
            // A host that was never seen alive has no history.
            Entry::Vacant(_) if !state.is_alive() => return,
            Entry::Vacant(_) if !has_room => {
                self.unrecorded_host_count += 1;
                return;
            }
            Entry::Vacant(entry) => {
                let ring = entry.insert(HostRingBuffers::new(host.name.clone(), self.step, state.clone()));
                let has_returned = self.archive.hosts.get(&host.id).is_some_and(|archived| archived.is_down());
                if has_returned || self.step >= self.startup_end_step {
                    let event = StateChange {
                        step: self.step,
                        host: host.id,
                        name: host.name.clone(),
                        old_state: has_returned.then_some(RecordedHostState::Dead),
                        new_state: state.clone(),
                    };
                    push_event(&mut self.events, &mut self.archive, event);
                }
                ring
            }
        };

        let is_down = matches!(state, RecordedHostState::Suspected | RecordedHostState::Dead);
        let was_down = std::mem::replace(&mut ring.is_down_in_table, is_down);
        if is_down && !self.contact.confirms_failure(self.step, was_down) {
            return;
        }

        if ring.state != state {
            let old_state = std::mem::replace(&mut ring.state, state.clone());
            let event = StateChange {
                step: self.step,
                host: host.id,
                name: host.name.clone(),
                old_state: Some(old_state),
                new_state: state,
            };
            push_event(&mut self.events, &mut self.archive, event);
        }
        if !ring.state.is_alive() {
            return;
        }

        ring.name.clone_from(&host.name);
        let seat = host.labels.iter().find(|label| label.key() == "seat").map(|label| label.value());
        if ring.seat.as_deref() != seat {
            ring.seat = seat.map(str::to_owned);
        }

        if self.step > ring.last_step + 1 {
            for problem in ring.problems.values_mut() {
                *problem = OpenProblem::after_outage(problem.severity, self.step);
            }
        }
        let problems = Problem::list(host).into_iter().chain(self.contact.problem_of(host.id));
        problems::record_problem_changes(
            self.step,
            host,
            problems,
            &mut ring.problems,
            &mut self.problem_events,
            &mut self.archive,
        );

        ring.update_capacity(self.step, host);
        ring.last_step = self.step;
        for metric in
            Metric::ALL.into_iter().filter(|metric| self.should_record_user_counts || *metric != Metric::Users)
        {
            ring.record_sample(self.step, metric, metric.current_value(host));
        }
    }

    /// A reply without hosts and events, to a query that reaches back at most `hours`.
    fn empty_reply(&self, now: Timestamp, hours: u16) -> HistoryReply {
        let first_step = self.backfilled_ranges.iter().map(BackfilledRange::first_step).fold(self.first_step, u64::min);
        HistoryReply {
            since_seconds: self.age_of_step(now, first_step).min(u64::from(hours.min(self.retention_hours)) * 3_600),
            without: self.unrecorded_host_count,
            hosts: Vec::new(),
            events: Vec::new(),
            heard_from: self.backfilled_periods(now),
        }
    }

    fn day_events(&self, now: Timestamp) -> impl Iterator<Item = (NodeId, LabEvent)> {
        let seconds_ago = move |step: u64| self.age_of_step(now, step);
        let seat = |host| self.hosts.get(&host)?.seat.as_deref();
        let state_events = self
            .events
            .iter()
            .map(move |event| (event.host, to_lab_event(event, seat(event.host), seconds_ago(event.step))));
        let problems =
            self.problem_events.iter().map(move |event| (event.host, event.to_lab_event(seconds_ago(event.step))));
        state_events.chain(problems)
    }

    /// Answers a client's query.
    #[must_use]
    pub fn query(&self, now: Timestamp, query: &HistoryQuery) -> HistoryReply {
        let seconds_ago = |step: u64| self.age_of_step(now, step);
        let hours = if matches!(query, HistoryQuery::Then(_)) { self.retention_hours } else { DAY_HOURS };
        let mut reply = self.empty_reply(now, hours);
        let events = self.evicted_day_events(now).chain(self.day_events(now));

        match query {
            HistoryQuery::Events => reply.events = events.map(|(_, event)| event).collect(),
            HistoryQuery::Host(name) => {
                // A host that changed its address has several ids.
                let mut matching_host_buffers: Vec<&HostRingBuffers> =
                    self.hosts.values().filter(|ring| ring.name == *name).collect();
                matching_host_buffers.sort_by_key(|ring| std::cmp::Reverse(ring.last_step));
                reply.hosts = matching_host_buffers
                    .into_iter()
                    .map(|ring| ring.to_host_history(self.step, self.aggregate_count, seconds_ago))
                    .collect();
                // Events from before a rename carry the old name.
                let has_queried_name = |id: &NodeId| self.hosts.get(id).is_some_and(|ring| ring.name == *name);
                let events = events.filter(|(host, event)| event.name == *name || has_queried_name(host));
                reply.events = events.map(|(_, event)| event).collect();
            }
            HistoryQuery::Then(age_seconds) => {
                let age_seconds = u64::from(*age_seconds);
                let step = self.step_at_age(now, age_seconds);
                let is_in_day = self.step - step <= (self.aggregate_count * STEPS_PER_AGGREGATE) as u64;
                if is_in_day && age_seconds <= seconds_ago(0) {
                    reply.hosts = self.snapshot_at(step, seconds_ago(step));
                } else if age_seconds <= reply.since_seconds {
                    reply.hosts = self.archived_snapshot_at(step, seconds_ago(step));
                }
            }
        }

        reply.events.sort_by_key(|event| std::cmp::Reverse(event.ago_seconds));
        reply
    }

    /// All hosts known at `step`.
    fn snapshot_at(&self, step: u64, ended_seconds: u64) -> Vec<HostHistory> {
        let last_event = |host: &NodeId| self.events.iter().rfind(|event| event.host == *host && event.step <= step);
        let known_hosts = self.hosts.iter().filter(|(_, ring)| ring.first_step <= step);
        let host = |(id, ring): (&NodeId, &HostRingBuffers)| {
            // Before its first event, a host was in that event's previous state.
            let earliest_state = self
                .events
                .iter()
                .find(|event| event.host == *id)
                .and_then(|event| event.old_state.as_ref())
                .map(RecordedHostState::as_str);
            let state =
                last_event(id).map(|event| event.new_state.as_str()).or(earliest_state).unwrap_or(ring.state.as_str());

            let series = ring.values_at_step(step, self.step, self.aggregate_count);
            let has_samples = series.iter().any(|series| series.mean.iter().any(Option::is_some));
            // There is no sample for that time.
            let state = if matches!(state, "up" | "drained") && !has_samples { "unknown" } else { state };

            HostHistory {
                name: ring.name.clone(),
                state: state.to_owned(),
                recent: HistorySpan { step_seconds: 0, ended_seconds, figures: series },
                day: HistorySpan::default(),
            }
        };
        known_hosts.map(host).collect()
    }
}

/// Appends an event. At a limit, evicts the oldest event of the same host, or else the oldest of all.
fn push_event<E: HostEvent>(events: &mut VecDeque<E>, archive: &mut Archive, event: E) {
    let host_event_count = events.iter().filter(|other| other.host() == event.host()).count();
    if host_event_count >= EVENTS_PER_HOST_MAX
        && let Some(index) = events.iter().position(|other| other.host() == event.host())
    {
        evict_event(events, archive, index);
    } else if events.len() >= EVENTS_MAX {
        evict_event(events, archive, 0);
    }
    events.push_back(event);
}

fn evict_event<E: HostEvent>(events: &mut VecDeque<E>, archive: &mut Archive, index: usize) {
    if let Some(event) = events.remove(index) {
        event.move_to(archive);
    }
}

/// The event of a host that went down includes its seat label, which outlives the host's row in the table.
fn to_lab_event(event: &StateChange, seat: Option<&str>, ago_seconds: u64) -> LabEvent {
    let reason = match &event.new_state {
        RecordedHostState::Drained(reason) => reason.clone(),
        RecordedHostState::Up => String::new(),
        RecordedHostState::Suspected | RecordedHostState::Left | RecordedHostState::Dead => {
            seat.map(|seat| format!("seat={seat}")).unwrap_or_default()
        }
    };
    LabEvent { ago_seconds, name: event.name.clone(), what: event.event_name().to_owned(), reason }
}

#[cfg(test)]
mod tests;
