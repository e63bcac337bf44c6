//! Decides when queued jobs that no host can start are checked again, and when they fail.
//!
//! A *check* logs in to the hosts and asks whether they could start a job. Similar jobs form a group, for which one job
//! makes the check. One check runs at a time, so the number of logins does not depend on the length of the queue.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use crate::model::Timestamp;
use crate::model::job::JobId;

/// Jobs fail when every host has rejected them for this long. It outlasts a rebuild or a restart of a file server.
const REJECTION_TIMEOUT: Duration = Duration::from_mins(15);

/// The least time between a check that has failed and that of another group.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// A check that takes longer, as with a login that hangs, no longer holds up those of other groups.
const SLOW_CHECK_TIME: Duration = Duration::from_secs(60);

/// The exit code of `run` when peermon itself has failed.
const WRAPPER_EXIT_CODE: i32 = 125;

/// Why a job cannot start at present.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Obstacle {
    pub cause: String,
    /// The exit code with which the job would fail.
    pub code: i32,
    /// After a check, every host that could ever run the job, and whether it has rejected the program, directory or log.
    pub rejections: BTreeMap<String, bool>,
    /// Whether similar jobs are unaffected, as when this job's own log file is unusable. The job then moves to a group
    /// of its own, so that it does not delay them.
    pub concerns_only_this_job: bool,
}

impl Obstacle {
    pub fn new(cause: String) -> Self {
        Self { cause, code: WRAPPER_EXIT_CODE, rejections: BTreeMap::new(), concerns_only_this_job: false }
    }
}

#[derive(Debug, Default)]
pub(super) struct Delays {
    groups: BTreeMap<u64, Delay>,
    /// No check starts before this time.
    next_check_at: Option<Timestamp>,
}

#[derive(Debug)]
struct Delay {
    cause: String,
    /// The job that makes the checks.
    job: JobId,
    state: State,
    /// Obstacles since a job of the group last started.
    failure_count: u32,
    /// Since when each host has been rejecting the jobs, or `None` if it is not. A host that goes down stays listed, so
    /// the jobs do not fail while it might still run them.
    rejected_since: BTreeMap<String, Option<Timestamp>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    WaitingUntil(Timestamp),
    CheckingSince(Timestamp),
    /// The group is not delayed. Its `failure_count` is kept, because the real start may fail although a check has
    /// passed.
    Released,
}

impl Delays {
    /// Why the group is delayed, if it is.
    pub fn cause(&self, group: u64) -> Option<&str> {
        self.groups.get(&group).filter(|delay| delay.state != State::Released).map(|delay| &*delay.cause)
    }

    /// Delays the group. Returns the time until its next check, or `None` if its jobs should fail.
    ///
    /// They fail once every known host has rejected them for `REJECTION_TIMEOUT` without a break.
    pub fn record_obstacle(&mut self, group: u64, job: JobId, obstacle: Obstacle, now: Timestamp) -> Option<Duration> {
        let Obstacle { cause, rejections, .. } = obstacle;
        let delay = self.groups.entry(group).or_insert_with(|| Delay {
            cause: String::new(),
            job,
            state: State::Released,
            failure_count: 0,
            rejected_since: BTreeMap::new(),
        });
        // Several jobs may meet the same obstacle at once, which counts as one failure.
        if !matches!(delay.state, State::WaitingUntil(_)) {
            delay.failure_count += 1;
        }

        // If lab1 has rejected the jobs since 12:00 and lab2 since 12:05, they fail at 12:20. A host that did not
        // reject them this time, even one that is down, starts over.
        for host in rejections.keys() {
            delay.rejected_since.entry(host.clone()).or_default();
        }
        for (host, since) in &mut delay.rejected_since {
            *since = (rejections.get(host) == Some(&true)).then(|| since.unwrap_or(now));
        }
        let all_rejected_since: Option<Vec<Timestamp>> = delay.rejected_since.values().copied().collect();
        let deadline =
            all_rejected_since.and_then(|times| times.into_iter().max()).map(|since| since.after(REJECTION_TIMEOUT));

        let time_left = deadline.map_or(Duration::MAX, |deadline| deadline.since(now));
        let pause = Backoff::START.pause(delay.failure_count).min(time_left);
        delay.state = State::WaitingUntil(now.after(pause));
        delay.cause = cause;
        delay.job = job;
        self.next_check_at = Some(now.after(CHECK_INTERVAL_MIN));
        (!time_left.is_zero()).then_some(pause)
    }

    /// Ends the pause before the group's next check.
    pub fn check_soon(&mut self, group: u64, now: Timestamp) {
        if let Some(Delay { state: State::WaitingUntil(due_at), .. }) = self.groups.get_mut(&group) {
            *due_at = now.min(*due_at);
        }
    }

    pub fn release(&mut self, group: u64) {
        if let Some(delay) = self.groups.get_mut(&group) {
            delay.state = State::Released;
            delay.rejected_since.clear();
        }
    }

    /// Call this when a job of the group has probably started. It forgets the failures of a released group.
    pub fn record_progress(&mut self, group: u64) {
        if self.cause(group).is_none() {
            self.groups.remove(&group);
        }
    }

    /// Passes the checks of a job that leaves its group to `successor`. Without one, the group is forgotten.
    pub fn replace_job(&mut self, group: u64, job: JobId, successor: Option<JobId>) {
        let Some(successor) = successor else {
            self.groups.remove(&group);
            return;
        };
        if let Some(delay) = self.groups.get_mut(&group).filter(|delay| delay.job == job) {
            delay.job = successor;
        }
    }

    /// Each delayed group, its cause, and the time of its next check unless one is running.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &str, Option<Timestamp>)> {
        self.groups.iter().filter_map(|(group, delay)| match delay.state {
            State::WaitingUntil(at) => Some((*group, &*delay.cause, Some(at))),
            State::CheckingSince(_) => Some((*group, &*delay.cause, None)),
            State::Released => None,
        })
    }

    /// Returns the job whose check should start now. `is_running` says whether a job has a launch process.
    pub fn take_due_check(&mut self, now: Timestamp, is_running: impl Fn(JobId) -> bool) -> Option<JobId> {
        for delay in self.groups.values_mut() {
            // Repeat a check that has no process any more, because it was stopped or its job was cancelled.
            if matches!(delay.state, State::CheckingSince(_)) && !is_running(delay.job) {
                delay.state = State::WaitingUntil(now);
            }
        }
        let (_, group) = self.next_check().filter(|(due_at, _)| *due_at <= now)?;
        let delay = self.groups.get_mut(&group)?;
        delay.state = State::CheckingSince(now);
        Some(delay.job)
    }

    pub fn time_until_next_check(&self, now: Timestamp) -> Option<Duration> {
        self.next_check().map(|(due_at, _)| due_at.since(now))
    }

    /// The group that is due first, and when its check may start.
    fn next_check(&self) -> Option<(Timestamp, u64)> {
        let mut first_due = None;
        let mut earliest_start = self.next_check_at;
        for (group, delay) in &self.groups {
            match delay.state {
                State::WaitingUntil(at) => first_due = first_due.into_iter().chain([(at, *group)]).min(),
                State::CheckingSince(at) => earliest_start = earliest_start.max(Some(at.after(SLOW_CHECK_TIME))),
                State::Released => {}
            }
        }
        first_due.map(|(at, group)| (earliest_start.map_or(at, |earliest| earliest.max(at)), group))
    }
}
