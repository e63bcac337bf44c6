//! Serialises and restores the history.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use super::archive::{self, ArchivedHost};
use super::backfill::{BackfilledRange, HistoryGap};
use super::metric::MISSING_SAMPLE;
use super::problems::{OpenProblem, ProblemChange};
use super::ring::{HostRingBuffers, MetricRingBuffer, ring_index};
use super::{
    History, Metric, RECENT_SAMPLE_COUNT, RecordedHostState, STEP_DURATION, STEPS_PER_AGGREGATE, STEPS_PER_HOUR,
    StateChange,
};
use crate::facts::Severity;
use crate::model::cbor::{Reader, Writer};
use crate::model::{HostCapacity, NodeId, Timestamp};

/// Version of the file format. Readers ignore unknown fields, so a new field with a default needs no new version.
const FORMAT_VERSION: u8 = 2;

/// Why saved history cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The data is truncated or invalid.
    #[error("the file is damaged")]
    Damaged,
    /// Another version of peermon wrote the data.
    #[error("the file has format {0}, but this version of peermon reads format {FORMAT_VERSION}")]
    UnsupportedFormat(u64),
}

/// The part that every format has.
#[derive(Deserialize)]
struct Header {
    form: u64,
}

#[derive(Serialize, Deserialize)]
struct SavedHistory<Hosts = Vec<SavedHost>, Events = Vec<SavedEvent>, Archived = Box<ArchivedHost>> {
    form: u8,
    step: u64,
    cells: usize,
    hosts: Hosts,
    events: Events,
    first: u64,
    /// The start of an unfinished backfill.
    absent_from: Option<u64>,
    hearsay: Vec<BackfilledRange>,
    #[serde(default)]
    problem_events: Vec<SavedProblemEvent>,
    #[serde(default)]
    archive_end_hour: u64,
    #[serde(default = "Vec::new")]
    archive: Vec<([u8; 6], Archived)>,
}

/// Serialises like a `Vec`, but one item at a time. The heap that a whole copy needs would stay resident.
struct StreamedSequence<I>(I);

impl<I: ExactSizeIterator<Item: Serialize> + Clone> Serialize for StreamedSequence<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.clone())
    }
}

#[derive(Serialize, Deserialize)]
struct SavedHost {
    id: [u8; 6],
    name: String,
    since: u64,
    heard: u64,
    condition: RecordedHostState,
    /// For each metric: the recent samples, then two bytes per cell.
    columns: Vec<Option<SavedColumn>>,
    #[serde(default)]
    problems: BTreeMap<String, Severity>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seat: Option<String>,
    #[serde(default)]
    capacity: HostCapacity,
}

#[derive(Serialize, Deserialize)]
struct SavedColumn(#[serde(with = "serde_bytes")] Vec<u8>);

#[derive(Serialize, Deserialize)]
struct SavedEvent {
    step: u64,
    host: [u8; 6],
    name: String,
    before: Option<RecordedHostState>,
    now: RecordedHostState,
}

#[derive(Serialize, Deserialize)]
struct SavedProblemEvent {
    step: u64,
    host: [u8; 6],
    name: String,
    severity: Option<Severity>,
    reason: String,
}

impl History {
    /// Serialises the history.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let column = |column: &MetricRingBuffer| {
            SavedColumn(
                column
                    .recent
                    .iter()
                    .copied()
                    .chain(column.aggregates.iter().flat_map(|cell| [cell.0, cell.1]))
                    .collect(),
            )
        };
        let host = |(id, host_buffers): (&NodeId, &HostRingBuffers)| SavedHost {
            id: *id.as_bytes(),
            name: host_buffers.name.to_string(),
            since: host_buffers.first_step,
            heard: host_buffers.last_step,
            condition: host_buffers.state.clone(),
            seat: host_buffers.seat.clone(),
            capacity: host_buffers.capacity,
            columns: host_buffers.columns.iter().map(|metric_ring| metric_ring.as_deref().map(column)).collect(),
            problems: host_buffers.problems.iter().map(|(name, problem)| (name.clone(), problem.severity)).collect(),
        };
        let to_saved_event = |event: &StateChange| SavedEvent {
            step: event.step,
            host: *event.host.as_bytes(),
            name: event.name.to_string(),
            before: event.old_state.clone(),
            now: event.new_state.clone(),
        };
        let to_saved_problem_event = |event: &ProblemChange| SavedProblemEvent {
            step: event.step,
            host: *event.host.as_bytes(),
            name: event.name.to_string(),
            severity: event.severity,
            reason: event.reason.clone(),
        };

        let mut out = Writer::default();
        out.serde_value(&SavedHistory {
            form: FORMAT_VERSION,
            step: self.step,
            cells: self.aggregate_count,
            hosts: StreamedSequence(self.hosts.iter().map(host)),
            events: StreamedSequence(self.events.iter().map(to_saved_event)),
            first: self.first_step,
            absent_from: self.gap.map(|gap| gap.from),
            hearsay: self.backfilled_ranges.clone(),
            problem_events: self.problem_events.iter().map(to_saved_problem_event).collect(),
            archive_end_hour: self.archive.end_hour,
            archive: self.archive.hosts.iter().map(|(id, host)| (*id.as_bytes(), host)).collect(),
        });
        out.into_bytes()
    }

    /// Restores history that was saved `age` ago, keeping what fits the current retention. The time since is a gap.
    pub fn restore_from_bytes(self, now: Timestamp, bytes: &[u8], age: Duration) -> Result<Self, RestoreError> {
        let Header { form: version } = Reader::new(bytes).serde_value().map_err(|_| RestoreError::Damaged)?;
        if version != u64::from(FORMAT_VERSION) {
            return Err(RestoreError::UnsupportedFormat(version));
        }

        let saved: SavedHistory = Reader::new(bytes).serde_value().map_err(|_| RestoreError::Damaged)?;
        if age.as_secs() >= u64::from(self.retention_hours) * 3_600 {
            return Ok(self);
        }
        self.restore_from_saved(now, saved, age).ok_or(RestoreError::Damaged)
    }

    /// Returns `None` if `saved` is inconsistent.
    fn restore_from_saved(mut self, now: Timestamp, saved: SavedHistory, age: Duration) -> Option<Self> {
        let restart_step = saved.step.checked_add(age.as_secs() / STEP_DURATION.as_secs())?;

        let column = |SavedColumn(bytes): SavedColumn| {
            let (recent, cells) = bytes.split_at_checked(RECENT_SAMPLE_COUNT)?;
            let cells: Box<[(u8, u8)]> = cells.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect();
            if !cells.is_empty() && cells.len() != saved.cells {
                return None;
            }
            let cells = resize_aggregate_buffer(&cells, saved.step, self.aggregate_count);
            Some(Box::new(MetricRingBuffer { recent: recent.try_into().ok()?, aggregates: cells }))
        };

        let restore_host = |host: SavedHost| {
            let mut host_buffers =
                HostRingBuffers::new(host.name.parse().ok()?, host.since.min(saved.step), host.condition);
            host_buffers.last_step = host.heard.clamp(host_buffers.first_step, saved.step);
            host_buffers.seat = host.seat;
            host_buffers.capacity = host.capacity;
            let to_open_problem = |(name, severity)| (name, OpenProblem::after_outage(severity, restart_step));
            host_buffers.problems = host.problems.into_iter().map(to_open_problem).collect();

            let columns = host_buffers.columns.iter_mut().zip(host.columns).zip(Metric::ALL);
            for ((slot, saved), _) in
                columns.filter(|(_, metric)| self.should_record_user_counts || *metric != Metric::Users)
            {
                if let Some(saved) = saved {
                    *slot = Some(column(saved)?);
                }
            }
            Some((NodeId::from_bytes(host.id), host_buffers))
        };

        let restore_event = |event: SavedEvent| {
            let name = event.name.parse().ok()?;
            Some(StateChange {
                step: event.step,
                host: NodeId::from_bytes(event.host),
                name,
                old_state: event.before,
                new_state: event.now,
            })
        };
        let to_problem_change = |SavedProblemEvent { step, host, name, severity, reason }| {
            Some(ProblemChange { step, host: NodeId::from_bytes(host), name: name.parse().ok()?, severity, reason })
        };

        self.problem_events =
            saved.problem_events.into_iter().take(super::EVENTS_MAX).map(to_problem_change).collect::<Option<_>>()?;
        self.hosts =
            saved.hosts.into_iter().take(super::HOSTS_MAX).map(restore_host).collect::<Option<BTreeMap<_, _>>>()?;
        self.events = saved.events.into_iter().take(super::EVENTS_MAX).map(restore_event).collect::<Option<_>>()?;

        self.step = saved.step;
        self.first_step = saved.first;
        self.backfilled_ranges = saved.hearsay;
        self.step_zero_time = now.before(age + STEP_DURATION * u32::try_from(saved.step).ok()?);
        // Hosts in the first samples after a restart have not newly joined.
        self.startup_end_step = restart_step + super::STARTUP_STEPS;

        self.restore_archive(saved.archive_end_hour, saved.archive)?;
        if restart_step - saved.step >= (self.aggregate_count * STEPS_PER_AGGREGATE) as u64 {
            self.advance_to_step(restart_step);
            self.expire_day();
        }

        self.gap = HistoryGap::from_step_range(
            saved.absent_from.unwrap_or(saved.step + 1),
            restart_step,
            &self.backfilled_ranges,
        );
        Some(self)
    }

    fn restore_archive(&mut self, end_hour: u64, hosts: Vec<([u8; 6], Box<ArchivedHost>)>) -> Option<()> {
        if !self.archive.is_enabled() {
            return Some(());
        }
        if end_hour > self.step / STEPS_PER_HOUR {
            return None;
        }
        if end_hour == 0 {
            // The file was written without an archive, so its older hours are gone.
            self.first_step = self.first_step.max(self.day_cells().start * STEPS_PER_AGGREGATE as u64);
        }

        for (id, host) in hosts.into_iter().take(archive::HOSTS_MAX) {
            self.archive.restore_host(NodeId::from_bytes(id), host, self.should_record_user_counts)?;
        }
        self.archive.end_hour = end_hour;
        self.archive.expire_events();
        Some(())
    }
}

/// Copies the newest cells that were complete at `step` into a ring of `len` cells.
fn resize_aggregate_buffer(old: &[(u8, u8)], step: u64, len: usize) -> Box<[(u8, u8)]> {
    if old.is_empty() {
        return Box::default();
    }
    let mut new = vec![(MISSING_SAMPLE, MISSING_SAMPLE); len];
    for cell in (0..step / STEPS_PER_AGGREGATE as u64).rev().take(len.min(old.len())) {
        new[ring_index(cell, len)] = old[ring_index(cell, old.len())];
    }
    new.into()
}
