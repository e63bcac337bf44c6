//! The diagnostic checks of `peermon doctor`.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub(crate) mod address;
pub mod check;
pub(crate) mod daemon;
pub(crate) mod files;
pub(crate) mod firewall;
pub(crate) mod hosts;
pub(crate) mod input;
pub(crate) mod libc;
pub(crate) mod metrics;
pub(crate) mod reachability;
pub(crate) mod sensors;
pub(crate) mod timeout;

/// Why nothing can be said of what only a daemon knows.
const NO_DAEMON: &str = "no daemon answers";

/// Why nothing can be said of what only a newer daemon tells.
const OLD_DAEMON: &str = "the daemon is older than this peermon and does not tell";
