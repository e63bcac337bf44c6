//! The job list as a table and as JSON, shared by `peermon jobs`, `top` and the web server.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use super::fold::fold_host_names;
use super::table::{Alignment, Cell, Emphasis, format_nonempty_columns};
use super::{ColourStyle, UNTRUSTED_LINE_CHARS_MAX, escape_to_one_line, excerpt, units};
use crate::model::HostName;
use crate::model::job::{JobId, JobList, JobState, JobSummary, Resources, WaitReason};

/// Raised when a name or a meaning in the JSON changes.
const JSON_SCHEMA_VERSION: u32 = 1;

/// Stands for the users whose names are hidden.
const HIDDEN_USER: &str = "(hidden)";

const HEADINGS: [&str; 11] =
    ["ID", "NAME", "USER", "STATE", "HOSTS", "RESOURCES", "AGE", "LIMIT", "GPU IDLE", "EXIT", "REASON"];

/// What only the record of a detached job knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DetachedJobDetails {
    /// The exit code, once the job has ended.
    pub exit_code: Option<i32>,
    /// Why the job is stalled or has ended. It replaces the reason for waiting.
    pub reason: Option<String>,
    /// The command line.
    pub command: Vec<String>,
    /// The path of the log.
    pub log: String,
    /// When it was submitted, in Unix seconds.
    pub submitted_at: u64,
    /// When it started.
    pub started_at: Option<u64>,
    /// When it ended.
    pub ended_at: Option<u64>,
}

/// One job.
#[derive(Clone, Copy, Debug)]
pub struct JobRow<'a> {
    /// What every view shows.
    pub summary: &'a JobSummary,
    /// The details of a detached job of this user.
    pub record: Option<&'a DetachedJobDetails>,
    /// The most memory that any host has available, if known.
    pub available_memory_mib: Option<u32>,
}

impl<'a> From<&'a JobSummary> for JobRow<'a> {
    fn from(summary: &'a JobSummary) -> Self {
        Self { summary, record: None, available_memory_mib: None }
    }
}

impl JobRow<'_> {
    fn exit_code(self) -> Option<i32> {
        self.record?.exit_code
    }

    fn reason(self) -> Option<String> {
        let recorded_reason = self.record.and_then(|record| record.reason.clone());
        recorded_reason.or_else(|| match (self.summary.reason?, self.available_memory_mib) {
            (reason @ WaitReason::Memory, Some(mib)) => {
                Some(format!("{reason} (at most {} available)", units::format_mib(mib)))
            }
            (reason, _) => Some(reason.to_string()),
        })
    }

    /// The text under each of [`HEADINGS`], which is empty if there is nothing to show.
    fn cells(self, show_user: bool) -> [String; HEADINGS.len()] {
        let job = self.summary;
        let hosts = match (&job.hosts[..], job.host_count) {
            ([], 0 | 1) => "-".to_owned(),
            ([], count) => format!("({count} hosts)"),
            (hosts, _) => fold_host_names(hosts.iter().map(HostName::as_str)),
        };
        [
            job.id.to_string(),
            escape_to_one_line(job.label.as_deref().unwrap_or("-")),
            if show_user { escape_to_one_line(job.user.as_deref().unwrap_or(HIDDEN_USER)) } else { String::new() },
            job.state.name().to_owned(),
            hosts,
            format_resources(job.resources),
            format_duration(job.age_seconds),
            job.time_limit_seconds.map(format_duration).unwrap_or_default(),
            job.gpu_idle_seconds.filter(|seconds| *seconds > 0).map(format_duration).unwrap_or_default(),
            self.exit_code().map(|code| code.to_string()).unwrap_or_default(),
            self.reason().map(|reason| excerpt(&reason, UNTRUSTED_LINE_CHARS_MAX)).unwrap_or_default(),
        ]
    }
}

/// `45s`, `12m`, `8h`, `9h5m` or `1d2h`, so that three such columns leave room for the others.
fn format_duration(seconds: u32) -> String {
    let (minutes, hours, days) = (seconds / 60 % 60, seconds / 3_600 % 24, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0..=1) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m"),
        (0, _, 0) => format!("{hours}h"),
        (0, ..) => format!("{hours}h{minutes}m"),
        (_, 0, _) => format!("{days}d"),
        _ => format!("{days}d{hours}h"),
    }
}

/// `2 GPUs, 8 CPUs, 16.0 GiB`, or `-` for nothing.
fn format_resources(Resources { gpus, cpus, memory_mib }: Resources) -> String {
    let count =
        |count: u16, noun: &str| (count > 0).then(|| format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
    let parts =
        [count(gpus.into(), "GPU"), count(cpus, "CPU"), (memory_mib > 0).then(|| units::format_mib(memory_mib))];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

/// An aligned table without the columns that are empty in every row. Empty if there are no rows.
#[must_use]
pub fn format_table(rows: &[JobRow<'_>], show_user: bool, style: ColourStyle) -> String {
    let styled_cells = |row: &JobRow<'_>| {
        let mut cells = row.cells(show_user).map(Cell::from);
        for (cell, heading) in cells.iter_mut().zip(HEADINGS) {
            if heading == "STATE" {
                cell.emphasis = state_emphasis(row.summary.state);
            }
        }
        cells
    };
    let alignment = |heading: &str| match heading {
        "AGE" | "LIMIT" | "GPU IDLE" | "EXIT" => Alignment::Right,
        _ => Alignment::Left,
    };
    format_nonempty_columns(HEADINGS, rows.iter().map(styled_cells).collect(), alignment, style)
}

fn state_emphasis(state: JobState) -> Emphasis {
    match state {
        JobState::Running => Emphasis::Plain,
        JobState::Waiting | JobState::Stalled => Emphasis::Warning,
        JobState::Failed | JobState::Timeout | JobState::Lost => Emphasis::Error,
        JobState::Done | JobState::Cancelled => Emphasis::Dim,
    }
}

/// One user's running and waiting jobs. Amounts count all hosts of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct UserTotals<'a> {
    /// `None` for all users whose names are hidden.
    user: Option<&'a str>,
    running: u64,
    waiting: u64,
    /// The GPUs of the running jobs.
    gpus: u64,
    cpus: u64,
    memory_bytes: u64,
    /// The GPUs that the waiting jobs ask for.
    gpus_waiting: u64,
}

/// The totals of each user, largest first.
#[must_use]
pub fn totals_by_user<'a>(rows: &[JobRow<'a>]) -> Vec<UserTotals<'a>> {
    let mut totals_per_user: BTreeMap<Option<&str>, UserTotals<'a>> = BTreeMap::new();
    for job in rows.iter().map(|row| row.summary) {
        let (user, Resources { gpus, cpus, memory_mib }) = (job.user.as_deref(), job.resources);
        let totals = totals_per_user.entry(user).or_insert_with(|| UserTotals { user, ..UserTotals::default() });
        let hosts = u64::from(job.host_count.max(1));
        if job.state == JobState::Running {
            totals.running += 1;
            totals.gpus += hosts * u64::from(gpus);
            totals.cpus += hosts * u64::from(cpus);
            totals.memory_bytes =
                totals.memory_bytes.saturating_add((u64::from(memory_mib) << 20).saturating_mul(hosts));
        } else if job.state == JobState::Waiting {
            totals.waiting += 1;
            totals.gpus_waiting += hosts * u64::from(gpus);
        }
    }
    let mut totals: Vec<UserTotals<'a>> = totals_per_user.into_values().collect();
    totals.sort_by_key(|totals| (totals.user.is_none(), Reverse((totals.gpus, totals.cpus, totals.running))));
    totals
}

/// A table of [`totals_by_user`].
#[must_use]
pub fn format_totals(totals: &[UserTotals<'_>], style: ColourStyle) -> String {
    let format_nonzero = |amount: u64| if amount == 0 { String::new() } else { amount.to_string() };
    let cells = |totals: &UserTotals<'_>| {
        [
            escape_to_one_line(totals.user.unwrap_or(HIDDEN_USER)),
            totals.running.to_string(),
            format_nonzero(totals.gpus),
            format_nonzero(totals.cpus),
            if totals.memory_bytes == 0 { String::new() } else { units::format_bytes(totals.memory_bytes) },
            totals.waiting.to_string(),
            format_nonzero(totals.gpus_waiting),
        ]
        .map(Cell::from)
    };
    let headings = ["USER", "RUNNING", "GPUS", "CPUS", "MEMORY", "WAITING", "GPUS REQUESTED"];
    let alignment = |heading: &str| if heading == "USER" { Alignment::Left } else { Alignment::Right };
    format_nonempty_columns(headings, totals.iter().map(cells).collect(), alignment, style)
}

/// Says what is missing from `list`, one sentence per cause. That about hidden names is the first.
#[must_use]
pub fn notices(list: &JobList) -> Vec<String> {
    let names = |hosts: &[HostName]| {
        let folded = fold_host_names(hosts.iter().map(HostName::as_str));
        (!hosts.is_empty()).then(|| excerpt(&folded, UNTRUSTED_LINE_CHARS_MAX))
    };
    let notices = [
        list.hides_names.then(|| {
            "other users' names are hidden on hosts that do not set host.share_users (or 'net up --show-users')"
                .to_owned()
        }),
        names(&list.silent_hosts).map(|names| format!("{names} did not answer, so jobs there are not listed")),
        names(&list.older_hosts).map(|names| format!("jobs on {names} are not listed, because peermon is older there")),
        (list.omitted_jobs > 0)
            .then(|| format!("the list is too long; {} more jobs are not listed", list.omitted_jobs)),
    ];
    notices.into_iter().flatten().collect()
}

/// A job in JSON. Every key is always present.
#[derive(Debug, Serialize)]
pub struct JobJson<'a> {
    id: JobId,
    name: Option<&'a str>,
    user: Option<&'a str>,
    state: JobState,
    hosts: &'a [HostName],
    exit_code: Option<i32>,
    own: bool,
    origin: Option<&'a HostName>,
    host_count: u16,
    gpus: u8,
    cpus: u16,
    memory_bytes: u64,
    age_seconds: u32,
    time_limit_seconds: Option<u32>,
    gpu_idle_seconds: Option<u32>,
    reason: Option<String>,
    command: Option<&'a [String]>,
    log: Option<&'a str>,
    submitted_at: Option<u64>,
    started_at: Option<u64>,
    ended_at: Option<u64>,
}

impl<'a> From<&JobRow<'a>> for JobJson<'a> {
    fn from(row: &JobRow<'a>) -> Self {
        let JobRow { summary: job, record, .. } = *row;
        Self {
            id: job.id,
            name: job.label.as_deref(),
            user: job.user.as_deref(),
            state: job.state,
            hosts: &job.hosts,
            exit_code: row.exit_code(),
            own: job.is_own,
            origin: job.origin.as_ref(),
            host_count: job.host_count,
            gpus: job.resources.gpus,
            cpus: job.resources.cpus,
            memory_bytes: u64::from(job.resources.memory_mib) << 20,
            age_seconds: job.age_seconds,
            time_limit_seconds: job.time_limit_seconds,
            gpu_idle_seconds: job.gpu_idle_seconds,
            reason: row.reason(),
            command: record.map(|record| record.command.as_slice()),
            log: record.map(|record| record.log.as_str()),
            submitted_at: record.map(|record| record.submitted_at),
            started_at: record.and_then(|record| record.started_at),
            ended_at: record.and_then(|record| record.ended_at),
        }
    }
}

/// `{"schema":1,"jobs":[…],…}` as one line. `list` supplies the keys that say what is missing.
#[must_use]
pub fn format_json(rows: &[JobRow<'_>], list: &JobList) -> String {
    #[derive(Serialize)]
    struct JobListJson<'a> {
        schema: u32,
        jobs: Vec<JobJson<'a>>,
        names_hidden: bool,
        silent_hosts: &'a [HostName],
        older_hosts: &'a [HostName],
        omitted_jobs: u32,
    }
    let json = JobListJson {
        schema: JSON_SCHEMA_VERSION,
        jobs: rows.iter().map(JobJson::from).collect(),
        names_hidden: list.hides_names,
        silent_hosts: &list.silent_hosts,
        older_hosts: &list.older_hosts,
        omitted_jobs: list.omitted_jobs,
    };
    serde_json::to_string(&json).expect("plain data serialises") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_at_most_two_units() {
        let texts = [0, 119, 120, 3_599, 3_600, 32_700, 86_400, 93_659].map(format_duration);
        assert_eq!(texts, ["0s", "119s", "2m", "59m", "1h", "9h5m", "1d", "1d2h"]);
    }
}
