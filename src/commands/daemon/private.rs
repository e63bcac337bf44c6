//! Prepares the private daemon that starts without `--user` on a host with no system installation.

use std::path::Path;
use std::{fs, io};

use crate::cli::console::Console;
use crate::cli::daemon_commands;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::format_key_file;
use crate::commands::settings::SettingsFile;
use crate::commands::settings::args::SettingsFileArgs;
use crate::commands::setup::create_private_network_files;
use crate::config::paths::DaemonScope;
use crate::config::{DaemonSettings, DefaultOrExplicitPath};
use crate::os::entropy;
use crate::os::fs::{atomic_file, nfs};

/// Creates the files that `install.sh --user` would, and tells the user that the daemon is private.
pub(super) fn prepare(settings: &DaemonSettings, console: &Console) -> Result<(), Failure> {
    // Create no key if the user has set `require_key`. With false, they want a network without a key. With true, they
    // have joined a network that already has one.
    let file = SettingsFile::open(&SettingsFileArgs { user: true, file: None })?.parse_and_validate()?;
    let may_create_key = file.gossip.require_key.is_none() && matches!(settings.key, DefaultOrExplicitPath::Default(_));

    let mut notice = "there is no system installation; starting a private daemon (--user)".to_owned();
    let key_path = settings.key.path();
    // `confirm_missing` returns an error if it cannot find the file.
    if may_create_key && nfs::confirm_missing(key_path, fs::symlink_metadata).is_err() {
        create_key(key_path).map_err(|error| {
            let message = format!("cannot create the private daemon's key {} ({error})", key_path.display());
            Failure::new(Exit::Failed, message, "set HOME to a writable directory, or pass a key with --key-file")
        })?;
        create_private_network_files()?;
        notice += &format!(" with the new key {}", key_path.display());

        let steps = daemon_commands::share_key(
            DaemonScope::User,
            "one HOST",
            &format!("HOST:{}", settings.port),
            "each other one",
        );
        notice += &format!("\n    hosts meet only if they have the same key; unless they share this home, {steps}");
    }
    console.info(notice);
    Ok(())
}

fn create_key(path: &Path) -> io::Result<()> {
    atomic_file::create_parent_dirs(path)?;
    match atomic_file::create_secret_file(path, &format_key_file(&entropy::random_bytes()), None) {
        // Another host that shares the home directory has just created it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}
