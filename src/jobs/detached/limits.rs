//! Applies `run --max-running`. The queue's background process, the *runner*, calls this in each pass.
//!
//! A waiting job is *admitted* if it may look for a host, and *held* otherwise. No counter is stored: the running jobs are
//! found in the records, so the limit survives the runner.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use super::queue::Queue;
use super::survey_process::SurveyProcess;
use crate::jobs::records::{JobProgress, JobStore, RecordError, local_hostname};
use crate::model::Timestamp;
use crate::model::job::JobId;
use crate::os::clock;

/// How often the runner looks for a free place while a job is held.
pub(super) const HELD_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between surveys is a tenth of the time since a job started, up to this.
const SURVEY_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// A job in the queue.
#[derive(Clone, Copy)]
pub(super) struct NamedJob<'a> {
    pub id: JobId,
    pub name: &'a str,
    pub max_running: Option<u32>,
}

/// Each held job, and its limit.
pub(super) type HeldJobs = BTreeMap<JobId, u32>;

pub(super) struct RunningLimits {
    store: JobStore,
    queue: Queue,
    /// The names of the jobs from this host whose records have a start and no end.
    started: BTreeMap<JobId, String>,
    /// Those of `started` that the latest survey found to be over. Usually their host is down.
    lost: BTreeSet<JobId>,
    /// The records that can never count, because they have an end or come from another host.
    irrelevant: BTreeSet<JobId>,
    /// The waiting jobs with a limit that the latest pass admitted.
    admitted: BTreeSet<JobId>,
    survey: Option<SurveyProcess>,
    next_survey_at: Timestamp,
    last_start_at: Timestamp,
}

impl RunningLimits {
    pub fn new(store: &JobStore) -> Self {
        Self {
            store: store.clone(),
            queue: Queue::of_host(store, &local_hostname()),
            started: BTreeMap::new(),
            lost: BTreeSet::new(),
            irrelevant: BTreeSet::new(),
            admitted: BTreeSet::new(),
            survey: None,
            next_survey_at: clock::now(),
            last_start_at: clock::now(),
        }
    }

    /// Decides which of the `waiting` jobs are held. They must be in the order of their submission.
    pub fn find_held_jobs(&mut self, waiting: &[NamedJob<'_>]) -> io::Result<HeldJobs> {
        let limited_ids: BTreeSet<JobId> =
            waiting.iter().filter(|job| job.max_running.is_some()).map(|job| job.id).collect();
        if limited_ids.is_empty() {
            return Ok(HeldJobs::new());
        }

        self.forget_ended_jobs();
        let mut held = self.apply_limits(waiting);
        // Further running jobs could only hold more, so the slow search for them is skipped if all are held.
        if held.len() < limited_ids.len() {
            self.find_started_jobs(&waiting.iter().map(|job| job.id).collect())?;
            held = self.apply_limits(waiting);
        }

        self.admitted = limited_ids.into_iter().filter(|id| !held.contains_key(id)).collect();
        Ok(held)
    }

    /// Admits a job if fewer than its limit of that name are running or were admitted before it.
    fn apply_limits(&self, waiting: &[NamedJob<'_>]) -> HeldJobs {
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        for (_, name) in self.started.iter().filter(|(id, _)| !self.lost.contains(id)) {
            *counts.entry(name).or_default() += 1;
        }

        // A job keeps its place once it is admitted, because it may be starting right now.
        let (admitted, others): (Vec<&NamedJob>, Vec<_>) =
            waiting.iter().partition(|job| self.admitted.contains(&job.id));
        let mut held = HeldJobs::new();
        for job in admitted.into_iter().chain(others) {
            let count = counts.entry(job.name).or_default();
            match job.max_running {
                Some(limit) if *count >= limit => _ = held.insert(job.id, limit),
                Some(_) | None => *count += 1,
            }
        }
        held
    }

    /// A job whose record cannot be read at present still counts.
    fn forget_ended_jobs(&mut self) {
        let has_ended =
            |id: JobId| matches!(self.store.progress(id), Ok(JobProgress::Ended(..)) | Err(RecordError::Missing));
        self.started.retain(|id, _| !has_ended(*id));
    }

    /// Reads the new records, except those of `queued` jobs. That also finds jobs that never were in the queue.
    fn find_started_jobs(&mut self, queued: &BTreeSet<JobId>) -> io::Result<()> {
        let host = local_hostname();
        for id in self.store.ids()? {
            if queued.contains(&id) || self.started.contains_key(&id) || self.irrelevant.contains(&id) {
                continue;
            }

            // `peermon jobs` does not show an unreadable record as running either. The next search reads it again.
            let Ok(job) = self.store.load(id) else { continue };
            match job.progress {
                JobProgress::Waiting if job.record.origin == host => {}
                JobProgress::Started(_) if job.record.origin == host => {
                    self.started.insert(id, job.record.name);
                    self.last_start_at = clock::now();
                    self.next_survey_at = self.next_survey_at.min(clock::now().after(HELD_POLL_INTERVAL));
                }
                _ => _ = self.irrelevant.insert(id),
            }
        }
        Ok(())
    }

    /// Asks the hosts about the jobs that keep the `held` ones waiting. Without a shared home, or after a crash, nothing
    /// else would record their ends here.
    pub fn survey_hosts(&mut self, held: &[NamedJob<'_>]) -> io::Result<()> {
        if let Some(mut survey) = self.survey.take() {
            match survey.try_finish()? {
                Some(ended) => self.lost = ended,
                None => self.survey = Some(survey),
            }
        }

        let now = clock::now();
        let Some(first) = held.first() else { return Ok(()) };
        if self.survey.is_some() || now < self.next_survey_at {
            return Ok(());
        }
        self.next_survey_at =
            now.after((now.since(self.last_start_at) / 10).clamp(HELD_POLL_INTERVAL, SURVEY_INTERVAL_MAX));

        let names: BTreeSet<&str> = held.iter().map(|job| job.name).collect();
        let ids: Vec<JobId> =
            self.started.iter().filter(|(_, name)| names.contains(name.as_str())).map(|(id, _)| *id).collect();
        if !ids.is_empty() {
            self.survey = Some(SurveyProcess::spawn("ended", self.queue.read(first.id)?, &ids, &self.queue)?);
        }
        Ok(())
    }
}
