//! Finds out at submission whether a job could start with nobody present, by asking one of its possible hosts.

use std::env;
use std::path::Path;

use super::logins::{LoginHistory, LoginKey};
use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::launch::job::caller::foreground::NoopLaunchObserver;
use crate::launch::job::caller::host_search::{CheckResult, FailedHost, GiveUp, HostSearch};
use crate::launch::job::caller::plan::JobPlan;
use crate::launch::job::caller::transport::can_prompt_user;
use crate::launch::job::frames::{Detachment, JobEnd, JobSpec};
use crate::launch::job::paths;
use crate::launch::job::records::JobRecord;
use crate::launch::launcher::Launcher;
use crate::launch::local::Access;
use crate::launch::reserve::ReservationRequester;
use crate::launch::ssh::credentials::Credentials;
use crate::launch::ssh::unattended::{AGENT_VAR, SshAgentState};
use crate::model::HostView;
use crate::scheduler::dispatch::start_policy::{FAILED_LOGINS_MAX, NextStep, StartFailure, StartMode};

pub(super) enum PrecheckOutcome {
    /// The job can be queued.
    Unattended,
    /// This host refused a login without a password and without a forwarded agent.
    NeedsInteractiveLogin(String),
}

/// Fails if the job has a mistake that would keep it from starting. `plan` is of no use afterwards.
pub(super) fn check(
    record: &JobRecord,
    plan: &mut JobPlan,
    launcher: Launcher<'_>,
    requester: ReservationRequester,
    table: &HostTable,
    history: &LoginHistory,
) -> Result<PrecheckOutcome, Failure> {
    // The default name differs for every job, so only its directory counts.
    let log = Some(&*record.log).filter(|log| log.exists()).or(record.log.parent());
    launcher.local.identify(table, &launcher.query, &launcher.login);
    let local_access = launcher.local.access(table.own);
    let login = format!(
        "{:?}",
        (&record.ssh, &launcher.login.program, env::var_os(AGENT_VAR), record.host_count > 1, local_access)
    );
    plan.spec.detachment = Some(Detachment::Check { log: (record.host_count == 1).then(|| record.log.clone().into()) });
    let local_spec = JobSpec { variables: env::vars_os().collect(), ..plan.spec.clone() };
    // The files are probably shared if they are here too.
    let are_paths_valid_locally = paths::check(&local_spec, local_spec.log()).is_ok();
    let paths = (&plan.spec.directory, &plan.spec.command[0], log, env::var_os("PATH"));
    let paths_cache_key = format!("{paths:?} {are_paths_valid_locally}");
    let has_check_passed_recently = |host: &&HostView| {
        are_paths_valid_locally && history.has_check_passed_recently(&(&login, host.id))
            || history.has_check_passed_recently(&(&login, host.id, &paths_cache_key))
    };
    let mut search = HostSearch::new(plan, launcher, requester, StartMode::Submission, &NoopLaunchObserver);
    let mut hosts = search.possible_hosts(table);
    if record.host_count > 1 {
        // The job needs a login in any case, and this host would not show whether that works.
        hosts.retain(|host| !search.launcher.is_direct(host.id));
    }

    let needs_login =
        local_access == Some(Access::Direct) && may_want_interactive_login(&search.launcher, table, &hosts);
    let is_conclusive = |host: &HostView| !needs_login || host.id != table.own;
    let has_any_passed =
        || hosts.iter().any(|host| host.is_available() && is_conclusive(host) && has_check_passed_recently(host));
    let _lock = history.lock("check", has_any_passed);
    if has_any_passed() {
        return Ok(PrecheckOutcome::Unattended);
    }
    let current_key = || LoginKey::new(&record.ssh, &Credentials::current(false), false);
    let mut refusals = history.recently_refused_logins(&current_key());
    refusals.retain(|(id, _)| !search.launcher.is_direct(*id));
    let has_refused = |host: &HostView| refusals.iter().any(|(id, _)| *id == host.id);
    let earlier_refusal = hosts.iter().find(|host| has_refused(host));
    let earlier_refusal = earlier_refusal.map(|host| PrecheckOutcome::NeedsInteractiveLogin(host.name.to_string()));
    let refusal_count = hosts.iter().filter(|host| has_refused(host)).count();
    hosts.retain(|host| host.is_available() && !has_refused(host));
    if refusal_count >= FAILED_LOGINS_MAX {
        hosts.truncate(1);
        hosts.retain(|host| search.launcher.is_direct(host.id));
    }
    if hosts.is_empty() {
        return Ok(earlier_refusal.unwrap_or(PrecheckOutcome::Unattended));
    }
    // If the best host fails, the busy ones are the most likely to work.
    hosts[1..].reverse();
    if hosts.len() > 1 && !is_conclusive(hosts[0]) {
        hosts.swap(0, 1);
    }
    let host_count = hosts.len();
    let CheckResult { accepting_host, failed_hosts } = match search.check_hosts(hosts) {
        Err(GiveUp::Error(failure)) => return Err(failure),
        result => result.unwrap_or_default(),
    };
    // ssh may have added a host key.
    let key = current_key();
    for FailedHost { host, status, .. } in failed_hosts.iter().filter(|failed| failed.kind == StartFailure::Refused) {
        status.failure.as_ref().inspect(|failure| history.record_refusal(&key, host.id, failure));
    }
    let was_refused =
        earlier_refusal.is_some() || failed_hosts.iter().any(|failed| failed.kind == StartFailure::Refused);
    let Some(host) = accepting_host.filter(|host| is_conclusive(host) || !was_refused) else {
        return earlier_refusal.map_or_else(|| judge_failures(&failed_hosts, host_count, plan), Ok);
    };
    for failure in
        failed_hosts.iter().filter(|failed| cannot_start_job(failed)).flat_map(|failed| &failed.status.failure)
    {
        plan.console.warn(&failure.message);
    }
    if !search.launcher.is_direct(host.id) {
        history.forget_refusal(&key, host.id);
        history.record_passed_check(&(&key, host.id));
        search.record_login(host.id, false);
    } else if let Some(failed) = failed_hosts.iter().find(|failed| failed.kind == StartFailure::Refused) {
        let name = &failed.host.name;
        plan.console.warn(format_args!(
            "{name} refuses unattended logins, so the job will not run there; see 'peermon ssh-config prepare'"
        ));
    }
    history.record_passed_check(&(&login, host.id));
    history.record_passed_check(&(&login, host.id, &paths_cache_key));
    Ok(PrecheckOutcome::Unattended)
}

/// Whether the job may run on another host, to which the user could log in now but not later. A check of this host would
/// then queue a job that could have started.
fn may_want_interactive_login(launcher: &Launcher<'_>, table: &HostTable, hosts: &[&HostView]) -> bool {
    let has_other_host = hosts.iter().any(|host| host.id != table.own && host.is_available());
    let is_this_host_best = launcher.query.rank(table).best(1).iter().any(|host| host.id == table.own);
    has_other_host && !is_this_host_best && (can_prompt_user() || SshAgentState::detect() == SshAgentState::Forwarded)
}

fn cannot_start_job(failed: &FailedHost) -> bool {
    matches!(failed.step, NextStep::CheckOtherHosts(_))
}

/// Decides about a job that none of the hosts that were asked has accepted. `host_count` includes the others.
fn judge_failures(failed_hosts: &[FailedHost], host_count: usize, plan: &JobPlan) -> Result<PrecheckOutcome, Failure> {
    if let Some(failed) = failed_hosts.iter().find(|failed| failed.kind == StartFailure::Refused) {
        return Ok(PrecheckOutcome::NeedsInteractiveLogin(failed.host.name.to_string()));
    }

    let (unusable, unreachable): (Vec<_>, Vec<_>) = failed_hosts.iter().partition(|failed| cannot_start_job(failed));
    let first_failure = |hosts: &[&FailedHost]| hosts.first().and_then(|failed| failed.status.failure.clone());
    // A host that was not asked, or did not answer, may have a suitable peermon.
    let may_other_host_succeed =
        unusable.len() < host_count && unusable.iter().all(|failed| failed.kind == StartFailure::NoPeermon);
    match first_failure(&unusable) {
        Some(failure) if !may_other_host_succeed => return Err(failure),
        Some(failure) => plan.console.warn(format_args!("{}; the job will look for another host", failure.message)),
        None => {}
    }

    if let Some(failure) = first_failure(&unreachable) {
        plan.console.warn(format_args!("cannot check that unattended logins work: {}", failure.message));
    }
    Ok(PrecheckOutcome::Unattended)
}

/// Fails if the coordinator, which runs here, could not write `log`. The flag says that the path is at fault, not the disk.
pub(super) fn check_coordinator_log(log: &Path) -> Result<(), (Failure, bool)> {
    let to_failure = |message| Failure::new(Exit::Failed, message, "use --log FILE");
    match paths::check_log(log) {
        Err(JobEnd::NoLog { message, .. }) => Err((to_failure(message), true)),
        Err(JobEnd::SetupFailed(message)) => Err((to_failure(message), false)),
        _ => Ok(()),
    }
}
