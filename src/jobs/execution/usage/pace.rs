//! Decides from the kernel's cheap counters when to measure a job's memory again, which takes a costly *search* for
//! shared pages.
//!
//! The pause is a multiple of the last search's CPU time. After a search of 100 ms it is 100 s for a steady job, 10 s
//! for a changing one, and 1 s for one that has outgrown its maximum.

use std::time::Duration;

/// Searching costs 0.1% of a core for a steady job, and 1% for a changing one.
pub(super) const STEADY_PAUSE: u32 = 1000;
const CHANGING_PAUSE: u32 = 100;
/// A job can outgrow its previous maximum only a few times.
const GROWING_PAUSE: u32 = 10;

/// A change counts if it exceeds the job's memory divided by this.
const CHANGE_DIVISOR: u64 = 16;

/// Sums over a job's processes.
#[derive(Clone, Copy, Default)]
pub(super) struct Counters {
    /// Counts a shared page once for each process.
    pub resident_bytes: u64,
    /// Minor page faults times the page size. Copying a shared page raises this, but not the resident size.
    pub faulted_bytes: u64,
}

/// What the last search found and cost.
#[derive(Default)]
pub(super) struct Pace {
    counters: Counters,
    highest_resident_bytes: u64,
    margin_bytes: u64,
    cost: Duration,
}

impl Pace {
    pub fn record(&mut self, counters: Counters, memory_bytes: u64, cost: Duration) {
        let highest_resident_bytes = self.highest_resident_bytes.max(counters.resident_bytes);
        *self = Self { counters, highest_resident_bytes, margin_bytes: memory_bytes / CHANGE_DIVISOR, cost };
    }

    /// The time from the last search to the next, given the `current` counters.
    pub fn pause(&self, current: Counters) -> Duration {
        let resident_change = current.resident_bytes.abs_diff(self.counters.resident_bytes);
        let faulted_change = current.faulted_bytes.abs_diff(self.counters.faulted_bytes);

        if current.resident_bytes > self.highest_resident_bytes + self.margin_bytes {
            self.cost * GROWING_PAUSE
        } else if resident_change.max(faulted_change) > self.margin_bytes {
            self.cost * CHANGING_PAUSE
        } else {
            self.cost * STEADY_PAUSE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_shorten_the_pause() {
        let counters =
            |resident: u64, faulted: u64| Counters { resident_bytes: resident << 20, faulted_bytes: faulted << 20 };
        let mut pace = Pace::default();
        pace.record(counters(9000, 1000), 1000 << 20, Duration::from_millis(100));

        for (resident, faulted, seconds) in [(9010, 1010, 100), (11_000, 3000, 1), (9000, 3000, 10), (1000, 1000, 10)] {
            assert_eq!(pace.pause(counters(resident, faulted)).as_secs(), seconds);
        }
    }
}
