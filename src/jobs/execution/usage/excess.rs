//! Decides when a job clearly uses more than it has reserved. Each resource gets at most one warning.

use std::time::Duration;

use crate::cli::render::units::format_bytes;
use crate::model::Timestamp;
use crate::model::job::Resources;

/// A job may exceed its reservation by a quarter, or by these amounts if they are larger.
const MEMORY_MARGIN_BYTES: u64 = 32 << 20;
const CPU_MARGIN: f64 = 0.5;

/// CPU use is averaged over at least this time, so that a burst does not count.
const CPU_WINDOW: Duration = Duration::from_secs(10);

pub(super) struct ExcessCheck {
    /// An amount is zero if it is not reserved, or has had its warning.
    reserved: Resources,
    window_start: Timestamp,
    cpu_time_before_window: Duration,
}

impl ExcessCheck {
    pub fn new(reserved: Resources, now: Timestamp) -> Self {
        Self { reserved, window_start: now, cpu_time_before_window: Duration::ZERO }
    }

    pub fn check_memory(&mut self, used_bytes: u64) -> Option<String> {
        let reserved_bytes = u64::from(self.reserved.memory_mib) << 20;
        if reserved_bytes == 0 || used_bytes <= reserved_bytes + MEMORY_MARGIN_BYTES.max(reserved_bytes / 4) {
            return None;
        }

        self.reserved.memory_mib = 0;
        let used = format_bytes(used_bytes);
        Some(format!("the job uses {used} of memory but reserved {}; raise --memory", format_bytes(reserved_bytes)))
    }

    /// `cpu_time` is the job's total so far.
    pub fn check_cpus(&mut self, cpu_time: Duration, now: Timestamp) -> Option<String> {
        let window = now.since(self.window_start);
        if self.reserved.cpus == 0 || window < CPU_WINDOW {
            return None;
        }

        let used = cpu_time.saturating_sub(self.cpu_time_before_window).div_duration_f64(window);
        self.window_start = now;
        // A sample misses the time of a process that has ended and is not yet reaped.
        self.cpu_time_before_window = self.cpu_time_before_window.max(cpu_time);

        let reserved = f64::from(self.reserved.cpus);
        if used <= reserved + CPU_MARGIN.max(reserved / 4.0) {
            return None;
        }

        self.reserved.cpus = 0;
        Some(format!("the job uses {used:.1} CPUs but reserved {reserved}; raise --cpus, or use fewer threads"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_micros(0);

    #[test]
    fn clear_memory_excess_warns_once() {
        let mut check = ExcessCheck::new(Resources { memory_mib: 1000, ..Resources::default() }, START);
        let warnings = [900, 1250, 1300, 9000].map(|mib| check.check_memory(mib << 20).is_some());
        assert_eq!(warnings, [false, false, true, false]);
    }

    #[test]
    fn sustained_cpu_excess_warns_once() {
        let mut check = ExcessCheck::new(Resources { cpus: 2, ..Resources::default() }, START);
        let warnings = [(1, 8), (10, 24), (20, 64), (30, 200)].map(|(age, used)| {
            check.check_cpus(Duration::from_secs(used), START.after(Duration::from_secs(age))).is_some()
        });
        assert_eq!(warnings, [false, false, true, false]);
    }
}
