//! Chooses which of a user's queued jobs may look for a host. The queue starts one process for each chosen job.
//!
//! Each process costs memory, so there are at most eight. Four go to old jobs, which keep them so that they do not lose
//! the resources that hosts are collecting for them. The other jobs take turns, so that none waits behind jobs that
//! cannot start.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::Timestamp;
use crate::model::job::JobId;

const LAUNCH_PROCESSES_MAX: usize = 8;

/// How long a job may keep a process that another job needs. It covers a slow login.
const TIME_SLICE: Duration = Duration::from_secs(15);

/// A job that has a process, or that the daemon allows to look for a host.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaunchCandidate {
    pub id: JobId,
    /// Equal for jobs that the same hosts can serve.
    pub shape: u64,
    /// `--first`
    pub is_first: bool,
    pub has_process: bool,
    /// When its latest process was started.
    pub last_launch_time: Option<Timestamp>,
}

/// Compared field by field. The lowest gets a process first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LaunchOrder {
    needs_free_process: bool,
    is_outside_oldest: bool,
    has_process: bool,
    last_launch_time: Option<Timestamp>,
    position: usize,
    id: JobId,
}

/// Returns the jobs that should have a process. `candidates` are in the order of the queue.
pub(super) fn choose(candidates: &[LaunchCandidate], now: Timestamp) -> Vec<JobId> {
    // Put the first job of each shape before the second of any: `a1, a2, b1` becomes `a1, b1, a2`. The first four in
    // this order count as the oldest. Jobs with `--first` precede all others.
    let mut counts = BTreeMap::<u64, usize>::new();
    let mut ranked_candidates: Vec<(usize, &LaunchCandidate)> = candidates
        .iter()
        .map(|job| (*counts.entry(job.shape).and_modify(|count| *count += 1).or_default(), job))
        .collect();
    ranked_candidates.sort_by_key(|(rank, job)| (!job.is_first, *rank));
    let mut sort_keys: Vec<_> = ranked_candidates
        .into_iter()
        .enumerate()
        .map(|(position, (_, job))| {
            let is_among_oldest = position < LAUNCH_PROCESSES_MAX / 2;
            let is_within_time_slice = job.last_launch_time.is_some_and(|start| now.since(start) < TIME_SLICE);
            let keeps_process = job.has_process && (is_among_oldest || is_within_time_slice);
            let takes_process = job.is_first && is_among_oldest;
            LaunchOrder {
                needs_free_process: !keeps_process && !takes_process,
                is_outside_oldest: !is_among_oldest,
                has_process: job.has_process,
                last_launch_time: job.last_launch_time,
                position,
                id: job.id,
            }
        })
        .collect();
    sort_keys.sort_unstable();
    sort_keys.into_iter().take(LAUNCH_PROCESSES_MAX).map(|key| key.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs(shapes: impl IntoIterator<Item = u64>) -> Vec<LaunchCandidate> {
        let job = |(id, shape)| LaunchCandidate {
            id: JobId::from_random(id),
            shape,
            is_first: false,
            has_process: false,
            last_launch_time: None,
        };
        (0..).zip(shapes).map(job).collect()
    }

    /// Applies the choice at this second, and returns the numbers of the chosen jobs.
    fn apply(jobs: &mut [LaunchCandidate], second: i64) -> Vec<u64> {
        let now = Timestamp::from_micros(second * 1_000_000);
        let chosen = choose(jobs, now);
        for job in jobs.iter_mut() {
            if chosen.contains(&job.id) && !job.has_process {
                job.last_launch_time = Some(now);
            }
            job.has_process = chosen.contains(&job.id);
        }
        jobs.iter().filter(|job| job.has_process).map(|job| job.id.as_u64()).collect()
    }

    #[test]
    fn blocked_jobs_do_not_starve_later_ones() {
        let mut jobs = jobs(0..14);
        assert_eq!(apply(&mut jobs, 0), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(apply(&mut jobs, 14), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(apply(&mut jobs, 15), [0, 1, 2, 3, 8, 9, 10, 11]);
        assert_eq!(apply(&mut jobs, 30), [0, 1, 2, 3, 4, 5, 12, 13]);
    }

    #[test]
    fn first_job_gets_a_process_at_once() {
        let mut jobs = jobs(0..9);
        apply(&mut jobs[1..], 0);
        jobs[0].is_first = true;
        assert_eq!(apply(&mut jobs, 1), [0, 1, 2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn launcher_assignment_is_stable_within_process_limit() {
        let mut jobs = jobs(0..8);
        assert_eq!(apply(&mut jobs, 0), apply(&mut jobs, 1000));
    }

    #[test]
    fn launchers_are_shared_among_jobs_with_different_requirements() {
        assert_eq!(apply(&mut jobs([1, 1, 1, 1, 2, 2, 2, 2, 3, 3]), 0), [0, 1, 2, 4, 5, 6, 8, 9]);
    }
}
