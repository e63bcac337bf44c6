//! Applies `run --max-running`, which counts a user's jobs of one name.

use std::collections::BTreeMap;

use super::queue::QueuedJob;
use crate::model::job::JobId;

/// How many of the user's jobs of each name are running.
pub type RunningCounts = BTreeMap<String, u32>;

/// The `train` of `train lr=0.1`, by which scripts select the runs of a Hydra sweep.
pub(crate) fn name_before_parameters(name: &str) -> Option<&str> {
    let (first_word, rest) = name.trim().split_once(' ')?;
    rest.contains('=').then_some(first_word)
}

/// The name under which a limit counts a job. The runs of a Hydra sweep count together.
pub(crate) fn counted_name(name: &str) -> &str {
    name_before_parameters(name).unwrap_or(name.trim())
}

/// Gives each job a *place* if fewer than its limit of that name are running or got one before it. Returns the other
/// jobs, with their limits.
pub(super) fn find_held<'a>(
    running: &RunningCounts,
    waiting: impl Iterator<Item = &'a QueuedJob>,
) -> BTreeMap<JobId, u32> {
    let mut counts = BTreeMap::<&str, u32>::new();
    for (name, count) in running {
        *counts.entry(counted_name(name)).or_default() += count;
    }

    let mut held = BTreeMap::new();
    for job in waiting {
        let count = counts.entry(counted_name(&job.name)).or_default();
        match job.max_running {
            Some(limit) if *count >= limit => {
                held.insert(job.id, limit);
            }
            Some(_) | None => *count += 1,
        }
    }
    held
}
