//! The HTTP server of `peermon serve`.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub mod http;
pub mod routes;
