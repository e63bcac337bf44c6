//! Keeps this host, if it is broken, from failing a user's whole *sweep* (an unattended series of jobs).
//!
//! The process that starts a job here calls `admit` and `add` first, and `finish` at the job's end. After three
//! failures in a row, each within a minute of its start, `admit` *declines* jobs for a while, and they look for another
//! host. The first pause lasts 75 s.
//!
//! Each running sweep job has a file `HOST.START`, which a failure renames to `HOST.START.END` and fills with the
//! cause. The times are Unix microseconds. Each process writes only its own file, so nothing is locked.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use super::{local_directory, wall_clock};
use crate::jobs::frames::JobEnd;
use crate::model::{NodeId, Timestamp};
use crate::scheduler::dispatch::backoff::Backoff;
use crate::scheduler::dispatch::streak::{
    self, LONG_STREAK_LENGTH, QUICK_FAILURE_TIME_MAX, STREAK_LENGTH_MIN, Start, SweepJob,
};

/// A job is forgotten after this many of the longest pauses.
const PAUSES_REMEMBERED: u32 = 3;

/// Marks a job with *evidence* against this host: similar jobs worked on other hosts when it started. Its failure can
/// lengthen the pause.
const EVIDENCE_SUFFIX: &str = ".evidence";

pub(crate) struct RecentJobs {
    directory: PathBuf,
    host: u64,
}

/// A job that is about to start or is running. Dropping it forgets the job, so one that was stopped is no failure.
pub(crate) struct RecentJob {
    jobs: RecentJobs,
    /// `None` if the job is not part of a sweep, so that only its success counts.
    start: Option<Start>,
    program: String,
}

impl RecentJobs {
    pub fn open(host: NodeId) -> io::Result<Self> {
        Ok(Self { directory: local_directory()?, host: host.as_u64() })
    }

    /// Fails if this host declines the job. A job that has no other host to try is never declined.
    ///
    /// `retry_in` is the time to wait before asking again. `blame` is confirmed if a job with evidence against this
    /// host started after the first pause and failed too. Otherwise the host is only suspected.
    pub fn admit(&self, job: SweepJob) -> Result<(), JobEnd> {
        let starts = if job.has_other_host { self.starts() } else { Vec::new() };
        let Some((retry_in, blame)) = streak::pause(&starts, wall_clock(), job) else { return Ok(()) };

        let last_failure = starts.iter().rfind(|start| start.failed_at.is_some());
        let cause = last_failure.and_then(|start| fs::read_to_string(self.file(start)).ok());
        Err(JobEnd::FailingHost { cause: cause.unwrap_or_default(), retry_in, blame })
    }

    /// Records a start. Outside a sweep, `job` is `None` and no file is created.
    pub fn add(self, program: String, job: Option<SweepJob>) -> io::Result<RecentJob> {
        let start =
            job.map(|job| Start { started_at: wall_clock(), failed_at: None, has_evidence: !job.lacks_evidence });
        start.map(|start| File::create(self.file(&start))).transpose()?;
        Ok(RecentJob { jobs: self, start, program })
    }

    /// This host's jobs, oldest first. Expired files are removed.
    fn starts(&self) -> Vec<Start> {
        let expiry = wall_clock().before(Backoff::FAILING_HOST.longest * PAUSES_REMEMBERED);
        let mut starts = Vec::new();
        for file in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            match file.file_name().to_str().and_then(parse_name) {
                Some((_, start)) if start.started_at < expiry => {
                    let _ = fs::remove_file(file.path());
                }
                Some((host, start)) if host == self.host => starts.push(start),
                _ => {}
            }
        }

        starts.sort_unstable();
        starts
    }

    fn failures(&self) -> Vec<Start> {
        self.starts().into_iter().filter(|start| start.failed_at.is_some()).collect()
    }

    fn remove(&self, starts: &[Start]) {
        starts.iter().for_each(|start| drop(fs::remove_file(self.file(start))));
    }

    fn file(&self, start: &Start) -> PathBuf {
        let end = start.failed_at.map_or_default(|end| format!(".{}", end.as_micros()));
        let suffix = if start.has_evidence { EVIDENCE_SUFFIX } else { "" };
        self.directory.join(format!("{}.{}{end}{suffix}", self.host, start.started_at.as_micros()))
    }
}

impl RecentJob {
    /// Records the end of a command that was not stopped. A success clears all failures, as does a sweep job that has
    /// run for a minute.
    pub fn finish(self, end: &JobEnd) {
        let jobs = &self.jobs;
        let now = wall_clock();
        let has_run_long = self.start.is_some_and(|start| now.since(start.started_at) >= QUICK_FAILURE_TIME_MAX);
        if has_run_long || *end == JobEnd::Exited(0) {
            return jobs.remove(&jobs.failures());
        }

        let Some(start) = self.start else { return };
        let cause = match end {
            JobEnd::Exited(code) => format!("{} exited with status {code}", self.program),
            JobEnd::Signalled(signal) => format!("{} was killed by signal {signal}", self.program),
            _ => format!("{} could not be executed", self.program),
        };
        // On a full disk, only the cause is lost.
        let failure = jobs.file(&Start { failed_at: Some(now), ..start });
        let _ = fs::rename(jobs.file(&start), &failure);
        let _ = fs::write(failure, cause);

        // Keep only the first 3 and the last 12 failures, which are enough to compute the pause.
        let failures = jobs.failures();
        jobs.remove(
            failures.get(STREAK_LENGTH_MIN..failures.len().saturating_sub(LONG_STREAK_LENGTH)).unwrap_or_default(),
        );
    }
}

impl Drop for RecentJob {
    fn drop(&mut self) {
        self.jobs.remove(self.start.as_slice());
    }
}

fn parse_name(name: &str) -> Option<(u64, Start)> {
    let mut parts = name.split('.');
    let host = parts.next()?.parse().ok()?;
    let mut times = parts.map(|time| time.parse().ok().map(Timestamp::from_micros));
    Some((
        host,
        Start {
            started_at: times.next()??,
            failed_at: times.next().flatten(),
            has_evidence: name.ends_with(EVIDENCE_SUFFIX),
        },
    ))
}
