//! Turns flags, environment variables and files into validated settings.
//!
//! [`paths`] locates the files, [`file`] reads `peermon.toml` and [`edit`] changes its text. [`seeds`] and
//! [`valid_ips`] read the line-based formats of PeerMon 1.1. [`values`] has the value types that all sources share, and
//! [`client`] and [`policy_name`] the settings common to all clients.
//!
//! This module neither writes files nor prints. Non-fatal problems are returned as [`FileWarning`]s.
#![allow(clippy::disallowed_methods, reason = "I/O layer: reads the environment")]

pub mod client;
pub mod daemon;
pub mod deployment;
pub mod edit;
pub mod export;
pub mod file;
pub(crate) mod key_copy;
mod lines;
pub mod name_pattern;
mod nearest;
pub mod paths;
pub mod policy_name;
pub mod pools;
pub mod seeds;
pub mod sense;
pub mod sharing;
pub mod ssh_hosts;
pub(crate) mod system_install;
pub(crate) mod user_install;
pub mod valid_ips;
pub mod values;

pub use crate::os::fs::text_file::{AllowedFileTypes, NotRegularFile, TEXT_FILE_BYTES_MAX};
pub use daemon::{DaemonConfigSources, DaemonSettings, DefaultOrExplicitPath};
pub use file::FileSettings;
pub use lines::FileWarning;
pub use nearest::closest_match;
pub use paths::Environment;
