//! Everything that starts work on a host.
//!
//! [`reserve`] obtains hosts and GPUs, [`launcher`] finds an [`ssh`] route to them, and [`job`] runs a command there.
//! Work on the [`local`] host needs no route.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

mod burst;
pub mod gpu_env;
pub mod job;
pub mod launcher;
pub mod local;
pub(crate) mod mpi;
pub mod reserve;
pub mod ssh;

pub(crate) use crate::scheduler::dispatch::script_position;
