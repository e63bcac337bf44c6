//! Reads a host's day and its archive as one sequence of cells, and moves hours from the first to the second.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::archive::ArchivedHost;
use super::cell::{Cell, Reading};
use super::ring::HostRingBuffers;
use super::{
    AGGREGATES_PER_HOUR, DAY_HOURS, History, Metric, RecordedHostState, STEPS_PER_AGGREGATE, STEPS_PER_HOUR,
    StateChange,
};
use crate::model::{HostCapacity, HostName, NodeId};

pub(super) const CELLS_PER_HOUR: u64 = AGGREGATES_PER_HOUR as u64;
pub(super) const STEPS_PER_CELL: u64 = STEPS_PER_AGGREGATE as u64;

/// The numbers of consecutive five-minute cells. Before the last day, a slot must be a whole hour.
pub(super) type Slot = Range<u64>;

pub(super) fn hour_slot(hour: u64) -> Slot {
    hour * CELLS_PER_HOUR..(hour + 1) * CELLS_PER_HOUR
}

/// All that is known about one host id.
pub(super) struct Timeline<'a> {
    history: &'a History,
    pub id: NodeId,
    pub name: &'a HostName,
    /// `None` if the host has been down for a day.
    pub ring: Option<&'a HostRingBuffers>,
    pub archived: Option<&'a ArchivedHost>,
    is_down_in_archive: bool,
    state_changes: Vec<&'a StateChange>,
}

impl Timeline<'_> {
    pub fn capacity(&self) -> HostCapacity {
        let archived = self.archived.map(|host| host.capacity).unwrap_or_default();
        self.ring.map_or(archived, |ring| ring.capacity.or(archived))
    }

    /// `observed` comes from [`History::observed_cells`].
    fn read(&self, slot: &Slot, observed: &BTreeSet<u64>) -> Cell {
        let archive = &self.history.archive;
        let hour = slot.start / CELLS_PER_HOUR;
        if slot.start < self.history.day_cells().start && hour < archive.end_hour {
            return self.archived.map(|host| archive.cell(host, hour)).unwrap_or_default();
        }
        observed.range(slot.clone()).map(|cell| self.read_day_cell(*cell)).fold(Cell::default(), Cell::merge)
    }

    fn read_day_cell(&self, cell: u64) -> Cell {
        let readings = Metric::ALL.map(|metric| self.history.day_reading(self.ring?, metric, cell));
        let is_up = readings.iter().any(Option::is_some);
        let is_down = !is_up && self.was_down_at((cell + 1) * STEPS_PER_CELL - 1);
        Cell { up: is_up.into(), down: is_down.into(), readings }
    }

    /// A host without samples need not be down: this daemon may have been isolated.
    fn was_down_at(&self, step: u64) -> bool {
        let Some(ring) = self.ring.filter(|ring| ring.first_step <= step) else { return self.is_down_in_archive };
        let next_change = self.state_changes.iter().find(|change| change.step > step);
        let state = next_change.map_or(Some(&ring.state), |change| change.old_state.as_ref());
        !state.is_none_or(RecordedHostState::is_alive)
    }
}

/// Reads a slot of a host that has one timeline for each address that it has had.
pub(super) fn read_host(timelines: &[Timeline<'_>], slot: &Slot, observed: &BTreeSet<u64>) -> Cell {
    let mut merged = Cell::default();
    let mut observed_count = 0;
    for timeline in timelines {
        let cell = timeline.read(slot, observed);
        observed_count = observed_count.max(cell.up + cell.down);
        merged = merged.merge(cell);
    }

    let up = merged.up.min(observed_count);
    Cell { up, down: observed_count - up, ..merged }
}

impl History {
    /// The five-minute cells that the ring buffers hold, including the open one.
    pub(super) fn day_cells(&self) -> Slot {
        let open_cell = self.step / STEPS_PER_CELL;
        open_cell.saturating_sub(self.aggregate_count as u64)..open_cell + 1
    }

    fn day_reading(&self, ring: &HostRingBuffers, metric: Metric, cell: u64) -> Option<Reading> {
        let column = ring.columns[metric as usize].as_ref()?;
        Reading::decode(metric, column.aggregate(metric, cell, self.step, self.aggregate_count), 1)
    }

    /// The cells of the day within `cells` in which any host has a sample.
    pub(super) fn observed_cells(&self, cells: Slot) -> BTreeSet<u64> {
        let has_sample = |ring, cell| Metric::ALL.iter().any(|metric| self.day_reading(ring, *metric, cell).is_some());
        let day = self.day_cells();
        (cells.start.max(day.start)..cells.end.min(day.end))
            .filter(|cell| self.hosts.values().any(|ring| has_sample(ring, *cell)))
            .collect()
    }

    fn timelines_by_id(&self) -> impl Iterator<Item = Timeline<'_>> {
        let mut state_changes: BTreeMap<NodeId, Vec<&StateChange>> = BTreeMap::new();
        for change in &self.events {
            state_changes.entry(change.host).or_default().push(change);
        }
        let mut names: BTreeMap<_, _> = self.archive.hosts.iter().map(|(id, host)| (*id, &host.name)).collect();
        names.extend(self.hosts.iter().map(|(id, ring)| (*id, &ring.name)));

        names.into_iter().map(move |(id, name)| {
            let archived = self.archive.hosts.get(&id).map(Box::as_ref);
            Timeline {
                history: self,
                id,
                name,
                ring: self.hosts.get(&id),
                archived,
                is_down_in_archive: archived.is_some_and(ArchivedHost::is_down),
                state_changes: state_changes.remove(&id).unwrap_or_default(),
            }
        })
    }

    /// The timelines of each name, starting with the one that was seen last.
    pub(super) fn timelines(&self) -> BTreeMap<&HostName, Vec<Timeline<'_>>> {
        let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for timeline in self.timelines_by_id() {
            by_name.entry(timeline.name).or_default().push(timeline);
        }
        for timelines in by_name.values_mut() {
            timelines.sort_by_key(|timeline| std::cmp::Reverse(timeline.ring.map(|ring| ring.last_step)));
        }
        by_name
    }

    /// Archives the hours that start a day or more before `target_step`.
    pub(super) fn archive_expiring_hours(&mut self, target_step: u64) {
        let end_hour = (target_step / STEPS_PER_HOUR + 1).saturating_sub(DAY_HOURS.into());
        if !self.archive.is_enabled() || end_hour <= self.archive.end_hour {
            return;
        }
        self.archive.hosts.retain(|id, host| host.was_up() || self.hosts.contains_key(id));

        let first_hour = self.archive.end_hour.max(self.day_cells().start / CELLS_PER_HOUR);
        for hour in first_hour..end_hour.min(self.step / STEPS_PER_HOUR + 1) {
            self.archive_hour(hour);
        }
        self.archive.advance_to_hour(end_hour);
    }

    fn archive_hour(&mut self, hour: u64) {
        let slot = hour_slot(hour);
        let observed = self.observed_cells(slot.clone());
        let read = |host: Timeline<'_>| (host.id, host.name.clone(), host.capacity(), host.read(&slot, &observed));
        let hosts: Vec<_> = self.timelines_by_id().map(read).collect();

        self.archive.advance_to_hour(hour + 1);
        for (id, name, capacity, cell) in hosts {
            if cell.up + cell.down > 0 {
                self.archive.record_hour(id, &name, capacity, hour, &cell);
            }
        }
    }
}
