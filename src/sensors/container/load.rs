//! Estimates a container's load, for which the kernel keeps no average: its busy CPUs, plus those on which its tasks wait
//! for the next quota.

use std::thread;
use std::time::Duration;

use super::{Container, Counter};
use crate::model::Timestamp;
use crate::sensors::source::ReadContext;

/// The default period of a quota. In a shorter time, a full container could look idle.
const WINDOW_MIN: Duration = Duration::from_millis(100);

/// The time constant of the kernel's 1-minute load average.
const AVERAGING_SECONDS: f64 = 60.0;

#[derive(Debug)]
pub(in crate::sensors) struct LoadEstimator {
    cpu_time: Counter,
    throttled_time: Counter,
    /// When the counters were last read, and their sum.
    previous: Option<(Timestamp, u64)>,
    observed_seconds: f64,
    average: f64,
    recent: f64,
}

impl LoadEstimator {
    pub fn new(container: &Container) -> Self {
        Self {
            cpu_time: container.cpu_nanoseconds(),
            throttled_time: container.throttled_nanoseconds(),
            previous: None,
            observed_seconds: 0.0,
            average: 0.0,
            recent: 0.0,
        }
    }

    pub fn is_nonblocking(&self) -> bool {
        self.previous.is_some() && self.cpu_time.is_nonblocking() && self.throttled_time.is_nonblocking()
    }

    /// The load over a minute and since the previous read, in hundredths. The first read takes a moment.
    pub fn read(&mut self, cx: &ReadContext<'_>) -> Option<(u32, u32)> {
        let mut now = cx.now;
        if self.previous.is_none() {
            self.previous = Some((now, self.read_demand(cx)?));
            thread::sleep(WINDOW_MIN);
            now = now.after(WINDOW_MIN);
        }

        let (read_at, previous_demand) = self.previous?;
        let elapsed = now.since(read_at);
        if elapsed >= WINDOW_MIN {
            let demand = self.read_demand(cx)?;
            self.previous = Some((now, demand));
            self.record(Duration::from_nanos(demand.saturating_sub(previous_demand)), elapsed.as_secs_f64());
        }
        Some(((100.0 * self.average).round() as u32, (100.0 * self.recent).round() as u32))
    }

    fn read_demand(&mut self, cx: &ReadContext<'_>) -> Option<u64> {
        self.cpu_time.read(cx)?.checked_add(self.throttled_time.read(cx).unwrap_or(0))
    }

    fn record(&mut self, demand: Duration, seconds: f64) {
        self.recent = demand.as_secs_f64() / seconds;
        self.observed_seconds += seconds;

        // The first minute uses a plain mean, because the time before it was not necessarily idle.
        let weight = (seconds / (AVERAGING_SECONDS + seconds)).max(seconds / self.observed_seconds);
        self.average += weight * (self.recent - self.average);
    }
}
