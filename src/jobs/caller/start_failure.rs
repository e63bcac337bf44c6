//! Tells from the outcome of a login whether the command is known not to have started, and why.

use super::remote::JobOutcome;
use super::trust::DistrustCause;
use crate::jobs::frames::JobEnd;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::launch::ssh::login_error::{LoginError, UNKNOWN_USER_MESSAGE};
use crate::scheduler::dispatch::start_policy::StartFailure;

impl StartFailure {
    /// Returns `None` if the command may have started, or the job was stopped on purpose.
    pub(crate) fn of(outcome: &JobOutcome) -> Option<Self> {
        Some(match outcome {
            JobOutcome::NotConnected { code: Some(EXIT_SSH_FAILED), error, was_ssh_prompt_allowed } => match error {
                LoginError::Network(_) => Self::Temporary,
                LoginError::Lookup(line) if line.starts_with(UNKNOWN_USER_MESSAGE) => Self::UnknownUser,
                LoginError::Lookup(_) => Self::UnknownHost,
                LoginError::Closed => Self::Disconnected,
                LoginError::ClosedBehindProxy => Self::DisconnectedBehindProxy,
                LoginError::UnknownHostKey if !was_ssh_prompt_allowed => Self::UnknownHostKey,
                _ => Self::Refused,
            },
            // ssh was killed.
            JobOutcome::NotConnected { code: None, .. } | JobOutcome::Interrupted => Self::Temporary,
            // This is not ssh's own error code, so the host's shell is assumed to have failed.
            JobOutcome::NotConnected { .. } => Self::HostFault,
            JobOutcome::StaleConnection => Self::StaleConnection,
            JobOutcome::LoginTimedOut => Self::LoginHung,
            JobOutcome::NoSupervisor => Self::NoPeermon,
            JobOutcome::Untrusted(distrust) if distrust.cause == DistrustCause::UnverifiedName => Self::Untrusted,
            // A lookup has failed, which will probably happen for the next host too.
            JobOutcome::Untrusted(_) => Self::HostFault,
            JobOutcome::Ended(end) => match end {
                JobEnd::ResourcesTaken(_) => Self::Temporary,
                JobEnd::NotReserved(_) => Self::NotHeld,
                // A peermon that is killed at logout cannot keep a detached job.
                JobEnd::KilledAtLogout => Self::NoPeermon,
                JobEnd::SetupFailed(_) => Self::HostFault,
                JobEnd::NoDirectory(_)
                | JobEnd::NotFound
                | JobEnd::NotExecutable(_)
                | JobEnd::NoInterpreter(_)
                | JobEnd::NoLog { .. } => Self::Rejected,
                JobEnd::OtherProgram(_) => Self::OtherProgram,
                JobEnd::FailingHost { retry_in, blame, .. } => Self::FailingHost(*retry_in, *blame),
                JobEnd::Exited(_)
                | JobEnd::Signalled(_)
                | JobEnd::TimeLimit
                | JobEnd::Declined(_)
                | JobEnd::MpiFailed(_) => return None,
            },
            JobOutcome::Detached
            | JobOutcome::Cancelled(_)
            | JobOutcome::RanksStopped
            | JobOutcome::StreamFailed(_)
            | JobOutcome::Disconnected
            | JobOutcome::TimedOut
            | JobOutcome::HostDown
            | JobOutcome::Rebooted => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_that_may_have_run_is_final() {
        let ends = [JobEnd::Exited(127), JobEnd::Signalled(9), JobEnd::TimeLimit].map(JobOutcome::Ended);
        let losses = [JobOutcome::Detached, JobOutcome::Disconnected, JobOutcome::TimedOut, JobOutcome::Rebooted];
        assert!(ends.iter().chain(&losses).all(|outcome| StartFailure::of(outcome).is_none()));
    }

    #[test]
    fn lost_race_is_temporary() {
        let outcome = JobOutcome::Ended(JobEnd::ResourcesTaken(String::new()));
        assert_eq!(StartFailure::of(&outcome), Some(StartFailure::Temporary));
    }
}
