//! `peermon net agent`: what `peermon net` does on one host, for one user, without root. bootstrap.sh has brought it there; it is
//! asked through stdin, so that the key is in no argument, and answers on stdout.

mod logs;
mod meet;
mod record;
mod site;
mod start;

use std::fmt;
use std::io;
use std::time::Duration;

use super::protocol::{AgentAnswer, AgentRequest, NetDaemon};
use super::remote::MARK;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use record::DaemonRecord;
use site::Site;

/// Why something was not done: a word by which the other side knows what to do about it, and lines for people.
#[derive(Debug)]
struct AgentError(&'static str, String);

impl AgentError {
    fn new(kind: &'static str, words: impl fmt::Display) -> Self {
        Self(kind, words.to_string())
    }
}

/// Does what stdin says.
pub(crate) fn run(console: &Console) -> Result<Exit, Failure> {
    // What is wrong with it is not said: the key may stand there.
    let asked = io::read_to_string(io::stdin()).ok().and_then(|text| serde_json::from_str(&text).ok());
    let asked = asked
        .ok_or_else(|| Failure::new(Exit::Usage, "this is no question for an agent", "peermon net up asks them"))?;
    let answer = Site::of_user().and_then(|site| answer(&site, asked)).unwrap_or_else(|AgentError(kind, words)| {
        AgentAnswer::Failed { kind: kind.to_owned(), words: words.lines().map(str::to_owned).collect() }
    });
    let answer = serde_json::to_string(&answer).expect("texts, numbers and lists of them are JSON");
    // A login file may have left a line without an end.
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
            meet::meet(site, client_port, &members, Duration::from_secs(patience_seconds))?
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
