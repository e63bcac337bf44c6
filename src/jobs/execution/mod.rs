//! The side of a job that runs on the target host.
//!
//! The [`supervisor`] prepares the job in `setup`, runs it, and talks over `channel` to the *caller*, which submitted
//! it. During the setup, [`takeover`] starts the [`holder`], a separate process that renews the job's reservation at
//! the daemon until the last process has ended. A `smarterSSH --gpu` login has a holder but no supervisor.
//!
//! See `docs/internals/reservations.md`.

mod channel;
pub(super) mod containers;
mod descendants;
pub mod detach;
mod ending;
mod gpu_locks;
mod gpu_share;
mod gpu_watch;
mod hold;
pub mod holder;
mod host_watch;
mod job_pipe;
mod mpi_processes;
mod mpi_stop;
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
