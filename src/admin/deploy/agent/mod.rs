//! `peermon net agent`: the remote side of `peermon net`. It reads one request from stdin, which keeps the key out of
//! process arguments, and replies on stdout.
//!
//! The caller runs it over ssh, once for each step of a deployment.

mod convergence;
mod host_dirs;
mod logs;
mod record;
mod start;

use std::fmt;
use std::io;
use std::process;
use std::time::Duration;

use super::protocol::{AgentReply, AgentRequest, DeployedDaemon};
use super::remote::REPLY_PREFIX;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use host_dirs::HostDirs;
use record::{DaemonRecord, build_id_of_process};

/// An error kind, from which the caller chooses a hint, and a message.
#[derive(Debug)]
struct AgentError(&'static str, String);

impl AgentError {
    fn new(kind: &'static str, message: impl fmt::Display) -> Self {
        Self(kind, message.to_string())
    }
}

/// Handles the request on stdin.
pub(crate) fn run(console: &Console) -> Result<Exit, Failure> {
    // The parse error is withheld because it could quote the key.
    let request = io::read_to_string(io::stdin()).ok().and_then(|text| serde_json::from_str(&text).ok());
    let request = request.ok_or_else(|| {
        Failure::new(Exit::Usage, "invalid agent request", "this command is internal; use peermon net up")
    })?;

    // Report this executable's build on a separate line. The reply to `Look` describes only a daemon, and none may be
    // running.
    if matches!(request, AgentRequest::Look { .. })
        && let Some(build) = build_id_of_process(process::id())
    {
        console.print(&format!("\n{REPLY_PREFIX}build {build}\n"))?;
    }

    let response = HostDirs::for_current_user()
        .and_then(|host_dirs| handle_request(&host_dirs, request))
        .unwrap_or_else(|AgentError(kind, message)| AgentReply::Failed {
            kind: kind.to_owned(),
            words: message.lines().map(str::to_owned).collect(),
        });
    let response = serde_json::to_string(&response).expect("strings, numbers and lists serialise");
    // Start with a newline, because a shell startup file may have printed an unterminated line.
    console.print(&format!("\n{REPLY_PREFIX}answer {response}\n"))?;
    Ok(Exit::Success)
}

fn handle_request(host_dirs: &HostDirs, request: AgentRequest) -> Result<AgentReply, AgentError> {
    Ok(match request {
        AgentRequest::Look { client_port } => {
            AgentReply::Daemon(host_dirs.running_daemon(client_port).map(|DaemonRecord { daemon, process, .. }| {
                let status = host_dirs.summarise_status(daemon.ports.client).ok();
                DeployedDaemon { saying: status, build: build_id_of_process(process.pid), ..daemon }
            }))
        }
        AgentRequest::Start(spec) => AgentReply::Up(start::start(host_dirs, spec)?),
        AgentRequest::ShowUsers { client_port, is_enabled } => {
            AgentReply::Up(start::show_users(host_dirs, client_port, is_enabled)?)
        }
        AgentRequest::Meet { client_port, members, patience_seconds: timeout_seconds } => {
            convergence::wait_for_members(host_dirs, client_port, &members, Duration::from_secs(timeout_seconds))?
        }
        AgentRequest::Logs { client_port, lines } => {
            AgentReply::Log(logs::read_tail(host_dirs, client_port, lines as usize)?)
        }
        AgentRequest::Down { client_port, should_delete_state } => {
            let live_record = host_dirs.running_daemon(client_port);
            if let Some(record) = &live_record {
                record.stop()?;
            }

            let stored_record = host_dirs.stored_record();
            let recorded_port =
                live_record.as_ref().or(stored_record.as_ref()).map(|record| record.daemon.ports.client);
            if should_delete_state && let Some(port) = recorded_port.or(client_port) {
                host_dirs.remove_all_files(port);
            } else if let Some(port) = recorded_port {
                host_dirs.remove_runtime_files(port);
            }
            AgentReply::Ended(live_record.is_some())
        }
        AgentRequest::Purge => {
            host_dirs.data_dir.purge_host_files();
            AgentReply::Purged
        }
    })
}
