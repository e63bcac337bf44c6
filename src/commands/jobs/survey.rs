//! Merges the daemon's list with the user's records.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::session::{Place, Session, Snapshot};
use super::state::{self, HostStatus, Verdict};
use crate::launch::job::control::remote::RemoteError;
use crate::launch::job::control::{Action, Outcome, Subject};
use crate::launch::job::detached;
use crate::launch::job::records::{End, Progress, Start, StoredJob, this_host};
use crate::model::job::{JobId, JobState, JobSummary};
use crate::os::clock;
use crate::os::process::{privileges, processes};

/// Time for an ended job to leave the daemon's list.
const RELEASE_SECONDS: u64 = 5;

/// Everything known about a job.
pub(crate) struct Job {
    /// The row to show. Its `pids` are empty unless the daemon lists the job.
    pub summary: JobSummary,
    /// The record of a detached job.
    pub stored: Option<StoredJob>,
    /// An explanation of the state.
    pub note: Option<String>,
}

impl Job {
    pub fn start(&self) -> Option<&Start> {
        match &self.stored.as_ref()?.progress {
            Progress::Started(start) | Progress::Ended(Some(start), _) => Some(start),
            Progress::Waiting | Progress::Ended(None, _) => None,
        }
    }

    pub fn end(&self) -> Option<&End> {
        match &self.stored.as_ref()?.progress {
            Progress::Ended(_, end) => Some(end),
            Progress::Waiting | Progress::Started(_) => None,
        }
    }

    /// Whether there is something to cancel. That includes the background processes of a job that has ended.
    pub fn has_processes_or_waits(&self) -> bool {
        matches!(self.summary.state, JobState::Waiting | JobState::Running | JobState::Stalled) || self.has_leftovers()
    }

    fn has_leftovers(&self) -> bool {
        let has_settled = |end: &End| clock::wall_seconds().saturating_sub(end.at) >= RELEASE_SECONDS;
        !self.summary.pids.is_empty() && self.start().is_some() && self.end().is_some_and(has_settled)
    }
}

/// Returns the jobs of `snapshot`: running ones, waiting ones in the daemon's order, stalled ones, and then those that
/// have ended, latest first.
pub(crate) fn survey(session: &Session, snapshot: &Snapshot, may_prompt: bool) -> Vec<Job> {
    let positions: BTreeMap<JobId, usize> =
        snapshot.list.jobs.iter().enumerate().map(|(index, job)| (job.id, index)).collect();
    let listed = |id: JobId| positions.get(&id).map(|index| &snapshot.list.jobs[*index]);
    let mut checks = check_started_jobs(session, snapshot, listed, may_prompt);
    let (user, local_host) = (processes::user_name(privileges::current_uid()), this_host());
    let mut stalls = BTreeMap::new();
    let mut jobs = BTreeMap::new();
    for summary in &snapshot.list.jobs {
        jobs.insert(summary.id, Job { summary: summary.clone(), stored: None, note: None });
    }
    for mut stored in snapshot.stored.iter().cloned() {
        let (id, origin) = (stored.record.id, stored.record.origin.clone());
        let check = checks.remove(&id);
        if let (Progress::Started(start), Some(Ok(Some(end)))) = (&stored.progress, &check) {
            stored.progress = Progress::Ended(Some(start.clone()), end.clone());
        }
        let mut stall_reason = None;
        if stored.progress == Progress::Waiting {
            let stalled = stalls.entry(origin.clone()).or_insert_with(|| detached::stalled(&session.store, &origin));
            stall_reason = stalled.reason(id);
        }
        // The runner exits when the last job has started, which may have been after the snapshot.
        if stall_reason.is_some()
            && let Ok(progress) = session.store.progress(id)
        {
            stored.progress = progress;
        }
        let verdict: Verdict = match (&stored.progress, check) {
            (Progress::Ended(_, end), _) => (end.state, end.message.clone()),
            (Progress::Started(start), Some(Err(error))) => {
                let host = snapshot.owner_host_name(&stored.record, start);
                let status = if listed(id).is_some() { HostStatus::Unknown } else { host_status(snapshot, &host) };
                state::unconfirmed_started_job(&host, status, &error)
            }
            (Progress::Started(_), _) => (JobState::Running, None),
            (Progress::Waiting, _) => match (stall_reason, listed(id)) {
                (Some(reason), _) if origin == local_host => (JobState::Stalled, Some(reason)),
                (Some(reason), _) => (JobState::Stalled, Some(format!("{reason}; {}", state::resume_hint(&origin)))),
                (None, Some(listed)) => (listed.state, None),
                (None, None) if origin == local_host => (JobState::Waiting, None),
                (None, None) => {
                    let (host, age) = (snapshot.origin_name(&stored.record), seconds_since(stored.record.submitted_at));
                    state::unlisted_waiting_job(&host, host_status(snapshot, &host), age.into())
                }
            },
        };
        jobs.insert(id, merge(stored, listed(id), verdict, &user, snapshot));
    }
    let mut jobs: Vec<Job> = jobs.into_values().collect();
    jobs.sort_by_cached_key(|job| {
        let group = [JobState::Running, JobState::Waiting, JobState::Stalled]
            .iter()
            .position(|state| *state == job.summary.state);
        let position = positions.get(&job.summary.id).copied().filter(|_| group.is_some());
        let submitted_at = job.stored.as_ref().map(|stored| stored.record.submitted_at);
        let ended_at = job.end().map_or(u64::MAX, |end| end.at);
        (group.unwrap_or(usize::MAX), position.unwrap_or(usize::MAX), Reverse(ended_at), submitted_at)
    });
    jobs
}

/// Asks for the ends that the records lack: of all jobs on this host, and of the others unless their owner is listed.
/// `None` means that the job is running.
fn check_started_jobs<'a>(
    session: &Session,
    snapshot: &Snapshot,
    listed: impl Fn(JobId) -> Option<&'a JobSummary>,
    may_prompt: bool,
) -> BTreeMap<JobId, Result<Option<End>, RemoteError>> {
    let mut subjects: BTreeMap<Place, Vec<Subject>> = BTreeMap::new();
    for StoredJob { record, progress } in &snapshot.stored {
        let Progress::Started(start) = progress else { continue };
        let place = snapshot.owner_place(record, start);
        // What a supervisor leaves behind is listed under the holder's process id. A coordinator is never listed.
        let names_owner = |job: &JobSummary| {
            start.hosts.len() > 1
                || job.state == JobState::Waiting
                || job.pids.iter().any(|(_, pid)| pid.cast_signed() == start.owner.pid)
        };
        if place == Place::Here || !listed(record.id).is_some_and(names_owner) {
            subjects.entry(place).or_default().push(Subject { id: record.id, owner: Some(start.owner.clone()) });
        }
    }
    let to_end = |outcome| match outcome {
        Outcome::Ended(end) => Ok(Some(end)),
        Outcome::Running | Outcome::Gone => Ok(None),
        Outcome::Failed(reason) => Err(RemoteError::Failed(reason)),
    };
    let answers = session.act(Action::Check, subjects, snapshot, may_prompt);
    answers.into_iter().map(|answer| (answer.id, answer.outcome.and_then(to_end))).collect()
}

fn host_status(snapshot: &Snapshot, name: &str) -> HostStatus {
    let Some(host) = snapshot.host(name) else {
        return if snapshot.table.is_some() { HostStatus::Absent } else { HostStatus::Unknown };
    };
    let is_missing =
        [&snapshot.list.silent_hosts, &snapshot.list.older_hosts].iter().any(|hosts| hosts.contains(&host.name));
    if !host.state.is_available() {
        HostStatus::Down(host.age_hundredths / 100)
    } else if is_missing || snapshot.daemon_error.is_some() {
        HostStatus::Unknown
    } else {
        HostStatus::Answered
    }
}

fn merge(
    stored: StoredJob,
    listed: Option<&JobSummary>,
    (state, note): Verdict,
    user: &str,
    snapshot: &Snapshot,
) -> Job {
    let record = &stored.record;
    let (hosts, since) = match &stored.progress {
        Progress::Waiting => (listed.map(|job| job.hosts.clone()).unwrap_or_default(), record.submitted_at),
        Progress::Started(start) => (start.hosts.clone(), start.at),
        Progress::Ended(start, end) => (start.as_ref().map(|start| start.hosts.clone()).unwrap_or_default(), end.at),
    };
    let current = listed.filter(|job| job.state == state);
    let summary = JobSummary {
        id: record.id,
        user: Some(user.to_owned()),
        is_own: true,
        label: Some(record.name.clone()).filter(|name| !name.is_empty()),
        state,
        origin: current.and_then(|job| job.origin.clone()).or_else(|| snapshot.origin_name(record).parse().ok()),
        hosts,
        host_count: record.host_count,
        resources: record.resources,
        age_seconds: current.map_or_else(|| seconds_since(since), |job| job.age_seconds),
        gpu_idle_seconds: listed.and_then(|job| job.gpu_idle_seconds),
        reason: current.and_then(|job| job.reason),
        time_limit_seconds: current.and_then(|job| job.time_limit_seconds).or(record.time_limit_seconds),
        pids: listed.map(|job| job.pids.clone()).unwrap_or_default(),
    };
    let mut job = Job { summary, stored: Some(stored), note };
    if job.has_leftovers() {
        job.note = Some("it has left processes running; 'peermon cancel' ends them".to_owned());
    }
    job
}

fn seconds_since(time: u64) -> u32 {
    u32::try_from(clock::wall_seconds().saturating_sub(time)).unwrap_or(u32::MAX)
}
