//! Creates, reads and removes the records of detached jobs.
//!
//! A record is a directory with `job.json`, and later `start.json` and `end.json`. Hosts may share it over NFS, so
//! nothing is locked. Instead, `start.json` is created only once, which decides a race between starting and cancelling.
//!
//! A job's *saved submission* is its command line and environment, kept outside the record for reruns. It expires when
//! the job succeeds, or a week after any other end.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::{
    EndRecord, JobProgress, JobRecord, RecordError, StartOrEndRecord, StartRecord, decode, encode, rerun_id,
};
use super::unsaved::retry_saving_end;
use crate::config::Environment;
use crate::jobs::ignore_error;
use crate::model::job::{JobId, JobState};
use crate::os::entropy;
use crate::os::fs::{atomic_file, nfs, text_file};
use crate::os::process::privileges;

pub(super) const JOB_FILE: &str = "job.json";
pub(super) const START_FILE: &str = "start.json";
pub(super) const END_FILE: &str = "end.json";

/// How long a record outlives its job.
pub(super) const RETENTION_SECONDS: u64 = 30 * 24 * 3600;

/// Pruning looks up the age of every record, which is too slow to repeat for each job.
const PRUNE_INTERVAL: Duration = Duration::from_hours(1);

/// Starts the name of a record that is being created or removed.
const TEMP_DIR_PREFIX: &str = ".scratch-";

/// A scratch directory of this age was left by a process that died.
const TEMP_DIR_AGE_MAX: Duration = Duration::from_hours(24);

/// On NFS every file costs a round trip, so several threads read the records.
const READER_THREADS_MAX: usize = 8;
const RECORDS_PER_THREAD_MIN: usize = 32;

/// The directory of a user's records.
#[derive(Clone, Debug)]
pub(crate) struct JobStore {
    path: PathBuf,
    /// The file system's time when an expiry first needed it. An outdated value only delays expiry.
    pub(super) cached_time: OnceLock<Option<Duration>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredJob {
    pub record: JobRecord,
    pub progress: JobProgress,
}

impl JobStore {
    /// Locates the current user's store. The first record creates the directory.
    pub fn open(environment: &Environment) -> io::Result<Self> {
        let state = environment.state_folder.as_ref().ok_or_else(|| io::Error::other("no home directory is known"))?;
        let path = state.join("peermon/jobs");
        // Root uses its own home if `path` is in another user's directory, as under `sudo -E`.
        let home_of_root = privileges::root_home_instead_of(&path);
        Ok(Self::at(home_of_root.map_or(path, |home| home.join(".local/state/peermon/jobs"))))
    }

    pub fn at(path: PathBuf) -> Self {
        Self { path, cached_time: OnceLock::new() }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn dir(&self, id: JobId) -> PathBuf {
        self.path.join(id.to_string())
    }

    /// Adds a record, atomically and durably. A failure, such as a full disk or an id in use, leaves nothing behind.
    pub fn create(&self, record: &JobRecord, start: Option<&StartRecord>) -> io::Result<()> {
        let temp_dir = self.temp_dir_path();
        DirBuilder::new().recursive(true).mode(0o700).create(&temp_dir)?;

        let write = || {
            create_file(&temp_dir.join(JOB_FILE), record)?;
            if let Some(start) = start {
                create_file(&temp_dir.join(START_FILE), &StartOrEndRecord::Started(start.clone()))?;
            }
            fs::rename(&temp_dir, self.dir(record.id))
        };
        if let Err(error) = write() {
            let _ = fs::remove_dir_all(&temp_dir);
            return Err(error);
        }

        // Some file systems cannot sync a directory.
        ignore_error("sync the job records", File::open(&self.path).and_then(|dir| dir.sync_all()));
        Ok(())
    }

    pub fn read(&self, id: JobId) -> Result<JobRecord, RecordError> {
        let path = self.dir(id).join(JOB_FILE);
        let reason = match read_file::<JobRecord>(&path)? {
            Some(record) if record.id == id => return Ok(record),
            Some(record) => format!("it describes job {}", record.id),
            // A cancellation on a full disk may have renamed `job.json` to `start.json`.
            None if self.dir(id).exists() => match self.read_cancelled_in_place(id) {
                Some((record, _)) => return Ok(record),
                None => "the file is missing".to_owned(),
            },
            None => return Err(RecordError::Missing),
        };
        Err(RecordError::Damaged { path, reason })
    }

    pub fn progress(&self, id: JobId) -> Result<JobProgress, RecordError> {
        let start_path = self.dir(id).join(START_FILE);
        let end_path = self.dir(id).join(END_FILE);
        // A cancellation on a full disk makes `start.json` a second name for `job.json`, which does not parse as a
        // start.
        let start = read_file(&start_path).or_else(|error| {
            self.read_cancelled_in_place(id).map(|(_, end)| Some(StartOrEndRecord::Ended(end))).ok_or(error)
        });
        let (start, end, path) = match start? {
            None if self.dir(id).exists() => return Ok(JobProgress::Waiting),
            None => return Err(RecordError::Missing),
            Some(StartOrEndRecord::Ended(end)) => (None, end, start_path),
            Some(StartOrEndRecord::Started(start)) => match read_file::<EndRecord>(&end_path)? {
                None => return Ok(JobProgress::Started(start)),
                Some(end) => (Some(start), end, end_path),
            },
        };

        if !end.is_final() {
            return Err(RecordError::Damaged { path, reason: format!("a job cannot end as {}", end.state.name()) });
        }
        Ok(JobProgress::Ended(start, end))
    }

    pub fn load(&self, id: JobId) -> Result<StoredJob, RecordError> {
        Ok(StoredJob { record: self.read(id)?, progress: self.progress(id)? })
    }

    /// The record of the job that repeats `id`, if it has been rerun.
    pub fn read_rerun(&self, id: JobId) -> Option<JobRecord> {
        self.read(rerun_id(id)).ok().filter(|record| record.rerun_of() == Some(id))
    }

    /// The ids of all records, in order. Other names in the directory are ignored.
    pub fn ids(&self) -> io::Result<Vec<JobId>> {
        let mut ids: Vec<JobId> = self
            .entry_names()?
            .iter()
            .filter_map(|name| name.parse().ok().filter(|id: &JobId| id.to_string() == *name))
            .collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Reads every record, in the order of the ids.
    pub fn load_all(&self) -> io::Result<Vec<(JobId, Result<StoredJob, RecordError>)>> {
        let ids = self.ids()?;
        let chunk_size = ids.len().div_ceil(READER_THREADS_MAX).max(RECORDS_PER_THREAD_MIN);
        let load = |ids: &[JobId]| ids.iter().map(|id| (*id, self.load(*id))).collect::<Vec<_>>();
        thread::scope(|scope| {
            let readers =
                ids.chunks(chunk_size).map(|ids| thread::Builder::new().spawn_scoped(scope, move || load(ids)));
            let readers = readers.collect::<io::Result<Vec<_>>>()?;
            let jobs = readers.into_iter().flat_map(|reader| reader.join().expect("a panic ends the process"));
            Ok(jobs.filter(|(_, job)| !matches!(job, Err(RecordError::Missing))).collect())
        })
    }

    /// Permits the job to start. Returns false if it has already started or ended.
    pub fn start(&self, id: JobId, start: &StartRecord) -> io::Result<bool> {
        create_file(&self.dir(id).join(START_FILE), &StartOrEndRecord::Started(start.clone()))
    }

    /// Prevents the job from ever starting. Returns false if it has already started or ended.
    pub fn end_before_start(&self, id: JobId, end: &EndRecord) -> io::Result<bool> {
        create_file(&self.dir(id).join(START_FILE), &StartOrEndRecord::Ended(end.clone()))
    }

    /// Gives waiting job `id` the same end as `original`, which never started. The two share one file, so cancelling
    /// many jobs needs only one [`Self::sync_shared_end`].
    pub fn share_end_before_start(&self, original: JobId, id: JobId) -> io::Result<()> {
        fs::hard_link(self.dir(original).join(START_FILE), self.dir(id).join(START_FILE))
    }

    pub fn sync_shared_end(&self, original: JobId) -> io::Result<()> {
        File::open(self.dir(original).join(START_FILE))?.sync_all()
    }

    /// Records a started job's end. The first end stays, unless it is `lost`: another process may only have assumed
    /// that.
    pub fn end(&self, id: JobId, end: &EndRecord) -> io::Result<()> {
        let path = self.dir(id).join(END_FILE);
        let is_lost = |end: &EndRecord| end.state == JobState::Lost;
        if !create_file(&path, end)?
            && !is_lost(end)
            && read_file(&path).ok().flatten().is_some_and(|old| is_lost(&old))
        {
            atomic_file::replace_secret_file(&path, &encode(end)?, None)?;
        }
        self.expire_saved_submission(id);
        Ok(())
    }

    /// Turns the failure of an attempt into a cancellation, because the user has cancelled its retry.
    pub fn end_as_cancelled(&self, job: &StoredJob) -> io::Result<()> {
        let JobProgress::Ended(start, end) = &job.progress else { return Ok(()) };
        let cause = end.message.as_deref().unwrap_or("the attempt had failed");
        let end =
            EndRecord { state: JobState::Cancelled, message: Some(format!("not retried; {cause}")), ..end.clone() };

        let (name, text) = match start {
            Some(_) => (END_FILE, encode(&end)?),
            None => (START_FILE, encode(&StartOrEndRecord::Ended(end))?),
        };
        atomic_file::replace_secret_file(&self.dir(job.record.id).join(name), &text, None)
    }

    /// Like [`Self::end`], but blocks for as long as the file system is full or unwritable. Only the process that
    /// coordinates a job on several hosts calls it.
    pub fn end_persistently(&self, id: JobId, end: &EndRecord) -> io::Result<()> {
        retry_saving_end(end, || self.end(id, end))
    }

    /// Removes a record, atomically for readers.
    pub fn remove(&self, id: JobId) -> io::Result<()> {
        let temp_dir = self.temp_dir_path();
        self.remove_saved_submission(id);
        fs::rename(self.dir(id), &temp_dir)?;
        fs::remove_dir_all(temp_dir)
    }

    /// Removes expired records without reading the recent ones, at most once per [`PRUNE_INTERVAL`]. Failures are
    /// ignored: a later call tries again.
    pub fn prune(&self) {
        // Only the time of this use is ever read, so any id will do.
        if !self.use_once_per(PRUNE_INTERVAL, "prune", JobId::from_random(0)) {
            return;
        }

        // A *note* is a line of text about a running job. A *last use* names the latest job with a given log or input.
        self.prune_notes();
        self.prune_last_uses();

        let names = self.entry_names().unwrap_or_default();
        let is_old = |name: &&String| self.is_older_than(&self.path.join(name), Duration::from_secs(RETENTION_SECONDS));
        for job in names.iter().filter(is_old).flat_map(|name| name.parse()).flat_map(|id| self.load(id)) {
            // Without the daemon's list, any job that has no end may be running.
            self.remove_if_expired(&job, &|_| true);
        }

        for path in names.iter().filter(|name| name.starts_with(TEMP_DIR_PREFIX)).map(|name| self.path.join(name)) {
            if self.is_older_than(&path, TEMP_DIR_AGE_MAX) {
                let _ = fs::remove_dir_all(path);
            }
        }
    }

    /// Removes the record if the job ended 30 days ago, and returns whether it did. `may_be_running` is asked about a
    /// rerun's original that has no end.
    pub fn remove_if_expired(&self, job: &StoredJob, may_be_running: &impl Fn(JobId) -> bool) -> bool {
        let JobProgress::Ended(_, end) = &job.progress else { return false };
        if !self.has_ended_for(job.record.id, end, RETENTION_SECONDS) {
            return false;
        }
        self.remove_with_lost_original(&job.record, may_be_running)
    }

    /// Removes a record, and that of the job that it repeats if that job has no end. Such a job was rerun by force, and
    /// would otherwise never expire. Both stay while it may be running. A record that contains the job's log stays,
    /// because a log is never removed.
    fn remove_with_lost_original(&self, record: &JobRecord, may_be_running: &impl Fn(JobId) -> bool) -> bool {
        if record.log.starts_with(self.dir(record.id)) {
            return false;
        }

        if let Some(Ok(original)) = record.rerun_of().map(|id| self.load(id))
            && matches!(original.progress, JobProgress::Started(_))
            && (may_be_running(original.record.id) || !self.remove_with_lost_original(&original.record, may_be_running))
        {
            return false;
        }
        self.remove(record.id).is_ok()
    }

    fn entry_names(&self) -> io::Result<Vec<String>> {
        match nfs::read_dir(&self.path) {
            Ok(entries) => entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    fn temp_dir_path(&self) -> PathBuf {
        self.path.join(format!("{TEMP_DIR_PREFIX}{:016x}", entropy::random_u64()))
    }
}

/// Returns false if the file exists with other contents. On NFS, a retransmitted link(2) fails although it took effect.
fn create_file(path: &Path, contents: &impl Serialize) -> io::Result<bool> {
    let text = encode(contents)?;
    match atomic_file::create_secret_file(path, &text, None) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Ok(nfs::read(path).is_ok_and(|old| old == text.as_bytes()))
        }
        Err(error) => Err(error),
    }
}

/// Returns `None` if the file does not exist.
pub(super) fn read_file<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, RecordError> {
    match text_file::read_lossy(path) {
        Ok(text) => decode(&text, path).map(Some),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(RecordError::Io { path: path.to_owned(), error }),
    }
}
