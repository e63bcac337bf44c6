//! A decoded period of one host, which can be merged with other periods.

use super::Metric;

/// One metric over a period.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub mean: f64,
    pub max: f64,
    /// The weight of `mean` in a merge. It is positive.
    pub weight: f64,
}

impl Reading {
    /// Decodes a mean and a maximum that cover `cell_count` five-minute cells.
    pub fn decode(metric: Metric, (mean, max): (u8, u8), cell_count: u32) -> Option<Self> {
        if cell_count == 0 {
            return None;
        }
        Some(Self { mean: metric.decode(mean)?, max: metric.decode(max)?, weight: cell_count.into() })
    }

    fn merge(self, other: Self) -> Self {
        let weight = self.weight + other.weight;
        let mean = (self.mean * self.weight + other.mean * other.weight) / weight;
        Self { mean, max: self.max.max(other.max), weight }
    }
}

/// A period. The time in which the host was neither up nor down was not observed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cell {
    /// The number of five-minute cells with a sample.
    pub up: u32,
    /// The number of five-minute cells in which the host is known to have been down.
    pub down: u32,
    /// In the order of [`Metric::ALL`].
    pub readings: [Option<Reading>; Metric::ALL.len()],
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
