//! Queues the next attempt of a failed job with `--retries`, as a copy of the job with a new id.
//!
//! Unlike `peermon rerun`, this does not check that the job could start. If it cannot, it waits in the queue.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::jobs::detached::Submission;
use crate::jobs::detached::queue::Queue;
use crate::jobs::detached::submit::store_job;
use crate::jobs::records::{JobStore, rerun_id};
use crate::model::job::JobId;
use crate::os::clock;

/// Returns false if the user is rerunning the job, or has done so.
pub(super) fn enqueue(previous: Submission, store: &JobStore, queue: &Queue) -> io::Result<bool> {
    let id = previous.record.id;
    // `Ok(None)` means that another process has the lock.
    let lock = store.lock_saved_submission(id);
    if matches!(lock, Ok(None)) || store.read_rerun(id).is_some() {
        return Ok(false);
    }

    let next = advance(previous, store).ok_or_else(|| io::Error::other("its saved command has no retries"))?;
    store.save_submission(&next.record, &next.encode()?)?;
    store_job(&next, store, queue)?;
    store.remove_saved_submission(id);
    Ok(true)
}

fn advance(mut job: Submission, store: &JobStore) -> Option<Submission> {
    let previous_id = job.record.id;
    let id = rerun_id(previous_id);
    job.request.id = id;
    job.record.id = id;
    job.record.log = replace_id(&job.record.log, previous_id, id);
    job.record.submitted_at = clock::wall_seconds();
    job.submitted = SystemTime::now();

    let details = job.record.submission.as_mut()?;
    details.rerun_of = Some(previous_id);
    details.at_micros = clock::unix_micros();
    details.store_time_micros = store.read_clock().unwrap_or_default().as_micros().try_into().ok();
    details.attempt.as_mut()?.number += 1;
    Some(job)
}

/// Replaces each occurrence of `old` in `path`. That works in place, because all ids have the same length.
fn replace_id(path: &Path, old: JobId, new: JobId) -> PathBuf {
    let old = old.to_string();
    let mut bytes = path.as_os_str().as_bytes().to_vec();
    for index in 0..bytes.len() {
        if bytes[index..].starts_with(old.as_bytes()) {
            bytes[index..index + old.len()].copy_from_slice(new.to_string().as_bytes());
        }
    }
    OsString::from_vec(bytes).into()
}
