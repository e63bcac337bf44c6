//! A *cell*: one host's metrics over a period, as means and maxima. A *step* is 5 s.

use super::Metric;
use crate::model::MetricSeries;

/// In the order of [`Metric::ALL`].
pub(super) type Readings = [Option<Reading>; Metric::ALL.len()];

/// One metric over a period.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub mean: f64,
    pub max: f64,
    /// The weight of `mean` in a merge. It is positive.
    pub weight: f64,
}

impl Reading {
    /// Decodes a mean and a maximum that cover `step_count` steps.
    pub fn decode(metric: Metric, (mean, max): (u8, u8), step_count: u64) -> Option<Self> {
        if step_count == 0 {
            return None;
        }
        Some(Self { mean: metric.decode(mean)?, max: metric.decode(max)?, weight: step_count as f64 })
    }

    pub fn encode(self, metric: Metric) -> (u8, u8) {
        (metric.encode(self.mean), metric.encode(self.max))
    }

    pub fn merge(self, other: Self) -> Self {
        let weight = self.weight + other.weight;
        let mean = (self.mean * self.weight + other.mean * other.weight) / weight;
        Self { mean, max: self.max.max(other.max), weight }
    }
}

/// A period. The time in which the host was neither up nor down was not observed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cell {
    /// The number of steps in which the host is known to have been up, and down.
    pub up: u64,
    pub down: u64,
    pub readings: Readings,
}

impl Cell {
    pub fn reading(&self, metric: Metric) -> Option<Reading> {
        self.readings[metric as usize]
    }

    pub fn merge(self, other: Self) -> Self {
        let readings = Metric::ALL.map(|metric| match (self.reading(metric), other.reading(metric)) {
            (Some(first), Some(second)) => Some(first.merge(second)),
            (first, second) => first.or(second),
        });
        Self { up: self.up + other.up, down: self.down + other.down, readings }
    }
}

/// One series for each listed metric that has a value.
pub(super) fn to_series(cells: &[Cell]) -> Vec<MetricSeries> {
    let series = |metric: Metric| {
        let values = |value: fn(Reading) -> f64| {
            cells.iter().map(|cell| Some(value(cell.reading(metric)?).round() as u16)).collect()
        };
        metric.series(values(|reading| reading.mean), values(|reading| reading.max))
    };
    Metric::LISTED.into_iter().map(series).filter(|series| series.mean.iter().any(Option::is_some)).collect()
}
