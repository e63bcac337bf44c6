//! Decides what follows when a job did not start. A command that may have started is never tried again.
//!
//! It performs no I/O. `run`, `workers`, the check at submission and the launch processes of the queue all use it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::remote::JobOutcome;
use crate::launch::job::frames::JobEnd;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::launch::ssh::login_error::LoginError;
use crate::model::NodeId;

/// Logins that may fail before a command gives up. A wrong password must not be tried on every host.
pub(crate) const FAILED_LOGINS_MAX: usize = 3;

/// One refusal may be the host's fault. More would count towards a ban wherever passwords are the rule.
const SUBMISSION_FAILED_LOGINS_MAX: usize = 2;

/// While a user waits for the answer, checks end when this many hosts have failed for the same reason.
const CHECKED_HOSTS_MAX: usize = 4;

/// How often a host may close the connection without a reason before that counts as a refusal.
const UNEXPLAINED_DISCONNECTS_MAX: u32 = 2;

/// The same behind a proxy, where no probe can tell that sshd is busy. The attempts span 23 s, which outlasts a short penalty.
const PROXY_DISCONNECTS_MAX: u32 = 5;

/// How often a host that gossip reports as up may fail to hold its own grant. Each attempt outlasts a daemon restart.
const HOLD_FAILURES_MAX: u32 = 5;

/// The delay before a job that could not start is tried again doubles from the first value to the second.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5 * 60);

/// A host that declines a sweep is asked again after at most this long, because a success there may have cleared it.
const FAILING_HOST_RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Why a job is known not to have started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartFailure {
    /// The network failed, or another job got the resources first.
    Temporary,
    /// An earlier job's connection no longer works.
    StaleConnection,
    /// sshd closed the connection without a reason: either it is busy, or the account may not log in.
    Disconnected,
    DisconnectedBehindProxy,
    /// The login was refused. Repeating it there could get the caller's host banned.
    Refused,
    LoginHung,
    /// The host's daemon did not hold the grant.
    NotHeld,
    /// The host has no suitable peermon, or would not let it outlive the login.
    NoPeermon,
    /// Something that is not the job's fault is wrong on the host, such as a full disk.
    HostFault,
    /// The job's program, interpreter, directory or log is missing or unusable on the host.
    Rejected,
    /// The user's recent jobs have failed on the host, which declines more for this long.
    FailingHost(Duration),
}

impl StartFailure {
    /// Returns `None` if the command may have started, or the job was stopped on purpose.
    pub fn of(outcome: &JobOutcome) -> Option<Self> {
        Some(match outcome {
            JobOutcome::NotConnected { code: Some(EXIT_SSH_FAILED), error, .. } => match error {
                LoginError::Network(_) => Self::Temporary,
                LoginError::Closed => Self::Disconnected,
                LoginError::ClosedBehindProxy => Self::DisconnectedBehindProxy,
                _ => Self::Refused,
            },
            // ssh was killed.
            JobOutcome::NotConnected { code: None, .. } | JobOutcome::Interrupted => Self::Temporary,
            JobOutcome::NotConnected { .. } => Self::HostFault,
            JobOutcome::StaleConnection => Self::StaleConnection,
            JobOutcome::LoginTimedOut => Self::LoginHung,
            JobOutcome::NoSupervisor => Self::NoPeermon,
            JobOutcome::Ended(end) => match end {
                JobEnd::ResourcesTaken(_) => Self::Temporary,
                JobEnd::NotReserved(_) => Self::NotHeld,
                JobEnd::KilledAtLogout => Self::NoPeermon,
                JobEnd::SetupFailed(_) => Self::HostFault,
                JobEnd::NoDirectory(_)
                | JobEnd::NotFound
                | JobEnd::NotExecutable(_)
                | JobEnd::NoInterpreter(_)
                | JobEnd::NoLog { .. } => Self::Rejected,
                JobEnd::FailingHost { retry_in, .. } => Self::FailingHost(*retry_in),
                JobEnd::Exited(_) | JobEnd::Signalled(_) | JobEnd::TimeLimit | JobEnd::Declined(_) => return None,
            },
            JobOutcome::Detached
            | JobOutcome::Cancelled(_)
            | JobOutcome::StreamFailed(_)
            | JobOutcome::Disconnected
            | JobOutcome::TimedOut
            | JobOutcome::HostDown
            | JobOutcome::Rebooted => return None,
        })
    }
}

/// What is trying to start the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartMode {
    /// A command that the user is waiting for.
    Foreground,
    /// The check of `run --detach`.
    Submission,
    /// A launch process of the queue, with no user present.
    Queued,
    Workers,
}

/// What to do about a host on which the job did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextStep {
    /// Try again at once, with a new login.
    Retry,
    /// Try other hosts, and this one again in a few seconds.
    Wait,
    /// For this long, use the host only if there is no other.
    Avoid(Duration),
    /// Leave the host alone for this long. The job itself may be at fault, so go on only if another host can start it.
    CheckOtherHosts(Duration),
    /// Try other hosts, and never this one again.
    Exclude,
    /// Too many logins have failed.
    Fail,
}

/// The failures of one command.
pub(crate) struct StartPolicy {
    mode: StartMode,
    hosts: BTreeMap<NodeId, HostFailures>,
    failed_logins: BTreeSet<NodeId>,
}

#[derive(Default)]
struct HostFailures {
    disconnects: u32,
    hold_failures: u32,
    /// Failures that a few seconds of waiting will not repair.
    faults: u32,
}

impl StartPolicy {
    pub fn new(mode: StartMode) -> Self {
        Self { mode, hosts: BTreeMap::new(), failed_logins: BTreeSet::new() }
    }

    /// Records a failure. `may_wait` says whether the job's wait limit allows a later attempt.
    pub fn next_step(&mut self, host: NodeId, failure: StartFailure, may_wait: bool) -> NextStep {
        let counts = self.hosts.entry(host).or_default();
        let is_within = |count: &mut u32, limit| {
            *count += 1;
            *count <= limit
        };
        let failure = match failure {
            StartFailure::Disconnected if is_within(&mut counts.disconnects, UNEXPLAINED_DISCONNECTS_MAX) => {
                StartFailure::Temporary
            }
            StartFailure::DisconnectedBehindProxy if is_within(&mut counts.disconnects, PROXY_DISCONNECTS_MAX) => {
                StartFailure::Temporary
            }
            StartFailure::NotHeld if is_within(&mut counts.hold_failures, HOLD_FAILURES_MAX) => StartFailure::Temporary,
            failure => failure,
        };
        match (failure, self.mode) {
            (StartFailure::StaleConnection, _) => NextStep::Retry,
            (StartFailure::FailingHost(delay), _) => NextStep::Avoid(delay.min(FAILING_HOST_RECHECK_INTERVAL)),
            (StartFailure::Temporary, _) | (StartFailure::LoginHung, StartMode::Submission) if may_wait => {
                NextStep::Wait
            }
            (
                StartFailure::Temporary
                | StartFailure::Disconnected
                | StartFailure::DisconnectedBehindProxy
                | StartFailure::Refused,
                _,
            )
            | (StartFailure::LoginHung, StartMode::Foreground) => {
                self.failed_logins.insert(host);
                if self.has_too_many_failed_logins() { NextStep::Fail } else { NextStep::Exclude }
            }
            (StartFailure::NoPeermon, StartMode::Foreground) => {
                counts.faults += 1;
                NextStep::Exclude
            }
            (
                StartFailure::LoginHung
                | StartFailure::NotHeld
                | StartFailure::NoPeermon
                | StartFailure::HostFault
                | StartFailure::Rejected,
                _,
            ) => {
                counts.faults += 1;
                NextStep::CheckOtherHosts(retry_delay(counts.faults))
            }
        }
    }

    /// Forgets the failures of a host on which the command has run.
    pub fn record_start(&mut self, host: NodeId) {
        self.hosts.remove(&host);
    }

    pub fn has_login_failed(&self, host: NodeId) -> bool {
        self.failed_logins.contains(&host)
    }

    pub fn has_too_many_failed_logins(&self) -> bool {
        let limit = if self.mode == StartMode::Submission { SUBMISSION_FAILED_LOGINS_MAX } else { FAILED_LOGINS_MAX };
        self.failed_logins.len() >= limit
    }

    /// Whether a check of `host` could show anything new.
    pub fn should_check(&self, host: NodeId) -> bool {
        !self.has_login_failed(host) && self.hosts.get(&host).is_none_or(|counts| counts.faults == 0)
    }

    /// How many hosts must fail a check for the same reason before concluding that none can start the job.
    pub fn checked_hosts_max(&self) -> usize {
        if self.mode == StartMode::Queued { usize::MAX } else { CHECKED_HOSTS_MAX }
    }
}

/// The delay after this many failures in a row.
pub(crate) fn retry_delay(failure_count: u32) -> Duration {
    RETRY_DELAY_MIN.saturating_mul(2_u32.saturating_pow(failure_count.saturating_sub(1))).min(RETRY_DELAY_MAX)
}
