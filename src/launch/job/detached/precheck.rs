//! Finds out at submission whether a job could start with nobody present, by asking one of its possible hosts.

use std::env;
use std::io;
use std::path::Path;

use super::logins::LoginHistory;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::launch::job::caller::plan::JobPlan;
use crate::launch::job::caller::remote::JobOutcome;
use crate::launch::job::caller::retry::{StartFailure, StartFailureTracker};
use crate::launch::job::caller::status::{JobStatus, io_error_mapper};
use crate::launch::job::caller::streams::Streams;
use crate::launch::job::frames::{Detachment, JobEnd, JobRole, JobSpec};
use crate::launch::job::paths;
use crate::launch::job::records::JobRecord;
use crate::launch::launcher::{HostSelectionMode, Launcher};
use crate::launch::ssh::candidates::is_name_allowed;
use crate::launch::ssh::unattended::AGENT_VAR;
use crate::model::HostView;

/// The most hosts that one submission logs in to.
const CHECKED_HOSTS_MAX: usize = 4;

/// One refusal may be the host's fault. More would count towards a ban wherever passwords are the rule.
const LOGIN_REFUSALS_MAX: usize = 2;

/// A shared connection would hide a login that needs the user.
const SSH_OPTIONS: [&str; 3] = ["BatchMode=yes", "ControlPath=none", "ConnectTimeout=15"];

pub(super) enum PrecheckOutcome {
    /// The job can be queued.
    Unattended,
    /// This host refused a login without a password and without a forwarded agent.
    NeedsInteractiveLogin(String),
}

/// Fails if the job has a mistake that would keep it from starting. `plan` and `launcher` are of no use afterwards.
pub(super) fn check(
    record: &JobRecord,
    plan: &mut JobPlan,
    launcher: &mut Launcher<'_>,
    table: &HostTable,
    history: &LoginHistory,
) -> Result<PrecheckOutcome, Failure> {
    let hosts = potentially_eligible_hosts(launcher, table);
    // The default name differs for every job, so only its directory counts.
    let log = Some(&*record.log).filter(|log| log.exists()).or(record.log.parent());
    let login = (&record.ssh, &launcher.login.program, env::var_os(AGENT_VAR), record.host_count > 1);
    let login = format!("{login:?}");
    let paths_cache_key = format!("{:?}", (&plan.spec.directory, &plan.spec.command[0], log, env::var_os("PATH")));
    let supervisor_log = (record.host_count == 1).then_some(&*record.log);
    let local_spec = JobSpec { variables: env::vars_os().collect(), ..plan.spec.clone() };
    // The files are probably shared if they are here too.
    let are_paths_valid_locally = paths::check(&local_spec, supervisor_log).is_ok();
    let has_check_passed_recently = |host: &&HostView| {
        are_paths_valid_locally && history.has_check_passed_recently(&(&login, host.id))
            || history.has_check_passed_recently(&(&login, host.id, &paths_cache_key))
    };
    if hosts.iter().any(has_check_passed_recently) {
        return Ok(PrecheckOutcome::Unattended);
    }
    let record_passed_check = |host: &HostView| {
        history.record_passed_check(&(&login, host.id));
        history.record_passed_check(&(&login, host.id, &paths_cache_key));
    };
    plan.spec.detachment = Some(Detachment::Check { log: supervisor_log.map(|log| log.into()) });
    plan.has_concurrent_logins = true;
    launcher.verbose = false;
    launcher.login.options.options.extend(SSH_OPTIONS.map(Into::into));
    let (mut refusals, mut job_errors, mut unreachable_host) = (Vec::new(), Vec::<Failure>::new(), None);
    let mut are_all_failures_host_specific = true;
    for host in hosts.iter().take(CHECKED_HOSTS_MAX) {
        let outcome = precheck_on_host(host, plan, launcher)?;
        let start_failure = StartFailureTracker::default().record_and_classify_outcome(host.id, &outcome);
        // The ranks of a coordinator do not detach, so any peermon will do.
        let can_host_run_rank = record.host_count > 1 && start_failure == Some(StartFailure::NoUsablePeermon);
        if can_host_run_rank || matches!(outcome, JobOutcome::Ended(JobEnd::Exited(0))) {
            for Failure { message, .. } in job_errors {
                plan.console.warn(message);
            }
            record_passed_check(host);
            return Ok(PrecheckOutcome::Unattended);
        }
        let failure = JobStatus::from_outcome(outcome, &host.name, &plan.spec).failure;
        match start_failure {
            Some(StartFailure::Refused) => refusals.push(host),
            Some(StartFailure::Temporary | StartFailure::LoginHung) => {
                unreachable_host = unreachable_host.or(failure.zip(Some(host)))
            }
            Some(StartFailure::NoUsablePeermon) | None => job_errors.extend(failure),
        }
        are_all_failures_host_specific &= start_failure.is_some();
        if refusals.len() == LOGIN_REFUSALS_MAX {
            break;
        }
    }
    if let Some(host) = refusals.first() {
        return Ok(PrecheckOutcome::NeedsInteractiveLogin(host.name.to_string()));
    }
    if unreachable_host.is_some() && demo::is_demo(&plan.daemon) {
        return Err(Failure::new(Exit::Network, demo::NO_SSH_MESSAGE, ""));
    }
    // A host that was not asked, or did not answer, may have a suitable peermon.
    let may_other_host_succeed =
        are_all_failures_host_specific && (hosts.len() > CHECKED_HOSTS_MAX || unreachable_host.is_some());
    match job_errors.into_iter().next() {
        Some(job_error) if !may_other_host_succeed => return Err(job_error),
        Some(job_error) => plan.console.warn(format_args!("{}; the job will look for another host", job_error.message)),
        None => {}
    }
    if let Some((failure, host)) = unreachable_host {
        plan.console.warn(format_args!("cannot check that unattended logins work: {}", failure.message));
        record_passed_check(host);
    }
    Ok(PrecheckOutcome::Unattended)
}

/// Fails if the coordinator, which runs here, could not write `log`.
pub(super) fn check_coordinator_log(log: &Path) -> Result<(), Failure> {
    paths::check_log(log).map_err(|message| Failure::new(Exit::Failed, message, "use --log FILE"))
}

/// The hosts on which the job could run now or later, best first.
fn potentially_eligible_hosts<'a>(launcher: &Launcher<'_>, table: &'a HostTable) -> Vec<&'a HostView> {
    let query = launcher.query.clone().including_busy_gpus();
    let ranking = query.rank(table);
    let mut hosts = ranking.best(usize::MAX);
    hosts.extend(ranking.hosts_excluded_by_filters().filter(|host| query.could_become_eligible(host, table)));
    hosts.retain(|host| is_name_allowed(&query, host));
    hosts
}

fn precheck_on_host(host: &HostView, plan: &JobPlan, launcher: &mut Launcher<'_>) -> Result<JobOutcome, Failure> {
    launcher.selection = HostSelectionMode::Named(host.name.clone());
    let placed_job = plan.assign_to_host(launcher.plan_connection()?, JobRole::Single);
    let streams = Streams {
        input: Box::new(io::empty()),
        is_terminal: false,
        output: Box::new(io::sink()),
        stderr_writer: Box::new(io::sink()),
    };
    Ok(placed_job.start(streams).map_err(io_error_mapper("start ssh"))?.wait(|_| {}))
}
