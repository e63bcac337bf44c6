//! The job list as a table and as JSON, shared by `peermon jobs`, `top` and the web server.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use super::fold::CommonDomain;
use super::table::{Alignment, Cell, Emphasis, format_nonempty_columns};
use super::{ColourStyle, UNTRUSTED_LINE_CHARS_MAX, escape_to_one_line, excerpt, sweeps, units};
use crate::model::HostName;
use crate::model::job::{JobId, JobList, JobState, JobSummary, Resources, WaitReason};

/// Raised when a name or a meaning in the JSON changes.
const JSON_SCHEMA_VERSION: u32 = 1;

/// Stands for the users whose names are hidden.
pub(crate) const HIDDEN_USER: &str = "(hidden)";

const HEADINGS: [&str; 13] = [
    "ID",
    "NAME",
    "USER",
    "STATE",
    "HOSTS",
    "RESOURCES",
    "AGE",
    "LIMIT",
    "GPU IDLE",
    "EXIT",
    "TIME",
    "COMMAND",
    "REASON",
];

/// A command in a table is shortened to this length.
const COMMAND_CHARS_MAX: usize = 40;

/// A longer list does not fit a small terminal.
const UNFOLDED_ROWS_MAX: usize = 20;

/// A *folded* list is a long one that is cut down for a terminal. It keeps all running jobs and all failures that were
/// not rerun, but only this many each of the first waiting jobs, the first stalled ones and the latest successes.
const FOLDED_ROWS_PER_STATE: usize = 3;

#[derive(Clone, Copy)]
enum Layout {
    /// NAME shows the command of an unnamed job, which makes the table narrower.
    Terminal,
    Pipe,
}

/// What only the record of a detached job knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DetachedJobDetails {
    /// The exit code, once the job has ended.
    pub exit_code: Option<i32>,
    /// The command and its arguments.
    pub command: Vec<String>,
    /// The same, quoted for a shell.
    pub command_text: String,
    /// The words that tell the job from others of its name, such as `--lr 0.1`. See `command_differences`.
    pub difference: Option<String>,
    /// The working directory, unless an earlier release submitted the job.
    pub directory: Option<String>,
    /// The options of `run`, quoted for a shell.
    pub options_text: Option<String>,
    /// The log's last line at the job's end.
    pub last_line: Option<String>,
    /// The path of the log.
    pub log: String,
    /// When it was submitted, in Unix seconds.
    pub submitted_at: u64,
    /// When it started.
    pub started_at: Option<u64>,
    /// When it ended.
    pub ended_at: Option<u64>,
    /// How long it has run.
    pub run_seconds: Option<u32>,
    /// The CPU time of all its processes.
    pub cpu_millis: Option<u64>,
    /// The peak memory of its largest process.
    pub peak_memory_bytes: Option<u64>,
    /// The job that it repeats.
    pub rerun_of: Option<JobId>,
    /// The job that repeats it.
    pub rerun_as: Option<JobId>,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// The value of `--retries`.
    pub retries: u32,
    /// Whether it has failed or is lost, and another attempt is to follow.
    pub is_retry_pending: bool,
}

/// One job.
#[derive(Clone, Copy, Debug)]
pub struct JobRow<'a> {
    /// What every view shows.
    pub summary: &'a JobSummary,
    /// The details of a detached job of this user.
    pub record: Option<&'a DetachedJobDetails>,
    /// An explanation of the state of this user's job. It replaces the reason for waiting.
    pub note: Option<&'a str>,
    /// The most memory that any host has available, if known.
    pub available_memory_mib: Option<u32>,
    /// The current memory of all its processes, if its hosts were asked.
    pub total_memory_bytes: Option<u64>,
    /// The highest such total.
    pub peak_total_memory_bytes: Option<u64>,
    /// The most memory that it was seen to use on any one GPU.
    pub peak_gpu_memory_bytes: Option<u64>,
    /// The domain to omit from the names of its hosts.
    pub domain: CommonDomain<'a>,
}

impl<'a> From<&'a JobSummary> for JobRow<'a> {
    fn from(summary: &'a JobSummary) -> Self {
        Self {
            summary,
            record: None,
            note: None,
            available_memory_mib: None,
            total_memory_bytes: None,
            peak_total_memory_bytes: None,
            peak_gpu_memory_bytes: None,
            domain: CommonDomain::default(),
        }
    }
}

impl JobRow<'_> {
    fn exit_code(self) -> Option<i32> {
        self.record?.exit_code
    }

    pub(super) fn run_seconds(self) -> Option<u32> {
        let job = self.summary;
        self.record.map_or((job.state == JobState::Running).then_some(job.age_seconds), |record| record.run_seconds)
    }

    /// Whether the job has failed and has not been rerun.
    fn is_open_failure(self) -> bool {
        self.summary.state.is_failure() && self.record.is_none_or(|record| record.rerun_as.is_none())
    }

    /// The text of the column REASON.
    fn explanation(self) -> Option<String> {
        let rerun = self.record.and_then(|record| record.rerun_as).map(|id| format!("rerun as {id}"));
        let last_line = match self.record {
            Some(record) if self.is_open_failure() => record.last_line.clone(),
            Some(_) | None => None,
        };
        let cause = self.reason().or(last_line);
        Some([rerun, cause].into_iter().flatten().collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
    }

    pub(super) fn format_hosts(self) -> String {
        match (&self.summary.hosts[..], self.summary.host_count) {
            ([], 0 | 1) => "-".to_owned(),
            ([], count) => format!("({count} hosts)"),
            (hosts, _) => self.domain.fold(hosts.iter().map(HostName::as_str)),
        }
    }

    pub(crate) fn reason(self) -> Option<String> {
        if let Some(note) = self.note {
            return Some(note.to_owned());
        }

        let Resources { gpus, cpus, memory_mib, gpu_share_mib } = self.summary.resources;
        // A figure that covers the request explains nothing: hosts also count memory that they have just promised.
        let available_memory = self.available_memory_mib.and_then(|mib| units::format_mib_below(mib, memory_mib));
        Some(match (self.summary.reason?, available_memory) {
            (reason @ WaitReason::Memory, Some(available)) => format!("{reason} (at most {available} available)"),
            (WaitReason::Gpus, _) if gpu_share_mib > 0 => "no room on a GPU".to_owned(),
            (reason @ WaitReason::Gpus, _) => self.format_shortage(reason, gpus.into(), "GPU"),
            (reason @ WaitReason::Cpus, _) => self.format_shortage(reason, cpus, "CPU"),
            (reason, _) => reason.to_string(),
        })
    }

    /// A job that needs several GPUs or CPUs can wait although some are free, so its reason says what it needs.
    fn format_shortage(self, reason: WaitReason, count: u16, noun: &str) -> String {
        match (count, self.summary.host_count) {
            (0, _) | (1, 0 | 1) => reason.to_string(),
            (_, 0 | 1) => format!("needs {count} {noun}s on one host"),
            (1, hosts) => format!("needs 1 {noun} on each of {hosts} hosts"),
            (_, hosts) => format!("needs {count} {noun}s on each of {hosts} hosts"),
        }
    }

    /// The text under each of [`HEADINGS`], which is empty if there is nothing to show.
    fn cells(self, show_user: bool, layout: Layout) -> [String; HEADINGS.len()] {
        let job = self.summary;
        let unnamed_command =
            if job.label.is_none() { self.record.map(|record| shorten_command(&record.command_text)) } else { None };
        let difference = self.record.and_then(|record| record.difference.clone());
        let (name, command) = match (layout, unnamed_command, difference) {
            (Layout::Terminal, command, difference) => (command, difference),
            (Layout::Pipe, Some(command), Some(difference)) => (None, Some(format!("{command}: {difference}"))),
            (Layout::Pipe, command, difference) => (None, command.or(difference)),
        };

        [
            job.id.to_string(),
            name.unwrap_or_else(|| escape_to_one_line(job.label.as_deref().unwrap_or("-"))),
            if show_user { escape_to_one_line(job.user.as_deref().unwrap_or(HIDDEN_USER)) } else { String::new() },
            job.state.name().to_owned(),
            self.format_hosts(),
            format_resources(job.resources),
            format_duration(job.age_seconds),
            job.time_limit_seconds.map(format_duration).unwrap_or_default(),
            job.gpu_idle_seconds.filter(|seconds| *seconds > 0).map(format_duration).unwrap_or_default(),
            self.exit_code().map(|code| code.to_string()).unwrap_or_default(),
            // A list of all users' jobs has no ended ones, so AGE says the same.
            if show_user { String::new() } else { self.run_seconds().map(format_duration).unwrap_or_default() },
            command.unwrap_or_default(),
            self.explanation().map(|reason| excerpt(&reason, UNTRUSTED_LINE_CHARS_MAX)).unwrap_or_default(),
        ]
    }
}

/// Omits the middle, because the commands of a sweep usually differ at the end.
fn shorten_command(command: &str) -> String {
    const ELLIPSIS: [char; 3] = ['.'; 3];
    let chars: Vec<char> = escape_to_one_line(command).chars().collect();
    let kept = (COMMAND_CHARS_MAX - ELLIPSIS.len()) / 2;
    if chars.len() <= COMMAND_CHARS_MAX {
        return String::from_iter(chars);
    }
    chars[..kept].iter().chain(&ELLIPSIS).chain(&chars[chars.len() - kept..]).collect()
}

/// `45s`, `12m`, `8h`, `9h5m` or `1d2h`, so that three such columns leave room for the others.
pub(super) fn format_duration(seconds: u32) -> String {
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

/// `2 GPUs, 8 CPUs, 16.0 GiB` or `8.0 GiB of a GPU`, or `-` for nothing.
pub(crate) fn format_resources(Resources { gpus, cpus, memory_mib, gpu_share_mib }: Resources) -> String {
    let count =
        |count: u16, noun: &str| (count > 0).then(|| format!("{count} {noun}{}", if count == 1 { "" } else { "s" }));
    let share = (gpu_share_mib > 0).then(|| format!("{} of a GPU", units::format_mib(gpu_share_mib)));
    let parts = [
        share.or(count(gpus.into(), "GPU")),
        count(cpus, "CPU"),
        (memory_mib > 0).then(|| units::format_mib(memory_mib)),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

/// An aligned table without the columns that are empty in every row. Empty if there are no rows.
#[must_use]
pub fn format_table(rows: &[JobRow<'_>], show_user: bool, style: ColourStyle) -> String {
    format_rows(rows, show_user, Layout::Pipe, style)
}

/// Like [`format_table`], but narrower, and with totals. If `may_fold`, a long list keeps only what is new or needs attention.
#[must_use]
pub fn format_for_terminal(rows: &[JobRow<'_>], show_user: bool, may_fold: bool, style: ColourStyle) -> String {
    let mut successes: Vec<_> = rows.iter().rev().filter(|row| row.summary.state == JobState::Done).collect();
    successes.sort_by_key(|row| Reverse(row.record.and_then(|record| record.ended_at)));
    successes.truncate(FOLDED_ROWS_PER_STATE);

    let mut shown_rows = Vec::new();
    let mut counts = BTreeMap::<JobState, usize>::new();
    let mut rerun_count = 0;
    for row in rows {
        let state = row.summary.state;
        let has_been_rerun = row.record.is_some_and(|record| record.rerun_as.is_some());
        let count = if has_been_rerun { &mut rerun_count } else { counts.entry(state).or_default() };
        *count += 1;

        // Besides giving the totals, `count` numbers the rows of each state. Jobs that were rerun are counted apart.
        let is_first_to_wait =
            matches!(state, JobState::Waiting | JobState::Stalled) && *count <= FOLDED_ROWS_PER_STATE;
        let needs_attention = state == JobState::Running || row.is_open_failure() || is_first_to_wait;
        let is_latest_success = successes.iter().any(|success| success.summary.id == row.summary.id);
        if needs_attention || is_latest_success || !may_fold || rows.len() <= UNFOLDED_ROWS_MAX {
            shown_rows.push(*row);
        }
    }

    let mut text = format_rows(&shown_rows, show_user, Layout::Terminal, style);
    if shown_rows.len() < rows.len() {
        let hidden_count = rows.len() - shown_rows.len();
        text += &format!("({hidden_count} not shown; to list them, use --state or a pipe)\n");
    }

    let totals = JobState::ALL.iter().filter_map(|state| Some(format!("{} {}", counts.get(state)?, state.name())));
    let mut totals: Vec<String> = totals.collect();
    if rerun_count > 0 {
        totals.push(format!("{rerun_count} rerun"));
    }
    if !rows.is_empty() {
        text += &format!("{} job{}: {}\n", rows.len(), if rows.len() == 1 { "" } else { "s" }, totals.join(", "));
    }
    text
}

/// Takes the id, name and quoted command of each job. Jobs without a name are compared if their commands look alike.
pub(crate) fn command_differences<'a>(jobs: impl Iterator<Item = (JobId, &'a str, String)>) -> BTreeMap<JobId, String> {
    sweeps::differences(jobs.map(|(id, name, command)| {
        let title = if name.is_empty() { shorten_command(&command) } else { name.to_owned() };
        (id, title, command)
    }))
}

fn format_rows(rows: &[JobRow<'_>], show_user: bool, layout: Layout, style: ColourStyle) -> String {
    let styled_cells = |row: &JobRow<'_>| {
        let mut cells = row.cells(show_user, layout).map(Cell::from);
        for (cell, heading) in cells.iter_mut().zip(HEADINGS) {
            if heading == "STATE" {
                cell.emphasis = state_emphasis(row.summary.state);
            }
        }
        cells
    };

    let alignment = |heading: &str| match heading {
        "AGE" | "LIMIT" | "GPU IDLE" | "EXIT" | "TIME" => Alignment::Right,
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
    /// The whole GPUs of the running jobs.
    gpus: u64,
    /// The sum of their shares of GPUs.
    gpu_share_bytes: u64,
    cpus: u64,
    memory_bytes: u64,
    /// The whole GPUs that the waiting jobs ask for.
    gpus_waiting: u64,
}

/// The totals of each user, largest first.
#[must_use]
pub fn totals_by_user<'a>(rows: &[JobRow<'a>]) -> Vec<UserTotals<'a>> {
    let mut totals_per_user: BTreeMap<Option<&str>, UserTotals<'a>> = BTreeMap::new();
    for job in rows.iter().map(|row| row.summary) {
        let user = job.user.as_deref();
        let Resources { gpus, cpus, memory_mib, gpu_share_mib } = job.resources;
        let gpus = if gpu_share_mib > 0 { 0 } else { gpus };
        let totals = totals_per_user.entry(user).or_insert_with(|| UserTotals { user, ..UserTotals::default() });
        let hosts = u64::from(job.host_count.max(1));
        if job.state == JobState::Running {
            totals.running += 1;
            totals.gpus += hosts * u64::from(gpus);
            totals.gpu_share_bytes += u64::from(gpu_share_mib) << 20;
            totals.cpus += hosts * u64::from(cpus);
            totals.memory_bytes =
                totals.memory_bytes.saturating_add((u64::from(memory_mib) << 20).saturating_mul(hosts));
        } else if job.state == JobState::Waiting {
            totals.waiting += 1;
            totals.gpus_waiting += hosts * u64::from(gpus);
        }
    }

    let mut totals: Vec<UserTotals<'a>> = totals_per_user.into_values().collect();
    totals.sort_by_key(|totals| {
        (totals.user.is_none(), Reverse((totals.gpus, totals.gpu_share_bytes, totals.cpus, totals.running)))
    });
    totals
}

/// A table of [`totals_by_user`].
#[must_use]
pub fn format_totals(totals: &[UserTotals<'_>], style: ColourStyle) -> String {
    let format_nonzero = |amount: u64| if amount == 0 { String::new() } else { amount.to_string() };
    let format_size = |bytes: u64| if bytes == 0 { String::new() } else { units::format_bytes(bytes) };
    let cells = |totals: &UserTotals<'_>| {
        [
            escape_to_one_line(totals.user.unwrap_or(HIDDEN_USER)),
            totals.running.to_string(),
            format_nonzero(totals.gpus),
            format_size(totals.gpu_share_bytes),
            format_nonzero(totals.cpus),
            format_size(totals.memory_bytes),
            totals.waiting.to_string(),
            format_nonzero(totals.gpus_waiting),
        ]
        .map(Cell::from)
    };

    let headings = ["USER", "RUNNING", "GPUS", "GPU SHARES", "CPUS", "MEMORY", "WAITING", "GPUS REQUESTED"];
    let alignment = |heading: &str| if heading == "USER" { Alignment::Left } else { Alignment::Right };
    format_nonempty_columns(headings, totals.iter().map(cells).collect(), alignment, style)
}

/// Says what is missing from `list`, one sentence per cause. The notice about hidden names comes first.
#[must_use]
pub fn notices(list: &JobList, domain: CommonDomain<'_>) -> Vec<String> {
    let names = |hosts: &[HostName]| {
        let folded = domain.fold(hosts.iter().map(HostName::as_str));
        (!hosts.is_empty()).then(|| excerpt(&folded, UNTRUSTED_LINE_CHARS_MAX))
    };

    let notices = [
        list.hides_names.then(|| {
            "other users' names are hidden on hosts that do not set host.share_users (or 'net up --show-users')"
                .to_owned()
        }),
        names(&list.silent_hosts).map(|names| format!("{names} did not answer, so jobs there are not listed")),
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
    gpu_share_bytes: Option<u64>,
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
    run_seconds: Option<u32>,
    directory: Option<&'a str>,
    last_line: Option<&'a str>,
    cpu_seconds: Option<f64>,
    peak_memory_bytes: Option<u64>,
    total_memory_bytes: Option<u64>,
    peak_total_memory_bytes: Option<u64>,
    peak_gpu_memory_bytes: Option<u64>,
    rerun_of: Option<JobId>,
    rerun_as: Option<JobId>,
    attempt: Option<u32>,
    retries: Option<u32>,
    retry_pending: Option<bool>,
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
            gpu_share_bytes: Some(u64::from(job.resources.gpu_share_mib) << 20).filter(|bytes| *bytes > 0),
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
            run_seconds: row.run_seconds(),
            directory: record.and_then(|record| record.directory.as_deref()),
            last_line: record.and_then(|record| record.last_line.as_deref()),
            cpu_seconds: record.and_then(|record| record.cpu_millis).map(|millis| millis as f64 / 1000.0),
            peak_memory_bytes: record.and_then(|record| record.peak_memory_bytes),
            total_memory_bytes: row.total_memory_bytes,
            peak_total_memory_bytes: row.peak_total_memory_bytes,
            peak_gpu_memory_bytes: row.peak_gpu_memory_bytes,
            rerun_of: record.and_then(|record| record.rerun_of),
            rerun_as: record.and_then(|record| record.rerun_as),
            attempt: record.map(|record| record.attempt),
            retries: record.map(|record| record.retries),
            retry_pending: record.map(|record| record.is_retry_pending),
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
