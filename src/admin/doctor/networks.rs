//! Lets `peermon doctor` detect that a user's commands may reach the wrong one of several daemons on this host.
//!
//! A host can run the system daemon, a *private* daemon that the user started, and one that `peermon net up` deployed.
//! Each has its own network and client port.

use std::fs;
use std::path::PathBuf;

use super::input::DoctorInput;
use crate::cli::hidden_network;
use crate::cli::render::doctor::{CheckVerdict, Finding};
use crate::client::{Client, DaemonLocation, DaemonSelector, Port};
use crate::config::paths::{DaemonScope, RuntimeDirs};
use crate::os::process::privileges;

/// The additional finding of a user who runs a private daemon beside the system's, or beside that of `net up`.
pub(crate) fn check_networks(input: &DoctorInput) -> Option<Finding> {
    // Another private daemon of the user gets the commands that are meant for the network of `net up`.
    if let Some(fix) = hidden_network::find_fix() {
        let message = hidden_network::MESSAGE.to_owned();
        return Some(Finding { check: "networks", verdict: CheckVerdict::Warn, message, fix: Some(fix) });
    }

    // Otherwise warn if both a system and a private daemon are running, unless the user has named a daemon's address.
    let DaemonSelector::OfPort(selected_port) = input.selected_daemon else { return None };
    let system_port = find_client_port(input, DaemonScope::System)?;
    let private_port = find_client_port(input, DaemonScope::User)?;

    let message = format!(
        "the system daemon (client port {system_port}) and your private daemon (client port {private_port}) have \
         separate queues and limits; your commands use port {selected_port}"
    );
    let fix = format!(
        "to use only the system's, let your jobs end and run ./install.sh --uninstall --user, peermon net down or \
         peermon daemon --user --stop -l {private_port}, depending on how you started yours"
    );
    Some(Finding { check: "networks", verdict: CheckVerdict::Warn, message, fix: Some(fix) })
}

/// How to use the running system daemon instead, if the user's own settings select a port at which no daemon answers.
pub(crate) fn system_daemon_fix(input: &DoctorInput) -> Option<String> {
    // The advice does not apply if the missing daemon is the system's or that of `net up`, or if the selected port is
    // not the one in the settings.
    if input.daemon_scope == DaemonScope::System || input.deployment.is_some() || input.port_differs_from_settings() {
        return None;
    }
    let port = find_client_port(input, DaemonScope::System)?;
    Some(format!("to use the system daemon at port {port}, remove client.port from {}", input.files.settings.display()))
}

/// The client port of a running daemon of `scope`.
fn find_client_port(input: &DoctorInput, scope: DaemonScope) -> Option<Port> {
    let dirs = RuntimeDirs::for_user(&input.environment, privileges::current_uid());
    let dirs: Vec<PathBuf> = match scope {
        DaemonScope::System => vec![dirs.system],
        DaemonScope::User => {
            let candidates = dirs.session_daemon_dir.into_iter().chain(dirs.detached_daemon_dirs);
            candidates.filter(|dir| privileges::is_owned_by_current_user(dir)).collect()
        }
    };

    dirs.iter().flat_map(fs::read_dir).flatten().flatten().find_map(|entry| {
        let port = entry.file_name().to_str()?.strip_suffix(".sock")?.parse().ok()?;
        Client::connect(&DaemonSelector::At(DaemonLocation::Socket(entry.path())), &input.environment).ok()?;
        Some(port)
    })
}
