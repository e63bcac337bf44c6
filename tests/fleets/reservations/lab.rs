//! Hosts with real reservation endpoints, the network between them, and virtual time.
//!
//! Between two events of the workload, waiters and holders only repeat themselves every second. Once nothing has changed for
//! [`SETTLING_TIME`], the lab therefore skips ahead: jobs age, and the ledgers account for the time as if it had passed, but
//! the protocol's clock stands still. Nothing is skipped during a fault, a login or an unclaimed grant. A GPU that is idle when
//! a skip begins counts as idle throughout.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::num::NonZeroU32;
use std::time::Duration;

use peermon::model::gpu_share::{SHARES_PER_GPU_MAX, ShareableGpu};
use peermon::model::job::JobId;
use peermon::model::reservation::{GpuProcess, SubscriptionTopic};
use peermon::model::{Message, NodeId, Timestamp};
use peermon::scheduler::reservation::endpoint::ReservationEndpoint;
use peermon::scheduler::reservation::ledger::RESTART_GRACE_PERIOD;
use peermon::scheduler::reservation::local_queue::ClockReadings;

use super::checks::{Check, Observations};
use super::job::{Job, Submission};
use super::outsiders::Outsider;
use super::runner::{FIRST_RUNNER_PID, User};
use super::scenario::{Arrivals, GPU_MIB, Length, MINUTE, Outcome, Policy, Scenario, StreamOutcome};
use crate::rng::TestRng;

/// The hosts without GPUs, on which users submit. They come after the GPU hosts.
const LOGIN_HOSTS: usize = 2;

/// Longer than a waiter needs to hear every host again. A free GPU gets more time, in case messages about it were lost.
const SETTLING_TIME: Duration = Duration::from_secs(4);
const FREE_GPU_EXTRA_TIME: Duration = Duration::from_secs(10);

/// Without loss, one round of every waiter is enough.
const LOSSLESS_SETTLING_TIME: Duration = Duration::from_millis(1_100);

/// A script polls at least this often after a refusal.
const POLLING_SKIP_MAX: Duration = Duration::from_secs(30);

/// The ledgers' time limits take effect up to this much late.
const SKIP_MAX: Duration = Duration::from_secs(1_800);

const TICK_INTERVAL: Duration = Duration::from_millis(500);
const SENSOR_DELAY: Duration = Duration::from_millis(30);
const RESTART_TIME_MAX: Duration = Duration::from_secs(10);

/// Scheduled by the protocol's clock.
pub enum Event {
    Step(u32),
    RunnerPass(u32),
    Deliver { from: usize, to: usize, message: Message },
    Sample(usize),
    StartDaemon(usize),
    Deadline(usize),
    Tick,
}

/// Scheduled by the lab's time, which includes what is skipped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkloadEvent {
    Submit(usize),
    End(u32),
    /// The pause after a user's failed job ends.
    Retry(u32, JobId),
    Correct(usize),
    /// The index is that of the scenario's changes.
    ChangeLimit(usize),
    Fault,
    Outsider,
    /// A pause ends, and must not be skipped.
    Wake,
}

#[derive(Default)]
pub struct Host {
    daemon: Option<ReservationEndpoint>,
    deadline: Option<Timestamp>,
    partitioned_until: Timestamp,
    set_aside_gpus: u32,
    running_jobs: BTreeMap<u32, RunningJob>,
    pub outsiders: Vec<Outsider>,
    /// The processes of the last sample.
    listed_processes: Vec<GpuProcess>,
}

struct RunningJob {
    uid: u32,
    gpus: u32,
    /// What it takes of each GPU.
    memory_mib: u32,
}

impl Host {
    /// Panics if that overbooks a GPU.
    pub fn occupy(&mut self, job: u32, uid: u32, gpus: u32, share_mib: u32) {
        let memory_mib = if share_mib == 0 { GPU_MIB } else { share_mib };
        self.running_jobs.insert(job, RunningJob { uid, gpus, memory_mib });

        let sizes: Vec<u32> = self.job_sizes_on(gpus).collect();
        let outsiders =
            self.outsiders.iter().filter(|outsider| outsider.is_established && outsider.process.gpu & gpus != 0);
        let taken_mib = sizes.iter().sum::<u32>() + outsiders.map(Outsider::memory_mib).sum::<u32>();
        assert!(sizes.len() <= SHARES_PER_GPU_MAX && taken_mib <= GPU_MIB, "job {job} is double-booked");
    }

    pub fn vacate(&mut self, job: u32) {
        self.running_jobs.remove(&job);
    }

    pub fn unreserved_mib(&self, gpu: u32) -> u32 {
        GPU_MIB - self.job_sizes_on(gpu).sum::<u32>()
    }

    /// The other processes of the job's user on these GPUs, in the last sample.
    pub fn foreign_pids(&self, job: u32, uid: u32, gpus: u32) -> Vec<u32> {
        let own_processes =
            self.listed_processes.iter().filter(|process| process.uid == uid && process.gpu & gpus != 0);
        own_processes.map(|process| process.pid).filter(|pid| *pid != job).collect()
    }

    fn job_sizes_on(&self, gpus: u32) -> impl Iterator<Item = u32> {
        self.running_jobs.values().filter(move |job| job.gpus & gpus != 0).map(|job| job.memory_mib)
    }

    fn occupied_gpus(&self) -> u32 {
        self.running_jobs.values().fold(0, |all, job| all | job.gpus)
    }

    /// The processes that the sensor sees on `gpu`. Half of the jobs never show, so only the reservation protects them.
    fn visible_processes(&self, gpu: u32) -> impl Iterator<Item = GpuProcess> {
        let visible_jobs = self.running_jobs.iter().filter(move |(pid, job)| *pid % 2 == 1 && job.gpus & gpu != 0);
        let job_processes = visible_jobs.map(move |(&pid, job)| GpuProcess {
            pid,
            uid: job.uid,
            gpu,
            memory_mib: NonZeroU32::new(job.memory_mib),
            came_first: false,
        });
        job_processes
            .chain(self.outsiders.iter().map(|outsider| outsider.process).filter(move |process| process.gpu == gpu))
    }
}

pub struct Lab {
    pub scenario: Scenario,
    pub rng: TestRng,
    pub now: Timestamp,
    pub hosts: Vec<Host>,
    pub outcome: Outcome,
    pub observations: Observations,
    pub users: BTreeMap<u32, User>,
    /// By process id.
    pub jobs: BTreeMap<u32, Job>,
    live_processes: BTreeSet<u32>,
    counter: u64,
    last_job: u64,
    last_process: u32,
    events: BTreeMap<(Timestamp, u64), Event>,
    agenda: BinaryHeap<Reverse<(Duration, WorkloadEvent)>>,
    skipped: Duration,
    unsettled_until: Timestamp,
    measured_until: Duration,
}

pub fn node(host: usize) -> NodeId {
    NodeId::from_u64(host as u64)
}

impl Lab {
    /// Panics if a GPU is booked twice, or a reservation or claim is left after all jobs have been killed.
    pub fn run(scenario: &Scenario, seed: u64) -> Outcome {
        let mut lab = Self::new(scenario, seed);
        while lab.time() < scenario.duration && !lab.is_night_over() {
            lab.advance();
        }
        if scenario.is_night && !lab.is_night_over() {
            lab.report(Check::AllEnd, "jobs are left".to_owned());
        }
        let outcome = lab.finish_measuring();

        lab.users.clear();
        lab.agenda.clear();
        lab.jobs.clear();
        lab.live_processes.clear();
        let end = lab.now.after(scenario.partition_max + 5 * MINUTE);
        lab.unsettled_until = end;
        while lab.now < end {
            lab.advance();
        }
        let mut daemons = lab.hosts.iter().map(|host| host.daemon.as_ref().unwrap());
        assert!(daemons.all(|daemon| daemon.next_tick_deadline().is_none()), "seed {seed}: something has leaked");
        outcome
    }

    fn new(scenario: &Scenario, seed: u64) -> Self {
        let host_count = scenario.gpu_hosts + LOGIN_HOSTS;
        let mut lab = Self {
            scenario: scenario.clone(),
            rng: TestRng::new(seed),
            now: Timestamp::ZERO,
            hosts: (0..host_count).map(|_| Host::default()).collect(),
            outcome: Outcome {
                streams: vec![StreamOutcome::default(); scenario.streams.len()],
                set_aside_time: vec![0.0; scenario.gpu_hosts],
                ..Outcome::default()
            },
            jobs: BTreeMap::new(),
            observations: Observations::default(),
            users: BTreeMap::new(),
            live_processes: scenario.streams.iter().map(|stream| FIRST_RUNNER_PID + stream.user).collect(),
            counter: 0,
            last_job: 0,
            last_process: 0,
            events: BTreeMap::new(),
            agenda: BinaryHeap::new(),
            skipped: Duration::ZERO,
            unsettled_until: Timestamp::ZERO,
            measured_until: Duration::ZERO,
        };
        for event in (0..host_count).map(Event::StartDaemon).chain([Event::Tick]) {
            lab.schedule(Duration::ZERO, event);
        }
        for (index, stream) in scenario.streams.iter().enumerate() {
            if let Some((time, _)) = stream.correction {
                lab.plan(Length::Between(time, time), WorkloadEvent::Correct(index));
            }
            match stream.arrivals {
                Arrivals::Backlog(count) => (0..count).for_each(|_| {
                    lab.plan(Length::Between(MINUTE, 2 * MINUTE), WorkloadEvent::Submit(index));
                }),
                Arrivals::Every(mean) => lab.plan(Length::Exponential(mean), WorkloadEvent::Submit(index)),
                Arrivals::Sweep(time, count) => (0..count).for_each(|_| {
                    lab.plan(Length::Between(time, time), WorkloadEvent::Submit(index));
                }),
            }
        }
        for (index, change) in scenario.limit_changes.iter().enumerate() {
            lab.agenda.push(Reverse((change.at, WorkloadEvent::ChangeLimit(index))));
        }
        for (_, times) in &scenario.missing_keys {
            lab.wake_after(times.end);
        }
        lab.plan(Length::Exponential(scenario.fault_interval), WorkloadEvent::Fault);
        lab.plan_outsider();
        lab
    }

    pub fn time(&self) -> Duration {
        self.now.since(Timestamp::ZERO) + self.skipped
    }

    /// The clock of the dispatcher and the policies, whose pauses continue during a skip.
    pub fn wall_time(&self) -> Timestamp {
        self.now.after(self.skipped)
    }

    fn is_night_over(&self) -> bool {
        self.scenario.is_night
            && self.jobs.is_empty()
            && self.users.values().all(|user| user.waiting.is_empty() && user.stalled.is_empty())
            && self.agenda.iter().all(|Reverse((_, event))| matches!(event, WorkloadEvent::Fault | WorkloadEvent::Wake))
    }

    /// The host on which `user` submits.
    pub fn origin(&self, user: u32) -> usize {
        self.scenario.gpu_hosts + user as usize % LOGIN_HOSTS
    }

    pub fn has_free_gpu(&self, host: usize) -> bool {
        self.hosts[host].occupied_gpus() | self.hosts[host].set_aside_gpus != self.all_gpus()
    }

    pub fn queue_time(&self) -> ClockReadings {
        ClockReadings { now: self.now, unix_micros: self.time().as_micros() as u64 }
    }

    pub fn all_gpus(&self) -> u32 {
        (1 << self.scenario.gpus_per_host) - 1
    }

    pub fn is_reachable(&self, from: usize, to: usize) -> bool {
        self.hosts[from].partitioned_until.max(self.hosts[to].partitioned_until) <= self.now
    }

    /// Prevents skipping for `duration`, and until the consequences have settled.
    pub fn note_change(&mut self, duration: Duration) {
        let settling_time = if self.scenario.loss_percent == 0 { LOSSLESS_SETTLING_TIME } else { SETTLING_TIME };
        self.unsettled_until = self.unsettled_until.max(self.now.after(duration + settling_time));
    }

    pub fn schedule(&mut self, delay: Duration, event: Event) {
        self.counter += 1;
        self.events.insert((self.now.after(delay), self.counter), event);
    }

    pub fn plan(&mut self, delay: Length, event: WorkloadEvent) {
        let uniform = (self.rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64;
        let delay = match delay {
            Length::Exponential(mean) => mean.mul_f64(-(1.0 - uniform).ln()),
            Length::Between(shortest, longest) => shortest + (longest - shortest).mul_f64(uniform),
        };
        self.agenda.push(Reverse((self.time() + Duration::from_micros(delay.as_micros() as u64), event)));
    }

    pub fn wake_after(&mut self, pause: Duration) {
        self.agenda.push(Reverse((self.time() + pause, WorkloadEvent::Wake)));
    }

    pub fn next_job_id(&mut self) -> JobId {
        self.last_job += 1;
        JobId::from_random(self.last_job)
    }

    pub fn submit(&mut self, stream: usize) {
        let job = Submission::new(self, stream);
        if self.scenario.is_night { self.enqueue(job) } else { self.launch(job) }
    }

    pub fn launch(&mut self, submission: Submission) {
        self.last_process += 1;
        let number = self.last_process;
        let job = Job::new(self, number, submission);
        self.jobs.insert(number, job);
        self.live_processes.insert(number);
        self.schedule(Duration::ZERO, Event::Step(number));
    }

    pub fn stop_launch(&mut self, id: JobId) {
        let launch = self.jobs.iter().find(|(_, job)| job.submission.request.id == id && !job.is_running());
        if let Some((&number, _)) = launch {
            self.jobs.remove(&number);
            self.live_processes.remove(&number);
        }
    }

    /// Calls the daemon of `host`, if it is running, and carries out its output.
    pub fn with_daemon<T>(&mut self, host: usize, call: impl FnOnce(&mut ReservationEndpoint) -> T) -> Option<T> {
        let daemon = self.hosts[host].daemon.as_mut()?;
        let result = call(daemon);
        let (messages, topics) = (daemon.take_outgoing_messages(self.now, node(host)), daemon.take_events());
        let (deadline, set_aside_gpus) = (daemon.next_tick_deadline(), daemon.ledger.set_aside_gpus());
        if let Some(deadline) = deadline.filter(|new| self.hosts[host].deadline.is_none_or(|old| *new < old)) {
            self.hosts[host].deadline = Some(deadline);
            self.schedule(deadline.since(self.now), Event::Deadline(host));
        }
        if std::mem::replace(&mut self.hosts[host].set_aside_gpus, set_aside_gpus) != set_aside_gpus {
            self.note_change(Duration::ZERO);
        }
        for (to, message) in messages {
            self.send(host, to.as_u64() as usize, message);
        }
        for topic in topics {
            match topic {
                SubscriptionTopic::Sample => self.schedule(SENSOR_DELAY, Event::Sample(host)),
                SubscriptionTopic::Waiter(job) => self.wake(job),
                SubscriptionTopic::Queue(token) => self.wake(token.0 as u32),
            }
        }
        Some(result)
    }

    fn wake(&mut self, number: u32) {
        if let Some(user) = number.checked_sub(FIRST_RUNNER_PID) {
            self.wake_runner(user);
        } else if self.jobs.get_mut(&number).is_some_and(|job| job.wake(self.now)) {
            self.schedule(Duration::ZERO, Event::Step(number));
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        if self.is_reachable(from, to) && self.rng.number_below(100) >= self.scenario.loss_percent {
            let millis = if self.rng.number_below(50) == 0 { self.rng.number_below(900) } else { 1 };
            self.schedule(Duration::from_millis(millis as u64), Event::Deliver { from, to, message });
        }
    }

    fn advance(&mut self) {
        let ((now, _), event) = self.events.pop_first().unwrap();
        self.now = now;
        match event {
            Event::Step(number) if self.jobs.get(&number).is_some_and(|job| job.deadline == now) => {
                let mut job = self.jobs.remove(&number).unwrap();
                if let Some(delay) = job.step(self) {
                    job.deadline = now.after(delay);
                    self.jobs.insert(number, job);
                    self.schedule(delay, Event::Step(number));
                } else {
                    self.live_processes.remove(&number);
                }
            }
            Event::Step(_) => {}
            Event::RunnerPass(user) => self.run_pass_if_due(user),
            Event::Deliver { from, to, message } => {
                let reply = self.with_daemon(to, |daemon| daemon.receive_message(now, node(from), &message));
                reply.flatten().into_iter().for_each(|reply| self.send(to, from, reply));
            }
            Event::Sample(host) => self.sample(host),
            Event::StartDaemon(host) => {
                self.hosts[host].daemon = Some(ReservationEndpoint::new(now));
                self.schedule(SENSOR_DELAY, Event::Sample(host));
                self.note_change(RESTART_GRACE_PERIOD);
                for user in self.users_with_runner() {
                    if self.origin(user) == host {
                        self.user(user).registered.clear();
                        self.wake_runner(user);
                    }
                }
                // Sleeping clients notice that their subscription has closed.
                let sleepers = self.jobs.iter().filter(|(_, job)| job.origin == host).map(|(number, _)| *number);
                sleepers.collect::<Vec<_>>().into_iter().for_each(|number| self.wake(number));
            }
            Event::Deadline(host) if self.hosts[host].deadline.is_some_and(|deadline| deadline <= now) => {
                self.hosts[host].deadline = None;
                self.run_timer(host, |daemon, is_alive| daemon.tick(now, is_alive));
            }
            Event::Deadline(_) => {}
            Event::Tick => {
                let time = self.queue_time();
                for host in self.scenario.gpu_hosts..self.hosts.len() {
                    self.run_timer(host, |daemon, is_alive| daemon.queue.tick(time, is_alive));
                }
                self.measure();
                self.tick_users();
                self.skip_if_quiet();
                self.run_agenda();
                self.schedule(TICK_INTERVAL, Event::Tick);
            }
        }
    }

    fn sample(&mut self, host: usize) {
        let gpus = if host < self.scenario.gpu_hosts { self.all_gpus() } else { 0 };
        let mut cards = Vec::new();
        let mut processes = Vec::new();
        for gpu in (0..gpus.count_ones()).map(|slot| 1 << slot) {
            let sizes = self.hosts[host].visible_processes(gpu).filter_map(|process| process.memory_mib);
            let free_mib = GPU_MIB.saturating_sub(sizes.map(NonZeroU32::get).sum());
            cards.push(ShareableGpu { gpu, nominal_mib: GPU_MIB, offered_mib: GPU_MIB, free_mib });
            if self.scenario.policy != Policy::NoProcessList {
                processes.extend(self.hosts[host].visible_processes(gpu));
            }
        }

        let now = self.now;
        let idle = cards.iter().filter(|card| card.free_mib == GPU_MIB).map(|card| card.gpu).sum();
        self.with_daemon(host, |daemon| {
            daemon.ledger.set_shareable_gpus(cards);
            daemon.ledger.record_gpu_sample(now, (gpus, idle));
            daemon.ledger.record_gpu_processes(now, &mut processes, |_| false);
        });
        self.hosts[host].listed_processes = processes;
    }

    fn users_with_runner(&self) -> Vec<u32> {
        if self.scenario.is_night { self.users.keys().copied().collect() } else { Vec::new() }
    }

    fn tick_users(&mut self) {
        let now = self.wall_time();
        for user in self.users_with_runner() {
            if self.users[&user].dispatcher.time_until_next_check(now) == Some(Duration::ZERO) {
                self.wake_runner(user);
            }
            self.run_pass_if_due(user);

            self.poll_jobs(user);
            self.check_idle_gpus(user);
            self.check_reasons(user);
        }
    }

    fn run_timer(&mut self, host: usize, tick: impl FnOnce(&mut ReservationEndpoint, &dyn Fn(u32) -> bool)) {
        let live_processes = std::mem::take(&mut self.live_processes);
        self.with_daemon(host, |daemon| tick(daemon, &|pid| live_processes.contains(&pid)));
        self.live_processes = live_processes;
    }

    fn skip_if_quiet(&mut self) {
        let has_unclaimed_grant = |host: &Host| {
            host.daemon.as_ref().is_none_or(|daemon| daemon.ledger.granted_gpus().granted != host.occupied_gpus())
        };
        let may_have_lost_grant =
            self.scenario.loss_percent > 0 && (0..self.scenario.gpu_hosts).any(|host| self.has_free_gpu(host));
        let settled_at =
            self.unsettled_until.after(if may_have_lost_grant { FREE_GPU_EXTRA_TIME } else { Duration::ZERO });
        // A skip would magnify the seconds for which a host keeps the place of a waiter that has left.
        if self.now < settled_at
            || !self.observations.idle_since.is_empty()
            || self.hosts.iter().any(has_unclaimed_grant)
        {
            return;
        }
        let next = self.agenda.peek().map_or(Duration::MAX, |Reverse((time, _))| *time).min(self.scenario.duration);
        let is_polling = self.users.values().any(|user| !user.refusals.is_empty());
        let duration = next.saturating_sub(self.time()).min(if is_polling { POLLING_SKIP_MAX } else { SKIP_MAX });
        self.skipped += duration;
        for outsider in self.hosts.iter_mut().flat_map(|host| &mut host.outsiders) {
            outsider.is_established = true;
        }
        self.measure();
        for host in 0..self.scenario.gpu_hosts {
            self.with_daemon(host, |daemon| daemon.ledger.fast_forward(duration));
        }
        self.note_change(Duration::ZERO);
    }

    fn run_agenda(&mut self) {
        while let Some(Reverse((_, event))) = self.agenda.peek().copied().filter(|next| next.0.0 <= self.time()) {
            self.agenda.pop();
            self.note_change(Duration::ZERO);
            match event {
                WorkloadEvent::Submit(stream) => {
                    self.submit(stream);
                    if let Arrivals::Every(mean) = self.scenario.streams[stream].arrivals {
                        self.plan(Length::Exponential(mean), event);
                    }
                }
                WorkloadEvent::End(number) => {
                    self.jobs.remove(&number).unwrap().end(self);
                    self.live_processes.remove(&number);
                }
                WorkloadEvent::Retry(user, id) => self.repeat(user, id, true),
                WorkloadEvent::Correct(stream) => self.correct(stream),
                WorkloadEvent::ChangeLimit(index) => self.change_limit(self.scenario.limit_changes[index]),
                WorkloadEvent::Wake => {}
                WorkloadEvent::Outsider => {
                    self.start_or_end_outsider();
                    self.plan_outsider();
                }
                WorkloadEvent::Fault => {
                    self.inject_fault();
                    self.plan(Length::Exponential(self.scenario.fault_interval), event);
                }
            }
        }
    }

    fn inject_fault(&mut self) {
        let host = self.rng.number_below(self.hosts.len());
        if self.rng.number_below(2) == 0 {
            let duration = self.rng.duration_below(self.scenario.partition_max);
            self.hosts[host].partitioned_until = self.now.after(duration);
            self.outcome.partitions += 1;
            self.note_change(duration);
        } else if self.hosts[host].daemon.take().is_some() {
            let duration = self.rng.duration_below(RESTART_TIME_MAX);
            self.schedule(duration, Event::StartDaemon(host));
            self.outcome.restarts += 1;
        }
    }

    fn measure(&mut self) {
        let time = self.time();
        let part = (time - std::mem::replace(&mut self.measured_until, time)).div_duration_f64(self.scenario.duration);
        let gpu_count = self.scenario.gpu_hosts as f64 * f64::from(self.scenario.gpus_per_host);
        for (host, set_aside_time) in self.hosts.iter().zip(&mut self.outcome.set_aside_time) {
            self.outcome.busy += part * f64::from(host.occupied_gpus().count_ones()) / gpu_count;
            *set_aside_time += if host.set_aside_gpus == 0 { 0.0 } else { part };
        }
    }

    fn finish_measuring(&mut self) -> Outcome {
        let (time, mut outcome) = (self.time(), self.outcome.clone());
        self.jobs.values().for_each(|job| job.account(time, &mut outcome));
        outcome
    }
}
