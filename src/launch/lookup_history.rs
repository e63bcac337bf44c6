//! What the processes of one queue have learnt about the name service or the user directory.
//!
//! It decides only how long a job waits for an answer, and never replaces one. Outages are recorded for the whole service,
//! so that a sweep does not wait for each host, and for each name, because a resolver may never answer for some.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cli::ignore_error;
use crate::os::clock;
use crate::os::fs::atomic_file;

/// How long jobs wait for a service that has worked before.
const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(120);

/// The pause before a failed lookup is repeated. A service that has never worked gets only this one retry.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Waiting jobs repeat their lookups sooner, so a failure after this long begins a new outage.
const OUTAGE_GAP: Duration = Duration::from_secs(60);

/// A service that has been given up gets another long wait after this time, because it may now be merely slow.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10 * 60);

const SUCCESS_FILE: &str = "worked";
const OUTAGE_FILE: &str = "failed";

/// The Unix times of the first and the latest failure, in microseconds.
#[derive(Serialize, Deserialize)]
struct Outage {
    first: u64,
    latest: u64,
    /// Set while all failures have concerned one name.
    only_name: Option<String>,
}

impl Outage {
    fn time_since_latest(&self) -> Duration {
        Duration::from_micros(clock::unix_micros().abs_diff(self.latest))
    }
}

/// The directory for one service.
#[derive(Clone, Debug)]
pub(crate) struct LookupHistory(pub PathBuf);

impl LookupHistory {
    pub fn has_worked(&self) -> bool {
        self.0.join(SUCCESS_FILE).exists()
    }

    /// Whether an answer about `name` is worth a long wait.
    pub fn should_wait(&self, name: &str) -> bool {
        let mut outages = outage_files(name).into_iter().filter_map(|file| self.read(&file, name));
        !outages.any(|outage| self.is_lasting(&outage) && outage.time_since_latest() < RECHECK_INTERVAL)
    }

    pub fn record_success(&self, name: &str) {
        for file in outage_files(name) {
            let _ = fs::remove_file(self.0.join(file));
        }
        if !self.has_worked() {
            self.write(SUCCESS_FILE, b"");
        }
    }

    /// Notes that there has been no answer for the time `waited`. Returns whether the job should go on waiting.
    pub fn record_failure(&self, name: &str, waited: Duration) -> bool {
        let outages = outage_files(name).map(|file| self.extend_outage(&file, name, waited));
        !outages.iter().any(|outage| self.is_lasting(outage))
    }

    /// Notes a wait that ended with a negative answer, which says nothing about other names.
    pub fn record_slow_mismatch(&self, name: &str, waited: Duration) {
        let [_, file_of_name] = outage_files(name);
        self.extend_outage(&file_of_name, name, waited);
    }

    fn extend_outage(&self, file: &str, name: &str, waited: Duration) -> Outage {
        let latest = clock::unix_micros();
        let outage = match self.read(file, name) {
            Some(earlier) if self.is_lasting(&earlier) || earlier.time_since_latest() < OUTAGE_GAP => {
                Outage { first: earlier.first, latest, only_name: earlier.only_name.filter(|only| only == name) }
            }
            _ => Outage {
                first: latest.saturating_sub(waited.as_micros() as u64),
                latest,
                only_name: Some(name.to_owned()),
            },
        };

        self.write(file, &serde_json::to_vec(&outage).expect("only strings and numbers"));
        outage
    }

    fn is_lasting(&self, outage: &Outage) -> bool {
        let limit = if self.has_worked() { OUTAGE_WAIT_MAX } else { RETRY_PAUSE };
        Duration::from_micros(outage.latest.saturating_sub(outage.first)) >= limit
    }

    /// One name that stays silent is no reason to give up on the others.
    fn read(&self, file: &str, name: &str) -> Option<Outage> {
        let outage: Outage = serde_json::from_slice(&fs::read(self.0.join(file)).ok()?).ok()?;
        let concerns_other_name = outage.only_name.as_ref().is_some_and(|only| only != name);
        if concerns_other_name && self.has_worked() && self.is_lasting(&outage) {
            return None;
        }
        Some(outage)
    }

    /// If this fails, jobs wait longer. They could not record their start either.
    fn write(&self, file: &str, bytes: &[u8]) {
        let path = self.0.join(file);
        let result = atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, bytes));
        ignore_error("remember the result of a lookup", result);
    }
}

fn outage_files(name: &str) -> [String; 2] {
    [OUTAGE_FILE.to_owned(), format!("{OUTAGE_FILE}-{name}")]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty_history() -> (tempfile::TempDir, LookupHistory) {
        let directory = tempfile::tempdir().unwrap();
        let history = LookupHistory(directory.path().join("names"));
        (directory, history)
    }

    #[test]
    fn service_that_never_worked_gets_one_wait() {
        let (_directory, history) = empty_history();
        assert!(history.should_wait("node1"));
        assert!(!history.record_failure("node1", RETRY_PAUSE));
        assert!(!history.should_wait("node2"));
    }

    #[test]
    fn silent_name_does_not_affect_others() {
        let (_directory, history) = empty_history();
        history.record_success("node1");
        assert!(!history.record_failure("node2", OUTAGE_WAIT_MAX));
        assert!(history.should_wait("node1"));

        history.record_success("node1");
        assert!(!history.should_wait("node2"));
        assert!(history.should_wait("node1") && history.record_failure("node1", RETRY_PAUSE));
    }

    #[test]
    fn earlier_brief_outage_is_forgotten() {
        let (_directory, history) = empty_history();
        history.record_success("node1");
        history.write("failed-node1", br#"{"first":0,"latest":30000000}"#);
        assert!(history.record_failure("node1", RETRY_PAUSE));
    }

    #[test]
    fn lasting_outage_is_checked_again() {
        let (_directory, history) = empty_history();
        history.record_success("node1");
        history.write("failed", br#"{"first":0,"latest":130000000}"#);
        assert!(history.should_wait("node1"));
        assert!(!history.record_failure("node1", RETRY_PAUSE) && !history.should_wait("node1"));
    }
}
