//! The words by which the filter finds a host, a GPU, a job or an event.

use std::collections::BTreeMap;

use crate::cli::attention;
use crate::cli::render::gpus::{self, GpuRow};
use crate::client::HostTable;
use crate::facts::{Consumers, Gpus, Severity, UserPresence, drain_of, unavailable_reason};
use crate::model::job::JobSummary;
use crate::model::{HostName, HostState, HostView, LabEvent};

/// Every word that a view shows for a state.
#[rustfmt::skip]
pub(super) const STATES: [&str; 33] = [
    // Hosts
    "up", "down", "drained", "collector", "fresh", "late", "suspect", "left", "shut down", "dead", "warning", "failing",
    "needs attention", "need attention", "free", "low load", "busy", "unavailable", "in use", "console in use",
    // GPUs
    "reserved", "set aside", "failed", "unknown",
    // Jobs
    "running", "waiting", "stalled",
    // Events
    "joined", "back", "suspected", "unreachable", "undrained", "recovered",
];

/// The states of a host that tell whether its console is in use.
pub(super) const CONSOLE_STATES: [&str; 3] = ["free", "in use", "console in use"];

/// From this load per core, in percent, a host is busy. The dashboard's legend shows the same limit.
const BUSY_LOAD_PERCENT: u32 = 50;

type HostsByName<'a> = BTreeMap<&'a HostName, &'a HostView>;

/// One row of a view. Its states, users and text are in lower case.
#[derive(Default)]
pub(super) struct RowWords<'a> {
    pub host_names: Vec<&'a HostName>,
    /// Those of its hosts that are in the table.
    pub hosts: Vec<&'a HostView>,
    pub states: Vec<&'a str>,
    pub users: Vec<String>,
    /// Its names, labels and the like, one per line.
    pub text: String,
}

impl<'a> RowWords<'a> {
    pub fn of_name_and_labels(host: &'a HostView) -> Self {
        let mut row = Self::default();
        row.add_host(&host.name, Some(host));
        row
    }

    pub fn of_host(host: &'a HostView, table: &HostTable, show_users: bool) -> Self {
        let mut row = Self::of_name_and_labels(host);
        row.users = users_of(host);
        for model in gpu_models(host) {
            row.add_text(&model);
        }

        row.states = health_states(host, table);
        let availability = availability(host, show_users);
        row.states.push(availability);
        if availability == "free" {
            row.states.push("low load");
        }
        if is_console_in_use(host, show_users) == Some(true) {
            row.states.extend(["in use", "console in use"]);
        }
        row
    }

    /// A GPU shares the health of its host, but not its load or its users.
    pub fn of_gpu(gpu: &GpuRow, host: &'a HostView, table: &HostTable) -> Self {
        let mut row = Self::of_name_and_labels(host);
        row.users = gpu.user_names.iter().map(|name| name.to_lowercase()).collect();
        row.add_text(&gpu.model);
        row.states = health_states(host, table);
        row.states.push(gpu.state_label());
        row
    }

    pub fn of_job(job: &'a JobSummary, hosts: &HostsByName<'a>) -> Self {
        let mut row = Self { states: vec![job.state.name()], ..Self::default() };
        row.users.extend(job.user.as_deref().map(str::to_lowercase));
        row.add_text(&job.id.to_string());
        row.add_text(job.label.as_deref().unwrap_or_default());
        for name in &job.hosts {
            row.add_host(name, hosts.get(name).copied());
        }
        row
    }

    /// An event has the state into which it put its host, whatever the present one is.
    pub fn of_event(event: &'a LabEvent, hosts: &HostsByName<'a>) -> Self {
        let mut states = match event.what.as_str() {
            "joined" | "back" => vec!["up"],
            "suspected" => vec!["down", "suspect"],
            "dead" => vec!["down"],
            "left" => vec!["down", "shut down"],
            _ => Vec::new(),
        };
        states.push(&event.what);

        let mut row = Self { states, ..Self::default() };
        row.add_host(&event.name, hosts.get(&event.name).copied());
        row.add_text(&event.what);
        row.add_text(&event.reason);
        row
    }

    fn add_host(&mut self, name: &'a HostName, host: Option<&'a HostView>) {
        self.host_names.push(name);
        self.hosts.extend(host);
        self.add_text(name.as_str());
        for label in host.iter().flat_map(|host| &host.labels) {
            self.add_text(label.value());
        }
    }

    fn add_text(&mut self, text: &str) {
        self.text += &text.to_lowercase();
        self.text.push('\n');
    }
}

pub(super) fn hosts_by_name(table: &HostTable) -> HostsByName<'_> {
    // Of two hosts with one name, the one that reported last wins.
    let mut hosts = Vec::from_iter(&table.hosts);
    hosts.sort_by_key(|host| host.age_hundredths);
    hosts.into_iter().rev().map(|host| (&host.name, host)).collect()
}

/// The users who are logged in to `host`, run one of its listed programs, or have one of its GPUs, in lower case.
pub(super) fn users_of(host: &HostView) -> Vec<String> {
    if !host.state.is_available() {
        return Vec::new();
    }

    let mut users = UserPresence::names(host);
    users.extend(Consumers::from_host(host).unwrap_or_default().list.into_iter().filter_map(|program| program.user));
    users.extend(gpus::rows(host).into_iter().flat_map(|gpu| gpu.user_names));
    users.iter().map(|user| user.to_lowercase()).collect()
}

/// The models in lower case.
pub(super) fn gpu_models(host: &HostView) -> Vec<String> {
    Gpus::from_host(host).unwrap_or_default().list.iter().map(|gpu| gpu.model.to_lowercase()).collect()
}

/// The state in one word.
pub(crate) fn state_label(host: &HostView) -> &'static str {
    match host.state {
        HostState::Suspect | HostState::Left | HostState::Dead => "down",
        HostState::Fresh | HostState::Late if drain_of(host).is_some() => "drained",
        HostState::Fresh | HostState::Late if host.collector => "collector",
        HostState::Fresh | HostState::Late => "up",
    }
}

/// The word on the host's tile. A host is `free` only if its console is known to be unused.
pub(crate) fn availability(host: &HostView, show_users: bool) -> &'static str {
    let console = is_console_in_use(host, show_users);
    let load_percent = host.load1_hundredths.zip(host.cores).map(|(load, cores)| load / cores.max(1));

    match (state_label(host), Severity::worst_on_host(host)) {
        _ if host.state == HostState::Left => "left",
        (state @ ("down" | "drained"), _) | (state @ "collector", None) => state,
        ("up", _) if console == Some(true) => "in use",
        (_, Some(severity)) => severity.as_str(),
        _ if unavailable_reason(host).is_some() => "unavailable",
        _ if load_percent >= Some(BUSY_LOAD_PERCENT) => "busy",
        _ if console.is_none() => "low load",
        _ => "free",
    }
}

/// Whether a user is logged in at the console, even if the session is locked. `None` if that is unknown or hidden.
pub(crate) fn is_console_in_use(host: &HostView, show_users: bool) -> Option<bool> {
    if !show_users || !host.state.is_available() {
        return None;
    }
    UserPresence::is_seat_taken(host)
}

fn health_states(host: &HostView, table: &HostTable) -> Vec<&'static str> {
    let mut states = vec![state_label(host), host.state.as_str()];
    states.extend(Severity::worst_on_host(host).map(Severity::as_str));
    if host.collector && host.state.is_available() {
        states.push("collector");
    }
    if host.state == HostState::Left {
        states.push("shut down");
    }
    if !attention::reasons(host, table).is_empty() {
        states.extend(["needs attention", "need attention"]);
    }
    states
}
