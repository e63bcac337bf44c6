//! Logs where the user's latest jobs were sent, to tell a broken host from a broken job.
//!
//! A host that fails jobs is probably at fault if *similar* jobs work on other hosts. Jobs are similar if they run the
//! same program, and both or neither use GPUs. The submitting side adds a line of JSON for each job, and reads the log
//! only when it suspects a host.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{AvoidedHosts, local_directory, wall_clock};
use crate::cli::host_query::HostQuery;
use crate::client::Client;
use crate::config::Environment;
use crate::jobs::bounded_log;
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::ignore_error;
use crate::jobs::records::{EndRecord, JobProgress, JobRecord, JobStore};
use crate::model::job::{JobId, JobState};
use crate::model::{NodeId, Timestamp};
use crate::scheduler::dispatch::evidence::{Placement, Progress, SimilarJobs, Since};
use crate::scheduler::dispatch::similarity;
use crate::scheduler::dispatch::streak::QUICK_FAILURE_TIME_MAX;

const LOCAL_FILE: &str = "placements";
const STORE_FILE: &str = "queue/.placements";

/// Enough for a night of 2,000 jobs.
const PLACEMENTS_BYTES_MAX: u64 = 256 * 1024;

/// How far a job had got when its line was written.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// A foreground job was sent. If it stops without a later `Succeeded` line, it has failed.
    Sent,
    Succeeded,
    /// The job's record will have the result, if home directories are shared.
    Detached,
}

#[derive(Serialize, Deserialize)]
struct Line {
    kind: u64,
    job: JobId,
    host: u64,
    unix_micros: i64,
    stage: Stage,
    /// Earlier releases omit it.
    submitted_unix_micros: Option<i64>,
}

/// The placements of the jobs that resemble one job.
pub(crate) struct Placements {
    job: JobId,
    kind: u64,
    pub submitted_at: Timestamp,
    store: Option<JobStore>,
}

impl Placements {
    /// A job without a `record` is being submitted now.
    pub fn of_similar_jobs(plan: &JobPlan, record: Option<&JobRecord>, environment: &Environment) -> Self {
        Self {
            submitted_at: record.map_or_else(wall_clock, submission_time),
            job: plan.request.id,
            kind: kind(plan, record),
            store: JobStore::open(environment).ok(),
        }
    }

    pub fn add(&self, host: NodeId, stage: Stage) {
        let line = Line {
            kind: self.kind,
            job: self.job,
            host: host.as_u64(),
            unix_micros: wall_clock().as_micros(),
            stage,
            submitted_unix_micros: Some(self.submitted_at.as_micros()),
        };
        let append = || -> io::Result<()> {
            let text = serde_json::to_string(&line)? + "\n";
            bounded_log::append(&self.file(stage)?, &text, PLACEMENTS_BYTES_MAX)
        };
        // A lost line only weakens the case against a broken host.
        ignore_error("remember the job's host", append());
    }

    /// Whether similar jobs work on hosts other than `host`: one has been running for a minute, or has recently ended
    /// after working.
    ///
    /// Jobs sent a minute or more before this job's submission do not count, because the program may have changed.
    /// `Since::FailingJobs` instead uses the earliest submission among this job and `host`'s last three similar jobs of
    /// the past 30 minutes. It also ignores jobs submitted after this one.
    pub fn do_better_elsewhere(&self, host: NodeId, since: Since, query: &HostQuery) -> bool {
        let environment = &query.settings.environment;
        let lines = self.latest_lines();
        let mut placements: Vec<Placement> =
            lines.values().filter(|line| line.job != self.job).map(Line::placement).collect();
        placements.sort_by_key(|placement| placement.at);

        let list = LazyCell::new(|| Client::connect(&query.daemon, environment).ok()?.jobs(true).ok());
        let is_running =
            |id| list.iter().flat_map(|list| &list.jobs).any(|job| job.id == id && job.state == JobState::Running);
        let progress = |placement: &Placement| {
            let recorded = self.store.as_ref().and_then(|store| store.progress(placement.job).ok());
            // A job this young is no evidence yet, so the daemon need not be asked.
            let is_young = wall_clock().since(placement.at) < QUICK_FAILURE_TIME_MAX;
            // A known result decides. A job that has stopped without one has failed, unless it is detached: its result
            // may be in another home directory.
            match (lines[&placement.job].stage, recorded) {
                (Stage::Succeeded, _) => Progress::Worked(placement.at),
                (_, Some(JobProgress::Ended(_, end))) => progress_of_ended_job(placement, &end),
                _ if is_young || is_running(placement.job) => Progress::Running,
                (Stage::Sent, _) => Progress::Failed,
                (Stage::Detached, _) => Progress::Unknown,
            }
        };

        let declining_hosts = AvoidedHosts::open(environment).declining_hosts();
        let jobs = SimilarJobs {
            submitted_at: self.submitted_at,
            placements: &placements,
            declining_hosts: &declining_hosts,
            progress,
        };
        jobs.do_better_elsewhere(wall_clock(), host, since)
    }

    /// Detached jobs outlast a reboot of this host, so their log is with the job records. The other log is on local
    /// storage, which is faster.
    fn file(&self, stage: Stage) -> io::Result<PathBuf> {
        match &self.store {
            Some(store) if stage == Stage::Detached => Ok(store.path().join(STORE_FILE)),
            _ => Ok(local_directory()?.join(LOCAL_FILE)),
        }
    }

    fn latest_lines(&self) -> BTreeMap<JobId, Line> {
        let files = [Stage::Sent, Stage::Detached].into_iter().flat_map(|stage| self.file(stage));
        let text: String = files.map(|path| bounded_log::read(&path)).collect();
        let mut lines = BTreeMap::new();
        for line in text.lines().flat_map(serde_json::from_str::<Line>).filter(|line| line.kind == self.kind) {
            lines.insert(line.job, line);
        }
        lines
    }
}

impl Line {
    fn placement(&self) -> Placement {
        Placement {
            job: self.job,
            host: NodeId::from_u64(self.host),
            at: Timestamp::from_micros(self.unix_micros),
            submitted_at: Timestamp::from_micros(self.submitted_unix_micros.unwrap_or(self.unix_micros)),
        }
    }
}

/// A job shows that its host works if it succeeded, or if it ran for a minute or more and was not lost.
fn progress_of_ended_job(placement: &Placement, end: &EndRecord) -> Progress {
    // The job's host has its own clock, so an implausible end is replaced with the time of the placement.
    let plausible_times = placement.at..=wall_clock();
    let ended_at = Some(from_unix_seconds(end.at)).filter(|at| plausible_times.contains(at)).unwrap_or(placement.at);

    let has_run_long = end.state != JobState::Lost && ended_at.since(placement.at) >= QUICK_FAILURE_TIME_MAX;
    if end.state == JobState::Done || has_run_long { Progress::Worked(ended_at) } else { Progress::Failed }
}

fn from_unix_seconds(seconds: u64) -> Timestamp {
    Timestamp::ZERO.after(Duration::from_secs(seconds))
}

fn submission_time(record: &JobRecord) -> Timestamp {
    match &record.submission {
        Some(details) => Timestamp::from_micros(details.at_micros.cast_signed()),
        None => from_unix_seconds(record.submitted_at),
    }
}

/// A number that is equal for similar jobs.
fn kind(plan: &JobPlan, record: Option<&JobRecord>) -> u64 {
    // The record has the command as it was typed, even if the job runs a saved script.
    let command: Vec<String> = match record {
        Some(record) => record.command.clone(),
        None => plan.spec.command.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
    };
    let mut hasher = DefaultHasher::new();
    (similarity::program(&command), plan.request.resources.gpus > 0).hash(&mut hasher);
    hasher.finish()
}
