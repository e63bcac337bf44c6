//! The filter of the dashboard and `top`, which takes search text, a host list, a pattern or a `--where` expression.

use super::host_query::option_checks::check_filter_names;
use crate::client::HostTable;
use crate::facts::{Consumers, Gpus, Severity, UserPresence, drain_of};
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

    let mut text_matches = match_hosts_to_text(&text.to_lowercase(), &table.hosts);
    if show_users {
        for (is_match, host) in text_matches.iter_mut().zip(&table.hosts) {
            *is_match |= has_user(host, text);
        }
    }
    if text_matches.contains(&true) {
        return Ok(text_matches);
    }

    // Expressions such as `failing` and `gpus and not drained` need no operator, and neither does a host list.
    match parse_expression(text, table).or_else(|_| parse_expression(&format!("name == \"{text}\""), table)) {
        Ok(filter) => evaluate_filter(&filter, table, show_users),
        Err(_) => Ok(text_matches),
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

/// Looks for lower-case `text` in names, states, label values and GPU models.
pub(crate) fn match_hosts_to_text(text: &str, hosts: &[HostView]) -> Vec<bool> {
    let pattern = text.parse::<Pattern>().ok();
    let has_text = |value: &str| value.to_lowercase().contains(text);
    let is_match = |host: &HostView| {
        has_text(host.name.as_str())
            || pattern
                .as_ref()
                .is_some_and(|pattern| pattern.matches(host.name.as_str()) || pattern.matches(host.name.short()))
            || [state_label(host), host.state.as_str()].contains(&text)
            || Severity::worst_on_host(host).is_some_and(|severity| severity.as_str() == text)
            || host.labels.iter().any(|label| has_text(label.value()))
            || Gpus::from_host(host).is_some_and(|gpus| gpus.list.iter().any(|gpu| has_text(&gpu.model)))
    };
    hosts.iter().map(is_match).collect()
}

/// Whether the user `name` is logged in to `host`, or runs one of its listed programs or GPU processes.
pub(crate) fn has_user(host: &HostView, name: &str) -> bool {
    let mut users = UserPresence::names(host);
    users.extend(Consumers::from_host(host).unwrap_or_default().list.into_iter().filter_map(|program| program.user));
    users.extend(Gpus::from_host(host).unwrap_or_default().list.into_iter().flat_map(|gpu| gpu.user_names));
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
