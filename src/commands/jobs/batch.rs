//! Divides the jobs of each name into batches, because users reuse a name for each new attempt.
//!
//! A job starts a new batch if no job of its name is unfinished, unless the loop that submits it has already submitted one. A
//! rerun joins the batch of its original. The records determine all this, so no batch is stored.

use std::collections::{BTreeMap, BTreeSet};

use crate::launch::job::records::{JobProgress, JobRecord, LOOP_PAUSE_MAX, StoredJob};
use crate::model::job::JobId;

/// The order in which jobs were submitted.
pub(super) fn submission_order(record: &JobRecord) -> (u64, Option<u64>, JobId) {
    (record.submitted_at, record.submission.as_ref().map(|details| details.at_micros), record.id)
}

/// The named jobs that are not in the latest batch of their name.
pub(super) fn jobs_of_earlier_batches(jobs: &[StoredJob]) -> BTreeSet<JobId> {
    let mut jobs_by_name: BTreeMap<&str, Vec<&StoredJob>> = BTreeMap::new();
    for job in jobs.iter().filter(|job| !job.record.name.is_empty()) {
        jobs_by_name.entry(job.record.name.trim()).or_default().push(job);
    }
    jobs_by_name.into_values().flat_map(earlier_jobs_of_one_name).collect()
}

fn earlier_jobs_of_one_name(mut jobs: Vec<&StoredJob>) -> BTreeSet<JobId> {
    jobs.sort_by_key(|job| submission_order(&job.record));
    let (mut earlier_jobs, mut latest_batch) = (BTreeSet::new(), BTreeSet::new());
    let (mut previous, mut unfinished_until) = (None, 0);
    for StoredJob { record, progress } in jobs {
        match record.rerun_of() {
            Some(original) if latest_batch.contains(&original) => drop(latest_batch.insert(record.id)),
            Some(original) if earlier_jobs.contains(&original) => drop(earlier_jobs.insert(record.id)),
            _ => {
                let continues_loop = previous.replace(record).is_some_and(|previous| is_same_loop(previous, record));
                if unfinished_until <= record.submitted_at && !continues_loop {
                    earlier_jobs.extend(std::mem::take(&mut latest_batch));
                }
                latest_batch.insert(record.id);
            }
        }
        let ended_at = if let JobProgress::Ended(_, end) = progress { end.at } else { u64::MAX };
        unfinished_until = unfinished_until.max(ended_at);
    }
    earlier_jobs
}

fn is_same_loop(earlier: &JobRecord, later: &JobRecord) -> bool {
    match (&earlier.submission, &later.submission) {
        (Some(earlier), Some(later)) => earlier.loop_started_at_micros == later.loop_started_at_micros,
        _ => later.submitted_at.abs_diff(earlier.submitted_at) <= LOOP_PAUSE_MAX.as_secs(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launch::job::records::tests::sample_record;
    use crate::launch::job::records::{EndRecord, SubmissionDetails};
    use crate::model::job::JobState;

    /// Job N is the Nth of `(submitted, ended, loop, original)`. Returns the numbers of those in earlier batches.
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
        jobs_of_earlier_batches(&(0..).zip(jobs).map(build).collect::<Vec<_>>()).iter().map(|id| id.as_u64()).collect()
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
