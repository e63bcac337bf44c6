//! Values to bytes and back, for datagrams and for the client protocol. Pure. docs/protocol.md is the same
//! in words, byte by byte.
//!
//! Both protocols are canonical CBOR (RFC 8949) without maps, tags and floats, read and written by `codec`; what a daemon
//! tells of itself is an object that serde writes. `record` is what travels from host to host. `legacy` is what PeerMon 1.1's own clients read.

mod claim;
pub mod client;
pub mod datagram;
mod first_release;
#[cfg(test)]
mod hostile;
#[cfg(test)]
mod laws;
pub mod legacy;
pub mod notice;
mod record;
#[cfg(test)]
mod samples;
mod split;
mod table;

pub use crate::codec::limits;
