//! Advises a private copy of a key file that another service may read. Changing the file's owner or mode would stop
//! that service at its next start.

use std::path::{self, Path};

use super::Environment;
use super::paths::SYSTEM_CONFIG_DIR;
use crate::os::fs::key_access::{KeyKind, TrustedOwners};
use crate::os::shell;

/// The advice for a TSIG key outside peermon's configuration directories, which may be the name server's own file.
pub(crate) fn dns_key_advice(path: &Path, trusted: TrustedOwners, environment: &Environment) -> Option<String> {
    let path = path::absolute(path).ok()?;
    if environment.is_in_own_folder(&path) || path.starts_with(environment.system_config_folder()) {
        return None;
    }

    let timer = TrustedOwners::dns_timer().filter(|timer| timer.uid == trusted.uid);
    Some(advise_copy(&path, timer.unwrap_or(trusted), "dns", environment))
}

/// The advice for a private daemon that is given the system daemon's key.
pub(crate) fn cluster_key_advice(path: &Path, trusted: TrustedOwners) -> Option<String> {
    if trusted.kind != KeyKind::Private || path.parent() != Some(Path::new(SYSTEM_CONFIG_DIR)) {
        return None;
    }
    Some(advise_copy(path, trusted, "gossip", &Environment::of_process()))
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
