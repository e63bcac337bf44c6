//! Decides whether a daemon without a key gets a new one.

use std::fs;
use std::time::Duration;

use super::files::load_seeds;
use super::net::seeds::resolve_with_timeout;
use super::startup::account_to_switch_to;
use crate::config::paths::DaemonScope;
use crate::config::{AllowedFileTypes, DaemonSettings, DefaultOrExplicitPath};
use crate::os::fs::nfs;
use crate::os::net::addresses;

/// A seed whose name takes longer to resolve counts as another machine.
const SEED_LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether the default key file is missing, and this user's daemon may create it.
///
/// Setting `require_key` prevents that: false asks for an open network, and true means that the network has a key.
pub(crate) fn should_create_key(settings: &DaemonSettings) -> bool {
    let DefaultOrExplicitPath::Default(path) = &settings.key else { return false };
    // `confirm_missing` succeeds if the file exists.
    if settings.require_key.is_some() || nfs::confirm_missing(path, fs::symlink_metadata).is_ok() {
        return false;
    }

    match settings.scope {
        DaemonScope::User => true,
        // Every other worker needs the first seed's key. With its own, it would list only itself in host files.
        DaemonScope::System => {
            account_to_switch_to(settings.scope).is_ok() && (settings.is_monitor_only || is_first_host(settings))
        }
    }
}

/// Whether the seed list is empty or starts with this machine.
fn is_first_host(settings: &DaemonSettings) -> bool {
    // A pipe can be read only once, and the daemon needs it.
    let Ok((seeds, _)) = load_seeds(&settings.seeds, AllowedFileTypes::RegularOnly, settings.port) else {
        return false;
    };
    let Some(first_seed) = seeds.into_iter().flatten().next() else { return true };

    let (seed_addresses, _) = resolve_with_timeout(vec![first_seed], SEED_LOOKUP_TIMEOUT);
    seed_addresses.iter().any(|address| addresses::is_local(address.ip()))
}
