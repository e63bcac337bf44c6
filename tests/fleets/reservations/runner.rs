//! A user's runner, which performs the actions of the real dispatcher, and what the user's launches share through files.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use peermon::model::job::{JobId, JobRequest};
use peermon::model::reservation::ProcessToken;
use peermon::model::{NodeId, Timestamp};
use peermon::scheduler::dispatch::avoidance::Avoidance;
use peermon::scheduler::dispatch::delays::Obstacle;
use peermon::scheduler::dispatch::evidence::{Placement, Progress, SimilarJobs, Since};
use peermon::scheduler::dispatch::limits::RunningCounts;
use peermon::scheduler::dispatch::logins::LoginRetries;
use peermon::scheduler::dispatch::queue::{Action, Decision, Dispatcher, Event, LaunchResult, QueuedJob};
use peermon::scheduler::dispatch::streak::Start;
use peermon::scheduler::reservation::local_queue::QueueClient;

use super::checks::Check;
use super::job::Submission;
use super::lab::{self, Lab};
use super::scenario::Policy;

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// A runner's process id is its user's number plus this.
pub const FIRST_RUNNER_PID: u32 = 1 << 30;

#[derive(Default)]
pub struct User {
    pub dispatcher: Dispatcher,
    pub waiting: BTreeMap<JobId, Submission>,
    pub stalled: Vec<Submission>,
    /// The name of each job that has started and not ended.
    pub running: BTreeMap<JobId, &'static str>,
    /// The failed jobs that have not been repeated.
    pub failed: BTreeMap<JobId, (Submission, Placement)>,
    /// The shapes that the daemon knows.
    pub registered: BTreeMap<JobId, u64>,
    pub next_pass: Timestamp,
    events: Vec<Event>,

    /// The hosts that have refused the current credentials, and when.
    pub refusals: BTreeMap<NodeId, Timestamp>,
    login_retries: LoginRetries,
    pub avoided: BTreeMap<NodeId, Avoidance>,
    /// By program.
    pub placements: BTreeMap<String, Vec<Placement>>,
    pub progress: BTreeMap<JobId, Progress>,
    /// What each host keeps about the user's jobs.
    pub starts: BTreeMap<usize, Vec<Start>>,
}

impl User {
    pub fn has_evidence(&self, now: Timestamp, job: &Submission, host: NodeId, since: Since) -> bool {
        let declining = self.avoided.iter().filter(|(_, avoidance)| avoidance.is_recent(now));
        let jobs = SimilarJobs {
            submitted_at: Timestamp::ZERO.after(job.submitted),
            placements: self.placements.get(&job.program).map_or(&[], Vec::as_slice),
            declining_hosts: &declining.map(|(host, _)| *host).collect(),
            progress: |placement: &Placement| self.progress[&placement.job],
        };
        jobs.do_better_elsewhere(now, host, since)
    }
}

impl Lab {
    pub fn user(&mut self, user: u32) -> &mut User {
        self.users.entry(user).or_default()
    }

    pub fn enqueue(&mut self, job: Submission) {
        let JobRequest { id, shape, .. } = job.request;
        let group = if self.scenario.policy == Policy::NoGrouping { id.as_u64() } else { job.stream_index as u64 };
        let queued = QueuedJob {
            id,
            shape,
            group,
            submitted_at: Timestamp::ZERO.after(job.submitted),
            sequence: job.submitted.as_micros() as u64,
            is_first: job.stream.is_first,
            name: job.stream.program.to_owned(),
            max_running: job.stream.max_running,
            wait_limit: None,
        };

        let user = job.stream.user;
        self.user(user).waiting.insert(id, job);
        self.tell_runner(user, Event::Submitted(queued));
    }

    pub fn stall(&mut self, job: &Submission) {
        let user = job.stream.user;
        self.user(user).waiting.remove(&job.request.id);
        self.user(user).stalled.push(job.clone());
        self.tell_runner(user, Event::Stalled(job.request.id));
    }

    pub fn dequeue(&mut self, job: &Submission) {
        if self.user(job.stream.user).waiting.remove(&job.request.id).is_some() {
            self.tell_runner(job.stream.user, Event::Removed(job.request.id));
        }
    }

    pub fn tell_runner(&mut self, user: u32, event: Event) {
        self.user(user).events.push(event);
        self.wake_runner(user);
        self.note_change(Duration::ZERO);
    }

    pub fn wake_runner(&mut self, user: u32) {
        self.user(user).next_pass = self.now;
        self.schedule(Duration::ZERO, lab::Event::RunnerPass(user));
    }

    pub fn run_pass_if_due(&mut self, user: u32) {
        if self.users.get(&user).is_none_or(|user| self.now < user.next_pass) {
            return;
        }
        self.user(user).next_pass = self.now.after(POLL_INTERVAL);

        for event in mem::take(&mut self.user(user).events) {
            self.dispatch(user, event);
        }
        self.dispatch(user, Event::TimePassed);
        if self.user(user).dispatcher.has_limited_jobs() {
            let running = self.count_running_jobs(user);
            // A launch ends as soon as it is stopped.
            self.dispatch(user, Event::Counted { running, stopping: BTreeSet::new() });
        }
        if let Some(turns) = self.register_jobs(user) {
            self.dispatch(user, Event::Turns(turns));
        }
        self.check_states(user);
    }

    fn count_running_jobs(&self, user: u32) -> RunningCounts {
        let mut counts = RunningCounts::new();
        if self.scenario.policy != Policy::NoCounting {
            for name in self.users[&user].running.values() {
                *counts.entry((*name).to_owned()).or_default() += 1;
            }
        }
        counts
    }

    /// `peermon jobs`, from a script.
    pub fn poll_jobs(&mut self, user: u32) {
        let Some(refused_at) = self.user(user).refusals.values().copied().max() else { return };
        let now = self.wall_time();
        let has_new_key = self.scenario.has_key(user, self.time());
        let ignores_pauses = self.scenario.policy == Policy::NoLoginPauses && now.since(refused_at) >= POLL_INTERVAL;
        if !has_new_key && !ignores_pauses && self.user(user).login_retries.try_begin(now, refused_at, false).is_err() {
            return;
        }

        self.user(user).refusals.clear();
        self.tell_runner(user, Event::CredentialsChanged);
        for job in mem::take(&mut self.user(user).stalled) {
            self.enqueue(job);
        }
    }

    fn dispatch(&mut self, user: u32, event: Event) {
        let now = self.wall_time();
        for Action { job: id, decision } in self.user(user).dispatcher.handle_event(now, event) {
            match decision {
                Decision::Launch => {
                    if self.jobs.values().any(|job| job.submission.request.id == id) {
                        self.report(Check::OneAttempt, format!("{id} is launched twice"));
                    }
                    self.launch(self.users[&user].waiting[&id].clone());
                    self.note_change(Duration::ZERO);
                }
                Decision::Check => self.check_hosts(user, id),
                Decision::Stop(_) if self.scenario.policy == Policy::NoStopping => {}
                Decision::Stop(_) => self.stop_launch(id),
                Decision::Delay { pause, .. } => self.wake_after(pause),
                Decision::Release => {}
                Decision::Fail(reason) => {
                    let job = self.user(user).waiting.remove(&id).unwrap();
                    if job.stream.has_program(self.time().saturating_sub(POLL_INTERVAL)) {
                        self.report(Check::TrueReason, format!("{id} has failed: {reason}"));
                    }
                }
            }
        }
    }

    fn check_hosts(&mut self, user: u32, id: JobId) {
        let result = if self.users[&user].waiting[&id].stream.has_program(self.time()) {
            self.count_logins(user, 1);
            LaunchResult::Ready
        } else {
            self.reject_everywhere(user)
        };
        if self.scenario.policy != Policy::NoCheckResults {
            self.tell_runner(user, Event::LaunchEnded(id, result));
        }
    }

    /// Logs in to every host, none of which finds the program.
    pub fn reject_everywhere(&mut self, user: u32) -> LaunchResult {
        self.count_logins(user, self.scenario.gpu_hosts);
        let rejections = (0..self.scenario.gpu_hosts).map(|host| (host.to_string(), true)).collect();
        LaunchResult::Blocked(Obstacle { rejections, ..Obstacle::new("command not found".to_owned()) })
    }

    /// Returns the jobs whose turn it is, or `None` if the daemon is down.
    fn register_jobs(&mut self, user: u32) -> Option<BTreeSet<JobId>> {
        let now = self.time();
        let User { waiting, registered, dispatcher, .. } = self.user(user);
        let removed: Vec<JobId> = registered.keys().copied().filter(|id| !waiting.contains_key(id)).collect();
        for id in &removed {
            registered.remove(id);
        }

        let mut changed = Vec::new();
        for (id, job) in waiting {
            let shape = dispatcher.shape(*id);
            if registered.insert(*id, shape) != Some(shape) {
                let age_seconds = (now - job.submitted).as_secs() as u32;
                changed.push(JobRequest { shape, age_seconds, ..job.request.clone() });
            }
        }

        let pid = FIRST_RUNNER_PID + user;
        let client = QueueClient { uid: self.scenario.uid(user), token: ProcessToken(pid.into()), pid: Some(pid) };
        let time = self.queue_time();
        self.with_daemon(self.origin(user), |daemon| {
            if !removed.is_empty() {
                daemon.queue.dequeue(time, client, &removed);
            }
            daemon.queue.enqueue(time, client, changed).unwrap();
            daemon.queue.turns(time, client).into_iter().collect()
        })
    }
}
