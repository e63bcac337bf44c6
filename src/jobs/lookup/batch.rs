//! Divides the jobs of each name into *batches*, so that `wait train` can mean only the latest jobs named `train`.
//!
//! A job starts a new batch if the user has already seen how the previous batch ended. For example, a job fails at
//! 10:00, and `peermon jobs` shows that at 10:30. Another job of that name joins the batch if it is submitted at 10:20,
//! but starts a new one at 10:40. A rerun joins the batch of its original.
//!
//! The records determine all this, so no batch is stored. A record without a *store time*, the file system's time of
//! submission, comes from an earlier release.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::jobs::control::administrator;
use crate::jobs::records::{JobProgress, JobRecord, JobStore, StoredJob};
use crate::model::job::{JobId, JobState};

/// Earlier releases made one batch of each *loop*, a series of jobs submitted without a pause. Records without
/// submission details belong to one loop if they are at most this far apart.
const LOOP_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The time of an event that has not happened.
const NEVER: Duration = Duration::MAX;

pub(super) fn submission_order(record: &JobRecord) -> (Duration, Option<u64>, JobId) {
    (submission_time(record), record.submission.as_ref().map(|details| details.at_micros), record.id)
}

fn submission_time(record: &JobRecord) -> Duration {
    record.store_time().unwrap_or(Duration::from_secs(record.submitted_at))
}

/// The named jobs that are not in the latest batch of their name.
pub(super) fn jobs_of_earlier_batches(store: &JobStore, jobs: &[StoredJob]) -> BTreeSet<JobId> {
    let mut jobs_by_name: BTreeMap<&str, Vec<&StoredJob>> = BTreeMap::new();
    for job in jobs.iter().filter(|job| !job.record.name.is_empty()) {
        jobs_by_name.entry(job.record.name.trim()).or_default().push(job);
    }
    let shared_names = jobs_by_name.into_values().filter(|jobs| jobs.len() > 1);
    shared_names.flat_map(|jobs| earlier_jobs_of_one_name(store, jobs)).collect()
}

fn earlier_jobs_of_one_name(store: &JobStore, mut jobs: Vec<&StoredJob>) -> BTreeSet<JobId> {
    jobs.sort_by_key(|job| submission_order(&job.record));
    let rerun_times: BTreeMap<_, _> =
        jobs.iter().filter_map(|job| Some((job.record.rerun_of()?, job.record.store_time()?))).collect();

    let mut earlier_jobs = BTreeSet::new();
    let mut batch = Batch::default();
    let mut previous = None;
    for job @ StoredJob { record, .. } in jobs {
        match record.rerun_of() {
            Some(original) if batch.ids.contains(&original) => {
                batch.ids.insert(record.id);
            }
            Some(original) if earlier_jobs.contains(&original) => {
                earlier_jobs.insert(record.id);
                // Selecting by name would not show this rerun's result, so the current batch does not wait for it. The
                // reruns of earlier releases are an exception.
                if record.store_time().is_some() {
                    continue;
                }
            }
            _ => {
                let continues_loop = previous.is_some_and(|previous| is_same_loop(previous, record));
                previous = Some(record);
                if batch.has_ended_by(submission_time(record)) && !continues_loop {
                    earlier_jobs.extend(std::mem::take(&mut batch).ids);
                }
                batch.ids.insert(record.id);
            }
        }
        batch.await_result(store, job, rerun_times.get(&record.id).copied());
    }
    earlier_jobs
}

#[derive(Default)]
struct Batch {
    ids: BTreeSet<JobId>,
    /// When the batch became *settled*: all its jobs had ended, and the user had seen all its failures.
    settled_at: Duration,
    /// When the user saw each result.
    seen_times: BTreeSet<Duration>,
}

impl Batch {
    /// Whether the user saw one of the batch's results between `settled_at` and `time`, both included.
    fn has_ended_by(&self, time: Duration) -> bool {
        self.seen_times.range(self.settled_at..).next().is_some_and(|seen_at| *seen_at <= time)
    }

    /// Records when the user saw the result of `job`, and delays `settled_at` until that job is settled. The user's own
    /// cancellation or rerun of the job counts as seeing its result.
    fn await_result(&mut self, store: &JobStore, job: &StoredJob, rerun_at: Option<Duration>) {
        let id = job.record.id;
        let shown_at = || store.shown_at(id).unwrap_or(NEVER);
        let seen_at = match &job.progress {
            JobProgress::Waiting | JobProgress::Started(_) => NEVER,
            // Earlier releases did not record what they had shown.
            JobProgress::Ended(_, end) if job.record.store_time().is_none() => Duration::from_secs(end.at),
            JobProgress::Ended(_, end) if end.state == JobState::Cancelled && !administrator::has_caused(end) => {
                shown_at().min(store.end_stored_at(id, end))
            }
            JobProgress::Ended(..) => shown_at(),
        };
        let seen_at = seen_at.min(rerun_at.unwrap_or(NEVER));
        self.seen_times.insert(seen_at);

        // A success is settled as soon as it is stored, but any other result only once it has been seen.
        let settled_at = match &job.progress {
            JobProgress::Ended(_, end) if end.state == JobState::Done && job.record.store_time().is_some() => {
                seen_at.min(store.end_stored_at(id, end))
            }
            _ => seen_at,
        };
        self.settled_at = self.settled_at.max(settled_at);
    }
}

/// Whether an earlier release submitted both jobs without a pause, which made them one batch.
fn is_same_loop(earlier: &JobRecord, later: &JobRecord) -> bool {
    if later.store_time().is_some() {
        return false;
    }
    match (&earlier.submission, &later.submission) {
        (Some(earlier), Some(later)) => earlier.loop_started_at_micros == later.loop_started_at_micros,
        _ => later.submitted_at.abs_diff(earlier.submitted_at) <= LOOP_PAUSE_MAX.as_secs(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::records::tests::sample_record;
    use crate::jobs::records::{EndRecord, SubmissionDetails};

    /// Job N is the Nth of `(submitted, ended, loop, original)`, without a store time. Returns those in earlier batches.
    fn earlier(jobs: &[(u64, Option<u64>, u64, Option<u64>)]) -> Vec<u64> {
        let build =
            |(number, &(submitted_at, ended_at, loop_start, original)): (u64, &(_, Option<_>, _, Option<_>))| {
                let details = SubmissionDetails {
                    loop_started_at_micros: loop_start,
                    rerun_of: original.map(JobId::from_random),
                    ..SubmissionDetails::default()
                };
                let (id, submission) = (JobId::from_random(number), (loop_start > 0).then_some(details));
                let end =
                    |at| JobProgress::Ended(None, EndRecord { at, ..EndRecord::now(JobState::Failed, None, None) });
                StoredJob {
                    record: JobRecord { id, submitted_at, submission, ..sample_record("aaaaaaaa") },
                    progress: ended_at.map_or(JobProgress::Waiting, end),
                }
            };
        let directory = tempfile::tempdir().unwrap();
        let store = JobStore::at(directory.path().to_owned());
        jobs_of_earlier_batches(&store, &(0..).zip(jobs).map(build).collect::<Vec<_>>())
            .iter()
            .map(|id| id.as_u64())
            .collect()
    }

    #[test]
    fn batch_lasts_while_a_job_is_unfinished() {
        assert_eq!(earlier(&[(0, Some(500), 1, None), (100, Some(101), 2, None), (400, None, 3, None)]), [0; 0]);
        assert_eq!(earlier(&[(0, Some(400), 1, None), (100, Some(101), 2, None), (400, None, 3, None)]), [0, 1]);
    }

    #[test]
    fn loop_is_one_batch() {
        assert_eq!(earlier(&[(0, Some(0), 1, None), (9, Some(9), 1, None)]), [0; 0]);
        assert_eq!(earlier(&[(0, Some(0), 1, None), (0, Some(0), 2, None)]), [0]);
        // Records of earlier releases name no loop.
        assert_eq!(earlier(&[(0, Some(0), 0, None), (9, Some(9), 0, None), (10, Some(10), 0, None)]), [0]);
    }

    #[test]
    fn rerun_joins_its_original() {
        let jobs =
            [(0, Some(1), 1, None), (100, Some(101), 2, None), (200, Some(201), 3, Some(1)), (300, None, 4, Some(0))];
        assert_eq!(earlier(&jobs), [0, 3]);
    }
}
