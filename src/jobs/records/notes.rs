//! A line of text about a running job, in `notes/ID`. Foreground jobs can have one too.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use super::store::JobStore;
use crate::model::job::JobId;
use crate::os::fs::{atomic_file, text_file};

/// A supervisor keeps rewriting its note, so an older one was left by a supervisor that died.
const NOTE_AGE_MAX: Duration = Duration::from_hours(24);

impl JobStore {
    /// Explains why a job is still running.
    pub fn set_note(&self, id: JobId, note: &str) -> io::Result<()> {
        let path = self.note_path(id);
        atomic_file::create_parent_dirs(&path).and_then(|()| atomic_file::write_unsynced(&path, note))
    }

    pub fn note(&self, id: JobId) -> Option<String> {
        text_file::read(&self.note_path(id)).ok()
    }

    pub fn remove_note(&self, id: JobId) {
        let _ = fs::remove_file(self.note_path(id));
    }

    pub(super) fn prune_notes(&self) {
        let paths = fs::read_dir(self.notes_dir()).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| self.is_older_than(path, NOTE_AGE_MAX)) {
            let _ = fs::remove_file(path);
        }
    }

    fn notes_dir(&self) -> PathBuf {
        self.path().join("notes")
    }

    fn note_path(&self, id: JobId) -> PathBuf {
        self.notes_dir().join(id.to_string())
    }
}
