//! What may hang is begun and ended here, so that the daemon can say what it waits for: reads of figures and files, writes of
//! the log.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::model::{Hanging, Timestamp};
use crate::os::clock;

/// What takes longer hangs: such reads and writes are over within milliseconds, and within this on a host that is very busy.
pub(super) const HANGS_AFTER: Duration = Duration::from_secs(1);

/// What has begun and is not over.
#[derive(Clone, Debug, Default)]
pub(super) struct Board(Arc<Mutex<Vec<Entry>>>);

#[derive(Debug)]
struct Entry {
    number: u64,
    what: Arc<str>,
    since: Timestamp,
}

/// One read or write, until the value is dropped.
#[derive(Debug)]
pub(super) struct OngoingCall {
    board: Board,
    number: u64,
}

impl Board {
    /// `what` begins, as `reading /proc/loadavg`.
    pub fn begin(&self, what: &Arc<str>) -> OngoingCall {
        let mut entries = self.entries();
        // Numbers ascend, and so does the time since which: the last one is the youngest.
        let number = entries.last().map_or(0, |last| last.number + 1);
        entries.push(Entry { number, what: Arc::clone(what), since: clock::now() });
        OngoingCall { board: self.clone(), number }
    }

    /// What has lasted for [`HANGS_AFTER`], the oldest first.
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
        let board = Board::default();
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
