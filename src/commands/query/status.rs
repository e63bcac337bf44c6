//! `peermon query --status`: the daemon's health and counters.

use std::path::Path;

use super::args::{OutputFormat, QueryArgs};
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::status::HowToClose;
use crate::cli::render::{self, Style};
use crate::cli::settings::LoadedSettings;
use crate::cli::watch::Picture;
use crate::client::{Candidate, Client, Daemon};
use crate::cluster::session::Reject;
use crate::config::Environment;
use crate::config::paths::{DaemonPaths, Realm};
use crate::model::{HostState, StateCounts};
use crate::os::services::ServiceManager;

/// The output format.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StatusFormat {
    Words(Style),
    Json,
}

impl StatusFormat {
    /// Selects the format from the command line.
    pub fn of(args: &QueryArgs, console: &Console) -> Result<Self, Failure> {
        match (args.json, args.output) {
            (true, _) | (false, Some(OutputFormat::Json)) => Ok(Self::Json),
            (false, Some(OutputFormat::Table) | None) => Ok(Self::Words(console.style())),
            (false, Some(_)) => Err(Failure::new(
                Exit::Usage,
                "--status supports only table and JSON output",
                "omit --output, or use --json",
            )),
        }
    }
}

/// Fetches and renders the status.
pub(crate) fn picture(settings: &LoadedSettings, daemon: &Daemon, form: StatusFormat) -> Result<Picture, Failure> {
    let (client, mut status, warnings) = settings.ask(daemon, Client::status)?;
    let text = match form {
        StatusFormat::Json => render::json::status(&status),
        StatusFormat::Words(style) => {
            count_expired(settings, daemon, &mut status.hosts);
            let explain = |reason: &str| Reject::named(reason).map(Reject::explain);
            let how_to_close = how_to_close(client.daemon(), status.pid, &settings.environment);
            render::status::status(&status, &how_to_close, explain, style)
        }
    };
    Ok(Picture { text, explanation: String::new(), warnings, shortfall: None })
}

/// Adds the down hosts that only the history knows. JSON keeps the daemon's own counts.
fn count_expired(settings: &LoadedSettings, daemon: &Daemon, counts: &mut StateCounts) {
    let Some(down) = down_hosts::fetch(settings, daemon).filter(|down| !down.is_empty()) else { return };
    let Ok((_, mut table, _)) = settings.ask(daemon, Client::hosts) else { return };
    let current = table.hosts.len();
    down_hosts::merge(&mut table, &down);
    for host in &table.hosts[current..] {
        if host.state == HostState::Left {
            counts.left += 1;
        } else {
            counts.dead += 1;
        }
    }
}

/// Builds the commands that add a cluster key, which differ between system and user daemons.
fn how_to_close(daemon: &Candidate, pid: u32, environment: &Environment) -> HowToClose {
    let (realm, read_key) = match daemon {
        Candidate::Unix(path) if !path.starts_with("/run/peermon") => (Realm::User, format!("kill -HUP {pid}")),
        Candidate::Unix(_) | Candidate::Tcp(_) => {
            let reload = ServiceManager::of("peermon").map(|manager| manager.command("reload", "peermon"));
            (Realm::System, reload.unwrap_or_else(|| format!("kill -HUP {pid}")))
        }
    };
    let paths = DaemonPaths::of(realm, environment);
    let key = paths.as_ref().map_or(Path::new("~/.config/peermon/gossip.key"), |paths| &paths.key);
    HowToClose { make_key: format!("peermon keygen {}", key.display()), read_key }
}
