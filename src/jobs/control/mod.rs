//! Checks, cancels and reads jobs on the host that runs them, and limits jobs on the host that has submitted them.
//!
//! A command calls [`host`] directly for this host. For another it uses [`remote`], which logs in as the user and runs
//! `peermon hold job`. That reads one [`Request`], a line of JSON, and prints [`REPLY_BANNER`] and the reply. The
//! daemon only lists a job's processes, and never signals them.

pub mod administrator;
pub mod concurrency;
pub mod host;
pub mod log;
pub mod remote;
mod stop;

use std::ffi::OsString;

use serde::{Deserialize, Serialize};

use super::detached::limit::LimitReport;
use super::execution::usage::published::MemoryUse;
use super::find_daemon::DaemonLocator;
use super::records::{EndRecord, HostProcess};
use crate::model::job::JobId;

/// Separates the reply from whatever the login shell prints.
const REPLY_BANNER: &str = "peermon-job-reply-1";

/// Starts the reason in [`Outcome::Failed`] if a host is asked about another host's job.
const OTHER_HOST_PREFIX: &str = "the login reached";

/// Starts the error of a host that does not know a request.
const UNKNOWN_REQUEST_PREFIX: &str = "cannot read the request";

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Request {
    /// The reply is an [`Outcomes`], as JSON. `store` is the path of the caller's records, which the host may share.
    Jobs { action: Action, jobs: Vec<TargetJob>, store: OsString, daemon: Option<DaemonLocator> },
    /// The reply is the file, and whatever is appended to it while `writer` runs.
    Log { path: OsString, writer: Option<HostProcess> },
    /// Like [`Request::Log`], for the last lines.
    LogTail { path: OsString, writer: Option<HostProcess>, lines: u64 },
    /// The reply is [`LiveDetails`] as JSON, with the job's *note*, if any: a line that explains why it is still
    /// running. `pid` is the job's supervisor.
    Note { id: JobId, pid: u32 },
    /// Changes the limit of the jobs that `words` mean and that were submitted on the host. The reply is a
    /// [`LimitReply`], as JSON.
    ///
    /// The host selects the jobs itself. Without a shared home, the caller cannot see those that await a retry.
    Limit { words: Vec<String>, limit: Option<u32>, store: OsString },
}

/// The error is a message.
type LimitReply = Result<LimitReport, String>;

/// What only its host knows about a running job.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LiveDetails {
    pub note: Option<String>,
    pub memory: Option<MemoryUse>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    Check,
    Cancel,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TargetJob {
    pub id: JobId,
    /// The process that writes the log and the end of a started detached job, if the caller has its record.
    pub owner: Option<HostProcess>,
    /// Whether the caller saw it waiting.
    #[serde(default)]
    pub was_waiting: bool,
}

impl TargetJob {
    pub fn started(id: JobId, owner: &HostProcess) -> Self {
        Self { id, owner: Some(owner.clone()), was_waiting: false }
    }
}

/// The state of a job after an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// It still has processes.
    Running,
    Ended(EndRecord),
    /// It has no record, and nothing of it is left on the host.
    Gone,
    /// The action failed, for this reason.
    Failed(String),
}

pub(crate) type Outcomes = Vec<(JobId, Outcome)>;
