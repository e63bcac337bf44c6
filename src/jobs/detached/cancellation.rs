//! Lets `peermon cancel` cancel thousands of waiting jobs quickly, with a fixed number of disk syncs.
//!
//! The command first *announces* the cancellation: it writes all ids to one file. No job in that file starts, so the
//! command can stop the running jobs next, and write each waiting job's record last. If the command dies in between,
//! the queue's background process (the *runner*) writes the records.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{fs, io};

use super::queue::{Queue, queues_directory};
use crate::jobs::records::{EndRecord, JobProgress, JobRecord, JobStore};
use crate::jobs::sweep::AvoidedHosts;
use crate::model::job::{JobId, JobState};
use crate::os::entropy;
use crate::os::fs::{atomic_file, nfs};

pub(crate) struct Cancellation<'a> {
    store: &'a JobStore,
    /// Each job with its submitting host.
    jobs: Vec<(JobId, String)>,
    announcement: Option<PathBuf>,
}

impl<'a> Cancellation<'a> {
    /// The records are written in this order.
    pub fn new<'r>(store: &'a JobStore, records: impl IntoIterator<Item = &'r JobRecord>) -> Self {
        let jobs = records.into_iter().map(|record| (record.id, record.origin.clone())).collect();
        Self { store, jobs, announcement: None }
    }

    /// The cancellations that are announced, and not yet in the records.
    pub(super) fn announced(store: &'a JobStore) -> Vec<Self> {
        let read = |entry: fs::DirEntry| {
            let path = Some(entry.path()).filter(|path| path.extension().is_some_and(|suffix| suffix == "json"))?;
            let jobs = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
            Some(Self { store, jobs, announcement: Some(path) })
        };
        nfs::read_dir(&directory(store)).into_iter().flatten().flatten().filter_map(read).collect()
    }

    /// Applies the announced cancellations, and returns whether there was one.
    pub(super) fn apply_announced(store: &'a JobStore) -> bool {
        Self::announced(store).into_iter().flat_map(Self::apply).count() > 0
    }

    pub(super) fn contains(&self, id: JobId) -> bool {
        self.jobs.iter().any(|(job, _)| *job == id)
    }

    /// Lets later jobs soon try the hosts that these jobs were avoiding. A host is avoided when the user's jobs keep
    /// failing there, but a cancellation suggests that the mistake was the user's.
    ///
    /// Call this before the jobs leave their queues, which store the avoided hosts.
    pub fn end_pauses(&self) {
        let mut names = BTreeSet::new();
        for queue in self.queues() {
            for id in queue.list().unwrap_or_default().skipping_hosts.into_iter().filter(|id| self.contains(*id)) {
                names.extend(queue.skipped_hosts(id).into_iter().map(|host| host.name));
            }
        }
        AvoidedHosts::of_store(self.store).record_cancellation(&names);
    }

    fn queues(&self) -> Vec<Queue> {
        let origins: BTreeSet<&String> = self.jobs.iter().map(|(_, origin)| origin).collect();
        origins.into_iter().map(|origin| Queue::of_host(self.store, origin)).collect()
    }

    /// Keeps the jobs from starting. Returns false if the file cannot be written. A single job is not announced either,
    /// because writing its record is just as quick.
    pub fn announce(&mut self) -> bool {
        let path = directory(self.store).join(format!("{:016x}.json", entropy::random_u64()));
        let write = || {
            atomic_file::create_parent_dirs(&path)?;
            atomic_file::create_secret_file(&path, &serde_json::to_string(&self.jobs)?, None)
        };
        self.announcement = (self.jobs.len() > 1 && write().is_ok()).then_some(path);
        self.announcement.is_some()
    }

    /// Records the cancellations, and deletes the queue files. Returns each job's end, or `None` if it has started.
    pub fn apply(self) -> Vec<(JobId, io::Result<Option<EndRecord>>)> {
        let mut writer =
            EndWriter { store: self.store, end: EndRecord::now(JobState::Cancelled, None, None), original: None };
        let mut results = Vec::new();
        for (id, origin) in &self.jobs {
            let result = writer.write(*id);
            if matches!(result, Ok(Some(_))) {
                Queue::of_host(self.store, origin).remove(*id);
            }
            results.push((*id, result));
        }

        let mut is_durable = writer.original.is_none_or(|id| self.store.sync_shared_end(id).is_ok());
        for queue in self.queues() {
            // A job without its file in the queue cannot start, even if a power loss undoes its record.
            is_durable &= queue.sync().is_ok();
            queue.wake_runner();
        }

        // Another process may have removed it, and applying it again changes nothing.
        if is_durable && let Some(announcement) = self.announcement {
            let _ = fs::remove_file(announcement);
        }
        results
    }
}

/// Writes one job's end record (the `original`), and links the other jobs to that file to save syncs.
struct EndWriter<'a> {
    store: &'a JobStore,
    end: EndRecord,
    original: Option<JobId>,
}

impl EndWriter<'_> {
    /// Returns the job's end, which may be one that was already recorded, or `None` if the job has started.
    fn write(&mut self, id: JobId) -> io::Result<Option<EndRecord>> {
        let store = self.store;
        if self.original.is_some_and(|original| store.share_end_before_start(original, id).is_ok()) {
            return Ok(Some(self.end.clone()));
        }

        // A runner may be applying the same announcement.
        let recorded_end = || if let Ok(JobProgress::Ended(None, end)) = store.progress(id) { Some(end) } else { None };
        if let Some(end) = recorded_end() {
            return Ok(Some(end));
        }

        let result = store.end_before_start(id, &self.end);
        if matches!(result, Ok(true)) {
            self.original = Some(id);
        }
        // On a full disk, `cancel_in_place` still works, because it only links or renames an existing file.
        Ok(if result.or_else(|_| store.cancel_in_place(id))? { Some(self.end.clone()) } else { recorded_end() })
    }
}

fn directory(store: &JobStore) -> PathBuf {
    queues_directory(store).join(".cancelled")
}
