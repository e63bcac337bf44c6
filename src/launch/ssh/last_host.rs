//! Remembers the user's last host, so that `smarterSSH --back` can return there, and so that a quickly repeated login
//! is recognised.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::recent_logins;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::host_table::unknown_host_hint;
use crate::cli::ignore_error;
use crate::cli::render::units::format_age;
use crate::client::HostTable;
use crate::config::Environment;
use crate::facts::drain_of;
use crate::model::{HostState, HostView};
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::scheduler::placement::find_hosts_by_name;

/// A login this soon after the last one may be a second attempt.
const RETRY_INTERVAL_MAX: Duration = Duration::from_mins(2);

/// What `smarterSSH` starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// A shell, or a command with a terminal. `--back` uses the host of the last interactive session.
    Interactive,
    /// Anything else. `--back` uses the last host of either kind, so that a script can send several commands to one
    /// host.
    Command,
}

fn state_file(environment: &Environment) -> Option<PathBuf> {
    Some(environment.state_folder.as_ref()?.join("peermon/last-host"))
}

/// A failure to write affects only later logins, so it does not stop this one.
pub(crate) fn save_last_host(environment: &Environment, host: &HostView, kind: SessionKind) {
    if kind == SessionKind::Interactive {
        ignore_error("record the login", recent_logins::record(environment, &host.name));
    }
    if let Some(file) = state_file(environment) {
        let result = atomic_file::create_parent_dirs(&file)
            .and_then(|()| atomic_file::write_unsynced(&file, host.name.as_str()));
        ignore_error("save the last host", result);
    }
}

/// The name of the host to which the user has just been sent.
pub(crate) fn just_tried(environment: &Environment) -> Option<String> {
    let file = state_file(environment)?;
    let saved_at = fs::metadata(&file).ok()?.modified().ok()?;
    if saved_at.elapsed().unwrap_or_default() >= RETRY_INTERVAL_MAX {
        return None;
    }
    fs::read_to_string(file).ok()
}

/// Whether the user has just tried `host`, or is alternating between it and another host.
pub(crate) fn is_repeated(environment: &Environment, host: &HostView) -> bool {
    if just_tried(environment).is_some_and(|name| name == host.name.as_str()) {
        return true;
    }

    // The list has one entry per host, newest first. After logins to `a` and then `b`, index 1 is `a`.
    let logins = recent_logins::load(environment).unwrap_or_default();
    let Some(earlier) = logins.get(1) else { return false };
    earlier.host == host.name && clock::wall_seconds().abs_diff(earlier.unix_seconds) < RETRY_INTERVAL_MAX.as_secs()
}

/// Returns the last host if it is up, however busy it is.
pub(crate) fn find_last_host<'a>(
    query: &HostQuery,
    kind: SessionKind,
    table: &'a HostTable,
) -> Result<&'a HostView, Failure> {
    let environment = &query.settings.environment;
    if kind == SessionKind::Interactive
        && let Some(login) = recent_logins::load(environment).unwrap_or_default().first()
    {
        return find_previous_host(query, login.host.as_str(), table);
    }

    let contents = state_file(environment).and_then(|file| fs::read_to_string(file).ok());
    let Some(name) = contents.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()) else {
        return Err(Failure::new(Exit::Usage, "no previous host is recorded", "omit --back to use the best host"));
    };
    find_previous_host(query, &name, table)
}

fn find_previous_host<'a>(query: &HostQuery, name: &str, table: &'a HostTable) -> Result<&'a HostView, Failure> {
    let lacks_host = |table: &HostTable| table.hosts.iter().all(|host| host.name.as_str() != name);
    if lacks_host(table) && lacks_host(&query.known_hosts(table)) {
        return Err(unavailable_host_error(name, "your previous host", "no longer known"));
    }
    find_host_if_up(query, name, "your previous host", table)
}

/// Returns the named host if it is up. The domain can be omitted if only one host has that name.
pub(crate) fn find_host_if_up<'a>(
    query: &HostQuery,
    name: &str,
    description: &str,
    table: &'a HostTable,
) -> Result<&'a HostView, Failure> {
    // A machine may run a collector beside its worker.
    let namesakes = find_hosts_by_name(&table.hosts, name);
    let Some(host) = namesakes.into_iter().min_by_key(|host| (!host.state.is_available(), host.collector)) else {
        return Err(absent_host_error(name, description, &query.known_hosts(table)));
    };

    if !host.state.is_available() {
        let state = if host.state == HostState::Left { "shut down" } else { host.state.as_str() };
        return Err(unavailable_host_error(name, description, state));
    }
    Ok(host)
}

/// The error for a host that is not in the daemon's table.
fn absent_host_error(name: &str, description: &str, known_hosts: &HostTable) -> Failure {
    if let Some(host) = find_hosts_by_name(&known_hosts.hosts, name).first() {
        let state = format!("down (last seen {} ago)", format_age(host.age_hundredths));
        return unavailable_host_error(name, description, &state);
    }
    Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{name}'"), unknown_host_hint(name, known_hosts))
}

fn unavailable_host_error(name: &str, description: &str, state: &str) -> Failure {
    let message = format!("{}, {description}, is {state}", name.escape_debug());
    let hint = "run smarterSSH without options to use the best host, or with --recent to list your hosts";
    Failure::new(Exit::NoEligibleHost, message, hint)
}

/// A user may return to a drained host, but gets no new reservation there.
pub(crate) fn check_not_drained(host: &HostView) -> Result<(), Failure> {
    let Some(drain) = drain_of(host) else { return Ok(()) };
    // The reason travels in the host's metadata, which can lag behind its reports. `not_offered` decides whether the
    // drain still applies.
    if !host.not_offered {
        return Ok(());
    }

    let message = format!("cannot reserve GPUs on {}, which is drained: {}", host.name, drain.reason);
    Err(Failure::new(Exit::NoEligibleHost, message, "omit --gpu to log in there, or let smarterSSH choose the host"))
}
