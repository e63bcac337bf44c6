//! Local timestamps, and the ages that hosts exchange in their place.

use std::time::Duration;

/// A time on `CLOCK_BOOTTIME`, in microseconds. That clock includes suspend, so records age while a laptop sleeps. The
/// value is negative for records created before this machine booted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(i64);

impl Timestamp {
    /// The origin of the clock.
    pub const ZERO: Self = Self(0);

    /// Creates a timestamp from microseconds since the clock's origin.
    #[must_use]
    pub const fn from_micros(micros: i64) -> Self {
        Self(micros)
    }

    /// Microseconds since the clock's origin.
    #[must_use]
    pub const fn as_micros(self) -> i64 {
        self.0
    }

    /// Adds `duration`, saturating on overflow.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(micros(duration)))
    }

    /// Subtracts `duration`, saturating on overflow.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(micros(duration)))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

/// Elapsed time in hundredths of a second, as sent between hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Age(u32);

impl Age {
    /// Creates an age from hundredths of a second.
    #[must_use]
    pub const fn from_hundredths(hundredths: u32) -> Self {
        Self(hundredths)
    }

    /// Returns the age in hundredths of a second.
    #[must_use]
    pub const fn as_hundredths(self) -> u32 {
        self.0
    }

    /// Converts a duration, rounding up so that relaying never makes a record younger. Saturates at 497 days.
    #[must_use]
    pub fn from_duration(duration: Duration) -> Self {
        Self(u32::try_from(duration.as_micros().div_ceil(10_000)).unwrap_or(u32::MAX))
    }

    /// Converts the age to a duration.
    #[must_use]
    pub fn as_duration(self) -> Duration {
        Duration::from_millis(u64::from(self.0) * 10)
    }

    /// Returns the time between `created` and `now`.
    #[must_use]
    pub fn between(now: Timestamp, created: Timestamp) -> Self {
        Self::from_duration(now.since(created))
    }
}

/// A value and its age at the time of sending.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Aged<T> {
    /// Time since `value` was made, when the datagram was built.
    pub age: Age,
    /// The value.
    pub value: T,
}

impl<T> Aged<T> {
    /// Pairs `value`, created at `created`, with its age at `now`.
    pub fn new(now: Timestamp, created: Timestamp, value: T) -> Self {
        Self { age: Age::between(now, created), value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_rounds_up_to_hundredths_of_a_second() {
        assert_eq!(Age::from_duration(Duration::from_micros(1)).as_hundredths(), 1);
        assert_eq!(Age::from_duration(Duration::from_millis(10)).as_hundredths(), 1);
        assert_eq!(Age::from_duration(Duration::from_secs(u64::MAX)).as_hundredths(), u32::MAX);
    }

    #[test]
    fn timestamp_arithmetic_saturates() {
        let early = Timestamp::from_micros(i64::MIN);
        assert_eq!(early.before(Duration::MAX), early);
        assert_eq!(early.since(Timestamp::from_micros(i64::MAX)), Duration::ZERO);
    }
}
