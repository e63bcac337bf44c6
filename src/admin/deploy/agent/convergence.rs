//! Waits until the local daemon sees all members of the network.
//!
//! `peermon net up` runs this on every host as its last step.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

use super::AgentError;
use super::host_dirs::HostDirs;
use crate::admin::deploy::protocol::{AgentReply, NamedHost};
use crate::client::{Client, DaemonSelector, HostTable, Port};
use crate::config::Environment;
use crate::model::HostState;

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the members that the daemon still lacks after `timeout`, and its host table as text.
pub(crate) fn wait_for_members(
    host_dirs: &HostDirs,
    port: Port,
    members: &[NamedHost],
    timeout: Duration,
) -> Result<AgentReply, AgentError> {
    let fetch_missing_members = || {
        let client = Client::connect(&DaemonSelector::OfPort(port), &Environment::of_process());
        let table = client.and_then(|mut client| client.hosts());
        // logind may have killed the daemon when the session that started it closed.
        match host_dirs.running_daemon(Some(port)) {
            Some(_) => Ok(table.map(|table| missing_members(members, &table))),
            None => Err(AgentError::new("linger", "the daemon was killed when its login session ended")),
        }
    };
    let missing = poll_until_no_member_missing(fetch_missing_members, timeout)?;

    let mut query_command = host_dirs.command(host_dirs.data_dir.executable());
    query_command.args(["query", "--all", "--output", "table", "-p", &port.to_string()]);
    let table = query_command.output().map(|output| output.stdout).unwrap_or_default();
    Ok(AgentReply::Met { missing, table: String::from_utf8_lossy_owned(table) })
}

/// Polls until no member is missing or the timeout expires, and returns those that are missing.
///
/// An outer error of `fetch_missing_members` ends the wait at once. An inner error means that one query failed: the
/// previous result stands, and the error is returned only if no query succeeds before the timeout.
fn poll_until_no_member_missing<E: Display>(
    mut fetch_missing_members: impl FnMut() -> Result<Result<Vec<NamedHost>, E>, AgentError>,
    timeout: Duration,
) -> Result<Vec<NamedHost>, AgentError> {
    let start = Instant::now();
    let mut last_missing_members = None;

    loop {
        let result = fetch_missing_members()?;
        let is_timed_out = start.elapsed() >= timeout;
        match (result, last_missing_members) {
            // Judge by this query or, if it failed, by the last one that succeeded.
            (Ok(missing), _) | (Err(_), Some(missing)) if is_timed_out || missing.is_empty() => return Ok(missing),
            (Err(error), None) if is_timed_out => return Err(AgentError::new("daemon", error)),
            (result, previous) => last_missing_members = result.ok().or(previous),
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The members that are not alive in `table`.
fn missing_members(members: &[NamedHost], table: &HostTable) -> Vec<NamedHost> {
    let live_hosts = table.hosts.iter().filter(|host| matches!(host.state, HostState::Fresh | HostState::Late));
    let visible_members: BTreeSet<_> =
        live_hosts.map(|host| NamedHost { name: host.name.to_string(), address: host.address.to_string() }).collect();
    members.iter().filter(|member| !visible_members.contains(member)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn convergence_wait_reports_missing_hosts_despite_failed_polls() {
        let unreachable_hosts = vec![NamedHost { name: "node2".into(), address: "10.9.0.2".into() }];
        let mut responses = vec![Err("busy"), Ok(unreachable_hosts.clone()), Err("busy")].into_iter();
        let missing =
            poll_until_no_member_missing(|| Ok(responses.next().unwrap_or(Err("busy"))), POLL_INTERVAL * 4).unwrap();
        assert_eq!(missing, unreachable_hosts);
        assert_eq!(poll_until_no_member_missing(|| Ok(Err("busy")), POLL_INTERVAL).unwrap_err().1, "busy");
        assert_eq!(poll_until_no_member_missing(|| Ok(Ok::<_, String>(Vec::new())), Duration::MAX).unwrap(), []);
    }
}
