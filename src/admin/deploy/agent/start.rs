//! Starts, reloads or replaces this host's daemon to match the state that `peermon net up` requests over ssh.
//!
//! A running daemon is kept if its version, build, ports and shared accounts match, and is reloaded if its key or seed
//! list has changed. Any other daemon is stopped and replaced. The *record* is the file that identifies the deployed
//! daemon.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{self, Command};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::AgentError;
use super::host_dirs::{HostDirs, write_if_changed};
use super::record::{DaemonRecord, SHARE_FLAG_PREFIX, build_id_of_process, shared_accounts_of_process};
use crate::admin::deploy::VERSION;
use crate::admin::deploy::protocol::{DaemonSpec, DeployedDaemon, StatusSummary};
use crate::config::edit;
use crate::config::values::Port;
use crate::os::logind::{self, LogoutPolicy};

/// Time for a concurrent agent of the same user to record the daemon that it started.
const CONCURRENT_START_GRACE_PERIOD: Duration = Duration::from_secs(1);

pub(crate) fn start(host_dirs: &HostDirs, spec: DaemonSpec) -> Result<StatusSummary, AgentError> {
    write_if_changed(&host_dirs.data_dir.seed_file(), &spec.machines)?;
    write_if_changed(&host_dirs.data_dir.key_file(), &spec.key)?;
    fs::set_permissions(host_dirs.data_dir.key_file(), Permissions::from_mode(0o600))
        .map_err(|error| AgentError::new("write", error))?;

    for link in host_dirs.data_dir.command_links() {
        match symlink("peermon", &link) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(AgentError::new("write", format_args!("{}: {error}", link.display())));
            }
            Ok(()) | Err(_) => {}
        }
    }

    let port = spec.ports.client;
    let share = spec.share;
    let build = build_id_of_process(process::id());
    let desired_daemon =
        DeployedDaemon { version: VERSION.to_owned(), ports: spec.ports, files: spec.files, saying: None, build };
    let matches_desired = |DaemonRecord { daemon, process, .. }: &DaemonRecord| {
        daemon.version == desired_daemon.version
            && daemon.ports == desired_daemon.ports
            && build_id_of_process(process.pid) == desired_daemon.build
            && shared_accounts_of_process(process.pid) == share
    };

    match host_dirs.running_daemon(Some(port)) {
        Some(record) if matches_desired(&record) => {
            if record.daemon.files != desired_daemon.files {
                record.signal(Signal::SIGHUP);
                host_dirs.save_daemon_record(&DaemonRecord { daemon: desired_daemon, ..record })?;
            }
        }
        outdated => {
            if let Some(record) = outdated {
                record.stop()?;
                if record.daemon.ports.client != port {
                    host_dirs.move_state_files(record.daemon.ports.client, port)?;
                    host_dirs.remove_runtime_files(record.daemon.ports.client);
                }
            }
            // If the launch fails, a concurrent `peermon net up` may have started the same daemon first. Accept that
            // daemon if it matches.
            if let Err(launch_error) = launch_daemon(host_dirs, &desired_daemon, &share) {
                thread::sleep(CONCURRENT_START_GRACE_PERIOD);
                host_dirs.running_daemon(Some(port)).filter(matches_desired).ok_or(launch_error)?;
            }
        }
    }

    host_dirs.summarise_status(port).map_err(|error| AgentError::new("daemon", error))
}

/// Sets `host.share_users`. A reload applies it, so the history and the drains are kept.
pub(crate) fn show_users(host_dirs: &HostDirs, port: Port, is_enabled: bool) -> Result<StatusSummary, AgentError> {
    let path = host_dirs.data_dir.settings_file();
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        result => result.map_err(|error| AgentError::new("write", format_args!("{}: {error}", path.display())))?,
    };

    let name = "host.share_users".parse().expect("this setting exists");
    let text = edit::set(&path, &text, &name, &[is_enabled.to_string()]);
    write_if_changed(&path, &text.map_err(|error| AgentError::new("write", error))?)?;

    // Reload even if the file needed no change, because another host with the same home may have just changed it.
    if let Some(record) = host_dirs.running_daemon(Some(port)) {
        record.signal(Signal::SIGHUP);
    }
    host_dirs.summarise_status(port).map_err(|error| AgentError::new("daemon", error))
}

/// Starts and records a daemon. One that cannot be queried or recorded is stopped, because it could not be managed
/// later.
fn launch_daemon(host_dirs: &HostDirs, desired_daemon: &DeployedDaemon, share: &[String]) -> Result<(), AgentError> {
    let port = desired_daemon.ports.gossip.to_string();
    let client_port = desired_daemon.ports.client.to_string();
    let output = command_surviving_logout(host_dirs)?
        .args(["daemon", "-u", "--detach", "-p", &port, "-l", &client_port])
        .args(share.iter().map(|entry| format!("{SHARE_FLAG_PREFIX}{entry}")))
        .output()
        .map_err(|error| AgentError::new("daemon", error))?;
    if !output.status.success() {
        return Err(AgentError::new("daemon", String::from_utf8_lossy(&output.stderr)));
    }

    let reported_pid = host_dirs.query_status(desired_daemon.ports.client).map(|status| status.pid);
    let pid_file_text =
        host_dirs.find_owned_runtime_files(format!("{client_port}.pid")).find_map(|path| fs::read_to_string(path).ok());
    let pid_file_text = pid_file_text.unwrap_or_default();
    // If the daemon does not answer, take its pid from the pid file, so that it can be stopped below.
    let known_pid = reported_pid
        .as_ref()
        .ok()
        .copied()
        .or_else(|| pid_file_text.trim().parse().ok().filter(|pid| host_dirs.runs_deployed_executable(*pid)));
    let record = known_pid.and_then(|pid| DaemonRecord::from_pid(pid, desired_daemon.clone()));

    let save_result = match (&record, reported_pid) {
        (_, Err(error)) => Err(AgentError::new("daemon", error)),
        (None, Ok(_)) => Err(AgentError::new("daemon", "the daemon exited immediately")),
        (Some(record), Ok(_)) => host_dirs.save_daemon_record(record),
    };
    if let (Err(_), Some(record)) = (&save_result, &record) {
        record.signal(Signal::SIGTERM);
    }
    save_result
}

/// A command that runs the executable so that it survives logout.
fn command_surviving_logout(host_dirs: &HostDirs) -> Result<Command, AgentError> {
    match LogoutPolicy::detect() {
        LogoutPolicy::Survives => Ok(host_dirs.command(host_dirs.data_dir.executable())),
        LogoutPolicy::SurvivesInUserScope => {
            let mut command = host_dirs.command("systemd-run");
            logind::add_user_scope_args(&mut command, &host_dirs.data_dir.executable());
            Ok(command)
        }
        LogoutPolicy::Killed => {
            Err(AgentError::new("linger", "logind would kill the daemon at logout (KillUserProcesses)"))
        }
    }
}
