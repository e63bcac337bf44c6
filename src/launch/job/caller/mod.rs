//! The side of a job that runs on the caller's host.

pub mod bootstrap;
pub mod environment;
pub mod labelled;
pub mod ranks;
pub mod remote;
pub mod signals;
pub mod status;
pub mod transport;
