//! `peermon logs`: prints the output of detached jobs.

pub mod args;
mod lookup;
mod output;
mod progress_bars;
mod repeats;

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::{io, thread};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::{UNTRUSTED_LINE_CHARS_MAX, excerpt, sweeps};
use crate::jobs::control::log;
use crate::jobs::control::remote::{RemoteError, RemoteHost};
use crate::jobs::detached;
use crate::jobs::lookup::attempts::{AttemptWatcher, describe_retry};
use crate::jobs::lookup::select::{Scope, Selection, select};
use crate::jobs::lookup::session::{JobLocation, JobSession, JobSnapshot};
use crate::jobs::lookup::survey::{Job, survey};
use crate::jobs::lookup::watch::{
    JobWatcher, POLL_INTERVAL, describe_job_end, describe_job_state, record_failure, require_record,
};
use crate::jobs::lookup::{NO_JOB_IN_STATE_MESSAGE, deferred_cancel};
use crate::jobs::records::{JobProgress, JobRecord, StartRecord};
use crate::model::job::{JobId, JobState};
use crate::os::fs::nfs;
use crate::os::shell;
use args::LogsArgs;
use output::LogOutput;

/// Whether the reader has closed the output, as `head` does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OutputState {
    Open,
    Closed,
}

/// Prints every log that it can, and fails if there is one that it cannot.
pub fn run(args: &LogsArgs, console: &Console) -> Result<Exit, Failure> {
    let session = JobSession::open(&args.client, console)?;
    // Restart stalled jobs. Skip this for a long queue that is running normally, because listing it is slow.
    if !detached::has_long_running_queue(&session.store) {
        session.resume_stalled_jobs();
    }

    let selection = match lookup::select_by_ids(&session, args) {
        Some(selection) => selection,
        None => select(&session, &args.jobs, &args.filter, Scope::LatestBatch)?.require_all()?,
    };
    // Compare the commands before the filter applies, because what all failed jobs share may be why they failed.
    let differences = if console.is_terminal() { command_differences(&selection.snapshot) } else { BTreeMap::new() };
    let Selection { snapshot, ids, is_incomplete, .. } = selection.narrow(&session, &args.filter);
    // Resume any cancellations that have not reached their hosts.
    deferred_cancel::resume(&session, &snapshot);
    if ids.is_empty() {
        console.info(NO_JOB_IN_STATE_MESSAGE);
    }

    // `survey` finds out the current state of each job. It is needed only to say why a job is waiting.
    let has_waiting_job = snapshot.stored.iter().any(|job| job.progress == JobProgress::Waiting);
    let surveyed_jobs = if has_waiting_job { survey(&session, &snapshot, false) } else { Vec::new() };

    // The selection is incomplete if a job that the user may mean has an unusable record.
    let mut exit = if is_incomplete { Exit::Failed } else { Exit::Success };
    for (index, &id) in ids.iter().enumerate() {
        let result = require_record(&snapshot, id, "output").and_then(|record| {
            if ids.len() > 1 {
                let difference = differences.get(&id).map(|part| format!(": {part}")).unwrap_or_default();
                let separator = if index == 0 { "" } else { "\n" };
                console.print(&format!("{separator}==> {id} {}{difference} <==\n", title(record)))?;
            }
            let surveyed = surveyed_jobs.iter().find(|job| job.summary.id == id);
            print_attempts(&session, &snapshot, record, surveyed, args, LogOutput::new(args))
        });
        match result {
            Ok(OutputState::Open) => {}
            Ok(OutputState::Closed) => break,
            Err(failure) => {
                console.print_failure(&failure);
                if exit == Exit::Success {
                    exit = failure.exit;
                }
            }
        }
    }
    Ok(exit)
}

fn title(record: &JobRecord) -> String {
    let title = if record.name.is_empty() { shell::join(&record.command) } else { record.name.clone() };
    excerpt(&title, UNTRUSTED_LINE_CHARS_MAX)
}

/// The words that tell each job's command from those of the others with the same title, such as `--lr 0.1`.
fn command_differences(snapshot: &JobSnapshot) -> BTreeMap<JobId, String> {
    let records = snapshot.stored.iter().map(|job| &job.record);
    sweeps::differences(records.map(|record| (record.id, title(record), shell::join(&record.command))))
}

/// Prints the log of one attempt, and then calls itself for the retry, if there is one. With `--follow`, it waits for
/// the attempt to end before it looks for the retry.
fn print_attempts(
    session: &JobSession,
    snapshot: &JobSnapshot,
    record: &JobRecord,
    surveyed: Option<&Job>,
    args: &LogsArgs,
    output: LogOutput,
) -> Result<OutputState, Failure> {
    let result = print_job(session, snapshot, record, surveyed, args, &output);
    if !record.has_retries_left() || matches!(result, Ok(OutputState::Closed)) {
        return result;
    }
    // The attempt may have failed together with the host that has its log.
    if let Err(failure) = &result {
        session.console.warn(&failure.message);
    }

    if args.follow {
        let mut watcher = JobWatcher::new(session, [record.id]);
        let mut attempt = AttemptWatcher::new(&session.store, session.console, record);
        while !matches!(attempt.progress(&mut watcher)?, Some(JobProgress::Ended(..))) {
            thread::sleep(POLL_INTERVAL);
        }
    }

    let mut output_state = OutputState::Open;
    if let Some(next) = session.store.next_attempt(record) {
        session.console.info(describe_retry(record.id, &next));
        output.repeats().start_next_attempt();
        // If both attempts share a log, keep the output's state, so that text is not printed twice.
        let output = if next.log == record.log { output } else { LogOutput::new(args) };
        output_state = print_attempts(session, snapshot, &next, None, args, output)?;
    }
    match result {
        Ok(_) => Ok(output_state),
        Err(failure) => Err(Failure { message: format!("the output of job {} is incomplete", record.id), ..failure }),
    }
}

/// Prints one log, from a shared file system or over ssh.
fn print_job(
    session: &JobSession,
    snapshot: &JobSnapshot,
    record: &JobRecord,
    surveyed: Option<&Job>,
    args: &LogsArgs,
    output: &LogOutput,
) -> Result<OutputState, Failure> {
    let id = record.id;
    let console = session.console;
    let mut watcher = JobWatcher::new(session, [id]);
    let mut progress = session.store.progress(id).map_err(|error| record_failure(id, &error))?;
    if let (JobProgress::Waiting, Some(job)) = (&progress, surveyed) {
        let reason = job.note.clone().or(job.summary.reason.map(|reason| reason.to_string()));
        console.info(describe_job_state(id, job.summary.state, None, reason.as_deref()));
    }

    // With `--follow`, wait until the job starts. `Ended(None, _)` is a job that ended without starting.
    let has_ended = matches!(progress, JobProgress::Ended(..));
    let start = loop {
        match progress {
            JobProgress::Started(start) | JobProgress::Ended(Some(start), _) => break start,
            JobProgress::Ended(None, end) => {
                mark_shown(session, record);
                return Err(Failure::new(Exit::Failed, format_args!("no output: {}", describe_job_end(id, &end)), ""));
            }
            JobProgress::Waiting if !args.follow => return Ok(OutputState::Open),
            JobProgress::Waiting => thread::sleep(POLL_INTERVAL),
        }
        progress = watcher.progress(id)?;
    };

    let job_log = JobLog { session, snapshot, record, start: &start, last_lines: args.lines, output };
    let output_state = job_log.print(args.follow.then_some(&mut watcher))?;
    let is_output_open = output_state == OutputState::Open;

    if args.follow
        && is_output_open
        && !record.has_retries_left()
        && let JobProgress::Ended(_, end) = JobWatcher::new(session, [id]).progress(id)?
        && end.state != JobState::Done
    {
        console.info(describe_job_end(id, &end));
    }
    // The user has seen the result if the job had already ended, or if the log was followed to the job's end.
    if has_ended || args.follow && is_output_open && matches!(session.store.progress(id), Ok(JobProgress::Ended(..))) {
        mark_shown(session, record);
    }
    Ok(output_state)
}

/// Records that the user has seen the job's result. A log in a pipe does not count, because it may go to `watch` or
/// cron.
fn mark_shown(session: &JobSession, record: &JobRecord) {
    if session.console.is_terminal() {
        session.store.mark_shown(record);
    }
}

struct JobLog<'a> {
    session: &'a JobSession<'a>,
    snapshot: &'a JobSnapshot,
    record: &'a JobRecord,
    start: &'a StartRecord,
    last_lines: Option<u64>,
    output: &'a LogOutput,
}

impl JobLog<'_> {
    /// Follows the log if there is a `watcher`.
    fn print(&self, watcher: Option<&mut JobWatcher>) -> Result<OutputState, Failure> {
        let place = self.snapshot.owner_process_location(self.record, self.start);
        let JobLocation::Remote { host, ssh } = place.clone() else {
            return self.print_local_file(watcher);
        };

        let path = &self.record.log;
        let id = self.record.id;
        let local_file = nfs::metadata(path).ok().filter(Metadata::is_file);
        let is_current = local_file.as_ref().is_some_and(|file| self.session.store.is_modified_since_start(id, file));
        let has_output = local_file.is_some_and(|file| file.len() > 0);
        // Prefer a local file only if its path has the job's id. Otherwise it may be an unrelated file, as in /tmp. An
        // empty one from before the start was left by an attempt to start the job here.
        if path.to_string_lossy().contains(&id.to_string()) && (has_output || is_current) {
            return self.print_local_file(watcher);
        }

        // To follow the log, name the process that writes it. The remote host sends new output while that one runs.
        let writer = watcher.is_some().then(|| self.start.owner.clone());
        let result = self.session.log_in_unless_failed(&place, || {
            RemoteHost::new(&self.session.settings, &self.session.daemon, &host, self.snapshot.host(&host), &ssh, true)
                .with_recorded_address(&host, self.start.address)
                .print_log(path, self.last_lines, writer, self.output.writer())
        });
        match result {
            Ok(()) => Ok(OutputState::Open),
            Err(RemoteError::OutputClosed) => Ok(OutputState::Closed),
            Err(error @ RemoteError::Login { .. }) if has_output && is_current => {
                self.session.console.warn(format_args!("{host}: {error}; reading {} on this host", path.display()));
                self.print_local_file(watcher)
            }
            Err(error) => {
                let exit = if matches!(error, RemoteError::Login { .. }) { Exit::Network } else { Exit::Failed };
                Err(Failure::new(exit, format_args!("cannot get the log from {host}: {error}"), error.hint(&host)))
            }
        }
    }

    fn print_local_file(&self, mut watcher: Option<&mut JobWatcher>) -> Result<OutputState, Failure> {
        // An error ends the following, and is reported when the caller next reads the record.
        let is_job_running = || {
            watcher
                .as_mut()
                .is_some_and(|watcher| matches!(watcher.progress(self.record.id), Ok(JobProgress::Started(_))))
        };
        match log::copy_and_follow(&self.record.log, self.last_lines, &mut self.output.writer(), is_job_running) {
            Ok(()) => Ok(OutputState::Open),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(OutputState::Closed),
            Err(error) if error.raw_os_error().is_some() => {
                Err(Failure::new(Exit::Failed, format_args!("cannot copy {}: {error}", self.record.log.display()), ""))
            }
            Err(error) => Err(Failure::new(Exit::Failed, error, "")),
        }
    }
}
