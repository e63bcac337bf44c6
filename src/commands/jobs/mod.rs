//! `peermon jobs`: lists jobs, or shows some in full.

pub mod args;
mod filters;
mod live;

use std::collections::{BTreeMap, BTreeSet};

use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::job_details::format_details;
use crate::cli::render::jobs::{self, DetachedJobDetails, JobRow};
use crate::cli::time::format_rfc3339;
use crate::facts::QueueState;
use crate::jobs::detached::story;
use crate::jobs::execution::usage::published::MemoryUse;
use crate::jobs::lookup::select::{self, Scope, Selection};
use crate::jobs::lookup::session::{JobSession, JobSnapshot};
use crate::jobs::lookup::survey::Job;
use crate::jobs::lookup::{NO_JOB_IN_STATE_MESSAGE, deferred_cancel, is_recent, omissions, other_users, watch};
use crate::jobs::records::{EndRecord, JobStore, rerun_id};
use crate::jobs::sweep::AvoidedHosts;
use crate::model::job::{JobId, JobState};
use crate::model::job_list::JobScope;
use crate::os::{clock, shell};
use args::{CompletionKind, JobsArgs};

/// Lists jobs.
pub fn run(args: &JobsArgs, console: &Console) -> Result<Exit, Failure> {
    let args = &JobsArgs { all: args.all || !args.user.is_empty(), ..args.clone() };
    let session = JobSession::open(&args.client, console)?;
    if let Some(kind) = args.words {
        return console.print(&completion_words(&session, kind)?).map(|()| Exit::Success);
    }

    let mut listing = Listing::survey(&session, args)?;
    listing.apply_filters(&session, args)?;
    listing.fetch_live_details(&session);
    listing.print(&session, args)?;
    listing.mark_shown(&session, args);
    listing.print_notices(&session, args);

    session.resume_stalled_jobs();
    deferred_cancel::resume(&session, &listing.selection.snapshot);
    listing.into_exit(args)
}

/// The selected jobs, and what is known about them.
struct Listing {
    selection: Selection,
    jobs: Vec<Job>,
    /// The reruns among the selected jobs, including those that a filter hides.
    rerun_ids: BTreeSet<JobId>,
    /// Found before a filter applies, because what all failed jobs share may be why they failed.
    command_differences: BTreeMap<JobId, String>,
    /// Whether the jobs are shown in full, instead of as a table. They are if every job was given by its id.
    shows_details: bool,
    /// The memory of running jobs, if they are shown in full.
    memories: BTreeMap<JobId, MemoryUse>,
}

impl Listing {
    /// Selects the jobs and finds out their states.
    fn survey(session: &JobSession, args: &JobsArgs) -> Result<Self, Failure> {
        let mut selection = select_jobs(session, args)?;
        let reruns = selection.snapshot.stored.iter().filter(|job| job.record.rerun_of().is_some());
        let rerun_ids = reruns.map(|job| job.record.id).collect();
        let records = selection.snapshot.stored.iter().map(|job| &job.record);
        let command_differences =
            jobs::command_differences(records.map(|record| (record.id, &*record.name, shell::join(&record.command))));

        let mut jobs = selection.survey(session, &args.filter);
        if args.jobs.is_empty() && args.filter.is_empty() {
            remove_expired_lost_jobs(&session.store, &mut jobs);
        }

        let shows_details = !args.jobs.is_empty() && selection.ids.iter().all(|id| selection.explicit_ids.contains(id));
        Ok(Self { selection, jobs, rerun_ids, command_differences, shows_details, memories: BTreeMap::new() })
    }

    fn apply_filters(&mut self, session: &JobSession, args: &JobsArgs) -> Result<(), Failure> {
        let Selection { snapshot, explicit_ids, .. } = &self.selection;
        if !args.host.is_empty() {
            let add_expired_hosts = |table| down_hosts::with_expired_hosts(&session.settings, &session.daemon, table);
            let table = snapshot.table.clone().map(add_expired_hosts);
            filters::retain_on_hosts(&mut self.jobs, &args.host, table.as_ref())?;
        }
        filters::retain_of_users(&mut self.jobs, &args.user);

        // Unless jobs are named, `--all` lists those that are unfinished or still have processes. The user's own list
        // also has the detached jobs that ended recently.
        if args.jobs.is_empty() {
            self.jobs.retain(|job| {
                if args.all {
                    job.is_cancellable()
                } else {
                    job.stored.as_ref().is_none_or(|job| is_recent(&session.store, job))
                }
            });
        }

        // Fail with the record's error if a job that was given by id has an unusable record.
        for (id, _) in snapshot.unusable_records.iter().filter(|(id, _)| explicit_ids.contains(id)) {
            watch::require_record(snapshot, *id, "state")?;
        }
        Ok(())
    }

    /// Asks the hosts of running jobs for the details that no record has.
    fn fetch_live_details(&mut self, session: &JobSession) {
        if !self.shows_details {
            return;
        }
        for job in self.jobs.iter_mut().filter(|job| job.summary.state == JobState::Running) {
            let details = live::fetch_details(session, &self.selection.snapshot, job);
            job.note = job.note.take().or(details.note);
            self.memories.extend(details.memory.map(|memory| (job.summary.id, memory)));
        }
    }

    /// A rerun's id is derived from that of the original job. For a job that was given by id, this also looks in the
    /// store, in case the snapshot lacks the rerun.
    fn has_been_rerun(&self, store: &JobStore, id: JobId) -> bool {
        self.rerun_ids.contains(&rerun_id(id))
            || self.selection.explicit_ids.contains(&id) && store.read_rerun(id).is_some()
    }

    fn print(&self, session: &JobSession, args: &JobsArgs) -> Result<(), Failure> {
        let snapshot = &self.selection.snapshot;
        let store = &session.store;
        let details: Vec<Option<DetachedJobDetails>> = self
            .jobs
            .iter()
            .map(|job| {
                let difference = self.command_differences.get(&job.summary.id).cloned();
                record_details(store, job, self.has_been_rerun(store, job.summary.id), difference)
            })
            .collect();
        let available_memory_mib =
            snapshot.table.as_ref().and_then(|table| QueueState::most_available_memory_mib(&table.hosts));
        let domain = if self.shows_details { CommonDomain::default() } else { snapshot.common_domain() };

        let mut rows = Vec::new();
        for (job, record) in self.jobs.iter().zip(&details) {
            let memory = self.memories.get(&job.summary.id);
            rows.push(JobRow {
                summary: &job.summary,
                record: record.as_ref(),
                note: job.note.as_deref(),
                available_memory_mib,
                total_memory_bytes: memory.map(|memory| memory.current_bytes),
                peak_total_memory_bytes: match job.end() {
                    Some(end) => end.usage.and_then(|usage| usage.peak_total_memory_bytes),
                    None => memory.map(|memory| memory.peak_bytes),
                },
                peak_gpu_memory_bytes: match job.end() {
                    Some(end) => end.usage.and_then(|usage| usage.peak_gpu_memory_bytes),
                    None => memory.and_then(|memory| memory.peak_gpu_bytes),
                },
                domain,
            });
        }
        session.console.print(&format_rows(session, snapshot, &rows, args, self.shows_details))
    }

    /// Records that the user has seen the results. Output in a pipe does not count, because it may go to a script.
    fn mark_shown(&self, session: &JobSession, args: &JobsArgs) {
        if session.console.is_terminal() && !args.json {
            for stored in self.jobs.iter().filter(|job| job.end().is_some()).filter_map(|job| job.stored.as_ref()) {
                session.store.mark_shown(&stored.record);
            }
        }
    }

    fn print_notices(&self, session: &JobSession, args: &JobsArgs) {
        let snapshot = &self.selection.snapshot;
        if self.jobs.is_empty() && !args.json && snapshot.daemon_error.is_none() {
            session.console.info(empty_list_message(args));
        }

        // With `--json`, do not warn of a dead host for days, because cron would mail the warning on every run.
        let notices = match &snapshot.table {
            Some(table) if args.all && !args.json => {
                let table = down_hosts::with_expired_hosts(&session.settings, &session.daemon, table.clone());
                down_hosts::job_notices(&snapshot.list, &table)
            }
            _ => jobs::notices(&snapshot.list, snapshot.common_domain()),
        };
        for notice in notices.into_iter().chain(AvoidedHosts::of_store(&session.store).warnings()) {
            session.console.warn(notice);
        }
    }

    /// Fails if the list may lack jobs.
    fn into_exit(self, args: &JobsArgs) -> Result<Exit, Failure> {
        match self.selection.snapshot.daemon_error {
            Some(failure) if !self.shows_details => {
                let omitted = if args.all { "foreground jobs and other users' jobs" } else { "foreground jobs" };
                Err(Failure { message: format!("{omitted} are not listed: {}", failure.message), ..failure })
            }
            _ if self.selection.is_incomplete => Ok(Exit::Failed),
            _ => Ok(Exit::Success),
        }
    }
}

fn format_rows(
    session: &JobSession,
    snapshot: &JobSnapshot,
    rows: &[JobRow],
    args: &JobsArgs,
    shows_details: bool,
) -> String {
    let console = session.console;
    if args.json {
        jobs::format_json(rows, &snapshot.list)
    } else if shows_details {
        let story = |row: &JobRow| story::describe(&session.store, row.summary);
        rows.iter().map(|row| format_details(*row, story(row), format_rfc3339)).collect::<Vec<_>>().join("\n")
    } else if console.is_terminal() {
        jobs::format_for_terminal(rows, args.all, !args.all && args.filter.is_empty(), console.colour_style())
    } else {
        jobs::format_table(rows, args.all, console.colour_style())
    }
}

fn empty_list_message(args: &JobsArgs) -> &'static str {
    match (args.filter.is_empty(), args.all) {
        _ if !args.host.is_empty() || !args.user.is_empty() => "no job matches the filters",
        (false, _) => NO_JOB_IN_STATE_MESSAGE,
        (true, true) => "no job is running or waiting",
        (true, false) => "you have no jobs from the last week",
    }
}

/// Finds the jobs to list. Without JOB arguments or `--failed`, also removes expired records.
fn select_jobs(session: &JobSession, args: &JobsArgs) -> Result<Selection, Failure> {
    // Root may give the ids of other users' jobs on this host. They are shown only if every argument is such an id.
    if let Some((snapshot, own_words)) = other_users::select(session, &args.jobs)
        && own_words.is_empty()
    {
        let ids: Vec<JobId> = snapshot.list.jobs.iter().map(|job| job.id).collect();
        return Ok(Selection { snapshot, explicit_ids: ids.iter().copied().collect(), ids, ..Selection::default() });
    }
    if !args.jobs.is_empty() || args.filter.failed {
        return select::select(session, &args.jobs, &args.filter, Scope::AllBatches)?.require_all();
    }

    let mut snapshot = session.snapshot(if args.all { JobScope::All } else { JobScope::Own })?;
    // Before the survey, any job that has no end may be running.
    snapshot.stored.retain(|job| !session.store.remove_if_expired(job, &|_| true));

    let known: BTreeMap<_, _> = snapshot.stored.iter().map(|job| (job.record.id, &job.progress)).collect();
    let progress = |id| known.get(&id).map_or_else(|| session.store.progress(id), |progress| Ok((*progress).clone()));
    session.store.expire_saved_submissions(progress);

    for (id, error) in &snapshot.unusable_records {
        omissions::warn_of_unusable_record(session, *id, error);
    }
    Ok(Selection { snapshot, ..Selection::default() })
}

/// Removes each lost job whose forced rerun has expired, together with that rerun, from the store and from `jobs`.
fn remove_expired_lost_jobs(store: &JobStore, jobs: &mut Vec<Job>) {
    let lost_ids: BTreeSet<JobId> =
        jobs.iter().filter(|job| job.summary.state == JobState::Lost).map(|job| job.summary.id).collect();
    let may_be_running = |id| !lost_ids.contains(&id);

    let mut removed_ids = BTreeSet::new();
    for stored in jobs.iter().filter_map(|job| job.stored.as_ref()) {
        if let Some(original_id) = stored.record.rerun_of()
            && store.remove_if_expired(stored, &may_be_running)
        {
            removed_ids.extend([stored.record.id, original_id]);
        }
    }
    jobs.retain(|job| !removed_ids.contains(&job.summary.id));
}

fn record_details(
    store: &JobStore,
    job: &Job,
    has_been_rerun: bool,
    difference: Option<String>,
) -> Option<DetachedJobDetails> {
    let record = &job.stored.as_ref()?.record;
    let end = job.end();
    let started_at = job.start().map(|start| start.at);
    let usage = end.and_then(|end| end.usage);
    // The time at which a lost job stopped is unknown.
    let stopped_at = (job.summary.state != JobState::Lost).then(|| end.map_or_else(clock::wall_seconds, |end| end.at));
    // A retry also counts as pending if it was submitted after the list was made, and so is missing from it.
    let is_retry_pending = matches!(job.summary.state, JobState::Failed | JobState::Lost)
        && end.is_none_or(EndRecord::is_retryable)
        && !has_been_rerun
        && (store.may_be_retried(record) || store.next_attempt(record).is_some());

    Some(DetachedJobDetails {
        exit_code: end.and_then(|end| end.exit_code),
        command: record.command.clone(),
        command_text: shell::join(&record.command),
        difference,
        directory: record.submission.as_ref().map(|details| details.directory.clone()),
        options_text: record.submission.as_ref().map(|details| shell::join(&details.options)),
        log: record.log.to_string_lossy().into_owned(),
        last_line: end.and_then(|end| end.last_line.clone()),
        submitted_at: record.submitted_at,
        started_at,
        ended_at: end.map(|end| end.at),
        run_seconds: started_at.zip(stopped_at).and_then(|(start, stop)| stop.saturating_sub(start).try_into().ok()),
        cpu_millis: usage.map(|usage| usage.cpu_millis),
        peak_memory_bytes: usage.map(|usage| usage.peak_memory_bytes),
        rerun_of: record.rerun_of(),
        rerun_as: has_been_rerun.then(|| rerun_id(record.id)),
        attempt: record.attempt().map_or(1, |attempt| attempt.number),
        retries: record.attempt().map_or(0, |attempt| attempt.retries),
        is_retry_pending,
    })
}

/// Ids and names, one per line. Nothing here may be slow or change a job.
fn completion_words(session: &JobSession, kind: CompletionKind) -> Result<String, Failure> {
    let mut snapshot = match kind {
        CompletionKind::Detached => session.add_stored_jobs(JobSnapshot::default())?,
        CompletionKind::Unfinished | CompletionKind::Any => session.snapshot(JobScope::Own)?,
    };
    snapshot.stored.retain(|job| is_recent(&session.store, job));

    // Offer only plain names, because bash expands the words that it offers.
    let is_shell_safe = |name: &str| {
        name.starts_with(char::is_alphanumeric)
            && name.chars().all(|char| char.is_alphanumeric() || "-_.+".contains(char))
    };

    let mut words = BTreeSet::new();
    for job in select::candidates(&session.store, &snapshot)
        .iter()
        .filter(|job| job.is_unfinished || kind != CompletionKind::Unfinished)
    {
        words.insert(format!("{}\n", job.id));
        if is_shell_safe(job.name) {
            words.insert(format!("{}\n", job.name));
        }
    }
    Ok(words.into_iter().collect())
}
