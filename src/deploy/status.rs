//! `peermon net status`: queries the daemon on every host.

use super::error::Trouble;
use super::fleet::{ASK_MAX, SshOptions, ask_all, existing, failures, not_all};
use super::protocol::{AgentAnswer, AgentRequest, Saying};
use super::remote::{RemoteReply, RemoteRequest};
use super::store::NetFolder;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::ssh_hosts::SshHost;
use crate::render::net::{NetRow, Standing, network as table};

impl Saying {
    fn is_alone(&self) -> bool {
        self.others == 0 || self.isolated
    }

    fn in_words(&self) -> String {
        let sees = match self.others {
            0 => "sees no peers".to_owned(),
            1 => "sees 1 peer".to_owned(),
            others => format!("sees {others} peers"),
        };
        let hears = if self.isolated && self.others > 0 { ", isolated" } else { "" };
        let open = if self.keyed { "" } else { ", without a key" };
        format!("{sees}{hears}{open}")
    }
}

/// Prints the status table. Fails unless all hosts are up and connected.
pub(crate) fn run(ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let network = existing(&NetFolder::of_user()?)?;
    let reach = ssh.transport(&network);
    let request = RemoteRequest::new(&AgentRequest::Look { client_port: network.client_port() }, ASK_MAX);
    let asked = ask_all(&network.hosts, &request, &reach, "checking", console)?;
    let rows: Vec<NetRow> = asked.iter().map(|(host, answer)| row(host, answer, asked.len() == 1)).collect();
    console.print(&table(&rows, console.style()))?;

    let count = |standing| rows.iter().filter(|row| row.standing == standing).count();
    let (up, down) = (count(Standing::Up), count(Standing::Down));
    if up == rows.len() {
        return Ok(Exit::Done);
    }
    let apart: Vec<&str> =
        rows.iter().filter(|row| row.standing == Standing::Alone).map(|row| row.host.as_str()).collect();
    if up + apart.len() == rows.len() {
        let what = format!("{} of {} daemons see no peers: {}", apart.len(), rows.len(), apart.join(", "));
        let hint = "run peermon doctor -p CLIENT_PORT on those hosts to check for a firewall";
        return Err(Failure::new(Exit::NotAll, what, hint));
    }
    let again = "peermon net up restarts them; check peermon net logs HOST for the cause";
    if down == 0
        && let Some(failure) = not_all(&failures(&asked), rows.len(), "fix the errors shown in the table and try again")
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
fn row(host: &SshHost, said: &Result<RemoteReply, Trouble>, is_only: bool) -> NetRow {
    let host = host.to_string();
    let said = match said {
        Ok(said) => said,
        Err(trouble) => {
            return NetRow { host, standing: Standing::Unknown, version: None, up_seconds: None, says: trouble.what() };
        }
    };
    let daemon = if let Some(AgentAnswer::Daemon(daemon)) = &said.answer { daemon.as_ref() } else { None };
    match daemon.and_then(|daemon| daemon.saying.clone()) {
        Some(saying) => NetRow {
            host,
            standing: if saying.is_alone() && !is_only { Standing::Alone } else { Standing::Up },
            says: saying.in_words(),
            version: Some(saying.version),
            up_seconds: Some(saying.up_seconds),
        },
        None => NetRow {
            host,
            standing: Standing::Down,
            version: said.version().map(str::to_owned),
            up_seconds: None,
            says: if daemon.is_some() { "the daemon is not responding".to_owned() } else { String::new() },
        },
    }
}
