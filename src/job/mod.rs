//! Runs a command on another host and keeps its GPUs reserved. docs/internals/reservations.md describes the design.
//!
//! On the caller's host, [`bootstrap`] builds the remote command line and [`remote`] controls a job through ssh. On the
//! target, [`supervisor`] runs that job, and [`takeover`] starts the [`holder`] of its reservation. [`ranks`] and
//! [`workers`] control jobs on several hosts.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

pub mod bootstrap;
mod daemon;
pub mod environment;
pub mod frames;
pub mod holder;
mod host_watch;
mod labelled;
mod processes;
pub mod ranks;
pub mod remote;
mod rendezvous;
pub mod signals;
pub mod status;
pub mod supervisor;
pub mod takeover;
mod transport;
pub mod workers;
