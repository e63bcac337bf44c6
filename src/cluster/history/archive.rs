//! The hourly cells and the events that have left the last day.
//!
//! An hour is archived just before its first five-minute cell is overwritten, so it includes what backfill has added.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::archived_events::ArchivedEvents;
use super::cell::{Cell, Reading};
use super::metric::MISSING_SAMPLE;
use super::{AGGREGATES_PER_HOUR, DAY_HOURS, Metric, STEPS_PER_HOUR};
use crate::model::{HostCapacity, HostName, LabEvent, NodeId};

/// The memory limit of one host. Its events get what its cells leave.
pub(super) const HOST_BYTES_MAX: usize = 8 << 10;

/// Limits the archive to 16 MiB. Further hosts have only the last day.
pub(super) const HOSTS_MAX: usize = 2_048;

/// The most that the allocator adds to an allocation.
pub(super) const ALLOCATION_OVERHEAD_BYTES: usize = 32;

/// The archive of all hosts.
#[derive(Clone, Debug)]
pub(super) struct Archive {
    /// The number of hours in each column; 0 if the retention is a day or less.
    hour_count: usize,
    /// The first hour that is not archived.
    pub end_hour: u64,
    pub hosts: BTreeMap<NodeId, Box<ArchivedHost>>,
}

/// One host, in memory and in the history file. Columns start with the newest hour, and are empty until they have a value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ArchivedHost {
    #[serde(with = "crate::model::serde_adapters::text")]
    pub name: HostName,
    pub capacity: HostCapacity,
    /// For each hour, [`Cell::up`] in the low four bits and [`Cell::down`] in the high four.
    presence: ByteBuf,
    /// For each metric, the encoded mean and maximum of each hour.
    columns: [ByteBuf; Metric::ALL.len()],
    pub events: ArchivedEvents,
}

impl Archive {
    /// An empty archive for a history that retains `hours` in all.
    pub fn new(hours: u16) -> Self {
        // The newest archived hour overlaps the day.
        let hour_count = if hours > DAY_HOURS { usize::from(hours - DAY_HOURS) + 1 } else { 0 };
        Self { hour_count, end_hour: 0, hosts: BTreeMap::new() }
    }

    pub fn is_enabled(&self) -> bool {
        self.hour_count > 0
    }

    /// Adds empty hours up to `end_hour`, and drops as many of the oldest.
    pub fn advance_to_hour(&mut self, end_hour: u64) {
        let new_hours = end_hour.saturating_sub(self.end_hour).min(self.hour_count as u64) as usize;
        self.end_hour = self.end_hour.max(end_hour);

        for host in self.hosts.values_mut() {
            shift(&mut host.presence, new_hours, 0);
            for column in &mut host.columns {
                shift(column, 2 * new_hours, MISSING_SAMPLE);
            }
        }
        self.expire_events();
    }

    pub fn expire_events(&mut self) {
        let first_step = self.end_hour.saturating_sub(self.hour_count as u64) * STEPS_PER_HOUR;
        for host in self.hosts.values_mut() {
            host.events.remove_before(first_step);
        }
    }

    /// The position of `hour` in the columns.
    fn index(&self, hour: u64) -> Option<usize> {
        let index = self.end_hour.checked_sub(hour + 1)?;
        (index < self.hour_count as u64).then_some(index as usize)
    }

    /// Finds or adds a host. `None` if there is no room.
    fn host_mut(&mut self, id: NodeId, name: &HostName) -> Option<&mut ArchivedHost> {
        let has_room = self.is_enabled() && self.hosts.len() < HOSTS_MAX;
        if !has_room && !self.hosts.contains_key(&id) {
            return None;
        }
        Some(self.hosts.entry(id).or_insert_with(|| Box::new(ArchivedHost::new(name.clone()))))
    }

    pub fn record_hour(&mut self, id: NodeId, name: &HostName, capacity: HostCapacity, hour: u64, cell: &Cell) {
        let hour_count = self.hour_count;
        let Some(index) = self.index(hour) else { return };
        let Some(host) = self.host_mut(id, name) else { return };
        host.name.clone_from(name);
        host.capacity = capacity;

        host.presence.resize(hour_count, 0);
        host.presence[index] = (cell.down << 4 | cell.up) as u8;
        for (metric, column) in Metric::ALL.into_iter().zip(&mut host.columns) {
            let Some(reading) = cell.reading(metric) else { continue };
            column.resize(2 * hour_count, MISSING_SAMPLE);
            column[2 * index] = metric.encode(reading.mean);
            column[2 * index + 1] = metric.encode(reading.max);
        }
        host.enforce_memory_limit();
    }

    pub fn record_event(&mut self, id: NodeId, step: u64, event: &LabEvent) {
        if let Some(host) = self.host_mut(id, &event.name) {
            host.events.insert(step, &event.what, &event.reason);
            host.enforce_memory_limit();
        }
    }

    /// An hour of `host`, which is empty if it is not archived.
    pub fn cell(&self, host: &ArchivedHost, hour: u64) -> Cell {
        let Some(index) = self.index(hour) else { return Cell::default() };
        let (up, down) = split_presence(host.presence.get(index).copied().unwrap_or(0));
        let readings = Metric::ALL.map(|metric| {
            let bytes = host.columns[metric as usize].get(2 * index..2 * index + 2)?;
            Reading::decode(metric, (bytes[0], bytes[1]), up)
        });
        Cell { up, down, readings }
    }

    /// Adds a saved host, cut or extended to the current retention. Returns `None` if it is inconsistent.
    pub fn restore_host(&mut self, id: NodeId, mut host: Box<ArchivedHost>, keeps_user_counts: bool) -> Option<()> {
        if !host.is_consistent() {
            return None;
        }
        if !keeps_user_counts {
            host.columns[Metric::Users as usize] = ByteBuf::new();
        }

        resize(&mut host.presence, self.hour_count, 0);
        for column in &mut host.columns {
            resize(column, 2 * self.hour_count, MISSING_SAMPLE);
        }
        host.enforce_memory_limit();
        self.hosts.insert(id, host);
        Some(())
    }
}

impl ArchivedHost {
    fn new(name: HostName) -> Self {
        Self {
            name,
            capacity: HostCapacity::default(),
            presence: ByteBuf::new(),
            columns: Default::default(),
            events: ArchivedEvents::default(),
        }
    }

    /// Whether it was up in any archived hour.
    pub fn was_up(&self) -> bool {
        self.presence.iter().any(|byte| split_presence(*byte).0 > 0)
    }

    /// Whether its last archived change of state took it down.
    pub fn is_down(&self) -> bool {
        matches!(self.events.iter().rev().find_map(|event| event.state()), Some("suspected" | "left" | "dead"))
    }

    fn is_consistent(&self) -> bool {
        let fits_hour = |(up, down)| up + down <= AGGREGATES_PER_HOUR as u32;
        self.presence.iter().copied().map(split_presence).all(fits_hour)
            && self.columns.iter().all(|column| column.is_empty() || column.len() == 2 * self.presence.len())
            && self.events.is_consistent()
    }

    /// The memory that it occupies.
    pub fn size_bytes(&self) -> usize {
        let allocations = [size_of::<Self>(), self.name.as_str().len(), self.presence.capacity()]
            .into_iter()
            .chain(self.columns.iter().map(|column| column.capacity()));
        allocations.map(|bytes| bytes + ALLOCATION_OVERHEAD_BYTES).sum::<usize>() + self.events.size_bytes()
    }

    fn enforce_memory_limit(&mut self) {
        let cell_bytes = self.size_bytes() - self.events.size_bytes();
        self.events.shrink_to(HOST_BYTES_MAX.saturating_sub(cell_bytes));
    }
}

fn split_presence(byte: u8) -> (u32, u32) {
    (u32::from(byte & 0xf), u32::from(byte >> 4))
}

/// Inserts `count` times `filler` at the start of a column that is in use, keeping its length.
fn shift(column: &mut [u8], count: usize, filler: u8) {
    if !column.is_empty() {
        column.rotate_right(count);
        column[..count].fill(filler);
    }
}

/// Changes the length of a column that is in use.
fn resize(column: &mut Vec<u8>, len: usize, filler: u8) {
    if !column.is_empty() {
        column.resize(len, filler);
        column.shrink_to_fit();
    }
}
