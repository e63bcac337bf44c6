//! The side of a job that runs on the target host.
//!
//! The [`supervisor`] runs the job after `setup` has prepared it. [`takeover`] starts the [`holder`] of its reservation.

mod channel;
pub(super) mod containers;
mod descendants;
pub mod detach;
mod ending;
mod gpu_locks;
mod hold;
pub mod holder;
mod host_watch;
mod job_pipe;
pub(super) mod log;
mod oom;
mod priority;
pub(super) mod processes;
mod setup;
mod shell_warnings;
pub mod standby;
pub mod supervisor;
pub mod takeover;
pub mod terminal;
pub mod usage;
mod wrong_gpu;
