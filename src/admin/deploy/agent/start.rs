//! Starts, reloads or replaces the daemon to match the requested state.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::AgentError;
use super::host_dirs::{Site, put};
use super::record::DaemonRecord;
use crate::admin::deploy::VERSION;
use crate::admin::deploy::protocol::{NetDaemon, StatusSummary, WantedDaemon};
use crate::os::logind::Outliving;
use crate::os::process::privileges::own_uid;

/// Time for a concurrent agent of the same user to record the daemon that it started.
const OTHERS_PAUSE: Duration = Duration::from_secs(1);

pub(crate) fn start(site: &Site, wanted: WantedDaemon) -> Result<StatusSummary, AgentError> {
    put(&site.folder.machines_file(), &wanted.machines)?;
    put(&site.folder.key_file(), &wanted.key)?;
    fs::set_permissions(site.folder.key_file(), Permissions::from_mode(0o600))
        .map_err(|error| AgentError::new("write", error))?;
    let port = wanted.ports.client;
    let wanted = NetDaemon { version: VERSION.to_owned(), ports: wanted.ports, files: wanted.files, saying: None };
    let is_wanted =
        |DaemonRecord { daemon, .. }: &DaemonRecord| daemon.version == wanted.version && daemon.ports == wanted.ports;
    match site.living(Some(port)) {
        Some(record) if is_wanted(&record) => {
            if record.daemon.files != wanted.files {
                record.signal(Signal::SIGHUP);
                site.note(&DaemonRecord { daemon: wanted, ..record })?;
            }
        }
        other => {
            if let Some(record) = other {
                record.end()?;
                if record.daemon.ports.client != port {
                    site.clear(record.daemon.ports.client);
                }
            }
            if let Err(failed) = launch(site, &wanted) {
                thread::sleep(OTHERS_PAUSE);
                site.living(Some(port)).filter(is_wanted).ok_or(failed)?;
            }
        }
    }
    site.ask(port).map(Into::into).map_err(|error| AgentError::new("daemon", error))
}

/// Starts and records a daemon. One that cannot be queried or recorded is stopped, because it could not be managed
/// later.
fn launch(site: &Site, wanted: &NetDaemon) -> Result<(), AgentError> {
    let (port, client_port) = (wanted.ports.gossip.to_string(), wanted.ports.client.to_string());
    let said = outliving(site)?
        .args(["daemon", "-u", "--detach", "-p", &port, "-l", &client_port])
        .output()
        .map_err(|error| AgentError::new("daemon", error))?;
    if !said.status.success() {
        return Err(AgentError::new("daemon", String::from_utf8_lossy(&said.stderr)));
    }
    let asked = site.ask(wanted.ports.client).map(|status| status.pid);
    let written = site.own_files(format!("{client_port}.pid")).find_map(|path| fs::read_to_string(path).ok());
    let written = written.unwrap_or_default();
    let known = asked.as_ref().ok().copied().or_else(|| written.trim().parse().ok().filter(|pid| site.is_ours(*pid)));
    let record = known.and_then(|pid| DaemonRecord::of(pid, wanted.clone()));
    let noted = match (&record, asked) {
        (_, Err(error)) => Err(AgentError::new("daemon", error)),
        (None, Ok(_)) => Err(AgentError::new("daemon", "the daemon exited immediately")),
        (Some(record), Ok(_)) => site.note(record),
    };
    if let (Err(_), Some(record)) = (&noted, &record) {
        record.signal(Signal::SIGTERM);
    }
    noted
}

/// A command that runs the executable so that it survives logout.
fn outliving(site: &Site) -> Result<Command, AgentError> {
    match Outliving::of_login() {
        Outliving::ByItself => Ok(site.command(site.folder.program())),
        Outliving::UnderManager => {
            let mut command = site.command("systemd-run");
            if std::env::var_os("XDG_RUNTIME_DIR").is_none_or(|folder| folder.is_empty()) {
                command.env("XDG_RUNTIME_DIR", format!("/run/user/{}", own_uid()));
            }
            command.args(["--user", "--scope", "--quiet", "--collect", "--"]).arg(site.folder.program());
            Ok(command)
        }
        Outliving::Never => {
            Err(AgentError::new("linger", "logind would kill the daemon at logout (KillUserProcesses)"))
        }
    }
}
