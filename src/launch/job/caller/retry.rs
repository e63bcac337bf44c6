//! Decides what to do about a job that did not start. A command that may have started is never tried again.

use std::collections::BTreeMap;

use super::remote::JobOutcome;
use crate::launch::job::frames::JobEnd;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::launch::ssh::login_error::LoginError;
use crate::model::NodeId;

/// Logins that may fail before a command gives up. A wrong password must not be tried on every host.
pub(crate) const FAILED_LOGINS_MAX: usize = 3;

/// How often a host may close the connection without a reason before that counts as a refusal.
const UNEXPLAINED_DISCONNECTS_MAX: u32 = 2;

/// How often a host that gossip reports as up may fail to hold its own grant. Each attempt outlasts a daemon restart.
const HOLD_FAILURES_MAX: u32 = 5;

/// Why a job is known not to have started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartFailure {
    /// A network failure or a daemon outage. The same host may work later.
    Temporary,
    /// The login was refused. Repeating it there could get the caller's host banned.
    Refused,
    /// The login hung.
    LoginHung,
    /// The host has no suitable peermon, or would not let it outlive the login.
    NoUsablePeermon,
}

/// Classifies the outcomes of one command's jobs.
#[derive(Default)]
pub(crate) struct StartFailureTracker {
    unexplained_disconnects: BTreeMap<NodeId, u32>,
    hold_failures: BTreeMap<NodeId, u32>,
}

impl StartFailureTracker {
    /// Returns `None` if the outcome is final.
    pub fn record_and_classify_outcome(&mut self, host: NodeId, outcome: &JobOutcome) -> Option<StartFailure> {
        match outcome {
            JobOutcome::NotConnected { code: Some(EXIT_SSH_FAILED), error, .. } => Some(match error {
                LoginError::Network(_) => StartFailure::Temporary,
                LoginError::Closed => {
                    let count = self.unexplained_disconnects.entry(host).or_default();
                    *count += 1;
                    if *count <= UNEXPLAINED_DISCONNECTS_MAX { StartFailure::Temporary } else { StartFailure::Refused }
                }
                _ => StartFailure::Refused,
            }),
            JobOutcome::Interrupted | JobOutcome::StaleConnection | JobOutcome::Ended(JobEnd::ResourcesTaken(_)) => {
                Some(StartFailure::Temporary)
            }
            JobOutcome::Ended(JobEnd::NotReserved(_)) => {
                let count = self.hold_failures.entry(host).or_default();
                *count += 1;
                (*count <= HOLD_FAILURES_MAX).then_some(StartFailure::Temporary)
            }
            JobOutcome::LoginTimedOut => Some(StartFailure::LoginHung),
            JobOutcome::NoSupervisor | JobOutcome::Ended(JobEnd::KilledAtLogout) => Some(StartFailure::NoUsablePeermon),
            _ => {
                self.unexplained_disconnects.remove(&host);
                self.hold_failures.remove(&host);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_is_always_retried_after_losing_race_for_resources() {
        let mut tracker = StartFailureTracker::default();
        let mut repeat = |end: fn(String) -> JobEnd| {
            let outcome = JobOutcome::Ended(end(String::new()));
            (0..=HOLD_FAILURES_MAX)
                .map(|_| tracker.record_and_classify_outcome(NodeId::from_u64(1), &outcome))
                .collect::<Vec<_>>()
        };
        assert!(repeat(JobEnd::ResourcesTaken).iter().all(|failure| *failure == Some(StartFailure::Temporary)));
        assert!(repeat(JobEnd::NotReserved).ends_with(&[Some(StartFailure::Temporary), None]));
    }
}
