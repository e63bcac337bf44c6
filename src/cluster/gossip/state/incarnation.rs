//! Bounds on *incarnations*. A record's version is an incarnation and a sequence number. A host starts with the Unix
//! time as its incarnation, and raises it to supersede old or forged records under its id. Rejecting incarnations over
//! a year ahead stops a forger from choosing a version that the owner cannot supersede.

use std::time::Duration;

use crate::model::Timestamp;

/// How far an incarnation may be ahead of our clock.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Safety margin, because hosts disagree on where the limit is.
const INCARNATION_LIMIT_MARGIN: Duration = Duration::from_hours(24);

/// 1 December 2026 as Unix time. An earlier clock is treated as unset and imposes no limit.
const EARLIEST_VALID_UNIX_SECONDS: u64 = 1_796_083_200;

/// The wall clock, extrapolated from its last reading.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncarnationClock {
    wall_clock_read_at: Timestamp,
    wall_clock_seconds: u64,
}

impl IncarnationClock {
    pub fn new(wall_clock_read_at: Timestamp, wall_clock_seconds: u64) -> Self {
        Self { wall_clock_read_at, wall_clock_seconds }
    }

    fn wall_clock_seconds(self, now: Timestamp) -> u64 {
        self.wall_clock_seconds.saturating_add(now.since(self.wall_clock_read_at).as_secs())
    }

    fn is_wall_clock_set(self, now: Timestamp) -> bool {
        self.wall_clock_seconds(now) >= EARLIEST_VALID_UNIX_SECONDS
    }

    /// The highest acceptable incarnation.
    pub fn max_incarnation(self, now: Timestamp) -> u64 {
        if self.is_wall_clock_set(now) {
            self.wall_clock_seconds(now).saturating_add(CLOCK_SKEW_MAX.as_secs())
        } else {
            u64::MAX
        }
    }

    /// The highest incarnation that we may use, leaving a margin for peers with slower clocks.
    pub fn max_local_incarnation(self, now: Timestamp) -> u64 {
        self.max_incarnation(now) - INCARNATION_LIMIT_MARGIN.as_secs()
    }

    /// Whether every peer with a roughly correct clock rejects `incarnation`, so that it need not be superseded.
    pub fn is_incarnation_too_high(self, now: Timestamp, incarnation: u64) -> bool {
        incarnation > self.max_incarnation(now).saturating_add(INCARNATION_LIMIT_MARGIN.as_secs())
    }

    /// Handles a clock jump. Returns the new time, which the host uses as its lowest incarnation. Returns `None` if a
    /// clock that was set has jumped forward by over half a year, because a wrong time could exceed the peers' limit.
    ///
    /// The later of the two times is always stored, so that a backward jump does not lower `max_incarnation`.
    pub fn handle_clock_jump(&mut self, now: Timestamp, wall_clock_seconds: u64) -> Option<u64> {
        let plausible_limit = self.wall_clock_seconds(now).saturating_add(CLOCK_SKEW_MAX.as_secs() / 2);
        let is_plausible = !self.is_wall_clock_set(now) || wall_clock_seconds <= plausible_limit;
        *self = Self::new(now, wall_clock_seconds.max(self.wall_clock_seconds(now)));
        is_plausible.then_some(wall_clock_seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnation_may_exceed_clock_by_at_most_one_year() {
        let (start, year) = (Timestamp::ZERO, 365 * 86_400);
        let later = start.after(Duration::from_secs(100));
        assert_eq!(
            IncarnationClock::new(start, EARLIEST_VALID_UNIX_SECONDS).max_incarnation(later),
            EARLIEST_VALID_UNIX_SECONDS + 100 + year
        );
        assert_eq!(IncarnationClock::new(start, 5).max_incarnation(later), u64::MAX);
        let mut clock = IncarnationClock::new(start, 5);
        assert_eq!(
            clock.handle_clock_jump(later, EARLIEST_VALID_UNIX_SECONDS + 9),
            Some(EARLIEST_VALID_UNIX_SECONDS + 9),
            "the clock is set for the first time"
        );
        assert_eq!(clock.handle_clock_jump(later, EARLIEST_VALID_UNIX_SECONDS + 10 * year), None, "ten years ahead");
        let mut clock = IncarnationClock::new(start, EARLIEST_VALID_UNIX_SECONDS + 10 * year);
        assert_eq!(clock.handle_clock_jump(start, EARLIEST_VALID_UNIX_SECONDS), Some(EARLIEST_VALID_UNIX_SECONDS));
        assert_eq!(
            clock.max_incarnation(start),
            EARLIEST_VALID_UNIX_SECONDS + 11 * year,
            "a backward jump must not lower the limit"
        );
    }
}
