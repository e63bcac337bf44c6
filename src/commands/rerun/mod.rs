//! `peermon rerun`: submits detached jobs again, each from a process that has its saved environment.

pub mod args;
mod overrides;

use std::collections::BTreeMap;
use std::io;

use super::jobs::select::{Scope, select};
use super::jobs::session::{JobSession, JobSnapshot};
use super::jobs::survey::Job;
use super::jobs::watch::require_record;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::caller::environment::reexec_without_env_values;
use crate::launch::job::caller::status::io_error_mapper;
use crate::launch::job::detached::Submission;
use crate::launch::job::records::JobRecord;
use crate::model::job::{JobId, JobState};
use args::RerunArgs;
use overrides::Overrides;

/// Each failed submission may have cost a login, and the next would probably fail for the same reason.
const CONSECUTIVE_FAILURES_MAX: usize = 3;

/// Submits every job that it can, and fails if there is one that it cannot.
pub fn run(args: &RerunArgs, console: &Console) -> Result<Exit, Failure> {
    reexec_without_env_values(&args.env, 0).map_err(io_error_mapper("hide the values of --env"))?;
    let overrides = Overrides::new(args)?;
    let session = JobSession::open(&args.client, console)?;
    session.resume_stalled_jobs();
    let mut selection = select(&session, &args.jobs, &args.filter, Scope::LatestBatch)?.require_all()?;
    let jobs = selection.survey(&session, &args.filter);
    let jobs: BTreeMap<JobId, &Job> = jobs.iter().map(|job| (job.summary.id, job)).collect();
    let (mut exit, mut has_candidate, mut consecutive_failures) = (Exit::Success, false, 0);
    for id in &selection.ids {
        let job = jobs.get(id).filter(|job| job.summary.state.is_failure() || job.summary.state == JobState::Cancelled);
        if job.is_none() && !selection.explicit_ids.contains(id) && jobs.get(id).is_some_and(|job| job.stored.is_some())
        {
            continue;
        }
        if consecutive_failures == CONSECUTIVE_FAILURES_MAX {
            let message = format!("stopped after {CONSECUTIVE_FAILURES_MAX} failed submissions in a row");
            return Err(Failure::new(
                Exit::Failed,
                message,
                "repeat the command to continue; no job is submitted twice",
            ));
        }
        has_candidate = true;
        let result = require_record(&selection.snapshot, *id, "command").and_then(|record| {
            check_state(&session, &selection.snapshot, jobs[id], args.force)?;
            resubmit(&session, record, &overrides)
        });
        match result {
            Ok(true) => consecutive_failures = 0,
            Ok(false) => (exit, consecutive_failures) = (Exit::Failed, consecutive_failures + 1),
            Err(failure) => {
                console.print_failure(&failure);
                exit = Exit::Failed;
            }
        }
    }
    if !has_candidate {
        console.info("no selected job needs a rerun");
    }
    Ok(exit)
}

fn check_state(session: &JobSession, snapshot: &JobSnapshot, job: &Job, is_forced: bool) -> Result<(), Failure> {
    let (id, state) = (job.summary.id, job.summary.state);
    if !state.is_failure() && state != JobState::Cancelled {
        let hint = "only jobs that failed, timed out, were lost or were cancelled can be rerun";
        return Err(Failure::new(Exit::Failed, format_args!("job {id} is {}", state.name()), hint));
    }
    // A lost job without an end is only presumed lost, and one with a request to cancel it has been dismissed.
    let is_unconfirmed = job.end().is_none() || session.store.cancel_request(id).is_some();
    let is_unavailable = |name: &str| snapshot.host(name).is_none_or(|host| !host.state.is_available());
    let has_unavailable_rank =
        job.summary.hosts.len() > 1 && job.summary.hosts.iter().any(|name| is_unavailable(name.as_str()));
    let may_be_running =
        state == JobState::Lost && (is_unconfirmed || has_unavailable_rank || job.has_leftover_processes());
    if may_be_running && !is_forced && session.store.read_rerun(id).is_none() {
        let note = job.note.as_ref().map_or_else(String::new, |note| format!(": {note}"));
        let message = format!("job {id} is lost, but may still be running{note}");
        return Err(Failure::new(Exit::Failed, message, "use --force to submit it again nevertheless"));
    }
    Ok(())
}

/// Returns false if the submission has failed, which its process has reported.
fn resubmit(session: &JobSession, record: &JobRecord, overrides: &Overrides) -> Result<bool, Failure> {
    let (id, store, console) = (record.id, &session.store, session.console);
    let to_failure = |error: io::Error| Failure::new(Exit::Failed, format_args!("cannot rerun job {id}: {error}"), "");
    let saved = store.saved_submission(id).map_err(to_failure)?;
    // Where there are no locks, the slower of two commands fails to create the record.
    let lock = saved.as_ref().map(|_| store.lock_saved_submission(id));
    if let Some(rerun) = store.read_rerun(id) {
        store.remove_saved_submission(id);
        console.info(format_args!("job {id} has already been rerun as {}", rerun.id));
        return Ok(true);
    }
    if matches!(lock, Some(Ok(None))) {
        console.info(format_args!("another command is rerunning job {id}"));
        return Ok(true);
    }
    let Some(Ok(mut submission)) = saved.map(|bytes| Submission::decode(&*bytes)) else {
        let message = format!("cannot rerun job {id}: its environment was not kept, or is no longer available");
        let hint = format!("to submit it from this shell, run: {}", overrides.describe_command(record));
        return Err(Failure::new(Exit::Failed, message, hint));
    };
    let command = submission.arguments.split_off(submission.arguments.len().saturating_sub(record.command.len()));
    overrides.apply(&mut submission.arguments);
    submission.arguments.extend(command);
    let status =
        submission.spawn_rerun_process(&overrides.variables).and_then(|mut child| child.wait()).map_err(to_failure)?;
    if status.success() {
        store.remove_saved_submission(id);
    } else {
        console.info(format_args!("job {id} has not been rerun"));
    }
    Ok(status.success())
}
