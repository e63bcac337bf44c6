//! `peermon wait`: waits for detached jobs and returns their status.

pub mod args;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::{env, process, thread};

use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::config::values::WaitTime;
use crate::jobs::lookup::attempts::{AttemptWatcher, describe_retry};
use crate::jobs::lookup::deferred_cancel;
use crate::jobs::lookup::select::{Scope, Selection, select};
use crate::jobs::lookup::session::JobSession;
use crate::jobs::lookup::watch::{JobWatcher, POLL_INTERVAL, require_record};
use crate::jobs::records::{EndRecord, JobProgress, JobRecord, StoredJob};
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::model::Timestamp;
use crate::model::job::{JobId, JobState};
use crate::model::parse::duration::format_limit;
use crate::os::clock;
use crate::os::fs::nfs;
use crate::os::process::background::JOB_ID_VAR;
use args::WaitArgs;

/// As with timeout(1).
const EXIT_TIMED_OUT: i32 = 124;

/// The status of a command that SIGTERM ended.
const EXIT_TERMINATED: i32 = 128 + 15;

/// Exits with the status of the jobs. Returns only if peermon itself fails.
pub fn run(args: &WaitArgs, console: &Console) -> Result<Exit, Failure> {
    process::exit(wait(args, console).map_err(Failure::with_wrapper_exit_code)?)
}

fn wait(args: &WaitArgs, console: &Console) -> Result<i32, Failure> {
    let started = clock::now();
    // This command shows no hosts.
    demo::suppress_notice();
    let session = JobSession::open(&args.client, console)?;
    session.resume_stalled_jobs();

    let Selection { ids, mut explicit_ids, snapshot, is_incomplete, .. } = select_detached_jobs(&session, args)?;
    let mut watcher = JobWatcher::new(&session, ids.iter().copied());
    let directories = output_directories(&snapshot.stored, &ids);
    let records_by_id: BTreeMap<_, _> = snapshot.stored.iter().map(|job| (job.record.id, &job.record)).collect();
    let mut remaining: VecDeque<JobRecord> = ids.iter().map(|id| records_by_id[id].clone()).collect();

    let mut records = Vec::new();
    let mut failed_jobs = Vec::new();
    while let Some(record) = remaining.pop_front() {
        let id = record.id;
        let Some(end) = wait_for_attempt(&session, &mut watcher, &record, started, args.timeout)? else {
            return Ok(EXIT_TIMED_OUT);
        };

        // A retry (`--retries`) is a new job with its own id. It is awaited next, and its result replaces this one.
        if let Some(next) = session.store.next_attempt(&record) {
            console.info(describe_retry(id, &next));
            if explicit_ids.contains(&id) {
                explicit_ids.insert(next.id);
            }
            watcher.add_jobs([next.id]);
            remaining.push_front(next);
        } else if end.state != JobState::Done {
            failed_jobs.push((id, exit_code(&end)));
        }
        records.push(record);

        if remaining.is_empty() {
            // If a failed job has been rerun, wait for the rerun and use its result instead, unless the job was given
            // by id.
            failed_jobs.retain(|(id, _)| {
                if explicit_ids.contains(id) {
                    return true;
                }
                let Some(rerun) = session.store.read_rerun(*id) else { return true };
                remaining.push_back(rerun);
                false
            });
            watcher.add_jobs(remaining.iter().map(|record| record.id));
        }
    }

    // The user's next command probably reads what the jobs have written on other hosts.
    directories.into_iter().for_each(nfs::revalidate_ancestors);

    for record in &records {
        session.store.mark_shown(record);
    }
    suggest_logs(&session, &failed_jobs);

    // The first failure decides the status. If the selection skipped a job because its record is unusable, success
    // cannot be reported.
    match failed_jobs.first() {
        Some((_, code)) => Ok(*code),
        None if is_incomplete => Err(Failure::new(
            Exit::Failed,
            "the result of a skipped job is unknown",
            "to wait only for the other jobs, give their ids",
        )),
        None => Ok(0),
    }
}

/// Returns `None` if the timeout, which counts from `started`, is reached first.
fn wait_for_attempt(
    session: &JobSession,
    watcher: &mut JobWatcher,
    record: &JobRecord,
    started: Timestamp,
    timeout: Option<WaitTime>,
) -> Result<Option<EndRecord>, Failure> {
    let mut attempt = AttemptWatcher::new(&session.store, session.console, record);
    loop {
        let state = match attempt.progress(watcher)? {
            Some(JobProgress::Ended(_, end)) => return Ok(Some(end)),
            Some(JobProgress::Waiting) => "has not started",
            Some(JobProgress::Started(_)) => "has not ended",
            None => "has not been retried yet",
        };
        if let Some(WaitTime(timeout)) = timeout
            && clock::now().since(started) >= timeout
        {
            session.console.info(format_args!("timed out after {}; job {} {state}", format_limit(timeout), record.id));
            return Ok(None);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Names the log of the first job that started and then failed.
fn suggest_logs(session: &JobSession, failed_jobs: &[(JobId, i32)]) {
    let mut jobs = failed_jobs.iter().filter_map(|(id, _)| session.store.load(*id).ok());
    let first = jobs.find(|job| matches!(&job.progress, JobProgress::Ended(Some(_), end) if end.state.is_failure()));
    if let Some(job) = first {
        session.console.info(format_args!("to see the output, run 'peermon logs {}'", job.record.id));
    }
}

/// The directories in which the jobs `ids` run and write their logs.
fn output_directories<'a>(jobs: &'a [StoredJob], ids: &[JobId]) -> BTreeSet<&'a Path> {
    let ids: BTreeSet<JobId> = ids.iter().copied().collect();
    let mut directories = BTreeSet::new();
    for StoredJob { record, .. } in jobs.iter().filter(|job| ids.contains(&job.record.id)) {
        directories.extend(record.log.parent());
        directories.extend(record.submission.as_ref().map(|submission| Path::new(&submission.directory)));
    }
    directories
}

fn select_detached_jobs(session: &JobSession, args: &WaitArgs) -> Result<Selection, Failure> {
    let scope = if args.all { Scope::Outstanding } else { Scope::LatestBatch };
    let mut selection = select(session, &args.jobs, &args.filter, scope)?.require_all()?.narrow(session, &args.filter);
    deferred_cancel::resume(session, &selection.snapshot);

    // Only jobs with a record have an exit status.
    let recorded_ids: BTreeSet<JobId> = selection.snapshot.stored.iter().map(|job| job.record.id).collect();
    for id in selection.ids.iter().filter(|id| !recorded_ids.contains(id)) {
        require_record(&selection.snapshot, *id, "exit status")?;
    }

    // A job that waits for a pattern would otherwise wait for itself.
    let enclosing_job = env::var(JOB_ID_VAR).ok().and_then(|id| id.parse().ok());
    let is_enclosing_job = |id: &JobId| Some(*id) == enclosing_job && !selection.explicit_ids.contains(id);
    selection.ids.retain(|id| !is_enclosing_job(id));
    Ok(selection)
}

/// Only a job that is done gives 0, even if a stopped command exited with 0.
fn exit_code(end: &EndRecord) -> i32 {
    let command_exit_code = end.exit_code.filter(|code| (1..=255).contains(code));
    match end.state {
        JobState::Done => 0,
        JobState::Timeout => EXIT_TIMED_OUT,
        JobState::Cancelled => command_exit_code.unwrap_or(EXIT_TERMINATED),
        JobState::Lost => EXIT_SSH_FAILED,
        JobState::Failed | JobState::Waiting | JobState::Running | JobState::Stalled => {
            command_exit_code.unwrap_or(Exit::WrapperFailed as i32)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_is_zero_only_for_successful_job() {
        for (state, command_exit_code, expected) in [
            (JobState::Done, Some(0), 0),
            (JobState::Failed, Some(3), 3),
            (JobState::Failed, Some(256), 125),
            (JobState::Failed, None, 125),
            (JobState::Cancelled, Some(137), 137),
            (JobState::Cancelled, Some(0), 143),
            (JobState::Timeout, Some(0), 124),
            (JobState::Lost, None, 255),
        ] {
            assert_eq!(
                exit_code(&EndRecord::now(state, command_exit_code, None)),
                expected,
                "{state:?}, {command_exit_code:?}"
            );
        }
    }
}
