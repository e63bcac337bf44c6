//! The read-only dashboard and HTTP API of `peermon serve`, an ordinary client of the daemon.
//!
//! `server` accepts connections, `access` decides which requests are served, and `routes` answers them from the data that `source`
//! caches. This is the only module with an async runtime.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub(crate) mod access;
mod assets;
mod dashboard;
mod feeds;
mod http;
pub(crate) mod jobs;
pub mod listener;
mod privacy;
pub(crate) mod routes;
pub(crate) mod seats;
pub(crate) mod server;
pub(crate) mod source;
