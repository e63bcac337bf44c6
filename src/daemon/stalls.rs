//! Tracks calls that may block (metric and file reads, log writes), so that the daemon can report stalls.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::model::{Hanging, Timestamp};
use crate::os::clock;

/// A call counts as stalled after this long. It normally takes milliseconds, even on a busy host.
pub(super) const HANGS_AFTER: Duration = Duration::from_secs(1);

/// The calls in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct StallTracker(Arc<Mutex<Vec<Entry>>>);

#[derive(Debug)]
struct Entry {
    number: u64,
    what: Arc<str>,
    since: Timestamp,
}

/// One read or write, until the value is dropped.
#[derive(Debug)]
pub(super) struct OngoingCall {
    board: StallTracker,
    number: u64,
}

impl StallTracker {
    /// Registers a call, described as in `reading /proc/loadavg`.
    pub fn begin(&self, what: &Arc<str>) -> OngoingCall {
        let mut entries = self.entries();
        // Entries are ordered by number, and therefore by start time.
        let number = entries.last().map_or(0, |last| last.number + 1);
        entries.push(Entry { number, what: Arc::clone(what), since: clock::now() });
        OngoingCall { board: self.clone(), number }
    }

    /// Calls that have lasted at least [`HANGS_AFTER`], oldest first.
    pub fn hanging(&self, now: Timestamp) -> Vec<Hanging> {
        let entries = self.entries();
        let hangs = entries.iter().filter(|entry| now.since(entry.since) >= HANGS_AFTER);
        let told = |entry: &Entry| Hanging {
            what: entry.what.to_string(),
            since_hundredths: u64::try_from(now.since(entry.since).as_millis() / 10).unwrap_or(u64::MAX),
        };
        hangs.map(told).collect()
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().expect("a panic ends the process")
    }
}

impl Drop for OngoingCall {
    fn drop(&mut self) {
        self.board.entries().retain(|entry| entry.number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lasts_is_told_the_oldest_first_until_it_is_over() {
        let board = StallTracker::default();
        let (first, second) = (board.begin(&"one".into()), board.begin(&"two".into()));
        let told = |later: Duration| -> Vec<String> {
            board.hanging(clock::now().after(later)).into_iter().map(|hanging| hanging.what).collect()
        };
        assert_eq!(told(Duration::ZERO), [""; 0]);
        assert_eq!(told(HANGS_AFTER), ["one", "two"]);
        drop(first);
        let third = board.begin(&"three".into());
        assert_eq!(told(HANGS_AFTER), ["two", "three"]);
        drop((second, third));
        assert_eq!(told(HANGS_AFTER), [""; 0]);
    }
}
