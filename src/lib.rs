//! A peer-to-peer load monitor that finds idle CPUs and GPUs in a Linux lab.
//!
//! The stable API is [`client`] and the types that it uses, such as [`model::HostView`]. Other modules are public only
//! for tests and benchmarks, and may change at any time. docs/internals/architecture.md describes them.
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

// A direct dependency only to enable its `zeroize` feature.
use aes as _;

#[doc(hidden)]
pub mod admin;
#[doc(hidden)]
pub mod cli;
pub mod client;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod commands;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod daemon;
mod dashboard;
#[doc(hidden)]
pub mod dns;
#[doc(hidden)]
pub mod facts;
#[doc(hidden)]
pub mod history;
mod jobs;
mod launch;
pub mod model;
#[doc(hidden)]
pub mod os;
#[doc(hidden)]
pub mod scheduler;
#[doc(hidden)]
pub mod sensors;
#[doc(hidden)]
pub mod sim;
#[doc(hidden)]
pub mod wire;

#[cfg(test)]
#[path = "../tests/support/for_unit_tests.rs"]
mod support;
