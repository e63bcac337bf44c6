//! `peermon net logs`: fetches the end of a daemon's log.

use super::error::HostError;
use super::fleet::{REQUEST_TIMEOUT, SshOptions, existing};
use super::protocol::{AgentAnswer, AgentRequest};
use super::remote::RemoteRequest;
use super::store::DataDir;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::one_line;
use crate::config::ssh_hosts::SshHost;

/// Prints the last `lines` lines of the log on `host`.
pub(crate) fn run(host: &SshHost, lines: u32, ssh: &SshOptions, console: &Console) -> Result<Exit, Failure> {
    let network = existing(&DataDir::of_user()?)?;
    let host = network.resolve(&host.clone().or_as(ssh.user.as_deref()));
    let request =
        RemoteRequest::new(&AgentRequest::Logs { client_port: network.client_port(), lines }, REQUEST_TIMEOUT);
    let said = ssh.transport(&network).ask(&host, &request);
    match said.and_then(|said| said.answer.ok_or(HostError::BadReply("peermon net is not installed on this host"))) {
        Ok(answer) => {
            if let AgentAnswer::Log(text) = answer {
                console.print(&text.lines().map(|line| one_line(line) + "\n").collect::<String>())?;
            }
            Ok(Exit::Done)
        }
        Err(error) => {
            let exit = if error.is_unreached() { Exit::Network } else { Exit::Failed };
            let whose = if error.is_local() { String::new() } else { format!("{host}: ") };
            Err(Failure::new(exit, format_args!("{whose}{}", error.what()), error.hint(&host)))
        }
    }
}
