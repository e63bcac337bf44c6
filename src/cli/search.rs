//! The filter of the dashboard and `top`, which takes search text, a host list, a pattern or a `--where` expression.

use std::collections::BTreeSet;

use super::host_query::option_checks::check_filter_names;
use super::render::gpus::{self, GpuRow};
use crate::client::HostTable;
use crate::facts::{Consumers, GpuState, Gpus, Severity, UserPresence, drain_of};
use crate::model::parse::hostlist;
use crate::model::parse::pattern::Pattern;
use crate::model::{HostState, HostView};
use crate::scheduler::placement::Filter;

/// Bounds the work that one request can cause.
const FILTER_CHARS_MAX: usize = 500;

/// Text with one of these is always an expression.
const FILTER_OPERATORS: [char; 7] = ['<', '>', '=', '!', '&', '|', '('];

/// Whether each host of `table` matches `text`, or a one-line error. Text without an operator is first matched against
/// names, states and the like. If no host matches, it is tried as an expression, and then as a host list.
pub(crate) fn match_hosts_to_search(text: &str, table: &HostTable, show_users: bool) -> Result<Vec<bool>, String> {
    let text = text.trim();
    if text.chars().count() > FILTER_CHARS_MAX {
        return Err(format!("the filter is longer than {FILTER_CHARS_MAX} characters"));
    }
    if text.contains(FILTER_OPERATORS) {
        return evaluate_filter(&parse_expression(text, table)?, table, show_users);
    }

    let text_matches = match_hosts_to_text(&text.to_lowercase(), &table.hosts);
    if text_matches.contains(&true) {
        return Ok(text_matches);
    }

    // Expressions such as `failing` and `gpus and not drained` need no operator, and neither does a host list.
    match parse_expression(text, table).or_else(|_| parse_expression(&format!("name == \"{text}\""), table)) {
        Ok(filter) => evaluate_filter(&filter, table, show_users),
        Err(_) => Ok(text_matches),
    }
}

/// The lower-case names of the hosts whose jobs and events `text` selects: by a host list, a pattern, a label's value or
/// an expression with an operator. A plain `dead` or `ada` describes the event or job, not its host's present state.
pub(crate) fn named_hosts(text: &str, table: &HostTable, show_users: bool) -> BTreeSet<String> {
    let text = text.trim();
    let lower_case_name = |host: &HostView| host.name.as_str().to_lowercase();
    if text.contains(FILTER_OPERATORS) {
        let flags = match_hosts_to_search(text, table, show_users).unwrap_or_default();
        let matching = table.hosts.iter().zip(flags).filter(|(_, is_match)| *is_match);
        return matching.map(|(host, _)| lower_case_name(host)).collect();
    }

    // The entries of a list are kept, because events also name hosts that have left the table.
    let text = text.to_lowercase();
    let mut names = BTreeSet::from_iter(hostlist::expand(&text).unwrap_or_default());
    let pattern = text.parse::<Pattern>().ok();
    for host in &table.hosts {
        if names.contains(&host.name.short().to_lowercase())
            || matches_name(pattern.as_ref(), host)
            || host.labels.iter().any(|label| label.value().eq_ignore_ascii_case(&text))
        {
            names.insert(lower_case_name(host));
        }
    }
    names
}

/// The filter of a list of GPUs.
#[derive(Debug, Default)]
pub(crate) enum GpuSearch {
    #[default]
    All,
    /// The GPUs in this state.
    State(String),
    /// The GPUs of this user, and those of a host with the same name.
    User(String),
    /// The GPUs of the hosts that match, and of users with this text in their names.
    Hosts(Vec<bool>, String),
}

impl GpuSearch {
    /// A state or a user's whole name takes precedence. As a filter of hosts, `free` would mean free disk space, and
    /// `ada` would match an RTX 6000 Ada and every host where she is logged in.
    pub fn new(text: &str, table: &HostTable, show_users: bool) -> Result<Self, String> {
        let word = text.trim().to_lowercase();
        if word == gpus::SET_ASIDE_LABEL || GpuState::ALL.iter().any(|state| state.as_str() == word) {
            Ok(Self::State(word))
        } else if table.hosts.iter().any(|host| has_user(host, &word)) {
            Ok(Self::User(word))
        } else {
            Ok(Self::Hosts(match_hosts_to_search(text, table, show_users)?, word))
        }
    }

    /// Whether `gpu`, which belongs to the host at `host_index` in the table, matches.
    pub fn matches(&self, host_index: usize, gpu: &GpuRow) -> bool {
        let mut users = gpu.user_names.iter().map(|name| name.to_lowercase());
        match self {
            Self::All => true,
            Self::State(state) => gpu.state_label() == state,
            Self::User(name) => {
                let short_host_name = gpu.host.split('.').next().unwrap_or_default();
                users.any(|user| user == *name) || short_host_name.eq_ignore_ascii_case(name)
            }
            Self::Hosts(flags, text) => flags[host_index] || users.any(|user| user.contains(text)),
        }
    }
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

/// Looks for lower-case `text` in names, states, label values, GPU models and users.
fn match_hosts_to_text(text: &str, hosts: &[HostView]) -> Vec<bool> {
    let pattern = text.parse::<Pattern>().ok();
    let has_text = |value: &str| value.to_lowercase().contains(text);
    let is_match = |host: &HostView| {
        has_text(host.name.as_str())
            || matches_name(pattern.as_ref(), host)
            || [state_label(host), host.state.as_str()].contains(&text)
            || Severity::worst_on_host(host).is_some_and(|severity| severity.as_str() == text)
            || host.labels.iter().any(|label| has_text(label.value()))
            || Gpus::from_host(host).is_some_and(|gpus| gpus.list.iter().any(|gpu| has_text(&gpu.model)))
            || has_user(host, text)
    };
    hosts.iter().map(is_match).collect()
}

fn matches_name(pattern: Option<&Pattern>, host: &HostView) -> bool {
    pattern.is_some_and(|pattern| pattern.matches(host.name.as_str()) || pattern.matches(host.name.short()))
}

/// Whether the user `name` is logged in to `host`, runs one of its listed programs, or has one of its GPUs.
fn has_user(host: &HostView, name: &str) -> bool {
    let mut users = UserPresence::names(host);
    users.extend(Consumers::from_host(host).unwrap_or_default().list.into_iter().filter_map(|program| program.user));
    users.extend(gpus::rows(host).into_iter().flat_map(|gpu| gpu.user_names));
    host.state.is_available() && users.iter().any(|user| user.eq_ignore_ascii_case(name))
}

fn parse_expression(text: &str, table: &HostTable) -> Result<Filter, String> {
    let filter = text.parse::<Filter>().map_err(|error| error.message().to_owned())?;
    if let Some((name, _)) = filter.first_unknown_name(&table.hosts)
        && let Err(failure) = check_filter_names(std::slice::from_ref(&filter), table)
    {
        return Err(format!("unknown field or label '{name}'; {}", failure.hint));
    }
    Ok(filter)
}

fn evaluate_filter(filter: &Filter, table: &HostTable, show_users: bool) -> Result<Vec<bool>, String> {
    // The result of a filter would reveal the hidden value.
    if !show_users && let Some(field) = UserPresence::FIELDS.iter().find(|field| filter.uses_field(field)) {
        return Err(format!("'{field}' is hidden on this server"));
    }
    Ok(table.hosts.iter().map(|host| filter.evaluate(host) == Some(true)).collect())
}
