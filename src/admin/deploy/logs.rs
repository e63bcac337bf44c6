//! `peermon net logs`: fetches the end of a daemon's log.

use super::error::HostError;
use super::fleet::{REQUEST_TIMEOUT, SshOptions, load_existing_network};
use super::protocol::{AgentReply, AgentRequest};
use super::remote::RemoteRequest;
use super::store::DataDir;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::escape_to_one_line;
use crate::config::ssh_hosts::SshHost;

/// Prints the last `lines` lines of the log on `host`.
pub(crate) fn run(host: &SshHost, lines: u32, ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let network = load_existing_network(&DataDir::for_current_user()?)?;
    let host = network.resolve_saved_host(&host.clone().with_default_user(ssh.user.as_deref()));

    let request =
        RemoteRequest::new(&AgentRequest::Logs { client_port: network.client_port(), lines }, REQUEST_TIMEOUT);
    let reply = ssh.transport(&network).send(&host, &request);
    let agent_reply = reply
        .and_then(|reply| reply.agent_reply.ok_or(HostError::BadReply("peermon net is not installed on this host")));

    match agent_reply {
        Ok(answer) => {
            if let AgentReply::Log(text) = answer {
                console.print(&text.lines().map(|line| escape_to_one_line(line) + "\n").collect::<String>())?;
            }
            Ok(Exit::Success)
        }
        Err(error) => {
            let exit = if error.is_unreachable() { Exit::Network } else { Exit::Failed };
            let host_prefix = if error.is_local_error() { String::new() } else { format!("{host}: ") };
            Err(Failure::new(exit, format_args!("{host_prefix}{}", error.message()), error.hint(&host)))
        }
    }
}
