//! The bodies of the fuzz targets. libFuzzer (`fuzz_targets`) and the stable test runner
//! (tests/it/protocols/fuzz.rs) share them.
//!
//! A target accepts any bytes and panics if an invariant is violated. It returns whether the input was valid, because
//! a corpus of only invalid inputs tests little.

mod cbor;
mod client;
mod config;
mod filter;
mod gossip;
pub mod lab;
mod printable;
mod proc;
mod script;
mod sealed;

pub use client::{reply, request};
pub use config::config;
pub use filter::filter;
pub use gossip::{conversation, opened};
pub use proc::proc;
pub use sealed::{exchange, receiver, sealed, sender};

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name used in `fuzz_targets` and `corpus`.
    pub name: &'static str,
    /// Runs one input and returns whether it was valid.
    pub body: fn(&[u8]) -> bool,
}

/// All targets.
pub const TARGETS: [Target; 9] = [
    Target { name: "sealed", body: sealed },
    Target { name: "exchange", body: exchange },
    Target { name: "opened", body: opened },
    Target { name: "conversation", body: conversation },
    Target { name: "request", body: request },
    Target { name: "reply", body: reply },
    Target { name: "config", body: config },
    Target { name: "filter", body: filter },
    Target { name: "proc", body: proc },
];
