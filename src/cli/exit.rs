//! Exit codes and error messages.

use std::fmt;
use std::process::ExitCode;

/// The exit codes of all commands. Scripts depend on their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Exit {
    /// Success, including when there was nothing to change.
    Success = 0,
    /// Any failure that has no code of its own.
    Failed = 1,
    /// Invalid usage or configuration.
    Usage = 2,
    /// No daemon answers.
    NoDaemon = 3,
    /// No eligible host, or fewer than `--min`.
    NoEligibleHost = 4,
    /// Partial success.
    Partial = 5,
    /// Refused, or not authorised.
    Refused = 6,
    /// A network failure or a timeout.
    Network = 7,
    /// peermon failed before it could start the remote command. ssh reports its own failures as 255.
    WrapperFailed = 125,
    /// `ssh` only: ssh cannot be run.
    SshNotExecutable = 126,
    /// `ssh` only: ssh was not found.
    SshNotFound = 127,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// A command's error: what failed, and what to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit code of the process.
    pub exit: Exit,
    /// What failed (what was tried), without the program's name.
    pub message: String,
    /// The next step, or empty if there is none to suggest.
    pub hint: String,
}

impl Failure {
    /// Creates an error with the given exit code.
    pub fn new(exit: Exit, message: impl fmt::Display, hint: impl fmt::Display) -> Self {
        Self { exit, message: message.to_string(), hint: hint.to_string() }
    }

    /// Uses exit code 1, on which `parallel --limit` starts no more jobs. On 2 it would kill a running job.
    #[must_use]
    pub fn with_generic_exit_code(self) -> Self {
        Self { exit: Exit::Failed, ..self }
    }

    /// Uses exit code 125, so that the error is not mistaken for the remote command's status.
    #[must_use]
    pub fn with_wrapper_exit_code(self) -> Self {
        let exit = match self.exit {
            Exit::SshNotExecutable | Exit::SshNotFound => self.exit,
            _ => Exit::WrapperFailed,
        };
        Self { exit, ..self }
    }
}
