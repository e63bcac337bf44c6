//! Builds the shell commands that hints suggest for starting, restarting and connecting this host's daemons.
//! A private daemon runs under a user's account, and a collector is a daemon that accepts no work.

use std::ffi::OsStr;
use std::path::Path;

use procfs::process::Process;

use crate::config::paths::DaemonScope;
use crate::config::values::Port;
use crate::config::{DaemonConfigSources, Environment, FileSettings, system_install, user_install};
use crate::os::net::{listeners, udp};
use crate::os::services::ServiceManager;
use crate::os::shell;

/// What to do about a daemon that waits for an address on a machine without a network.
pub(crate) const LOOPBACK_ADVICE: &str =
    "to connect daemons on a machine without a network, restart it with --advertise 127.0.0.1";

/// Starts a private daemon without a service.
pub(crate) const START_PRIVATE: &str = "peermon daemon --user --detach";

/// The first gossip port that is suggested for a second daemon.
const SECOND_GOSSIP_PORT: u16 = 1300;

/// Whether the user has a systemd unit for the daemon, as `install.sh --user` creates.
pub(crate) fn has_user_unit() -> bool {
    let Environment { config_folder, data_folder, .. } = Environment::of_process();
    [config_folder, data_folder].into_iter().flatten().any(|dir| dir.join("systemd/user/peermon.service").exists())
}

/// The command for `action`, if the daemon is installed as a service.
pub(crate) fn service(scope: DaemonScope, action: &str) -> Option<String> {
    let manager = ServiceManager::for_service("peermon")?;
    match scope {
        DaemonScope::System => Some(format!("{}{}", shell::sudo_prefix(), manager.command(action, "peermon"))),
        DaemonScope::User if manager == ServiceManager::Systemd && has_user_unit() => {
            let can_start = user_install::has_run_on_this_host(&Environment::of_process());
            can_start.then(|| format!("systemctl --user {action} peermon"))
        }
        DaemonScope::User => None,
    }
}

/// Starts the daemon.
pub(crate) fn start(scope: DaemonScope) -> String {
    service(scope, "start").unwrap_or_else(|| match scope {
        DaemonScope::System => shell::sudo_peermon("daemon --detach"),
        DaemonScope::User => START_PRIVATE.to_owned(),
    })
}

/// Starts a daemon that accepts work beside the collector on `collector_port`. Returns `None` if the settings would
/// make it a collector too.
pub(crate) fn start_worker(collector_port: u16) -> Option<String> {
    let environment = Environment::of_process();
    let scope = system_install::default_scope(&environment);
    let settings = DaemonConfigSources { flags: FileSettings::default(), scope, environment }.read().ok()?;
    if settings.is_monitor_only {
        return None;
    }

    let port = free_gossip_port(SECOND_GOSSIP_PORT);
    let arguments = format!("daemon -p {port} -l {} -f seeds --detach", free_client_port());
    let start = match scope {
        DaemonScope::System => shell::peermon_as_root(&arguments),
        DaemonScope::User => format!("peermon {arguments}"),
    };
    // The new daemon joins through the collector, whose address goes into the seed file that `-f` names.
    Some(format!("echo 127.0.0.1:{collector_port} >>seeds && {start}"))
}

/// The lowest port from `first` on that is unused, as is the one after it, because gossip uses both.
pub(crate) fn free_gossip_port(first: u16) -> u16 {
    let used_ports: Vec<u16> = udp::list_sockets().iter().map(|socket| socket.port).collect();
    (first..u16::MAX).find(|port| !used_ports.contains(port) && !used_ports.contains(&(port + 1))).unwrap_or(first)
}

/// An unused client port for a second daemon.
pub(crate) fn free_client_port() -> u16 {
    let used_ports = listeners::listening_ports();
    let first = Port::CLIENT.get() + 1;
    (first..u16::MAX).find(|port| !used_ports.contains(port)).unwrap_or(first)
}

/// Restarts the user's private daemon with the options of its process, which may name its key.
pub(crate) fn restart_private(pid: i32, client_port: Port) -> Option<String> {
    let process = Process::new(pid).ok()?;
    let arguments = process.cmdline().ok()?;
    let words: Vec<String> = arguments.iter().map(|word| shell::quote(word)).collect();
    let mut start = format!("{} --detach", words.join(" "));

    // The command line may have relative paths, and a detached daemon has left its directory.
    if let Some(directory) = process.environ().ok()?.get(OsStr::new("PWD")).map(Path::new)
        && directory.is_dir()
    {
        start = format!("(cd {} && {start})", shell::quote_path(directory));
    }
    Some(format!("peermon daemon --user --stop -l {client_port} && {start}"))
}

/// The steps that replace the key of `joiner` with that of `inviter`, whose daemon is at `address`. `client_port` is
/// needed for daemons that were started with `-l`.
pub(crate) fn share_key(
    scope: DaemonScope,
    client_port: Option<Port>,
    inviter: &str,
    address: &str,
    joiner: &str,
) -> String {
    let arguments = format!("--replace {}", shell::quote(address));
    let (invite, join) = match scope {
        DaemonScope::System => (shell::sudo_peermon("invite"), shell::sudo_peermon("join")),
        DaemonScope::User => ("peermon invite".to_owned(), "peermon join --user".to_owned()),
    };
    let port_option = client_port.map(|port| format!(" -p {port}")).unwrap_or_default();
    format!("run on {inviter}: {invite}{port_option}; then on {joiner}: {join} {arguments}")
}
