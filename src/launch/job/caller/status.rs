//! Turns the progress and the outcome of a job into messages and an exit code.

use std::io;

use signal_hook::consts::SIGPIPE;

use super::remote::{Notice, Outcome, WARN_AFTER};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::frames::{JobEnd, JobSpec};
use crate::model::HostName;

/// The exit code for a failed connection, as in ssh.
pub(crate) const CONNECTION_FAILED: i32 = 255;

/// An exit code, and the error to print with it.
#[derive(Debug)]
pub(crate) struct Status {
    pub code: i32,
    pub failure: Option<Failure>,
}

impl From<i32> for Status {
    fn from(code: i32) -> Self {
        Self { code, failure: None }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let failure = failure.in_place_of_ssh();
        Self { code: failure.exit as i32, failure: Some(failure) }
    }
}

impl Status {
    pub fn of(outcome: Outcome, host: &HostName, spec: &JobSpec) -> Self {
        let fail = |exit, what: String, hint: &str| Self::from(Failure::new(exit, what, hint));
        let lost =
            |what: String| Self { code: CONNECTION_FAILED, failure: Some(Failure::new(Exit::Network, what, "")) };
        let program = spec.command[0].to_string_lossy();
        match outcome {
            Outcome::Ended(JobEnd::Exited(code)) => Self::from(code),
            Outcome::Ended(JobEnd::Signalled(signal)) => Self::from(signal.saturating_add(128)),
            Outcome::Cancelled(signal) => Self::from(128 + signal as i32),
            Outcome::Ended(JobEnd::NoDirectory(why)) => {
                let what = format!("cannot change to directory {} on {host}: {why}", spec.directory.display());
                fail(Exit::Failed, what, "run from a shared directory, or use --chdir DIR")
            }
            Outcome::Ended(JobEnd::SetupFailed(why)) => fail(Exit::Failed, format!("{host}: {why}"), ""),
            Outcome::Ended(JobEnd::Declined(why)) => fail(Exit::Failed, format!("{host}: {}", why.explanation()), ""),
            Outcome::Ended(JobEnd::NotFound) => {
                let hint = if program.contains([' ', '=']) { "for shell syntax, use: sh -c '...'" } else { "" };
                fail(Exit::SshNotFound, format!("{program}: command not found on {host}"), hint)
            }
            Outcome::Ended(JobEnd::NotExecutable(why)) => {
                fail(Exit::SshNotRun, format!("cannot execute {program} on {host}: {why}"), "")
            }
            Outcome::NoSupervisor => {
                let hint = "upgrade peermon on that host, or copy this executable to ~/.local/bin there";
                fail(Exit::Failed, format!("found no current peermon on {host}"), hint)
            }
            Outcome::NotConnected(Some(CONNECTION_FAILED) | None) => lost(format!("ssh to {host} failed")),
            Outcome::LoginTimedOut => lost(format!("the login to {host} timed out")),
            Outcome::NotConnected(Some(code)) => {
                let what = format!("ssh exited with status {code} before the job started on {host}");
                fail(Exit::Failed, what, &format!("check that 'ssh {host} peermon --version' works"))
            }
            Outcome::StreamFailed(error) if error.kind() == io::ErrorKind::BrokenPipe => Self::from(128 + SIGPIPE),
            Outcome::StreamFailed(error) => cannot("relay the job's input or output")(error).into(),
            Outcome::Disconnected => lost(format!("the connection to {host} closed before the job ended")),
            Outcome::TimedOut | Outcome::HostDown => {
                lost(format!("lost contact with {host}; if it is still up, it will end the job"))
            }
        }
    }

    /// Prints the error, if any, and returns the code.
    pub fn report(self, console: &Console) -> i32 {
        self.failure.inspect(|failure| console.fail(failure));
        self.code
    }
}

pub(crate) fn cannot(action: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(Exit::Failed, format_args!("cannot {action}: {error}"), "")
}

/// Prints warnings and changes in the state of the connection.
pub(crate) fn print_notice(notice: &Notice, host: &HostName, spec: &JobSpec, console: &Console) {
    match notice {
        Notice::Warning(text) => console.warn(format_args!("{host}: {text}")),
        Notice::SlowLogin => console.warn(format_args!("still logging in to {host} after {WARN_AFTER:?}")),
        Notice::Silent => console.warn(format_args!(
            "no contact with {host} for {WARN_AFTER:?}; the job will be ended after {:?}",
            spec.lost_after
        )),
        Notice::Recovered => console.say(format_args!("contact with {host} restored")),
        Notice::Overdue | Notice::Ready(_) | Notice::Started | Notice::Leaving(_) => {}
    }
}
