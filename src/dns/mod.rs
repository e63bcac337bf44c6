//! One DNS name: its addresses are read from a server, and replaced there by one update (RFC 2136) that is signed
//! (TSIG, RFC 8945) and holds only while the addresses are still those that were read.
//!
//! [`Resolvers`] asks where a service is (SRV).
//!
//! [`Zone`] and [`Owner`] are names that may stand in an update, [`TsigKey`] what signs it. `message` builds what is asked
//! and reads what is answered, and is pure; [`DnsClient`] sends it, and believes only an answer that belongs to what was asked.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks and sockets")]

mod error;
mod exchange;
mod key;
mod key_file;
mod message;
mod name;
mod script;
mod services;

pub use error::DnsError;
pub use exchange::{DnsClient, Server};
pub use key::{TsigKey, TsigKeyError};
pub use message::{AddressSets, Change};
pub use name::{NameError, Owner, Zone};
pub use script::nsupdate;
pub use services::Resolvers;
