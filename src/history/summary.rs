//! Tells clients how much each host, and the whole lab, was used in a period. The lab's means weight each host by its
//! size.
//!
//! The period is divided into *slots*: five minutes within the last day, and hours before that. A `Cell` holds one
//! host's means and maxima in a slot. Durations are counted in *steps* of 5 s.

use std::collections::BTreeMap;

use super::cell::{Cell, Reading};
use super::metric::LOAD_PERCENT_MAX;
use super::presence::{Presence, Status, Steps, length, overlap};
use super::query::REPLY_ITEMS_MAX;
use super::{History, Metric, STEP_DURATION, STEPS_PER_CELL, STEPS_PER_HOUR};
use crate::model::{
    HistoryPeriod, HistorySpan, HistorySummary, HostCapacity, HostUsage, MetricSeries, Timestamp, UnobservedPeriod,
    UsageSummary,
};

/// Converted history lacks some metrics. A mean that misses more of the period than this allows is unknown.
const RECORDED_SHARE_MIN: f64 = 0.95;

/// A share of time counts as known if its bounds are this close, in percentage points.
const SHARE_UNCERTAINTY_MAX: f64 = 5.0;

/// Gaps of less than a minute, such as a restart of the daemon, are not listed.
const LISTED_GAP_STEPS_MIN: u64 = 12;

/// `Load` is stored as a percentage of the cores, and `LoadAverage` in tenths of a task.
const LOADS: [Metric; 2] = [Metric::Load, Metric::LoadAverage];

/// The hosts' sums in one slot.
#[derive(Clone, Copy, Default)]
struct LabSlot {
    /// The readings are percentages, weighted by the size of each host.
    cell: Cell,
    /// The work done, by each of [`LOADS`]. Two hosts that each run 4 tasks for 60 steps give 480.
    task_steps: [f64; 2],
    /// The most steps for which any host was observed.
    observed: u64,
    /// The least and the most steps in which some GPU was available. Hosts with one for 20 and 30 steps give 30 and 50.
    gpu_available: Option<(f64, f64)>,
}

impl History {
    /// Summarises `period`. Where it starts or ends within a cell or an hour, that part has the readings of the whole.
    #[must_use]
    pub fn summarise(&self, now: Timestamp, period: HistoryPeriod) -> HistorySummary {
        let (steps, period_steps) = self.steps_of_period(now, period);
        let slots: Vec<Steps> = self.slots(steps.clone()).collect();

        let mut hosts = Vec::new();
        let mut lab_slots = vec![LabSlot::default(); slots.len()];
        let mut lab_capacities = Vec::new();
        let mut lab_period_steps = 0.0;
        for (name, timeline) in self.timelines() {
            let cells: Vec<Cell> = slots.iter().map(|slot| infer_availability(timeline.read(slot))).collect();
            // A host that has not been up for a day is taken to be *retired*. It appears only if it was up in the
            // period.
            let is_listed = timeline.ring().is_some();
            if !cells.iter().any(|cell| cell.up > 0 || is_listed && cell.down > 0) {
                continue;
            }

            // A name may have logs under several ids. The first is the latest.
            let capacity = timeline.logs[0].1.capacity;
            // A retired host's final outage must not lower the lab's totals. If it went down for good after 10 of 24
            // slots, only those 10 count, and the lab's capacity omits the host. Its own row covers all 24.
            let member_slots = if is_listed { cells.len() } else { slots_before_retirement(&cells) };
            if member_slots == cells.len() {
                lab_capacities.push(capacity);
            }
            lab_period_steps += (period_steps - slots[member_slots..].iter().map(length).sum::<u64>()) as f64;
            for (lab_slot, cell) in lab_slots.iter_mut().zip(&cells[..member_slots]) {
                lab_slot.add(*cell, capacity);
            }
            let total = cells.into_iter().fold(Cell::default(), Cell::merge);
            hosts.push(HostUsage { name: name.clone(), usage: usage(&total, capacity, period_steps as f64) });
        }

        let is_within_day = period.is_within_day();
        HistorySummary {
            since_seconds: period.since_seconds,
            until_seconds: period.until_seconds,
            covered_seconds: self.empty_reply(now, self.retention_hours).since_seconds,
            unrecorded_hosts: if is_within_day { self.unrecorded_host_count } else { self.unarchived_host_count() },
            total: lab_usage(&lab_slots, &lab_capacities, lab_period_steps),
            lab: self.lab_span(now, if is_within_day { STEPS_PER_CELL } else { STEPS_PER_HOUR }, &slots, &lab_slots),
            hosts,
            unobserved: self.unobserved_periods(now, period),
            heard_from: self.sources(now, None, steps),
        }
    }

    /// The gaps in the records of all hosts, oldest first. This costs far less than a summary.
    #[must_use]
    pub fn unobserved_periods(&self, now: Timestamp, period: HistoryPeriod) -> Vec<UnobservedPeriod> {
        let (steps, _) = self.steps_of_period(now, period);
        let mut unobserved = Vec::new();
        for (name, timeline) in self.timelines() {
            unobserved.extend(self.gaps(&timeline.presence, &steps).map(|gap| UnobservedPeriod {
                name: name.clone(),
                from_seconds: self.age_of_step(now, gap.start),
                until_seconds: self.age_of_step(now, gap.end),
            }));
        }

        unobserved.sort_by_key(|gap| std::cmp::Reverse(gap.from_seconds));
        unobserved.truncate(REPLY_ITEMS_MAX);
        unobserved
    }

    /// The steps of `period` that the history still holds, and the length of the whole period in steps. The length
    /// includes time that is not held, so that such time counts as unobserved. It excludes any time after the newest
    /// step.
    fn steps_of_period(&self, now: Timestamp, period: HistoryPeriod) -> (Steps, u64) {
        let end = self.step_at_age(now, period.until_seconds) + 1;
        let end_age = period.until_seconds.max(self.age_of_step(now, self.step));
        let step_count = period.since_seconds.saturating_sub(end_age).div_ceil(STEP_DURATION.as_secs()).max(1);
        let start = end.saturating_sub(step_count).max(self.first_step()).max(self.retention_start());
        (start..end, step_count)
    }

    /// The parts of `steps` in which a host's events may be missing. The time before it was first seen counts only
    /// where the lab as a whole was not observed.
    fn gaps(&self, presence: &Presence, steps: &Steps) -> impl Iterator<Item = Steps> {
        let before = self.coverage.ranges(overlap(steps, &(0..presence.start())), Status::Unknown);
        let after = presence.ranges(overlap(steps, &(presence.start()..steps.end)), Status::Unknown);
        before.chain(after).filter(|gap| length(gap) >= LISTED_GAP_STEPS_MIN)
    }

    /// The lab's means, with one point for every `width` steps.
    fn lab_span(&self, now: Timestamp, width: u64, slots: &[Steps], sums: &[LabSlot]) -> HistorySpan {
        let mut points = BTreeMap::<u64, Cell>::new();
        for (slot, sum) in slots.iter().zip(sums) {
            let point = points.entry(slot.start / width * width).or_default();
            *point = point.merge(sum.cell);
        }

        let metrics = [Metric::Load, Metric::Memory, Metric::Gpus, Metric::LoadAverage, Metric::GpuUtilization];
        let series = metrics.into_iter().map(|metric| MetricSeries {
            figure: if metric == Metric::LoadAverage { "load1_percent" } else { metric.name() }.to_owned(),
            mean: points.values().map(|point| Some(point.reading(metric)?.mean.round() as u16)).collect(),
            max: Vec::new(),
        });
        HistorySpan {
            step_seconds: (width * STEP_DURATION.as_secs()) as u32,
            ended_seconds: self.age_of_step(now, points.keys().next_back().copied().unwrap_or(self.step)),
            figures: series.filter(|series| series.mean.iter().any(Option::is_some)).collect(),
        }
    }
}

/// Fills in `NoGpu`, the share of time in which a job could get none of the host's GPUs, for a cell of an older
/// version. Such a cell has only `Gpus`, the share of GPUs that were taken. If its mean is at least 99 %, it serves as
/// `NoGpu` too. If its maximum is below 100 %, `NoGpu` is zero. Otherwise `NoGpu` stays unknown.
fn infer_availability(mut cell: Cell) -> Cell {
    if let (None, Some(taken)) = (cell.reading(Metric::NoGpu), cell.reading(Metric::Gpus)) {
        if taken.mean >= 99.0 {
            cell.readings[Metric::NoGpu as usize] = Some(taken);
        } else if taken.max < 100.0 {
            cell.readings[Metric::NoGpu as usize] = Some(Reading { mean: 0.0, ..taken });
        }
    }
    cell
}

impl LabSlot {
    fn add(&mut self, mut cell: Cell, capacity: HostCapacity) {
        let up = cell.up as f64;
        self.observed = self.observed.max(cell.up + cell.down);

        let cores = capacity.cores.unwrap_or(1).max(1) as f64;
        // Convert the load average from tenths of a task to a percentage of the cores.
        if let Some(load) = &mut cell.readings[Metric::LoadAverage as usize] {
            load.mean *= 10.0 / cores;
        }
        for (sum, metric) in self.task_steps.iter_mut().zip(LOADS) {
            *sum += cell.reading(metric).map_or(0.0, |load| load.mean / 100.0 * cores * up);
        }

        // A host that is down has no GPU available. If the availability is unknown, it lies between zero and the time
        // for which the host was up.
        if cell.reading(Metric::Gpus).is_some() || capacity.gpus.is_some() && cell.down > 0 {
            let available = cell.reading(Metric::NoGpu).map(|none| up * (1.0 - none.mean / 100.0).max(0.0));
            let (longest, sum) = self.gpu_available.unwrap_or_default();
            self.gpu_available = Some((longest.max(available.unwrap_or(0.0)), sum + available.unwrap_or(up)));
        }

        // Weight each reading by the host's size, so that 64 cores count eight times as much as 8 in the lab's load.
        for (metric, reading) in Metric::ALL.into_iter().zip(&mut cell.readings) {
            let size = match metric {
                Metric::Load | Metric::LoadAverage => capacity.cores,
                Metric::Memory => capacity.memory_total_bytes,
                Metric::Gpus | Metric::GpuUtilization => capacity.gpus,
                Metric::Users | Metric::NoGpu | Metric::NoGpuInLab => None,
            };
            if let Some(reading) = reading {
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

    /// The least and the most steps in which no host had a GPU available.
    ///
    /// If two hosts had one for 20 and 30 of 60 steps, the lab had none for 10 to 30 steps. The metric `NoGpuInLab`
    /// measures this directly. Where it was recorded, it gives the exact number, which is kept within those bounds
    /// because its observer may have missed hosts.
    fn steps_without_gpu(&self) -> Option<(f64, f64)> {
        let (longest, sum) = self.gpu_available?;
        let observed = self.observed as f64;
        let (least, most) = ((observed - sum).max(0.0), observed - longest);
        let Some(counted) = self.cell.reading(Metric::NoGpuInLab) else { return Some((least, most)) };
        let steps = (observed * counted.mean / 100.0).max(least).min(most);
        Some((steps, steps))
    }
}

fn slots_before_retirement(cells: &[Cell]) -> usize {
    let end = cells.iter().rposition(|cell| cell.up > 0).map_or(0, |last_up| last_up + 1);
    if cells[end..].iter().any(|cell| cell.down > 0) { end } else { cells.len() }
}

/// The usage of the whole lab. `period_steps` is the length of the period, summed over all hosts.
fn lab_usage(slots: &[LabSlot], capacities: &[HostCapacity], period_steps: f64) -> UsageSummary {
    let sum =
        |size: fn(HostCapacity) -> Option<u64>| capacities.iter().copied().filter_map(size).reduce(u64::saturating_add);
    let capacity = HostCapacity {
        cores: sum(|capacity| capacity.cores),
        memory_total_bytes: sum(|capacity| capacity.memory_total_bytes),
        gpus: sum(|capacity| capacity.gpus),
    };
    let cell = slots.iter().map(LabSlot::without_host_maxima).fold(Cell::default(), Cell::merge);
    let total = usage(&cell, capacity, period_steps);

    // The lab's load is the sum of its hosts' tasks. It cannot be computed as load per core times capacity, because the
    // capacity includes hosts that were down. Below, `load` is an index into `LOADS`, and a value that is unknown in
    // `total` stays unknown.
    let observed = slots.iter().map(|slot| slot.observed as f64).sum();
    let mean = |load: usize| ratio(slots.iter().map(|slot| slot.task_steps[load]).sum(), observed);
    let max = |load: usize| {
        slots.iter().filter_map(|slot| ratio(slot.task_steps[load], slot.observed as f64)).reduce(f64::max)
    };
    UsageSummary {
        load_mean: total.load_mean.and(mean(0)),
        load_max: total.load_max.and(max(0)),
        load1_mean: total.load1_mean.and(mean(1)),
        load1_max: total.load1_max.and(max(1)),
        gpus_all_busy_percent: percent_without_gpu(slots),
        ..total
    }
}

/// The share of the observed time in which no GPU was available, or `None` if its bounds are too far apart.
fn percent_without_gpu(slots: &[LabSlot]) -> Option<f64> {
    let mut observed = 0.0;
    let mut estimate = 0.0;
    let mut uncertainty = 0.0;
    for slot in slots {
        let Some((least, most)) = slot.steps_without_gpu() else { continue };
        observed += slot.observed as f64;
        estimate += f64::midpoint(least, most);
        uncertainty += most - least;
    }

    if ratio(100.0 * uncertainty, observed)? > SHARE_UNCERTAINTY_MAX {
        return None;
    }
    ratio(100.0 * estimate, observed)
}

fn usage(total: &Cell, capacity: HostCapacity, period_steps: f64) -> UsageSummary {
    let observed = (total.up + total.down) as f64;
    let mean = |metric| total.reading(metric).map(|reading| round(reading.mean));
    let max = |metric| total.reading(metric).map(|reading| round(reading.max));
    let to_load = |percent: f64| ratio(percent * capacity.cores? as f64, 100.0);

    let load_average = recorded_throughout(total, Metric::LoadAverage, Metric::Load);
    let load1_max = load_average.map(|load| round(load.max / 10.0));
    let mut load_max = max(Metric::Load).and_then(to_load);
    if max(Metric::Load) >= Some(LOAD_PERCENT_MAX) && load1_max > load_max {
        // The peak is beyond the end of the scale.
        load_max = load1_max;
    }

    let gpu_mean = |metric| recorded_throughout(total, metric, Metric::Gpus).map(|reading| round(reading.mean));
    UsageSummary {
        capacity,
        observed_percent: ratio(100.0 * observed, period_steps),
        up_percent: ratio(100.0 * total.up as f64, observed),
        up_seconds: total.up * STEP_DURATION.as_secs(),
        load_mean: mean(Metric::Load).and_then(to_load),
        load_max,
        memory_used_percent_mean: mean(Metric::Memory),
        memory_used_percent_max: max(Metric::Memory),
        gpus_busy_percent_mean: mean(Metric::Gpus),
        gpus_busy_percent_max: max(Metric::Gpus),
        gpus_all_busy_percent: gpu_mean(Metric::NoGpu),
        load1_mean: load_average.map(|load| round(load.mean / 10.0)),
        load1_max,
        gpu_utilization_percent_mean: gpu_mean(Metric::GpuUtilization),
    }
}

/// The reading of `metric`, if it covers about as much time as `older`, which every version has recorded.
fn recorded_throughout(total: &Cell, metric: Metric, older: Metric) -> Option<Reading> {
    let weight_min = total.reading(older).map_or(0.0, |older| RECORDED_SHARE_MIN * older.weight);
    total.reading(metric).filter(|reading| reading.weight >= weight_min)
}

fn ratio(part: f64, total: f64) -> Option<f64> {
    (total > 0.0).then(|| round(part / total))
}

fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}
