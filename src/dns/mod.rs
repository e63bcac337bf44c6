//! Reads the addresses of a DNS name and replaces them in one dynamic update (RFC 2136). The update is signed with TSIG
//! (RFC 8945) and applies only if the records have not changed since they were read.
//!
//! [`Zone`] and [`OwnerName`] are validated names, and [`TsigKey`] is the signing key. [`DnsClient`] sends requests and
//! accepts only responses that match them. [`Resolvers`] looks up SRV records.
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
pub use message::{AddressChange, AddressRecordSets};
pub use name::{NameError, OwnerName, Zone};
pub use script::nsupdate_script;
pub use services::Resolvers;
