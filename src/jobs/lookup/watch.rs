//! Follows the progress of detached jobs, for `wait` and `logs`.
//!
//! It polls a job's record often. Less often it runs a *survey*, which asks the daemon and the jobs' hosts, because a
//! record misses the end if the host has crashed or has another home directory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::session::{JobSession, JobSnapshot};
use super::survey::{Job, survey};
use crate::cli::exit::{Exit, Failure};
use crate::jobs::detached;
use crate::jobs::records::{EndRecord, HostProcess, JobProgress, JobRecord, RecordError, local_hostname};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobState};
use crate::os::{clock, shell};
use crate::scheduler::dispatch::limits::name_before_parameters;

/// How often to call [`JobWatcher::progress`].
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A survey queries every host, so the pause between surveys grows with the wait.
const CLUSTER_QUERY_INTERVAL_MIN: Duration = Duration::from_millis(500);
const CLUSTER_QUERY_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// A job without a recorded end must appear lost or stalled for this long before that is reported, because its daemon
/// may just have restarted.
const LOST_OR_STALLED_GRACE: Duration = Duration::from_secs(15);

pub(crate) struct JobWatcher<'a> {
    session: &'a JobSession<'a>,
    unfinished_ids: BTreeSet<JobId>,
    started: Timestamp,
    next_cluster_query_at: Timestamp,
    /// Since when each job has looked lost or stalled.
    lost_or_stalled_since: BTreeMap<JobId, Timestamp>,
    /// The ends that surveys found, which a full disk may keep out of the records.
    ended_jobs: BTreeMap<JobId, JobProgress>,
    has_warned_of_stall: bool,
    has_reported_pause: bool,
    next_runner_check_at: Timestamp,
    dead_runner: Option<HostProcess>,
}

impl<'a> JobWatcher<'a> {
    pub fn new(session: &'a JobSession<'a>, ids: impl IntoIterator<Item = JobId>) -> Self {
        let now = clock::now();
        Self {
            session,
            unfinished_ids: ids.into_iter().collect(),
            started: now,
            next_cluster_query_at: now,
            lost_or_stalled_since: BTreeMap::new(),
            ended_jobs: BTreeMap::new(),
            has_warned_of_stall: false,
            has_reported_pause: false,
            next_runner_check_at: now.after(CLUSTER_QUERY_INTERVAL_MAX),
            dead_runner: None,
        }
    }

    pub fn add_jobs(&mut self, ids: impl IntoIterator<Item = JobId>) {
        self.unfinished_ids.extend(ids);
    }

    /// Reads the job's record and, if it has no end and a survey is due, asks the network about all watched jobs.
    pub fn progress(&mut self, id: JobId) -> Result<JobProgress, Failure> {
        if clock::now() >= self.next_runner_check_at {
            self.next_runner_check_at = clock::now().after(CLUSTER_QUERY_INTERVAL_MAX);
            detached::replace_dead_runner(&self.session.store, &mut self.dead_runner, self.session.console);
        }

        let progress = match self.session.store.progress(id).map_err(|error| record_failure(id, &error))? {
            // A job recorded as `lost` may turn out to be running, so let a survey confirm the loss.
            JobProgress::Ended(Some(start), end) if end.state == JobState::Lost => JobProgress::Started(start),
            progress @ JobProgress::Ended(..) => {
                self.unfinished_ids.remove(&id);
                return Ok(progress);
            }
            progress => progress,
        };

        if clock::now() >= self.next_cluster_query_at && !self.ended_jobs.contains_key(&id) {
            let snapshot = self.session.snapshot_for_jobs(&self.unfinished_ids);
            for job in survey(self.session, &snapshot, self.session.console.is_stderr_terminal()) {
                self.record_job_state(&job);
            }
            let query_interval =
                (clock::now().since(self.started) / 10).clamp(CLUSTER_QUERY_INTERVAL_MIN, CLUSTER_QUERY_INTERVAL_MAX);
            self.next_cluster_query_at = clock::now().after(query_interval);
        }
        Ok(self.ended_jobs.get(&id).cloned().unwrap_or(progress))
    }

    fn record_job_state(&mut self, job: &Job) {
        let id = job.summary.id;
        let state = job.summary.state;
        let now = clock::now();
        if !matches!(state, JobState::Lost | JobState::Stalled) {
            self.lost_or_stalled_since.remove(&id);
        }

        if job.is_paused
            && !self.has_reported_pause
            && let Some(stored) = &job.stored
        {
            self.has_reported_pause = true;
            let command = command_to_release(&stored.record);
            self.session.console.info(format_args!("job {id} is paused; to release it, run: {command}"));
        }

        // The first call starts the grace period.
        let mut has_grace_period_elapsed =
            || now.since(*self.lost_or_stalled_since.entry(id).or_insert(now)) >= LOST_OR_STALLED_GRACE;
        let end = match (job.end(), state) {
            (Some(end), _) => end.clone(),
            (None, JobState::Lost) if has_grace_period_elapsed() => EndRecord::now(state, None, job.note.clone()),
            (None, JobState::Stalled) if has_grace_period_elapsed() && !self.has_warned_of_stall => {
                self.has_warned_of_stall = true;
                // The note of another host's job already says how to resume it.
                let is_local = job.stored.as_ref().is_some_and(|stored| stored.record.origin == local_hostname());
                let hint = if is_local { "; run 'peermon jobs' to resume it" } else { "" };
                let description = describe_job_state(id, state, None, job.note.as_deref());
                return self.session.console.warn(format_args!("{description}{hint}"));
            }
            (None, _) => return,
        };

        self.unfinished_ids.remove(&id);
        self.ended_jobs.insert(id, JobProgress::Ended(job.start().cloned(), end));
    }
}

/// Returns the record of a job that `snapshot` knows, or explains why it has none. `data_name` is what the record would give.
pub(crate) fn require_record<'a>(
    snapshot: &'a JobSnapshot,
    id: JobId,
    data_name: &str,
) -> Result<&'a JobRecord, Failure> {
    if let Some(job) = snapshot.stored.iter().find(|job| job.record.id == id) {
        return Ok(&job.record);
    }
    if let Some((_, error)) = snapshot.unusable_records.iter().find(|(unusable_records, _)| *unusable_records == id) {
        return Err(record_failure(id, error));
    }
    Err(Failure::new(
        Exit::Failed,
        format_args!("job {id} has no record here, so its {data_name} is not available"),
        "only 'peermon run --detach' keeps one; without a shared home directory, run this on the submitting host",
    ))
}

pub(crate) fn record_failure(id: JobId, error: &RecordError) -> Failure {
    let hint = if matches!(error, RecordError::NewerFormat { .. }) { "upgrade peermon on this host" } else { "" };
    Failure::new(Exit::Failed, format_args!("job {id}: {error}"), hint)
}

/// A sentence about a job's state, such as "job kq3vx7ab failed with exit code 3".
pub(crate) fn describe_job_state(id: JobId, state: JobState, exit_code: Option<i32>, note: Option<&str>) -> String {
    let state_phrase = match (state, exit_code) {
        (JobState::Failed, None | Some(0)) => "failed".to_owned(),
        (JobState::Failed, Some(code)) => format!("failed with exit code {code}"),
        (JobState::Cancelled, _) => "was cancelled".to_owned(),
        (JobState::Timeout, _) => "reached its time limit".to_owned(),
        (JobState::Waiting | JobState::Running | JobState::Done | JobState::Lost | JobState::Stalled, _) => {
            format!("is {}", state.name())
        }
    };
    note.map_or_else(|| format!("job {id} {state_phrase}"), |note| format!("job {id} {state_phrase}: {note}"))
}

pub(crate) fn describe_job_end(id: JobId, end: &EndRecord) -> String {
    describe_job_state(id, end.state, end.exit_code, end.message.as_deref())
}

/// Restores the limit of the job's submission. A Hydra sweep gets a pattern, because its bare name may mean another job.
fn command_to_release(record: &JobRecord) -> String {
    let jobs = name_before_parameters(&record.name).map_or_else(|| record.name.clone(), |name| format!("{name} *"));
    let limit = record.max_running().map_or_else(|| "none".to_owned(), |limit| limit.to_string());
    format!("peermon limit {} {limit}", shell::quote(&jobs))
}
