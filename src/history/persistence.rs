//! Saves the whole history as bytes, so that a restarted daemon can continue it. Restoring keeps only what the current
//! retention settings allow.
//!
//! A host's *ring* holds its last day: a sample for each *step* (5 s) of the last ten minutes, and a mean and a maximum
//! for each *cell* (five minutes).

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};
use serde_bytes::ByteBuf;

use super::archive::{self, Columns};
use super::log::HostLog;
use super::metric::MISSING_SAMPLE;
use super::migration::Format2;
use super::presence::{Presence, Status};
use super::problems::OpenProblem;
use super::ring::{HostRingBuffers, MetricRingBuffer, ring_index};
use super::{
    HOSTS_MAX, History, Metric, RECENT_SAMPLE_COUNT, RecordedHostState, STARTUP_STEPS, STEP_DURATION, STEPS_PER_CELL,
    STEPS_PER_HOUR,
};
use crate::facts::Severity;
use crate::model::cbor::{Reader, Writer};
use crate::model::{NodeId, Timestamp};

/// Steps are stored in 32 bits. Half of that range lasts for 340 years.
const STEP_MAX: u64 = 1 << 31;

/// Version of the file format. Readers ignore unknown fields, so a new field with a default needs no new version.
pub(super) const FORMAT_VERSION: u8 = 3;

/// Why saved history cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The data is truncated or invalid.
    #[error("the file is damaged")]
    Damaged,
    /// Another version of peermon wrote the data.
    #[error("the file has format {0}, but this version of peermon reads formats 2 and {FORMAT_VERSION}")]
    UnsupportedFormat(u64),
}

/// The part that every format has.
#[derive(Deserialize)]
struct Header {
    form: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SavedHistory<Rings = Vec<SavedRing>, Log = HostLog, Archived = Columns> {
    pub form: u8,
    pub step: u64,
    /// The step after the latest sample.
    pub sampled_end: u64,
    /// The number of cells per metric with which the rings were saved.
    pub cells: usize,
    pub rings: Rings,
    /// Each host's events and the times at which it was up or down, by host id.
    pub logs: Vec<([u8; 6], Log)>,
    /// The times at which the whole lab was observed.
    pub coverage: Presence,
    /// The hour after the last one in `archive`, which holds each host's hourly readings.
    pub archive_end_hour: u64,
    pub archive: Vec<([u8; 6], Archived)>,
}

/// Serialises like a `Vec`, but one item at a time, because the memory for a whole copy would stay resident after it is
/// freed.
struct StreamedSequence<I>(I);

impl<I: ExactSizeIterator<Item: Serialize> + Clone> Serialize for StreamedSequence<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.clone())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct SavedRing {
    pub id: [u8; 6],
    /// `since` and `heard` are the steps of the host's first and latest sample.
    pub since: u64,
    pub heard: u64,
    condition: RecordedHostState,
    /// For each metric: the recent samples, and then two bytes per cell. Format 3 appends `added_peak`, the highest
    /// value that a peer or a file has supplied for the unfinished cell.
    pub columns: Vec<Option<ByteBuf>>,
    #[serde(default)]
    problems: BTreeMap<String, Severity>,
    /// The host's `seat` label, which its event shows if it goes down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seat: Option<String>,
}

impl SavedRing {
    fn new((id, ring): (&NodeId, &HostRingBuffers)) -> Self {
        let save_column = |column: &MetricRingBuffer| {
            let cells: Vec<[u8; 2]> = column.aggregates.iter().map(|cell| [cell.0, cell.1]).collect();
            ByteBuf::from([&column.recent[..], cells.as_flattened(), &[column.added_peak]].concat())
        };
        Self {
            id: *id.as_bytes(),
            since: ring.first_step,
            heard: ring.last_step,
            condition: ring.state.clone(),
            seat: ring.seat.clone(),
            columns: ring.columns.iter().map(|column| column.as_deref().map(save_column)).collect(),
            problems: ring.problems.iter().map(|(name, problem)| (name.clone(), problem.severity)).collect(),
        }
    }
}

impl History {
    /// Serialises the history.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.serde_value(&SavedHistory {
            form: FORMAT_VERSION,
            step: self.step,
            sampled_end: self.sampled_end,
            cells: self.aggregate_count,
            rings: StreamedSequence(self.hosts.iter().map(SavedRing::new)),
            logs: self.logs.iter().map(|(id, log)| (*id.as_bytes(), log)).collect(),
            coverage: self.coverage.clone(),
            archive_end_hour: self.archive.end_hour,
            archive: self.archive.hosts.iter().map(|(id, host)| (*id.as_bytes(), host)).collect(),
        });
        out.into_bytes()
    }

    /// Restores history that was saved `age` ago, keeping what fits the current retention. The time since is a gap.
    pub fn restore_from_bytes(self, now: Timestamp, bytes: &[u8], age: Duration) -> Result<Self, RestoreError> {
        let mut history = self.load(bytes)?;
        history.resume(now, age);
        Ok(history)
    }

    /// Reads a saved history. [`History::resume`] then ties its steps to the clock.
    pub(super) fn load(self, bytes: &[u8]) -> Result<Self, RestoreError> {
        let Header { form } = Reader::new(bytes).serde_value().map_err(|_| RestoreError::Damaged)?;
        let saved = match u8::try_from(form) {
            Ok(2) => Reader::new(bytes).serde_value().ok().and_then(Format2::migrate),
            Ok(FORMAT_VERSION) => Reader::new(bytes).serde_value().ok(),
            _ => return Err(RestoreError::UnsupportedFormat(form)),
        };
        saved.and_then(|saved| self.load_saved(saved)).ok_or(RestoreError::Damaged)
    }

    /// Places the latest step `age` before `now`.
    pub(super) fn resume(&mut self, now: Timestamp, age: Duration) {
        self.step_zero_time = now.before(age + STEP_DURATION * self.step as u32);
        let restart_step = self.step_at(now);
        // Hosts in the first samples after a restart have not newly joined.
        self.startup_end_step = restart_step + STARTUP_STEPS;
        // After a pause of more than 30 s, add the gap to the rings at once, and drop the rings that have expired.
        if age > STEP_DURATION * STARTUP_STEPS as u32 {
            self.advance_to_step(restart_step);
            self.expire_day();
        }
        self.expire_logs();
    }

    /// Returns `None` if `saved` is inconsistent.
    fn load_saved(mut self, saved: SavedHistory) -> Option<Self> {
        let is_consistent = saved.step < STEP_MAX
            && saved.sampled_end <= saved.step + 1
            && saved.archive_end_hour <= saved.step / STEPS_PER_HOUR
            && saved.coverage.is_consistent()
            && saved.logs.iter().all(|(_, log)| log.presence.is_consistent() && log.stored_events.is_consistent());
        if !is_consistent {
            return None;
        }

        self.step = saved.step;
        self.sampled_end = saved.sampled_end;
        self.coverage = saved.coverage;
        self.logs = saved.logs.into_iter().map(|(id, log)| (NodeId::from_bytes(id), log)).collect();
        for ring in saved.rings.into_iter().take(HOSTS_MAX) {
            let (id, _) = self.logs.get_key_value(&NodeId::from_bytes(ring.id))?;
            self.hosts.insert(*id, self.load_ring(ring, saved.cells)?);
        }

        if !self.archive.is_enabled() {
            return Some(self);
        }
        if saved.archive_end_hour == 0 {
            // The file was written without an archive, so its older readings are gone.
            let lost = 0..self.day_start();
            for presence in self.logs.values_mut().map(|log| &mut log.presence).chain([&mut self.coverage]) {
                presence.set(lost.clone(), Status::Unknown, None);
            }
        }
        self.archive.end_hour = saved.archive_end_hour;
        for (id, columns) in saved.archive.into_iter().take(archive::HOSTS_MAX) {
            self.archive.restore_host(NodeId::from_bytes(id), columns, self.should_record_user_counts);
        }
        Some(self)
    }

    fn load_ring(&self, saved: SavedRing, cell_count: usize) -> Option<HostRingBuffers> {
        let mut ring = HostRingBuffers::new(saved.since.min(self.step), saved.condition);
        ring.last_step = saved.heard.clamp(ring.first_step, self.step);
        ring.seat = saved.seat;
        let to_open_problem = |(name, severity)| (name, OpenProblem::after_outage(severity, self.step));
        ring.problems = saved.problems.into_iter().map(to_open_problem).collect();

        for (metric, bytes) in Metric::ALL.into_iter().zip(saved.columns) {
            let Some(bytes) = bytes else { continue };
            if metric == Metric::Users && !self.should_record_user_counts {
                continue;
            }

            let (recent, rest) = bytes.split_first_chunk::<RECENT_SAMPLE_COUNT>()?;
            let (cells, added_peak) = rest.as_chunks::<2>();
            if !cells.is_empty() && cells.len() != cell_count {
                return None;
            }
            ring.columns[metric as usize] = Some(Box::new(MetricRingBuffer {
                recent: *recent,
                aggregates: resize_aggregate_buffer(cells, self.step, self.aggregate_count),
                added_peak: added_peak.first().copied().unwrap_or(0),
            }));
        }
        Some(ring)
    }
}

/// Copies the newest cells that were complete at `step` into a ring of `len` cells.
fn resize_aggregate_buffer(old: &[[u8; 2]], step: u64, len: usize) -> Box<[(u8, u8)]> {
    if old.is_empty() {
        return Box::default();
    }
    let mut new = vec![(MISSING_SAMPLE, MISSING_SAMPLE); len];
    for cell in (0..step / STEPS_PER_CELL).rev().take(len.min(old.len())) {
        new[ring_index(cell, len)] = old[ring_index(cell, old.len())].into();
    }
    new.into()
}
