//! `peermon net status`: queries the daemon on every host.

use super::error::HostError;
use super::fleet::{
    REQUEST_TIMEOUT, SshOptions, failed_hosts_with_errors, load_existing_network, send_to_all_hosts, summarise_failures,
};
use super::protocol::{AgentReply, AgentRequest, StatusSummary};
use super::remote::{RemoteReply, RemoteRequest};
use super::store::DataDir;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::net::{DeployState, DeploymentStatusRow, format_table as table};
use crate::config::ssh_hosts::SshHost;

impl StatusSummary {
    fn has_no_peers(&self) -> bool {
        self.others == 0 || self.isolated
    }

    fn describe(&self) -> String {
        let mut text = describe_peers(self.others, self.isolated) + if self.keyed { "" } else { ", without a key" };
        if !self.share.is_empty() {
            text = format!("{text}, shared with {}", self.share.join(","));
        }
        text
    }
}

/// Describes the number of peers, but omits it for an isolated daemon, which keeps its former peers in its table.
fn describe_peers(count: u32, is_isolated: bool) -> String {
    match count {
        0 => "sees no peers".to_owned(),
        _ if is_isolated => "sees no peers (lost contact)".to_owned(),
        1 => "sees 1 peer".to_owned(),
        _ => format!("sees {count} peers"),
    }
}

/// Prints the status table. A host is *isolated* if its daemon sees no peers although the network has other hosts,
/// *down* if its daemon does not answer, and *unknown* if the request to it failed. The first matching rule gives the
/// exit code:
///
/// - All are up: `Success`.
/// - All are up or isolated: `Partial`.
/// - None is down, so some are unknown: `Network` if ssh reached no host, otherwise `Partial`.
/// - Some are down: `NoDaemon` if no daemon answered, otherwise `Partial`.
pub(crate) fn run(ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let network = load_existing_network(&DataDir::for_current_user()?)?;
    let transport = ssh.transport(&network);
    let request = RemoteRequest::new(&AgentRequest::Look { client_port: network.client_port() }, REQUEST_TIMEOUT);
    let outcomes = send_to_all_hosts(&network.hosts, &request, &transport, "checking", console)?;

    let rows: Vec<DeploymentStatusRow> =
        outcomes.iter().map(|(host, result)| status_row(host, result, outcomes.len() == 1)).collect();
    console.print(&table(&rows, console.colour_style()))?;

    let count_in_state = |state| rows.iter().filter(|row| row.state == state).count();
    let up = count_in_state(DeployState::Up);
    let down = count_in_state(DeployState::Down);
    if up == rows.len() {
        return Ok(Exit::Success);
    }

    let isolated_hosts: Vec<&str> =
        rows.iter().filter(|row| row.state == DeployState::Isolated).map(|row| row.host.as_str()).collect();
    if up + isolated_hosts.len() == rows.len() {
        let verb = if isolated_hosts.len() == 1 { "sees" } else { "see" };
        let message = format!(
            "{} of {} daemons {verb} no peers: {}",
            isolated_hosts.len(),
            rows.len(),
            isolated_hosts.join(", ")
        );
        let port = network.client_port().map_or_default(|port| format!(" -p {port}"));
        let hint = format!("run 'peermon doctor{port}' on {} to check for a firewall", isolated_hosts[0]);
        return Err(Failure::new(Exit::Partial, message, hint));
    }

    let restart_hint = "peermon net up restarts them; check peermon net logs HOST for the cause";
    // If a daemon is down, the advice to restart it takes precedence. The table shows the unknown hosts' errors anyway.
    if down == 0
        && let Some(failure) = summarise_failures(
            &failed_hosts_with_errors(&outcomes),
            rows.len(),
            "fix the errors shown in the table and try again",
        )
    {
        return Err(failure);
    }

    let (exit, message) = if up + isolated_hosts.len() == 0 {
        (Exit::NoDaemon, "none of the network's daemons is running".to_owned())
    } else {
        (Exit::Partial, format!("{} of {} hosts are up", up + isolated_hosts.len(), rows.len()))
    };
    Err(Failure::new(exit, message, restart_hint))
}

/// `is_single_host` means that the network has one host, so having no peers is normal.
fn status_row(host: &SshHost, reply: &Result<RemoteReply, HostError>, is_single_host: bool) -> DeploymentStatusRow {
    let host = host.to_string();
    let reply = match reply {
        Ok(reply) => reply,
        Err(error) => {
            return DeploymentStatusRow {
                host,
                state: DeployState::Unknown,
                version: None,
                up_seconds: None,
                details: error.message(),
            };
        }
    };

    let daemon = if let Some(AgentReply::Daemon(daemon)) = &reply.agent_reply { daemon.as_ref() } else { None };
    match daemon.and_then(|daemon| daemon.saying.clone()) {
        Some(status) => DeploymentStatusRow {
            host,
            state: if status.has_no_peers() && !is_single_host { DeployState::Isolated } else { DeployState::Up },
            details: status.describe(),
            version: Some(status.version),
            up_seconds: Some(status.up_seconds),
        },
        None => DeploymentStatusRow {
            host,
            state: DeployState::Down,
            version: reply.version().map(str::to_owned),
            up_seconds: None,
            details: if daemon.is_some() { "the daemon is not responding".to_owned() } else { String::new() },
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolated_daemon_is_described_as_having_no_peers() {
        assert_eq!(describe_peers(2, false), "sees 2 peers");
        assert!(describe_peers(2, true).starts_with("sees no peers"));
    }
}
