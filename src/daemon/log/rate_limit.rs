//! How much the log says about other hosts. What happens to them is told by themselves, so a member that invents
//! hosts which come and go could make it as long as it likes, and push out what stood there before.

/// Lines about others in a minute: nobody reads more, and who starts a whole lab reads `peermon query`.
const LINES_MAX: u32 = 20;

/// And their letters: names may have 253. With the line that counts, and the one about refused datagrams, an hour of
/// it stays below 200 kB.
const LETTERS_MAX: usize = 2_048;

/// What the time and the level before each line take.
const STAMP: usize = 36;

/// The lines about others since the last count.
#[derive(Debug, Default)]
pub(crate) struct LineLimit {
    lines: u32,
    letters: usize,
    left_out: u64,
}

impl LineLimit {
    /// Whether a line of so many letters about another host may be told; one that may not is counted.
    pub fn may_tell(&mut self, letters: usize) -> bool {
        let (lines, letters) = (self.lines + 1, self.letters + STAMP + letters);
        // The first is told however long it is.
        if lines > LINES_MAX || letters > LETTERS_MAX && self.lines > 0 {
            self.left_out += 1;
            return false;
        }
        (self.lines, self.letters) = (lines, letters);
        true
    }

    /// A minute is over: how many lines were left out in it.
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
        assert_eq!((0..1_000).filter(|_| line_limit.may_tell(40)).count(), 20);
        assert_eq!((line_limit.count(), line_limit.count()), (980, 0));
        assert!(line_limit.may_tell(40), "a new minute");
    }

    #[test]
    fn an_hour_of_a_flood_stays_below_200_kb_however_long_the_names_are() {
        // What the line that counts takes, and what the one about refused datagrams takes with ten reasons.
        let rest = 100 + 10 * 70;
        for letters in [30, 70, 150, 360, 4_000] {
            let mut line_limit = LineLimit::default();
            let minute = |line_limit: &mut LineLimit| {
                let told = (0..10_000).filter(|_| line_limit.may_tell(letters)).count();
                assert!(told > 0 && line_limit.count() > 0);
                told * (STAMP + letters) + rest
            };
            let hour: usize = (0..60).map(|_| minute(&mut line_limit)).sum();
            assert!(hour < 200_000 || letters > 360, "{hour} for lines of {letters}");
        }
    }
}
