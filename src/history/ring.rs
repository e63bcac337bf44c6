//! Holds the last day of one host's metrics in a fixed amount of memory, overwriting the oldest values.
//!
//! Each metric has a *column* of two ring buffers. One holds a sample for each *step* (5 s) of the last ten minutes.
//! The other holds a mean and a maximum for each *cell* or *aggregate* (five minutes). Its length, `aggregate_count`,
//! is 288 for a day, and less if the history is set to keep fewer hours. The *open* cell is the unfinished one.
//!
//! As time passes, the history calls `start_steps` to make room, and then `record_sample`. Readings from peers and
//! files enter through `add`.

use std::collections::BTreeMap;

use super::cell::Reading;
use super::metric::MISSING_SAMPLE;
use super::presence::{Steps, length};
use super::problems::OpenProblem;
use super::{Metric, RECENT_SAMPLE_COUNT, RecordedHostState, STEP_DURATION, STEPS_PER_CELL};
use crate::model::{HistorySpan, MetricSeries};

/// Steps before a host gets cells, which limits the cost of fake hosts. Until then, the recent samples hold all its
/// data.
const STEPS_BEFORE_FIRST_AGGREGATE: u64 = STEPS_PER_CELL;

/// Size of one host over 24 hours: eight metrics of 696 bytes, plus overhead.
pub(super) const HOST_HISTORY_BYTES_MAX: usize = 6 << 10;

/// The samples of one metric.
#[derive(Clone, Debug)]
pub(super) struct MetricRingBuffer {
    pub recent: [u8; RECENT_SAMPLE_COUNT],
    /// Mean and maximum of each cell. Empty for a new host.
    pub aggregates: Box<[(u8, u8)]>,
    /// The highest maximum that `add` has received for the open cell. It is kept here until the cell is finished,
    /// because `add` writes only means to `recent`.
    pub added_peak: u8,
}

impl Default for MetricRingBuffer {
    fn default() -> Self {
        Self { recent: [MISSING_SAMPLE; RECENT_SAMPLE_COUNT], aggregates: Box::default(), added_peak: 0 }
    }
}

/// One host's columns. The fields from `state` to `problems` play no part in this file: the history keeps them here
/// between samples, to notice when the host goes down or a problem ends.
#[derive(Clone, Debug)]
pub(super) struct HostRingBuffers {
    /// The steps of the first and the latest sample.
    pub first_step: u64,
    pub last_step: u64,
    pub state: RecordedHostState,
    /// Whether the daemon's table last showed it as suspect or dead. That can differ from `state`, because the history
    /// does not count a host as failed while this daemon could not have heard it.
    pub is_down_in_table: bool,
    /// The machine's location, from a label such as `seat=B12-01`.
    pub seat: Option<String>,
    /// Whether it has been seen alive or found dead since this daemon was last stopped, suspended or isolated.
    pub is_tracked: bool,
    /// Whether this daemon expected to hear the host while cut off from its peers, and has yet to decide if it is dead.
    pub is_missing: bool,
    /// The problems that have not ended, by name.
    pub problems: BTreeMap<String, OpenProblem>,
    /// In the order of [`Metric::ALL`]; `None` for metrics that the host never reported.
    pub columns: [Option<Box<MetricRingBuffer>>; Metric::ALL.len()],
}

pub(super) fn ring_index(step: u64, ring_len: usize) -> usize {
    (step % ring_len as u64) as usize
}

impl HostRingBuffers {
    pub fn new(step: u64, state: RecordedHostState) -> Self {
        Self {
            first_step: step,
            last_step: step,
            state,
            is_down_in_table: false,
            seat: None,
            is_tracked: false,
            is_missing: false,
            problems: BTreeMap::new(),
            columns: Default::default(),
        }
    }

    pub fn has_enough_history_to_aggregate(&self) -> bool {
        self.last_step - self.first_step >= STEPS_BEFORE_FIRST_AGGREGATE
    }

    pub fn has_cells(&self) -> bool {
        self.columns.iter().flatten().any(|column| !column.aggregates.is_empty())
    }

    /// Clears the samples of `steps`, which lie within one cell. If they begin that cell, the finished one is
    /// aggregated first.
    pub fn start_steps(&mut self, steps: &Steps, aggregate_count: usize) {
        let step = steps.start;
        let has_enough_history_to_aggregate = self.has_enough_history_to_aggregate();
        for (metric, column) in Metric::ALL.into_iter().zip(&mut self.columns) {
            let Some(column) = column else { continue };
            if step.is_multiple_of(STEPS_PER_CELL) && aggregate_count > 0 {
                let needs_aggregate_buffer = column.aggregates.is_empty() && has_enough_history_to_aggregate;
                if needs_aggregate_buffer {
                    column.aggregates = vec![(MISSING_SAMPLE, MISSING_SAMPLE); aggregate_count].into();
                }

                // A new buffer gets both cells that the recent samples cover, and an existing one only the cell that
                // has just ended.
                let cells_to_fill =
                    if needs_aggregate_buffer { RECENT_SAMPLE_COUNT as u64 / STEPS_PER_CELL } else { 1 };
                for cells_back in 1..=cells_to_fill {
                    let Some(cell) = (step / STEPS_PER_CELL).checked_sub(cells_back) else { break };
                    let new_aggregate = column.mean_and_max(metric, cell * STEPS_PER_CELL, (cell + 1) * STEPS_PER_CELL);
                    if let Some(stored) = column.aggregates.get_mut(ring_index(cell, aggregate_count)) {
                        *stored = (new_aggregate.0, new_aggregate.1.max(std::mem::take(&mut column.added_peak)));
                    }
                }
            }

            column.recent[ring_index(step, RECENT_SAMPLE_COUNT)..][..length(steps) as usize].fill(MISSING_SAMPLE);
        }
    }

    pub fn record_sample(&mut self, step: u64, metric: Metric, value: Option<f64>) {
        let column = &mut self.columns[metric as usize];
        if let Some(value) = value {
            column.get_or_insert_with(Box::default).recent[ring_index(step, RECENT_SAMPLE_COUNT)] =
                metric.encode(value);
        }
    }

    /// The column of a metric at `step`. If its cells must be allocated, only the last finished cell is filled.
    pub fn column_with_cells(&mut self, metric: Metric, step: u64, aggregate_count: usize) -> &mut MetricRingBuffer {
        let column = self.columns[metric as usize].get_or_insert_with(Box::default);
        if column.aggregates.is_empty() {
            column.aggregates = vec![(MISSING_SAMPLE, MISSING_SAMPLE); aggregate_count].into();
            let current_aggregate_start = step / STEPS_PER_CELL * STEPS_PER_CELL;
            if let Some(previous_cell_start) = current_aggregate_start.checked_sub(STEPS_PER_CELL) {
                column.aggregates[ring_index(previous_cell_start / STEPS_PER_CELL, aggregate_count)] =
                    column.mean_and_max(metric, previous_cell_start, current_aggregate_start);
            }
        }
        column
    }

    /// The last ten minutes and the last day up to `step`, which is `ended_seconds` old. A cell is dated by its start.
    pub fn to_spans(&self, step: u64, aggregate_count: usize, ended_seconds: u64) -> (HistorySpan, HistorySpan) {
        let first = self.first_step.max((step + 1).saturating_sub(RECENT_SAMPLE_COUNT as u64));
        let current_aggregate_index = step / STEPS_PER_CELL;
        let first_aggregate_index = (self.first_step / STEPS_PER_CELL)
            .max((current_aggregate_index + 1).saturating_sub(aggregate_count as u64));

        let step_seconds = STEP_DURATION.as_secs() as u32;
        let recent = self.build_history_span(step_seconds, ended_seconds, |metric, column| {
            let sample = |step| metric.decode_rounded(column.recent[ring_index(step, RECENT_SAMPLE_COUNT)]);
            metric.series((first..=step).map(sample).collect(), Vec::new())
        });

        let cell_age_seconds = ended_seconds + step % STEPS_PER_CELL * STEP_DURATION.as_secs();
        let day = self.build_history_span(step_seconds * STEPS_PER_CELL as u32, cell_age_seconds, |metric, column| {
            let cell = |cell: u64| column.decode_aggregate(metric, cell, step, aggregate_count);
            let (mean, max) = (first_aggregate_index..=current_aggregate_index).map(cell).unzip();
            metric.series(mean, max)
        });
        (recent, day)
    }

    fn build_history_span(
        &self,
        step_seconds: u32,
        ended_seconds: u64,
        series: impl Fn(Metric, &MetricRingBuffer) -> MetricSeries,
    ) -> HistorySpan {
        // `LISTED` is the beginning of `ALL`, so it lines up with the columns.
        let columns = Metric::LISTED.into_iter().zip(&self.columns);
        let all_series = columns.filter_map(|(metric, column)| Some(series(metric, column.as_deref()?))).collect();
        HistorySpan { step_seconds, ended_seconds, figures: all_series }
    }

    /// The values at `step`. `latest_step` is the step of the newest sample.
    pub fn values_at_step(&self, step: u64, latest_step: u64, aggregate_count: usize) -> Vec<MetricSeries> {
        let is_recent = latest_step.saturating_sub(step) < RECENT_SAMPLE_COUNT as u64;
        let series = |metric: Metric, column: &MetricRingBuffer| {
            let (mean, max) = if is_recent {
                (metric.decode_rounded(column.recent[ring_index(step, RECENT_SAMPLE_COUNT)]), None)
            } else {
                column.decode_aggregate(metric, step / STEPS_PER_CELL, latest_step, aggregate_count)
            };
            metric.series(vec![mean], max.into_iter().map(Some).collect())
        };
        self.build_history_span(0, 0, series).figures
    }
}

impl MetricRingBuffer {
    /// Mean and maximum of recent steps that are part of one cell.
    fn mean_and_max(&self, metric: Metric, from: u64, to: u64) -> (u8, u8) {
        let mut sum = 0.0;
        let mut count = 0_u32;
        let mut max = 0;
        for byte in &self.recent[ring_index(from, RECENT_SAMPLE_COUNT)..][..(to - from) as usize] {
            let Some(value) = metric.decode(*byte) else { continue };
            sum += value;
            count += 1;
            max = max.max(*byte);
        }
        if count == 0 { (MISSING_SAMPLE, MISSING_SAMPLE) } else { (metric.encode(sum / f64::from(count)), max) }
    }

    /// The encoded mean and maximum of `steps`, which lie in one cell. A part of a cell is computed from its samples.
    /// If those are overwritten or missing, the whole cell's values are returned.
    pub fn read(&self, metric: Metric, steps: &Steps, latest_step: u64, aggregate_count: usize) -> (u8, u8) {
        let cell = steps.start / STEPS_PER_CELL;
        // The open cell counts as whole if `steps` covers all that it has so far.
        let is_whole = length(steps) == STEPS_PER_CELL.min(latest_step + 1 - cell * STEPS_PER_CELL);
        if !is_whole && latest_step - steps.start < RECENT_SAMPLE_COUNT as u64 {
            let samples = self.mean_and_max(metric, steps.start, steps.end);
            if samples.0 != MISSING_SAMPLE {
                return samples;
            }
        }
        self.aggregate(metric, cell, latest_step, aggregate_count)
    }

    /// Adds a reading for `steps` that comes from a peer or a file. It is merged with the `known_steps` that their cell
    /// already has. The column must come from `column_with_cells`.
    pub fn add(&mut self, metric: Metric, steps: &Steps, reading: Reading, known_steps: u64, latest_step: u64) {
        let (mean, max) = reading.encode(metric);
        for step in steps.start.max((latest_step + 1).saturating_sub(RECENT_SAMPLE_COUNT as u64))..steps.end {
            self.recent[ring_index(step, RECENT_SAMPLE_COUNT)] = mean;
        }

        let cell = steps.start / STEPS_PER_CELL;
        if cell == latest_step / STEPS_PER_CELL {
            self.added_peak = self.added_peak.max(max);
            return;
        }
        let index = ring_index(cell, self.aggregates.len());
        let known = Reading::decode(metric, self.aggregates[index], known_steps);
        self.aggregates[index] = known.map_or(reading, |known| known.merge(reading)).encode(metric);
    }

    fn decode_aggregate(
        &self,
        metric: Metric,
        cell: u64,
        step: u64,
        aggregate_count: usize,
    ) -> (Option<u16>, Option<u16>) {
        let (mean, max) = self.aggregate(metric, cell, step, aggregate_count);
        (metric.decode_rounded(mean), metric.decode_rounded(max))
    }

    /// The encoded mean and maximum of a cell. `step` is the latest step. A cell that is not stored yet is computed
    /// from the samples, if they reach back to its start.
    pub fn aggregate(&self, metric: Metric, cell: u64, step: u64, aggregate_count: usize) -> (u8, u8) {
        let from = cell * STEPS_PER_CELL;
        let to = ((cell + 1) * STEPS_PER_CELL).min(step + 1);
        let stored = self.aggregates.get(ring_index(cell, aggregate_count.max(1))).copied();
        let is_finished = (cell + 1) * STEPS_PER_CELL <= step;

        if is_finished && let Some(stored) = stored {
            stored
        } else if step - from < RECENT_SAMPLE_COUNT as u64 {
            let (mean, max) = self.mean_and_max(metric, from, to);
            (mean, max.max(self.added_peak))
        } else {
            (MISSING_SAMPLE, MISSING_SAMPLE)
        }
    }
}
