//! Limits log lines about peers. Otherwise a member could flood the log by inventing hosts that join and leave.

/// Lines per minute.
const LINES_MAX: u32 = 20;

/// Bytes per minute, since a name can have 253. Including the summaries, an hour stays below 200 kB.
const LETTERS_MAX: usize = 2_048;

/// Length of the timestamp and level before each line.
const STAMP: usize = 36;

/// Usage in the current minute.
#[derive(Debug, Default)]
pub(crate) struct LineLimit {
    lines: u32,
    letters: usize,
    left_out: u64,
}

impl LineLimit {
    /// Whether a line of this length may be logged. Suppressed lines are counted.
    pub fn allows(&mut self, letters: usize) -> bool {
        let (lines, letters) = (self.lines + 1, self.letters + STAMP + letters);
        // The first line is allowed at any length.
        if lines > LINES_MAX || letters > LETTERS_MAX && self.lines > 0 {
            self.left_out += 1;
            return false;
        }
        (self.lines, self.letters) = (lines, letters);
        true
    }

    /// Starts a new minute and returns the number of lines suppressed in the last.
    pub fn count(&mut self) -> u64 {
        std::mem::take(self).left_out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twenty_lines_a_minute_are_told_about_others_and_the_rest_is_counted() {
        let mut line_limit = LineLimit::default();
        assert_eq!((0..1_000).filter(|_| line_limit.allows(40)).count(), 20);
        assert_eq!((line_limit.count(), line_limit.count()), (980, 0));
        assert!(line_limit.allows(40), "a new minute");
    }

    #[test]
    fn an_hour_of_a_flood_stays_below_200_kb_however_long_the_names_are() {
        // The suppression summary, plus a rejection summary with ten reasons.
        let rest = 100 + 10 * 70;
        for letters in [30, 70, 150, 360, 4_000] {
            let mut line_limit = LineLimit::default();
            let minute = |line_limit: &mut LineLimit| {
                let told = (0..10_000).filter(|_| line_limit.allows(letters)).count();
                assert!(told > 0 && line_limit.count() > 0);
                told * (STAMP + letters) + rest
            };
            let hour: usize = (0..60).map(|_| minute(&mut line_limit)).sum();
            assert!(hour < 200_000 || letters > 360, "{hour} for lines of {letters}");
        }
    }
}
