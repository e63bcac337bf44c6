//! Keeps an `install.sh --user` in a shared home from hiding the system daemon of other hosts.
//!
//! The installer writes its private daemon's client port to the user's `peermon.toml`, which every host that shares the
//! home reads. It also records the hosts on which it ran. On any other host, clients can then ignore that port.

use std::fs;

use nix::unistd::gethostname;

use super::paths::{DaemonEndpoint, Environment, candidate_endpoints};
use super::values::Port;
use crate::os::fs::nfs;
use crate::os::process::privileges;

/// The directory with a file for each host on which the installer ran, which holds the client port. It is relative to
/// the XDG data directory.
const HOSTS_DIRECTORY: &str = "peermon/hosts";

/// Whether clients should ignore `port`. All of these must hold:
///
/// - This host has a system installation to use instead.
/// - The installer never ran on this host.
/// - No daemon here has a socket for the port.
/// - The installer chose the port on another host.
///
/// The user's systemd unit likewise skips a host that meets the first two conditions.
pub(super) fn is_port_for_other_hosts(environment: &Environment, port: Port) -> bool {
    let Some(hosts) = environment.data_folder.as_ref().map(|data| data.join(HOSTS_DIRECTORY)) else { return false };
    let has_socket = |endpoint: &DaemonEndpoint| matches!(endpoint, DaemonEndpoint::Unix(path) if path.exists());
    let has_port =
        |file: fs::DirEntry| fs::read_to_string(file.path()).is_ok_and(|text| text.trim() == port.to_string());
    environment.system_config_folder().exists()
        && !hosts.join(gethostname().unwrap_or_default()).exists()
        && !candidate_endpoints(environment, privileges::current_uid(), port).iter().any(has_socket)
        && nfs::read_dir(&hosts).into_iter().flatten().flatten().any(has_port)
}

/// Whether the installer set up a private daemon with `port` on this host.
pub(crate) fn has_port_on_this_host(environment: &Environment, port: Port) -> bool {
    let Some(data) = &environment.data_folder else { return false };
    let file = data.join(HOSTS_DIRECTORY).join(gethostname().unwrap_or_default());
    fs::read_to_string(file).is_ok_and(|text| text.trim() == port.to_string())
}
