//! Finds the latest job that was submitted with a given log, without reading every record.
//!
//! `last-use/HASH` has that job's id. It serves only for warnings and to limit how often something is done, so
//! failures are ignored.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::time::Duration;

use super::store::{JobStore, RETENTION_SECONDS};
use crate::jobs::ignore_error;
use crate::model::job::JobId;
use crate::os::fs::{atomic_file, nfs};

const DIRECTORY: &str = "last-use";

impl JobStore {
    /// Records that job `id` uses `resource`, and returns the previous job that did.
    pub fn replace_last_use(&self, resource: impl Hash, id: JobId) -> Option<JobId> {
        let path = self.last_use_path(resource);
        let previous = nfs::confirm_missing(&path, fs::read_to_string).ok().and_then(|text| text.parse().ok());
        ignore_error(
            "remember the job's log or advice",
            atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, id.to_string())),
        );
        previous
    }

    /// Records that job `id` uses `resource`. Returns false instead if the recorded use is less than `interval` ago.
    pub fn use_once_per(&self, interval: Duration, resource: impl Hash, id: JobId) -> bool {
        let path = self.last_use_path(&resource);
        if path.exists() && !self.is_older_than(&path, interval) {
            return false;
        }
        self.replace_last_use(resource, id);
        true
    }

    fn last_use_path(&self, resource: impl Hash) -> PathBuf {
        let mut hasher = DefaultHasher::new();
        resource.hash(&mut hasher);
        self.path().join(DIRECTORY).join(format!("{:016x}", hasher.finish()))
    }

    pub(super) fn prune_last_uses(&self) {
        for entry in fs::read_dir(self.path().join(DIRECTORY)).into_iter().flatten().flatten() {
            if self.is_older_than(&entry.path(), Duration::from_secs(RETENTION_SECONDS)) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}
