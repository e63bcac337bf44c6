//! When a job ended and when its result was shown, by the clock of the file system that stores the records.
//!
//! Hosts that share the records may disagree about the time, but their file server stamps all files with one clock.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;

use super::format::{EndRecord, JobProgress, JobRecord};
use super::store::{END_FILE, JobStore, START_FILE};
use crate::jobs::ignore_error;
use crate::model::job::JobId;
use crate::os::clock;
use crate::os::fs::nfs;

const SHOWN_FILE: &str = "shown";

impl JobStore {
    /// The file system's Unix time, or `None` if the store is missing or read-only. It touches the store's directory
    /// and reads the resulting time, which needs no disk space.
    pub fn read_clock(&self) -> Option<Duration> {
        let directory = nfs::confirm_missing(self.path(), File::open).ok()?;
        futimens(&directory, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW).ok()?;
        modification_time(&directory.metadata().ok()?)
    }

    /// Notes when the user first saw how a job ended. Commands that select jobs by name use this to tell new results
    /// from old ones.
    pub fn mark_shown(&self, record: &JobRecord) {
        // A record from an earlier release has no store time, and already counts as shown.
        if record.store_time().is_none() {
            return;
        }

        // A failure that may still be retried is not yet a result.
        let is_retryable = || matches!(self.progress(record.id), Ok(JobProgress::Ended(_, end)) if end.is_retryable());
        if self.may_be_retried(record) && is_retryable() {
            return;
        }

        // Without the mark, the result counts as unseen, so no failure is hidden.
        ignore_error(
            "mark the result as shown",
            File::options().write(true).create_new(true).mode(0o600).open(self.dir(record.id).join(SHOWN_FILE)),
        );
    }

    pub fn shown_at(&self, id: JobId) -> Option<Duration> {
        modified_at(&self.dir(id).join(SHOWN_FILE))
    }

    /// Whether a file has been modified since the start of job `id` was stored.
    pub fn is_modified_since_start(&self, id: JobId, file: &Metadata) -> bool {
        let started_at = modified_at(&self.dir(id).join(START_FILE));
        started_at.is_some() && modification_time(file) >= started_at
    }

    /// When the job's `end` was stored.
    pub fn end_stored_at(&self, id: JobId, end: &EndRecord) -> Duration {
        modified_at(&self.dir(id).join(END_FILE)).unwrap_or_else(|| {
            // A job that never started has its end in the start file. After a cancellation on a full disk, that file is
            // a link to the older `job.json`, so take the end's own time if it is later.
            let written_at = modified_at(&self.dir(id).join(START_FILE)).unwrap_or_default();
            written_at.max(Duration::from_secs(end.at))
        })
    }

    /// Whether the job ended at least this long ago according to its host, this host and the file system.
    pub fn has_ended_for(&self, id: JobId, end: &EndRecord, seconds: u64) -> bool {
        self.has_passed(end.at.saturating_add(seconds))
            && self.has_passed(self.end_stored_at(id, end).as_secs().saturating_add(seconds))
    }

    pub(super) fn is_older_than(&self, path: &Path, age: Duration) -> bool {
        modified_at(path).is_some_and(|time| self.has_passed(time.saturating_add(age).as_secs()))
    }

    /// Whether both this host and the file system have reached a Unix time.
    pub(super) fn has_passed(&self, seconds: u64) -> bool {
        if clock::wall_seconds() < seconds {
            return false;
        }
        self.cached_time.get_or_init(|| self.read_clock()).is_some_and(|now| seconds <= now.as_secs())
    }
}

fn modified_at(path: &Path) -> Option<Duration> {
    modification_time(&nfs::confirm_missing(path, fs::metadata).ok()?)
}

fn modification_time(metadata: &Metadata) -> Option<Duration> {
    metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()
}
