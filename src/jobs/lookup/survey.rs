//! Decides each job's current state for `jobs`, `logs`, `cancel`, `wait` and `rerun`, by merging two sources.
//!
//! The daemon's *list* has the jobs that run or wait on the hosts that answered. The user's *records* are files about
//! detached jobs. A record can be outdated: after a crash, or without a shared home, it still says "started".
//!
//! If the list does not confirm that a started job runs, its host is therefore asked, over ssh if necessary. If that
//! fails, `state` infers whether the job is running or *lost*. A queued job is *stalled* if it will not start until the
//! queue on its *origin*, the submitting host, is resumed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::attempts::awaits_retry;
use super::batch::submission_order;
use super::session::{JobLocation, JobSession, JobSnapshot};
use super::state::{self, HostStatus, StateWithNote};
use crate::jobs::control::remote::RemoteError;
use crate::jobs::control::{Action, Outcome, TargetJob};
use crate::jobs::detached;
use crate::jobs::records::{CancelRequest, EndRecord, JobProgress, StartRecord, StoredJob, local_hostname};
use crate::model::job::{JobId, JobState, JobSummary};
use crate::os::clock;
use crate::os::process::{privileges, processes};

/// Time for an ended job to leave the daemon's list.
const JOB_RELEASE_GRACE_SECONDS: u64 = 5;

#[derive(Clone)]
pub(crate) struct Job {
    /// The row to show. Its `pids` are empty unless the daemon lists the job.
    pub summary: JobSummary,
    /// The record of a detached job.
    pub stored: Option<StoredJob>,
    /// An explanation of the state.
    pub note: Option<String>,
    /// Whether the job counts as running although no daemon lists it and its host cannot be asked.
    pub is_presumed_running: bool,
    /// Whether it waits with a limit of 0.
    pub is_paused: bool,
}

impl Job {
    pub fn start(&self) -> Option<&StartRecord> {
        match &self.stored.as_ref()?.progress {
            JobProgress::Started(start) | JobProgress::Ended(Some(start), _) => Some(start),
            JobProgress::Waiting | JobProgress::Ended(None, _) => None,
        }
    }

    pub fn end(&self) -> Option<&EndRecord> {
        match &self.stored.as_ref()?.progress {
            JobProgress::Ended(_, end) => Some(end),
            JobProgress::Waiting | JobProgress::Started(_) => None,
        }
    }

    /// Whether there is something to cancel. That includes the background processes of a job that has ended.
    pub fn is_cancellable(&self) -> bool {
        matches!(self.summary.state, JobState::Waiting | JobState::Running | JobState::Stalled)
            || self.has_leftover_processes()
    }

    /// Whether the daemon still lists processes of a job that ran and ended at least 5 s ago.
    pub fn has_leftover_processes(&self) -> bool {
        let is_past_release_grace =
            |end: &EndRecord| clock::wall_seconds().saturating_sub(end.at) >= JOB_RELEASE_GRACE_SECONDS;
        !self.summary.pids.is_empty() && self.start().is_some() && self.end().is_some_and(is_past_release_grace)
    }
}

/// Returns the jobs of `snapshot`: running ones, waiting ones in the daemon's order, stalled ones, and then those that
/// have ended, latest first.
pub(crate) fn survey(session: &JobSession, snapshot: &JobSnapshot, may_prompt: bool) -> Vec<Job> {
    let positions: BTreeMap<_, _> = snapshot.list.jobs.iter().enumerate().map(|(index, job)| (job.id, index)).collect();
    let listed = |id: JobId| positions.get(&id).map(|index| &snapshot.list.jobs[*index]);
    let mut end_results_by_job = check_started_jobs(session, snapshot, listed, may_prompt);
    let user = processes::user_name(privileges::current_uid());
    let local_host = local_hostname();
    let mut stalled_jobs_by_origin = BTreeMap::new();

    let mut jobs = BTreeMap::new();
    for summary in &snapshot.list.jobs {
        let is_own_running_job = summary.is_own && summary.state == JobState::Running;
        let note = if is_own_running_job { session.store.note(summary.id) } else { None };
        let job = Job { summary: summary.clone(), stored: None, note, is_presumed_running: false, is_paused: false };
        jobs.insert(summary.id, job);
    }

    for mut stored in snapshot.stored.iter().cloned() {
        let id = stored.record.id;
        let origin = stored.record.origin.clone();
        let job_end_result = end_results_by_job.remove(&id);
        let is_unconfirmed = matches!(job_end_result, Some(Err(_))) && listed(id).is_none();
        // A started job counts as running unless its host has reported an end. So does a job that was recorded as lost,
        // but is listed again.
        if let Some(start) = snapshot.unfinished_start(&stored).cloned() {
            stored.progress = match &job_end_result {
                Some(Ok(Some(end))) => JobProgress::Ended(Some(start), end.clone()),
                _ => JobProgress::Started(start),
            };
        }

        let mut stall_reason = None;
        let mut delay_cause = None;
        let mut is_paused = false;
        if stored.progress == JobProgress::Waiting {
            let stalled_jobs = stalled_jobs_by_origin
                .entry(origin.clone())
                .or_insert_with(|| detached::stalled(&session.store, &origin));
            stall_reason = stalled_jobs.reason(id, listed(id).is_some());
            delay_cause = stalled_jobs.delay_cause(id);
            is_paused = stalled_jobs.is_paused(&stored.record);
        }
        // The job may only look stalled because it has just started, and the queue's process has exited.
        if stall_reason.is_some()
            && let Ok(progress) = session.store.progress(id)
        {
            stored.progress = progress;
        }

        let (state, mut note): StateWithNote = match (&stored.progress, job_end_result) {
            (JobProgress::Ended(_, end), _) => (end.state, end.message.clone()),
            (JobProgress::Started(start), Some(Err(error))) => {
                let host = snapshot.owner_process_host(&stored.record, start);
                let status = if listed(id).is_some() { HostStatus::Unknown } else { host_status(snapshot, &host) };
                state::infer_unconfirmed_job_state(&host, status, &error)
            }
            (JobProgress::Started(_), _) => (JobState::Running, session.store.note(id)),
            (JobProgress::Waiting, _) => match (stall_reason, listed(id)) {
                (Some(reason), _) if origin == local_host => (JobState::Stalled, Some(reason)),
                (Some(reason), _) => (JobState::Stalled, Some(format!("{reason}; {}", state::resume_hint(&origin)))),
                (None, Some(listed)) => (listed.state, delay_cause),
                (None, None) if origin == local_host => (JobState::Waiting, delay_cause),
                (None, None) => {
                    let host = snapshot.submit_host_name(&stored.record);
                    let age = seconds_since(stored.record.submitted_at);
                    state::infer_unlisted_job_state(&host, host_status(snapshot, &host), age.into())
                }
            },
        };

        if matches!(stored.progress, JobProgress::Started(_))
            && let Some(request) = session.store.cancel_request(id)
        {
            note = Some(state::describe_cancel_request(request, note));
        }
        if awaits_retry(&session.store, &stored) {
            note = Some(note.map_or_else(|| "retry pending".to_owned(), |note| format!("retry pending; {note}")));
        }

        let job = merge_record_and_summary(stored, listed(id), (state, note), &user, snapshot);
        jobs.insert(id, Job { is_presumed_running: is_unconfirmed && state == JobState::Running, is_paused, ..job });
    }

    let mut jobs: Vec<Job> = jobs.into_values().collect();
    sort_for_display(&mut jobs, &positions);
    move_up_first_jobs(&mut jobs);
    jobs
}

/// `positions` gives the index of each job in the daemon's list.
fn sort_for_display(jobs: &mut [Job], positions: &BTreeMap<JobId, usize>) {
    jobs.sort_by_cached_key(|job| {
        let state_rank = [JobState::Running, JobState::Waiting, JobState::Stalled]
            .iter()
            .position(|state| *state == job.summary.state);
        let position = if state_rank.is_some() { positions.get(&job.summary.id).copied() } else { None };
        let submitted_at = job.stored.as_ref().map(|stored| submission_order(&stored.record));
        let ended_at = job.end().map_or(u64::MAX, |end| end.at);
        (state_rank.unwrap_or(usize::MAX), position.unwrap_or(usize::MAX), Reverse(ended_at), submitted_at)
    });
}

/// The daemon lists each user's jobs by age. Those with `--first` move up within the rows of this user's waiting jobs.
fn move_up_first_jobs(jobs: &mut [Job]) {
    let is_first = |job: &Job| job.stored.as_ref().is_some_and(|stored| stored.record.is_first());
    if !jobs.iter().any(is_first) {
        return;
    }

    let is_own_waiting_job = |job: &Job| job.summary.is_own && job.summary.state == JobState::Waiting;
    let mut own_jobs: Vec<&mut Job> = jobs.iter_mut().filter(|job| is_own_waiting_job(job)).collect();
    let mut ordered_jobs: Vec<Job> = own_jobs.iter().map(|job| Job::clone(job)).collect();
    ordered_jobs.sort_by_key(|job| !is_first(job));
    for (row, job) in own_jobs.iter_mut().zip(ordered_jobs) {
        **row = job;
    }
}

/// Asks hosts whether started jobs have ended. `Ok(None)` means that the job is running.
///
/// To save a login, a remote job that is listed as running is skipped, unless it is being cancelled. The question goes
/// to the host of the job's *owner*, the process that records its end.
fn check_started_jobs<'a>(
    session: &JobSession,
    snapshot: &JobSnapshot,
    listed: impl Fn(JobId) -> Option<&'a JobSummary>,
    may_prompt: bool,
) -> BTreeMap<JobId, Result<Option<EndRecord>, RemoteError>> {
    let mut jobs_by_location: BTreeMap<JobLocation, Vec<TargetJob>> = BTreeMap::new();
    for job @ StoredJob { record, progress } in &snapshot.stored {
        let Some(start) = snapshot.unfinished_start(job) else { continue };
        let place = snapshot.owner_process_location(record, start);
        // A running job on one host must be listed with its supervisor, which runs the command. Other pids are only
        // leftover processes.
        let is_listed_as_running = matches!(progress, JobProgress::Started(_))
            && listed(record.id).is_some_and(|job| {
                start.hosts.len() > 1 || job.state == JobState::Waiting || snapshot.lists_supervisor(job.id, start)
            });
        // A cancelled job stays listed for a moment, and a full disk may keep its end out of the record.
        let is_being_cancelled = || session.store.cancel_request(record.id) == Some(CancelRequest::Pending);
        if place == JobLocation::Local || !is_listed_as_running || is_being_cancelled() {
            jobs_by_location.entry(place).or_default().push(TargetJob::started(record.id, &start.owner));
        }
    }

    let outcome_to_job_end = |outcome| match outcome {
        Outcome::Ended(end) => Ok(Some(end)),
        // `Gone` does not occur in a check that names an owner.
        Outcome::Running | Outcome::Gone => Ok(None),
        Outcome::Failed(reason) => Err(RemoteError::Failed(reason)),
    };
    let replies = session.perform_job_action(Action::Check, jobs_by_location, snapshot, may_prompt);
    replies.into_iter().map(|reply| (reply.id, reply.outcome.and_then(outcome_to_job_end))).collect()
}

pub(super) fn host_status(snapshot: &JobSnapshot, name: &str) -> HostStatus {
    let Some(host) = snapshot.host(name) else {
        return snapshot.table.as_ref().map_or(HostStatus::Unknown, |table| HostStatus::NotInTable(table.up_seconds));
    };
    let is_job_list_missing = snapshot.list.silent_hosts.contains(&host.name);
    if !host.state.is_available() {
        HostStatus::Down(host.age_hundredths / 100)
    } else if is_job_list_missing || snapshot.daemon_error.is_some() {
        HostStatus::Unknown
    } else {
        HostStatus::JobsReported
    }
}

fn merge_record_and_summary(
    stored: StoredJob,
    listed: Option<&JobSummary>,
    (state, note): StateWithNote,
    user: &str,
    snapshot: &JobSnapshot,
) -> Job {
    let record = &stored.record;
    let (hosts, since) = match &stored.progress {
        JobProgress::Waiting => (listed.map(|job| job.hosts.clone()).unwrap_or_default(), record.submitted_at),
        JobProgress::Started(start) => (start.hosts.clone(), start.at),
        JobProgress::Ended(start, end) => (start.as_ref().map(|start| start.hosts.clone()).unwrap_or_default(), end.at),
    };

    let same_state_summary = listed.filter(|job| job.state == state);
    let summary = JobSummary {
        id: record.id,
        user: Some(user.to_owned()),
        is_own: true,
        label: Some(record.name.clone()).filter(|name| !name.is_empty()),
        state,
        origin: same_state_summary
            .and_then(|job| job.origin.clone())
            .or_else(|| snapshot.submit_host_name(record).parse().ok()),
        hosts,
        host_count: record.host_count,
        resources: record.resources,
        age_seconds: same_state_summary.map_or_else(|| seconds_since(since), |job| job.age_seconds),
        gpu_idle_seconds: listed.and_then(|job| job.gpu_idle_seconds),
        reason: same_state_summary.and_then(|job| job.reason),
        time_limit_seconds: same_state_summary.and_then(|job| job.time_limit_seconds).or(record.time_limit_seconds),
        pids: listed.map(|job| job.pids.clone()).unwrap_or_default(),
    };

    let mut job = Job { summary, stored: Some(stored), note, is_presumed_running: false, is_paused: false };
    if job.has_leftover_processes() {
        job.note = Some("it has left processes running; 'peermon cancel' ends them".to_owned());
    }
    job
}

fn seconds_since(time: u64) -> u32 {
    u32::try_from(clock::wall_seconds().saturating_sub(time)).unwrap_or(u32::MAX)
}
