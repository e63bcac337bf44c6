//! The ring buffers of one host.

use super::metric::GAP;
use super::{CELL, Metric, RECENT, RecordedState, STEP};
use crate::model::{HostName, HostPast, PastSeries, PastSpan};

/// Steps before a host gets cells, which limits the cost of fake hosts. Until then, the recent samples hold all its
/// data.
const STEPS_PROVEN: u64 = CELL as u64;

/// Size of one host over 24 hours: four metrics of 696 bytes, plus overhead.
pub(super) const RING_BYTES_MAX: usize = 3 << 10;

/// The samples of one metric.
#[derive(Clone, Debug)]
pub(super) struct MetricRing {
    pub recent: [u8; RECENT],
    /// Mean and maximum of each cell. Empty for a new host.
    pub cells: Box<[(u8, u8)]>,
}

impl Default for MetricRing {
    fn default() -> Self {
        Self { recent: [GAP; RECENT], cells: Box::default() }
    }
}

#[derive(Clone, Debug)]
pub(super) struct HostRing {
    pub name: HostName,
    /// The steps of the first and the latest sample.
    pub since: u64,
    pub heard: u64,
    pub condition: RecordedState,
    /// In the order of [`Metric::ALL`]; `None` for metrics that the host never reported.
    pub columns: [Option<Box<MetricRing>>; Metric::ALL.len()],
}

pub(super) fn place(step: u64, places: usize) -> usize {
    (step % places as u64) as usize
}

impl HostRing {
    pub fn new(name: HostName, step: u64, condition: RecordedState) -> Self {
        Self { name, since: step, heard: step, condition, columns: Default::default() }
    }

    /// Whether the host has lived long enough to get cells.
    pub fn is_proven(&self) -> bool {
        self.heard - self.since >= STEPS_PROVEN
    }

    /// Starts an empty step. At a cell boundary, aggregates the finished cell.
    pub fn turn(&mut self, step: u64, cells: usize) {
        let is_proven = self.is_proven();
        for (figure, column) in Metric::ALL.into_iter().zip(&mut self.columns) {
            let Some(column) = column else { continue };
            if step.is_multiple_of(CELL as u64) && cells > 0 {
                let is_new = column.cells.is_empty() && is_proven;
                if is_new {
                    column.cells = vec![(GAP, GAP); cells].into();
                }
                // For a new host, aggregate all recent samples.
                for back in 1..=if is_new { (RECENT / CELL) as u64 } else { 1 } {
                    let Some(cell) = (step / CELL as u64).checked_sub(back) else { break };
                    let known = column.cell(figure, cell * CELL as u64, (cell + 1) * CELL as u64);
                    if let Some(kept) = column.cells.get_mut(place(cell, cells)) {
                        *kept = known;
                    }
                }
            }
            column.recent[place(step, RECENT)] = GAP;
        }
    }

    pub fn put(&mut self, step: u64, figure: Metric, value: Option<f64>) {
        let column = &mut self.columns[figure as usize];
        if let Some(value) = value {
            column.get_or_insert_with(Box::default).recent[place(step, RECENT)] = figure.byte(value);
        }
    }

    /// The cells of a metric at `step`. If they must be allocated, only the last finished cell is filled.
    pub fn cells_of(&mut self, figure: Metric, step: u64, cells: usize) -> &mut [(u8, u8)] {
        let column = self.columns[figure as usize].get_or_insert_with(Box::default);
        if column.cells.is_empty() {
            column.cells = vec![(GAP, GAP); cells].into();
            let begun = step / CELL as u64 * CELL as u64;
            if let Some(ended) = begun.checked_sub(CELL as u64) {
                column.cells[place(ended / CELL as u64, cells)] = column.cell(figure, ended, begun);
            }
        }
        &mut column.cells
    }

    /// The full history up to `step`.
    pub fn tell(&self, step: u64, cells: usize, ended: impl Fn(u64) -> u64) -> HostPast {
        let first = self.since.max((step + 1).saturating_sub(RECENT as u64));
        let begun = step / CELL as u64;
        let first_cell = (self.since / CELL as u64).max((begun + 1).saturating_sub(cells as u64));
        HostPast {
            name: self.name.clone(),
            state: self.condition.as_str().to_owned(),
            recent: self.span(STEP.as_secs() as u32, ended(step), |figure, column| PastSeries {
                figure: figure.name().to_owned(),
                mean: (first..=step).map(|step| figure.told(column.recent[place(step, RECENT)])).collect(),
                max: Vec::new(),
            }),
            day: self.span((STEP.as_secs() * CELL as u64) as u32, ended(step), |figure, column| {
                let cell = |cell: u64| column.cell_of(figure, cell, step, cells);
                let (mean, max) = (first_cell..=begun).map(cell).unzip();
                PastSeries { figure: figure.name().to_owned(), mean, max }
            }),
        }
    }

    fn span(
        &self,
        step_seconds: u32,
        ended_seconds: u64,
        series: impl Fn(Metric, &MetricRing) -> PastSeries,
    ) -> PastSpan {
        let columns = Metric::ALL.into_iter().zip(&self.columns);
        let figures = columns.filter_map(|(figure, column)| Some(series(figure, column.as_deref()?))).collect();
        PastSpan { step_seconds, ended_seconds, figures }
    }

    /// The values at `step`. `now` is the latest step.
    pub fn then(&self, step: u64, now: u64, cells: usize) -> Vec<PastSeries> {
        let is_recent = now.saturating_sub(step) < RECENT as u64;
        let series = |figure: Metric, column: &MetricRing| {
            let (mean, max) = if is_recent {
                (figure.told(column.recent[place(step, RECENT)]), None)
            } else {
                column.cell_of(figure, step / CELL as u64, now, cells)
            };
            PastSeries { figure: figure.name().to_owned(), mean: vec![mean], max: max.into_iter().map(Some).collect() }
        };
        self.span(0, 0, series).figures
    }
}

impl MetricRing {
    /// Mean and maximum of a range of recent steps.
    fn cell(&self, figure: Metric, from: u64, to: u64) -> (u8, u8) {
        let bytes = (from..to).map(|step| self.recent[place(step, RECENT)]).filter(|byte| *byte != GAP);
        let values: Vec<f64> = bytes.clone().filter_map(|byte| figure.value(byte)).collect();
        if values.is_empty() {
            return (GAP, GAP);
        }
        (figure.byte(values.iter().sum::<f64>() / values.len() as f64), bytes.max().unwrap_or(GAP))
    }

    /// Decoded mean and maximum of a cell. The cell may still be open at `step`, the latest step.
    fn cell_of(&self, figure: Metric, cell: u64, step: u64, cells: usize) -> (Option<u16>, Option<u16>) {
        let (from, to) = (cell * CELL as u64, ((cell + 1) * CELL as u64).min(step + 1));
        let kept = self.cells.get(place(cell, cells.max(1))).copied();
        let (mean, max) = match kept.filter(|_| (cell + 1) * CELL as u64 <= step) {
            Some(kept) => kept,
            None if step - from < RECENT as u64 => self.cell(figure, from, to),
            None => (GAP, GAP),
        };
        (figure.told(mean), figure.told(max))
    }
}
