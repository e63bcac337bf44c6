//! The history's readings from before the last day, reduced to one *cell* (mean and maximum) per host, metric and hour.
//!
//! An hour is archived just before its first five-minute cell is overwritten, so it includes what has been fetched from
//! peers in the meantime.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::cell::{Cell, Reading};
use super::metric::MISSING_SAMPLE;
use super::{DAY_HOURS, Metric};
use crate::model::NodeId;

/// Limits the month to 24 MiB. Further hosts have only the readings of the last day.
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
    pub hosts: BTreeMap<NodeId, Columns>,
}

/// For each metric, the encoded mean and any maximum of each hour, starting with the newest. A column is empty until it has a value.
pub(super) type Columns = Box<[ByteBuf; Metric::ALL.len()]>;

fn bytes_per_hour(metric: Metric) -> usize {
    if metric.has_peak() { 2 } else { 1 }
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

        for columns in self.hosts.values_mut() {
            for (metric, column) in Metric::ALL.into_iter().zip(columns.iter_mut()) {
                shift(column, bytes_per_hour(metric) * new_hours, MISSING_SAMPLE);
            }
        }
    }

    /// The position of `hour` in the columns.
    fn index(&self, hour: u64) -> Option<usize> {
        let index = self.end_hour.checked_sub(hour + 1)?;
        (index < self.hour_count as u64).then_some(index as usize)
    }

    pub fn record_hour(&mut self, id: NodeId, hour: u64, cell: &Cell) {
        let Some(index) = self.index(hour) else { return };
        if self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(&id) {
            return;
        }

        for metric in Metric::ALL {
            let Some(reading) = cell.reading(metric) else { continue };
            let width = bytes_per_hour(metric);
            let column = &mut self.hosts.entry(id).or_default()[metric as usize];
            column.resize(width * self.hour_count, MISSING_SAMPLE);
            let bytes: [u8; 2] = reading.encode(metric).into();
            column[width * index..][..width].copy_from_slice(&bytes[..width]);
        }
    }

    /// The readings of an hour, which are empty if the hour is not archived. The archive stores no uptime, so the
    /// caller supplies `up`, the number of 5 s steps in which the host was up. It becomes the readings' weight.
    pub fn cell(&self, id: NodeId, hour: u64, up: u64) -> Cell {
        let (Some(index), Some(columns)) = (self.index(hour), self.hosts.get(&id)) else { return Cell::default() };
        let readings = Metric::ALL.map(|metric| {
            let width = bytes_per_hour(metric);
            let bytes = columns[metric as usize].get(width * index..width * (index + 1))?;
            // A metric without a stored maximum has one byte, which serves as both mean and maximum.
            Reading::decode(metric, (bytes[0], bytes[width - 1]), up)
        });
        Cell { up, down: 0, readings }
    }

    /// Adds a saved host, cut or extended to the current retention.
    pub fn restore_host(&mut self, id: NodeId, mut columns: Columns, keeps_user_counts: bool) {
        if !keeps_user_counts {
            columns[Metric::Users as usize] = ByteBuf::new();
        }
        for (metric, column) in Metric::ALL.into_iter().zip(columns.iter_mut()) {
            resize(column, bytes_per_hour(metric) * self.hour_count, MISSING_SAMPLE);
        }
        self.hosts.insert(id, columns);
    }

    /// The memory that a host occupies.
    pub fn host_bytes(&self, id: NodeId) -> usize {
        let columns = self.hosts.get(&id).into_iter().flat_map(|columns| columns.iter());
        columns.map(|column| size_of::<ByteBuf>() + column.capacity() + ALLOCATION_OVERHEAD_BYTES).sum()
    }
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
