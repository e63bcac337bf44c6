//! Adds hosts to a network: over ssh for `peermon net`, or by [`invitation`].
//!
//! Each step of [`up`], [`status`], [`down`] and [`logs`] is one ssh session per host ([`remote`]). `bootstrap.sh` installs
//! and starts the [`agent`] there, which speaks [`protocol`]. [`store`] holds the key and the host list.
//! [`sharing`] lets another user join the network.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub mod agent;
pub mod down;
pub mod error;
pub mod executables;
pub mod fleet;
pub mod host_profile;
pub mod invitation;
pub mod logs;
pub mod parallel;
pub mod ports;
pub mod protocol;
pub mod remote;
pub mod sharing;
pub mod status;
pub mod store;
pub mod up;

/// The version of this executable, which is also the version that it deploys.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
