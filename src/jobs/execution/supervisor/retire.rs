//! Withdraws a worker of `peermon workers`. Its `--retire` command runs before the worker is signalled.

use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::Supervisor;
use super::phases::JobPhase;
use crate::jobs::execution::descendants::ProcessScope;
use crate::jobs::frames::{SupervisorMessage, WorkerStopReason};
use crate::os::clock;
use crate::os::process::background;

pub(super) fn build_retire_command(command_line: &OsStr, variables: Vec<(OsString, OsString)>, worker: Pid) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(command_line).envs(variables).env("PEERMON_WORKER_PID", worker.to_string()).process_group(0);
    shell.env_remove(background::BACKGROUND_MARKER_VAR);
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

impl Supervisor {
    pub(super) fn stop_worker_gracefully(&mut self, reason: WorkerStopReason) {
        self.report(SupervisorMessage::Leaving(reason));
        let Some(mut retire) = self.retire.take() else {
            return self.stop_processes(ProcessScope::All, Signal::SIGTERM);
        };

        match retire.env("PEERMON_REASON", reason.name()).spawn() {
            Ok(mut child) => {
                let pid = Pid::from_raw(child.id().cast_signed());
                let deadline = clock::now().after(self.spec.grace);
                self.phase = JobPhase::Retiring { pid, deadline };
                self.spawn_output_relay(child.stdout.take(), SupervisorMessage::Stdout);
                self.spawn_output_relay(child.stderr.take(), SupervisorMessage::Stderr);
            }
            Err(error) => {
                self.warn(format!("cannot run --retire: {error}"));
                self.stop_processes(ProcessScope::All, Signal::SIGTERM);
            }
        }
    }
}
