//! The queue's guarantees. They are judged by the scenario and by what has happened, not by what the policies remember.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use peermon::model::job::JobId;
use peermon::scheduler::dispatch::queue::WaitState;

use super::job::Submission;
use super::lab::Lab;
use super::runner::User;
use super::scenario::{HOUR, MINUTE};

const IDLE_TIME_MAX: Duration = Duration::from_secs(120);

/// The manual promises a check every five minutes for a job that no host could start.
const RECHECK_TIME_MAX: Duration = Duration::from_secs(330);

/// For each user and hour. Logins that start a job do not count.
const LOGINS_MAX: usize = 600;
const REFUSALS_MAX: usize = 20;

/// For each user, in the first twelve hours.
const BROKEN_HOST_FAILURES_MAX: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    NoIdleGpu,
    FewLogins,
    FewRefusals,
    FewFailures,
    OneAttempt,
    WithinLimit,
    TrueReason,
    AllEnd,
}

/// A user and a program.
type Kind = (u32, &'static str);

fn kind(job: &Submission) -> Kind {
    (job.stream.user, job.stream.program)
}

#[derive(Default)]
pub struct Observations {
    /// Since when each host has had a free GPU for a user's job, and has started nothing.
    pub idle_since: BTreeMap<(usize, u32), Duration>,
    logins: BTreeMap<u32, VecDeque<Duration>>,
    refusals: BTreeMap<u32, VecDeque<Duration>>,
    started: BTreeSet<JobId>,
    /// The jobs that run on a healthy host, with their kinds and start times.
    running: BTreeMap<JobId, (Kind, Duration)>,
    last_success: BTreeMap<Kind, Duration>,
    failures: BTreeMap<u32, u32>,
}

impl Lab {
    /// Keeps the first violation of each check.
    pub fn report(&mut self, check: Check, message: String) {
        let seconds = self.time().as_secs();
        self.outcome.violations.entry(check).or_insert_with(|| format!("after {seconds} s, {message}"));
    }

    pub fn count_logins(&mut self, user: u32, count: usize) {
        if add_to_last_hour(self.time(), self.observations.logins.entry(user).or_default(), count) > LOGINS_MAX {
            self.report(Check::FewLogins, format!("user {user} logs in too often"));
        }
    }

    pub fn count_refusal(&mut self, user: u32) {
        if add_to_last_hour(self.time(), self.observations.refusals.entry(user).or_default(), 1) > REFUSALS_MAX {
            self.report(Check::FewRefusals, format!("user {user} is refused too often"));
        }
    }

    pub fn observe_start(&mut self, job: &Submission, host: usize) {
        let now = self.time();
        if !self.observations.started.insert(job.request.id) {
            self.report(Check::OneAttempt, format!("{} starts twice", job.request.id));
        }

        if self.is_at_limit(job) {
            self.report(Check::WithinLimit, format!("{} starts beyond its limit", job.request.id));
        }
        self.user(job.stream.user).running.insert(job.request.id, job.stream.program);

        let seen = &mut self.observations;
        seen.idle_since.retain(|(idle_host, _), _| *idle_host != host);
        if !self.scenario.is_broken(host, now) {
            seen.running.insert(job.request.id, (kind(job), now));
            return;
        }

        let runs_elsewhere = seen.running.values().any(|(other, since)| *other == kind(job) && now - *since > MINUTE);
        // With separate homes, the submitting host does not learn of a success.
        let has_succeeded =
            self.scenario.has_shared_home && seen.last_success.get(&kind(job)).is_some_and(|at| now - *at < MINUTE);
        let failures = seen.failures.entry(job.stream.user).or_default();
        *failures += u32::from((runs_elsewhere || has_succeeded) && now < 12 * HOUR);
        if *failures > BROKEN_HOST_FAILURES_MAX {
            self.report(Check::FewFailures, format!("host {host} fails too many jobs of user {}", job.stream.user));
        }
    }

    pub fn observe_end(&mut self, job: &Submission, has_failed: bool) {
        self.observations.running.remove(&job.request.id);
        self.user(job.stream.user).running.remove(&job.request.id);
        let outcome = &mut self.outcome.streams[job.stream_index];
        if has_failed {
            outcome.failures += 1;
        } else {
            outcome.successes += 1;
            self.observations.last_success.insert(kind(job), self.time());
        }
    }

    pub fn check_idle_gpus(&mut self, user: u32) {
        let now = self.time();
        if now < self.scenario.ambiguous_until {
            return;
        }

        let mut jobs = self.users[&user].waiting.values().chain(&self.users[&user].stalled);
        let has_job =
            self.scenario.has_key(user, now) && jobs.any(|job| !self.may_be_delayed(job) && !self.is_at_limit(job));

        for host in 0..self.scenario.gpu_hosts {
            let is_usable = !self.scenario.is_broken(host, now) && self.is_reachable(self.origin(user), host);
            if !(has_job && is_usable && self.has_free_gpu(host)) {
                self.observations.idle_since.remove(&(host, user));
            } else if now - *self.observations.idle_since.entry((host, user)).or_insert(now) > IDLE_TIME_MAX {
                self.report(Check::NoIdleGpu, format!("host {host} idles while user {user} waits"));
            }
        }
    }

    /// Any other job waits for GPUs, which [`Self::check_idle_gpus`] verifies.
    pub fn check_reasons(&mut self, user: u32) {
        for group in self.users[&user].dispatcher.delayed_groups() {
            let mut jobs = group.jobs.iter().filter_map(|id| self.users[&user].waiting.get(id));
            if !jobs.all(|job| self.may_be_delayed(job)) {
                self.report(Check::TrueReason, format!("user {user} is still told: {}", group.cause));
            }
        }
        if !self.users[&user].stalled.is_empty() && self.scenario.has_key(user, self.time()) {
            self.report(Check::TrueReason, format!("user {user} has a key, but stalled jobs"));
        }
    }

    /// Call this after each pass of the user's runner.
    pub fn check_states(&mut self, user: u32) {
        let User { dispatcher, waiting, stalled, .. } = &self.users[&user];
        let is_true = |id: &JobId, state: &WaitState| match state {
            WaitState::Admitted => waiting.contains_key(id),
            WaitState::Delayed => waiting.get(id).is_some_and(|job| self.may_be_delayed(job)),
            WaitState::Held { limit } => waiting.get(id).is_some_and(|job| job.stream.max_running == Some(*limit)),
            WaitState::Stalled => stalled.iter().any(|job| job.request.id == *id),
        };

        let states = dispatcher.states();
        if states.len() != waiting.len() + stalled.len() || !states.iter().all(|(id, state)| is_true(id, state)) {
            self.report(Check::TrueReason, format!("the jobs of user {user} have the states {states:?}"));
        }

        let mut launches = self.jobs.values().filter(|job| !job.is_running()).map(|job| &job.submission);
        if launches.any(|job| job.stream.user == user && job.stream.max_running == Some(0)) {
            self.report(Check::WithinLimit, format!("a paused job of user {user} looks for a host"));
        }
    }

    fn is_at_limit(&self, job: &Submission) -> bool {
        let Some(limit) = job.stream.max_running else { return false };
        let running = self.users[&job.stream.user].running.values();
        running.filter(|name| **name == job.stream.program).count() >= limit as usize
    }

    fn may_be_delayed(&self, job: &Submission) -> bool {
        job.stream.program_missing.is_some_and(|(from, to)| (from..to + RECHECK_TIME_MAX).contains(&self.time()))
    }
}

/// Returns the number of events in the last hour.
fn add_to_last_hour(now: Duration, times: &mut VecDeque<Duration>, count: usize) -> usize {
    times.resize(times.len() + count, now);
    while now - times[0] >= HOUR {
        times.pop_front();
    }
    times.len()
}
