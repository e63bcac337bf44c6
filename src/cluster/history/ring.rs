//! The ring buffers of one host.

use std::collections::BTreeMap;

use super::metric::MISSING_SAMPLE;
use super::problems::OpenProblem;
use super::{Metric, RECENT_SAMPLE_COUNT, RecordedHostState, STEP_DURATION, STEPS_PER_AGGREGATE};
use crate::facts::Gpus;
use crate::model::{HistorySpan, HostCapacity, HostHistory, HostName, HostView, MetricSeries};

/// Steps before a host gets cells, which limits the cost of fake hosts. Until then, the recent samples hold all its
/// data.
const STEPS_BEFORE_FIRST_AGGREGATE: u64 = STEPS_PER_AGGREGATE as u64;

/// Size of one host over 24 hours: four metrics of 696 bytes, plus overhead.
pub(super) const HOST_HISTORY_BYTES_MAX: usize = 3 << 10;

/// The samples of one metric.
#[derive(Clone, Debug)]
pub(super) struct MetricRingBuffer {
    pub recent: [u8; RECENT_SAMPLE_COUNT],
    /// Mean and maximum of each cell. Empty for a new host.
    pub aggregates: Box<[(u8, u8)]>,
}

impl Default for MetricRingBuffer {
    fn default() -> Self {
        Self { recent: [MISSING_SAMPLE; RECENT_SAMPLE_COUNT], aggregates: Box::default() }
    }
}

#[derive(Clone, Debug)]
pub(super) struct HostRingBuffers {
    pub name: HostName,
    /// The steps of the first and the latest sample.
    pub first_step: u64,
    pub last_step: u64,
    pub state: RecordedHostState,
    /// Whether the last sample showed it as suspect or dead, even if that was not recorded.
    pub is_down_in_table: bool,
    /// The value of its seat label.
    pub seat: Option<String>,
    pub capacity: HostCapacity,
    /// By name.
    pub problems: BTreeMap<String, OpenProblem>,
    /// In the order of [`Metric::ALL`]; `None` for metrics that the host never reported.
    pub columns: [Option<Box<MetricRingBuffer>>; Metric::ALL.len()],
}

pub(super) fn ring_index(step: u64, ring_len: usize) -> usize {
    (step % ring_len as u64) as usize
}

impl HostRingBuffers {
    pub fn new(name: HostName, step: u64, state: RecordedHostState) -> Self {
        Self {
            name,
            first_step: step,
            last_step: step,
            state,
            is_down_in_table: false,
            seat: None,
            capacity: HostCapacity::default(),
            problems: BTreeMap::new(),
            columns: Default::default(),
        }
    }

    /// Whether the host has lived long enough to get cells.
    pub fn has_enough_history_to_aggregate(&self) -> bool {
        self.last_step - self.first_step >= STEPS_BEFORE_FIRST_AGGREGATE
    }

    /// Notes the size of the host. After its first minutes, once per cell is enough.
    pub fn update_capacity(&mut self, step: u64, host: &HostView) {
        let is_known = self.capacity.cores.is_some() && self.has_enough_history_to_aggregate();
        if is_known && step / STEPS_PER_AGGREGATE as u64 == self.last_step / STEPS_PER_AGGREGATE as u64 {
            return;
        }

        let current = HostCapacity {
            cores: host.cores.map(u64::from),
            memory_total_bytes: host.memory_total_mib.map(|mib| u64::from(mib) << 20),
            gpus: Gpus::from_host(host).map(|gpus| gpus.list.len() as u64).filter(|count| *count > 0),
        };
        self.capacity = current.or(self.capacity);
    }

    /// Starts an empty step. At a cell boundary, aggregates the finished cell.
    pub fn start_step(&mut self, step: u64, aggregates: usize) {
        let has_enough_history_to_aggregate = self.has_enough_history_to_aggregate();
        for (metric, column) in Metric::ALL.into_iter().zip(&mut self.columns) {
            let Some(column) = column else { continue };
            if step.is_multiple_of(STEPS_PER_AGGREGATE as u64) && aggregates > 0 {
                let needs_aggregate_buffer = column.aggregates.is_empty() && has_enough_history_to_aggregate;
                if needs_aggregate_buffer {
                    column.aggregates = vec![(MISSING_SAMPLE, MISSING_SAMPLE); aggregates].into();
                }

                // For a new host, aggregate all recent samples.
                let cell_count =
                    if needs_aggregate_buffer { (RECENT_SAMPLE_COUNT / STEPS_PER_AGGREGATE) as u64 } else { 1 };
                for cells_back in 1..=cell_count {
                    let Some(cell) = (step / STEPS_PER_AGGREGATE as u64).checked_sub(cells_back) else { break };
                    let new_aggregate = column.mean_and_max(
                        metric,
                        cell * STEPS_PER_AGGREGATE as u64,
                        (cell + 1) * STEPS_PER_AGGREGATE as u64,
                    );
                    if let Some(stored) = column.aggregates.get_mut(ring_index(cell, aggregates)) {
                        *stored = new_aggregate;
                    }
                }
            }

            column.recent[ring_index(step, RECENT_SAMPLE_COUNT)] = MISSING_SAMPLE;
        }
    }

    pub fn record_sample(&mut self, step: u64, metric: Metric, value: Option<f64>) {
        let column = &mut self.columns[metric as usize];
        if let Some(value) = value {
            column.get_or_insert_with(Box::default).recent[ring_index(step, RECENT_SAMPLE_COUNT)] =
                metric.encode(value);
        }
    }

    /// The cells of a metric at `step`. If they must be allocated, only the last finished cell is filled.
    pub fn aggregates_mut(&mut self, metric: Metric, step: u64, aggregates: usize) -> &mut [(u8, u8)] {
        let column = self.columns[metric as usize].get_or_insert_with(Box::default);
        if column.aggregates.is_empty() {
            column.aggregates = vec![(MISSING_SAMPLE, MISSING_SAMPLE); aggregates].into();
            let current_aggregate_start = step / STEPS_PER_AGGREGATE as u64 * STEPS_PER_AGGREGATE as u64;
            if let Some(previous_cell_start) = current_aggregate_start.checked_sub(STEPS_PER_AGGREGATE as u64) {
                column.aggregates[ring_index(previous_cell_start / STEPS_PER_AGGREGATE as u64, aggregates)] =
                    column.mean_and_max(metric, previous_cell_start, current_aggregate_start);
            }
        }
        &mut column.aggregates
    }

    /// The full history up to `step`.
    pub fn to_host_history(&self, step: u64, aggregates: usize, seconds_ago: impl Fn(u64) -> u64) -> HostHistory {
        let first = self.first_step.max((step + 1).saturating_sub(RECENT_SAMPLE_COUNT as u64));
        let current_aggregate_index = step / STEPS_PER_AGGREGATE as u64;
        let first_aggregate_index = (self.first_step / STEPS_PER_AGGREGATE as u64)
            .max((current_aggregate_index + 1).saturating_sub(aggregates as u64));

        HostHistory {
            name: self.name.clone(),
            state: self.state.as_str().to_owned(),
            recent: self.build_history_span(STEP_DURATION.as_secs() as u32, seconds_ago(step), |metric, column| {
                MetricSeries {
                    figure: metric.name().to_owned(),
                    mean: (first..=step)
                        .map(|step| metric.decode_rounded(column.recent[ring_index(step, RECENT_SAMPLE_COUNT)]))
                        .collect(),
                    max: Vec::new(),
                }
            }),
            day: self.build_history_span(
                (STEP_DURATION.as_secs() * STEPS_PER_AGGREGATE as u64) as u32,
                seconds_ago(step),
                |metric, column| {
                    let cell = |cell: u64| column.decode_aggregate(metric, cell, step, aggregates);
                    let (mean, max) = (first_aggregate_index..=current_aggregate_index).map(cell).unzip();
                    MetricSeries { figure: metric.name().to_owned(), mean, max }
                },
            ),
        }
    }

    fn build_history_span(
        &self,
        step_seconds: u32,
        ended_seconds: u64,
        series: impl Fn(Metric, &MetricRingBuffer) -> MetricSeries,
    ) -> HistorySpan {
        let columns = Metric::ALL.into_iter().zip(&self.columns);
        let all_series = columns.filter_map(|(metric, column)| Some(series(metric, column.as_deref()?))).collect();
        HistorySpan { step_seconds, ended_seconds, figures: all_series }
    }

    /// The values at `step`. `latest_step` is the step of the newest sample.
    pub fn values_at_step(&self, step: u64, latest_step: u64, aggregates: usize) -> Vec<MetricSeries> {
        let is_recent = latest_step.saturating_sub(step) < RECENT_SAMPLE_COUNT as u64;
        let series = |metric: Metric, column: &MetricRingBuffer| {
            let (mean, max) = if is_recent {
                (metric.decode_rounded(column.recent[ring_index(step, RECENT_SAMPLE_COUNT)]), None)
            } else {
                column.decode_aggregate(metric, step / STEPS_PER_AGGREGATE as u64, latest_step, aggregates)
            };
            MetricSeries {
                figure: metric.name().to_owned(),
                mean: vec![mean],
                max: max.into_iter().map(Some).collect(),
            }
        };
        self.build_history_span(0, 0, series).figures
    }
}

impl MetricRingBuffer {
    /// Mean and maximum of a range of recent steps.
    fn mean_and_max(&self, metric: Metric, from: u64, to: u64) -> (u8, u8) {
        let bytes = (from..to)
            .map(|step| self.recent[ring_index(step, RECENT_SAMPLE_COUNT)])
            .filter(|byte| *byte != MISSING_SAMPLE);
        let values: Vec<f64> = bytes.clone().filter_map(|byte| metric.decode(byte)).collect();
        if values.is_empty() {
            return (MISSING_SAMPLE, MISSING_SAMPLE);
        }
        (metric.encode(values.iter().sum::<f64>() / values.len() as f64), bytes.max().unwrap_or(MISSING_SAMPLE))
    }

    fn decode_aggregate(&self, metric: Metric, cell: u64, step: u64, aggregates: usize) -> (Option<u16>, Option<u16>) {
        let (mean, max) = self.aggregate(metric, cell, step, aggregates);
        (metric.decode_rounded(mean), metric.decode_rounded(max))
    }

    /// The encoded mean and maximum of a cell. The cell may still be open at `step`, the latest step.
    pub fn aggregate(&self, metric: Metric, cell: u64, step: u64, aggregates: usize) -> (u8, u8) {
        let from = cell * STEPS_PER_AGGREGATE as u64;
        let to = ((cell + 1) * STEPS_PER_AGGREGATE as u64).min(step + 1);
        let stored = self.aggregates.get(ring_index(cell, aggregates.max(1))).copied();
        let is_finished = (cell + 1) * STEPS_PER_AGGREGATE as u64 <= step;

        if is_finished && let Some(stored) = stored {
            stored
        } else if step - from < RECENT_SAMPLE_COUNT as u64 {
            self.mean_and_max(metric, from, to)
        } else {
            (MISSING_SAMPLE, MISSING_SAMPLE)
        }
    }
}
