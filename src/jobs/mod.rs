//! Runs a command on another host and keeps its GPUs reserved. docs/internals/reservations.md describes the design.
//!
//! The [`caller`] and the [`execution`] side share only the [`frames`] of the job channel, the [`ticket`] that describes a grant,
//! and the `rendezvous` variables. [`workers`] keeps a pool of jobs running, and [`sweep`] avoids hosts that fail jobs.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

mod bounded_log;
pub mod caller;
pub mod control;
pub mod detached;
pub mod execution;
pub mod find_daemon;
pub mod frames;
pub mod kerberos;
pub mod lookup;
mod paths;
mod program_files;
pub mod records;
mod rendezvous;
pub mod report;
pub mod sweep;
pub mod ticket;
pub mod workers;

pub(crate) use crate::cli::ignore_error;
