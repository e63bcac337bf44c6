//! Which lives there can be. A host dates its lives by its wall clock, a hint that is never compared with an age; a life
//! from far ahead is a forger's, who wants to be above whatever the owner can say.

use std::time::Duration;

use crate::model::Timestamp;

/// Clocks of one lab may differ by this, and by no more: the rest is room for owners that go above forged versions.
const AHEAD_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Two hosts may disagree by this about what is too far ahead: an owner keeps away from that edge.
const EDGE: Duration = Duration::from_secs(86_400);

/// 1 December 2026, in seconds since 1970: a clock that stands before this program was made was never set, and bounds
/// nothing.
const SET_AFTER: u64 = 1_796_083_200;

/// This host's wall clock, as it was told last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Calendar {
    at: Timestamp,
    wall_seconds: u64,
}

impl Calendar {
    pub fn new(at: Timestamp, wall_seconds: u64) -> Self {
        Self { at, wall_seconds }
    }

    fn wall_seconds(self, now: Timestamp) -> u64 {
        self.wall_seconds.saturating_add(now.since(self.at).as_secs())
    }

    fn is_set(self, now: Timestamp) -> bool {
        self.wall_seconds(now) >= SET_AFTER
    }

    /// No life that is dated later is believed.
    pub fn latest_life(self, now: Timestamp) -> u64 {
        if self.is_set(now) { self.wall_seconds(now).saturating_add(AHEAD_MAX.as_secs()) } else { u64::MAX }
    }

    /// This host dates none of its own later: others, whose clocks are a little behind, must believe it.
    pub fn latest_own_life(self, now: Timestamp) -> u64 {
        self.latest_life(now) - EDGE.as_secs()
    }

    /// Nobody whose clock is about right holds such a life: whoever says so is no reason to go above it.
    pub fn is_believed_by_nobody(self, now: Timestamp, incarnation: u64) -> bool {
        incarnation > self.latest_life(now).saturating_add(EDGE.as_secs())
    }

    /// The wall clock jumped. What date others would believe of a new life, where it says one: a clock that jumps far ahead
    /// is wrong, and one that jumps back was right before, or is wrong now.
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
        assert_eq!(Calendar::new(start, SET_AFTER).latest_life(later), SET_AFTER + 100 + year);
        assert_eq!(Calendar::new(start, 5).latest_life(later), u64::MAX);
        let mut calendar = Calendar::new(start, 5);
        assert_eq!(calendar.jump(later, SET_AFTER + 9), Some(SET_AFTER + 9), "set at last");
        assert_eq!(calendar.jump(later, SET_AFTER + 10 * year), None, "ten years ahead");
        let mut calendar = Calendar::new(start, SET_AFTER + 10 * year);
        assert_eq!(calendar.jump(start, SET_AFTER), Some(SET_AFTER));
        assert_eq!(
            calendar.latest_life(start),
            SET_AFTER + 11 * year,
            "who was right before goes on to believe others"
        );
    }
}
