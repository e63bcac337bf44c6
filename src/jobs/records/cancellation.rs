//! Records that the user has cancelled a detached job, even if the disk is full.
//!
//! A full disk has no room for a new file. These functions therefore only give an existing file of the job's record
//! another name, and that name carries the message.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::kill;
use nix::unistd::Pid;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::format::{EndRecord, JobRecord, decode};
use super::store::{JOB_FILE, JobStore, START_FILE};
use crate::jobs::frames::CANCEL_SIGNAL;
use crate::model::job::{JobId, JobState};
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::nfs;
use crate::os::threads;

const REQUEST_FILE: &str = "cancel";
const REFUSAL_FILE: &str = "cancel.refused";

/// The file that is renamed to `cancel` if no link can be made. A started job can do without these launch messages.
const SPARE_FILE: &str = "messages";

/// On NFS, each look for a request costs a round trip.
const REQUEST_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The user's request to stop a job that has started. The request is the file `cancel`, whose content is irrelevant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CancelRequest {
    Pending,
    /// The job's host has refused the login that would deliver the request. Only the user may try again, because
    /// repeated refusals could lock the account.
    Refused,
}

impl JobStore {
    /// Cancels a waiting job on a full disk. Returns false if it has already started or ended.
    ///
    /// A job starts only by creating `start.json`. This prevents the start by giving that name to `job.json`.
    pub fn cancel_in_place(&self, id: JobId) -> io::Result<bool> {
        let job = self.file(id, JOB_FILE);
        let start = self.file(id, START_FILE);
        // Link first, because NFS cannot rename without replacing. Rename if that fails, as on a tmpfs without free
        // inodes.
        let rename = |error| renameat_with(CWD, &job, CWD, &start, RenameFlags::NOREPLACE).map_err(|_| error);
        match fs::hard_link(&job, &start).or_else(rename) {
            Ok(()) => Ok(true),
            // A `start.json` exists already. If it holds the job's record, the job has been cancelled in this way.
            Err(_) if nfs::exists(&start) => Ok(self.read_cancelled_in_place(id).is_some()),
            Err(error) => Err(error),
        }
    }

    /// The record and the end of a job that [`JobStore::cancel_in_place`] has cancelled.
    pub(super) fn read_cancelled_in_place(&self, id: JobId) -> Option<(JobRecord, EndRecord)> {
        let path = self.file(id, START_FILE);
        let record = decode::<JobRecord>(&fs::read_to_string(&path).ok()?, &path).ok().filter(|job| job.id == id)?;
        let at = fs::metadata(&path).ok()?.ctime().try_into().ok()?;
        Some((record, EndRecord { at, ..EndRecord::now(JobState::Cancelled, None, None) }))
    }

    pub fn set_cancel_request(&self, id: JobId, request: CancelRequest) -> io::Result<()> {
        let link = |name| match fs::hard_link(self.file(id, JOB_FILE), self.file(id, name)) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            result => result,
        };
        match request {
            CancelRequest::Pending => {
                let _ = fs::remove_file(self.file(id, REFUSAL_FILE));
            }
            CancelRequest::Refused => link(REFUSAL_FILE)?,
        }

        // If the link fails, as on a tmpfs without free inodes, rename the spare file.
        let rename = |error| fs::rename(self.file(id, SPARE_FILE), self.file(id, REQUEST_FILE)).map_err(|_| error);
        link(REQUEST_FILE).or_else(rename)
    }

    pub fn cancel_request(&self, id: JobId) -> Option<CancelRequest> {
        let exists = |name| nfs::exists(&self.file(id, name));
        if !exists(REQUEST_FILE) {
            return None;
        }
        Some(if exists(REFUSAL_FILE) { CancelRequest::Refused } else { CancelRequest::Pending })
    }

    /// Turns `lost` into `cancelled` if the user has cancelled the job, which may have died before recording that.
    pub fn apply_cancel_request(&self, id: JobId, end: EndRecord) -> EndRecord {
        let is_cancelled = end.state == JobState::Lost && self.cancel_request(id).is_some();
        if is_cancelled { EndRecord { state: JobState::Cancelled, ..end } } else { end }
    }

    /// Takes the right to deliver the job's request, or returns `None` if another process has it.
    pub fn lock_cancel_request(&self, id: JobId) -> io::Result<Option<Lock>> {
        lock::try_acquire(&self.file(id, JOB_FILE))
    }

    /// Signals this process once the job has a request. The process that runs a job on one host calls this, so that
    /// with a shared home, cancelling needs no login.
    pub fn watch_cancel_request(self, id: JobId) {
        threads::spawn(move || {
            while self.cancel_request(id).is_none() {
                thread::sleep(REQUEST_POLL_INTERVAL);
            }
            let _ = kill(Pid::this(), CANCEL_SIGNAL);
        });
    }

    fn file(&self, id: JobId, name: &str) -> PathBuf {
        self.dir(id).join(name)
    }
}
