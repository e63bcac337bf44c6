//! Code that all commands share: common options, settings, output and exit codes.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "I/O layer: uses clocks, threads and the environment"
)]

pub mod args;
pub mod console;
pub(crate) mod criteria;
pub(crate) mod demo;
pub(crate) mod down_hosts;
pub mod exit;
pub(crate) mod host_query;
pub(crate) mod reminder;
pub mod render;
pub(crate) mod search;
pub(crate) mod settings;
pub(crate) mod time;
pub(crate) mod trends;
pub(crate) mod usage;
pub(crate) mod watch;
