//! Runs a command on another host and keeps its GPUs reserved. docs/internals/reservations.md describes the design.
//!
//! On the caller's host, [`bootstrap`] builds the remote command line and [`remote`] controls a job through ssh. On the
//! target, [`supervisor`] runs that job, and [`takeover`] starts the [`holder`] of its reservation. [`ranks`] and
//! [`workers`] control jobs on several hosts.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub mod caller;
mod find_daemon;
pub mod frames;
mod rendezvous;
pub mod target;
pub mod workers;
