//! Starts a *survey*, which asks hosts about the user's started jobs.
//!
//! The queue's background process needs the answer before it retries a job, or starts one with `--max-running`. It leaves
//! the asking to a child process, because the ssh logins may be slow and must run with the job's saved environment.

use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::process::{Child, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};
use serde::de::DeserializeOwned;

use super::Submission;
use super::launch_process::command_with_credentials;
use super::queue::Queue;
use super::submission::SavedDaemonSelector;
use crate::model::job::JobId;
use crate::os::process::background;

pub(super) struct SurveyProcess {
    child: Child,
    report: File,
}

impl SurveyProcess {
    /// Runs `peermon hold STEP` for `ids`, with the daemon and the environment of `submission`.
    pub fn spawn(step: &str, mut submission: Submission, ids: &[JobId], queue: &Queue) -> io::Result<Self> {
        let mut command = command_with_credentials(&mut submission, queue);
        command.args(["hold", step]).args(ids.iter().map(JobId::to_string));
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
    pub fn try_finish<Report: DeserializeOwned>(&mut self) -> io::Result<Option<Report>> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        if !status.success() {
            return Err(io::Error::other(format!("the survey has failed ({status})")));
        }
        self.report.rewind()?;
        Ok(Some(serde_json::from_reader(BufReader::new(&self.report))?))
    }
}
