//! Lets job commands such as `wait` follow a job with `--retries` from one attempt to the next.
//!
//! Each attempt is a job with its own id. After a failure, the *runner*, the process that serves the user's queue,
//! decides whether to submit another.

use std::iter;
use std::time::Duration;

use super::watch::{JobWatcher, describe_job_end};
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::jobs::records::{JobProgress, JobRecord, JobStore, StoredJob};
use crate::model::Timestamp;
use crate::model::job::{JobId, JobState};
use crate::os::clock;

/// A runner normally decides about a failed attempt within this time.
const DECISION_TIME: Duration = Duration::from_secs(90);

/// Whether the job has ended in a way that the runner has yet to act on.
pub(crate) fn awaits_retry(store: &JobStore, job: &StoredJob) -> bool {
    matches!(&job.progress, JobProgress::Ended(_, end) if end.is_retryable()) && store.may_be_retried(&job.record)
}

/// Replaces each id among the JOB arguments with that of the job's latest attempt.
pub(crate) fn with_latest_attempts(store: &JobStore, words: &[String]) -> Vec<String> {
    let latest_attempt = |word: &String| {
        let record = store.read(word.trim().parse().ok()?).ok();
        iter::successors(record, |record| store.next_attempt(record)).last()
    };
    words.iter().map(|word| latest_attempt(word).map_or_else(|| word.clone(), |record| record.id.to_string())).collect()
}

pub(crate) fn describe_retry(id: JobId, next: &JobRecord) -> String {
    let count = next.attempt().map(|attempt| format!(" (attempt {} of {})", attempt.number, attempt.retries + 1));
    format!("job {id} is retried as {}{}", next.id, count.unwrap_or_default())
}

/// Waits for the end of one attempt, and for the runner's decision about it.
pub(crate) struct AttemptWatcher<'a> {
    store: &'a JobStore,
    console: &'a Console,
    record: &'a JobRecord,
    reported_state: Option<JobState>,
    warn_at: Option<Timestamp>,
}

impl<'a> AttemptWatcher<'a> {
    pub fn new(store: &'a JobStore, console: &'a Console, record: &'a JobRecord) -> Self {
        Self { store, console, record, reported_state: None, warn_at: None }
    }

    /// Reports an end other than success. Returns `None` while the attempt has ended but awaits that decision.
    pub fn progress(&mut self, watcher: &mut JobWatcher) -> Result<Option<JobProgress>, Failure> {
        // Read this first. Otherwise the real end could replace a presumed `lost`, and the runner decide, between the
        // two reads. The outdated `lost` would then be returned as final.
        let may_be_retried = self.store.may_be_retried(self.record);
        let progress = watcher.progress(self.record.id)?;
        let JobProgress::Ended(_, end) = &progress else { return Ok(Some(progress)) };

        if end.state != JobState::Done && self.reported_state != Some(end.state) {
            self.reported_state = Some(end.state);
            self.warn_at = Some(clock::now().after(DECISION_TIME));
            self.console.info(describe_job_end(self.record.id, end));
            if may_be_retried && end.state == JobState::Lost {
                self.console.info("it will be retried when its host confirms that it has stopped");
            }
        }
        if !may_be_retried || !end.is_retryable() {
            return Ok(Some(progress));
        }

        if self.warn_at.is_some_and(|time| clock::now() >= time) {
            self.warn_at = None;
            self.console.warn(format_args!(
                "job {} has not been retried yet; 'peermon jobs' on {} shows its state and resumes its queue",
                self.record.id, self.record.origin
            ));
        }
        Ok(None)
    }
}
