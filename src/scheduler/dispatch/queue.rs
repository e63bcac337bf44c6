//! Decides which of a user's queued jobs look for a host, which wait, and which fail. The *runner*, the process that
//! manages the queue, reports events and performs the returned actions.
//!
//! Every job in the queue has one [`WaitState`]. When the daemon gives an admitted job its *turn*, the job can get a
//! *launch*: a process that looks for a host and starts the job there.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{fmt, mem};

use super::delays::{Delays, Obstacle};
use super::limits::{self, RunningCounts, counted_name};
use super::slots::{self, LaunchCandidate};
use crate::model::Timestamp;
use crate::model::job::{HELD_SHAPE, JobId};
use crate::model::parse::duration::format_limit;

/// A job is delayed when its launch has crashed this often.
const LAUNCH_CRASHES_MAX: u8 = 3;

/// The daemon gives turns to only a few jobs of each shape. Delayed jobs are registered under this one, so that they
/// take no turns from jobs that can start.
const DELAYED_SHAPE: u64 = u64::MAX;

/// The state of a job in the queue. If several apply, the job is in the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitState {
    /// The job looks for a host whenever it has its turn.
    Admitted,
    /// No host can start its group of similar jobs. One job of the group makes periodic *checks*, which ask the hosts
    /// without starting anything.
    Delayed,
    /// Its limit keeps the job from starting. With a limit of 0, the job is *paused*.
    Held { limit: u32 },
    /// The job is set aside until its user acts or its refused logins are repeated.
    Stalled,
}

#[derive(Clone, Debug)]
pub struct QueuedJob {
    pub id: JobId,
    /// Equal for jobs that the same hosts can serve. Such jobs wait behind each other.
    pub shape: u64,
    /// Equal for jobs that also have the same program, directories and login settings, and so would fail alike. They
    /// are delayed together.
    pub group: u64,
    pub submitted_at: Timestamp,
    /// Grows with each submission. `submitted_at` is too inexact to order the jobs of one loop.
    pub sequence: u64,
    /// `--first`
    pub is_first: bool,
    pub name: String,
    /// `--max-running`, or the limit that has replaced it.
    pub max_running: Option<u32>,
    /// `--wait`
    pub wait_limit: Option<Duration>,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// The job is new, or is no longer stalled.
    Submitted(QueuedJob),
    Stalled(JobId),
    /// The job has left the queue, usually because it has started or been cancelled.
    Removed(JobId),
    /// A launch or check that was not stopped has ended without starting the job.
    LaunchEnded(JobId, LaunchResult),
    /// The user has replaced or lifted the job's limit. A new limit takes effect with the next [`Event::Counted`].
    LimitChanged(JobId, Option<u32>),
    /// The running jobs have been counted. Only this event admits a job with a limit.
    Counted {
        /// It must include all jobs that have been reported as removed and still run.
        running: RunningCounts,
        /// The jobs whose launch was stopped and has not ended, so that it may still start them.
        stopping: BTreeSet<JobId>,
    },
    /// The daemon lets these jobs ask for hosts.
    Turns(BTreeSet<JobId>),
    /// Logins that were refused may work now.
    CredentialsChanged,
    TimePassed,
}

#[derive(Clone, Debug)]
pub enum LaunchResult {
    /// The check has passed.
    Ready,
    Blocked(Obstacle),
    Crashed(Obstacle),
    /// The job's saved command is unusable for good.
    Damaged(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    pub job: JobId,
    pub decision: Decision,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Look for a host, and start the job there.
    Launch,
    /// Find out whether the job could start now.
    Check,
    /// Stop the launch or check, unless the job has started.
    Stop(StopReason),
    /// Report that the job's group is delayed until its next check.
    Delay { cause: String, pause: Duration },
    /// Report that the delay is over.
    Release,
    /// Record the job's end. The dispatcher has forgotten it.
    Fail(FailReason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    LeftQueue,
    SlotNeeded,
    GroupDelayed,
    Held,
    CredentialsChanged,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailReason {
    TimedOut {
        limit: Duration,
        cause: Option<String>,
    },
    /// Every host keeps rejecting its program, directory or log.
    Rejected {
        code: i32,
        cause: String,
    },
    Damaged(String),
}

/// Jobs that no host can start at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedGroup {
    pub cause: String,
    /// `None` during the check.
    pub next_check_at: Option<Timestamp>,
    pub jobs: Vec<JobId>,
}

#[derive(Debug, Default)]
pub struct Dispatcher {
    states: BTreeMap<JobId, WaitState>,
    /// The jobs that are not stalled.
    jobs: BTreeMap<JobId, WaitingJob>,
    groups: BTreeMap<u64, BTreeSet<JobId>>,
    /// When each job's `--wait` ends.
    deadlines: BTreeSet<(Timestamp, JobId)>,
    /// The jobs that have a launch or a check.
    launches: BTreeSet<JobId>,
    delays: Delays,
    actions: Vec<Action>,
}

#[derive(Debug)]
struct WaitingJob {
    queued: QueuedJob,
    last_launch_time: Option<Timestamp>,
    crash_count: u8,
}

impl Dispatcher {
    pub fn handle_event(&mut self, now: Timestamp, event: Event) -> Vec<Action> {
        match event {
            Event::Submitted(job) => self.add(now, job),
            Event::Stalled(id) => {
                self.remove(id);
                self.states.insert(id, WaitState::Stalled);
            }
            Event::Removed(id) => self.remove(id),
            Event::LaunchEnded(id, result) => self.handle_launch_end(now, id, result),
            Event::LimitChanged(id, limit) => self.change_limit(id, limit),
            Event::Counted { running, stopping } => self.apply_limits(&running, stopping),
            Event::Turns(ids) => {
                self.assign_launches(now, &ids);
                self.start_due_check(now);
            }
            Event::CredentialsChanged => {
                // Restart all launches, because a launch never returns to a host that has refused its login.
                for id in self.launches.clone() {
                    self.stop(id, StopReason::CredentialsChanged);
                }
            }
            Event::TimePassed => self.expire_jobs(now),
        }
        mem::take(&mut self.actions)
    }

    /// The jobs in the queue, by id.
    #[must_use]
    pub fn states(&self) -> &BTreeMap<JobId, WaitState> {
        &self.states
    }

    /// The shape under which the daemon should know the job.
    #[must_use]
    pub fn shape(&self, id: JobId) -> u64 {
        match self.states.get(&id) {
            Some(WaitState::Admitted) => self.jobs[&id].queued.shape,
            Some(WaitState::Held { .. }) => HELD_SHAPE,
            Some(WaitState::Delayed | WaitState::Stalled) | None => DELAYED_SHAPE,
        }
    }

    /// Whether the running jobs need to be counted.
    #[must_use]
    pub fn has_limited_jobs(&self) -> bool {
        self.jobs.values().any(|job| job.queued.max_running.is_some())
    }

    /// Whether this count would hold every job that has a limit.
    #[must_use]
    pub fn would_hold_all(&self, running: &RunningCounts) -> bool {
        let held = self.find_held(running);
        self.jobs.values().all(|job| job.queued.max_running.is_none() || held.contains_key(&job.queued.id))
    }

    #[must_use]
    pub fn delayed_groups(&self) -> Vec<DelayedGroup> {
        let describe = |(group, cause, next_check_at): (u64, &str, _)| DelayedGroup {
            cause: cause.to_owned(),
            next_check_at,
            jobs: self.groups[&group].iter().copied().collect(),
        };
        self.delays.iter().map(describe).collect()
    }

    /// When the next [`Event::Turns`] would start a check.
    #[must_use]
    pub fn time_until_next_check(&self, now: Timestamp) -> Option<Duration> {
        self.delays.time_until_next_check(now)
    }

    /// Whether its limit keeps the job from starting.
    #[must_use]
    pub fn is_held(&self, id: JobId) -> bool {
        matches!(self.states.get(&id), Some(WaitState::Held { .. }))
    }

    fn is_admitted(&self, id: JobId) -> bool {
        self.states.get(&id) == Some(&WaitState::Admitted)
    }

    /// The state of those jobs of `group` that are not held.
    fn group_state(&self, group: u64) -> WaitState {
        if self.delays.cause(group).is_some() { WaitState::Delayed } else { WaitState::Admitted }
    }

    /// Call this when the delay of `group` has begun or ended.
    fn update_group(&mut self, group: u64) {
        let state = self.group_state(group);
        for id in self.groups.get(&group).into_iter().flatten() {
            if !self.is_held(*id) {
                self.states.insert(*id, state);
            }
        }
    }

    fn add(&mut self, now: Timestamp, job: QueuedJob) {
        let state = match job.max_running {
            Some(limit) => WaitState::Held { limit },
            None => self.group_state(job.group),
        };
        self.states.insert(job.id, state);
        self.groups.entry(job.group).or_default().insert(job.id);
        if let Some(limit) = job.wait_limit {
            self.deadlines.insert((job.submitted_at.after(limit), job.id));
        }

        // The user may have repaired what delays its group.
        self.delays.check_soon(job.group, now);
        self.jobs.insert(job.id, WaitingJob { queued: job, last_launch_time: None, crash_count: 0 });
    }

    fn remove(&mut self, id: JobId) {
        self.states.remove(&id);
        let Some(WaitingJob { queued: job, .. }) = self.jobs.remove(&id) else { return };
        if let Some(limit) = job.wait_limit {
            self.deadlines.remove(&(job.submitted_at.after(limit), id));
        }
        if self.launches.contains(&id) {
            // The job has probably started, so forget its group's earlier failures, unless the group is delayed.
            self.delays.record_progress(job.group);
            self.stop(id, StopReason::LeftQueue);
        }
        self.leave_group(id, job.group);
    }

    fn leave_group(&mut self, id: JobId, group: u64) {
        let members = self.groups.entry(group).or_default();
        members.remove(&id);
        self.delays.replace_job(group, id, members.first().copied());
        if members.is_empty() {
            self.groups.remove(&group);
        }
    }

    /// The jobs that a limit holds, with their limits. Places go to the jobs with `--first`, and then to the oldest. A
    /// job keeps its place against older ones once it has one, because it may be starting right now.
    fn find_held(&self, running: &RunningCounts) -> BTreeMap<JobId, u32> {
        let mut jobs: Vec<&QueuedJob> = self.jobs.values().map(|job| &job.queued).collect();
        jobs.sort_by_cached_key(|job| {
            let has_place = job.max_running.is_some() && !self.is_held(job.id);
            (!job.is_first, !has_place, job.sequence)
        });
        limits::find_held(running, jobs.into_iter())
    }

    fn change_limit(&mut self, id: JobId, limit: Option<u32>) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        job.queued.max_running = limit;

        let group = job.queued.group;
        if limit.is_none() {
            self.states.insert(id, self.group_state(group));
        }
    }

    fn apply_limits(&mut self, running: &RunningCounts, mut stopping: BTreeSet<JobId>) {
        let held = self.find_held(running);
        for id in self.launches.clone() {
            if held.contains_key(&id) && !self.is_held(id) {
                self.stop(id, StopReason::Held);
                stopping.insert(id);
            }
        }

        // No job gets a place while another of its name has lost one and may still start. Both could otherwise run.
        stopping.retain(|id| held.contains_key(id));
        let unsettled_names: BTreeSet<&str> =
            stopping.iter().map(|id| counted_name(&self.jobs[id].queued.name)).collect();

        for (id, job) in &self.jobs {
            let state = match held.get(id) {
                Some(&limit) => WaitState::Held { limit },
                None if self.is_held(*id) && unsettled_names.contains(counted_name(&job.queued.name)) => continue,
                None => self.group_state(job.queued.group),
            };
            self.states.insert(*id, state);
        }
    }

    fn handle_launch_end(&mut self, now: Timestamp, id: JobId, result: LaunchResult) {
        self.launches.remove(&id);
        let Some(job) = self.jobs.get_mut(&id) else { return };
        let group = job.queued.group;

        match result {
            LaunchResult::Ready => {
                self.release(group);
                self.decide(id, Decision::Release);
            }
            LaunchResult::Blocked(obstacle) => self.delay(now, id, obstacle),
            LaunchResult::Crashed(obstacle) => {
                // A crashed launch is repeated until the job reaches the limit. A crashed check delays the group at
                // once.
                job.crash_count = job.crash_count.saturating_add(1);
                let was_check = self.delays.cause(group).is_some();
                if was_check || job.crash_count >= LAUNCH_CRASHES_MAX {
                    self.delay(now, id, obstacle);
                }
            }
            LaunchResult::Damaged(message) => self.fail(id, FailReason::Damaged(message)),
        }
    }

    fn release(&mut self, group: u64) {
        self.delays.release(group);
        self.update_group(group);
    }

    fn delay(&mut self, now: Timestamp, id: JobId, obstacle: Obstacle) {
        if obstacle.concerns_only_this_job {
            self.move_to_own_group(id);
        }
        let group = self.jobs[&id].queued.group;
        for member in &self.launches & &self.groups[&group] {
            self.stop(member, StopReason::GroupDelayed);
        }

        let Obstacle { cause, code, .. } = obstacle.clone();
        let pause = self.delays.record_obstacle(group, id, obstacle, now);
        self.update_group(group);

        // `None` means that every host has rejected the group for 15 minutes, so all its jobs fail.
        match pause {
            Some(pause) => self.decide(id, Decision::Delay { cause, pause }),
            None => {
                for member in self.groups[&group].clone() {
                    self.fail(member, FailReason::Rejected { code, cause: cause.clone() });
                }
            }
        }
    }

    /// Separates a job whose obstacle is its own, and lets the rest of its group try again.
    fn move_to_own_group(&mut self, id: JobId) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        let group = mem::replace(&mut job.queued.group, id.as_u64());
        if group != id.as_u64() {
            self.release(group);
            self.leave_group(id, group);
            self.groups.entry(id.as_u64()).or_default().insert(id);
        }
    }

    /// Fails the jobs whose `--wait` has ended, except those with a launch, which applies the limit itself.
    fn expire_jobs(&mut self, now: Timestamp) {
        let expired = self.deadlines.iter().take_while(|(deadline, _)| *deadline <= now);
        let ids: Vec<JobId> = expired.map(|(_, id)| *id).filter(|id| !self.launches.contains(id)).collect();
        for id in ids {
            let QueuedJob { group, wait_limit, .. } = self.jobs[&id].queued;
            let cause = self.delays.cause(group).map(str::to_owned);
            self.fail(id, FailReason::TimedOut { limit: wait_limit.unwrap_or_default(), cause });
        }
    }

    /// Shares the limited launch processes among the admitted jobs that have a turn or a launch.
    fn assign_launches(&mut self, now: Timestamp, turns: &BTreeSet<JobId>) {
        let mut jobs: Vec<&WaitingJob> = turns.union(&self.launches).filter_map(|id| self.jobs.get(id)).collect();
        jobs.retain(|job| self.is_admitted(job.queued.id));
        jobs.sort_by_key(|job| (!job.queued.is_first, job.queued.sequence));
        let to_candidate = |job: &WaitingJob| LaunchCandidate {
            id: job.queued.id,
            shape: job.queued.shape,
            is_first: job.queued.is_first,
            has_process: self.launches.contains(&job.queued.id),
            last_launch_time: job.last_launch_time,
        };
        let candidates: Vec<LaunchCandidate> = jobs.into_iter().map(to_candidate).collect();

        let chosen = slots::choose(&candidates, now);
        for LaunchCandidate { id, has_process, .. } in candidates {
            match (has_process, chosen.contains(&id)) {
                (true, false) => self.stop(id, StopReason::SlotNeeded),
                (false, true) => self.start(now, id, Decision::Launch),
                (true, true) | (false, false) => {}
            }
        }
    }

    fn start_due_check(&mut self, now: Timestamp) {
        if let Some(id) = self.delays.take_due_check(now, |id| self.launches.contains(&id)) {
            self.start(now, id, Decision::Check);
        }
    }

    fn start(&mut self, now: Timestamp, id: JobId, decision: Decision) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        job.last_launch_time = Some(now);
        self.launches.insert(id);
        self.decide(id, decision);
    }

    fn stop(&mut self, id: JobId, reason: StopReason) {
        self.launches.remove(&id);
        self.decide(id, Decision::Stop(reason));
    }

    fn fail(&mut self, id: JobId, reason: FailReason) {
        self.remove(id);
        self.decide(id, Decision::Fail(reason));
    }

    fn decide(&mut self, job: JobId, decision: Decision) {
        self.actions.push(Action { job, decision });
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Launch => f.write_str("looking for a host: it has its turn"),
            Self::Check => f.write_str("checking whether it can start now"),
            Self::Stop(StopReason::LeftQueue) => f.write_str("left the queue"),
            Self::Stop(StopReason::SlotNeeded) => f.write_str("stopped looking: other jobs get a turn"),
            Self::Stop(StopReason::GroupDelayed) => f.write_str("stopped looking: a similar job cannot start"),
            Self::Stop(StopReason::Held) => f.write_str("stopped looking: its limit is reached"),
            Self::Stop(StopReason::CredentialsChanged) => f.write_str("starting over: refused logins may work now"),
            Self::Delay { cause, pause } => write!(f, "delayed for {}s: {cause}", pause.as_secs()),
            Self::Release => f.write_str("no longer delayed"),
            Self::Fail(reason) => write!(f, "failed: {reason}"),
        }
    }
}

impl fmt::Display for FailReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut { limit, cause: None } => write!(f, "timed out after {} in the queue", format_limit(*limit)),
            Self::TimedOut { limit, cause: Some(cause) } => {
                write!(f, "timed out after {} in the queue: {cause}", format_limit(*limit))
            }
            Self::Rejected { cause, .. } | Self::Damaged(cause) => f.write_str(cause),
        }
    }
}
