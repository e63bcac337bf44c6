//! The records of a user's detached jobs, in `~/.local/state/peermon/jobs`.
//!
//! Each job has a private directory that is named after its id:
//!
//! | File | Contents |
//! | --- | --- |
//! | `job.json` | the [`JobRecord`], which never changes |
//! | `start.json` | the [`StartRecord`], or the [`EndRecord`] of a job that never started |
//! | `end.json` | the [`EndRecord`] of a job that started |
//! | `cancel`, `cancel.refused` | only their names count: see [`CancelRequest`] |
//! | `shown` | nothing; it is created when the user first sees the result of a named job |
//!
//! Hosts may share the directory over NFS, so nothing is locked. Files appear complete, through link(2), which fails if
//! the name exists. The process that creates `start.json` therefore decides, once, whether the job starts.

mod attempts;
mod cancellation;
mod end_evidence;
mod format;
mod last_use;
mod limits;
mod notes;
mod process;
mod saved;
mod store;
#[cfg(test)]
pub(crate) mod tests;
mod times;
mod unsaved;

pub(crate) use attempts::Attempt;
pub(crate) use cancellation::CancelRequest;
pub(crate) use end_evidence::EndEvidence;
pub(crate) use format::{
    EndRecord, JobProgress, JobRecord, RecordError, ResourceUsage, SshArgs, StartRecord, SubmissionDetails, rerun_id,
};
pub(crate) use limits::{ChangedLimits, JobLimit};
pub(crate) use process::{HostProcess, local_hostname};
pub(crate) use store::{JobStore, StoredJob};
pub(crate) use unsaved::{retry_saving_end, retry_write};
