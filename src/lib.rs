//! peermon: every host of a lab knows how busy all the others are, with no server.
//!
//! The public face of this library is [`client`] and the rows that it returns ([`model::HostView`]).
//! Everything else is open for the simulator, the benches and the tests, and may change at any time.
//! docs/internals/architecture.md is the map.
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

// A direct dependency only to enable its `zeroize` feature.
use aes as _;

#[doc(hidden)]
pub mod authentic;
#[doc(hidden)]
pub mod cli;
pub mod client;
#[doc(hidden)]
pub mod cmd;
#[doc(hidden)]
pub mod codec;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod daemon;
mod deploy;
#[doc(hidden)]
pub mod dns;
#[doc(hidden)]
pub mod doctor;
#[doc(hidden)]
pub mod facts;
#[doc(hidden)]
pub mod gossip;
#[doc(hidden)]
pub mod history;
mod job;
#[doc(hidden)]
pub mod member;
pub mod model;
#[doc(hidden)]
pub mod os;
#[doc(hidden)]
pub mod parse;
#[doc(hidden)]
pub mod placement;
#[doc(hidden)]
pub mod render;
#[doc(hidden)]
pub mod reservation;
#[doc(hidden)]
pub mod sense;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod sim;
mod ssh;
mod tui;
mod web;
#[doc(hidden)]
pub mod wire;
