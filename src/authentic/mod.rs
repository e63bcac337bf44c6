//! Whose word something is. Pure.
//!
//! Whoever holds the network's key can seal, and so can say anything in anybody's name. So a host draws a key of its own for each
//! session, of which nothing is stored: its session is a hash of the public key, and what it says is shown to be its own by that.
//!
//! - [`SessionKeys`]: what is sealed for one other host (X25519), and what is signed (Ed25519).
//! - [`sign_card`], [`is_its_owners`]: cards are signed. So are suspicions: [`sign_suspicion`], [`is_its_accusers`].
//! - [`HashChain`]: reports are too many for signatures. Each shows the next link of a chain of hashes, of which the card names the
//!   beginning, and a code under the link that comes after it (as in TESLA, RFC 4082). The last link says goodbye.
//!
//! docs/internals/cryptography.md has the protocol, what it protects against, and what it does not.

mod chain;
mod keys;
mod once;
mod words;

pub use chain::{CHAIN_LINKS, HashChain, ShownLink, report_code};
pub use keys::{SessionKeys, SharedSecret};
pub use once::compute_once;
pub use words::{is_its_accusers, is_its_owners, sign_card, sign_suspicion};
