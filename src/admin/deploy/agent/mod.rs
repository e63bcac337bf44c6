//! `peermon net agent`: the remote side of `peermon net`. It reads one request from stdin, which keeps the key out of
//! process arguments, and replies on stdout.

mod convergence;
mod host_dirs;
mod logs;
mod record;
mod start;

use std::fmt;
use std::io;
use std::time::Duration;

use super::protocol::{AgentAnswer, AgentRequest, NetDaemon};
use super::remote::MARK;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use host_dirs::Site;
use record::DaemonRecord;

/// An error kind, from which the caller chooses a hint, and a message.
#[derive(Debug)]
struct AgentError(&'static str, String);

impl AgentError {
    fn new(kind: &'static str, words: impl fmt::Display) -> Self {
        Self(kind, words.to_string())
    }
}

/// Handles the request on stdin.
pub(crate) fn run(console: &Console) -> Result<Exit, Failure> {
    // The parse error is withheld because it could quote the key.
    let asked = io::read_to_string(io::stdin()).ok().and_then(|text| serde_json::from_str(&text).ok());
    let asked = asked.ok_or_else(|| {
        Failure::new(Exit::Usage, "invalid agent request", "this command is internal; use peermon net up")
    })?;
    let answer = Site::of_user().and_then(|site| answer(&site, asked)).unwrap_or_else(|AgentError(kind, words)| {
        AgentAnswer::Failed { kind: kind.to_owned(), words: words.lines().map(str::to_owned).collect() }
    });
    let answer = serde_json::to_string(&answer).expect("strings, numbers and lists serialise");
    // A shell startup file may have printed an unterminated line.
    console.print(&format!("\n{MARK}answer {answer}\n"))?;
    Ok(Exit::Done)
}

fn answer(site: &Site, asked: AgentRequest) -> Result<AgentAnswer, AgentError> {
    Ok(match asked {
        AgentRequest::Look { client_port } => {
            AgentAnswer::Daemon(site.living(client_port).map(|DaemonRecord { daemon, .. }| NetDaemon {
                saying: site.ask(daemon.ports.client).ok().map(Into::into),
                ..daemon
            }))
        }
        AgentRequest::Start(wanted) => AgentAnswer::Up(start::start(site, wanted)?),
        AgentRequest::Meet { client_port, members, patience_seconds } => {
            convergence::meet(site, client_port, &members, Duration::from_secs(patience_seconds))?
        }
        AgentRequest::Logs { client_port, lines } => AgentAnswer::Log(logs::last(site, client_port, lines as usize)?),
        AgentRequest::Down { client_port } => {
            let living = site.living(client_port);
            living.as_ref().map_or(Ok(()), DaemonRecord::end)?;
            if let Some(left) = living.as_ref().or(site.record().as_ref()) {
                site.clear(left.daemon.ports.client);
            }
            AgentAnswer::Ended(living.is_some())
        }
        AgentRequest::Purge => {
            site.folder.purge_host();
            AgentAnswer::Purged
        }
    })
}
