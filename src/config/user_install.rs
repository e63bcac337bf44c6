//! What distinguishes the hosts of a private installation that share a home, and therefore one `peermon.toml`.
//!
//! `install.sh --user` writes its daemon's client port to that file. It also records the hosts on which it ran. On any
//! other host, clients can then ignore that port, which would hide the system daemon.

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;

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

/// Whether the installer has run on this host, so that the user's systemd unit can start. The host's name may since
/// have gained or lost its domain.
pub(crate) fn has_run_on_this_host(environment: &Environment) -> bool {
    let Some(data) = &environment.data_folder else { return false };
    let host_name = gethostname().unwrap_or_default().to_string_lossy().into_owned();
    let is_short_form = |short: &str, long: &str| long.split('.').next() == Some(short);

    nfs::read_dir(&data.join(HOSTS_DIRECTORY)).into_iter().flatten().flatten().any(|record| {
        let name = record.file_name().to_string_lossy().into_owned();
        name == host_name || is_short_form(&name, &host_name) || is_short_form(&host_name, &name)
    })
}

/// The file whose presence makes this host's private daemon with `port` a collector. Its name omits the host's domain,
/// which may come and go.
pub(crate) fn collector_marker(environment: &Environment, port: Port) -> Option<PathBuf> {
    let host_name = gethostname().ok()?;
    let short_name = host_name.to_str()?.split('.').next()?;
    Some(environment.user_config_dir()?.join(format!("collector.{short_name}.{port}")))
}

/// Whether the installer set up a private daemon with `port` on this host.
pub(crate) fn has_port_on_this_host(environment: &Environment, port: Port) -> bool {
    has_port_on_host(environment, port, &gethostname().unwrap_or_default())
}

/// The same for any host that shares this home.
pub(crate) fn has_port_on_host(environment: &Environment, port: Port, host_name: &OsStr) -> bool {
    let Some(data) = &environment.data_folder else { return false };
    let file = data.join(HOSTS_DIRECTORY).join(host_name);
    fs::read_to_string(file).is_ok_and(|text| text.trim() == port.to_string())
}
