//! The side of a job that runs on the target host.
//!
//! The [`supervisor`] runs the job, after [`takeover`] has started the [`holder`] of its reservation.

pub mod holder;
pub mod host_watch;
pub mod processes;
pub mod supervisor;
pub mod takeover;
mod wrong_gpu;
