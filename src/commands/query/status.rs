//! `peermon query --status`: the daemon's health and counters.

use std::path::Path;

use super::args::{OutputFormat, QueryArgs};
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::status::KeySetupCommands;
use crate::cli::render::{self, ColourStyle};
use crate::cli::settings::{DaemonAnswer, LoadedSettings};
use crate::cli::watch::RenderedOutput;
use crate::client::{Client, DaemonEndpoint, DaemonSelector};
use crate::cluster::session::RejectReason;
use crate::config::Environment;
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::model::{HostState, StateCounts};
use crate::os::services::ServiceManager;

/// The output format.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StatusFormat {
    Text(ColourStyle),
    Json,
}

impl StatusFormat {
    /// Selects the format from the command line.
    pub fn from_args(args: &QueryArgs, console: &Console) -> Result<Self, Failure> {
        match (args.json, args.output) {
            (true, _) | (false, Some(OutputFormat::Json)) => Ok(Self::Json),
            (false, Some(OutputFormat::Table) | None) => Ok(Self::Text(args.colour_style(console))),
            (false, Some(_)) => Err(Failure::new(
                Exit::Usage,
                "--status supports only table and JSON output",
                "omit --output, or use --json",
            )),
        }
    }
}

/// Fetches and renders the status.
pub(crate) fn fetch_status(
    settings: &LoadedSettings,
    daemon: &DaemonSelector,
    format: StatusFormat,
) -> Result<RenderedOutput, Failure> {
    let DaemonAnswer { client, reply: mut status, warnings } = settings.request(daemon, Client::status)?;
    let text = match format {
        StatusFormat::Json => render::json::status(&status),
        StatusFormat::Text(style) => {
            add_down_hosts_from_history(settings, daemon, &mut status.hosts);
            let explain_rejection = |reason: &str| RejectReason::from_name(reason).map(RejectReason::explanation);
            let key_instructions = key_setup_instructions(client.daemon(), status.pid, &settings.environment);
            render::status::status(&status, &key_instructions, explain_rejection, style)
        }
    };
    Ok(RenderedOutput { text, explanation: String::new(), warnings, incomplete_result_error: None })
}

/// Adds the down hosts that only the history knows. JSON keeps the daemon's own counts.
fn add_down_hosts_from_history(settings: &LoadedSettings, daemon: &DaemonSelector, counts: &mut StateCounts) {
    let down = down_hosts::fetch_expired_hosts(settings, daemon);
    if down.is_empty() {
        return;
    }
    let Ok(DaemonAnswer { reply: mut table, .. }) = settings.request(daemon, Client::hosts) else { return };

    let table_len = table.hosts.len();
    down_hosts::merge_expired_hosts(&mut table, &down);
    for host in &table.hosts[table_len..] {
        if host.state == HostState::Left {
            counts.left += 1;
        } else {
            counts.dead += 1;
        }
    }
}

/// Builds the commands that add a cluster key, which differ between system and user daemons.
fn key_setup_instructions(daemon: &DaemonEndpoint, pid: u32, environment: &Environment) -> KeySetupCommands {
    let (daemon_scope, reload_command) = match daemon {
        DaemonEndpoint::Unix(path) if !path.starts_with("/run/peermon") => {
            (DaemonScope::User, format!("kill -HUP {pid}"))
        }
        DaemonEndpoint::Unix(_) | DaemonEndpoint::Tcp(_) => {
            let reload = ServiceManager::for_service("peermon").map(|manager| manager.command("reload", "peermon"));
            (DaemonScope::System, reload.unwrap_or_else(|| format!("kill -HUP {pid}")))
        }
    };

    let paths = DaemonPaths::for_scope(daemon_scope, environment);
    let key = paths.as_ref().map_or(Path::new("~/.config/peermon/gossip.key"), |paths| &paths.key);
    KeySetupCommands {
        generate_key_command: format!("peermon keygen {}", key.display()),
        reload_daemon_command: reload_command,
    }
}
