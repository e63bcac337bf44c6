//! Deploys a private network over ssh, for `peermon net`.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub mod agent;
pub mod error;
pub mod host_profile;
pub mod parallel;
pub mod ports;
pub mod programs;
pub mod protocol;
pub mod remote;
pub mod store;

/// Of this program: the version that is copied, and that an agent has.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
