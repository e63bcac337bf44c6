//! Lets root cancel other users' jobs on this host.
//!
//! Root creates an empty file named after the job, in a directory that only root can write, and sends the usual signal. The user's own
//! process finds the file, ends the job and records why, so root never touches the user's files.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::stop::{self, JobOwners};
use super::{Outcome, Outcomes};
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::records::EndRecord;
use crate::jobs::report::Intervention;
use crate::model::job::{JobId, JobState};
use crate::os::clock;
use crate::os::process::background::JOB_ID_VAR;

/// Holds root's requests. It is outside the daemon's directory, which the daemon's account owns and which is removed
/// when the daemon stops.
pub(crate) const REQUEST_DIR: &str = "/run/peermon-cancel";

/// Cancels jobs of other users. The request file of a job that is still running stays, because its process may read it
/// later.
pub(crate) fn cancel(daemon: &DaemonLocator, ids: &[JobId]) -> io::Result<Outcomes> {
    fs::create_dir_all(REQUEST_DIR)?;
    fs::set_permissions(REQUEST_DIR, Permissions::from_mode(0o755))?;
    for id in ids {
        File::create(request_path(*id))?;
    }

    let deadline = clock::now().after(stop::STOP_TIMEOUT);
    let outcomes = stop::stop_jobs_listed_by_daemon(Some(daemon), ids, JobOwners::OtherUsers, deadline);

    for (id, _) in outcomes.iter().filter(|(_, outcome)| **outcome != Outcome::Running) {
        // A concurrent command may have removed it.
        let _ = fs::remove_file(request_path(*id));
    }
    Ok(outcomes.into_iter().collect())
}

/// Whether root is cancelling the job.
pub(crate) fn has_cancelled(id: JobId) -> bool {
    request_path(id).exists()
}

/// The jobs, of any user, that root is cancelling.
pub(crate) fn cancelled_jobs() -> Vec<JobId> {
    let files = fs::read_dir(REQUEST_DIR).into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().to_str()?.parse().ok()).collect()
}

/// The end of a waiting job that root or its own user has cancelled.
pub(crate) fn cancelled_end(id: JobId) -> EndRecord {
    let message = has_cancelled(id).then(|| Intervention::Administrator.message().to_owned());
    EndRecord::now(JobState::Cancelled, None, message)
}

/// Whether root, and not the job's user, has caused this end.
pub(crate) fn has_caused(end: &EndRecord) -> bool {
    end.message.as_ref().is_some_and(|message| message.contains(Intervention::Administrator.message()))
}

/// Whether the job runs on this host for `peermon workers`.
pub(crate) fn is_worker(id: JobId) -> bool {
    let processes = procfs::process::all_processes().into_iter().flatten().flatten();
    let id = id.to_string();
    processes.flat_map(|process| process.environ()).any(|variables| {
        variables.contains_key(OsStr::new("PEERMON_WORKER"))
            && variables.get(OsStr::new(JOB_ID_VAR)).is_some_and(|value| *value == *id)
    })
}

fn request_path(id: JobId) -> PathBuf {
    Path::new(REQUEST_DIR).join(id.to_string())
}
