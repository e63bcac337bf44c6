//! Decides when and where a user's jobs are tried, and what follows a failure. See `docs/internals/dispatch.md`.
//!
//! The [`queue`] keeps the state of each waiting job, and decides which get a *launch*: a process that looks for a host
//! and starts the job there.
//!
//! Each launch follows its [`start_policy`], as foreground jobs and workers do. A host that fails jobs is recognised by
//! its [`streak`] of quick failures, and by [`evidence`] that similar jobs work elsewhere. Every pause after a failure
//! comes from [`backoff`]. [`retries`] decides whether a job that has ended is queued again.

pub mod avoidance;
pub mod backoff;
pub(crate) mod checks;
pub(crate) mod command_line;
pub mod delays;
pub mod evidence;
pub mod limits;
pub mod logins;
pub mod offer;
pub mod queue;
pub mod retries;
pub(crate) mod shell_text;
pub mod similarity;
mod slots;
pub mod start_policy;
pub mod streak;
pub(crate) mod waves;
