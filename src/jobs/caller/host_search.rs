//! Keeps one bad host from failing a job. `peermon run` and the queue of detached jobs call this module to get hosts to
//! log in to, and again if the job did not start there.
//!
//! After a failure, the search normally moves on to other hosts. If the job itself may be at fault, another host must
//! first pass a *check*, which is a login that starts nothing. For example, if lab1 lacks the program, the search goes
//! on only if another host confirms that it could start the job.
//!
//! A *sweep job* is one that may wait, and is detached or has no terminal as input. A host declines such jobs after
//! several have failed there. See `docs/internals/dispatch.md`.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::foreground::LaunchObserver;
use super::liveness::{HostMonitor, Liveness};
use super::plan::JobPlan;
use super::remote::{JobNotice, JobOutcome};
use super::status::{JobStatus, io_error_mapper};
use super::streams::Streams;
use super::transport::can_prompt_user;
use super::trust::DistrustCause;
use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::config::export::Export;
use crate::jobs::frames::JobEnd;
use crate::jobs::records::{JobProgress, JobRecord, JobStore};
use crate::jobs::sweep::{AvoidedHosts, Placements, Stage, wall_clock};
use crate::launch::launcher::{Launcher, LoginAccount};
use crate::launch::local::Access;
use crate::launch::reserve::ReservationRequester;
use crate::launch::reserve::attempts::{Attempts, Connection};
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::launch::ssh::login_error::is_unknown_host_key;
use crate::launch::ssh::refusals;
use crate::model::job::JobState;
use crate::model::{HostView, NodeId};
use crate::os::clock;
use crate::os::process::privileges;
use crate::scheduler::dispatch::checks::{self, CheckRound};
use crate::scheduler::dispatch::offer::{Offer, Rerun};
use crate::scheduler::dispatch::start_policy::{NextStep, StartFailure, StartMode};
use crate::scheduler::dispatch::streak::Blame;

/// The pause before a queued job repeats an `ssh -G` that has failed.
const CONFIG_RETRY_PAUSE: Duration = Duration::from_secs(1);

const UNKNOWN_ACCOUNT_MESSAGE: &str = "ssh cannot look up your account";

/// Why a job is not tried again.
pub(crate) enum GiveUp {
    /// Only the user may repeat these logins.
    LoginFailed(JobStatus),
    /// No host can start the job at present.
    NoHost(JobStatus),
    /// The same, for a cause that tells nothing about similar jobs.
    NoHostForThisJob(JobStatus),
    /// peermon itself has failed, or the wait limit is reached.
    Error(Failure),
}

impl From<Failure> for GiveUp {
    fn from(failure: Failure) -> Self {
        Self::Error(failure)
    }
}

impl From<GiveUp> for JobStatus {
    fn from(reason: GiveUp) -> Self {
        match reason {
            GiveUp::LoginFailed(status) | GiveUp::NoHost(status) | GiveUp::NoHostForThisJob(status) => status,
            GiveUp::Error(failure) => failure.into(),
        }
    }
}

/// A host on which the job did not start, or would not.
pub(crate) struct FailedHost {
    pub host: HostView,
    pub kind: StartFailure,
    pub step: NextStep,
    pub status: JobStatus,
    /// Whether the cause is the job's own log file, script or interpreter, which tells nothing about similar jobs.
    pub concerns_only_this_job: bool,
}

/// A host that the job could use, but does not ask at present.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SkippedHost {
    pub name: String,
    pub cause: String,
    /// The Unix time at which it is asked again, if ever.
    pub until: Option<u64>,
}

/// The answers of [`HostSearch::check_hosts`].
#[derive(Default)]
pub(crate) struct CheckResult {
    pub accepting_host: Option<HostView>,
    pub failed_hosts: Vec<FailedHost>,
}

pub(crate) struct HostSearch<'a> {
    pub plan: &'a JobPlan,
    pub launcher: Launcher<'a>,
    pub requester: ReservationRequester,
    /// When a detached job is launched, supplies its record and shares refused logins with other launches. Otherwise it
    /// does nothing.
    pub observer: &'a dyn LaunchObserver,
    /// Ranks, reserves and probes hosts. Its `policy` decides what follows each failure of this job.
    attempts: Attempts,
    /// The hosts that the user's sweep jobs avoid, which they share through files.
    avoided_hosts: AvoidedHosts,
    /// Until when the user's jobs were avoiding this attempt's first host, as read before the login. A later time after
    /// the login shows that the host has declined another job meanwhile.
    avoided_until_at_login: Option<u64>,
    /// The log of where similar jobs were sent and how they fared, which shows whether a failing host is at fault.
    placements: Placements,
    /// The exit code for each host that is excluded for good.
    exit_codes: BTreeMap<NodeId, i32>,
    /// Set to this machine after too many failed logins. The job may then run only here, where it needs no ssh.
    only_host: Option<NodeId>,
}

impl<'a> HostSearch<'a> {
    pub fn new(
        plan: &'a JobPlan,
        launcher: Launcher<'a>,
        mut requester: ReservationRequester,
        mode: StartMode,
        observer: &'a dyn LaunchObserver,
    ) -> Self {
        let mut attempts = Attempts::new(mode);
        let avoided_hosts = AvoidedHosts::open(&launcher.query().settings.environment);
        for (host, step, cause) in avoided_hosts.current() {
            if plan.is_sweep_job {
                attempts.take_step(host, step, Failure::new(Exit::Failed, cause, ""));
            } else {
                // This job may use hosts that the user's sweep jobs avoid, so it must not queue behind them.
                requester.use_separate_queue();
            }
        }

        let placements =
            Placements::of_similar_jobs(plan, observer.job_record(), &launcher.query().settings.environment);
        let exit_codes = BTreeMap::new();
        Self {
            plan,
            launcher,
            requester,
            observer,
            attempts,
            avoided_hosts,
            avoided_until_at_login: None,
            placements,
            exit_codes,
            only_host: None,
        }
    }

    /// Waits for the hosts of the next attempt.
    ///
    /// It chooses again if another job's login was refused meanwhile. A queued job that may wait also chooses again
    /// while the user directory (such as LDAP) is down. Each new round releases the reservations, but keeps the job's
    /// place in every queue (`|_| false`).
    pub fn connect(&mut self) -> Result<Vec<Connection>, GiveUp> {
        self.adopt_refused_logins()?;
        self.avoid_previous_hosts();
        let is_detached = self.observer.job_record().is_some();
        let mut waits_for_directory = false;
        loop {
            self.report_skipped_hosts();
            let result = self.attempts.connect(&self.launcher, &mut self.requester, |ranking| {
                // Choose no host while the user directory is still down. Every login would fail, so all queued jobs
                // would end up on this machine, which needs no ssh.
                if waits_for_directory && is_account_missing() {
                    return Err(Failure::new(Exit::NoEligibleHost, UNKNOWN_ACCOUNT_MESSAGE, ""));
                }
                // Cache the hosts' name lookups. `Auto` sends the whole environment only to trusted hosts, and that
                // trust can depend on a lookup.
                if is_detached && self.plan.export == Export::Auto {
                    self.launcher.refresh_names(ranking);
                }
                Ok(())
            });
            let mut connections = result.map_err(|failure| self.explain(failure))?;
            for connection in &mut connections {
                if self.skip_refused_local_login(connection.host.id) {
                    connection.ssh = None;
                }
                self.describe_sweep_job(connection);
                tracing::debug!("trying {}", connection.host.name);
            }

            // A broken ssh configuration can look like an outage of the directory. After one round of waiting, keep
            // waiting only if the account is really missing.
            let is_outage_possible = !waits_for_directory || is_account_missing();
            waits_for_directory = is_outage_possible
                && connections.iter_mut().any(|connection| self.has_met_directory_outage(connection));
            if waits_for_directory {
                self.requester.release(self.launcher.query(), |_| false);
                self.observer.record_event("tried to log in", UNKNOWN_ACCOUNT_MESSAGE);
                thread::sleep(CONFIG_RETRY_PAUSE);
                continue;
            }

            // This may wait for the result of another launch's login.
            self.observer.begin_logins(&connections);
            if !self.adopt_refused_logins()? {
                // `detachment` is also unset for a detached job on several hosts.
                if self.plan.spec.detachment.is_none() {
                    self.placements.add(connections[0].host.id, Stage::Sent);
                }
                self.avoided_until_at_login =
                    self.avoided_hosts.get(connections[0].host.id).map(|avoidance| avoidance.until);
                return Ok(connections);
            }
            self.observer.end_logins();
            self.requester.release(self.launcher.query(), |_| false);
        }
    }

    /// Whether a queued job should wait for the user directory, because `ssh -G` (which prints ssh's configuration) has
    /// failed. An outage is assumed if the account is missing, or if a second `ssh -G` works. Without waiting, the
    /// login would fail too.
    fn has_met_directory_outage(&self, connection: &mut Connection) -> bool {
        let Some(ssh) = &mut connection.ssh else { return false };
        let may_wait = self.mode() == StartMode::Queued && self.requester.may_wait() && self.was_account_known();
        if !may_wait || ssh.account() != LoginAccount::UnknownToSsh {
            return false;
        }
        is_account_missing() || !ssh.command.effective_config().has_failed
    }

    /// Whether a job has ever found the user's account. If so, ssh's failure to find it is probably an outage.
    pub fn was_account_known(&self) -> bool {
        self.launcher.login().known_account().is_some()
    }

    /// Notes that the job has succeeded on `host`, or has detached there.
    pub fn record_success(&self, host: NodeId) {
        if self.plan.spec.detachment.is_some() {
            self.placements.add(host, Stage::Detached);
            self.avoided_hosts.mark_used(host, self.avoided_until_at_login);
        } else {
            self.placements.add(host, Stage::Succeeded);
            self.avoided_hosts.remove(host);
        }
        self.record_login(host, false);
    }

    /// Fills in what the host needs to decide whether it declines the job.
    fn describe_sweep_job(&mut self, Connection { host, sweep, .. }: &mut Connection) {
        if !self.plan.is_sweep_job {
            return;
        }

        let offer = Offer {
            host: host.id,
            possible_hosts: &self.attempts.possible_hosts(),
            host_count: self.requester.host_count(),
            rerun: self.rerun(),
            avoidance: self.avoided_hosts.get(host.id),
            wall_time: wall_clock(),
        };
        let has_evidence = |since| self.placements.do_better_elsewhere(host.id, since, self.launcher.query());
        *sweep = offer.describe(clock::now(), &mut self.attempts.policy, has_evidence);
    }

    /// Whether this search serves a foreground job, the check when a detached job is submitted, or a queued job.
    fn mode(&self) -> StartMode {
        self.attempts.policy.mode()
    }

    fn rerun(&self) -> Option<Rerun> {
        let record = self.observer.job_record().filter(|record| record.rerun_of().is_some())?;
        let attempt = record.attempt().map_or(1, |attempt| attempt.number);
        Some(Rerun { age: wall_clock().since(self.placements.submitted_at), attempt })
    }

    /// Keeps a rerun away from the hosts of its previous attempt. If those cannot be found, it is placed like any other job.
    fn avoid_previous_hosts(&mut self) {
        let Some(rerun) = self.rerun() else { return };
        let Some(previous) = self.observer.job_record().and_then(JobRecord::rerun_of) else { return };
        let Ok(store) = JobStore::open(&self.launcher.query().settings.environment) else { return };
        // The previous attempt counts only if it started, and then failed or was lost.
        let Ok(JobProgress::Ended(Some(start), end)) = store.progress(previous) else { return };
        if !matches!(end.state, JobState::Failed | JobState::Lost) {
            return;
        }

        let Ok(reply) = self.launcher.query().fetch_host_table() else { return };
        for host in reply.table.hosts.iter().filter(|host| start.hosts.contains(&host.name)) {
            if self.attempts.policy.has_failed_previous_attempt(host.id) {
                continue;
            }
            self.attempts.policy.record_previous_attempt(host.id);

            // With several hosts, any of them may have caused the failure.
            if end.state == JobState::Failed && self.plan.is_sweep_job && start.hosts.len() == 1 {
                let message = format!("its previous attempt failed on {}", host.name);
                self.attempts.take_step(host.id, rerun.step(), Failure::new(Exit::Failed, message, ""));
            }
        }
    }

    fn report_skipped_hosts(&self) {
        if self.mode() != StartMode::Queued || self.attempts.failures().is_empty() {
            return;
        }
        let Ok(reply) = self.launcher.query().fetch_host_table() else { return };
        let hosts = self.possible_hosts(&reply.table).into_iter().filter(|host| host.is_available());
        let names: BTreeMap<NodeId, String> = hosts.map(|host| (host.id, host.name.to_string())).collect();
        let ids: Vec<NodeId> = names.keys().copied().collect();

        let describe = |(id, pause): (NodeId, Option<Duration>)| SkippedHost {
            name: names[&id].clone(),
            cause: self.attempts.failures()[&id].message.clone(),
            until: pause.map(|pause| clock::wall_seconds() + pause.as_secs() + 1),
        };
        let skipped = self.attempts.policy.skipped_hosts(clock::now(), &ids, self.requester.host_count());
        self.observer.record_skipped_hosts(&skipped.into_iter().map(describe).collect::<Vec<_>>());
    }

    /// Prepares the next attempt after one that started nothing. `outcomes` are those of the hosts that failed.
    pub fn recover(&mut self, mut outcomes: Vec<(HostView, JobOutcome)>) -> Result<(), GiveUp> {
        outcomes.retain(|(host, outcome)| !self.recover_from_local_login(host.id, outcome));
        let failed_hosts: Vec<FailedHost> =
            outcomes.into_iter().filter_map(|(host, outcome)| self.record_failure(host, outcome)).collect();
        self.observer.end_logins();

        // A place in the queue of a host that the job will not use would hold up other users.
        let unused_hosts =
            failed_hosts.iter().filter(|failed| !matches!(failed.step, NextStep::Retry | NextStep::Wait));
        let unused_hosts: Vec<NodeId> = unused_hosts.map(|failed| failed.host.id).collect();
        self.requester.release(self.launcher.query(), |host| unused_hosts.contains(&host));

        if let Some(failed) = failed_hosts.iter().find(|failed| matches!(failed.step, NextStep::CheckOtherHosts(_))) {
            self.require_other_host(failed)?;
        }
        failed_hosts.into_iter().try_for_each(|failed| self.take_step(failed))
    }

    /// Fails unless another host could start the job, now or when it has room.
    fn require_other_host(&mut self, failed: &FailedHost) -> Result<(), GiveUp> {
        let reason = if failed.concerns_only_this_job { GiveUp::NoHostForThisJob } else { GiveUp::NoHost };
        let give_up = || reason(failed.status.clone());
        let table = self.launcher.query().fetch_host_table().map_err(|_| give_up())?.table;
        // Check the worst-ranked hosts first: a host that cannot start jobs is idle, so busy ones are more likely to
        // work.
        let hosts: Vec<&HostView> = self.possible_hosts(&table).into_iter().rev().collect();
        let remaining_count = hosts.iter().filter(|host| self.should_check(host)).count();
        if self.mode() == StartMode::Foreground && remaining_count < self.requester.host_count() {
            return Err(give_up());
        }

        // A host that has passed an earlier check needs no new one. The next attempt asks the accepting host first.
        let has_accepted = |host: &&HostView| self.attempts.preferred_host == Some(host.id) && self.should_check(host);
        let CheckResult { accepting_host, failed_hosts } = match hosts.iter().copied().find(has_accepted) {
            Some(host) => CheckResult { accepting_host: Some(host.clone()), failed_hosts: Vec::new() },
            None => self.check_hosts(hosts)?,
        };
        self.attempts.preferred_host = Some(accepting_host.ok_or_else(give_up)?.id);

        if let (StartMode::Queued, Some(failure)) = (self.mode(), &failed.status.failure)
            && !failed.concerns_only_this_job
        {
            self.avoided_hosts.add(&failed.host, &failure.message, Duration::ZERO, Blame::Suspected);
        }

        let mode = self.mode();
        // Unless the job is queued, skip the failures that it might not meet, because a check cannot prompt.
        let mut failed_hosts = failed_hosts.into_iter().filter(|failed| checks::applies_to_job(mode, failed.kind));
        failed_hosts.try_for_each(|failed| self.take_step(failed))
    }

    /// The hosts that could ever run the job: the eligible ones, best first, and then those that are busy, drained or down.
    pub fn possible_hosts<'t>(&self, table: &'t HostTable) -> Vec<&'t HostView> {
        self.launcher.identify_local_host(table);

        let query = self.launcher.query().clone().including_busy_gpus();
        let ranking = query.rank(table);
        let mut hosts = ranking.best(usize::MAX);
        hosts.extend(ranking.excluded.iter().map(|(host, _)| *host));
        hosts.retain(|host| self.requester.could_ever_use(&query, table, host));
        hosts
    }

    /// Asks the available hosts in order, without reserving anything, until one confirms that it could start the job.
    pub fn check_hosts(&mut self, mut hosts: Vec<&HostView>) -> Result<CheckResult, GiveUp> {
        self.adopt_refused_logins()?;
        hosts.retain(|host| self.should_check(host));
        let mut result = CheckResult::default();
        let mut round = CheckRound::default();
        for host in hosts {
            self.skip_refused_local_login(host.id);
            let mut outcome = self.check_host(host)?;
            if self.recover_from_local_login(host.id, &outcome) {
                outcome = self.check_host(host)?;
            }

            if matches!(outcome, JobOutcome::Ended(JobEnd::Exited(0))) {
                result.accepting_host = Some(host.clone());
                break;
            }
            let failed = self.record_failure(host.clone(), outcome);
            let cause = failed.as_ref().map(|failed| (failed.kind, failed.status.code));
            result.failed_hosts.extend(failed);
            if !round.continues_after(&self.attempts.policy, host.id, cause) {
                break;
            }
        }
        Ok(result)
    }

    fn should_check(&self, host: &HostView) -> bool {
        host.is_available()
            && self.attempts.policy.should_check(host.id)
            && self.only_host.is_none_or(|only| only == host.id)
    }

    /// Starts jobs on this machine without ssh if that login was refused recently. Returns whether it made this change.
    ///
    /// The login to this machine is *optional*: it only lets a detached job outlive the session that submits it.
    fn skip_refused_local_login(&self, host: NodeId) -> bool {
        let should_skip = self.launcher.local().access(host) == Some(Access::SshIfPossible)
            && (self.mode() == StartMode::Queued || !can_prompt_user())
            && refusals::refusing_hosts(&self.launcher.query().settings.environment).contains(&host);
        if should_skip {
            self.give_up_local_login();
        }
        should_skip
    }

    /// Gives up an optional login to this host if `outcome` shows that it cannot work. Returns whether it did.
    fn recover_from_local_login(&self, host: NodeId, outcome: &JobOutcome) -> bool {
        if self.launcher.local().access(host) != Some(Access::SshIfPossible) {
            return false;
        }
        if !matches!(outcome, JobOutcome::NotConnected { .. } | JobOutcome::LoginTimedOut) {
            return false;
        }

        // Keep the login if it may yet work: the user is submitting the job and can answer a prompt, sshd may only be
        // busy, or the lookup of a known account has failed.
        let failure = StartFailure::of(outcome);
        if failure.is_some_and(|failure| !self.attempts.policy.gives_up_local_login(failure, can_prompt_user())) {
            return false;
        }
        if failure == Some(StartFailure::UnknownUser) && self.was_account_known() {
            return false;
        }
        if failure.is_some_and(StartFailure::needs_user) {
            self.record_login(host, true);
        }
        self.give_up_local_login();
        true
    }

    fn give_up_local_login(&self) {
        self.launcher.local().give_up_ssh();
        self.plan.console.warn(
            "on this host, detached jobs will end with the desktop session or service that submits them, because ssh to \
             this host fails; to prevent that, run 'loginctl enable-linger'",
        );
    }

    /// After too many failed logins, leaves the job only this host. Returns false if it cannot run here.
    fn limit_to_local_host(&mut self) -> bool {
        let Some(id) = self.launcher.local().id_if_ssh_is_optional() else { return false };
        if self.only_host.is_some() {
            return true;
        }
        if self.mode() != StartMode::Queued || self.requester.host_count() > 1 {
            return false;
        }

        let Ok(reply) = self.launcher.query().fetch_host_table() else { return false };
        if !self.possible_hosts(&reply.table).iter().any(|host| host.id == id) {
            return false;
        }
        self.launcher.limit_to_host(id);
        self.only_host = Some(id);
        true
    }

    fn check_host(&self, host: &HostView) -> Result<JobOutcome, Failure> {
        tracing::debug!("checking whether {} could start the job", host.name);
        let is_unattended = self.mode() != StartMode::Foreground;
        let connection = self.launcher.connection_for_check(host, is_unattended).into();
        let check = self.plan.assign_check_to_host(connection, is_unattended);
        // A login is worth while only if `ssh -G` may have failed, because ssh then prints the reason.
        if let Some(distrust) = &check.refusal
            && distrust.cause != DistrustCause::UnknownAccount
        {
            return Ok(JobOutcome::Untrusted(distrust.clone()));
        }
        let job = check.start(Streams::discarded()).map_err(io_error_mapper("start the check"))?;

        let handle = job.handle();
        let monitor = HostMonitor::new(self.launcher.query().clone());
        let started_at = clock::now();
        Ok(job.wait(|notice| {
            if let (JobNotice::Warning(text), StartMode::Submission) = (&notice, self.mode()) {
                self.plan.warn_once(format_args!("{}: {text}", host.name));
            }
            if matches!(notice, JobNotice::HeartbeatOverdue)
                && monitor.host_liveness(host.id, started_at) != Liveness::Up
            {
                handle.abandon_login();
            }
        }))
    }

    /// Returns `None` if `outcome` is not a failure to start.
    fn record_failure(&mut self, host: HostView, outcome: JobOutcome) -> Option<FailedHost> {
        let kind = StartFailure::of(&outcome)?;
        let concerns_only_this_job =
            matches!(outcome, JobOutcome::Ended(JobEnd::NoLog { exists: true, .. } | JobEnd::OtherProgram(_)));
        let step = self.attempts.policy.next_step(host.id, kind, self.requester.may_wait());
        let status = JobStatus::from_outcome(outcome, &host.name, &self.plan.spec);
        if let Some(failure) = &status.failure {
            tracing::debug!("{} cannot start the job: {}", host.name, failure.message);
            self.observer.record_event(&format!("tried {}", host.name), &failure.message);
        }

        let was_refused =
            kind.needs_user() || matches!(kind, StartFailure::Disconnected | StartFailure::DisconnectedBehindProxy);
        if was_refused
            && step != NextStep::Wait
            && let Some(failure) = &status.failure
        {
            self.observer.record_refused_login(host.id, failure);
            self.record_login(host.id, true);
        }
        Some(FailedHost { host, kind, step, status, concerns_only_this_job })
    }

    /// Stores the result, unless the job uses another account or no login. `smarterSSH` ranks refusing hosts last.
    pub fn record_login(&self, host: NodeId, was_refused: bool) {
        if self.launcher.login().options.login.is_none() && !self.launcher.is_direct(host) {
            refusals::record_login(&self.launcher.query().settings.environment, host, was_refused);
        }
    }

    /// Applies the start policy's decision. `Wait` keeps the job off the host for a while, and `Exclude` for good.
    /// `Avoid` only makes it prefer other hosts. `Fail` means that too many logins have failed.
    fn take_step(&mut self, FailedHost { host, kind, step, status, .. }: FailedHost) -> Result<(), GiveUp> {
        let Some(failure) = status.failure.clone() else { return Err(GiveUp::NoHost(status)) };
        if let StartFailure::FailingHost(pause, blame) = kind {
            self.avoided_hosts.add(&host, &failure.message, pause, blame);
        }

        let is_login_optional = self.launcher.local().access(host.id) == Some(Access::SshIfPossible);
        match step {
            // If the optional login to this machine keeps disconnecting, use the machine without ssh.
            NextStep::Exclude | NextStep::Fail if is_login_optional && kind == StartFailure::Disconnected => {
                self.give_up_local_login()
            }
            NextStep::Retry => self.launcher.stop_reusing_idle_connections(),
            NextStep::Wait | NextStep::Avoid(..) => self.leave_host(host.id, step, failure),
            NextStep::CheckOtherHosts(_) if self.requester.may_wait() => self.leave_host(host.id, step, failure),
            NextStep::CheckOtherHosts(_) | NextStep::Exclude => self.exclude_host(host.id, failure, status.code),
            NextStep::Fail if self.limit_to_local_host() => self.exclude_host(host.id, failure, status.code),
            NextStep::Fail => return Err(GiveUp::LoginFailed(status)),
        }
        Ok(())
    }

    fn exclude_host(&mut self, host: NodeId, failure: Failure, code: i32) {
        self.exit_codes.insert(host, code);
        self.leave_host(host, NextStep::Exclude, failure);
    }

    /// Reports a host's first failure, and the one that excludes it for good.
    fn leave_host(&mut self, host: NodeId, step: NextStep, failure: Failure) {
        if is_unknown_host_key(&failure) {
            self.plan.warn_once(&failure.hint);
        } else if step == NextStep::Exclude || !self.attempts.failures().contains_key(&host) {
            let next = if step == NextStep::Wait { "trying again" } else { "looking for another host" };
            self.plan.console.warn(format_args!("{}; {next}", failure.message));
        }
        self.attempts.take_step(host, step, failure);
    }

    /// Excludes the hosts that have refused other launches. Returns whether any of them was new.
    fn adopt_refused_logins(&mut self) -> Result<bool, GiveUp> {
        let mut refusals = self.observer.refused_logins();
        refusals.retain(|(host, _)| !self.attempts.policy.has_login_failed(*host));
        if !refusals.is_empty()
            && let Ok(reply) = self.launcher.query().fetch_host_table()
        {
            self.launcher.identify_local_host(&reply.table);
            refusals.retain(|(id, _)| self.launcher.local().id_if_ssh_is_optional() != Some(*id));

            // Other jobs may have asked for a pool to which the user has no access.
            let is_irrelevant =
                |host: &HostView| !self.requester.could_ever_use(self.launcher.query(), &reply.table, host);
            refusals.retain(|(id, _)| !reply.table.hosts.iter().any(|host| host.id == *id && is_irrelevant(host)));
        }
        for (host, failure) in &refusals {
            let kind = if is_unknown_host_key(failure) { StartFailure::UnknownHostKey } else { StartFailure::Refused };
            if self.attempts.policy.next_step(*host, kind, true) == NextStep::Fail && !self.limit_to_local_host() {
                return Err(GiveUp::LoginFailed(JobStatus { code: EXIT_SSH_FAILED, failure: Some(failure.clone()) }));
            }
            self.exclude_host(*host, failure.clone(), EXIT_SSH_FAILED);
        }
        Ok(!refusals.is_empty())
    }

    /// If the search has failed because a host is excluded for good, reports that host's failure in place of `failure`.
    fn explain(&self, failure: Failure) -> GiveUp {
        let Some(host) = self.attempts.last_excluded_host() else { return GiveUp::Error(failure) };
        let status = JobStatus { code: self.exit_codes[&host], failure: self.attempts.failures().get(&host).cloned() };
        if self.attempts.policy.has_login_failed(host) { GiveUp::LoginFailed(status) } else { GiveUp::NoHost(status) }
    }
}

fn is_account_missing() -> bool {
    privileges::name_of_user(privileges::current_uid()).is_none()
}
