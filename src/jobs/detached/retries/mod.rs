//! Repeats the failed jobs of `run --retries`. The queue's background process, the *runner*, calls this regularly.
//!
//! Each attempt is a job of its own. An attempt that has started is retried only when none of its processes is left, so
//! that two attempts never run at once. A child process, the *survey*, asks the hosts to confirm that.
//!
//! The runner finds the attempts that have retries left by their *marks*, which are empty files.

mod next_attempt;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use super::logins::LoginHistory;
use super::queue::Queue;
use super::runner_log::RunnerLog;
use super::submission::SavedDaemonSelector;
use super::survey::{Subject, SurveyReport};
use super::{Submission, runner, story};
use crate::cli::console::Console;
use crate::jobs::control::Outcome;
use crate::jobs::control::host::cancel_before_start;
use crate::jobs::records::{
    CancelRequest, JobProgress, JobRecord, JobStore, RecordError, StoredJob, local_hostname, rerun_id,
};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobState};
use crate::os::clock;
use crate::scheduler::dispatch::backoff::Backoff;
use crate::scheduler::dispatch::retries::{self, AttemptStatus, RetryStep, next_step};

/// Each scan reads the records of all running attempts.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// Each retry costs several syncs, during which the runner launches nothing.
const RETRIES_PER_SCAN_MAX: usize = 100;

/// Whether this host needs a runner for retries, even if no job waits. An attempt does not count if its record has been
/// deleted, or if it is *stalled* (set aside in the queue).
pub(super) fn is_any_possible(store: &JobStore) -> io::Result<bool> {
    let host = local_hostname();
    let ids = store.retry_marks(&host)?;
    if ids.is_empty() {
        return Ok(false);
    }
    let stalled_ids = Queue::of_host(store, &host).list()?.stalled;
    Ok(ids.difference(&stalled_ids).any(|id| store.dir(*id).exists()))
}

/// Starts a runner for attempts that have lost theirs, as after a reboot.
pub(super) fn resume(store: &JobStore, queue: &Queue, console: &Console) {
    // The command itself reports a store that cannot be read.
    if queue.has_runner() || !is_any_possible(store).unwrap_or(false) {
        return;
    }
    LoginHistory::for_queue(queue).offer_credentials();
    if let Err(failure) = runner::wake_or_start_runner(store, queue) {
        console.warn(format_args!("failed jobs will not be retried: {}", failure.message));
    }
}

pub(super) struct Retries {
    store: JobStore,
    queue: Queue,
    attempts: BTreeMap<JobId, WatchedAttempt>,
    next_scan_at: Timestamp,
    retries_in_scan: usize,
}

/// An attempt that may be running.
struct WatchedAttempt {
    daemon: SavedDaemonSelector,
    /// When the pause after an inconclusive answer ends.
    next_survey_at: Timestamp,
    inconclusive_count: u32,
    /// When a survey showed that it has stopped.
    stopped_at: Option<Timestamp>,
}

impl Retries {
    pub fn new(store: &JobStore) -> Self {
        Self {
            store: store.clone(),
            queue: Queue::of_host(store, &local_hostname()),
            attempts: BTreeMap::new(),
            next_scan_at: clock::now(),
            retries_in_scan: 0,
        }
    }

    /// Takes the steps that are due. An error for one job does not hold up the others.
    pub fn update(&mut self, is_queued: impl Fn(JobId) -> bool, log: &mut RunnerLog) -> io::Result<()> {
        if clock::now() < self.next_scan_at {
            return Ok(());
        }
        self.next_scan_at = clock::now().after(SCAN_INTERVAL);
        self.retries_in_scan = 0;

        let mut ids = self.store.retry_marks(&local_hostname())?;
        self.attempts.retain(|id, _| ids.contains(id));
        ids.retain(|id| !is_queued(*id));
        if ids.is_empty() {
            return Ok(());
        }

        for &id in ids.difference(&self.queue.list()?.stalled) {
            if let Err(error) = self.take_step(id, log) {
                // `InvalidData` ends the retries. Other errors are logged, and the next scan tries again.
                if error.kind() == ErrorKind::InvalidData && self.has_become_final(id) {
                    continue;
                }
                log.add(format_args!("{id} cannot be retried: {error}"));
                if error.kind() == ErrorKind::InvalidData {
                    story::record(&self.store, id, format_args!("cannot be retried: {error}"));
                    self.forget(id);
                }
            }
        }
        Ok(())
    }

    /// Whether the job needs no retry after all. A success or rerun removes its saved submission, which is no error.
    fn has_become_final(&self, id: JobId) -> bool {
        let Ok(job) = self.store.load(id) else { return false };
        self.status(&job).is_ok_and(|status| next_step(status) == RetryStep::Finish)
    }

    /// Fails with [`ErrorKind::InvalidData`] if the job can never be retried.
    fn take_step(&mut self, id: JobId, log: &mut RunnerLog) -> io::Result<()> {
        // A submission writes the record last, so a missing record is no error while the job is in the queue.
        let is_in_queue = self.queue.file(id, "").exists();
        let job = match self.store.load(id) {
            Ok(job) => job,
            Err(_) if is_in_queue => return Ok(()),
            Err(RecordError::Io { error, .. }) => return Err(error),
            Err(error) => return Err(io::Error::new(ErrorKind::InvalidData, error)),
        };

        // A failed or lost attempt is retried once it has stopped, unless it was cancelled or rerun, or has used up
        // `--wait`. An attempt that has reached its time limit is not retried.
        match next_step(self.status(&job)?) {
            RetryStep::Wait => Ok(()),
            RetryStep::AskHosts => self.watch(id),
            RetryStep::Retry if self.retries_in_scan >= RETRIES_PER_SCAN_MAX || self.is_pausing(&job) => Ok(()),
            RetryStep::Retry => self.retry(&job.record, log),
            RetryStep::Finish => self.finish(&job.record),
        }
    }

    /// Whether the retry must still wait. A quick failure is followed by a pause, so that a brief fault does not use up
    /// all attempts. The pause begins when a survey confirms the stop.
    fn is_pausing(&self, StoredJob { record, progress }: &StoredJob) -> bool {
        let (JobProgress::Ended(Some(start), end), Some(attempt)) = (progress, record.attempt()) else { return false };
        let pause = retries::pause(attempt.number, end.state, Duration::from_secs(end.at.saturating_sub(start.at)));
        let stopped_at = self.attempts.get(&record.id).and_then(|attempt| attempt.stopped_at);
        stopped_at.is_some_and(|time| clock::now().since(time) < pause)
    }

    fn status(&self, StoredJob { record, progress }: &StoredJob) -> io::Result<AttemptStatus> {
        let mut status = AttemptStatus {
            state: JobState::Waiting,
            has_stopped: self.attempts.get(&record.id).is_some_and(|attempt| attempt.stopped_at.is_some()),
            has_cancel_request: self.store.cancel_request(record.id).is_some(),
            has_wait_expired: false,
            has_been_rerun: self.store.read_rerun(record.id).is_some(),
        };

        match progress {
            JobProgress::Waiting => {}
            JobProgress::Started(_) => status.state = JobState::Running,
            // A job that has only lost its output is not repeated.
            JobProgress::Ended(Some(_), end) if end.has_command_succeeded() => status.state = JobState::Done,
            JobProgress::Ended(Some(_), end) => status.state = end.state,
            // The attempt never started, so it needs no survey. It is not retried if it has used up `--wait`.
            JobProgress::Ended(None, end) => {
                status.state = end.state;
                status.has_stopped = true;
                if end.state == JobState::Failed
                    && !status.has_been_rerun
                    && let Some(limit) = self.saved_submission(record.id)?.wait_limit
                {
                    status.has_wait_expired = end.at.saturating_sub(record.submitted_at) >= limit.as_secs();
                }
            }
        }
        Ok(status)
    }

    fn watch(&mut self, id: JobId) -> io::Result<()> {
        if self.attempts.contains_key(&id) {
            return Ok(());
        }

        let attempt = WatchedAttempt {
            daemon: self.saved_submission(id)?.daemon,
            next_survey_at: clock::now(),
            inconclusive_count: 0,
            stopped_at: None,
        };
        self.attempts.insert(id, attempt);
        Ok(())
    }

    fn retry(&mut self, record: &JobRecord, log: &mut RunnerLog) -> io::Result<()> {
        // `enqueue` returns false if the user is rerunning the job, or has done so. A later scan then decides again.
        if next_attempt::enqueue(self.saved_submission(record.id)?, &self.store, &self.queue)? {
            self.retries_in_scan += 1;
            log.add(format_args!("{} is retried as {}", record.id, rerun_id(record.id)));
            self.finish(record)?;
        }
        Ok(())
    }

    /// Stops watching an attempt, and passes a cancel request on to the next attempt.
    ///
    /// `cancel` writes its request and then looks for the next attempt. The runner queues that attempt and then looks
    /// for the request, so at least one of them sees the other.
    fn finish(&mut self, record: &JobRecord) -> io::Result<()> {
        if self.store.cancel_request(record.id).is_some()
            && let Some(next) = self.store.next_attempt(record)
            && !matches!(cancel_before_start(&self.store, &next), Outcome::Ended(_))
        {
            self.store.set_cancel_request(next.id, CancelRequest::Pending)?;
        }
        self.forget(record.id);
        Ok(())
    }

    fn forget(&mut self, id: JobId) {
        self.store.remove_retry_mark(&local_hostname(), id);
        self.attempts.remove(&id);
    }

    fn saved_submission(&self, id: JobId) -> io::Result<Submission> {
        let bytes = self.store.saved_submission(id)?.unwrap_or_default();
        Submission::decode(&*bytes)
            .map_err(|_| io::Error::new(ErrorKind::InvalidData, "its saved environment is missing or damaged"))
    }

    /// The attempts that are not known to have stopped.
    pub fn survey_subjects(&self) -> impl Iterator<Item = Subject<'_>> {
        let attempts = self.attempts.iter().filter(|(_, attempt)| attempt.stopped_at.is_none());
        attempts.map(|(&id, attempt)| Subject {
            id,
            daemon: &attempt.daemon,
            environment_of: id,
            not_before: attempt.next_survey_at,
        })
    }

    pub fn record_survey(&mut self, report: &SurveyReport) {
        for (id, attempt) in &mut self.attempts {
            if report.stopped.contains(id) {
                attempt.stopped_at.get_or_insert_with(clock::now);
            }
            if report.inconclusive.contains(id) {
                // The survey itself waits longer after a host has denied the credentials.
                attempt.inconclusive_count += 1;
                attempt.next_survey_at = clock::now().after(Backoff::START.pause(attempt.inconclusive_count));
            }
        }
        if !self.attempts.is_empty() {
            self.next_scan_at = clock::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::detached::survey::Survey;
    use crate::jobs::records::EndRecord;
    use crate::jobs::records::tests::sample_record;

    #[test]
    fn success_during_scan_is_no_error() {
        let directory = tempfile::tempdir().unwrap();
        let store = JobStore::at(directory.path().to_owned());
        let record = sample_record("aaaaaaaa");
        store.create(&record, None).unwrap();

        let mut retries = Retries::new(&store);
        let attempt = WatchedAttempt {
            daemon: SavedDaemonSelector::Port("1".to_owned()),
            next_survey_at: clock::now(),
            inconclusive_count: 0,
            stopped_at: None,
        };
        retries.attempts.insert(record.id, attempt);
        assert!(!retries.has_become_final(record.id));

        store.end_before_start(record.id, &EndRecord::now(JobState::Done, Some(0), None)).unwrap();
        Survey::new(&store, &retries.queue).start_if_due(retries.survey_subjects().collect()).unwrap();
        assert!(retries.has_become_final(record.id));
    }
}
