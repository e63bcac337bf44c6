//! Finds all daemons of a machine that runs several.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Client, DaemonLocation, DaemonSelector};
use crate::config::Environment;
use crate::config::paths::RuntimeDirs;
use crate::os::process::privileges;

/// Connects to each trusted daemon that has a socket in the usual directories.
///
/// On a job's host, `caller_socket` is the socket path that the submitting host used. Its directory is searched too,
/// because the hosts of one network usually use the same path.
pub(crate) fn connect_all(caller_socket: Option<&str>, environment: &Environment) -> impl Iterator<Item = Client> {
    candidate_sockets(caller_socket, environment)
        .flat_map(|path| Client::connect(&DaemonSelector::At(DaemonLocation::Socket(path)), environment))
        .filter(Client::is_trusted)
}

fn candidate_sockets(caller_socket: Option<&str>, environment: &Environment) -> impl Iterator<Item = PathBuf> {
    let uid = privileges::current_uid();
    let RuntimeDirs { session_daemon_dir: session, detached_daemon_dirs: detached, system } =
        RuntimeDirs::for_user(environment, uid);
    // Without pam_systemd, an ssh session has no XDG_RUNTIME_DIR.
    let session = session.unwrap_or_else(|| format!("/run/user/{uid}/peermon").into());
    let caller_dir = caller_socket.and_then(|socket| Path::new(socket).parent()).map(Path::to_owned);
    let directories = caller_dir.into_iter().chain([session, system]).chain(detached);

    directories.flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path()).filter(|path| {
        let port = path.file_name().and_then(OsStr::to_str).and_then(|name| name.strip_suffix(".sock"));
        port.is_some_and(|port| port.parse::<u16>().is_ok())
    })
}
