//! Changes the limit of jobs that were submitted on this host, for `peermon limit`.
//!
//! The new limit is stored first, so that it survives a crash. The command then waits for the *runner*, the process
//! that serves the queue, to [confirm](super::confirmation) that no job can start against it.

use serde::{Deserialize, Serialize};

use super::queue::Queue;
use super::{Submission, confirmation, resume_local_jobs, submit};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::records::{JobProgress, JobRecord, JobStore, StoredJob, local_hostname};
use crate::model::job::JobId;

/// What has become of the jobs. Another host receives it as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LimitReport {
    pub changed: Vec<JobId>,
    pub refused: Vec<(JobId, Refusal)>,
    /// Whether a job with `--wait TIME` has been paused.
    pub has_paused_wait_limit: bool,
}

/// Why `--max-running` would refuse a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("a limit applies only to jobs that 'run --detach' has queued")]
    NotQueued,
    #[error("a limit applies only to jobs with a --name")]
    NoName,
    #[error("a limit needs a saved copy of the job's environment (ssh.keep_environment)")]
    NoEnvironment,
}

/// Gives unfinished jobs of this host the limit, and returns once it is in force.
pub(crate) fn change(
    store: &JobStore,
    jobs: &[&StoredJob],
    limit: Option<u32>,
    console: &Console,
) -> Result<LimitReport, Failure> {
    let mut report = LimitReport::default();
    let mut records = Vec::new();
    for job in jobs {
        match find_refusal(store, job) {
            Some(refusal) => report.refused.push((job.record.id, refusal)),
            None => records.push(&job.record),
        }
    }
    if records.is_empty() {
        return Ok(report);
    }

    let host = local_hostname();
    store.change_limits(&host, &records, limit).map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot store the limit in {}: {error}", store.path().display()), "")
    })?;
    enforce(store, &Queue::of_host(store, &host), console).map_err(|failure| Failure {
        message: format!("the limit is stored, but may not be in force yet: {}", failure.message),
        ..failure
    })?;

    report.changed = records.iter().map(|record| record.id).collect();
    report.has_paused_wait_limit = limit == Some(0) && records.iter().any(|record| has_wait_limit(store, record));
    Ok(report)
}

fn find_refusal(store: &JobStore, StoredJob { record, progress }: &StoredJob) -> Option<Refusal> {
    if record.name.is_empty() {
        return Some(Refusal::NoName);
    }

    // A job outside the queue has no record until it starts.
    if *progress != JobProgress::Waiting && read_submission(store, record).is_some_and(|job| job.is_attended) {
        return Some(Refusal::NotQueued);
    }

    // A job that has just succeeded or been retried has lost its copy too.
    let has_ended = || matches!(store.progress(record.id), Ok(JobProgress::Ended(..)));
    if !store.has_saved_submission(record.id) && !has_ended() {
        return Some(Refusal::NoEnvironment);
    }
    None
}

fn enforce(store: &JobStore, queue: &Queue, console: &Console) -> Result<(), Failure> {
    // The runner of an earlier release does not read changed limits.
    if let Some(runner) = queue.runner()
        && runner.is_running() == Some(true)
        && submit::runs_other_executable(runner.pid)
    {
        submit::replace_runner(store, queue)?;
        confirmation::wait_until(queue, || Ok(runner.is_running() != Some(true)))?;
    }

    resume_local_jobs(store, console);
    confirmation::request(store, queue)
}

/// Reading the submissions of a whole sweep would be slow, so only those of jobs with the option are read.
fn has_wait_limit(store: &JobStore, record: &JobRecord) -> bool {
    let mut options = record.submission.iter().flat_map(|details| &details.options);
    options.any(|word| word.starts_with("--wait"))
        && read_submission(store, record).is_some_and(|job| job.wait_limit.is_some())
}

fn read_submission(store: &JobStore, record: &JobRecord) -> Option<Submission> {
    Submission::decode(&*store.saved_submission(record.id).ok()??).ok()
}
