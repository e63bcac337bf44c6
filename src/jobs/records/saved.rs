//! Keeps the *submission* (command line and environment) of a detached job in `saved/ID`, for reruns and retries.
//!
//! An environment may hold secrets, so a submission is removed when its job succeeds, or a week after any other end.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use super::format::{JobProgress, JobRecord, RecordError};
use super::store::JobStore;
use crate::jobs::ignore_error;
use crate::model::job::{JobId, JobState};
use crate::os::clock;
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::{atomic_file, nfs};

/// How long a submission outlives a job that did not succeed.
const KEEP_SECONDS: u64 = 7 * 24 * 3600;

/// Scans are at most this far apart, because without a shared home a job's end can become known here much later.
const SCAN_INTERVAL_MAX_SECONDS: u64 = 24 * 3600;

/// Holds the Unix time of the next scan for expired submissions, so that most commands read only this file.
const NEXT_SCAN_FILE: &str = "next-scan";

impl JobStore {
    /// Call this before the job's record is created. Syncing is slow, so it is done only if a retry may need the file.
    pub fn save_submission(&self, record: &JobRecord, bytes: &[u8]) -> io::Result<()> {
        let path = self.saved_path(record.id);
        atomic_file::create_parent_dirs(&path)?;
        atomic_file::write_unsynced(&path, bytes)?;
        if record.has_retries_left() {
            File::open(&path)?.sync_all()?;
            // Some file systems cannot sync a directory.
            let _ = File::open(self.saved_dir()).and_then(|directory| directory.sync_all());
        }
        Ok(())
    }

    /// Returns `None` if the submission was not kept or has expired.
    pub fn saved_submission(&self, id: JobId) -> io::Result<Option<Vec<u8>>> {
        if self.expire_saved_submission(id).is_none() {
            return Ok(None);
        }
        match nfs::read(&self.saved_path(id)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    /// Whether the submission of an unfinished job was kept.
    pub fn has_saved_submission(&self, id: JobId) -> bool {
        nfs::exists(&self.saved_path(id))
    }

    /// Takes the right to rerun a job whose submission exists, or returns `None` if another process has it.
    pub fn lock_saved_submission(&self, id: JobId) -> io::Result<Option<Lock>> {
        lock::try_acquire(&self.saved_path(id))
    }

    pub fn remove_saved_submission(&self, id: JobId) {
        let _ = fs::remove_file(self.saved_path(id));
    }

    pub fn expire_saved_submissions_if_due(&self) {
        let now = clock::wall_seconds();
        let path = self.saved_dir().join(NEXT_SCAN_FILE);
        let next_scan = fs::read_to_string(path).ok().and_then(|text| text.parse::<u64>().ok());
        // Scan if the stored time is missing or has passed. Also scan if it is over a week ahead, so that a wrong clock
        // cannot postpone expiry indefinitely.
        if next_scan.is_none_or(|time| !(now + 1..=now + KEEP_SECONDS).contains(&time)) {
            self.expire_saved_submissions(|id| self.progress(id));
        }
    }

    /// Removes all submissions that are no longer needed. Failures are ignored: the next scan tries again.
    pub fn expire_saved_submissions(&self, progress: impl Fn(JobId) -> Result<JobProgress, RecordError>) {
        let Ok(entries) = fs::read_dir(self.saved_dir()) else { return };
        let ids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let expiry_times = ids.filter_map(|id| self.remove_if_due(id, &progress(id)));
        let next_scan = expiry_times.fold(clock::wall_seconds() + SCAN_INTERVAL_MAX_SECONDS, u64::min);
        ignore_error(
            "schedule the expiry of saved jobs",
            atomic_file::write_unsynced(&self.saved_dir().join(NEXT_SCAN_FILE), next_scan.to_string()),
        );
    }

    /// Returns the Unix time at which the job's submission expires. An expired one is removed, and gives `None`.
    pub(super) fn expire_saved_submission(&self, id: JobId) -> Option<u64> {
        self.remove_if_due(id, &self.progress(id))
    }

    fn remove_if_due(&self, id: JobId, progress: &Result<JobProgress, RecordError>) -> Option<u64> {
        // 0 means now, and `u64::MAX` means not known yet. Clocks may differ, so the week counts from the job's end or
        // from the writing of that end, whichever is later.
        let expires_at = match progress {
            Ok(JobProgress::Ended(_, end)) if end.state != JobState::Done => {
                end.at.max(self.end_stored_at(id, end).as_secs()).saturating_add(KEEP_SECONDS)
            }
            Ok(JobProgress::Ended(..)) => 0,
            Ok(JobProgress::Waiting | JobProgress::Started(_)) => u64::MAX,
            // A submission is saved before its record, so one without a record is removed only when it is old.
            Err(RecordError::Missing)
                if self.is_older_than(&self.saved_path(id), Duration::from_secs(KEEP_SECONDS)) =>
            {
                0
            }
            Err(_) => u64::MAX,
        };

        if expires_at == 0 || self.has_passed(expires_at) {
            self.remove_saved_submission(id);
            return None;
        }
        Some(expires_at)
    }

    fn saved_dir(&self) -> PathBuf {
        self.path().join("saved")
    }

    fn saved_path(&self, id: JobId) -> PathBuf {
        self.saved_dir().join(id.to_string())
    }
}
