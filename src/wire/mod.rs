//! Encoding and decoding of gossip datagrams and client frames. This module does no I/O.
//!
//! `datagram` encodes the messages between daemons, and `client` the frames between a command and its daemon. Most
//! other modules encode parts of those. `legacy` is the format of PeerMon 1.1.
//!
//! Both protocols use canonical CBOR (RFC 8949) without maps, tags or floats, through `model::cbor`. The exceptions are
//! the status, checkup, history and job list replies, which serde writes as maps. See `docs/internals/protocol.md`.

mod claim;
pub mod client;
pub mod datagram;
mod hold;
pub mod job_list;
pub mod legacy;
#[cfg(test)]
mod malformed_tests;
pub mod notice;
#[cfg(test)]
mod proptests;
mod queue;
mod record;
mod refusal;
#[cfg(test)]
pub(crate) mod samples;
mod split;
mod table;

pub use crate::model::cbor::limits;
