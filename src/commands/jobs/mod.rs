//! `peermon jobs`, and the view of a user's jobs that `logs`, `cancel` and `wait` share with it.
//!
//! A [`session`] takes a snapshot of the daemon's list and the user's records, in which [`select`] finds the jobs that the
//! user names. [`survey`] asks hosts about the jobs that they no longer list, and gives each job its `state`.

pub mod args;
pub(super) mod deferred_cancel;
pub(super) mod select;
pub(super) mod session;
mod state;
pub(super) mod survey;
pub(super) mod watch;

use std::collections::BTreeSet;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::jobs::{self, DetachedJobDetails, JobRow};
use crate::facts::QueueState;
use crate::launch::job::records::{JobProgress, StoredJob};
use crate::launch::job::sweep::AvoidedHosts;
use crate::os::clock;
use args::{CompletionKind, JobsArgs};
use session::{JobSession, JobSnapshot};
use survey::Job;

/// How long a job stays in the list after its end.
const ENDED_JOB_DISPLAY_SECONDS: u64 = 7 * 24 * 3600;

/// Lists jobs.
pub fn run(args: &JobsArgs, console: &Console) -> Result<Exit, Failure> {
    let session = JobSession::open(&args.client, console)?;
    if let Some(kind) = args.words {
        return console.print(&completion_words(&session, kind)?).map(|()| Exit::Success);
    }
    let mut snapshot = session.snapshot(!args.all)?;
    snapshot.stored.retain(|job| !session.store.remove_if_expired(job));
    let mut jobs = survey::survey(&session, &snapshot, false);
    jobs.retain(|job| if args.all { job.is_cancellable() } else { job.stored.as_ref().is_none_or(is_recent) });

    let details: Vec<Option<DetachedJobDetails>> = jobs.iter().map(record_details).collect();
    let available_memory_mib =
        snapshot.table.as_ref().and_then(|table| QueueState::most_available_memory_mib(&table.hosts));
    let rows: Vec<JobRow> = jobs
        .iter()
        .zip(&details)
        .map(|(job, record)| JobRow { summary: &job.summary, record: record.as_ref(), available_memory_mib })
        .collect();
    console.print(&if args.json {
        jobs::format_json(&rows, &snapshot.list)
    } else {
        jobs::format_table(&rows, args.all, console.colour_style())
    })?;
    if rows.is_empty() && !args.json && snapshot.daemon_error.is_none() {
        console.info(if args.all { "no job is running or waiting" } else { "you have no jobs" });
    }
    for (id, error) in &snapshot.unusable_records {
        console.warn(format_args!("skipped the record of job {id}: {error}"));
    }
    for notice in jobs::notices(&snapshot.list).into_iter().chain(AvoidedHosts::of_store(&session.store).warnings()) {
        console.warn(notice);
    }
    session.resume_stalled_jobs();
    deferred_cancel::resume(&session, &snapshot);
    match snapshot.daemon_error {
        Some(failure) => {
            let omitted_job_kinds = if args.all { "foreground jobs and other users' jobs" } else { "foreground jobs" };
            Err(Failure { message: format!("{omitted_job_kinds} are not listed: {}", failure.message), ..failure })
        }
        None => Ok(Exit::Success),
    }
}

fn is_recent(job: &StoredJob) -> bool {
    !matches!(&job.progress, JobProgress::Ended(_, end) if clock::wall_seconds().saturating_sub(end.at) > ENDED_JOB_DISPLAY_SECONDS)
}

fn record_details(job: &Job) -> Option<DetachedJobDetails> {
    let record = &job.stored.as_ref()?.record;
    Some(DetachedJobDetails {
        exit_code: job.end().and_then(|end| end.exit_code),
        reason: job.note.clone(),
        command: record.command.clone(),
        log: record.log.to_string_lossy().into_owned(),
        submitted_at: record.submitted_at,
        started_at: job.start().map(|start| start.at),
        ended_at: job.end().map(|end| end.at),
    })
}

/// Ids and names, one per line. Nothing here may be slow or change a job.
fn completion_words(session: &JobSession, kind: CompletionKind) -> Result<String, Failure> {
    let mut snapshot = match kind {
        CompletionKind::Detached => session.add_stored_jobs(JobSnapshot::default())?,
        CompletionKind::Unfinished => session.snapshot(true)?,
    };
    snapshot.stored.retain(is_recent);
    // bash expands the words that it offers.
    let is_shell_safe = |name: &str| {
        name.starts_with(char::is_alphanumeric)
            && name.chars().all(|char| char.is_alphanumeric() || "-_.+".contains(char))
    };
    let mut words = BTreeSet::new();
    for job in select::candidates(&snapshot).iter().filter(|job| job.is_unfinished || kind == CompletionKind::Detached)
    {
        words.insert(format!("{}\n", job.id));
        words.extend(is_shell_safe(job.name).then(|| format!("{}\n", job.name)));
    }
    Ok(words.into_iter().collect())
}
