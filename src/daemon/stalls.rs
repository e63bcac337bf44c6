//! Tracks calls that may block (metric and file reads, log writes), so that the daemon can report stalls.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::model::{BlockedOperation, Timestamp};
use crate::os::clock;

/// A call counts as stalled after this long. It normally takes milliseconds, even on a busy host.
pub(super) const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// The calls in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct StallTracker(Arc<Mutex<Vec<TrackedCall>>>);

#[derive(Debug)]
struct TrackedCall {
    id: u64,
    description: Arc<str>,
    started_at: Timestamp,
}

/// One read or write, until the value is dropped.
#[derive(Debug)]
pub(super) struct TrackedCallGuard {
    tracker: StallTracker,
    id: u64,
}

impl StallTracker {
    /// Registers a call, described as in `reading /proc/loadavg`.
    pub fn track_call(&self, description: &Arc<str>) -> TrackedCallGuard {
        let mut entries = self.entries();
        // Entries are ordered by id, and therefore by start time.
        let id = entries.last().map_or(0, |last| last.id + 1);
        entries.push(TrackedCall { id, description: Arc::clone(description), started_at: clock::now() });
        TrackedCallGuard { tracker: self.clone(), id }
    }

    /// Calls that have lasted at least [`STALL_THRESHOLD`], oldest first.
    pub fn stalled_calls(&self, now: Timestamp) -> Vec<BlockedOperation> {
        let entries = self.entries();
        let stalled = entries.iter().filter(|entry| now.since(entry.started_at) >= STALL_THRESHOLD);
        let to_blocked_operation = |entry: &TrackedCall| BlockedOperation {
            what: entry.description.to_string(),
            since_hundredths: u64::try_from(now.since(entry.started_at).as_millis() / 10).unwrap_or(u64::MAX),
        };
        stalled.map(to_blocked_operation).collect()
    }

    fn entries(&self) -> MutexGuard<'_, Vec<TrackedCall>> {
        self.0.lock().expect("a panic ends the process")
    }
}

impl Drop for TrackedCallGuard {
    fn drop(&mut self) {
        self.tracker.entries().retain(|entry| entry.id != self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_calls_are_listed_oldest_first() {
        let tracker = StallTracker::default();
        let (first, second) = (tracker.track_call(&"one".into()), tracker.track_call(&"two".into()));
        let stalled_after = |delay: Duration| -> Vec<String> {
            tracker.stalled_calls(clock::now().after(delay)).into_iter().map(|call| call.what).collect()
        };
        assert_eq!(stalled_after(Duration::ZERO), [""; 0]);
        assert_eq!(stalled_after(STALL_THRESHOLD), ["one", "two"]);
        drop(first);
        let third = tracker.track_call(&"three".into());
        assert_eq!(stalled_after(STALL_THRESHOLD), ["two", "three"]);
        drop((second, third));
        assert_eq!(stalled_after(STALL_THRESHOLD), [""; 0]);
    }
}
