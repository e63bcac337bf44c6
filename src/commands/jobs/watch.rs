//! Follows the progress of detached jobs, for `wait` and `logs`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::session::{Session, Snapshot};
use super::survey::{Job, survey};
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::records::{End, JobRecord, Progress, RecordError, this_host};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobState};
use crate::os::clock;

/// How often to call [`Watcher::progress`].
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A survey queries every host, so the pause between surveys grows with the wait.
const SURVEY_INTERVAL_MIN: Duration = Duration::from_millis(500);
const SURVEY_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// A job that is only presumed lost or stalled must stay so for this long. Its daemon may just have restarted.
const CONFIRMATION_TIME: Duration = Duration::from_secs(15);

pub(crate) struct Watcher<'a> {
    session: &'a Session<'a>,
    unfinished: BTreeSet<JobId>,
    started: Timestamp,
    next_survey: Timestamp,
    /// Since when each job has looked lost or stalled.
    troubled_since: BTreeMap<JobId, Timestamp>,
    /// The ends that surveys found, which a full disk may keep out of the records.
    ends: BTreeMap<JobId, Progress>,
    has_warned_of_stall: bool,
}

impl<'a> Watcher<'a> {
    pub fn new(session: &'a Session<'a>, ids: impl IntoIterator<Item = JobId>) -> Self {
        let now = clock::now();
        Self {
            session,
            unfinished: ids.into_iter().collect(),
            started: now,
            next_survey: now,
            troubled_since: BTreeMap::new(),
            ends: BTreeMap::new(),
            has_warned_of_stall: false,
        }
    }

    /// Reads the job's record and, if it has no end and a survey is due, asks the network about all watched jobs.
    pub fn progress(&mut self, id: JobId) -> Result<Progress, Failure> {
        let progress = self.session.store.progress(id).map_err(|error| record_failure(id, &error))?;
        if matches!(progress, Progress::Ended(..)) {
            self.unfinished.remove(&id);
            return Ok(progress);
        }
        if clock::now() >= self.next_survey && !self.ends.contains_key(&id) {
            let snapshot = self.session.snapshot_of(&self.unfinished);
            for job in survey(self.session, &snapshot, self.session.console.is_stderr_terminal()) {
                self.observe(&job);
            }
            let pause = (clock::now().since(self.started) / 10).clamp(SURVEY_INTERVAL_MIN, SURVEY_INTERVAL_MAX);
            self.next_survey = clock::now().after(pause);
        }
        Ok(self.ends.get(&id).cloned().unwrap_or(progress))
    }

    fn observe(&mut self, job: &Job) {
        let (id, state, now) = (job.summary.id, job.summary.state, clock::now());
        if !matches!(state, JobState::Lost | JobState::Stalled) {
            self.troubled_since.remove(&id);
        }
        let mut is_confirmed = || now.since(*self.troubled_since.entry(id).or_insert(now)) >= CONFIRMATION_TIME;
        let end = match (job.end(), state) {
            (Some(end), _) => end.clone(),
            (None, JobState::Lost) if is_confirmed() => End::now(state, None, job.note.clone()),
            (None, JobState::Stalled) if is_confirmed() && !self.has_warned_of_stall => {
                self.has_warned_of_stall = true;
                // The note of another host's job already says how to resume it.
                let is_local = job.stored.as_ref().is_some_and(|stored| stored.record.origin == this_host());
                let hint = if is_local { "; run 'peermon jobs' to resume it" } else { "" };
                let description = describe(id, state, None, job.note.as_deref());
                return self.session.console.warn(format_args!("{description}{hint}"));
            }
            (None, _) => return,
        };
        self.unfinished.remove(&id);
        self.ends.insert(id, Progress::Ended(job.start().cloned(), end));
    }
}

/// Returns the record of a job that `snapshot` knows, or explains why it has none. `wanted` is what the record would give.
pub(crate) fn require_record<'a>(snapshot: &'a Snapshot, id: JobId, wanted: &str) -> Result<&'a JobRecord, Failure> {
    if let Some(job) = snapshot.stored.iter().find(|job| job.record.id == id) {
        return Ok(&job.record);
    }
    if let Some((_, error)) = snapshot.unusable.iter().find(|(unusable, _)| *unusable == id) {
        return Err(record_failure(id, error));
    }
    Err(Failure::new(
        Exit::Failed,
        format_args!("job {id} has no record here, so its {wanted} is not available"),
        "only 'peermon run --detach' keeps one; without a shared home directory, run this on the submitting host",
    ))
}

fn record_failure(id: JobId, error: &RecordError) -> Failure {
    let hint = if matches!(error, RecordError::Newer { .. }) { "upgrade peermon on this host" } else { "" };
    Failure::new(Exit::Failed, format_args!("job {id}: {error}"), hint)
}

/// A sentence about a job's state, such as "job kq3vx7ab failed with exit code 3".
pub(crate) fn describe(id: JobId, state: JobState, exit_code: Option<i32>, note: Option<&str>) -> String {
    let predicate = match (state, exit_code) {
        (JobState::Failed, Some(code)) => format!("failed with exit code {code}"),
        (JobState::Failed, None) => "failed".to_owned(),
        (JobState::Cancelled, _) => "was cancelled".to_owned(),
        (JobState::Timeout, _) => "reached its time limit".to_owned(),
        (JobState::Waiting | JobState::Running | JobState::Done | JobState::Lost | JobState::Stalled, _) => {
            format!("is {}", state.name())
        }
    };
    note.map_or_else(|| format!("job {id} {predicate}"), |note| format!("job {id} {predicate}: {note}"))
}

pub(crate) fn describe_end(id: JobId, end: &End) -> String {
    describe(id, end.state, end.exit_code, end.message.as_deref())
}
