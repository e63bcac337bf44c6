//! The log of a queue's decisions and errors.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::mem;

use super::queue::Queue;
use crate::cli::render::escape_to_one_line;
use crate::cli::time::format_rfc3339;
use crate::jobs::bounded_log;
use crate::os::clock;

const LOG_FILE: &str = "log";

/// Enough for a night of 2,000 jobs.
const LOG_BYTES_MAX: u64 = 256 * 1024;

/// Collects the lines of one pass, because each write to an NFS home waits for the server. Dropping it writes them.
pub(super) struct RunnerLog {
    queue: Queue,
    lines: Vec<String>,
    /// An error that every pass meets is written once.
    previous_lines: BTreeSet<String>,
}

impl RunnerLog {
    pub fn of_queue(queue: &Queue) -> Self {
        Self { queue: queue.clone(), lines: Vec::new(), previous_lines: BTreeSet::new() }
    }

    pub fn add(&mut self, text: impl Display) {
        self.lines.push(escape_to_one_line(&text.to_string()));
    }

    /// Logs the error if `action` has failed.
    pub fn check<T>(&mut self, action: &str, result: Result<T, impl Display>) -> Option<T> {
        if let Err(error) = &result {
            self.add(format_args!("cannot {action}: {error}"));
        }
        result.ok()
    }

    pub fn flush(&mut self) {
        let lines = mem::take(&mut self.lines);
        let new_lines = lines.iter().filter(|line| !self.previous_lines.contains(*line));
        let text: String =
            new_lines.map(|line| format!("{} {line}\n", format_rfc3339(clock::wall_seconds()))).collect();
        self.previous_lines = lines.into_iter().collect();

        if !text.is_empty() && bounded_log::append(&self.queue.path().join(LOG_FILE), &text, LOG_BYTES_MAX).is_err() {
            // If this fails too, there is nowhere left to report it.
            let _ = self.queue.local_file(LOG_FILE).and_then(|path| bounded_log::append(&path, &text, LOG_BYTES_MAX));
        }
    }
}

impl Drop for RunnerLog {
    fn drop(&mut self) {
        self.flush();
    }
}
