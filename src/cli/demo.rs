//! Recognises the daemons of `peermon demo`, so that errors can refer to the demo.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::client::{Daemon, Place};
use crate::os::process::privileges;

/// The start of the name of a demo's temporary directory.
pub(crate) const DIRECTORY_PREFIX: &str = "peermon-demo-";

/// An empty file in that directory, which marks its hosts as simulated.
pub(crate) const MARKER: &str = "simulated-hosts";

/// The error of commands that log in to another host.
pub(crate) const NO_SSH: &str = "this needs ssh, which the demo's simulated hosts do not run";

/// Whether `daemon` belongs to a demo.
pub(crate) fn is_demo(daemon: &Daemon) -> bool {
    matches!(daemon, Daemon::At(Place::Socket(socket)) if is_marked(socket))
}

/// The socket of a demo that this user is running.
pub(crate) fn running() -> Option<PathBuf> {
    fs::read_dir(env::temp_dir())
        .ok()?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX))
        .filter(|entry| entry.metadata().is_ok_and(|metadata| metadata.uid() == privileges::own_uid()))
        .map(|entry| entry.path().join("peermon/1.sock"))
        .find(|socket| socket.exists() && is_marked(socket))
}

fn is_marked(socket: &Path) -> bool {
    socket.ancestors().nth(2).is_some_and(|directory| directory.join(MARKER).exists())
}
