//! Runs the *survey*, which asks hosts whether the user's started jobs have ended. Without a shared home, or after a
//! crash, nothing else would record their ends on this host.
//!
//! The queue's background process needs the answer before it retries a job, or starts one with `--max-running`. It leaves
//! the asking to a child process, because the ssh logins may be slow and must run with a job's saved environment.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::Submission;
use super::launch_process::command_with_credentials;
use super::queue::Queue;
use super::submission::SavedDaemonSelector;
use crate::jobs::records::JobStore;
use crate::model::Timestamp;
use crate::model::job::JobId;
use crate::os::clock;
use crate::os::process::background;

/// The pause between two surveys of a job is a tenth of the time since its first, within these limits.
pub(super) const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// What a survey prints.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SurveyReport {
    /// The jobs that `peermon jobs` would show as ended or lost.
    pub ended: BTreeSet<JobId>,
    /// The jobs with `--retries` that have ended, and have no process on any of their hosts.
    pub stopped: BTreeSet<JobId>,
    /// The jobs with `--retries` whose hosts were asked, and did not confirm an end.
    pub inconclusive: BTreeSet<JobId>,
}

pub(super) struct SurveyResult {
    pub asked: BTreeSet<JobId>,
    pub report: SurveyReport,
}

/// A started job about which the runner wants to know.
pub(super) struct Subject<'a> {
    pub id: JobId,
    pub daemon: &'a SavedDaemonSelector,
    /// The job with whose environment the survey may run. It is in the queue, or has a saved submission.
    pub environment_of: JobId,
    pub not_before: Timestamp,
}

pub(super) struct Survey {
    store: JobStore,
    queue: Queue,
    schedules: BTreeMap<JobId, Schedule>,
    process: Option<SurveyProcess>,
}

struct Schedule {
    first_at: Timestamp,
    next_at: Timestamp,
}

struct SurveyProcess {
    child: Child,
    asked: BTreeSet<JobId>,
    report: File,
}

impl Survey {
    pub fn new(store: &JobStore, queue: &Queue) -> Self {
        Self { store: store.clone(), queue: queue.clone(), schedules: BTreeMap::new(), process: None }
    }

    /// Starts a survey if none is running and a subject is due. It also covers the others that use the same daemon.
    pub fn start_if_due(&mut self, mut subjects: Vec<Subject<'_>>) -> io::Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        let ids: BTreeSet<JobId> = subjects.iter().map(|subject| subject.id).collect();
        self.schedules.retain(|id, _| ids.contains(id));

        let now = clock::now();
        subjects.retain(|subject| subject.not_before <= now);
        let due_at = |subject: &Subject| self.schedules.get(&subject.id).map_or(now, |schedule| schedule.next_at);
        let due_subjects = subjects.iter().filter(|subject| due_at(subject) <= now);
        let Some(first) = due_subjects.min_by_key(|subject| due_at(subject)) else { return Ok(()) };

        let covered = subjects.iter().filter(|subject| subject.daemon == first.daemon);
        let asked: BTreeSet<JobId> = covered.map(|subject| subject.id).collect();
        for id in &asked {
            let schedule = self.schedules.entry(*id).or_insert(Schedule { first_at: now, next_at: now });
            schedule.next_at = now.after((now.since(schedule.first_at) / 10).clamp(INTERVAL_MIN, INTERVAL_MAX));
        }

        // The submission disappears when its job starts or succeeds. The next survey then uses another.
        if let Some(submission) = self.read_submission(first.environment_of) {
            self.process = Some(SurveyProcess::spawn(submission, asked, &self.queue)?);
        }
        Ok(())
    }

    /// Returns the result of a survey that has ended since the last call.
    pub fn take_result(&mut self) -> io::Result<Option<SurveyResult>> {
        let Some(mut process) = self.process.take() else { return Ok(None) };
        let Some(status) = process.child.try_wait()? else {
            self.process = Some(process);
            return Ok(None);
        };
        if !status.success() {
            return Err(io::Error::other(format!("the survey has failed ({status})")));
        }

        process.report.rewind()?;
        let report = serde_json::from_reader(BufReader::new(process.report))?;
        Ok(Some(SurveyResult { asked: process.asked, report }))
    }

    fn read_submission(&self, id: JobId) -> Option<Submission> {
        if let Ok(submission) = self.queue.read(id) {
            return Some(submission);
        }
        Submission::decode(&*self.store.saved_submission(id).ok()??).ok()
    }
}

impl SurveyProcess {
    fn spawn(mut submission: Submission, asked: BTreeSet<JobId>, queue: &Queue) -> io::Result<Self> {
        let mut command = command_with_credentials(&mut submission, queue);
        command.args(["hold", "survey"]).args(asked.iter().map(JobId::to_string));
        command.arg(match &submission.daemon {
            SavedDaemonSelector::Port(port) => format!("--port={port}"),
            SavedDaemonSelector::Address(address) => format!("--socket={address}"),
        });

        let report = File::from(memfd_create("report", MemfdFlags::CLOEXEC)?);
        command.stdin(Stdio::null()).stdout(report.try_clone()?);
        let child = background::set_background_process_env(&mut command).spawn()?;
        Ok(Self { child, asked, report })
    }
}
