//! The side of a job that runs on the host where it was submitted. Its counterpart is the *supervisor* on the job's
//! host.
//!
//! [`foreground`] runs one job or several `ranks`, on the hosts that [`host_search`] finds. A [`plan`] becomes a job
//! for each chosen host. `transport` starts its supervisor, locally or through ssh with the command line from
//! [`bootstrap`], and [`remote`] controls the job through it. `start_failure` recognises a failure before the start,
//! after which the job may be tried again.

pub mod advice;
pub mod bootstrap;
pub mod environment;
pub mod foreground;
pub mod host_search;
pub mod labelled;
pub mod liveness;
mod mpi_links;
pub mod plan;
mod ranks;
pub(super) mod reader;
pub mod remote;
mod session;
pub mod signals;
mod ssh_messages;
mod start_failure;
pub mod status;
pub mod streams;
pub mod terminal;
pub(super) mod transport;
pub(crate) mod trust;
