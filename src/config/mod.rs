//! Flags, environment and files to checked settings.
//!
//! [`paths`] says where things lie, [`file`] reads `peermon.toml` and [`edit`] changes it, [`machines`] and [`valid_ips`] read the
//! files of lines that PeerMon 1.1 had, [`values`] are the types of single settings: what a flag, a variable
//! and a key in the file have in common is parsed there once. [`client`] and [`choose`] settle what every client
//! needs to know. Nothing here changes the environment or the disk, and nothing prints: what is odd but no
//! obstacle comes back as a [`FileWarning`].
#![allow(clippy::disallowed_methods, reason = "I/O layer: reads the environment")]

pub mod choose;
pub mod client;
pub mod daemon;
pub mod deployment;
pub mod edit;
pub mod file;
mod lines;
pub mod machines;
pub mod name_pattern;
mod nearest;
pub mod paths;
pub mod pools;
pub mod sense;
pub mod ssh_hosts;
pub mod valid_ips;
pub mod values;

pub use crate::os::text_file::{NoFile, TEXT_FILE_MAX, TextSource};
pub use daemon::{DaemonSettings, DaemonSource, FileSource};
pub use file::FileSettings;
pub use lines::FileWarning;
pub use nearest::nearest;
pub use paths::Environment;
