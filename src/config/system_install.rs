//! Detects a system installation, which decides what `daemon` and `settings` do without `--user`.

use std::fs;
use std::path::Path;

use super::paths::{DaemonScope, Environment, SYSTEM_CONFIG_DIR};
use crate::os::process::privileges;

/// Any of these paths marks a system installation. The service files count too, so that an installation that has lost
/// its configuration does not run a private daemon as root.
const INSTALLED_PATHS: [&str; 7] = [
    SYSTEM_CONFIG_DIR,
    "/etc/init.d/peermon",
    "/etc/sv/peermon",
    "/etc/systemd/system/peermon.service",
    "/lib/systemd/system/peermon.service",
    "/usr/lib/systemd/system/peermon.service",
    "/usr/local/lib/systemd/system/peermon.service",
];

/// The system daemon if it is installed or this user could start it, and otherwise the user's private one.
pub(crate) fn default_scope(environment: &Environment) -> DaemonScope {
    if environment.system_config_folder.is_some() || INSTALLED_PATHS.iter().any(|path| is_present(Path::new(path))) {
        return DaemonScope::System;
    }

    // The system daemon needs no files, only its account.
    let uid = privileges::current_uid();
    match privileges::daemon_account() {
        Some(account) if uid == 0 || uid == account.uid => DaemonScope::System,
        Some(_) | None => DaemonScope::User,
    }
}

/// A dangling link counts, because its target may be on a file system that is not mounted yet.
fn is_present(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}
