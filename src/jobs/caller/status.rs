//! Turns the progress and the outcome of a job into messages and an exit code.

use std::io;
use std::path::Path;

use nix::sys::signal::Signal;
use signal_hook::consts::SIGPIPE;

use super::remote::{JobNotice, JobOutcome, NO_RESPONSE_WARNING_DELAY};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::frames::{JobEnd, JobSpec, STOPPED_EXIT_CODE, TIME_LIMIT_EXIT_CODE};
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::launch::ssh::login_error::LoginError;
use crate::model::HostName;

/// An exit code, and the error to print with it.
#[derive(Clone, Debug)]
pub(crate) struct JobStatus {
    pub code: i32,
    pub failure: Option<Failure>,
}

impl From<i32> for JobStatus {
    fn from(code: i32) -> Self {
        Self { code, failure: None }
    }
}

impl From<Failure> for JobStatus {
    fn from(failure: Failure) -> Self {
        let failure = failure.with_wrapper_exit_code();
        Self { code: failure.exit as i32, failure: Some(failure) }
    }
}

impl JobStatus {
    pub fn from_outcome(outcome: JobOutcome, host: &HostName, spec: &JobSpec) -> Self {
        let fail = |exit, message: String, hint: &str| Self::from(Failure::new(exit, message, hint));
        let connection_failure_status =
            |message: String| Self { code: EXIT_SSH_FAILED, failure: Some(Failure::new(Exit::Network, message, "")) };
        let program = spec.command[0].to_string_lossy();

        match outcome {
            JobOutcome::Ended(JobEnd::Exited(code)) => Self::from(code),
            JobOutcome::Ended(JobEnd::Signalled(signal)) => Self::from(signal.saturating_add(128)),
            JobOutcome::Ended(JobEnd::TimeLimit) => {
                let message = format!("{program} was ended on {host}, because it reached its time limit");
                let hint = "--time sets the limit, up to the host's max_job_time";
                Self { code: TIME_LIMIT_EXIT_CODE, failure: Some(Failure::new(Exit::Failed, message, hint)) }
            }
            JobOutcome::Cancelled(signal) => Self::from(128 + signal as i32),
            JobOutcome::RanksStopped => {
                let failure = Failure::new(Exit::Failed, format_args!("the job was stopped on {host}"), "");
                Self { code: STOPPED_EXIT_CODE, failure: Some(failure) }
            }
            JobOutcome::Ended(JobEnd::NoDirectory(reason)) => {
                let message = format!("cannot change to directory {} on {host}: {reason}", spec.directory.display());
                fail(Exit::Failed, message, "run from a shared directory, or use --chdir DIR")
            }
            JobOutcome::Ended(
                JobEnd::SetupFailed(reason)
                | JobEnd::NotReserved(reason)
                | JobEnd::ResourcesTaken(reason)
                | JobEnd::NoLog { message: reason, .. },
            ) => fail(Exit::Failed, format!("{host}: {reason}"), ""),
            JobOutcome::Ended(JobEnd::OtherProgram(difference)) => {
                let hint = "copy yours to that host, or submit the job from there to use its own; if the job only reads or \
                            updates a script that differs, put its commands in a shell script, and submit that with --detach";
                fail(Exit::Failed, format!("{host}: {difference}"), hint)
            }
            JobOutcome::Ended(JobEnd::MpiFailed(reason)) => fail(Exit::Failed, reason, ""),
            JobOutcome::Ended(JobEnd::Declined(reason)) => {
                fail(Exit::Failed, format!("{host}: {}", reason.explanation()), "")
            }
            JobOutcome::Detached => Self::from(0),
            JobOutcome::Ended(JobEnd::KilledAtLogout) => {
                let message = format!(
                    "{host} ends your processes at logout (KillUserProcesses), so it cannot keep a detached job"
                );
                fail(Exit::Failed, message, &format!("run 'ssh {host} loginctl enable-linger', then try again"))
            }
            JobOutcome::Ended(JobEnd::NotFound) => {
                let hint = if !program.contains('/') && Path::new(&spec.directory).join(&*program).is_file() {
                    &format!("for the file in this directory, use ./{program}")
                } else if program.contains([' ', '=']) {
                    "for shell syntax, use: sh -c '...'"
                } else {
                    ""
                };
                fail(Exit::SshNotFound, format!("{program}: command not found on {host}"), hint)
            }
            JobOutcome::Ended(JobEnd::NotExecutable(reason)) => {
                fail(Exit::SshNotExecutable, format!("cannot execute {program} on {host}: {reason}"), "")
            }
            JobOutcome::Ended(JobEnd::NoInterpreter(reason)) => {
                fail(Exit::SshNotFound, format!("cannot execute {program} on {host}: {reason}"), "")
            }
            JobOutcome::Ended(JobEnd::FailingHost { cause, .. }) => {
                let cause = if cause.is_empty() { cause } else { format!(" ({cause})") };
                fail(Exit::Failed, format!("your last jobs on {host} all failed within a minute{cause}"), "")
            }
            JobOutcome::Untrusted(distrust) => distrust.to_failure(host).into(),
            JobOutcome::NoSupervisor => {
                let hint = "upgrade peermon on that host, or copy this executable to ~/.local/bin there";
                let requirement = if spec.detachment.is_some() { " that can keep a detached job" } else { "" };
                fail(Exit::Failed, format!("found no current peermon on {host}{requirement}"), hint)
            }
            JobOutcome::NotConnected {
                code: Some(EXIT_SSH_FAILED) | None,
                error,
                was_ssh_prompt_allowed: could_prompt,
            } => {
                let network_error_suffix = if let LoginError::Network(message) | LoginError::Lookup(message) = &error {
                    format!(" ({message})")
                } else {
                    String::new()
                };
                let hint = error.hint(host.as_str(), could_prompt);
                let failure =
                    Failure::new(Exit::Network, format_args!("ssh to {host} failed{network_error_suffix}"), hint);
                Self { code: EXIT_SSH_FAILED, failure: Some(failure) }
            }
            JobOutcome::Interrupted | JobOutcome::StaleConnection => {
                connection_failure_status(format!("the connection to {host} broke before the job started"))
            }
            JobOutcome::LoginTimedOut => {
                let hint = "run 'peermon ssh-config prepare' to find the cause";
                let failure = Failure::new(Exit::Network, format_args!("the login to {host} timed out"), hint);
                Self { code: EXIT_SSH_FAILED, failure: Some(failure) }
            }
            JobOutcome::NotConnected { code: Some(code), .. } => {
                let message = format!("ssh exited with status {code} before the job started on {host}");
                fail(Exit::Failed, message, &format!("check that 'ssh {host} peermon --version' works"))
            }
            JobOutcome::StreamFailed(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                let message = format!("stopped the job on {host}, because its output was closed");
                Self { code: 128 + SIGPIPE, failure: Some(Failure::new(Exit::Failed, message, "")) }
            }
            JobOutcome::StreamFailed(error) => {
                io_error_mapper(&format!("relay the input or output of the job on {host}"))(error).into()
            }
            JobOutcome::Disconnected => {
                connection_failure_status(format!("the connection to {host} closed before the job ended"))
            }
            JobOutcome::Rebooted => connection_failure_status(format!("{host} has rebooted, which ended the job")),
            JobOutcome::TimedOut | JobOutcome::HostDown => {
                connection_failure_status(format!("lost contact with {host}; if it is still up, it will end the job"))
            }
        }
    }

    /// The error and its hint as one line.
    pub fn message(&self) -> Option<String> {
        let Failure { message, hint, .. } = self.failure.as_ref()?;
        Some(if hint.is_empty() { message.clone() } else { format!("{message}; {hint}") })
    }

    /// Prints the error, if any, and returns the code.
    pub fn print_error_and_get_exit_code(self, console: &Console) -> i32 {
        if let Some(failure) = &self.failure {
            console.print_failure(failure);
        }
        self.code
    }
}

/// A signal's number and name, such as "signal 9 (SIGKILL)".
pub(super) fn describe_signal(number: i32) -> String {
    Signal::try_from(number).map_or_else(|_| format!("signal {number}"), |name| format!("signal {number} ({name})"))
}

pub(crate) fn io_error_mapper(action: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(Exit::Failed, format_args!("cannot {action}: {error}"), "")
}

/// Prints warnings and changes in the state of the connection.
pub(crate) fn print_notice(notice: &JobNotice, host: &HostName, spec: &JobSpec, console: &Console) {
    match notice {
        JobNotice::Warning(text) => console.warn(format_args!("{host}: {text}")),
        JobNotice::SlowLogin => {
            console.warn(format_args!("still logging in to {host} after {NO_RESPONSE_WARNING_DELAY:?}"))
        }
        JobNotice::ContactLost => console.warn(format_args!(
            "no contact with {host} for {NO_RESPONSE_WARNING_DELAY:?}; the job will be ended after {:?}",
            spec.lost_after
        )),
        JobNotice::ContactRestored => console.info(format_args!("contact with {host} restored")),
        JobNotice::HeartbeatOverdue
        | JobNotice::HelperCommand(_)
        | JobNotice::Owner(_)
        | JobNotice::Ready(_)
        | JobNotice::Started
        | JobNotice::StopStep(_)
        | JobNotice::Leaving(_) => {}
    }
}
