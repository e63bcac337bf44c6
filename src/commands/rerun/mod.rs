//! `peermon rerun`: submits detached jobs again, each from a process that has its saved environment.

pub mod args;
mod changed_scripts;
mod failures;
mod overrides;

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::{env, io};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::caller::environment::reexec_without_env_values;
use crate::jobs::caller::status::io_error_mapper;
use crate::jobs::detached::Submission;
use crate::jobs::lookup::attempts::with_latest_attempts;
use crate::jobs::lookup::omissions::{join_ids, warn_of_unconfirmed_jobs};
use crate::jobs::lookup::select::{Scope, Selection, select};
use crate::jobs::lookup::session::{JobSession, JobSnapshot};
use crate::jobs::lookup::survey::{Job, survey};
use crate::jobs::lookup::watch::require_record;
use crate::jobs::records::JobRecord;
use crate::model::job::{JobId, JobState};
use args::{RerunArgs, ScriptVersion};
use failures::{CONSECUTIVE_FAILURES_MAX, FailureCounts};
use overrides::Overrides;

/// Submits every job that it can, and fails if there is one that it cannot.
pub fn run(args: &RerunArgs, console: &Console) -> Result<Exit, Failure> {
    reexec_without_env_values(&args.env, 0).map_err(io_error_mapper("hide the values of --env"))?;
    let overrides = Overrides::new(args)?;
    let session = JobSession::open(&args.client, console)?;
    session.resume_stalled_jobs();

    // The id of a job that has been retried stands for its latest attempt.
    let words = with_latest_attempts(&session.store, &args.jobs);
    let mut selection = select(&session, &words, &args.filter, Scope::LatestBatch)?
        .require_all()
        .map_err(|failure| add_command_hint(failure, args))?;
    let mut jobs = survey(&session, &selection.snapshot, false);
    let unconfirmed_ids =
        if args.filter.accepts(JobState::Lost) { warn_of_unconfirmed_jobs(&session, &jobs) } else { Vec::new() };
    selection.apply_filter(&mut jobs, &args.filter);

    let jobs: BTreeMap<_, _> = jobs.iter().map(|job| (job.summary.id, job)).collect();
    // Silently drop the detached jobs that are unfinished or have succeeded. One that was given by id stays, and causes
    // an error.
    let needs_no_rerun = |job: &&Job| job.stored.is_some() && !can_be_rerun(job.summary.state);
    selection.ids.retain(|id| selection.explicit_ids.contains(id) || !jobs.get(id).is_some_and(needs_no_rerun));
    let mut rerun_ids = selection.ids.clone();
    rerun_ids.retain(|id| !jobs.get(id).is_some_and(needs_no_rerun));
    changed_scripts::check(&session.store, &rerun_ids, args.script)?;
    let exit = resubmit_all(&session, &selection, &jobs, &overrides, args);

    if !unconfirmed_ids.is_empty() {
        let ids = join_ids(&unconfirmed_ids);
        let hint =
            format!("if their hosts stay down, run: peermon cancel --force {ids} && peermon rerun --force {ids}");
        return Err(Failure::new(Exit::Failed, "jobs that may still be running have not been rerun", hint));
    }
    if selection.is_incomplete {
        return Ok(Exit::Failed);
    }
    if selection.ids.is_empty() {
        console.info("no selected job needs a rerun");
    }
    Ok(exit)
}

/// Replaces the hint of a failed selection if the command line was `rerun JOB -- WORD...`, with arguments on both sides
/// of `--`. The words were read as jobs, but were probably meant as a new command.
fn add_command_hint(failure: Failure, args: &RerunArgs) -> Failure {
    let trailing_count = env::args_os().skip_while(|word| word != "--").skip(1).count();
    if trailing_count == 0 || trailing_count == args.jobs.len() {
        return failure;
    }
    let hint = "rerun repeats the job's own command; to change it, use 'peermon run --detach -- COMMAND'";
    Failure { hint: hint.to_owned(), ..failure }
}

/// Reports each selected job that it does not submit.
fn resubmit_all(
    session: &JobSession,
    selection: &Selection,
    jobs: &BTreeMap<JobId, &Job>,
    overrides: &Overrides,
    args: &RerunArgs,
) -> Exit {
    let mut exit = Exit::Success;
    let mut failures = FailureCounts::default();
    let mut skipped_ids = Vec::new();
    for id in &selection.ids {
        let result = require_record(&selection.snapshot, *id, "command").and_then(|record| {
            check_state(session, &selection.snapshot, jobs[id], args.force)?;
            if args.max_running.is_some() && record.name.is_empty() {
                let message = format!("job {id} has no --name, which --max-running needs");
                return Err(Failure::new(Exit::Failed, message, "rerun it without that option"));
            }

            let is_explicit = selection.explicit_ids.contains(id);
            // Repeated login failures skip every job with that login. Other failures skip only jobs not given by id.
            if failures.has_login_failed(record) || !is_explicit && failures.have_similar_jobs_failed(record) {
                skipped_ids.push(*id);
            } else if let Some(status) = resubmit(session, record, overrides, args.script)? {
                failures.record(record, status);
                if !status.success() {
                    exit = Exit::Failed;
                }
            }
            Ok(())
        });
        if let Err(failure) = result {
            session.console.print_failure(&failure);
            exit = Exit::Failed;
        }
    }

    if !skipped_ids.is_empty() {
        let message = format!(
            "skipped after {CONSECUTIVE_FAILURES_MAX} similar submissions had failed: {}",
            join_ids(&skipped_ids)
        );
        let hint = "correct the cause and repeat the command, or give these ids to try them nevertheless";
        session.console.print_failure(&Failure::new(Exit::Failed, message, hint));
    }
    exit
}

fn can_be_rerun(state: JobState) -> bool {
    state.is_failure() || state == JobState::Cancelled
}

fn check_state(session: &JobSession, snapshot: &JobSnapshot, job: &Job, is_forced: bool) -> Result<(), Failure> {
    let id = job.summary.id;
    let state = job.summary.state;
    if !can_be_rerun(state) {
        let hint = "only jobs that failed, timed out, were lost or were cancelled can be rerun";
        return Err(Failure::new(Exit::Failed, format_args!("job {id} is {}", state.name()), hint));
    }

    // The loss is unconfirmed if no end is recorded, or if `cancel --force` recorded it, which leaves a cancel request.
    let is_unconfirmed = job.end().is_none() || session.store.cancel_request(id).is_some();
    let is_unavailable = |name: &str| snapshot.host(name).is_none_or(|host| !host.state.is_available());
    // A job on several hosts may still have a process (a *rank*) on one that is unavailable.
    let has_unavailable_rank =
        job.summary.hosts.len() > 1 && job.summary.hosts.iter().any(|name| is_unavailable(name.as_str()));
    let may_be_running =
        state == JobState::Lost && (is_unconfirmed || has_unavailable_rank || job.has_leftover_processes());
    // Refuse to start a second copy of a job that may be running. If it has already been rerun, `resubmit` reports that
    // instead.
    if may_be_running && !is_forced && session.store.read_rerun(id).is_none() {
        let note = job.note.as_ref().map_or_default(|note| format!(": {note}"));
        let message = format!("job {id} is lost, but may still be running{note}");
        return Err(Failure::new(Exit::Failed, message, "use --force to submit it again nevertheless"));
    }
    Ok(())
}

/// Returns the status of the submitting process, which reports its own errors. Returns `None` if another command has
/// rerun the job, or holds the lock to do so.
fn resubmit(
    session: &JobSession,
    record: &JobRecord,
    overrides: &Overrides,
    script: Option<ScriptVersion>,
) -> Result<Option<ExitStatus>, Failure> {
    let id = record.id;
    let store = &session.store;
    let console = session.console;
    let to_failure = |error: io::Error| Failure::new(Exit::Failed, format_args!("cannot rerun job {id}: {error}"), "");

    let saved = store.saved_submission(id).map_err(to_failure)?;
    // The lock keeps two commands from rerunning one job. A locking error is ignored, because only one command can
    // create the new job's record anyway.
    let lock = saved.as_ref().map(|_| store.lock_saved_submission(id));
    if let Some(rerun) = store.read_rerun(id) {
        store.remove_saved_submission(id);
        console.info(format_args!("job {id} has already been rerun as {}", rerun.id));
        return Ok(None);
    }
    if matches!(lock, Some(Ok(None))) {
        console.info(format_args!("another command is rerunning job {id}"));
        return Ok(None);
    }

    let Some(Ok(mut submission)) = saved.map(|bytes| Submission::decode(&*bytes)) else {
        let message = format!("cannot rerun job {id}: its environment was not kept, or is no longer available");
        let hint = format!("to submit it from this shell, run: {}", overrides.describe_command(record));
        return Err(Failure::new(Exit::Failed, message, hint));
    };

    // The saved arguments of `peermon run` end with the job's own command. Detach that part while the overrides are
    // applied, so that they change only the options of `run`.
    let command = submission.arguments.split_off(submission.arguments.len().saturating_sub(record.command.len()));
    overrides.apply(&mut submission.arguments);
    submission.arguments.extend(command);
    if script == Some(ScriptVersion::Current) {
        submission.forget_script_text();
    }

    let status =
        submission.spawn_rerun_process(&overrides.variables).and_then(|mut child| child.wait()).map_err(to_failure)?;
    if status.success() {
        store.remove_saved_submission(id);
    } else {
        console.info(format_args!("job {id} has not been rerun"));
    }
    Ok(Some(status))
}
