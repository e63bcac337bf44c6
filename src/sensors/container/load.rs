//! Estimates a container's load average, which the kernel keeps only for the whole machine.
//!
//! The load is the number of CPUs that the container's tasks want. The larger of two estimates counts:
//!
//! - The busy CPUs, plus the time for which the CPU quota held tasks back (`busy + throttled`).
//! - The busy CPUs, scaled up by the time in which all tasks waited (`wanted`). This also shows waiting behind other
//!   containers.

use std::thread;
use std::time::Duration;

use super::{Container, Counter};
use crate::model::Timestamp;
use crate::sensors::pressure::parse_avg10;
use crate::sensors::source::{CachedFile, ReadContext};

/// The shortest measurement, which is the default period of a quota. In less time, a full container could look idle.
const WINDOW_MIN: Duration = Duration::from_millis(100);

/// The time constant of the kernel's 1-minute load average.
const AVERAGING_SECONDS: f64 = 60.0;

/// Below this many busy CPUs, the pressure is not worth a read.
const IDLE_CPUS: f64 = 0.05;

#[derive(Debug)]
pub(in crate::sensors) struct LoadEstimator {
    cpu_time: Counter,
    throttled_time: Counter,
    pressure: CachedFile,
    cores: f64,
    /// When the two counters were last read, and their values.
    previous: Option<(Timestamp, [u64; 2])>,
    observed_seconds: f64,
    average: f64,
    recent: f64,
}

impl LoadEstimator {
    pub fn new(container: &Container) -> Self {
        Self {
            cpu_time: container.cpu_nanoseconds(),
            throttled_time: container.throttled_nanoseconds(),
            pressure: CachedFile::optional(container.pressure_path("cpu")),
            cores: container.cores.into(),
            previous: None,
            observed_seconds: 0.0,
            average: 0.0,
            recent: 0.0,
        }
    }

    pub fn is_nonblocking(&self) -> bool {
        self.previous.is_some()
            && [&self.cpu_time.file, &self.throttled_time.file, &self.pressure]
                .into_iter()
                .all(CachedFile::is_nonblocking)
    }

    /// The load over a minute and since the previous read, in hundredths. The first read sleeps for `WINDOW_MIN`.
    pub fn read(&mut self, cx: &ReadContext<'_>) -> Option<(u32, u32)> {
        let mut now = cx.now;
        if self.previous.is_none() {
            // Open the pressure file here, because later reads may not be allowed to block, and so cannot open it.
            self.pressure.read_text(cx);
            self.previous = Some((now, self.read_counters(cx)?));
            thread::sleep(WINDOW_MIN);
            now = now.after(WINDOW_MIN);
        }

        let (read_at, previous) = self.previous?;
        let elapsed = now.since(read_at);
        if elapsed >= WINDOW_MIN {
            let current = self.read_counters(cx)?;
            self.previous = Some((now, current));

            let [busy, throttled] =
                [0, 1].map(|index| current[index].saturating_sub(previous[index]) as f64 / elapsed.as_nanos() as f64);
            let wanted = self.wanted_cpus(busy, cx).unwrap_or(busy);
            self.record(wanted.max(busy + throttled), elapsed.as_secs_f64());
        }
        Some(((100.0 * self.average).round() as u32, (100.0 * self.recent).round() as u32))
    }

    fn read_counters(&mut self, cx: &ReadContext<'_>) -> Option<[u64; 2]> {
        Some([self.cpu_time.read(cx)?, self.throttled_time.read(cx).unwrap_or(0)])
    }

    /// How many of its CPUs the container would use if nothing else ran on them. With 2 busy CPUs and all tasks waiting
    /// for half of the time, that is 4, or all its cores if it has fewer.
    fn wanted_cpus(&mut self, busy: f64, cx: &ReadContext<'_>) -> Option<f64> {
        if busy < IDLE_CPUS {
            return None;
        }
        let waiting_percent = parse_avg10(&self.pressure.read_text(cx)?, "full")?;
        Some((100.0 * busy / f64::from(100 - waiting_percent)).min(self.cores))
    }

    fn record(&mut self, load: f64, seconds: f64) {
        self.recent = load;
        self.observed_seconds += seconds;

        // The first term gives a moving average over about a minute. The second is larger during the first minute, and
        // gives a plain mean, because the time before was not necessarily idle.
        let weight = (seconds / (AVERAGING_SECONDS + seconds)).max(seconds / self.observed_seconds);
        self.average += weight * (self.recent - self.average);
    }
}
