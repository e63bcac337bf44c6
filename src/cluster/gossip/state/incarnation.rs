//! Bounds on incarnation numbers. Incarnations derive from the wall clock but are never compared with ages. Rejecting
//! far-future ones stops a forger from choosing a version that the owner cannot supersede.

use std::time::Duration;

use crate::model::Timestamp;

/// Maximum tolerated clock skew. Higher numbers are left for superseding forged versions.
const AHEAD_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Safety margin, because hosts disagree on where the limit is.
const EDGE: Duration = Duration::from_secs(86_400);

/// 1 December 2026 as Unix time. An earlier clock is treated as unset and imposes no limit.
const SET_AFTER: u64 = 1_796_083_200;

/// The wall clock, extrapolated from its last reading.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncarnationClock {
    at: Timestamp,
    wall_seconds: u64,
}

impl IncarnationClock {
    pub fn new(at: Timestamp, wall_seconds: u64) -> Self {
        Self { at, wall_seconds }
    }

    fn wall_seconds(self, now: Timestamp) -> u64 {
        self.wall_seconds.saturating_add(now.since(self.at).as_secs())
    }

    fn is_set(self, now: Timestamp) -> bool {
        self.wall_seconds(now) >= SET_AFTER
    }

    /// The highest acceptable incarnation.
    pub fn max_incarnation(self, now: Timestamp) -> u64 {
        if self.is_set(now) { self.wall_seconds(now).saturating_add(AHEAD_MAX.as_secs()) } else { u64::MAX }
    }

    /// The highest incarnation that we may use, leaving a margin for peers with slower clocks.
    pub fn max_own_incarnation(self, now: Timestamp) -> u64 {
        self.max_incarnation(now) - EDGE.as_secs()
    }

    /// Whether every peer with a roughly correct clock rejects `incarnation`, so that it need not be superseded.
    pub fn is_implausible(self, now: Timestamp, incarnation: u64) -> bool {
        incarnation > self.max_incarnation(now).saturating_add(EDGE.as_secs())
    }

    /// Handles a clock jump and returns the new time if it is a plausible incarnation. A backward jump never lowers the
    /// limit, since the old time may have been right.
    pub fn jump(&mut self, now: Timestamp, wall_seconds: u64) -> Option<u64> {
        let far_ahead = self.wall_seconds(now).saturating_add(AHEAD_MAX.as_secs() / 2);
        let is_believed = !self.is_set(now) || wall_seconds <= far_ahead;
        *self = Self::new(now, wall_seconds.max(self.wall_seconds(now)));
        is_believed.then_some(wall_seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_life_is_believed_up_to_a_year_ahead_and_any_where_the_clock_was_never_set() {
        let (start, year) = (Timestamp::ZERO, 365 * 86_400);
        let later = start.after(Duration::from_secs(100));
        assert_eq!(IncarnationClock::new(start, SET_AFTER).max_incarnation(later), SET_AFTER + 100 + year);
        assert_eq!(IncarnationClock::new(start, 5).max_incarnation(later), u64::MAX);
        let mut clock = IncarnationClock::new(start, 5);
        assert_eq!(clock.jump(later, SET_AFTER + 9), Some(SET_AFTER + 9), "set at last");
        assert_eq!(clock.jump(later, SET_AFTER + 10 * year), None, "ten years ahead");
        let mut clock = IncarnationClock::new(start, SET_AFTER + 10 * year);
        assert_eq!(clock.jump(start, SET_AFTER), Some(SET_AFTER));
        assert_eq!(
            clock.max_incarnation(start),
            SET_AFTER + 11 * year,
            "who was right before goes on to believe others"
        );
    }
}
