//! Recognises the daemons of `peermon demo`, so that errors can refer to the demo.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::client::{DaemonLocation, DaemonSelector};
use crate::os::process::privileges;

/// The start of the name of a demo's temporary directory.
pub(crate) const DIRECTORY_PREFIX: &str = "peermon-demo-";

/// An empty file in that directory, which marks its hosts as simulated.
pub(crate) const MARKER_FILE: &str = "simulated-hosts";

/// The error of commands that log in to another host.
pub(crate) const NO_SSH_MESSAGE: &str = "this needs ssh, which the demo's simulated hosts do not run";

/// Whether `daemon` belongs to a demo.
pub(crate) fn is_demo(daemon: &DaemonSelector) -> bool {
    matches!(daemon, DaemonSelector::At(DaemonLocation::Socket(socket)) if has_marker_file(socket))
}

/// The socket of a demo that this user is running.
pub(crate) fn find_running_demo_socket() -> Option<PathBuf> {
    fs::read_dir(env::temp_dir())
        .ok()?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX))
        .filter(|entry| entry.metadata().is_ok_and(|metadata| metadata.uid() == privileges::current_uid()))
        .map(|entry| entry.path().join("peermon/1.sock"))
        .find(|socket| socket.exists() && has_marker_file(socket))
}

fn has_marker_file(socket: &Path) -> bool {
    socket.ancestors().nth(2).is_some_and(|directory| directory.join(MARKER_FILE).exists())
}
