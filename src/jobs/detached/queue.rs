//! Stores the detached jobs that wait on one submitting host, in `queue/HOST` below the job records.
//!
//! `run --detach` adds jobs. A background process, the *runner*, starts a *launch* process for each job whose turn it
//! is. A *stalled* job is set aside, usually until its user acts, whereas a *delayed* one is checked again
//! automatically.
//!
//! | File | Contents |
//! | --- | --- |
//! | `ID` | the [`Submission`] of a waiting job, deleted when the job starts |
//! | `ID.stalled` | the same file, renamed while the job is stalled |
//! | `ID.reason` | why it is stalled |
//! | `ID.skipped` | the hosts that its launch does not ask at present |
//! | `log`, `log.1` | the decisions and errors of the runner and its launches |
//! | `delays` | the [`DelayedJobs`] that no host can start at present, or that a limit holds |
//! | `tally` | at least one byte for each job, so that a submission need not list a long queue |
//! | `runner`, `runners/BOOT_ID` | the latest runner's process, and that of each machine with this host name |
//! | `unconfirmed/` | one file for each `peermon limit` that waits for the runner |
//! | `logins/` | what is known about unattended logins |
//! | `queries/` | the refused logins of job commands |
//!
//! The queue only says which jobs to try. Their records decide whether they start.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufReader, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};

use super::submission::{Submission, age};
use crate::cli::exit::{Exit, Failure};
use crate::jobs::caller::host_search::SkippedHost;
use crate::jobs::ignore_error;
use crate::jobs::records::{EndRecord, HostProcess, JobProgress, JobStore, RecordError};
use crate::jobs::sweep;
use crate::model::job::{JobId, JobState};
use crate::os::fs::{atomic_file, nfs};

/// Makes the runner read the queue again.
pub(super) const WAKE_SIGNAL: Signal = Signal::SIGUSR1;

/// Makes the runner replace its launch processes, which remember the hosts that refused or failed them.
pub(super) const RELAUNCH_SIGNAL: Signal = Signal::SIGUSR2;

/// After this long without a record, a saved job belongs to a submitter that was killed.
const SUBMISSION_TIMEOUT: Duration = Duration::from_mins(10);

/// The most jobs that a user may queue on one host. The daemon allows more, which leaves room for foreground jobs.
pub(super) const QUEUED_JOBS_MAX: usize = 10_000;

/// A shorter queue takes one system call to list.
const LONG_QUEUE_JOBS_MIN: usize = 32;

const TALLY_FILE: &str = "tally";
const STALLED_SUFFIX: &str = ".stalled";
const REASON_SUFFIX: &str = ".reason";
const SKIPPED_SUFFIX: &str = ".skipped";
const DELAYS_FILE: &str = "delays";
const RUNNER_FILE: &str = "runner";
const RUNNERS_DIRECTORY: &str = "runners";

#[derive(Clone, Debug)]
pub(super) struct Queue(PathBuf);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct QueueListing {
    pub waiting: BTreeSet<JobId>,
    pub stalled: BTreeSet<JobId>,
    pub skipping_hosts: BTreeSet<JobId>,
}

/// Similar jobs, which are delayed and checked together.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct DelayedJobs {
    pub cause: String,
    /// Unix time. `None` during the check.
    pub next_check_at: Option<u64>,
    pub jobs: BTreeSet<JobId>,
    /// Whether a limit holds the jobs, which then need no check.
    #[serde(default)]
    pub is_held: bool,
}

pub(super) fn queues_directory(store: &JobStore) -> PathBuf {
    store.path().join("queue")
}

impl Queue {
    pub fn of_host(store: &JobStore, host: &str) -> Self {
        Self(queues_directory(store).join(host.replace('/', "_")))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn failure(&self, action: &str) -> impl Fn(io::Error) -> Failure {
        move |error| {
            let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            let hint = if is_full { "free some disk space" } else { "" };
            Failure::new(
                Exit::Failed,
                format_args!("cannot {action} the job queue {}: {error}", self.0.display()),
                hint,
            )
        }
    }

    pub fn list(&self) -> io::Result<QueueListing> {
        let mut listing = QueueListing::default();
        let entries = match nfs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(listing),
            entries => entries?,
        };

        for entry in entries {
            let name = entry?.file_name();
            let name = name.to_string_lossy();
            if let Some(id) = name.strip_suffix(STALLED_SUFFIX) {
                listing.stalled.extend(id.parse::<JobId>());
            } else if let Some(id) = name.strip_suffix(SKIPPED_SUFFIX) {
                listing.skipping_hosts.extend(id.parse::<JobId>());
            } else {
                listing.waiting.extend(name.parse::<JobId>());
            }
        }
        Ok(listing)
    }

    /// Lists the queue, so that a submission can see whether it is full or has stalled jobs. Listing a long queue each
    /// time would be slow, so the result is empty if such a queue is known to have room and no stalled job.
    ///
    /// Each submission appends a byte to the `tally` file. The listing is skipped if the tally has 32 to 10,000 bytes
    /// and a runner is alive. Otherwise the tally is reset to the true count, or removed if the queue is short.
    /// Stalling a job removes the tally too, which forces a listing.
    pub fn list_for_submission(&self) -> io::Result<QueueListing> {
        // The tally is opened before the listing, so that it stays removed if a job stalls meanwhile.
        let tally = OpenOptions::new().append(true).create(true).mode(0o600).open(self.0.join(TALLY_FILE));
        let Ok(mut tally) = tally else { return self.list() };
        let count = tally.write_all(&[0]).and_then(|()| tally.metadata()).map_or(0, |metadata| metadata.len() as usize);
        if (LONG_QUEUE_JOBS_MIN..=QUEUED_JOBS_MAX).contains(&count) && self.has_runner() {
            return Ok(QueueListing::default());
        }

        let listing = self.list()?;
        let count = listing.waiting.len() + listing.stalled.len() + 1;
        if count < LONG_QUEUE_JOBS_MIN || tally.set_len(count as u64).is_err() {
            self.remove_tally();
        }
        Ok(listing)
    }

    /// Whether the tally shows, without a listing, that the queue is long and needs no resuming.
    pub fn is_long_and_running(&self) -> bool {
        fs::metadata(self.0.join(TALLY_FILE)).is_ok_and(|tally| tally.len() >= LONG_QUEUE_JOBS_MIN as u64)
            && self.has_runner()
    }

    /// Saves a job durably. The runner ignores it until its record exists.
    pub fn add(&self, submission: &Submission) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let path = self.file(submission.record.id, "");
        let bytes = submission.encode()?;
        let write = |mut file: &File| file.write_all(&bytes).and_then(|()| file.sync_all());
        match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path) {
            // Replace the file that an interrupted rerun has left. Every rerun of a job has the same id.
            Err(error) if error.kind() == ErrorKind::AlreadyExists && submission.record.rerun_of().is_some() => {
                atomic_file::write_unsynced_with(&path, write)?;
            }
            file => write(&file?)?,
        }

        self.sync()
    }

    /// Makes additions and removals durable. Some file systems cannot sync a directory.
    pub fn sync(&self) -> io::Result<()> {
        match File::open(&self.0).and_then(|dir| dir.sync_all()) {
            Err(error)
                if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::NotFound) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Fails if nothing can be stored here, as on a full disk.
    pub fn check_writable(&self) -> io::Result<()> {
        let path = self.0.join("probe");
        atomic_file::create_parent_dirs(&path)?;
        atomic_file::replace_secret_file(&path, "\n", None)?;
        // Another process may have removed it.
        let _ = fs::remove_file(path);
        Ok(())
    }

    pub fn read(&self, id: JobId) -> io::Result<Submission> {
        Submission::decode(BufReader::new(File::open(self.file(id, ""))?))
    }

    /// The file of a waiting job if `suffix` is empty.
    pub fn file(&self, id: JobId, suffix: &str) -> PathBuf {
        self.0.join(format!("{id}{suffix}"))
    }

    /// Removes the job's files. Errors are ignored: most of the files do not exist, and a leftover starts nothing.
    pub fn remove(&self, id: JobId) {
        for suffix in ["", STALLED_SUFFIX, REASON_SUFFIX, SKIPPED_SUFFIX] {
            let _ = fs::remove_file(self.file(id, suffix));
        }
    }

    /// Whether the job's record says that it waits. A job that can never start is removed from the queue.
    pub fn retain_if_waiting(&self, store: &JobStore, id: JobId) -> Result<bool, RecordError> {
        match store.read(id).and_then(|_| store.progress(id)) {
            Ok(JobProgress::Waiting) => return Ok(true),
            Ok(JobProgress::Started(_) | JobProgress::Ended(..)) => self.remove(id),
            Err(RecordError::Missing) if self.saved_job_age(id) >= Some(SUBMISSION_TIMEOUT) => self.remove(id),
            Err(RecordError::Missing) => {}
            Err(error) => return Err(error),
        }
        Ok(false)
    }

    /// The time since the job was submitted. If its file is unreadable, the age is measured up to the directory's last
    /// change, because the file server's clock may differ from this host's.
    fn saved_job_age(&self, id: JobId) -> Option<Duration> {
        let modified = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
        match self.read(id) {
            Ok(submission) => Some(age(submission.submitted)),
            Err(_) => modified(&self.0)?.duration_since(modified(&self.file(id, ""))?).ok(),
        }
    }

    /// Sets a waiting job aside. On a full disk only the reason is lost.
    pub fn mark_job_stalled(&self, id: JobId, reason: &str) -> io::Result<()> {
        ignore_error("save why the job is stalled", atomic_file::write_unsynced(&self.file(id, REASON_SUFFIX), reason));
        let result = fs::rename(self.file(id, ""), self.file(id, STALLED_SUFFIX));
        if result.is_err() {
            let _ = fs::remove_file(self.file(id, REASON_SUFFIX));
        }
        self.remove_tally();
        result
    }

    /// Makes the next submission list the queue. A short queue has no tally.
    fn remove_tally(&self) {
        let _ = fs::remove_file(self.0.join(TALLY_FILE));
    }

    /// Fails a waiting job whose file has been deleted, and returns the message.
    pub fn fail_if_deleted(&self, store: &JobStore, id: JobId) -> Option<String> {
        let is_waiting = || matches!(store.progress(id), Ok(JobProgress::Waiting));
        let is_missing =
            |suffix| nfs::metadata(&self.file(id, suffix)).is_err_and(|error| error.kind() == ErrorKind::NotFound);
        // Stalling or resuming the job may rename the file meanwhile, so its plain name is tested both before and after
        // the stalled one.
        if !is_waiting() || !["", STALLED_SUFFIX, ""].into_iter().all(is_missing) {
            return None;
        }

        let message = format!("cannot read its saved command: {} is missing", self.file(id, "").display());
        let end = EndRecord::now(JobState::Failed, Some(Exit::WrapperFailed as i32), Some(message.clone()));
        match store.end_before_start(id, &end) {
            Ok(has_ended) => has_ended.then_some(message),
            Err(error) => Some(format!("{message}; cannot record that: {error}")),
        }
    }

    pub fn set_skipped_hosts(&self, id: JobId, hosts: &[SkippedHost]) -> io::Result<()> {
        let path = self.file(id, SKIPPED_SUFFIX);
        if !hosts.is_empty() {
            return atomic_file::write_unsynced(&path, serde_json::to_vec(hosts)?);
        }
        match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    pub fn skipped_hosts(&self, id: JobId) -> Vec<SkippedHost> {
        let bytes = fs::read(self.file(id, SKIPPED_SUFFIX)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub fn stall_reason(&self, id: JobId) -> String {
        fs::read_to_string(self.file(id, REASON_SUFFIX)).unwrap_or_else(|_| "the reason could not be saved".to_owned())
    }

    /// Makes a stalled job wait again.
    pub fn requeue(&self, id: JobId) -> io::Result<()> {
        fs::rename(self.file(id, STALLED_SUFFIX), self.file(id, ""))
    }

    /// Saves why jobs are delayed, for `peermon jobs`. If the home directory is full, a local file is used instead.
    pub fn set_delays(&self, delays: &[DelayedJobs]) -> io::Result<()> {
        let files = self.delay_files();
        let bytes = serde_json::to_vec(delays)?;
        let written = files.iter().find(|path| !delays.is_empty() && atomic_file::write_unsynced(path, &bytes).is_ok());
        for path in files.iter().filter(|path| Some(*path) != written) {
            let _ = fs::remove_file(path);
        }
        if written.is_some() || delays.is_empty() { Ok(()) } else { Err(ErrorKind::StorageFull.into()) }
    }

    /// The local file takes precedence, because it is written only when the one in the home cannot be updated.
    pub fn delays(&self) -> Vec<DelayedJobs> {
        let read = |path| serde_json::from_slice(&fs::read(path).ok()?).ok();
        self.delay_files().into_iter().rev().find_map(read).unwrap_or_default()
    }

    fn delay_files(&self) -> Vec<PathBuf> {
        [self.0.join(DELAYS_FILE)].into_iter().chain(self.local_file(DELAYS_FILE)).collect()
    }

    /// Where the file `name` goes if the home directory is full.
    pub fn local_file(&self, name: &str) -> io::Result<PathBuf> {
        Ok(sweep::local_directory()?.join(format!("{name}-{}", self.0.file_name().unwrap_or_default().display())))
    }

    /// The latest runner, which may have died. Cloned machines can share a host name and thus this queue, so a runner
    /// with this machine's boot id is preferred.
    pub fn runner(&self) -> Option<HostProcess> {
        let read = |path: PathBuf| serde_json::from_slice::<HostProcess>(&fs::read(path).ok()?).ok();
        let latest = read(self.0.join(RUNNER_FILE));
        let own = || read(self.0.join(RUNNERS_DIRECTORY).join(procfs::sys::kernel::random::boot_id().ok()?));
        if latest.as_ref().is_some_and(HostProcess::is_of_this_boot) { latest } else { own().or(latest) }
    }

    pub fn has_runner(&self) -> bool {
        self.runner().is_some_and(|runner| runner.is_running() == Some(true))
    }

    pub fn set_runner(&self, runner: &HostProcess) -> io::Result<()> {
        let bytes = serde_json::to_vec(runner)?;
        let copy = self.0.join(RUNNERS_DIRECTORY).join(&runner.boot_id);
        atomic_file::write_unsynced(&self.0.join(RUNNER_FILE), &bytes)?;
        // Only clones need the copy.
        let _ = atomic_file::create_parent_dirs(&copy).and_then(|()| atomic_file::write_unsynced(&copy, bytes));
        Ok(())
    }

    /// If this fails, the files name a process that has ended, which means the same.
    pub fn clear_runner(&self) {
        let _ = fs::remove_dir_all(self.0.join(RUNNERS_DIRECTORY));
        let _ = fs::remove_file(self.0.join(RUNNER_FILE));
    }

    /// Returns false if no runner is alive on this host.
    pub fn wake_runner(&self) -> bool {
        self.runner().is_some_and(|runner| runner.signal(WAKE_SIGNAL))
    }
}
