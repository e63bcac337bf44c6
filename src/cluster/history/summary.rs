//! Summarises the use of each host and of the whole lab over a period.

use super::cell::{Cell, Reading};
use super::timeline::{CELLS_PER_HOUR, STEPS_PER_CELL, Slot, hour_slot, read_host};
use super::{History, Metric, STEP_DURATION};
use crate::model::{HistoryPeriod, HistorySpan, HistorySummary, HostCapacity, HostUsage, Timestamp, UsageSummary};

const CELL_SECONDS: u64 = STEPS_PER_CELL * STEP_DURATION.as_secs();

/// From this mean, all GPUs count as busy. It allows for the moments between two jobs.
const ALL_BUSY_PERCENT: f64 = 99.0;

/// The hosts' sums in one slot.
#[derive(Clone, Copy, Default)]
struct LabSlot {
    /// The readings are weighted by the size of each host.
    cell: Cell,
    /// The load of each host, multiplied by the cells in which it was up.
    load_sum: f64,
    /// The most cells for which any host was observed.
    observed: u32,
}

impl History {
    /// Summarises `period`, which is widened to whole cells.
    #[must_use]
    pub fn summarise(&self, now: Timestamp, period: HistoryPeriod) -> HistorySummary {
        let covered_seconds = self.empty_reply(now, self.retention_hours).since_seconds;
        let since_seconds = period.since_seconds.min(covered_seconds);
        let slots = self.slots(now, HistoryPeriod { since_seconds, ..period });
        let uncovered_cells = (period.since_seconds - since_seconds) / CELL_SECONDS;
        let period_cells = (uncovered_cells + cell_count(&slots)) as f64;
        let observed = self.observed_cells(self.day_cells());

        let mut hosts = Vec::new();
        let mut lab_slots = vec![LabSlot::default(); slots.len()];
        let mut lab_capacities = Vec::new();
        let mut lab_period_cells = 0.0;
        for (name, timelines) in self.timelines() {
            let cells: Vec<Cell> = slots.iter().map(|slot| read_host(&timelines, slot, &observed)).collect();
            let is_listed = timelines[0].ring.is_some();
            if !cells.iter().any(|cell| cell.up > 0 || is_listed && cell.down > 0) {
                continue;
            }

            let capacity = timelines[0].capacity();
            let member_slots = if is_listed { cells.len() } else { slots_before_retirement(&cells) };
            if member_slots == cells.len() {
                lab_capacities.push(capacity);
            }
            lab_period_cells += period_cells - cell_count(&slots[member_slots..]) as f64;
            for (lab_slot, cell) in lab_slots.iter_mut().zip(&cells[..member_slots]) {
                lab_slot.add(*cell, capacity);
            }
            hosts.push(HostUsage { name: name.clone(), usage: usage(&cells, capacity, period_cells) });
        }

        HistorySummary {
            since_seconds: period.since_seconds,
            until_seconds: period.until_seconds,
            covered_seconds,
            unrecorded_hosts: if period.is_within_day() {
                self.unrecorded_host_count
            } else {
                self.unarchived_host_count()
            },
            total: lab_usage(&lab_slots, &lab_capacities, lab_period_cells),
            lab: self.lab_span(now, period, &slots, &lab_slots),
            hosts,
        }
    }

    fn lab_span(&self, now: Timestamp, period: HistoryPeriod, slots: &[Slot], sums: &[LabSlot]) -> HistorySpan {
        let width = if period.is_within_day() { 1 } else { CELLS_PER_HOUR };
        let mut points = std::collections::BTreeMap::<u64, Cell>::new();
        for (slot, sum) in slots.iter().zip(sums) {
            let point = points.entry(slot.start / width).or_default();
            *point = point.merge(sum.cell);
        }

        let last_step = points.keys().next_back().map_or(self.step, |point| point * width * STEPS_PER_CELL);
        let mut figures = super::period::to_series(&points.into_values().collect::<Vec<_>>());
        figures.retain(|series| series.figure != Metric::Users.name());
        figures.iter_mut().for_each(|series| series.max.clear());
        HistorySpan {
            step_seconds: (width * CELL_SECONDS) as u32,
            ended_seconds: self.age_of_step(now, last_step),
            figures,
        }
    }

    /// Divides `period` into the shortest slots that are stored.
    fn slots(&self, now: Timestamp, period: HistoryPeriod) -> Vec<Slot> {
        let mut slots = Vec::new();
        if period.until_seconds > period.since_seconds {
            return slots;
        }

        let mut cell = self.step_at_age(now, period.since_seconds) / STEPS_PER_CELL;
        let last_cell = self.step_at_age(now, period.until_seconds) / STEPS_PER_CELL;
        while cell <= last_cell {
            let slot = if cell < self.day_cells().start { hour_slot(cell / CELLS_PER_HOUR) } else { cell..cell + 1 };
            cell = slot.end;
            slots.push(slot);
        }
        slots
    }
}

impl LabSlot {
    fn add(&mut self, mut cell: Cell, capacity: HostCapacity) {
        if let (Some(load), Some(cores)) = (cell.reading(Metric::Load), capacity.cores) {
            self.load_sum += load.mean / 100.0 * cores as f64 * f64::from(cell.up);
        }
        self.observed = self.observed.max(cell.up + cell.down);

        let sizes = [capacity.cores, capacity.memory_total_bytes, capacity.gpus];
        for (metric, size) in [Metric::Load, Metric::Memory, Metric::Gpus].into_iter().zip(sizes) {
            if let Some(reading) = &mut cell.readings[metric as usize] {
                reading.weight *= size.unwrap_or(1).max(1) as f64;
            }
        }
        self.cell = self.cell.merge(cell);
    }

    /// The hosts' maxima need not coincide, so only the mean is a value that the whole lab has reached.
    fn without_host_maxima(&self) -> Cell {
        let readings =
            self.cell.readings.map(|reading| reading.map(|reading| Reading { max: reading.mean, ..reading }));
        Cell { readings, ..self.cell }
    }
}

fn cell_count(slots: &[Slot]) -> u64 {
    slots.iter().map(|slot| slot.end - slot.start).sum()
}

/// A host that is no longer listed left the lab when it went down for the last time.
fn slots_before_retirement(cells: &[Cell]) -> usize {
    let end = cells.iter().rposition(|cell| cell.up > 0).map_or(0, |last_up| last_up + 1);
    if cells[end..].iter().any(|cell| cell.down > 0) { end } else { cells.len() }
}

/// `period_cells` is the sum over all hosts.
fn lab_usage(slots: &[LabSlot], capacities: &[HostCapacity], period_cells: f64) -> UsageSummary {
    let sum =
        |size: fn(HostCapacity) -> Option<u64>| capacities.iter().copied().filter_map(size).reduce(u64::saturating_add);
    let capacity = HostCapacity {
        cores: sum(|capacity| capacity.cores),
        memory_total_bytes: sum(|capacity| capacity.memory_total_bytes),
        gpus: sum(|capacity| capacity.gpus),
    };

    let cells: Vec<Cell> = slots.iter().map(LabSlot::without_host_maxima).collect();
    let total = usage(&cells, capacity, period_cells);
    if total.load_mean.is_none() {
        return total;
    }

    // Hosts that are down have no load, so the lab's load does not follow from its load per core.
    let loads = slots.iter().filter_map(|slot| ratio(slot.load_sum, slot.observed.into()));
    let observed = slots.iter().map(|slot| f64::from(slot.observed)).sum();
    UsageSummary {
        load_mean: ratio(slots.iter().map(|slot| slot.load_sum).sum(), observed),
        load_max: loads.reduce(f64::max),
        ..total
    }
}

fn usage(cells: &[Cell], capacity: HostCapacity, period_cells: f64) -> UsageSummary {
    let total = cells.iter().copied().fold(Cell::default(), Cell::merge);
    let observed = f64::from(total.up + total.down);
    let mean = |metric| total.reading(metric).map(|reading| round(reading.mean));
    let max = |metric| total.reading(metric).map(|reading| round(reading.max));
    let to_load = |percent: f64| ratio(percent * capacity.cores? as f64, 100.0);

    let gpu_readings = cells.iter().filter_map(|cell| cell.reading(Metric::Gpus));
    let all_busy = gpu_readings.filter(|gpus| gpus.mean >= ALL_BUSY_PERCENT).fold(0.0, |sum, gpus| sum + gpus.weight);
    UsageSummary {
        capacity,
        observed_percent: ratio(100.0 * observed, period_cells),
        up_percent: ratio(100.0 * f64::from(total.up), observed),
        up_seconds: u64::from(total.up) * CELL_SECONDS,
        load_mean: mean(Metric::Load).and_then(to_load),
        load_max: max(Metric::Load).and_then(to_load),
        memory_used_percent_mean: mean(Metric::Memory),
        memory_used_percent_max: max(Metric::Memory),
        gpus_busy_percent_mean: mean(Metric::Gpus),
        gpus_busy_percent_max: max(Metric::Gpus),
        gpus_all_busy_percent: total.reading(Metric::Gpus).and_then(|gpus| ratio(100.0 * all_busy, gpus.weight)),
    }
}

fn ratio(part: f64, total: f64) -> Option<f64> {
    (total > 0.0).then(|| round(part / total))
}

fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}
