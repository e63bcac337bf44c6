//! Finds the client port of the user's *deployment*: the private network that `peermon net up` starts on several hosts.

use std::fs;
use std::path::PathBuf;

use super::paths::{Environment, RuntimeDirs};
use super::values::Port;
use crate::os::fs::nfs;
use crate::os::process::privileges;

/// The deployment's directory, relative to the XDG data directory.
pub const DEPLOYMENT_DIRECTORY: &str = "peermon/net";

/// The file in [`DEPLOYMENT_DIRECTORY`] that holds the hosts and ports, on the machine that ran `net up`.
pub const NETWORK_FILE: &str = "network.json";

/// The file next to a deployed daemon's socket that holds its process ID and ports.
pub const PID_AND_PORTS_FILE: &str = "net";

/// The position of the client port among the words of [`PID_AND_PORTS_FILE`].
const CLIENT_PORT_FIELD_INDEX: usize = 5;

/// The deployment's directory, which may not exist.
#[must_use]
pub fn deployment_dir(environment: &Environment) -> Option<PathBuf> {
    Some(environment.data_folder.as_ref()?.join(DEPLOYMENT_DIRECTORY))
}

/// The client port of the network that was deployed to or from this machine. Its daemons may be stopped.
#[must_use]
pub fn client_port(environment: &Environment) -> Option<Port> {
    let deployment_dir = deployment_dir(environment).filter(|deployment_dir| nfs::exists(deployment_dir))?;

    let runtime_dirs = RuntimeDirs::for_user(environment, privileges::current_uid()).detached_daemon_dirs;
    let running_daemon_port =
        runtime_dirs.iter().filter(|dir| privileges::is_owned_by_current_user(dir)).find_map(|dir| {
            fs::read_to_string(dir.join(PID_AND_PORTS_FILE))
                .ok()?
                .split_whitespace()
                .nth(CLIENT_PORT_FIELD_INDEX)?
                .parse()
                .ok()
        });

    running_daemon_port.or_else(|| {
        let mut saved_network: serde_json::Value =
            serde_json::from_slice(&nfs::read(&deployment_dir.join(NETWORK_FILE)).ok()?).ok()?;
        serde_json::from_value(saved_network.get_mut("client_port")?.take()).ok()
    })
}

/// The hint for a user whose command went to a port other than the deployment's, which is `port`.
#[must_use]
pub fn port_selection_hint(port: Port) -> String {
    format!("to use the network from 'peermon net up', run: export PEERMON_CLIENT_PORT={port}")
}
