//! Counts the user's running jobs for `run --max-running`. No counter is stored: the jobs are found in the records, so
//! the limit survives the queue's background process.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::survey::SurveyResult;
use crate::jobs::records::{JobProgress, JobStore, RecordError, local_hostname};
use crate::model::Timestamp;
use crate::model::job::JobId;
use crate::os::clock;
use crate::scheduler::dispatch::limits::RunningCounts;

pub(super) struct StartedJobs {
    store: JobStore,
    /// The jobs from this host whose records have a start and no end.
    jobs: BTreeMap<JobId, StartedJob>,
    /// The records that can never count, because they have an end or come from another host.
    irrelevant: BTreeSet<JobId>,
}

pub(super) struct StartedJob {
    pub name: String,
    pub found_at: Timestamp,
    /// Whether the latest survey found it to be over. Usually its host is down.
    is_lost: bool,
}

impl StartedJobs {
    pub fn new(store: &JobStore) -> Self {
        Self { store: store.clone(), jobs: BTreeMap::new(), irrelevant: BTreeSet::new() }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&JobId, &StartedJob)> {
        self.jobs.iter()
    }

    pub fn count(&self) -> RunningCounts {
        let mut counts = RunningCounts::new();
        for job in self.jobs.values().filter(|job| !job.is_lost) {
            *counts.entry(job.name.clone()).or_default() += 1;
        }
        counts
    }

    /// A job whose record cannot be read at present still counts.
    pub fn forget_ended(&mut self) {
        let has_ended =
            |id: JobId| matches!(self.store.progress(id), Ok(JobProgress::Ended(..)) | Err(RecordError::Missing));
        self.jobs.retain(|id, _| !has_ended(*id));
    }

    /// Reads the new records, except those of queued jobs. That also finds jobs that never were in the queue.
    pub fn search(&mut self, is_queued: impl Fn(JobId) -> bool) -> io::Result<()> {
        let host = local_hostname();
        for id in self.store.ids()? {
            if is_queued(id) || self.jobs.contains_key(&id) || self.irrelevant.contains(&id) {
                continue;
            }

            // `peermon jobs` does not show an unreadable record as running either. The next search reads it again.
            let Ok(job) = self.store.load(id) else { continue };
            match job.progress {
                JobProgress::Waiting if job.record.origin == host => {}
                JobProgress::Started(_) if job.record.origin == host => {
                    self.jobs.insert(id, StartedJob { name: job.record.name, found_at: clock::now(), is_lost: false });
                }
                JobProgress::Waiting | JobProgress::Started(_) | JobProgress::Ended(..) => {
                    self.irrelevant.insert(id);
                }
            }
        }
        Ok(())
    }

    pub fn record_survey(&mut self, SurveyResult { asked, report }: &SurveyResult) {
        for (id, job) in self.jobs.iter_mut().filter(|(id, _)| asked.contains(id)) {
            job.is_lost = report.ended.contains(id);
        }
    }
}
