//! Remembers each host's load and outages for up to a month, for `peermon history` and the dashboards. The daemon feeds
//! it samples of the host table. This module does no I/O, and never interpolates.
//!
//! Time is counted in *steps* of 5 s on the boot clock, so wall-clock changes have no effect and a suspend leaves a
//! gap. The last ten minutes are kept in full. The last day is reduced to five-minute *cells* of mean and maximum. The
//! *archive* keeps the rest by the hour.
//!
//! `sampling` records each host's readings in its `ring`. The host's `log` holds its events and its `presence`: when it
//! was up, down or not observed. `backfill` fetches from peers what this daemon has missed, `recorder` decides what is
//! written to disk, and `query` and `summary` answer clients.

mod archive;
mod backfill;
mod cell;
mod contact;
mod event;
mod event_list;
mod excerpt;
mod file;
mod identity;
mod log;
mod metric;
mod migration;
mod missing;
mod persistence;
mod presence;
mod problems;
mod query;
mod recorder;
mod ring;
mod sampling;
mod summary;
mod timeline;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::facts::drain_of;
use crate::model::{HostState, HostView, NodeId, Timestamp};
use archive::{ALLOCATION_OVERHEAD_BYTES, Archive};
use backfill::Backfill;
pub use backfill::LivePeer;
pub use contact::Contact;
use contact::ContactTracker;
use event::Event;
pub(crate) use event::EventKind;
pub use file::{HistoryFile, OomKillCount};
use log::HostLog;
pub use metric::Metric;
pub use persistence::RestoreError;
use presence::{Presence, Status};
pub use recorder::{FileRole, FileWrite, Recorder};
use ring::{HOST_HISTORY_BYTES_MAX, HostRingBuffers};
use sampling::Stop;

/// The sample interval.
pub const STEP_DURATION: Duration = Duration::from_secs(5);

/// Samples kept at full resolution: ten minutes.
const RECENT_SAMPLE_COUNT: usize = 120;

/// Samples per cell: five minutes.
const STEPS_PER_CELL: u64 = 60;

/// Cells per hour.
const AGGREGATES_PER_HOUR: usize = 12;

const STEPS_PER_HOUR: u64 = AGGREGATES_PER_HOUR as u64 * STEPS_PER_CELL;

/// The step at which a new history starts. It leaves room for a month of backfill.
const FIRST_STEP: u64 = 31 * 24 * STEPS_PER_HOUR;

/// Hours for which five-minute cells are kept.
const DAY_HOURS: u16 = 24;

/// Memory limit for the last day of all hosts. At the limit, new hosts get no history.
const HISTORY_BYTES_MAX: usize = 32 << 20;

const HOSTS_MAX: usize = HISTORY_BYTES_MAX / HOST_HISTORY_BYTES_MAX;

/// The memory limit of one host's archive and log, less a margin for the maps. Its events get what the rest leaves.
const HOST_MONTH_BYTES_MAX: usize = (12 << 10) - 256;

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

    fn drain_reason(&self) -> &str {
        if let Self::Drained(reason) = self { reason } else { "" }
    }

    /// The kind and the reason of the event that leads from `old` to this state.
    ///
    /// If the host went down, the reason is its `seat` label, which could not be looked up once the host has left the
    /// table.
    fn event(&self, old: Option<&Self>, seat: Option<&str>) -> (EventKind<'static>, String) {
        let kind = match (old, self) {
            (None, _) => EventKind::Joined,
            (Some(Self::Drained(_)), Self::Up) => EventKind::Undrained,
            (Some(_), Self::Up) => EventKind::Back,
            (Some(_), Self::Drained(_)) => EventKind::Drained,
            (Some(_), Self::Suspected) => EventKind::Suspected,
            (Some(_), Self::Left) => EventKind::Left,
            (Some(_), Self::Dead) => EventKind::Dead,
        };
        match seat {
            Some(seat) if !self.is_alive() => (kind, format!("seat={seat}")),
            _ => (kind, self.drain_reason().to_owned()),
        }
    }

    /// The state after `event`. `None` for the event of a problem.
    fn after(event: Event<'_>) -> Option<Self> {
        let name = event.state()?;
        let states = [Self::Up, Self::Drained(event.reason.to_owned()), Self::Suspected, Self::Left, Self::Dead];
        states.into_iter().find(|state| state.as_str() == name)
    }
}

/// The readings and logs of all hosts.
#[derive(Clone, Debug)]
pub struct History {
    /// The time of step 0.
    step_zero_time: Timestamp,
    /// The present step, which may not have been sampled yet.
    step: u64,
    /// The step after the latest sample.
    sampled_end: u64,
    steps_per_sample: u64,
    /// Whether the latest sample was taken by this process.
    is_sampling: bool,
    retention_hours: u16,
    /// The number of five-minute cells in each ring buffer: 288, unless the retention is shorter than a day.
    aggregate_count: usize,
    should_record_user_counts: bool,
    /// The hosts that were up in the last day. Each has a log.
    hosts: BTreeMap<NodeId, HostRingBuffers>,
    logs: BTreeMap<NodeId, HostLog>,
    archive: Archive,
    /// Marked as up wherever the whole lab was observed, by this daemon or by a peer that supplied the period.
    coverage: Presence,
    unrecorded_host_count: u32,
    /// Hosts first seen before this step were already running and get no "joined" event.
    startup_end_step: u64,
    /// From this step, a host that the table lacks is down. `None` until a peer is heard after an absence.
    table_complete_step: Option<u64>,
    /// The first step and the cause of the time in which this daemon was stopped or suspended, until that is logged.
    absence: Option<(u64, Stop)>,
    /// The step of the oldest observed event that has not been written.
    oldest_unsaved_event: Option<u64>,
    /// When the daemon started, by the boot clock and in Unix time. Earlier steps can be dated only by the wall clock.
    start_times: Option<(Timestamp, u64)>,
    contact: ContactTracker,
    backfill: Backfill,
}

impl History {
    /// Notes that this process has just stalled, so that the next samples may show live hosts as dead.
    pub fn record_stall(&mut self) {
        self.contact.has_stalled = true;
    }

    /// The number of hosts that have a log.
    #[must_use]
    pub fn logged_host_count(&self) -> usize {
        self.logs.len()
    }

    /// An empty history that retains `hours`. User counts are recorded only if `should_record_user_counts` is set.
    #[must_use]
    pub fn new(now: Timestamp, hours: u16, should_record_user_counts: bool) -> Self {
        Self {
            step_zero_time: now.before(STEP_DURATION * FIRST_STEP as u32),
            step: FIRST_STEP,
            sampled_end: FIRST_STEP,
            steps_per_sample: 1,
            is_sampling: false,
            retention_hours: hours,
            aggregate_count: usize::from(hours.min(DAY_HOURS)) * AGGREGATES_PER_HOUR,
            should_record_user_counts,
            hosts: BTreeMap::new(),
            logs: BTreeMap::new(),
            archive: Archive::new(hours),
            coverage: Presence::default(),
            unrecorded_host_count: 0,
            startup_end_step: FIRST_STEP + STARTUP_STEPS,
            table_complete_step: None,
            absence: None,
            oldest_unsaved_event: None,
            start_times: None,
            contact: ContactTracker::default(),
            backfill: Backfill::default(),
        }
    }

    /// Lets each sample stand for up to `interval`, so that a simulation need not take every one.
    pub fn set_sample_interval(&mut self, interval: Duration) {
        self.steps_per_sample = (interval.as_secs() / STEP_DURATION.as_secs()).max(1);
    }

    /// The memory of the logs, and of the readings before the last day.
    #[must_use]
    pub fn archive_bytes(&self) -> usize {
        self.logs.iter().map(|(id, log)| self.bytes_without_events(*id, log) + log.stored_events.size_bytes()).sum()
    }

    fn bytes_without_events(&self, id: NodeId, log: &HostLog) -> usize {
        let allocations = log.name.as_str().len() + log.presence.size_bytes() + 2 * ALLOCATION_OVERHEAD_BYTES;
        size_of::<HostLog>() + allocations + self.archive.host_bytes(id)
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
        self.step_at(now.before(Duration::from_secs(age_seconds))).min(self.step)
    }

    fn step_at(&self, time: Timestamp) -> u64 {
        time.since(self.step_zero_time).as_secs() / STEP_DURATION.as_secs()
    }

    fn retention_start(&self) -> u64 {
        self.step.saturating_sub(u64::from(self.retention_hours) * STEPS_PER_HOUR)
    }

    /// Sets this host's contact with its peers for the following samples.
    pub fn set_contact(&mut self, contact: Contact) {
        self.contact.latest = Some(contact);
    }

    /// Adds an event that this daemon has observed.
    fn log_event(&mut self, id: NodeId, event: Event<'_>) {
        self.oldest_unsaved_event = Some(self.oldest_unsaved_event.map_or(event.step, |step| step.min(event.step)));
        self.store_event(id, event);
    }

    fn store_event(&mut self, id: NodeId, event: Event<'_>) {
        if let Some(log) = self.logs.get_mut(&id) {
            log.stored_events.insert(event.step, event.kind, event.reason);
        }
        self.limit_events(id);
    }

    fn limit_events(&mut self, id: NodeId) {
        let used = self.logs.get(&id).map_or(0, |log| self.bytes_without_events(id, log));
        if let Some(log) = self.logs.get_mut(&id) {
            log.stored_events.shrink_to(HOST_MONTH_BYTES_MAX.saturating_sub(used));
        }
    }

    /// Removes the ring buffers of the hosts that have not been up for a day.
    fn expire_day(&mut self) {
        let day_start = self.step.saturating_sub(self.aggregate_count as u64 * STEPS_PER_CELL);
        // An implausible number of hosts suggests a flood of fake ones. A host that was seen too briefly to get cells
        // then expires after ten minutes. An expired host then also loses its log, unless it has archived readings.
        let has_room = self.hosts.len() <= excerpt::FETCHED_HOSTS_MAX;
        let recent_start = self.step.saturating_sub(RECENT_SAMPLE_COUNT as u64);
        self.hosts.retain(|id, ring| {
            let has_cells = ring.has_enough_history_to_aggregate() || ring.has_cells();
            let is_kept = ring.last_step >= if has_cells || has_room { day_start } else { recent_start };
            if !is_kept && self.logs.len() > excerpt::FETCHED_HOSTS_MAX && !self.archive.hosts.contains_key(id) {
                self.logs.remove(id);
            }
            is_kept
        });
    }

    /// Forgets what is older than the retention.
    fn expire_logs(&mut self) {
        let start = self.retention_start();
        self.coverage.set(0..start, Status::Unknown, None);
        self.logs.retain(|id, log| {
            log.presence.set(0..start, Status::Unknown, None);
            log.stored_events.remove_before(start);
            self.hosts.contains_key(id) || log.presence.count(start..self.step + 1, Status::Up) > 0
        });
        self.archive.hosts.retain(|id, _| self.logs.contains_key(id));
        for id in self.logs.keys().copied().collect::<Vec<_>>() {
            self.limit_events(id);
        }
    }

    /// Advances the ring buffers to `target_step`, leaving gaps for skipped steps.
    fn advance_to_step(&mut self, target_step: u64) {
        self.archive_expiring_hours(target_step);

        // After a long gap, visit only the last day's steps and one more cell, which overwrite the whole ring anyway.
        let retained_steps = (self.aggregate_count as u64 + 1) * STEPS_PER_CELL;
        let new_steps = (self.step + 1).max(target_step.saturating_sub(retained_steps))..target_step + 1;
        for steps in timeline::divide(new_steps, STEPS_PER_CELL) {
            for ring in self.hosts.values_mut() {
                ring.start_steps(&steps, self.aggregate_count);
            }
        }

        let is_new_hour = target_step / STEPS_PER_HOUR > self.step / STEPS_PER_HOUR;
        self.step = self.step.max(target_step);
        if is_new_hour {
            self.expire_logs();
        }
    }
}

#[cfg(test)]
mod tests;
