//! Finds out whether a queued job that no host could start can start now, for example because its missing directory has
//! been created. The queue runs this check in a child process, after pauses that grow from 2 s to 5 minutes. The check
//! starts nothing.
//!
//! A host *rejects* a job if the job's program, directory or log is unusable there. The queue fails a job that all
//! hosts have rejected for 15 minutes.
//!
//! Similar jobs share the result. The exceptions are an existing but unusable log file, and a script or interpreter that differs.

use super::launch_process::LaunchReport;
use super::{Submission, precheck};
use crate::cli::render::fold::CommonDomain;
use crate::jobs::caller::host_search::{CheckResult, GiveUp, HostSearch};
use crate::jobs::caller::status::JobStatus;
use crate::scheduler::dispatch::delays::Obstacle;
use crate::scheduler::dispatch::start_policy::NextStep;

pub(super) fn run(submission: &Submission, mut search: HostSearch<'_>) -> Result<LaunchReport, GiveUp> {
    let record = &submission.record;
    // A job on several hosts has a *coordinator* process on this host, which must be able to write the log.
    if submission.has_coordinator()
        && let Err((failure, is_rejected)) = precheck::check_coordinator_log(&record.log)
    {
        return Ok(LaunchReport::Blocked(Obstacle {
            rejections: [(record.origin.clone(), is_rejected)].into(),
            concerns_only_this_job: is_rejected && record.log.exists(),
            ..Obstacle::from(&JobStatus::from(failure))
        }));
    }

    let table = search.launcher.query().fetch_host_table()?.table;
    let hosts = search.possible_hosts(&table);
    // The job stays blocked only if no host accepts it and some host needs repair (`CheckOtherHosts`), as after a
    // rejection or on a full disk. Refused logins and unreachable hosts are left to the next real attempt to start it.
    let failed_hosts = match search.check_hosts(hosts.clone()) {
        Ok(CheckResult { accepting_host: None, failed_hosts }) => failed_hosts,
        Ok(_) | Err(GiveUp::LoginFailed(_)) => return Ok(LaunchReport::Ready),
        Err(reason) => return Err(reason),
    };

    let unusable_hosts = failed_hosts.iter().filter(|failed| matches!(failed.step, NextStep::CheckOtherHosts(_)));
    let Some(example) = unusable_hosts.min_by_key(|failed| (!failed.kind.is_rejection(), &failed.host.name)) else {
        return Ok(LaunchReport::Ready);
    };

    let has_rejected = |id| failed_hosts.iter().any(|failed| failed.host.id == id && failed.kind.is_rejection());
    let mut obstacle = Obstacle {
        rejections: hosts.iter().map(|host| (host.name.to_string(), has_rejected(host.id))).collect(),
        concerns_only_this_job: failed_hosts.iter().any(|failed| failed.concerns_only_this_job),
        ..Obstacle::from(&example.status)
    };

    let other_hosts = CommonDomain::of(&table.hosts)
        .fold(hosts.iter().filter(|host| !has_rejected(host.id)).map(|host| host.name.as_str()));
    if example.kind.is_rejection() && !other_hosts.is_empty() {
        obstacle.cause += &format!("; waiting for {other_hosts}");
    }
    Ok(LaunchReport::Blocked(obstacle))
}
