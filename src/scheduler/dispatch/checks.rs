//! Decides when to stop looking for a host that could start a job.
//!
//! A *check* logs in to a host and asks whether it could start the job, without starting it. The host search checks one
//! host after another. It stops early to avoid a ban for failed logins, or to spare a waiting user.

use super::start_policy::{StartFailure, StartMode, StartPolicy};
use crate::model::NodeId;

/// If this many hosts fail for the same reason, the job itself is probably at fault.
const CHECKED_HOSTS_MAX: usize = 4;

/// Why a check has failed, if that is known, with the exit code.
type Cause = Option<(StartFailure, i32)>;

/// The failed checks of one pass over the hosts.
#[derive(Default)]
pub(crate) struct CheckRound(Vec<Cause>);

impl CheckRound {
    /// Returns whether to check another host. `policy` already knows of the failure.
    pub fn continues_after(&mut self, policy: &StartPolicy, host: NodeId, cause: Cause) -> bool {
        self.0.push(cause);
        if policy.has_too_many_failed_logins() {
            return false;
        }

        match policy.mode() {
            // No user is waiting for a queued job.
            StartMode::Queued => true,
            // These failures say nothing about the other hosts.
            _ if matches!(
                cause,
                Some((StartFailure::UnknownHostKey | StartFailure::Untrusted | StartFailure::OtherProgram, _))
            ) =>
            {
                true
            }
            // A user who logs in with a password would be refused by every host.
            StartMode::Foreground if policy.has_login_failed(host) => false,
            StartMode::Foreground | StartMode::Submission | StartMode::Workers => {
                self.0.iter().filter(|other| **other == cause).count() < CHECKED_HOSTS_MAX
            }
        }
    }
}

/// Whether the job itself would fail as its check has.
///
/// That always holds for a queued job. For others it holds only if the host has rejected the job or refused the login.
/// Other failures may be specific to the check, which cannot prompt.
pub(crate) fn applies_to_job(mode: StartMode, failure: StartFailure) -> bool {
    mode == StartMode::Queued || failure.is_rejection() || failure == StartFailure::Untrusted || failure.needs_user()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of hosts, out of 20, that are checked if they fail with this many exit codes in turn.
    fn checked_count(mode: StartMode, failure: StartFailure, code_count: i32) -> i32 {
        let mut policy = StartPolicy::new(mode);
        let mut round = CheckRound::default();
        let is_last = |number: &i32| {
            let host = NodeId::from_u64(*number as u64);
            policy.next_step(host, failure, true);
            !round.continues_after(&policy, host, Some((failure, number % code_count)))
        };
        (1..20).find(is_last).unwrap_or(20)
    }

    #[test]
    fn checks_end_when_a_cause_repeats() {
        assert_eq!(checked_count(StartMode::Submission, StartFailure::Rejected, 1), 4);
        assert_eq!(checked_count(StartMode::Submission, StartFailure::Rejected, 2), 7);
        assert_eq!(checked_count(StartMode::Queued, StartFailure::Rejected, 1), 20);
    }

    #[test]
    fn refusals_end_checks_early() {
        let modes = [StartMode::Foreground, StartMode::Submission, StartMode::Queued];
        assert_eq!(modes.map(|mode| checked_count(mode, StartFailure::Refused, 1)), [1, 2, 3]);
    }
}
