//! Code that all commands share: common options, settings, output and exit codes.
//!
//! A typical command parses the options in `args`, loads `settings`, and fetches and ranks the daemon's hosts with
//! `host_query`. [`render`] formats the result without I/O, and `console` prints it. Errors are an `exit::Failure`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "I/O layer: uses clocks, threads and the environment"
)]

pub(crate) mod args;
pub(crate) mod attention;
pub(crate) mod console;
pub(crate) mod criteria;
pub(crate) mod daemon_commands;
pub(crate) mod deaths;
pub(crate) mod demo;
pub(crate) mod down_hosts;
pub(crate) mod exit;
pub(crate) mod hidden_network;
pub(crate) mod host_query;
pub(crate) mod host_table;
pub(crate) mod job_list;
pub(crate) mod local_consumers;
pub(crate) mod reminder;
pub mod render;
pub(crate) mod search;
pub(crate) mod settings;
pub(crate) mod time;
pub(crate) mod trends;
pub(crate) mod usage;
pub(crate) mod watch;

/// Discards the result of an action that a command can do without. `PEERMON_LOG=debug` shows the error.
pub(crate) fn ignore_error<T>(action: &str, result: Result<T, impl std::fmt::Display>) {
    if let Err(error) = result {
        tracing::debug!("ignored: cannot {action}: {error}");
    }
}
