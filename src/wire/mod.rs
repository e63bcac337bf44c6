//! Encoding and decoding of gossip datagrams and client frames. This module does no I/O.
//!
//! Both protocols use canonical CBOR (RFC 8949) without maps, tags or floats, through `codec`. The exceptions are the
//! status, checkup and history replies, which are maps written by serde. `legacy` is the format of PeerMon 1.1.

mod claim;
pub mod client;
pub mod datagram;
mod first_release;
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
#[cfg(test)]
mod samples;
mod split;
mod table;

pub use crate::model::cbor::limits;
