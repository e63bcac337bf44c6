//! Converts history files of format 2, which releases up to 2.1.0 wrote.
//!
//! That format has readings in five-minute *cells*, and events. It lacks each host's *presence* (when it was up or
//! down) and the *coverage* (when the whole lab was observed), so both are derived. A *step* is 5 s.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_bytes::ByteBuf;

use super::archive::Columns;
use super::event::{Event, EventKind};
use super::event_list::EventList;
use super::log::HostLog;
use super::metric::MISSING_SAMPLE;
use super::persistence::{FORMAT_VERSION, SavedHistory, SavedRing};
use super::presence::{Presence, Status, Steps, overlap};
use super::ring::ring_index;
use super::timeline::{divide, slot_around};
use super::{
    AGGREGATES_PER_HOUR, DAY_HOURS, FIRST_STEP, RECENT_SAMPLE_COUNT, RecordedHostState, STEPS_PER_CELL, STEPS_PER_HOUR,
};
use crate::facts::Severity;
use crate::model::{HostCapacity, NodeId};

type Logs = BTreeMap<[u8; 6], HostLog>;

#[derive(Deserialize)]
pub(super) struct Format2 {
    step: u32,
    cells: usize,
    hosts: Vec<Host>,
    events: Vec<StateChange>,
    /// The periods that were *backfilled*: fetched from a peer.
    hearsay: Vec<BackfilledRange>,
    #[serde(default)]
    problem_events: Vec<ProblemChange>,
    #[serde(default)]
    archive_end_hour: u32,
    #[serde(default)]
    archive: Vec<([u8; 6], ArchivedHost)>,
}

#[derive(Deserialize)]
struct Host {
    name: String,
    #[serde(default)]
    capacity: HostCapacity,
    #[serde(flatten)]
    ring: SavedRing,
}

#[derive(Deserialize)]
struct StateChange {
    step: u32,
    host: [u8; 6],
    name: String,
    before: Option<RecordedHostState>,
    now: RecordedHostState,
}

#[derive(Deserialize)]
struct ProblemChange {
    step: u32,
    host: [u8; 6],
    name: String,
    severity: Option<Severity>,
    reason: String,
}

#[derive(Deserialize)]
struct BackfilledRange {
    by: String,
    from: u32,
    to: u32,
}

#[derive(Deserialize)]
struct ArchivedHost {
    name: String,
    capacity: HostCapacity,
    /// For each hour from the newest, the cells in which it was up in the low four bits, and down in the high four.
    presence: ByteBuf,
    columns: [ByteBuf; 4],
    events: EventList,
}

impl Format2 {
    /// Returns `None` if the data is inconsistent.
    pub fn migrate(mut self) -> Option<SavedHistory> {
        let day_cells = AGGREGATES_PER_HOUR..=usize::from(DAY_HOURS) * AGGREGATES_PER_HOUR;
        if !day_cells.contains(&self.cells) || u64::from(self.archive_end_hour) * STEPS_PER_HOUR > self.step.into() {
            return None;
        }
        // Steps cannot be negative, so all are shifted to leave room for fetching an earlier month from peers. The
        // shift is a multiple of each ring buffer's length, so every reading keeps its index.
        let shift = FIRST_STEP.next_multiple_of(self.cells as u64 * STEPS_PER_HOUR);
        let step = u64::from(self.step) + shift;
        let archive_end_hour = u64::from(self.archive_end_hour) + shift / STEPS_PER_HOUR;
        for host in &mut self.hosts {
            host.ring.since = host.ring.since.saturating_add(shift).min(step);
            host.ring.heard = host.ring.heard.saturating_add(shift).min(step);
        }

        let mut logs = self.event_logs(shift)?;
        for (id, host) in &self.archive {
            add_archived_presence(logs.get_mut(id)?, &host.presence, archive_end_hour);
        }
        self.add_day_presence(&mut logs, step);
        for log in logs.values_mut() {
            start_presence_at_join(log);
        }
        let coverage = self.mark_sources(&mut logs, shift);

        let archive = self.archive.into_iter().map(|(id, host)| {
            let mut columns = host.columns.into_iter();
            (id, Columns::new(std::array::from_fn(|_| columns.next().unwrap_or_default())))
        });
        Some(SavedHistory {
            form: FORMAT_VERSION,
            step,
            sampled_end: step + 1,
            cells: self.cells,
            rings: self.hosts.into_iter().map(|host| host.ring).collect(),
            logs: logs.into_iter().collect(),
            coverage,
            archive_end_hour,
            archive: archive.collect(),
        })
    }

    fn event_logs(&self, shift: u64) -> Option<Logs> {
        let mut logs = Logs::new();
        for host in &self.hosts {
            log_of(&mut logs, host.ring.id, &host.name)?.capacity = host.capacity;
        }
        for (id, host) in &self.archive {
            if !host.events.is_consistent() {
                return None;
            }
            let log = log_of(&mut logs, *id, &host.name)?;
            log.capacity = log.capacity.or(host.capacity);
            for event in host.events.iter() {
                log.stored_events.insert(event.step + shift, event.kind, event.reason);
            }
        }

        for event in &self.events {
            let host = self.hosts.iter().find(|host| host.ring.id == event.host);
            let (kind, reason) =
                event.now.event(event.before.as_ref(), host.and_then(|host| host.ring.seat.as_deref()));
            log_of(&mut logs, event.host, &event.name)?.stored_events.insert(
                u64::from(event.step) + shift,
                kind,
                &reason,
            );
        }
        for event in &self.problem_events {
            let kind = event.severity.map_or(EventKind::Recovered, EventKind::Problem);
            let log = log_of(&mut logs, event.host, &event.name)?;
            log.stored_events.insert(u64::from(event.step) + shift, kind, &event.reason);
        }
        Some(logs)
    }

    /// Derives the presence of the last day. A host was up in the cells that have a sample, unless its events say that
    /// it was down. A cell in which no host has a sample is left alone.
    fn add_day_presence(&self, logs: &mut Logs, step: u64) {
        let day = (step / STEPS_PER_CELL - self.cells as u64) * STEPS_PER_CELL..step + 1;
        let mut observed = BTreeSet::new();
        for Host { ring, .. } in &self.hosts {
            let Some(log) = logs.get_mut(&ring.id) else { continue };
            for cell in divide(overlap(&day, &(ring.since..ring.heard + 1)), STEPS_PER_CELL) {
                if ring.columns.iter().flatten().any(|column| has_sample(column, &cell, step)) {
                    observed.insert(cell.start / STEPS_PER_CELL);
                    log.presence.set(cell, Status::Up, None);
                }
            }
        }

        for log in logs.values_mut() {
            let changes: Vec<Event<'_>> = log.stored_events.iter().filter(|event| event.state().is_some()).collect();
            for (index, change) in changes.iter().enumerate().filter(|(_, change)| change.is_departure()) {
                let outage = change.step..changes.get(index + 1).map_or(day.end, |next| next.step);
                for cell in divide(overlap(&day, &outage), STEPS_PER_CELL) {
                    // A cell that is full of readings during an outage was backfilled, which added no event for the
                    // host's return. It stays up.
                    let is_backfilled = log.presence.count(cell.clone(), Status::Up) == STEPS_PER_CELL;
                    if observed.contains(&(cell.start / STEPS_PER_CELL)) && !is_backfilled {
                        log.presence.set(cell, Status::Down, None);
                    }
                }
            }
        }
    }

    /// Marks each backfilled period as fetched from its peer, or from a default id if the peer's name is unknown.
    /// Returns the coverage: the times at which any host was up, without the backfilled periods.
    fn mark_sources(&self, logs: &mut Logs, shift: u64) -> Presence {
        let mut coverage = Presence::default();
        for steps in logs.values().flat_map(|log| log.presence.ranges(0..log.presence.end(), Status::Up)) {
            coverage.set(steps, Status::Up, None);
        }

        for range in &self.hearsay {
            let steps = overlap(&(u64::from(range.from) + shift..u64::from(range.to) + shift), &(0..coverage.end()));
            let source = logs.iter().find(|(_, log)| log.name.as_str() == range.by).map(|(id, _)| *id);
            for log in logs.values_mut() {
                let runs: Vec<_> = log.presence.runs(steps.clone()).filter(|run| run.is_first_hand()).collect();
                for run in runs {
                    log.presence.set(run.steps, run.status, Some(NodeId::from_bytes(source.unwrap_or_default())));
                }
            }
            coverage.set(steps, Status::Unknown, None);
        }
        coverage
    }
}

fn log_of<'a>(logs: &'a mut Logs, id: [u8; 6], name: &str) -> Option<&'a mut HostLog> {
    Some(logs.entry(id).or_insert(HostLog::new(name.parse().ok()?)))
}

/// Removes the presence just before a host joined, which arises because the archive counts its first cell in full. The
/// `joined` event would otherwise be hidden, as for a host that had been up all along.
fn start_presence_at_join(log: &mut HostLog) {
    let Some(join) = log.stored_events.iter().find(|event| event.kind == EventKind::Joined) else { return };
    if join.step < log.presence.start() + STEPS_PER_CELL {
        log.presence.set(0..join.step, Status::Unknown, None);
    }
}

/// Whether one metric has a reading in `cell`. `column` holds a sample for each step of the last ten minutes, and then
/// a mean and a maximum for each cell.
fn has_sample(column: &[u8], cell: &Steps, latest_step: u64) -> bool {
    let Some((recent, cells)) = column.split_at_checked(RECENT_SAMPLE_COUNT) else { return false };
    if latest_step - cell.start < RECENT_SAMPLE_COUNT as u64 {
        return cell.clone().any(|step| recent[ring_index(step, RECENT_SAMPLE_COUNT)] != MISSING_SAMPLE);
    }
    cells.len() >= 2 && cells[2 * ring_index(cell.start / STEPS_PER_CELL, cells.len() / 2)] != MISSING_SAMPLE
}

/// Derives presence from the archive, which only counts each hour's cells up and down. An outage is therefore placed at
/// the hour's first departure, or else at its start. In a fully observed hour, two cells down and a crash at 10:18 give
/// an outage from 10:20 to 10:30.
fn add_archived_presence(log: &mut HostLog, hours: &[u8], end_hour: u64) {
    let hours: Vec<(u64, &u8)> = (1..end_hour).rev().zip(hours).collect();
    for (hour, byte) in hours.into_iter().rev() {
        let hour = slot_around(hour * STEPS_PER_HOUR, STEPS_PER_HOUR);
        let down = u64::from(byte >> 4) * STEPS_PER_CELL;
        let observed = (u64::from(byte & 0xf) * STEPS_PER_CELL + down).min(STEPS_PER_HOUR);
        // The observed part of an hour is placed at its end if the hour follows a gap.
        let follows_gap = log.presence.at(hour.start - 1).status == Status::Unknown;
        let start = if follows_gap { hour.end - observed } else { hour.start };

        let departure = log.stored_events.since(start).find(Event::is_departure).filter(|event| event.step < hour.end);
        let down_start = departure.map_or(start, |event| event.step.next_multiple_of(STEPS_PER_CELL));
        // Move the outage earlier if it would extend beyond the observed part.
        let down_start = down_start.min(start + observed - down);
        log.presence.set(start..start + observed, Status::Up, None);
        log.presence.set(down_start..down_start + down, Status::Down, None);
    }
}
