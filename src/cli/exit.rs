//! Exit codes and error messages.

use std::fmt;
use std::process::ExitCode;

/// The exit codes of all commands. Scripts depend on their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Exit {
    /// Success, including when there was nothing to change.
    Done = 0,
    /// Any failure that has no code of its own.
    Failed = 1,
    /// Invalid usage or configuration.
    Usage = 2,
    /// No daemon answers.
    NoDaemon = 3,
    /// No eligible host, or fewer than `--min`.
    NobodyEligible = 4,
    /// Partial success.
    NotAll = 5,
    /// Refused, or not authorised.
    Refused = 6,
    /// A network failure or a timeout.
    Network = 7,
    /// peermon failed before it could start the remote command. ssh reports its own failures as 255.
    InPlaceOfSsh = 125,
    /// `ssh` only: ssh cannot be run.
    SshNotRun = 126,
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
    pub what: String,
    /// The next step, or empty if there is none to suggest.
    pub hint: String,
}

impl Failure {
    /// Creates an error with the given exit code.
    pub fn new(exit: Exit, what: impl fmt::Display, hint: impl fmt::Display) -> Self {
        Self { exit, what: what.to_string(), hint: hint.to_string() }
    }

    /// Uses exit code 1, on which `parallel --limit` starts no more jobs. On 2 it would kill a running job.
    #[must_use]
    pub fn for_a_limit(self) -> Self {
        Self { exit: Exit::Failed, ..self }
    }

    /// Uses exit code 125, so that the error is not mistaken for the remote command's status.
    #[must_use]
    pub fn in_place_of_ssh(self) -> Self {
        let exit = match self.exit {
            Exit::SshNotRun | Exit::SshNotFound => self.exit,
            _ => Exit::InPlaceOfSsh,
        };
        Self { exit, ..self }
    }
}
