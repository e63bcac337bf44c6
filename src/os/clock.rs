//! The process's boot clock, the wall clock as a hint, and the CPU clocks of processes.

use std::time::Duration;

use nix::time::{ClockId, clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;

use crate::model::Timestamp;

/// A larger jump of the wall clock relative to the boot clock means a resume or a snapshot restore. No time daemon
/// slews or steps a healthy clock that far.
const CLOCK_JUMP_THRESHOLD: Duration = Duration::from_secs(10);

fn read_clock_micros(clock: ClockId) -> i64 {
    let time = clock_gettime(clock).expect("every Linux since 2.6.39 has this clock");
    time.tv_sec() * 1_000_000 + time.tv_nsec() / 1000
}

/// The current time on the boot clock, which includes suspend.
#[must_use]
pub fn now() -> Timestamp {
    Timestamp::from_micros(read_clock_micros(ClockId::CLOCK_BOOTTIME))
}

/// The Unix time according to this machine.
#[must_use]
pub fn wall_seconds() -> u64 {
    u64::try_from(wall_clock_micros() / 1_000_000).unwrap_or(0)
}

/// The same in microseconds.
#[must_use]
pub fn unix_micros() -> u64 {
    u64::try_from(wall_clock_micros()).unwrap_or(0)
}

/// The wall clock, which the kernel uses for receive timestamps.
pub(super) fn wall_clock_micros() -> i64 {
    read_clock_micros(ClockId::CLOCK_REALTIME)
}

/// The CPU time of any user's process. Returns `None` if it has ended.
pub(crate) fn cpu_time_of(pid: u32) -> Option<Duration> {
    let clock = clock_getcpuclockid(Pid::from_raw(pid.try_into().ok()?)).ok()?;
    clock_gettime(clock).ok().map(Duration::from)
}

/// Detects jumps of the wall clock relative to the boot clock.
#[derive(Debug)]
pub struct ClockJumpDetector {
    offset_micros: i64,
}

impl ClockJumpDetector {
    /// Starts from the current clock values.
    #[must_use]
    pub fn start() -> Self {
        Self { offset_micros: wall_clock_micros() - now().as_micros() }
    }

    /// Whether the wall clock has jumped since the last call.
    pub fn has_jumped(&mut self) -> bool {
        self.update_and_detect_jump(wall_clock_micros() - now().as_micros())
    }

    fn update_and_detect_jump(&mut self, offset_micros: i64) -> bool {
        let change = Duration::from_micros(offset_micros.abs_diff(self.offset_micros));
        self.offset_micros = offset_micros;
        change > CLOCK_JUMP_THRESHOLD
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_clock_jump_once_and_ignores_drift() {
        let mut detector = ClockJumpDetector { offset_micros: 0 };
        assert!(!detector.update_and_detect_jump(9_000_000));
        assert!(!detector.update_and_detect_jump(18_000_000));
        assert!(detector.update_and_detect_jump(-10 * 31_536_000_000_000));
        assert!(!detector.update_and_detect_jump(-10 * 31_536_000_000_000));
        assert!(!ClockJumpDetector::start().has_jumped());
    }
}
