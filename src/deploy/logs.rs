//! `peermon net logs`: fetches the end of a daemon's log.

use super::error::Trouble;
use super::fleet::{ASK_MAX, SshOptions, existing};
use super::protocol::{AgentAnswer, AgentRequest};
use super::remote::RemoteRequest;
use super::store::NetFolder;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::ssh_hosts::SshHost;
use crate::render::one_line;

/// Prints the last `lines` lines of the log on `host`.
pub(crate) fn run(host: &SshHost, lines: u32, ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let network = existing(&NetFolder::of_user()?)?;
    let host = network.meant(&host.clone().or_as(ssh.user.as_deref()));
    let request = RemoteRequest::new(&AgentRequest::Logs { client_port: network.client_port(), lines }, ASK_MAX);
    let said = ssh.transport(&network).ask(&host, &request);
    match said.and_then(|said| said.answer.ok_or(Trouble::Odd("peermon net is not installed on this host"))) {
        Ok(answer) => {
            if let AgentAnswer::Log(text) = answer {
                console.print(&text.lines().map(|line| one_line(line) + "\n").collect::<String>())?;
            }
            Ok(Exit::Done)
        }
        Err(trouble) => {
            let exit = if trouble.is_unreached() { Exit::Network } else { Exit::Failed };
            let whose = if trouble.is_everywhere() { String::new() } else { format!("{host}: ") };
            Err(Failure::new(exit, format_args!("{whose}{}", trouble.what()), trouble.hint(&host)))
        }
    }
}
