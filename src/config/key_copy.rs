//! Advises on a refused key file that another service may read, usually by suggesting a private copy. Changing the
//! file's owner or mode would stop that service at its next start.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path};

use nix::unistd::{AccessFlags, access};

use super::Environment;
use super::paths::SYSTEM_CONFIG_DIR;
use crate::os::fs::key_access::{KeyKind, TrustedOwners};
use crate::os::process::privileges;
use crate::os::shell;

/// The advice for a TSIG key outside peermon's configuration directories, which may be the name server's own file.
pub(crate) fn dns_key_advice(path: &Path, trusted: TrustedOwners, environment: &Environment) -> Option<String> {
    let path = path::absolute(path).ok()?;
    if is_personal_file(&path) || is_in_config_directory(&path, environment) {
        return None;
    }

    let timer = TrustedOwners::dns_timer().filter(|timer| timer.uid == trusted.uid);
    Some(advise_copy(&path, timer.unwrap_or(trusted), "dns", environment))
}

/// The advice for a private daemon that is given the system daemon's key, and for an unreadable file outside peermon's
/// configuration directories, which may hold a TSIG key instead.
pub(crate) fn cluster_key_advice(path: &Path, trusted: TrustedOwners) -> Option<String> {
    let environment = Environment::of_process();
    if trusted.kind == KeyKind::Private && path.parent() == Some(Path::new(SYSTEM_CONFIG_DIR)) {
        return Some(advise_copy(path, trusted, "gossip", &environment));
    }
    if is_in_config_directory(path, &environment) || access(path, AccessFlags::R_OK).is_ok() {
        return None;
    }

    let repair = trusted.repair_command(path, fs::symlink_metadata(path).ok()?.uid());
    Some(format!("if this is peermon's cluster key, and not a name server's, run: {repair}"))
}

/// Whether an ordinary user owns `path` and can write to its directory. BIND's keys belong to root, or to an
/// administrator who moved them into BIND's directory with sudo.
fn is_personal_file(path: &Path) -> bool {
    let is_directory_writable = path.parent().is_some_and(|directory| access(directory, AccessFlags::W_OK).is_ok());
    privileges::current_uid() != 0 && privileges::is_owned_by_current_user(path) && is_directory_writable
}

fn is_in_config_directory(path: &Path, environment: &Environment) -> bool {
    environment.is_in_own_folder(path) || path.starts_with(environment.system_config_folder())
}

/// `section` is the key's section in the settings, and names the copy.
fn advise_copy(source: &Path, trusted: TrustedOwners, section: &str, environment: &Environment) -> String {
    let mut dir = environment.system_config_folder();
    let is_for_system = dir.exists() && (trusted.kind == KeyKind::DnsTimer || trusted.uid == 0);
    if !is_for_system && let Some(user_dir) = environment.user_config_dir() {
        dir = user_dir;
    }

    // An existing key may be in use.
    let mut copy = dir.join(format!("{section}.key"));
    let mut number = 1;
    while copy.exists() {
        number += 1;
        copy = dir.join(format!("{section}{number}.key"));
    }

    format!(
        "another service may need this file as it is, so make a private copy: {}{}; then name the copy in --key-file \
         or {section}.key_file",
        shell::mkdir_command_prefix(&copy, shell::same_user_prefix()),
        trusted.copy_command(source, &copy)
    )
}
