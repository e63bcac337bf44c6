//! Finds a host for a login or a job, and a way to reach it.
//!
//! [`launcher`] chooses a host and finds an [`ssh`] route to it. [`reserve`] adds waiting and reservations.
//! Work on the [`local`] host needs no route.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

mod burst;
pub mod gpu_env;
pub mod launcher;
pub mod local;
pub(crate) mod mpi;
pub mod reserve;
pub mod ssh;

pub(crate) use crate::scheduler::dispatch::{command_line, shell_text};
