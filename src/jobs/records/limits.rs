//! Stores the limits with which `peermon limit` has replaced `--max-running`, because a job's record never changes.
//!
//! One file, `limits/HOST`, has those of all jobs that were submitted on that host, so one durable write changes a
//! whole sweep or none of it. Only that host writes the file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{io, iter};

use serde::{Deserialize, Serialize};

use super::format::{JobRecord, RecordError, encode, rerun_id};
use super::store::{JobStore, read_file};
use crate::model::job::JobId;
use crate::os::fs::{atomic_file, lock};

/// Another command holds the lock for one write, which may be slow on a busy file server.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// A job, the retries that may follow it, and their limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobLimit {
    id: JobId,
    retries_left: u32,
    /// `None` if the job has no limit.
    max_running: Option<u32>,
}

impl JobLimit {
    /// The limit with which the job was submitted.
    pub fn submitted(record: &JobRecord) -> Self {
        let retries_left = record.attempt().map_or(0, |attempt| (attempt.retries + 1).saturating_sub(attempt.number));
        Self { id: record.id, retries_left, max_running: record.max_running() }
    }

    fn attempt_ids(&self) -> impl Iterator<Item = JobId> {
        iter::successors(Some(self.id), |id| Some(rerun_id(*id))).take(self.retries_left as usize + 1)
    }

    /// The id that the job's last possible attempt has, or would have. All its attempts agree on it. A rerun by the user
    /// starts with all retries again, and so has another.
    fn last_attempt_id(&self) -> JobId {
        self.attempt_ids().last().unwrap_or(self.id)
    }
}

/// The changed limits of one submitting host, by the id of each job's last possible attempt.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ChangedLimits(BTreeMap<JobId, JobLimit>);

impl ChangedLimits {
    /// The latest limit that any attempt of the job was given.
    pub fn current(&self, submitted: &JobLimit) -> Option<u32> {
        self.0.get(&submitted.last_attempt_id()).unwrap_or(submitted).max_running
    }
}

#[derive(Serialize, Deserialize)]
struct LimitsFile {
    jobs: Vec<JobLimit>,
}

impl JobStore {
    pub fn changed_limits(&self, origin: &str) -> Result<ChangedLimits, RecordError> {
        let jobs = read_file::<LimitsFile>(&self.limits_path(origin))?.map_or_default(|file| file.jobs);
        Ok(ChangedLimits(jobs.into_iter().map(|job| (job.last_attempt_id(), job)).collect()))
    }

    /// Durably gives the jobs a new limit. It also forgets the jobs of which no attempt has a record any more.
    pub fn change_limits(&self, origin: &str, records: &[&JobRecord], max_running: Option<u32>) -> io::Result<()> {
        let path = self.limits_path(origin);
        atomic_file::create_parent_dirs(&path)?;
        let _lock = lock::wait_for_directory(&self.limits_dir(), LOCK_TIMEOUT, || false)
            .ok_or_else(|| io::Error::other(format!("cannot lock {}", self.limits_dir().display())))?;

        let ChangedLimits(mut jobs) = self.changed_limits(origin).map_err(io::Error::other)?;
        let recorded_ids = self.ids()?;
        jobs.retain(|_, job| job.attempt_ids().any(|id| recorded_ids.binary_search(&id).is_ok()));
        for record in records {
            let job = JobLimit { max_running, ..JobLimit::submitted(record) };
            jobs.insert(job.last_attempt_id(), job);
        }

        let file = LimitsFile { jobs: jobs.into_values().collect() };
        atomic_file::replace_secret_file(&path, &encode(&file)?, None)
    }

    fn limits_dir(&self) -> PathBuf {
        self.path().join("limits")
    }

    fn limits_path(&self, origin: &str) -> PathBuf {
        self.limits_dir().join(origin.replace('/', "_"))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::jobs::records::tests::sample_record;
    use crate::jobs::records::{Attempt, SubmissionDetails};

    const HOST: &str = "login1";

    /// Attempt `number` of a job with `--retries 2 --max-running 6`.
    fn attempt(id: JobId, number: u32) -> JobRecord {
        let attempt = Some(Attempt { number, retries: 2 });
        let submission = Some(SubmissionDetails { attempt, max_running: Some(6), ..SubmissionDetails::default() });
        JobRecord { submission, ..sample_record(&id.to_string()) }
    }

    fn limit(store: &JobStore, record: &JobRecord) -> Option<u32> {
        store.changed_limits(HOST).unwrap().current(&JobLimit::submitted(record))
    }

    #[test]
    fn retries_share_a_limit_and_reruns_do_not() {
        let directory = tempfile::tempdir().unwrap();
        let store = JobStore::at(directory.path().to_owned());
        let first = attempt(JobId::from_random(1), 1);
        let retry = attempt(rerun_id(first.id), 2);
        let rerun = attempt(rerun_id(first.id), 1);

        store.change_limits(HOST, &[&first], Some(0)).unwrap();
        assert_eq!([&first, &retry, &rerun].map(|record| limit(&store, record)), [Some(0), Some(0), Some(6)]);

        store.change_limits(HOST, &[&retry], None).unwrap();
        assert_eq!(limit(&store, &attempt(rerun_id(retry.id), 3)), None);
    }

    #[test]
    fn limit_lasts_while_any_attempt_has_a_record() {
        let directory = tempfile::tempdir().unwrap();
        let store = JobStore::at(directory.path().to_owned());
        let expired = attempt(JobId::from_random(1), 1);
        let retry = attempt(rerun_id(expired.id), 2);
        store.create(&retry, None).unwrap();
        store.change_limits(HOST, &[&expired], Some(0)).unwrap();

        store.change_limits(HOST, &[], None).unwrap();
        assert_eq!(limit(&store, &retry), Some(0));

        store.remove(retry.id).unwrap();
        store.change_limits(HOST, &[], None).unwrap();
        assert_eq!(store.changed_limits(HOST).unwrap(), ChangedLimits::default());
    }

    #[test]
    fn unusable_file_is_reported_and_kept() {
        let directory = tempfile::tempdir().unwrap();
        let store = JobStore::at(directory.path().to_owned());
        store.change_limits(HOST, &[], None).unwrap();

        for text in ["", r#"{"version": 2}"#] {
            fs::write(store.limits_path(HOST), text).unwrap();
            assert!(store.changed_limits(HOST).is_err() && store.change_limits(HOST, &[], None).is_err());
            assert_eq!(fs::read_to_string(store.limits_path(HOST)).unwrap(), text);
        }
    }
}
