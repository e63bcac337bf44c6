//! The view of a user's jobs that `jobs`, `logs`, `cancel`, `wait` and `rerun` share.
//!
//! A [`session`] takes a snapshot of the daemon's list and the user's records, in which [`select`] finds the jobs that
//! the user names. [`survey`] asks hosts about the jobs that they no longer list, and gives each job its `state`.
//! `watch` repeats that until a job ends.

pub mod attempts;
mod batch;
pub mod deferred_cancel;
pub mod omissions;
pub mod other_users;
pub mod runner_survey;
pub mod select;
pub mod session;
mod state;
mod state_filter;
pub mod survey;
pub mod watch;

use super::records::{JobProgress, JobStore, StoredJob};
pub use state_filter::StateFilter;

/// How long a job stays in the list after its end.
const ENDED_JOB_DISPLAY_SECONDS: u64 = 7 * 24 * 3600;

/// Reports a filter that leaves nothing, which is no error.
pub const NO_JOB_IN_STATE_MESSAGE: &str = "no selected job is in that state";

pub fn is_recent(store: &JobStore, job: &StoredJob) -> bool {
    let JobProgress::Ended(_, end) = &job.progress else { return true };
    !store.has_ended_for(job.record.id, end, ENDED_JOB_DISPLAY_SECONDS)
}
