//! Origin authentication of gossip records. This module does no I/O.
//!
//! The cluster key alone would let any member impersonate another. Each host therefore generates a key pair per session
//! and never stores it. The session id is a hash of the public key.
//!
//! - [`SessionKeys`]: pairwise key agreement (X25519) and signatures (Ed25519).
//! - [`sign_metadata`] and [`verify_metadata`] sign and verify host metadata; [`sign_suspicion`] and
//!   [`verify_suspicion`] do the same for suspicions.
//! - [`HashChain`]: reports are too frequent to sign. Each discloses one link of a hash chain and carries a MAC keyed
//!   with the next, as in TESLA (RFC 4082). The last link authenticates the host's departure.
//!
//! docs/internals/cryptography.md describes the protocol and its limits.

mod chain;
mod keys;
mod signed_bytes;
mod sim_cache;

pub use chain::{DisclosedChainHash, HASH_CHAIN_LENGTH, HashChain, report_mac};
pub use keys::{SessionKeys, SharedSecret};
pub use signed_bytes::{sign_metadata, sign_suspicion, verify_metadata, verify_suspicion};
pub use sim_cache::enable_cache;
