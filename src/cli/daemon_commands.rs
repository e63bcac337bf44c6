//! The commands that hints suggest for starting, restarting and connecting this host's daemons.

use std::ffi::OsStr;
use std::path::Path;

use procfs::process::Process;

use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::values::Port;
use crate::config::{Environment, FileSettings, system_install};
use crate::os::process::privileges;
use crate::os::services::ServiceManager;
use crate::os::shell;

/// Whether the user has a systemd unit for the daemon, as `install.sh --user` creates.
pub(crate) fn has_user_unit() -> bool {
    let Environment { config_folder, data_folder, .. } = Environment::of_process();
    [config_folder, data_folder].into_iter().flatten().any(|dir| dir.join("systemd/user/peermon.service").exists())
}

/// The command for `action`, if the daemon is installed as a service.
pub(crate) fn service(scope: DaemonScope, action: &str) -> Option<String> {
    let manager = ServiceManager::for_service("peermon")?;
    match scope {
        DaemonScope::System if privileges::current_uid() == 0 => Some(manager.command(action, "peermon")),
        DaemonScope::System => Some(format!("sudo {}", manager.command(action, "peermon"))),
        DaemonScope::User if manager == ServiceManager::Systemd && has_user_unit() => {
            Some(format!("systemctl --user {action} peermon"))
        }
        DaemonScope::User => None,
    }
}

/// Starts the daemon.
pub(crate) fn start(scope: DaemonScope) -> String {
    service(scope, "start").unwrap_or_else(|| match scope {
        DaemonScope::System => shell::sudo_peermon("daemon --detach"),
        DaemonScope::User => start_private(),
    })
}

/// Starts a private daemon without a service. It gets a key unless the user has chosen otherwise.
pub(crate) fn start_private() -> String {
    const START: &str = "peermon daemon --user --detach";
    let environment = Environment::of_process();
    let Some(paths) = DaemonPaths::for_scope(DaemonScope::User, &environment) else { return START.to_owned() };
    let has_key_setting = FileSettings::read(&paths.settings)
        .is_ok_and(|(file, _)| file.gossip.require_key.is_some() || file.gossip.key_file.is_some());
    if has_key_setting || paths.key.exists() {
        return START.to_owned();
    }

    match system_install::default_scope(&environment) {
        DaemonScope::User => "peermon daemon --detach".to_owned(),
        DaemonScope::System => format!("peermon keygen {} && {START}", shell::quote_path(&paths.key)),
    }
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

/// The steps that replace the key of `joiner` with that of `inviter`, whose daemon is at `address`.
pub(crate) fn share_key(scope: DaemonScope, inviter: &str, address: &str, joiner: &str) -> String {
    let arguments = format!("--replace {}", shell::quote(address));
    let (invite, join) = match scope {
        DaemonScope::System => (shell::sudo_peermon("invite"), shell::sudo_peermon("join")),
        DaemonScope::User => ("peermon invite".to_owned(), "peermon join --user".to_owned()),
    };
    format!("run on {inviter}: {invite}; then on {joiner}: {join} {arguments}")
}
