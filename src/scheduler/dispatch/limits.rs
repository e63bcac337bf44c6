//! Applies `run --max-running`, which counts a user's jobs of exactly one name.

use std::collections::BTreeMap;

use super::queue::QueuedJob;
use crate::model::job::JobId;

/// How many of the user's jobs of each name are running.
pub type RunningCounts = BTreeMap<String, u32>;

/// Gives each job a *place* if fewer than its limit of that name are running or got one before it. Returns the other
/// jobs, with their limits.
pub(super) fn find_held<'a>(
    running: &RunningCounts,
    waiting: impl Iterator<Item = &'a QueuedJob>,
) -> BTreeMap<JobId, u32> {
    let mut counts: BTreeMap<&str, u32> = running.iter().map(|(name, count)| (name.as_str(), *count)).collect();
    let mut held = BTreeMap::new();
    for job in waiting {
        let count = counts.entry(&job.name).or_default();
        match job.max_running {
            Some(limit) if *count >= limit => {
                held.insert(job.id, limit);
            }
            Some(_) | None => *count += 1,
        }
    }
    held
}
