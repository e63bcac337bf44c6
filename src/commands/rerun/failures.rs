//! Counts failed submissions, so that a sweep with one fault does not cost a login for each of its jobs.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitStatus;

use crate::jobs::records::{JobRecord, SshArgs};
use crate::launch::ssh::command::EXIT_SSH_FAILED;

/// After this many, the next similar submission would probably fail for the same reason.
pub(super) const CONSECUTIVE_FAILURES_MAX: usize = 3;

/// The options that usually differ within a sweep.
const PER_JOB_OPTIONS: [&str; 2] = ["--name", "--log"];

/// The numbers of failures in a row.
#[derive(Default)]
pub(super) struct FailureCounts<'a> {
    by_kind: BTreeMap<CheckedProperties<'a>, usize>,
    by_login: BTreeMap<&'a SshArgs, usize>,
}

impl<'a> FailureCounts<'a> {
    pub fn record(&mut self, job: &'a JobRecord, status: ExitStatus) {
        if status.success() {
            self.by_kind.remove(&CheckedProperties::of(job));
            self.by_login.remove(&job.ssh);
        } else if status.code() == Some(EXIT_SSH_FAILED) {
            *self.by_login.entry(&job.ssh).or_default() += 1;
        } else {
            *self.by_kind.entry(CheckedProperties::of(job)).or_default() += 1;
        }
    }

    pub fn have_similar_jobs_failed(&self, job: &'a JobRecord) -> bool {
        self.by_kind.get(&CheckedProperties::of(job)).is_some_and(|count| *count >= CONSECUTIVE_FAILURES_MAX)
    }

    pub fn has_login_failed(&self, job: &JobRecord) -> bool {
        self.by_login.get(&job.ssh).is_some_and(|count| *count >= CONSECUTIVE_FAILURES_MAX)
    }
}

/// The properties of a job that a submission checks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CheckedProperties<'a> {
    program: Option<&'a String>,
    directory: Option<&'a String>,
    log_directory: Option<&'a Path>,
    options: Vec<&'a String>,
}

impl<'a> CheckedProperties<'a> {
    fn of(job: &'a JobRecord) -> Self {
        let mut options = Vec::new();
        let mut words = job.submission.iter().flat_map(|details| &details.options);
        while let Some(word) = words.next() {
            if PER_JOB_OPTIONS.contains(&word.as_str()) {
                words.next();
            } else if word.split_once('=').is_none_or(|(option, _)| !PER_JOB_OPTIONS.contains(&option)) {
                options.push(word);
            }
        }

        Self {
            program: job.command.first(),
            directory: job.submission.as_ref().map(|details| &details.directory),
            log_directory: job.log.parent(),
            options,
        }
    }
}
