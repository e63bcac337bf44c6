//! The side of a job that runs on the caller's host.
//!
//! [`bootstrap`] builds the remote command line, [`transport`] starts ssh, and [`remote`] controls one job through it.
//! [`ranks`] controls one job on each of several hosts.

pub mod bootstrap;
pub mod environment;
pub mod labelled;
pub mod ranks;
pub mod remote;
pub mod signals;
pub mod status;
pub mod transport;
