//! How the queue's runner starts and watches a launch process: the child that finds a host for one waiting job, or only
//! checks whether the job could start.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Seek};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::Submission;
use super::kerberos::cache_for_launch;
use super::logins::LoginHistory;
use super::queue::Queue;
use crate::jobs::caller::status::JobStatus;
use crate::jobs::records::JobStore;
use crate::os::kerberos::CACHE_VAR;
use crate::scheduler::dispatch::delays::Obstacle;
use crate::scheduler::dispatch::queue::LaunchResult;

/// The file in a job's record that receives the messages of its launch process.
const MESSAGES_FILE: &str = "messages";

/// What a launch process that has not started its job tells the runner.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LaunchReport {
    /// The check has passed.
    Ready,
    Blocked(Obstacle),
}

impl From<&JobStatus> for Obstacle {
    fn from(status: &JobStatus) -> Self {
        Self { code: status.code, ..Self::new(status.message().unwrap_or("its launch was interrupted".to_owned())) }
    }
}

pub(super) struct LaunchProcess {
    child: Child,
    /// Its standard output. It is in memory, because a full disk may be what it reports.
    report: File,
    messages: PathBuf,
}

impl LaunchProcess {
    pub fn spawn(store: &JobStore, queue: &Queue, mut submission: Submission) -> io::Result<Self> {
        let messages = store.dir(submission.record.id).join(MESSAGES_FILE);
        // If the file cannot be created, the launch finds out why and reports that.
        let stderr = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&messages);
        let report = File::from(memfd_create("report", MemfdFlags::CLOEXEC)?);
        let mut command = command_with_credentials(&mut submission, queue);
        command.stdout(report.try_clone()?).stderr(stderr.map_or_else(|_| Stdio::null(), Stdio::from));
        Ok(Self { child: submission.spawn_launch_process(&mut command)?, report, messages })
    }

    /// Returns `None` while the process runs.
    pub fn try_finish(&mut self) -> Option<LaunchResult> {
        let status = self.child.try_wait().ok()??;
        let report =
            self.report.rewind().ok().and_then(|()| serde_json::from_reader(BufReader::new(&self.report)).ok());
        Some(match report {
            Some(LaunchReport::Ready) => LaunchResult::Ready,
            Some(LaunchReport::Blocked(obstacle)) => LaunchResult::Blocked(obstacle),
            // A launch that has started its job leaves no report either. The runner recognises that case from the job's
            // files, and ignores this result.
            None => {
                let cause = format!("its launch keeps failing ({status}); see {}", self.messages.display());
                LaunchResult::Crashed(Obstacle::new(cause))
            }
        })
    }

    /// Closes the process's standard input, which makes it give up unless its job has started. The child must still be
    /// reaped.
    pub fn stop(mut self) -> Child {
        self.child.stdin = None;
        self.child
    }
}

/// Like [`Submission::command`], with an ssh agent and a Kerberos ticket that have outlasted the submitter's.
pub(super) fn command_with_credentials(submission: &mut Submission, queue: &Queue) -> Command {
    let history = LoginHistory::for_queue(queue);
    if let Some(agent) = history.latest_agent_socket() {
        submission.replace_unreachable_ssh_agent(agent);
    }

    let mut command = submission.command();
    command.envs(cache_for_launch(submission, &history).map(|cache| (CACHE_VAR, cache)));
    command
}
