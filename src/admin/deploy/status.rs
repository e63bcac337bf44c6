//! `peermon net status`: queries the daemon on every host.

use super::error::HostError;
use super::fleet::{REQUEST_TIMEOUT, SshOptions, ask_all, existing, failures, summarise_failures};
use super::protocol::{AgentAnswer, AgentRequest, StatusSummary};
use super::remote::{RemoteReply, RemoteRequest};
use super::store::DataDir;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::net::{DeployState, NetRow, network as table};
use crate::config::ssh_hosts::SshHost;

impl StatusSummary {
    fn is_alone(&self) -> bool {
        self.others == 0 || self.isolated
    }

    fn describe(&self) -> String {
        peers(self.others, self.isolated) + if self.keyed { "" } else { ", without a key" }
    }
}

/// An isolated daemon keeps its former peers in its table, so their number would mislead.
fn peers(count: u32, is_isolated: bool) -> String {
    match count {
        0 => "sees no peers".to_owned(),
        _ if is_isolated => "sees no peers (lost contact)".to_owned(),
        1 => "sees 1 peer".to_owned(),
        _ => format!("sees {count} peers"),
    }
}

/// Prints the status table. Fails unless all hosts are up and connected.
pub(crate) fn run(ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let network = existing(&DataDir::of_user()?)?;
    let access = ssh.transport(&network);
    let request = RemoteRequest::new(&AgentRequest::Look { client_port: network.client_port() }, REQUEST_TIMEOUT);
    let asked = ask_all(&network.hosts, &request, &access, "checking", console)?;
    let rows: Vec<NetRow> = asked.iter().map(|(host, answer)| row(host, answer, asked.len() == 1)).collect();
    console.print(&table(&rows, console.style()))?;

    let count = |state| rows.iter().filter(|row| row.state == state).count();
    let (up, down) = (count(DeployState::Up), count(DeployState::Down));
    if up == rows.len() {
        return Ok(Exit::Done);
    }
    let apart: Vec<&str> =
        rows.iter().filter(|row| row.state == DeployState::Alone).map(|row| row.host.as_str()).collect();
    if up + apart.len() == rows.len() {
        let verb = if apart.len() == 1 { "sees" } else { "see" };
        let what = format!("{} of {} daemons {verb} no peers: {}", apart.len(), rows.len(), apart.join(", "));
        let port = network.client_port().map_or_else(String::new, |port| format!(" -p {port}"));
        let hint = format!("run 'peermon doctor{port}' on {} to check for a firewall", apart[0]);
        return Err(Failure::new(Exit::NotAll, what, hint));
    }
    let again = "peermon net up restarts them; check peermon net logs HOST for the cause";
    if down == 0
        && let Some(failure) =
            summarise_failures(&failures(&asked), rows.len(), "fix the errors shown in the table and try again")
    {
        return Err(failure);
    }
    let (exit, what) = if up + apart.len() == 0 {
        (Exit::NoDaemon, "none of the network's daemons is running".to_owned())
    } else {
        (Exit::NotAll, format!("{} of {} hosts are up", up + apart.len(), rows.len()))
    };
    Err(Failure::new(exit, what, again))
}

/// `is_only` means that the network has one host, so having no peers is normal.
fn row(host: &SshHost, said: &Result<RemoteReply, HostError>, is_only: bool) -> NetRow {
    let host = host.to_string();
    let said = match said {
        Ok(said) => said,
        Err(error) => {
            return NetRow { host, state: DeployState::Unknown, version: None, up_seconds: None, says: error.what() };
        }
    };
    let daemon = if let Some(AgentAnswer::Daemon(daemon)) = &said.answer { daemon.as_ref() } else { None };
    match daemon.and_then(|daemon| daemon.saying.clone()) {
        Some(saying) => NetRow {
            host,
            state: if saying.is_alone() && !is_only { DeployState::Alone } else { DeployState::Up },
            says: saying.describe(),
            version: Some(saying.version),
            up_seconds: Some(saying.up_seconds),
        },
        None => NetRow {
            host,
            state: DeployState::Down,
            version: said.version().map(str::to_owned),
            up_seconds: None,
            says: if daemon.is_some() { "the daemon is not responding".to_owned() } else { String::new() },
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolated_daemon_counts_no_peers() {
        assert_eq!(peers(2, false), "sees 2 peers");
        assert!(peers(2, true).starts_with("sees no peers"));
    }
}
