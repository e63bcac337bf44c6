//! Runs a command on another host and keeps its resources reserved. See `docs/internals/reservations.md`.
//!
//! The [`caller`] submits a job, and the [`execution`] side runs it on the target host. They exchange [`frames`], which
//! include the [`ticket`] that describes the reservation. For `run --detach`, `detached` queues the job and `records`
//! stores its result. Later commands find jobs with `lookup`, and act on them with `control`.
//!
//! [`workers`] keeps a pool of jobs running, [`sweep`] avoids hosts that fail jobs, and [`mpi`] lets `mpirun` use a job's
//! hosts.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

mod bounded_log;
pub mod caller;
mod checksum;
pub mod control;
pub mod detached;
pub mod execution;
pub mod find_daemon;
pub mod frames;
pub mod kerberos;
mod log;
pub mod lookup;
pub mod mpi;
mod named_files;
mod own_variables;
mod paths;
mod process_settings;
pub(crate) mod program_files;
pub mod records;
mod rendezvous;
pub mod report;
pub mod sweep;
pub mod ticket;
pub mod workers;

pub(crate) use crate::cli::ignore_error;
