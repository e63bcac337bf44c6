//! Tests at submission whether a detached job could start later, with nobody present to answer ssh. If so,
//! `run --detach` queues the job. If a login needs the user, the command instead starts the job itself, or fails if the
//! job has retries.
//!
//! The check logs in to the job's possible hosts, without prompts, until one *passes*: it confirms that the job could
//! start. Recent passes and refusals are reused, so a loop of 100 submissions usually logs in once.

use std::env;
use std::path::Path;

use super::logins::{LoginHistory, LoginKey};
use super::queue::Queue;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::fold_with_domains;
use crate::client::HostTable;
use crate::jobs::caller::foreground::NoopLaunchObserver;
use crate::jobs::caller::host_search::{CheckResult, FailedHost, GiveUp, HostSearch};
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::caller::transport::can_prompt_user;
use crate::jobs::frames::{Detachment, JobEnd, JobSpec};
use crate::jobs::paths;
use crate::jobs::records::JobRecord;
use crate::launch::launcher::Launcher;
use crate::launch::local::Access;
use crate::launch::reserve::ReservationRequester;
use crate::launch::ssh::credentials::Credentials;
use crate::launch::ssh::login_error::is_unknown_host_key;
use crate::launch::ssh::unattended::{AGENT_VAR, SshAgentState};
use crate::model::{HostView, NodeId};
use crate::scheduler::dispatch::start_policy::{FAILED_LOGINS_MAX, NextStep, StartFailure, StartMode};

pub(super) enum PrecheckOutcome {
    Unattended,
    /// The named host has refused a login without a password or forwarded agent, or its key is unknown.
    NeedsInteractiveLogin(String),
    /// ssh cannot look up the host or the account, which may well be a mistake that the user should see.
    LookupFailed(Failure),
}

/// Fails if the job has a mistake that would keep it from starting. `plan` is of no use afterwards.
pub(super) fn check(
    record: &JobRecord,
    plan: &mut JobPlan,
    launcher: Launcher<'_>,
    requester: ReservationRequester,
    table: &HostTable,
    queue: &Queue,
) -> Result<PrecheckOutcome, Failure> {
    let history = &LoginHistory::for_queue(queue);
    launcher.identify_local_host(table);
    let local_access = launcher.local().access(table.own);
    plan.spec.detachment = Some(Detachment::Check { log: (record.host_count == 1).then(|| record.log.clone().into()) });
    let check_key = CheckKey::new(record, plan, &launcher, local_access);

    let mut search = HostSearch::new(plan, launcher, requester, StartMode::Submission, &NoopLaunchObserver);
    let mut hosts = search.possible_hosts(table);
    if record.host_count > 1 {
        // The job needs a login in any case, and this host would not show whether that works.
        hosts.retain(|host| !search.launcher.is_direct(host.id));
    }

    let needs_login =
        local_access == Some(Access::Direct) && may_want_interactive_login(&search.launcher, table, &hosts);
    // A pass is *conclusive* if it alone is enough to queue the job. With `needs_login`, a pass on this host is not:
    // the job prefers another host, and this host needs no ssh, so its pass says nothing about logins.
    let is_conclusive = |host: &HostView| !needs_login || host.id != table.own;
    let has_any_passed = || {
        hosts.iter().any(|host| host.is_available() && is_conclusive(host) && check_key.has_recent_pass(history, host))
    };
    // Simultaneous submissions take turns, so that the later ones can reuse the first one's pass.
    let _lock = history.lock("check", has_any_passed);
    if has_any_passed() {
        return Ok(PrecheckOutcome::Unattended);
    }

    let current_key = || LoginKey::new(&record.ssh, &Credentials::current(false), false);
    let mut refusals = history.recently_refused_logins(&current_key());
    refusals.retain(|(id, _)| !search.launcher.is_direct(*id));
    let mut unknown_hosts = skip_unknown_hosts(&mut hosts, &refusals);
    let earlier_refusal = skip_refusing_hosts(&mut hosts, &refusals, &search.launcher);
    if hosts.is_empty() {
        let unknown_key = unknown_hosts.into_iter().next().map(PrecheckOutcome::NeedsInteractiveLogin);
        return Ok(earlier_refusal.or(unknown_key).unwrap_or(PrecheckOutcome::Unattended));
    }

    // Ask the best host first, and then the worst: a broken host is idle, so busy ones are more likely to work.
    // This host comes last if its pass would not be conclusive.
    hosts[1..].reverse();
    hosts.sort_by_key(|host| !is_conclusive(host));
    let host_count = hosts.len();
    let inconclusive_host = hosts.iter().copied().find(|host| !is_conclusive(host));
    let mut check_hosts = |hosts| match search.check_hosts(hosts) {
        Err(GiveUp::Error(failure)) => Err(failure),
        result => Ok(result.unwrap_or_default()),
    };
    let CheckResult { mut accepting_host, failed_hosts } = check_hosts(hosts)?;

    // Ask this host even if the checks gave up before they reached it. It may be the only one with the job's files.
    if accepting_host.is_none()
        && let Some(host) = inconclusive_host
    {
        accepting_host = check_hosts(vec![host])?.accepting_host;
        if accepting_host.is_some() {
            warn_about_unreachable_host(&failed_hosts, plan);
        }
    }

    // ssh may have added a host key.
    let key = current_key();
    for FailedHost { host, kind, status, .. } in failed_hosts.iter().filter(|failed| failed.kind.needs_user()) {
        if let Some(failure) = &status.failure {
            history.record_refusal(&key, host.id, failure);
        }
        if *kind == StartFailure::UnknownHostKey {
            unknown_hosts.push(host.name.to_string());
        }
    }

    let was_refused =
        earlier_refusal.is_some() || failed_hosts.iter().any(|failed| failed.kind == StartFailure::Refused);
    // An inconclusive pass on this host is enough only if no other host has refused a login.
    let Some(host) = accepting_host.filter(|host| is_conclusive(host) || !was_refused) else {
        return earlier_refusal.map_or_else(|| judge_failures(&failed_hosts, host_count, &search), Ok);
    };

    // If only this host has passed, the user can accept a better host's key now.
    if !is_conclusive(&host)
        && let Some(name) = unknown_hosts.first()
    {
        return Ok(PrecheckOutcome::NeedsInteractiveLogin(name.clone()));
    }

    let is_direct = search.launcher.is_direct(host.id);
    warn_about_failed_hosts(&failed_hosts, is_direct, plan);
    if !unknown_hosts.is_empty() {
        let names = fold_with_domains(unknown_hosts.iter().map(String::as_str));
        plan.warn_once(format_args!("skipping hosts with unknown keys: {names}; run 'peermon ssh-config prepare'"));
    }
    if !is_direct {
        history.forget_refusal(&key, host.id);
        history.record_accepted_login(&key, host.id);
        search.record_login(host.id, false);
    }
    check_key.record_pass(history, &host);
    Ok(PrecheckOutcome::Unattended)
}

/// What must be equal for an earlier check to answer this one.
struct CheckKey {
    login: String,
    paths: String,
    scripts: Option<String>,
    /// Whether the job's paths are valid on this host. They are then assumed to be shared, so a pass for other paths
    /// counts too.
    are_paths_valid_locally: bool,
}

impl CheckKey {
    fn new(record: &JobRecord, plan: &JobPlan, launcher: &Launcher<'_>, local_access: Option<Access>) -> Self {
        // A pass says nothing about the host's copies of other scripts, or of other versions.
        let scripts = plan.submitted_scripts.unshared(&plan.spec);
        let login =
            (&record.ssh, &launcher.login().program, env::var_os(AGENT_VAR), record.host_count > 1, local_access);

        // For a new log only the directory counts, because its default name contains the job's id.
        let log = if record.log.exists() { Some(&*record.log) } else { record.log.parent() };
        let paths = (&plan.spec.directory, &plan.spec.command[0], log, env::var_os("PATH"));

        let local_spec = JobSpec { variables: env::vars_os().collect(), ..plan.spec.clone() };
        let are_paths_valid_locally = paths::check(&local_spec, local_spec.log()).is_ok();

        Self {
            login: format!("{login:?}"),
            scripts: if scripts.is_empty() { None } else { Some(format!("{scripts:?}")) },
            paths: format!("{paths:?} {are_paths_valid_locally}"),
            are_paths_valid_locally,
        }
    }

    fn has_recent_pass(&self, history: &LoginHistory, host: &HostView) -> bool {
        if let Some(scripts) = &self.scripts
            && !history.has_check_passed_recently(&(&self.login, host.id, scripts))
        {
            return false;
        }
        if self.are_paths_valid_locally && history.has_check_passed_recently(&(&self.login, host.id)) {
            return true;
        }
        history.has_check_passed_recently(&(&self.login, host.id, &self.paths))
    }

    fn record_pass(&self, history: &LoginHistory, host: &HostView) {
        history.record_passed_check(&(&self.login, host.id));
        history.record_passed_check(&(&self.login, host.id, &self.paths));
        if let Some(scripts) = &self.scripts {
            history.record_passed_check(&(&self.login, host.id, scripts));
        }
    }
}

/// Removes the hosts whose keys were recently found to be unknown, and returns their names.
fn skip_unknown_hosts(hosts: &mut Vec<&HostView>, refusals: &[(NodeId, Failure)]) -> Vec<String> {
    let is_unknown =
        |host: &HostView| refusals.iter().any(|(id, failure)| *id == host.id && is_unknown_host_key(failure));
    hosts.extract_if(.., |host| is_unknown(host)).map(|host| host.name.to_string()).collect()
}

/// Keeps the hosts that are worth a login. Returns the outcome that a recent refusal implies, if there was one.
fn skip_refusing_hosts(
    hosts: &mut Vec<&HostView>,
    refusals: &[(NodeId, Failure)],
    launcher: &Launcher<'_>,
) -> Option<PrecheckOutcome> {
    let refusing_hosts: Vec<_> = hosts.extract_if(.., |host| refusals.iter().any(|(id, _)| *id == host.id)).collect();

    hosts.retain(|host| host.is_available());
    // After this many refusals, risk no further login. Keep only the best host, and only if it needs none.
    if refusing_hosts.len() >= FAILED_LOGINS_MAX {
        hosts.truncate(1);
        hosts.retain(|host| launcher.is_direct(host.id));
    }

    refusing_hosts.first().map(|host| PrecheckOutcome::NeedsInteractiveLogin(host.name.to_string()))
}

/// Reports the hosts that failed before one passed. `is_direct` means that the passing host needed no login.
fn warn_about_failed_hosts(failed_hosts: &[FailedHost], is_direct: bool, plan: &JobPlan) {
    let unfit_hosts = failed_hosts.iter().filter(|failed| cannot_start_job(failed));
    for failure in unfit_hosts.flat_map(|failed| &failed.status.failure) {
        plan.warn_once(&failure.message);
    }

    if is_direct && let Some(failed) = failed_hosts.iter().find(|failed| failed.kind == StartFailure::Refused) {
        let name = &failed.host.name;
        plan.warn_once(format_args!(
            "{name} refuses unattended logins, so the job will not run there; see 'peermon ssh-config prepare'"
        ));
    }
}

/// Whether the job would rather run on another host, and the user can log in now with a password or a forwarded agent.
/// If unattended logins are refused, such a job should start at once instead of being queued.
fn may_want_interactive_login(launcher: &Launcher<'_>, table: &HostTable, hosts: &[&HostView]) -> bool {
    let has_other_host = hosts.iter().any(|host| host.id != table.own && host.is_available());
    let is_this_host_best = launcher.query().rank(table).best(1).iter().any(|host| host.id == table.own);
    has_other_host && !is_this_host_best && (can_prompt_user() || SshAgentState::detect() == SshAgentState::Forwarded)
}

/// Whether the host was reached but could not start the job, as with a missing program or a full disk.
fn cannot_start_job(failed: &FailedHost) -> bool {
    matches!(failed.step, NextStep::CheckOtherHosts(_))
}

/// Decides the outcome if no host has passed. `host_count` also counts the hosts that were not asked.
fn judge_failures(
    failed_hosts: &[FailedHost],
    host_count: usize,
    search: &HostSearch<'_>,
) -> Result<PrecheckOutcome, Failure> {
    if let Some(failed) = failed_hosts.iter().find(|failed| failed.kind.needs_user()) {
        return Ok(PrecheckOutcome::NeedsInteractiveLogin(failed.host.name.to_string()));
    }
    for FailedHost { kind, status, .. } in failed_hosts {
        let may_be_mistake =
            *kind == StartFailure::UnknownHost || *kind == StartFailure::UnknownUser && !search.was_account_known();
        if may_be_mistake && let Some(failure) = &status.failure {
            return Ok(PrecheckOutcome::LookupFailed(failure.clone()));
        }
    }

    let plan = search.plan;
    let unusable: Vec<_> = failed_hosts.iter().filter(|failed| cannot_start_job(failed)).collect();
    // A host that was not asked, or did not answer, may have a suitable peermon.
    let may_other_host_succeed =
        unusable.len() < host_count && unusable.iter().all(|failed| failed.kind == StartFailure::NoPeermon);
    match unusable.first().and_then(|failed| failed.status.failure.clone()) {
        Some(failure) if !may_other_host_succeed => return Err(failure),
        Some(failure) => plan.warn_once(format_args!("{}; the job will look for another host", failure.message)),
        None => {}
    }

    warn_about_unreachable_host(failed_hosts, plan);
    Ok(PrecheckOutcome::Unattended)
}

/// Reports the first host at which the check got no answer about the login or the job.
fn warn_about_unreachable_host(failed_hosts: &[FailedHost], plan: &JobPlan) {
    let unreachable = failed_hosts.iter().find(|failed| !cannot_start_job(failed) && !failed.kind.needs_user());
    if let Some(failure) = unreachable.and_then(|failed| failed.status.failure.as_ref()) {
        plan.warn_once(format_args!("cannot check that unattended logins work: {}", failure.message));
    }
}

/// Fails if this host cannot write `log`, as it must for a job on several hosts. The flag is true if the path is at
/// fault, not the disk.
pub(super) fn check_coordinator_log(log: &Path) -> Result<(), (Failure, bool)> {
    let to_failure = |message| Failure::new(Exit::Failed, message, "use --log FILE");
    match paths::check_log(log) {
        Err(JobEnd::NoLog { message, .. }) => Err((to_failure(message), true)),
        Err(JobEnd::SetupFailed(message)) => Err((to_failure(message), false)),
        _ => Ok(()),
    }
}
