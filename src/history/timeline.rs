//! Lets the rest of the history read and add a host's readings without knowing where they are stored.
//!
//! The *rings* hold the last day in five-minute *cells*. Older readings move to the *archive*, which holds them by the
//! hour. A *slot* is a cell or an hour, and a *step* is 5 s.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::cell::{Cell, Reading, Readings};
use super::log::HostLog;
use super::presence::{Presence, Status, Steps, overlap};
use super::ring::HostRingBuffers;
use super::{DAY_HOURS, HOSTS_MAX, History, Metric, RecordedHostState, STEPS_PER_CELL, STEPS_PER_HOUR};
use crate::model::{HostName, NodeId};

/// Divides `steps` at the multiples of `width`.
pub(super) fn divide(steps: Steps, width: u64) -> impl Iterator<Item = Steps> {
    (steps.start / width..steps.end.div_ceil(width))
        .map(move |number| overlap(&steps, &(number * width..(number + 1) * width)))
        .filter(|part| !part.is_empty())
}

/// The cell or hour of this `width` that includes `step`.
pub(super) fn slot_around(step: u64, width: u64) -> Steps {
    step / width * width..(step / width + 1) * width
}

/// All that is known under one host name.
pub(super) struct Timeline<'a> {
    history: &'a History,
    /// One for each address that the host has had, starting with the latest.
    pub logs: Vec<(NodeId, &'a HostLog)>,
    /// When the host was up or down, combined over all its addresses.
    pub presence: Cow<'a, Presence>,
}

impl Timeline<'_> {
    /// `None` if the host has been down for a day.
    pub fn ring(&self) -> Option<&HostRingBuffers> {
        self.history.hosts.get(&self.logs[0].0)
    }

    /// Reads `steps`, which are part of one hour.
    pub fn read(&self, steps: &Steps) -> Cell {
        let cells = self.logs.iter().map(|(id, _)| self.history.read(*id, steps));
        Cell {
            up: self.presence.count(steps.clone(), Status::Up),
            down: self.presence.count(steps.clone(), Status::Down),
            ..cells.reduce(Cell::merge).unwrap_or_default()
        }
    }
}

impl History {
    /// The first step that the ring buffers hold. They keep `aggregate_count` finished cells before the current one.
    pub(super) fn day_start(&self) -> u64 {
        (self.step / STEPS_PER_CELL).saturating_sub(self.aggregate_count as u64) * STEPS_PER_CELL
    }

    /// Divides `steps` into the shortest slots that are stored.
    pub(super) fn slots(&self, steps: Steps) -> impl Iterator<Item = Steps> {
        divide(steps, STEPS_PER_HOUR).flat_map(|hour| {
            let width = if self.is_archived(hour.start) { STEPS_PER_HOUR } else { STEPS_PER_CELL };
            divide(hour, width)
        })
    }

    /// Whether `step` is read from the archive. The newest archived hour overlaps the rings, which are finer and so
    /// answer for as long as they hold the step.
    fn is_archived(&self, step: u64) -> bool {
        step < self.day_start() && step / STEPS_PER_HOUR < self.archive.end_hour
    }

    /// The readings of a host in `steps`, which are part of one hour.
    pub(super) fn read(&self, id: NodeId, steps: &Steps) -> Cell {
        let Some(log) = self.logs.get(&id) else { return Cell::default() };
        if self.is_archived(steps.start) {
            let up = log.presence.count(steps.clone(), Status::Up);
            return self.archive.cell(id, steps.start / STEPS_PER_HOUR, up);
        }

        let Some(ring) = self.hosts.get(&id) else { return Cell::default() };
        let cells = divide(overlap(steps, &(self.day_start()..self.step + 1)), STEPS_PER_CELL).map(|part| {
            let up = log.presence.count(part.clone(), Status::Up);
            let readings = Metric::ALL.map(|metric| {
                let column = ring.columns[metric as usize].as_ref()?;
                Reading::decode(metric, column.read(metric, &part, self.step, self.aggregate_count), up)
            });
            Cell { up, down: 0, readings }
        });
        cells.reduce(Cell::merge).unwrap_or_default()
    }

    /// Adds readings from a peer or a file for `steps`; `read` supplies those of each slot. Means are weighted by time:
    /// 40 known steps at 10% and 20 new ones at 40% give 20%. Call it before marking the host as up in `steps`, or the
    /// new steps would count as known too.
    pub(super) fn add_readings(&mut self, id: NodeId, steps: &Steps, read: impl Fn(&Steps) -> Readings) {
        let Some(log) = self.logs.get(&id) else { return };
        let known_steps = |part: &Steps, width| log.presence.count(slot_around(part.start, width), Status::Up);

        // A step that both the archive and the rings hold is added to both.
        for part in divide(overlap(steps, &(0..self.archive.end_hour * STEPS_PER_HOUR)), STEPS_PER_HOUR) {
            let hour = part.start / STEPS_PER_HOUR;
            let known = self.archive.cell(id, hour, known_steps(&part, STEPS_PER_HOUR));
            self.archive.record_hour(id, hour, &known.merge(Cell { readings: read(&part), ..Cell::default() }));
        }

        let in_day = overlap(steps, &(self.day_start()..self.step + 1));
        if in_day.is_empty() || self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(&id) {
            return;
        }
        let ring = self.hosts.entry(id).or_insert_with(|| HostRingBuffers::new(in_day.start, RecordedHostState::Up));
        ring.first_step = ring.first_step.min(in_day.start);
        ring.last_step = ring.last_step.max(in_day.end - 1);
        for part in divide(in_day, STEPS_PER_CELL) {
            let known = known_steps(&part, STEPS_PER_CELL);
            for (metric, reading) in Metric::ALL.into_iter().zip(read(&part)) {
                let Some(reading) = reading else { continue };
                let column = ring.column_with_cells(metric, self.step, self.aggregate_count);
                column.add(metric, &part, reading, known, self.step);
            }
        }
    }

    pub(super) fn timelines(&self) -> BTreeMap<&HostName, Timeline<'_>> {
        let mut logs: Vec<(NodeId, &HostLog)> = self.logs.iter().map(|(id, log)| (*id, log)).collect();
        logs.sort_by_cached_key(|(id, _)| Reverse(self.hosts.get(id).map(|ring| ring.last_step)));

        let mut timelines = BTreeMap::new();
        for (id, log) in logs {
            let empty = Timeline { history: self, logs: Vec::new(), presence: Cow::Borrowed(&log.presence) };
            let timeline = timelines.entry(&log.name).or_insert(empty);
            if !timeline.logs.is_empty() {
                add_other_address(timeline.presence.to_mut(), &log.presence);
            }
            timeline.logs.push((id, log));
        }
        timelines
    }

    /// Archives the hours that start a day or more before `target_step`. Call it before the rings advance to that step
    /// and drop the first cells of those hours.
    pub(super) fn archive_expiring_hours(&mut self, target_step: u64) {
        // The end is exclusive: in hour 100, hour 76 began at least a day ago, so `end_hour` is 77.
        let end_hour = (target_step / STEPS_PER_HOUR + 1).saturating_sub(DAY_HOURS.into());
        if !self.archive.is_enabled() || end_hour <= self.archive.end_hour {
            return;
        }

        // Copy only the hours that the rings hold, up to and including that of their latest step. After a long gap,
        // such as a suspend, the hours from there to `end_hour` stay empty.
        let first_hour = self.archive.end_hour.max(self.day_start() / STEPS_PER_HOUR);
        for hour in first_hour..end_hour.min(self.step / STEPS_PER_HOUR + 1) {
            let steps = slot_around(hour * STEPS_PER_HOUR, STEPS_PER_HOUR);
            let cells: Vec<_> = self.hosts.keys().map(|id| (*id, self.read(*id, &steps))).collect();
            self.archive.advance_to_hour(hour + 1);
            for (id, cell) in cells {
                self.archive.record_hour(id, hour, &cell);
            }
        }
        self.archive.advance_to_hour(end_hour);
    }
}

/// A host was up if it was up at any of its addresses.
fn add_other_address(presence: &mut Presence, other: &Presence) {
    for run in other.runs(0..other.end()) {
        let ranges = match run.status {
            Status::Up => vec![run.steps],
            Status::Down => presence.ranges(run.steps, Status::Unknown).collect(),
            Status::Unknown => continue,
        };
        for steps in ranges {
            presence.set(steps, run.status, run.source);
        }
    }
}
