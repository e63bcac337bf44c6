//! The details of one host, for `peermon show` and `top`.

use super::jobs::{self, JobRow};
use super::table::{Alignment, Cell, Emphasis, cell, format_rows, severity_emphasis};
use super::{ColourStyle, consumers, gpus, units};
use crate::facts::{
    Consumers, DRAINED_UNTIL_FIELD, FIELDS, Field, HostDetailSection, Problem, QueueState, SchedulingPolicy, Value,
    drain_of,
};
use crate::model::job::{JobList, JobState};
use crate::model::{HostState, HostView};
use crate::scheduler::placement::Ranking;

const INDENT: &str = "  ";

const SECTIONS: [(HostDetailSection, &str); 9] = [
    (HostDetailSection::Drain, "Drain"),
    (HostDetailSection::Cpu, "CPU"),
    (HostDetailSection::Memory, "Memory"),
    (HostDetailSection::Disks, "Disks"),
    (HostDetailSection::Network, "Network"),
    (HostDetailSection::Users, "Users"),
    (HostDetailSection::Health, "Health"),
    (HostDetailSection::CustomFacts, "Custom facts"),
    (HostDetailSection::System, "System"),
];

/// The labels of related rows, in their order within a section. Other rows follow in the order of their fields.
const ROW_ORDER: [&str; 18] = [
    "Available",
    "Total",
    "Swap used",
    "Load (1 min)",
    "Load (10 s)",
    "Pending load",
    "Utilisation",
    "Pressure",
    "Logical CPUs",
    "Physical cores",
    "Fullest disk",
    "Free in /tmp",
    "Free space",
    "Reading",
    "Writing",
    "Some tasks wait",
    "Logged in",
    "Names",
];

/// The jobs of `list` that run on any of `hosts`.
#[must_use]
pub fn running_jobs<'a>(list: &'a JobList, hosts: &[&HostView]) -> Vec<JobRow<'a>> {
    let running = list.jobs.iter().filter(|job| job.state == JobState::Running);
    running.filter(|job| hosts.iter().any(|host| job.hosts.contains(&host.name))).map(JobRow::from).collect()
}

/// The drain reason and the problems of `host` on one line.
pub(crate) fn note(host: &HostView) -> Option<String> {
    let problems = Problem::current_or_at_death(host);
    let drain_reason = drain_of(host).map(|drain| drain.reason);
    // Skip a problem that is already the drain's reason.
    let other_problems = problems.iter().map(Problem::to_string).filter(|text| Some(text) != drain_reason.as_ref());
    let parts: Vec<String> =
        drain_reason.iter().cloned().chain(other_problems).filter(|text| !text.is_empty()).collect();
    if parts.is_empty() { None } else { Some(parts.join("; ")) }
}

/// What is known about a death of a host.
#[derive(Clone, Debug)]
pub(crate) struct Death {
    pub ago_seconds: u64,
    /// The problems that the host then had, on one line.
    pub problems: String,
    /// Its last row before the death, unless the daemon has restarted since or did not see it.
    pub last_row: Option<HostView>,
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub lists_consumers: bool,
    /// The GPUs fit within this many columns.
    pub width: usize,
    /// Formats a Unix time.
    pub format_date: fn(u64) -> String,
    pub style: ColourStyle,
}

/// Renders `host` as labelled sections, omitting unknown values and flags that are not set.
#[must_use]
pub fn host(host: &HostView, job_list: Option<&JobList>, ranking: &Ranking<'_>, options: Options) -> String {
    let Options { lists_consumers, width, format_date, style } = options;
    let format_section = |title: &str, body: String| format_section(title, &body, style);
    let row = |label: &str, value: Cell| format_row(label, value, style);
    let mut ordered_fields = FIELDS;
    ordered_fields.sort_by_key(row_position);
    let fields = |target_section: HostDetailSection| -> String {
        let line = |field: &Field| {
            let (_, label) = field.detail_row.filter(|(section, _)| *section == target_section)?;
            Some(row(label, value_cell(host, field, format_date)?))
        };
        ordered_fields.iter().filter_map(line).collect()
    };

    let mut summary = row("State", state_cell(host))
        + &row("Last seen", format!("{} ago", units::format_age(host.age_hundredths)).into())
        + &row("Eligible", describe_eligibility(host, ranking).into());
    // A down host lacks readings if only the history knows it.
    if host.lacks_readings() {
        summary += &row("Readings", "none since the local daemon started; see peermon history".to_owned().into());
    } else if !host.state.is_available() {
        let text = format!("from its last report, {} ago", units::format_age(host.age_hundredths));
        summary += &row("Readings", Cell { text, emphasis: Emphasis::Warning });
    }

    let consumers = if lists_consumers { Consumers::from_host(host) } else { None };
    let consumers = consumers.map(|found| consumers::format_table(&found, style));
    let jobs = job_list.map(|list| format_jobs(list, host, style));
    let problem_row = |problem: Problem| {
        row(&problem.name, Cell { text: problem.message, emphasis: severity_emphasis(problem.severity) })
    };
    // A host that has shut down has only the check results of its last report.
    let problems = if host.state == HostState::Left {
        Problem::from_health_checks(host)
    } else {
        Problem::current_or_at_death(host)
    };
    let problems = problems.into_iter().map(problem_row).collect();

    let mut sections = vec![
        format_section(host.name.as_str(), summary),
        format_section("Problems", problems),
        format_section("Heaviest consumers", consumers.unwrap_or_default()),
        format_section("Running jobs", jobs.unwrap_or_default()),
        format_section(
            "Jobs",
            scheduling_rows(host).into_iter().map(|(label, text)| row(label, text.into())).collect(),
        ),
        format_section("GPUs", gpus::format_host_table(width.saturating_sub(INDENT.len()), &gpus::rows(host), style)),
    ];
    if !host.lacks_readings() {
        sections.extend(SECTIONS.iter().map(|(kind, title)| format_section(title, fields(*kind))));
    }
    sections.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// The sections about an earlier death of a host, which happened at `time`.
pub(crate) fn format_death(death: &Death, time: &str, style: ColourStyle) -> String {
    let problems = if death.problems.is_empty() { "none reported" } else { &death.problems };
    let mut summary =
        format_row("Time", format!("{time}, {} ago", units::format_duration(death.ago_seconds)).into(), style)
            + &format_row("Problems", problems.to_owned().into(), style);
    if death.last_row.is_none() {
        let text = "lost; only daemons that have run since then have them";
        summary += &format_row("Consumers", text.to_owned().into(), style);
    }

    let consumers = death.last_row.as_ref().and_then(Consumers::from_host);
    let consumers = consumers.map(|found| consumers::format_table(&found, style)).unwrap_or_default();
    let sections = [
        format_section("Last death", &summary, style),
        format_section("Heaviest consumers when it died", &consumers, style),
    ];
    sections.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// `None` if the body is empty.
fn format_section(title: &str, body: &str, style: ColourStyle) -> Option<String> {
    if body.is_empty() {
        return None;
    }
    let title = Cell { text: title.to_owned(), emphasis: Emphasis::Heading };
    let title = format_rows(&[vec![title]], &[Alignment::Left], style);
    Some(body.lines().fold(title, |text, line| text + INDENT + line + "\n"))
}

fn format_row(label: &str, value: Cell, style: ColourStyle) -> String {
    format_rows(&[vec![format!("{label:<15}").into(), value]], &[Alignment::Left; 2], style)
}

fn format_jobs(list: &JobList, host: &HostView, style: ColourStyle) -> String {
    if list.silent_hosts.contains(&host.name) {
        return "unknown: the host did not answer".to_owned();
    }
    jobs::format_table(&running_jobs(list, &[host]), true, style)
}

/// What jobs have reserved besides GPUs, what is set aside, and the host's limits. Zeros are omitted.
fn scheduling_rows(host: &HostView) -> Vec<(&'static str, String)> {
    let state = if host.state.is_available() { QueueState::from_host(host) } else { QueueState::default() };
    let policy = SchedulingPolicy::from_host(host).unwrap_or_default();
    let format_reserved_amounts = |format: fn(u32) -> String, reserved: u32, set_aside: u32| {
        let parts = [(reserved, "reserved"), (set_aside, "set aside")].into_iter().filter(|(amount, _)| *amount > 0);
        let parts: Vec<String> = parts.map(|(amount, state)| format!("{} {state}", format(amount))).collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    };

    let rows = [
        ("CPUs", format_reserved_amounts(|cpus| cpus.to_string(), state.reserved_cpus, state.set_aside_cpus)),
        ("Memory", format_reserved_amounts(units::format_mib, state.reserved_memory_mib, state.set_aside_memory_mib)),
        ("Waiting", (state.waiting > 0).then(|| state.waiting.to_string())),
        ("GPUs per user", policy.max_gpus_per_user.map(|gpus| format!("at most {gpus}"))),
        ("Time limit", policy.max_job_time_seconds.map(|seconds| units::format_duration(seconds.into()))),
    ];
    rows.into_iter().filter_map(|(label, text)| Some((label, text?))).collect()
}

fn state_cell(host: &HostView) -> Cell {
    let cell = cell(&"state".parse().expect("state is a field"), host);
    match cell.text.as_str() {
        "warning" | "failing" => Cell { text: format!("up, {}", cell.text), ..cell },
        "late" => Cell { text: "up, but its latest report is late".to_owned(), ..cell },
        _ => cell,
    }
}

fn row_position(field: &Field) -> usize {
    let position = field.detail_row.and_then(|(_, label)| ROW_ORDER.iter().position(|other| *other == label));
    position.unwrap_or(ROW_ORDER.len())
}

fn value_cell(host: &HostView, field: &Field, format_date: fn(u64) -> String) -> Option<Cell> {
    match field.value(host) {
        Value::Unknown | Value::Flag(false) => None,
        // The uptime is extrapolated from the last report, so it would be wrong for a host that is down.
        Value::Number(_) if field.name == "uptime_seconds" && !host.state.is_available() => None,
        Value::Number(unix_seconds) if field.name == DRAINED_UNTIL_FIELD => Some(format_date(unix_seconds).into()),
        Value::Number(_) if field.name.ends_with("_percent") => Some(format!("{}%", cell(field, host).text).into()),
        _ => Some(cell(field, host)).filter(|cell| !cell.text.is_empty()),
    }
}

fn describe_eligibility(host: &HostView, ranking: &Ranking<'_>) -> String {
    if let Some(index) = ranking.eligible.iter().position(|ranked| ranked.host.id == host.id) {
        return format!("yes, rank {} of {}", index + 1, ranking.eligible.len());
    }

    let excluded = ranking.excluded.iter().find(|(other, _)| other.id == host.id);
    excluded.map_or_default(|(_, reason)| format!("no: {reason}"))
}
