//! Transfers the cluster key to a new host over TCP. The cryptography is in `session::pairing`.
//!
//! `peermon invite` prints a short code and runs the `server`. `peermon join` runs the `client`, which proves that it
//! knows the code and receives a `JoinTicket`.

pub(crate) mod client;
mod connection;
pub(crate) mod server;

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// Everything that a host needs to join. It contains the key, so it does not implement `Debug`.
#[derive(Serialize, Deserialize)]
pub(crate) struct JoinTicket {
    /// The network's name.
    pub network: String,
    /// The lines of its key file.
    pub keys: Vec<String>,
    /// Seed hosts, starting with the inviter.
    pub machines: Vec<SocketAddr>,
}
