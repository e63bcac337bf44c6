//! Detects a user's daemon that hides their `peermon net up` network.
//!
//! Commands fall back to that network only if no daemon has the default client port and the settings name no port. A
//! daemon that the user started or installed earlier therefore keeps getting all requests.

use super::daemon_commands;
use crate::client::{Client, DaemonEndpoint, DaemonSelector, Port};
use crate::config::client::read_settings_files;
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::{Environment, deployment};
use crate::os::process::privileges;
use crate::os::shell;

pub(crate) const MESSAGE: &str =
    "commands on this host use your other private daemon, not the network from 'peermon net up'";

/// The instructions for retiring the daemon that hides the network, or `None` if there is no such daemon.
pub(crate) fn find_fix() -> Option<String> {
    let environment = Environment::of_process();
    let deployed_port = deployment::client_port(&environment)?;
    let (settings, _) = read_settings_files(&environment).ok()?;

    // In these cases, commands would not fall back to the network anyway.
    let is_daemon_named = environment.daemon_env_var_name().is_some() || settings.client.socket.is_some();
    if is_daemon_named || environment.system_config_folder().exists() {
        return None;
    }

    let port = settings.client.port.unwrap_or(Port::CLIENT);
    if port == deployed_port || !is_own_daemon(port, &environment) || !is_own_daemon(deployed_port, &environment) {
        return None;
    }

    let mut steps = vec![format!("peermon daemon --user --stop -l {port}")];
    // The installer writes this setting, which prevents the fallback.
    if settings.client.port.is_some() {
        let file = DaemonPaths::for_scope(DaemonScope::User, &environment)?.settings;
        let file = file.canonicalize().unwrap_or(file);
        steps.push(format!("sed -i '/^port *= *{port}$/d' {}", shell::quote_path(&file)));
    }
    steps.extend(daemon_commands::service(DaemonScope::User, "disable"));
    Some(format!("let your waiting jobs start or cancel them, then run: {}", steps.join(" && ")))
}

fn is_own_daemon(port: Port, environment: &Environment) -> bool {
    let Ok(client) = Client::connect(&DaemonSelector::OfPort(port), environment) else { return false };
    matches!(client.daemon(), DaemonEndpoint::Unix(socket) if privileges::is_owned_by_current_user(socket))
}
