//! Decides what follows if a job fails to start on a host: try again, try other hosts, or give up. `run`, `workers`,
//! `smarterSSH` and the queue of detached jobs all use it.
//!
//! A host on which the job could not start is *excluded*: it is not asked for a while, or ever again.
//!
//! A host may also *decline* the job because the user's recent jobs failed there. That host is *avoided*: it is used
//! only if there are too few others. Its *blame* for those failures is either suspected or confirmed.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use super::backoff::Backoff;
use super::streak::Blame;
use crate::model::{NodeId, Timestamp};

/// Logins that may fail before a command gives up. A wrong password must not be tried on every host.
pub const FAILED_LOGINS_MAX: usize = 3;

/// The same limit while `run --detach` submits a job. The first refusal may be one host's fault, so a second host is
/// tried. Further logins could get the caller banned.
const SUBMISSION_FAILED_LOGINS_MAX: usize = 2;

/// How often a host may close the connection without a reason before that counts as a refusal.
const UNEXPLAINED_DISCONNECTS_MAX: u32 = 2;

/// That limit behind a proxy, where no probe can tell that sshd is busy. The attempts span 23 s, which outlasts a short
/// penalty by sshd.
const PROXY_DISCONNECTS_MAX: u32 = 5;

/// How often a host that gossip reports as up may fail to hold the reservation that it has granted. Each attempt
/// outlasts a daemon restart.
const HOLD_FAILURES_MAX: u32 = 5;

/// An unreachable host still counts as an alternative to an avoided one, until it has been unreachable for this long.
const BRIEF_OUTAGE_MAX: Duration = Duration::from_secs(60);

/// The failures of a host's workers are forgotten this long after its pause, so that it regains its rank.
const WORKER_FAILURE_EXPIRY: Duration = Duration::from_mins(5);

/// The end of an exclusion that does not end.
const NEVER: Timestamp = Timestamp::from_micros(i64::MAX);

/// A host that declines jobs is asked again after at most this long, because a success there may have cleared it.
pub(super) const FAILING_HOST_RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Why a job is known not to have started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartFailure {
    /// The network failed, or another job got the resources first.
    Temporary,
    /// An earlier job's connection no longer works.
    StaleConnection,
    /// sshd closed the connection without a reason: either it is busy, or the account may not log in.
    Disconnected,
    DisconnectedBehindProxy,
    /// ssh could not look up the caller. An outage looks like a mistake, so only unattended work tries again.
    UnknownUser,
    /// The same for the name of the host.
    UnknownHost,
    /// The login was refused. Repeating it there could get the caller's host banned.
    Refused,
    /// ssh does not know the host's key, and could not ask the user. It sent no credentials, so this counts towards no limit.
    UnknownHostKey,
    LoginHung,
    /// The host's daemon did not hold the grant.
    NotHeld,
    /// The host has no suitable peermon, or would not let it outlive the login.
    NoPeermon,
    /// Something that is not the job's fault is wrong on the host, such as a full disk.
    HostFault,
    /// The job's program, interpreter, directory or log is missing or unusable on the host.
    Rejected,
    /// The host has another version of the job's script or interpreter. That says nothing about other hosts or jobs.
    OtherProgram,
    /// Nothing vouches for the host's name, so it must not get the job's environment. That may be an outage of DNS.
    Untrusted,
    /// The user's recent jobs have failed on the host, which declines more for this long.
    FailingHost(Duration, Blame),
}

impl StartFailure {
    /// Whether the job's own files are unusable on the host.
    pub fn is_rejection(self) -> bool {
        matches!(self, Self::Rejected | Self::OtherProgram)
    }

    /// Whether the login will keep failing until the user does something.
    pub fn needs_user(self) -> bool {
        matches!(self, Self::Refused | Self::UnknownHostKey)
    }
}

/// What is trying to start the job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartMode {
    /// A command that the user is waiting for.
    #[default]
    Foreground,
    /// The check of `run --detach`.
    Submission,
    /// A launch process of the queue, with no user present.
    Queued,
    Workers,
}

/// What to do about a host on which the job did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// Try again at once, with a new login.
    Retry,
    /// Try other hosts, and this one again in a few seconds.
    Wait,
    /// For this long, use the host only if there is no other with less blame.
    Avoid(Duration, Blame),
    /// Leave the host alone for this long. The job itself may be at fault, so go on only if another host can start it.
    CheckOtherHosts(Duration),
    /// Try other hosts, and never this one again.
    Exclude,
    /// Too many logins have failed.
    Fail,
}

/// The failures of one command.
#[derive(Clone, Debug, Default)]
pub struct StartPolicy {
    mode: StartMode,
    hosts: BTreeMap<NodeId, HostFailures>,
    /// Whether the command has run on any host.
    has_started: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct HostFailures {
    has_login_failed: bool,
    is_key_unknown: bool,
    has_failed_previous_attempt: bool,
    disconnects: u32,
    hold_failures: u32,
    /// Failures that a few seconds of waiting will not repair.
    faults: u32,
    worker_failures: u32,
    /// Failures that a few seconds of waiting may repair, and the time of the first.
    outages: u32,
    unreachable_since: Option<Timestamp>,
    excluded_until: Option<Timestamp>,
    has_been_reprobed: bool,
    avoided_until: Option<(Timestamp, Blame)>,
    /// Whether there is *evidence* against the host: similar jobs did better elsewhere while it was suspected.
    has_evidence: bool,
}

impl StartPolicy {
    pub fn new(mode: StartMode) -> Self {
        Self { mode, ..Self::default() }
    }

    pub fn mode(&self) -> StartMode {
        self.mode
    }

    /// Records a failure and decides what to do. `may_wait` says whether the job's wait limit allows a later attempt.
    pub fn next_step(&mut self, host: NodeId, failure: StartFailure, may_wait: bool) -> NextStep {
        let counts = self.hosts.entry(host).or_default();
        let is_within = |count: &mut u32, limit| {
            *count += 1;
            *count <= limit
        };

        // First, treat some failures as temporary: a host's first few disconnections or failures to hold its grant, and
        // failed lookups if the job is queued or has already run somewhere.
        let failure = match failure {
            StartFailure::Disconnected if is_within(&mut counts.disconnects, UNEXPLAINED_DISCONNECTS_MAX) => {
                StartFailure::Temporary
            }
            StartFailure::DisconnectedBehindProxy if is_within(&mut counts.disconnects, PROXY_DISCONNECTS_MAX) => {
                StartFailure::Temporary
            }
            StartFailure::NotHeld if is_within(&mut counts.hold_failures, HOLD_FAILURES_MAX) => StartFailure::Temporary,
            StartFailure::UnknownUser | StartFailure::UnknownHost
                if self.mode == StartMode::Queued || self.has_started =>
            {
                StartFailure::Temporary
            }
            failure => failure,
        };

        match (failure, self.mode) {
            (StartFailure::StaleConnection, _) => NextStep::Retry,
            (StartFailure::FailingHost(delay, blame), _) => {
                NextStep::Avoid(delay.min(FAILING_HOST_RECHECK_INTERVAL), blame)
            }
            (StartFailure::Temporary, _) | (StartFailure::LoginHung, StartMode::Submission) if may_wait => {
                NextStep::Wait
            }
            (
                StartFailure::Temporary
                | StartFailure::Disconnected
                | StartFailure::DisconnectedBehindProxy
                | StartFailure::UnknownUser
                | StartFailure::UnknownHost
                | StartFailure::UnknownHostKey
                | StartFailure::Refused,
                _,
            )
            | (StartFailure::LoginHung, StartMode::Foreground) => {
                // These count as failed logins, including a temporary failure if the job may not wait.
                counts.has_login_failed = true;
                counts.is_key_unknown = failure == StartFailure::UnknownHostKey;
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
                | StartFailure::Rejected
                | StartFailure::OtherProgram
                | StartFailure::Untrusted,
                _,
            ) => {
                counts.faults += 1;
                NextStep::CheckOtherHosts(Backoff::START.pause(counts.faults))
            }
        }
    }

    /// Keeps the command away from `host` as `step` says.
    pub fn take_step(&mut self, now: Timestamp, host: NodeId, step: NextStep) {
        let failures = self.hosts.entry(host).or_default();
        match step {
            NextStep::Retry => {}
            NextStep::Wait => {
                failures.outages = failures.outages.saturating_add(1);
                // Keep the start of the outage, which `exclude_until` clears.
                let since = failures.unreachable_since.unwrap_or(now);
                failures.exclude_until(now.after(Backoff::UNREACHABLE.pause(failures.outages)));
                failures.unreachable_since = Some(since);
            }
            NextStep::Avoid(pause, blame) => {
                let current = failures.avoided_until.filter(|(until, _)| now < *until);
                let (until, earlier_blame) = current.unwrap_or((now, blame));
                failures.avoided_until = Some((until.max(now.after(pause)), blame.max(earlier_blame)));
            }
            NextStep::CheckOtherHosts(pause) => failures.exclude_until(now.after(pause)),
            NextStep::Exclude | NextStep::Fail => failures.exclude_until(NEVER),
        }
    }

    pub(super) fn record_evidence(&mut self, host: NodeId) {
        self.hosts.entry(host).or_default().has_evidence = true;
    }

    pub(super) fn is_suspected(&self, now: Timestamp, host: NodeId) -> bool {
        self.blame(now, host) == Some(Blame::Suspected)
    }

    /// Forgets the failures to start on a host on which the command has run.
    pub fn record_start(&mut self, host: NodeId) {
        self.has_started = true;
        let failures = self.hosts.entry(host).or_default();
        *failures = HostFailures { disconnects: 0, hold_failures: 0, faults: 0, ..*failures };
    }

    /// Forgets all failures of a host on which a worker has run for long.
    pub fn record_stable_worker(&mut self, host: NodeId) {
        self.hosts.remove(&host);
    }

    /// Excludes `host` for at least `min_pause`.
    pub fn record_worker_failure(&mut self, now: Timestamp, host: NodeId, min_pause: Duration) {
        let count = self.worker_failure_count(now, host).saturating_add(1);
        let failures = self.hosts.entry(host).or_default();
        failures.worker_failures = count;
        failures.exclude_until(now.after(Backoff::WORKER.pause(count).max(min_pause)));
    }

    /// Zero once the host's latest exclusion has been over for `WORKER_FAILURE_EXPIRY`.
    pub fn worker_failure_count(&self, now: Timestamp, host: NodeId) -> u32 {
        if self.is_excluded(now.before(WORKER_FAILURE_EXPIRY), host) { self.failures(host).worker_failures } else { 0 }
    }

    pub fn has_login_failed(&self, host: NodeId) -> bool {
        self.failures(host).has_login_failed
    }

    pub fn has_too_many_failed_logins(&self) -> bool {
        let limit = if self.mode == StartMode::Submission { SUBMISSION_FAILED_LOGINS_MAX } else { FAILED_LOGINS_MAX };
        self.hosts.values().filter(|host| host.has_login_failed && !host.is_key_unknown).count() >= limit
    }

    /// Whether to ask `host` if it could start the job. A failed login or a fault there has already answered that.
    pub fn should_check(&self, host: NodeId) -> bool {
        !self.has_login_failed(host) && self.hosts.get(&host).is_none_or(|counts| counts.faults == 0)
    }

    /// A detached job logs in even to this machine if it would otherwise end with the submitting session. Returns
    /// whether the job should start without ssh instead, after that login ended in `failure`.
    pub fn gives_up_local_login(&self, failure: StartFailure, can_prompt: bool) -> bool {
        match failure {
            // The login can still succeed if the user is submitting the job and can answer a prompt.
            StartFailure::Refused | StartFailure::UnknownHostKey => !(self.mode == StartMode::Submission && can_prompt),
            // sshd may only be busy.
            StartFailure::Disconnected => false,
            _ => true,
        }
    }

    /// Notes that the job's previous attempt failed or was lost on `host`, which is therefore asked last.
    pub fn record_previous_attempt(&mut self, host: NodeId) {
        self.hosts.entry(host).or_default().has_failed_previous_attempt = true;
    }

    pub fn has_failed_previous_attempt(&self, host: NodeId) -> bool {
        self.failures(host).has_failed_previous_attempt
    }

    /// Whether `host` has ever been excluded or avoided.
    pub fn has_met_trouble(&self, host: NodeId) -> bool {
        self.has_failed(host) || self.failures(host).avoided_until.is_some()
    }

    /// Whether `host` has ever been excluded.
    pub fn has_failed(&self, host: NodeId) -> bool {
        self.failures(host).excluded_until.is_some()
    }

    pub fn is_excluded(&self, now: Timestamp, host: NodeId) -> bool {
        Some(now) < self.failures(host).excluded_until
    }

    pub fn is_excluded_for_good(&self, host: NodeId) -> bool {
        self.failures(host).excluded_until == Some(NEVER)
    }

    /// Returns true once after a temporary exclusion of `host` has ended, so that the caller probes its sshd again.
    pub fn mark_reprobed_if_due(&mut self, now: Timestamp, host: NodeId) -> bool {
        let Some(failures) = self.hosts.get_mut(&host) else { return false };
        let is_due = !failures.has_been_reprobed && failures.excluded_until.is_some_and(|until| until <= now);
        failures.has_been_reprobed |= is_due;
        is_due
    }

    /// Removes the hosts that are excluded at present. If that leaves fewer than `count`, fails with the host to report:
    /// one that is excluded temporarily if waiting can help.
    pub fn remove_excluded_hosts<T>(
        &self,
        now: Timestamp,
        hosts: &mut Vec<T>,
        id: impl Fn(&T) -> NodeId,
        count: usize,
    ) -> Result<(), NodeId> {
        let excluded = hosts.iter().map(&id).filter(|host| self.is_excluded(now, *host));
        let (permanent, temporary): (Vec<_>, Vec<_>) = excluded.partition(|host| self.is_excluded_for_good(*host));
        hosts.retain(|host| !self.is_excluded(now, id(host)));
        if hosts.len() >= count {
            return Ok(());
        }

        let culprits = if hosts.len() + temporary.len() >= count { temporary } else { permanent };
        culprits.first().map_or(Ok(()), |host| Err(*host))
    }

    /// Those of `hosts` that a job on `count` hosts should avoid, because enough others have less blame. Busy hosts
    /// count too.
    ///
    /// From best to worst, a host has no blame, is suspected, is suspected with evidence, or is confirmed. Of a
    /// blameless, a suspected and a confirmed host, a job on two hosts avoids only the last.
    pub fn hosts_to_avoid(&self, now: Timestamp, hosts: &[NodeId], count: usize) -> Vec<NodeId> {
        let rank = |host| (self.blame(now, host), self.is_suspected(now, host) && self.failures(host).has_evidence);
        let usable_hosts = hosts.iter().filter(|host| self.is_worth_waiting_for(now, **host));
        let mut ranks: Vec<_> = usable_hosts.map(|host| rank(*host)).collect();
        ranks.sort_unstable();

        // The job must tolerate the worst of its `count` best hosts, and avoids only those that are worse still.
        let Some(tolerated) = ranks.get(count.saturating_sub(1)) else { return Vec::new() };
        hosts.iter().copied().filter(|host| rank(*host) > *tolerated).collect()
    }

    /// Whether `host` may decline a job that needs `count` of `hosts`.
    ///
    /// A blameless host may decline if enough others remain. A blamed host normally may not, because the job chose it
    /// for lack of better ones. The exception is a host that the job avoids and has evidence against.
    pub fn may_decline(&self, now: Timestamp, host: NodeId, hosts: &[NodeId], count: usize) -> bool {
        if self.failures(host).has_evidence && self.hosts_to_avoid(now, hosts, count).contains(&host) {
            return true;
        }

        let others = hosts.iter().filter(|other| **other != host && self.is_worth_waiting_for(now, **other));
        self.blame(now, host).is_none() && others.count() >= count
    }

    /// Those of `hosts` that the job does not ask at present, each with the time until it does, if ever.
    pub fn skipped_hosts(&self, now: Timestamp, hosts: &[NodeId], count: usize) -> Vec<(NodeId, Option<Duration>)> {
        let avoided = self.hosts_to_avoid(now, hosts, count);
        let with_pause = |host: &NodeId| {
            let failures = self.failures(*host);
            let until = failures.excluded_until.max(failures.avoided_until.map(|(until, _)| until));
            (*host, until.filter(|until| *until != NEVER).map(|until| until.since(now)))
        };
        hosts.iter().filter(|host| self.is_excluded(now, **host) || avoided.contains(host)).map(with_pause).collect()
    }

    fn blame(&self, now: Timestamp, host: NodeId) -> Option<Blame> {
        let (until, blame) = self.failures(host).avoided_until?;
        (now < until).then_some(blame)
    }

    fn is_worth_waiting_for(&self, now: Timestamp, host: NodeId) -> bool {
        !self.is_excluded(now, host)
            || self.failures(host).unreachable_since.is_some_and(|since| now.since(since) < BRIEF_OUTAGE_MAX)
    }

    fn failures(&self, host: NodeId) -> HostFailures {
        self.hosts.get(&host).copied().unwrap_or_default()
    }
}

impl HostFailures {
    fn exclude_until(&mut self, until: Timestamp) {
        self.excluded_until = Some(until);
        self.unreachable_since = None;
        self.has_been_reprobed = false;
    }
}
