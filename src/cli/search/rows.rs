//! The words by which the filter finds a host, a GPU, a job or an event.

use std::collections::BTreeMap;

use super::states::{Condition, availability, is_console_in_use, is_console_locked};
use crate::cli::attention;
use crate::cli::render::gpus::{self, GpuRow};
use crate::cli::render::host_details;
use crate::cli::render::jobs::{self, JobRow};
use crate::client::HostTable;
use crate::facts::{Consumers, GpuState, Gpus, Severity, UserPresence, unavailable_reason};
use crate::history::EventKind;
use crate::model::job::JobSummary;
use crate::model::{HostName, HostState, HostView, LabEvent};

type HostsByName<'a> = BTreeMap<&'a HostName, &'a HostView>;

/// One row of a view. Its states, users and text are in lower case.
#[derive(Default)]
pub(super) struct RowWords<'a> {
    pub host_names: Vec<&'a HostName>,
    /// Those of its hosts that are in the table.
    pub hosts: Vec<&'a HostView>,
    /// The GPUs of a host's row, or the one of a GPU's row.
    pub gpus: Vec<GpuRow>,
    pub states: Vec<&'a str>,
    pub users: Vec<String>,
    /// Its names, labels and the like, one per line.
    pub text: String,
    /// The part of `text` that is its note or reason.
    pub note: String,
}

impl<'a> RowWords<'a> {
    pub fn of_name_and_labels(host: &'a HostView) -> Self {
        let mut row = Self::default();
        row.add_host(&host.name, Some(host));
        row
    }

    pub fn of_host(host: &'a HostView, table: &HostTable, show_users: bool) -> Self {
        let mut row = Self::of_name_and_labels(host);
        row.gpus = gpus::rows(host);
        row.users = users_of(host);
        for model in gpu_models(host) {
            row.add_text(&model);
        }

        row.add_note(&note(host));

        row.add_health(host, table);
        let availability = availability(host, show_users);
        row.states.push(availability);
        if availability == Condition::Free.as_str() {
            row.add_condition(Condition::LowLoad);
        }
        if is_console_in_use(host, show_users) == Some(true) {
            row.add_condition(Condition::InUse);
            row.add_text("console");
        }
        if is_console_locked(host, show_users) {
            row.add_condition(Condition::Locked);
        }
        if row.gpus.iter().any(|gpu| gpu.state == GpuState::Free) {
            row.add_condition(Condition::FreeGpu);
        }
        row
    }

    /// A GPU shares the health of its host, but not its load or its users.
    pub fn of_gpu(gpu: &GpuRow, host: &'a HostView, table: &HostTable) -> Self {
        let mut row = Self::of_name_and_labels(host);
        row.gpus = vec![gpu.clone()];
        row.users = gpu.user_names.iter().map(|name| name.to_lowercase()).collect();
        row.add_text(&gpu.model);
        row.add_note(gpu.note.as_deref().unwrap_or_default());

        row.add_health(host, table);
        row.states.push(gpu.state_label());
        if gpu.state == GpuState::Free {
            row.add_condition(Condition::FreeGpu);
        }
        row
    }

    pub fn of_job(job: &'a JobSummary, hosts: &HostsByName<'a>) -> Self {
        let mut row = Self { states: vec![job.state.name()], ..Self::default() };
        row.users.extend(job.user.as_deref().map(str::to_lowercase));
        row.add_text(&job.id.to_string());
        row.add_text(job.label.as_deref().unwrap_or_default());
        if job.user.is_none() {
            row.add_text(jobs::HIDDEN_USER);
        }
        row.add_text(&jobs::format_resources(job.resources));
        row.add_note(&JobRow::from(job).reason().unwrap_or_default());

        for name in &job.hosts {
            row.add_host(name, hosts.get(name).copied());
        }
        row
    }

    /// An event has the state into which it put its host, whatever the present one is.
    pub fn of_event(event: &'a LabEvent, hosts: &HostsByName<'a>) -> Self {
        let mut row = Self::default();
        match EventKind::parse(&event.what) {
            EventKind::Joined | EventKind::Back => row.add_condition(Condition::Up),
            EventKind::Suspected => row.states = vec![Condition::Down.as_str(), HostState::Suspect.as_str()],
            EventKind::Dead => row.add_condition(Condition::Down),
            EventKind::Left => row.states = vec![Condition::Down.as_str(), Condition::ShutDown.as_str()],
            _ => {}
        }
        row.states.push(&event.what);

        row.add_host(&event.name, hosts.get(&event.name).copied());
        row.add_text(&event.what);
        row.add_note(&event.reason);
        row
    }

    fn add_health(&mut self, host: &HostView, table: &HostTable) {
        self.add_condition(Condition::of(host));
        self.states.push(host.state.as_str());
        self.states.extend(Severity::worst_on_host(host).map(Severity::as_str));
        if host.collector && host.state.is_available() {
            self.add_condition(Condition::Collector);
        }
        if host.state == HostState::Left {
            self.add_condition(Condition::ShutDown);
        }
        if !attention::reasons(host, table).is_empty() {
            self.add_condition(Condition::NeedsAttention);
        }
    }

    fn add_condition(&mut self, condition: Condition) {
        self.states.extend(condition.words());
    }

    fn add_note(&mut self, note: &str) {
        self.note = note.to_lowercase();
        self.add_text(note);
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

/// The words of the host's note in `top`, and those that `note` in the dashboard's `hosts.js` adds.
fn note(host: &HostView) -> String {
    let note = host_details::note(host);
    let addition = match host.state {
        HostState::Left => "shut down ago",
        HostState::Suspect | HostState::Dead => "last seen ago",
        HostState::Late => "no report for",
        HostState::Fresh if note.is_none() && !host.collector && unavailable_reason(host).is_some() => {
            "not accepting work"
        }
        HostState::Fresh => "",
    };
    format!("{addition}\n{}", note.unwrap_or_default())
}
