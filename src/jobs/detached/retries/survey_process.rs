//! Starts a *survey* (`peermon hold survey`), which asks hosts whether jobs with `--retries` have stopped.
//!
//! The queue's background process needs the answer before it retries a job. It leaves the asking to a child process,
//! because the ssh logins may be slow and must run with the job's saved environment.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::process::{Child, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use crate::jobs::detached::Submission;
use crate::jobs::detached::launch_process::command_with_credentials;
use crate::jobs::detached::queue::Queue;
use crate::jobs::detached::submission::SavedDaemonSelector;
use crate::model::job::JobId;
use crate::os::process::background;

/// What a survey prints.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SurveyReport {
    /// The jobs that have ended, and have no process on any of their hosts.
    pub stopped: BTreeSet<JobId>,
    /// The jobs whose hosts were asked, and did not confirm an end.
    pub inconclusive: BTreeSet<JobId>,
}

pub(super) struct SurveyProcess {
    child: Child,
    report: File,
}

impl SurveyProcess {
    /// Asks about `ids`, with the daemon and the environment of `submission`.
    pub fn spawn(mut submission: Submission, ids: &[JobId], queue: &Queue) -> io::Result<Self> {
        let mut command = command_with_credentials(&mut submission, queue);
        command.args(["hold", "survey"]).args(ids.iter().map(JobId::to_string));
        command.arg(match &submission.daemon {
            SavedDaemonSelector::Port(port) => format!("--port={port}"),
            SavedDaemonSelector::Address(address) => format!("--socket={address}"),
        });

        let report = File::from(memfd_create("report", MemfdFlags::CLOEXEC)?);
        command.stdin(Stdio::null()).stdout(report.try_clone()?);
        let child = background::set_background_process_env(&mut command).spawn()?;
        Ok(Self { child, report })
    }

    /// Returns `None` while the process runs.
    pub fn try_finish(&mut self) -> io::Result<Option<SurveyReport>> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        if !status.success() {
            return Err(io::Error::other(format!("the survey has failed ({status})")));
        }
        self.report.rewind()?;
        Ok(Some(serde_json::from_reader(BufReader::new(&self.report))?))
    }
}
