//! The side of a job that runs on the target host.

pub mod holder;
pub mod host_watch;
pub mod processes;
pub mod supervisor;
pub mod takeover;
