//! A peer-to-peer load monitor that finds idle CPUs and GPUs in a Linux lab.
//!
//! The stable API is [`client`] and the types that it uses, such as [`model::HostView`]. Other modules are public only
//! for tests and benchmarks, and may change at any time. docs/internals/architecture.md describes them.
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
