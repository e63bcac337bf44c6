//! Recognises the submissions of one loop, which form one batch even if each job ends before the next is submitted.
//!
//! The file `loop` has the times of the loop's first and latest submissions, in microseconds. If it cannot be written, jobs
//! still share a batch while one of them is unfinished.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::store::JobStore;
use crate::os::clock;
use crate::os::fs::atomic_file;

/// A longer pause between submissions is the user's, who may have corrected the command.
pub(crate) const LOOP_PAUSE_MAX: Duration = Duration::from_secs(5);

impl JobStore {
    /// The start of the loop that a submission at `now_micros` belongs to.
    pub fn loop_start_micros(&self, now_micros: u64) -> u64 {
        let times = fs::read(self.loop_path()).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let is_current =
            |(_, latest): &(u64, u64)| Duration::from_micros(now_micros.abs_diff(*latest)) <= LOOP_PAUSE_MAX;
        times.filter(is_current).map_or(now_micros, |(first, _)| first)
    }

    /// Notes that a submission is complete, so that the time for its check does not count as a pause.
    pub fn continue_loop(&self, start_micros: u64) {
        let _ = atomic_file::write_unsynced(&self.loop_path(), format!("[{start_micros},{}]", clock::unix_micros()));
    }

    /// Notes that the user has seen a result, so that the next submission is a new attempt.
    pub fn end_loop(&self) {
        let _ = fs::remove_file(self.loop_path());
    }

    fn loop_path(&self) -> PathBuf {
        self.path().join("loop")
    }
}
