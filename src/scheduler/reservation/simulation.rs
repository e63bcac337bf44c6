//! Runs jobs through real waiters and endpoints in virtual time, with packet loss, reordering, partitions, daemon
//! restarts, slow logins and killed clients. The simulation keeps its own record of which job runs on which GPU.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::endpoint::ReservationEndpoint;
use super::ledger::ReservationOwner;
use super::waiter::{ClaimOutcome, WaitLimit, Waiter};
use crate::model::reservation::{HoldReservationAnswer, HoldReservationRequest, RequestId, SubscriptionTopic};
use crate::model::{Claim, ClaimAnswer, Message, NodeId, SeededRng, Timestamp};

/// Jobs are submitted on all hosts. Only the first three have GPUs.
const HOST_COUNT: usize = 5;
const GPU_HOST_COUNT: usize = 3;
const PACKET_LOSS_PERCENT: usize = 10;
const HOUR_MILLIS: usize = 3_600_000;

#[derive(Clone, Copy)]
struct Workload {
    jobs: u32,
    /// The number of jobs in the system at any time.
    concurrent_jobs: usize,
    /// The GPUs of each GPU host.
    gpus: u32,
    /// Each job's GPU count is chosen from these.
    gpu_count_choices: &'static [u8],
    run_millis: fn(&mut SeededRng) -> usize,
    /// Whether there are partitions, daemon restarts and killed waiters.
    has_faults: bool,
    /// A job of this size that waits longer counts as starved.
    wait_limit_for_gpu_count: fn(u8) -> Duration,
}

enum Event {
    Step(u32),
    Deliver { from: usize, to: usize, message: Message },
    Sample(usize),
    Start(usize),
    Tick,
    Fault,
}

#[derive(Clone, Copy)]
enum JobPhase {
    Paused,
    Claiming(usize, Claim),
    LoggingIn(usize, HoldReservationRequest),
    Running(usize, HoldReservationRequest, Timestamp),
}

struct Job {
    submitting_host: usize,
    size: u8,
    waiter: Waiter,
    submitted: Timestamp,
    deadline: Timestamp,
    phase: JobPhase,
}

#[derive(Default)]
struct Host {
    daemon: Option<ReservationEndpoint>,
    partitioned_until: Timestamp,
    /// GPUs with a running job, and those of them that the sensor sees as busy.
    occupied_gpus: u32,
    gpus_sampled_as_busy: u32,
}

#[derive(Debug, Default)]
struct SimulationTotals {
    /// By GPU count.
    submitted: BTreeMap<u8, u32>,
    completed: BTreeMap<u8, u32>,
    cancelled: u32,
    lost_reservation_count: u32,
    restarts: u32,
    partitions: u32,
}

struct Simulation {
    workload: Workload,
    now: Timestamp,
    rng: SeededRng,
    events: BTreeMap<(Timestamp, u64), Event>,
    hosts: Vec<Host>,
    jobs: BTreeMap<u32, Job>,
    totals: SimulationTotals,
}

fn id(host: usize) -> NodeId {
    NodeId::from_u64(host as u64)
}

impl Simulation {
    fn run(workload: Workload, seed: u64) -> SimulationTotals {
        let mut simulation = Self {
            workload,
            now: Timestamp::default(),
            rng: SeededRng::new(seed),
            events: BTreeMap::new(),
            hosts: (0..HOST_COUNT).map(|_| Host::default()).collect(),
            jobs: BTreeMap::new(),
            totals: SimulationTotals::default(),
        };
        for event in
            (0..HOST_COUNT).map(Event::Start).chain([Event::Tick]).chain(workload.has_faults.then_some(Event::Fault))
        {
            simulation.schedule_event(0, event);
        }
        let mut job_ids = 0..workload.jobs;
        while !job_ids.is_empty() || !simulation.jobs.is_empty() {
            job_ids
                .by_ref()
                .take(workload.concurrent_jobs - simulation.jobs.len())
                .for_each(|job_id| simulation.submit_job(job_id));
            simulation.process_next_event();
        }
        let end = simulation.now.after(Duration::from_secs(150));
        while simulation.now < end {
            simulation.process_next_event();
        }
        let mut daemons = simulation.hosts.iter().filter_map(|host| host.daemon.as_ref());
        assert!(daemons.all(|daemon| daemon.next_tick_deadline().is_none()), "a reservation or claim has leaked");
        simulation.totals
    }

    fn time_after_millis(&self, millis: usize) -> Timestamp {
        self.now.after(Duration::from_millis(millis as u64))
    }

    fn schedule_event(&mut self, millis: usize, event: Event) -> Timestamp {
        let deadline = self.time_after_millis(millis);
        self.events.insert((deadline, self.rng.next_u64()), event);
        deadline
    }

    fn submit_job(&mut self, job_id: u32) {
        let size = *self.rng.choose(self.workload.gpu_count_choices).unwrap();
        *self.totals.submitted.entry(size).or_default() += 1;
        let request = RequestId { expects_holder: true, waiter: job_id, attempt: 0 };
        let waiter = Waiter::new(self.now, request, size, WaitLimit::Forever);
        let (submitting_host, deadline) = (self.rng.below(HOST_COUNT), self.schedule_event(0, Event::Step(job_id)));
        self.jobs.insert(
            job_id,
            Job { submitting_host, size, waiter, submitted: self.now, deadline, phase: JobPhase::Paused },
        );
    }

    fn process_next_event(&mut self) {
        let ((now, _), event) = self.events.pop_first().unwrap();
        self.now = now;
        match event {
            Event::Step(job_id) if self.jobs.get(&job_id).is_some_and(|job| job.deadline == now) => {
                let mut job = self.jobs.remove(&job_id).unwrap();
                if let Some(millis) = self.advance_job(job_id, &mut job) {
                    job.deadline = self.schedule_event(millis, Event::Step(job_id));
                    self.jobs.insert(job_id, job);
                }
            }
            Event::Step(_) => {}
            Event::Deliver { from, to, message: Message::Claim(claim) } => {
                if let Some(answer) = self.with_daemon(to, |daemon| daemon.ledger.answer_claim(now, id(from), claim)) {
                    self.send_message(to, from, Message::Claimed { request: claim.request, answer });
                }
            }
            Event::Deliver { from, to, message } => {
                let Message::Claimed { request, answer } = message else { panic!("unexpected {message:?}") };
                self.with_daemon(to, |daemon| daemon.receive_answer(id(from), request, answer));
            }
            Event::Sample(host) => {
                let gpus = self.workload.gpus;
                let free = gpus & !self.hosts[host].gpus_sampled_as_busy;
                self.with_daemon(host, |daemon| daemon.ledger.record_gpu_sample(now, (gpus, free)));
            }
            Event::Start(host) => self.hosts[host].daemon = Some(ReservationEndpoint::new(now)),
            Event::Tick => {
                let live_job_ids: BTreeSet<u32> = self.jobs.keys().copied().collect();
                for host in 0..HOST_COUNT {
                    self.with_daemon(host, |daemon| daemon.tick(now, |pid| live_job_ids.contains(&pid)));
                }
                self.schedule_event(500, Event::Tick);
            }
            Event::Fault => {
                let (host, millis) = (self.rng.below(HOST_COUNT), self.rng.below(20_000));
                if self.rng.below(2) == 0 {
                    self.hosts[host].partitioned_until = self.time_after_millis(millis);
                    self.totals.partitions += 1;
                } else {
                    self.hosts[host].daemon = None;
                    self.schedule_event(millis / 10, Event::Start(host));
                    self.totals.restarts += 1;
                }
                self.schedule_event(45_000, Event::Fault);
            }
        }
    }

    /// Advances a job. Returns the milliseconds until its next step, or `None` if its process has ended.
    fn advance_job(&mut self, job_id: u32, job: &mut Job) -> Option<usize> {
        let (now, owner) = (self.now, ReservationOwner { uid: 0, pid: Some(job_id), name: None });
        match job.phase {
            JobPhase::Paused if self.workload.has_faults && self.rng.below(200) == 0 => {
                self.totals.cancelled += 1;
                None
            }
            JobPhase::Paused => {
                let wait_limit_for_gpu_count = (self.workload.wait_limit_for_gpu_count)(job.size);
                assert!(
                    now.since(job.submitted) < wait_limit_for_gpu_count,
                    "job {job_id} with {} GPUs is starving",
                    job.size
                );
                job.phase = JobPhase::Claiming(0, job.waiter.build_claim(now, id(0), self.workload.gpus));
                self.advance_job(job_id, job)
            }
            JobPhase::Claiming(host, claim) => Some(self.poll_claim(job_id, job, host, claim)),
            JobPhase::LoggingIn(host, hold) => {
                match self.with_daemon(host, |daemon| daemon.ledger.hold(now, hold, owner)) {
                    Some(HoldReservationAnswer::Held { devices, .. }) => {
                        assert_eq!(self.hosts[host].occupied_gpus & devices, 0, "job {job_id} is double-booked");
                        assert_eq!(devices.count_ones(), u32::from(hold.count));
                        self.hosts[host].occupied_gpus |= devices;
                        // Half of the jobs never show in a sample, so only the reservation protects them.
                        self.hosts[host].gpus_sampled_as_busy |= devices * (job_id % 2);
                        let millis = (self.workload.run_millis)(&mut self.rng);
                        job.phase = JobPhase::Running(
                            host,
                            HoldReservationRequest { running_on: devices, ..hold },
                            self.time_after_millis(millis),
                        );
                        Some(millis.min(1_000))
                    }
                    Some(HoldReservationAnswer::Settling) | None => Some(100),
                    Some(HoldReservationAnswer::Unavailable | HoldReservationAnswer::WrongDaemon) => {
                        self.totals.lost_reservation_count += 1;
                        None
                    }
                }
            }
            JobPhase::Running(host, hold, ends_at) if now < ends_at => {
                self.with_daemon(host, |daemon| daemon.ledger.hold(now, hold, owner));
                Some(1_000)
            }
            JobPhase::Running(host, hold, _) => {
                self.hosts[host].occupied_gpus &= !hold.running_on;
                self.hosts[host].gpus_sampled_as_busy &= !hold.running_on;
                // One holder in ten is killed with its job.
                if self.rng.below(10) != 0 {
                    self.with_daemon(host, |daemon| daemon.ledger.release_reservation(now, hold.request, 0));
                }
                *self.totals.completed.entry(job.size).or_default() += 1;
                None
            }
        }
    }

    fn poll_claim(&mut self, job_id: u32, job: &mut Job, host: usize, claim: Claim) -> usize {
        let answer = self.claim(job_id, job.submitting_host, id(host), claim);
        match job.waiter.interpret_answer(self.now, id(host), answer) {
            None => 50,
            Some(ClaimOutcome::Unreserved) => panic!("a current daemon answered Open"),
            Some(ClaimOutcome::Granted(_)) => {
                for (other, cancellation) in job.waiter.cancel_claims(false, |other| other != id(host)) {
                    self.claim(job_id, job.submitting_host, other, cancellation);
                }
                let Claim { request, fitting, count, .. } = claim;
                let hold = HoldReservationRequest {
                    host: id(host),
                    request,
                    acceptable_gpus: fitting,
                    count,
                    running_on: 0,
                    age_seconds: 0,
                };
                job.phase = JobPhase::LoggingIn(host, hold);
                if self.rng.below(1_000) == 0 { 130_000 } else { self.rng.below(300) }
            }
            Some(ClaimOutcome::Blocked(_)) if host + 1 < GPU_HOST_COUNT => {
                job.phase =
                    JobPhase::Claiming(host + 1, job.waiter.build_claim(self.now, id(host + 1), self.workload.gpus));
                0
            }
            Some(ClaimOutcome::Blocked(_)) => {
                job.phase = JobPhase::Paused;
                job.waiter.end_round(self.now).unwrap().as_millis() as usize
            }
        }
    }

    fn claim(&mut self, pid: u32, submitting_host: usize, target: NodeId, claim: Claim) -> Option<ClaimAnswer> {
        let now = self.now;
        self.with_daemon(submitting_host, |daemon| daemon.claim(now, id(submitting_host), target, claim, Some(pid)))
            .flatten()
    }

    /// Calls the daemon of `host`, if it is running, and carries out its output.
    fn with_daemon<T>(&mut self, host: usize, call: impl FnOnce(&mut ReservationEndpoint) -> T) -> Option<T> {
        let daemon = self.hosts[host].daemon.as_mut()?;
        let result = call(daemon);
        let (messages, topics) = (daemon.take_outgoing_messages(self.now, id(host)), daemon.take_events());
        for (to, message) in messages {
            self.send_message(host, to.as_u64() as usize, message);
        }
        for topic in topics {
            match topic {
                SubscriptionTopic::Queue(_) => {}
                SubscriptionTopic::Sample => {
                    self.schedule_event(30, Event::Sample(host));
                }
                SubscriptionTopic::Waiter(job_id) => {
                    if let Some(job) = self.jobs.get_mut(&job_id).filter(|job| matches!(job.phase, JobPhase::Paused)) {
                        job.deadline = self.now;
                        self.schedule_event(0, Event::Step(job_id));
                    }
                }
            }
        }
        Some(result)
    }

    fn send_message(&mut self, from: usize, to: usize, message: Message) {
        let is_connected = self.hosts[from].partitioned_until.max(self.hosts[to].partitioned_until) <= self.now;
        if is_connected && self.rng.below(100) >= PACKET_LOSS_PERCENT {
            let millis = if self.rng.below(50) == 0 { self.rng.below(900) } else { 1 };
            self.schedule_event(millis, Event::Deliver { from, to, message });
        }
    }
}

#[test]
fn gpus_are_never_double_booked_and_no_job_starves() {
    // The jobs want about twice the GPUs that exist.
    let workload = Workload {
        jobs: 10_000,
        concurrent_jobs: 30,
        gpus: 0xff,
        gpu_count_choices: &[1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 4, 8],
        run_millis: |rng| if rng.below(500) == 0 { 60_000 } else { rng.below(2_000) },
        has_faults: true,
        // One lost grant can block a queue for two minutes.
        wait_limit_for_gpu_count: |_| Duration::from_secs(600),
    };
    let totals = Simulation::run(workload, 1);
    // Waiters are killed at a fixed rate, so a size that was passed over would rarely complete.
    for (size, submitted) in &totals.submitted {
        assert!(totals.completed[size] * 4 > submitted * 3, "size {size}: {totals:?}");
    }
    assert!(
        totals.completed.values().sum::<u32>() > 9_000 && (1..50).contains(&totals.lost_reservation_count),
        "{totals:?}"
    );
    assert!(totals.cancelled > 100 && totals.restarts > 20 && totals.partitions > 20, "{totals:?}");
}

#[test]
fn hour_long_jobs_do_not_starve_waiters() {
    let workload = Workload {
        jobs: 20,
        concurrent_jobs: 7,
        gpus: 0b11,
        gpu_count_choices: &[1, 1, 1, 2],
        run_millis: |rng| HOUR_MILLIS - rng.below(HOUR_MILLIS / 4),
        has_faults: false,
        // Every job that was running at submission ends within an hour.
        wait_limit_for_gpu_count: |size| Duration::from_secs(if size == 1 { 3_700 } else { 7_400 }),
    };
    let totals = Simulation::run(workload, 1);
    assert_eq!(totals.completed, totals.submitted);
    assert_eq!(totals.submitted.len(), 2, "both sizes must occur");
}
