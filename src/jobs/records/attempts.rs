//! Tracks whether a job with `--retries` may get another attempt. Each attempt is a job of its own, and a rerun of the
//! previous one.
//!
//! The *runner*, the process that serves the user's queue on the submitting host, decides whether another attempt
//! follows. Until it has decided, the job has a *retry mark*: the empty file `retries/HOST/ID`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::format::JobRecord;
use super::store::JobStore;
use crate::model::job::JobId;
use crate::os::fs::{atomic_file, nfs};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attempt {
    /// The first attempt has the number 1.
    pub number: u32,
    /// The value of `--retries`.
    pub retries: u32,
}

impl JobRecord {
    pub fn attempt(&self) -> Option<&Attempt> {
        self.submission.as_ref()?.attempt.as_ref()
    }

    pub fn has_retries_left(&self) -> bool {
        self.attempt().is_some_and(|attempt| attempt.number <= attempt.retries)
    }
}

impl JobStore {
    /// Durably asks the runner to watch the job.
    pub fn add_retry_mark(&self, record: &JobRecord) -> io::Result<()> {
        let path = self.retry_mark(&record.origin, record.id);
        atomic_file::create_parent_dirs(&path)?;
        atomic_file::replace_secret_file(&path, "", None)
    }

    pub fn remove_retry_mark(&self, origin: &str, id: JobId) {
        // If the mark stays, the runner comes to the same decision again.
        let _ = fs::remove_file(self.retry_mark(origin, id));
    }

    /// The jobs that the runner of `origin` watches. A mark is created before its record.
    pub fn retry_marks(&self, origin: &str) -> io::Result<BTreeSet<JobId>> {
        let mut ids = BTreeSet::new();
        let entries = match fs::read_dir(self.retry_marks_dir(origin)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(ids),
            entries => entries?,
        };
        for entry in entries {
            ids.extend(entry?.file_name().to_string_lossy().parse::<JobId>());
        }
        Ok(ids)
    }

    /// Whether the runner may still add an attempt. Once this is false, [`JobStore::next_attempt`] is final.
    pub fn may_be_retried(&self, record: &JobRecord) -> bool {
        record.has_retries_left()
            && nfs::exists(&self.retry_mark(&record.origin, record.id))
            && self.cancel_request(record.id).is_none()
    }

    /// The retry that follows `record`. A rerun by the user has the number 1, and is no retry.
    pub fn next_attempt(&self, record: &JobRecord) -> Option<JobRecord> {
        if !record.has_retries_left() {
            return None;
        }
        self.read_rerun(record.id).filter(|rerun| rerun.attempt().is_some_and(|attempt| attempt.number > 1))
    }

    fn retry_marks_dir(&self, origin: &str) -> PathBuf {
        self.path().join("retries").join(origin.replace('/', "_"))
    }

    fn retry_mark(&self, origin: &str, id: JobId) -> PathBuf {
        self.retry_marks_dir(origin).join(id.to_string())
    }
}
