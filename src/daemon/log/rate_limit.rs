//! Limits log lines about peers. Otherwise a member could flood the log by inventing hosts that join and leave.

/// Lines per minute.
const LINES_PER_MINUTE_MAX: u32 = 20;

/// Bytes per minute, since a name can have 253. Including the summaries, an hour stays below 200 kB.
const BYTES_PER_MINUTE_MAX: usize = 2_048;

/// Length of the timestamp and level before each line.
const LINE_PREFIX_LEN: usize = 36;

/// Usage in the current minute.
#[derive(Debug, Default)]
pub(crate) struct LogRateLimiter {
    lines: u32,
    bytes: usize,
    suppressed_lines: u64,
}

impl LogRateLimiter {
    /// Whether a line of this length may be logged. Suppressed lines are counted.
    pub fn try_admit_line(&mut self, line_len: usize) -> bool {
        let lines = self.lines + 1;
        let bytes = self.bytes + LINE_PREFIX_LEN + line_len;
        // The first line is allowed at any length.
        if lines > LINES_PER_MINUTE_MAX || bytes > BYTES_PER_MINUTE_MAX && self.lines > 0 {
            self.suppressed_lines += 1;
            return false;
        }
        self.lines = lines;
        self.bytes = bytes;
        true
    }

    /// Starts a new minute and returns the number of lines suppressed in the last.
    pub fn reset(&mut self) -> u64 {
        std::mem::take(self).suppressed_lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_log_lines_are_suppressed_and_counted() {
        let mut line_limit = LogRateLimiter::default();
        assert_eq!((0..1_000).filter(|_| line_limit.try_admit_line(40)).count(), 20);
        assert_eq!((line_limit.reset(), line_limit.reset()), (980, 0));
        assert!(line_limit.try_admit_line(40), "a new minute");
    }

    #[test]
    fn log_flood_writes_under_200_kb_per_hour() {
        // The suppression summary, plus a rejection summary with ten reasons.
        let summary_bytes = 100 + 10 * 70;
        for line_len in [30, 70, 150, 360, 4_000] {
            let mut line_limit = LogRateLimiter::default();
            let simulate_minute = |line_limit: &mut LogRateLimiter| {
                let logged = (0..10_000).filter(|_| line_limit.try_admit_line(line_len)).count();
                assert!(logged > 0 && line_limit.reset() > 0);
                logged * (LINE_PREFIX_LEN + line_len) + summary_bytes
            };
            let bytes_per_hour: usize = (0..60).map(|_| simulate_minute(&mut line_limit)).sum();
            assert!(bytes_per_hour < 200_000 || line_len > 360, "{bytes_per_hour} for lines of {line_len}");
        }
    }
}
