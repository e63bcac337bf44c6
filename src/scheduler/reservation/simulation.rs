//! Runs 10,000 jobs through real waiters and endpoints in virtual time, with packet loss, reordering, partitions, daemon
//! restarts, slow logins and killed clients. The simulation keeps its own record of which job runs on which GPU.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::endpoint::Endpoint;
use super::ledger::Owner;
use super::waiter::{Patience, Verdict, Waiter};
use crate::model::reservation::{Hold, HoldAnswer, RequestId, Topic};
use crate::model::{Claim, ClaimAnswer, Dice, Message, NodeId, Timestamp};

const JOBS: u32 = 10_000;
/// Jobs in the system at any time. They want about twice the GPUs that exist.
const CONCURRENT: usize = 30;
/// Jobs are submitted on all hosts. The first three have eight GPUs each.
const HOSTS: usize = 5;
const GPU_HOSTS: usize = 3;
const GPUS: u32 = 0xff;
const LOSS_PERCENT: usize = 10;
/// A job that waits longer counts as starved. One lost grant can block a queue for two minutes.
const WAIT_MAX: Duration = Duration::from_secs(600);

enum Event {
    Step(u32),
    Deliver { from: usize, to: usize, message: Message },
    Sample(usize),
    Start(usize),
    Tick,
    Fault,
}

#[derive(Clone, Copy)]
enum Phase {
    Paused,
    Asking(usize, Claim),
    LoggingIn(usize, Hold),
    Running(usize, Hold, Timestamp),
}

struct Job {
    origin: usize,
    waiter: Waiter,
    submitted: Timestamp,
    due: Timestamp,
    phase: Phase,
}

#[derive(Default)]
struct Host {
    daemon: Option<Endpoint>,
    cut_off_until: Timestamp,
    /// GPUs with a running job, and those of them that the sensor sees as busy.
    occupied: u32,
    visible: u32,
}

#[derive(Debug, Default)]
struct Totals {
    completed: u32,
    cancelled: u32,
    too_late: u32,
    restarts: u32,
    partitions: u32,
}

struct Simulation {
    now: Timestamp,
    dice: Dice,
    events: BTreeMap<(Timestamp, u64), Event>,
    hosts: Vec<Host>,
    jobs: BTreeMap<u32, Job>,
    totals: Totals,
}

fn id(host: usize) -> NodeId {
    NodeId::from_u64(host as u64)
}

impl Simulation {
    fn run(seed: u64) -> Totals {
        let mut world = Self {
            now: Timestamp::default(),
            dice: Dice::new(seed),
            events: BTreeMap::new(),
            hosts: (0..HOSTS).map(|_| Host::default()).collect(),
            jobs: BTreeMap::new(),
            totals: Totals::default(),
        };
        for event in (0..HOSTS).map(Event::Start).chain([Event::Tick, Event::Fault]) {
            world.schedule(0, event);
        }
        let mut numbers = 0..JOBS;
        while !numbers.is_empty() || !world.jobs.is_empty() {
            numbers.by_ref().take(CONCURRENT - world.jobs.len()).for_each(|number| world.submit(number));
            world.next_event();
        }
        let end = world.now.after(Duration::from_secs(150));
        while world.now < end {
            world.next_event();
        }
        let mut daemons = world.hosts.iter().filter_map(|host| host.daemon.as_ref());
        assert!(daemons.all(|daemon| daemon.deadline().is_none()), "a reservation or claim has leaked");
        world.totals
    }

    fn later(&self, millis: usize) -> Timestamp {
        self.now.after(Duration::from_millis(millis as u64))
    }

    fn schedule(&mut self, millis: usize, event: Event) -> Timestamp {
        let due = self.later(millis);
        self.events.insert((due, self.dice.number()), event);
        due
    }

    fn submit(&mut self, number: u32) {
        let count = *self.dice.pick(&[1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 4, 8]).unwrap();
        let request = RequestId { expects_holder: true, waiter: number, attempt: 0 };
        let waiter = Waiter::new(self.now, request, count, Patience::Forever);
        let (origin, due) = (self.dice.below(HOSTS), self.schedule(0, Event::Step(number)));
        self.jobs.insert(number, Job { origin, waiter, submitted: self.now, due, phase: Phase::Paused });
    }

    fn next_event(&mut self) {
        let ((now, _), event) = self.events.pop_first().unwrap();
        self.now = now;
        match event {
            Event::Step(number) if self.jobs.get(&number).is_some_and(|job| job.due == now) => {
                let mut job = self.jobs.remove(&number).unwrap();
                if let Some(millis) = self.step(number, &mut job) {
                    job.due = self.schedule(millis, Event::Step(number));
                    self.jobs.insert(number, job);
                }
            }
            Event::Step(_) => {}
            Event::Deliver { from, to, message: Message::Claim(claim) } => {
                if let Some(answer) = self.on(to, |daemon| daemon.ledger.answer(now, id(from), claim)) {
                    self.send(to, from, Message::Claimed { request: claim.request, answer });
                }
            }
            Event::Deliver { from, to, message } => {
                let Message::Claimed { request, answer } = message else { panic!("unexpected {message:?}") };
                self.on(to, |daemon| daemon.receive_answer(id(from), request, answer));
            }
            Event::Sample(host) => {
                let free = GPUS & !self.hosts[host].visible;
                self.on(host, |daemon| daemon.ledger.observe(now, (GPUS, free)));
            }
            Event::Start(host) => self.hosts[host].daemon = Some(Endpoint::new(now)),
            Event::Tick => {
                let alive: BTreeSet<u32> = self.jobs.keys().copied().collect();
                for host in 0..HOSTS {
                    self.on(host, |daemon| daemon.tick(now, |pid| alive.contains(&pid)));
                }
                self.schedule(500, Event::Tick);
            }
            Event::Fault => {
                let (host, millis) = (self.dice.below(HOSTS), self.dice.below(20_000));
                if self.dice.below(2) == 0 {
                    self.hosts[host].cut_off_until = self.later(millis);
                    self.totals.partitions += 1;
                } else {
                    self.hosts[host].daemon = None;
                    self.schedule(millis / 10, Event::Start(host));
                    self.totals.restarts += 1;
                }
                self.schedule(45_000, Event::Fault);
            }
        }
    }

    /// Advances a job. Returns the milliseconds until its next step, or `None` if its process has ended.
    fn step(&mut self, number: u32, job: &mut Job) -> Option<usize> {
        let (now, owner) = (self.now, Owner { uid: 0, pid: Some(number), name: None });
        match job.phase {
            Phase::Paused if self.dice.below(200) == 0 => {
                self.totals.cancelled += 1;
                None
            }
            Phase::Paused => {
                assert!(now.since(job.submitted) < WAIT_MAX, "job {number} is starving");
                job.phase = Phase::Asking(0, job.waiter.ask(now, id(0), GPUS));
                self.step(number, job)
            }
            Phase::Asking(host, claim) => Some(self.ask(number, job, host, claim)),
            Phase::LoggingIn(host, hold) => match self.on(host, |daemon| daemon.ledger.hold(now, hold, owner)) {
                Some(HoldAnswer::Held { devices, .. }) => {
                    assert_eq!(self.hosts[host].occupied & devices, 0, "job {number} is double-booked");
                    assert_eq!(devices.count_ones(), u32::from(hold.count));
                    self.hosts[host].occupied |= devices;
                    // Half of the jobs never show in a sample, so only the reservation protects them.
                    self.hosts[host].visible |= devices * (number % 2);
                    let millis = if self.dice.below(500) == 0 { 60_000 } else { self.dice.below(2_000) };
                    job.phase = Phase::Running(host, Hold { running_on: devices, ..hold }, self.later(millis));
                    Some(millis.min(1_000))
                }
                Some(HoldAnswer::Settling) | None => Some(100),
                Some(HoldAnswer::Unavailable | HoldAnswer::WrongDaemon) => {
                    self.totals.too_late += 1;
                    None
                }
            },
            Phase::Running(host, hold, ends) if now < ends => {
                self.on(host, |daemon| daemon.ledger.hold(now, hold, owner));
                Some(1_000)
            }
            Phase::Running(host, hold, _) => {
                self.hosts[host].occupied &= !hold.running_on;
                self.hosts[host].visible &= !hold.running_on;
                // One holder in ten is killed with its job.
                if self.dice.below(10) != 0 {
                    self.on(host, |daemon| daemon.ledger.release(now, hold.request, 0));
                }
                self.totals.completed += 1;
                None
            }
        }
    }

    fn ask(&mut self, number: u32, job: &mut Job, host: usize, claim: Claim) -> usize {
        let answer = self.claim(number, job.origin, id(host), claim);
        match job.waiter.interpret(self.now, id(host), answer) {
            None => 50,
            Some(Verdict::Unreserved) => panic!("a current daemon answered Open"),
            Some(Verdict::Granted(_)) => {
                for (other, cancellation) in job.waiter.cancel(false, |other| other != id(host)) {
                    self.claim(number, job.origin, other, cancellation);
                }
                let Claim { request, fitting, count, .. } = claim;
                let hold = Hold { host: id(host), request, fitting, count, running_on: 0, age_seconds: 0 };
                job.phase = Phase::LoggingIn(host, hold);
                if self.dice.below(1_000) == 0 { 130_000 } else { self.dice.below(300) }
            }
            Some(Verdict::Blocked(_)) if host + 1 < GPU_HOSTS => {
                job.phase = Phase::Asking(host + 1, job.waiter.ask(self.now, id(host + 1), GPUS));
                0
            }
            Some(Verdict::Blocked(_)) => {
                job.phase = Phase::Paused;
                job.waiter.end_round(self.now).unwrap().as_millis() as usize
            }
        }
    }

    fn claim(&mut self, pid: u32, origin: usize, target: NodeId, claim: Claim) -> Option<ClaimAnswer> {
        let now = self.now;
        self.on(origin, |daemon| daemon.claim(now, id(origin), target, claim, Some(pid))).flatten()
    }

    /// Calls the daemon of `host`, if it is running, and carries out its output.
    fn on<T>(&mut self, host: usize, call: impl FnOnce(&mut Endpoint) -> T) -> Option<T> {
        let daemon = self.hosts[host].daemon.as_mut()?;
        let result = call(daemon);
        let (messages, topics) = (daemon.flush(self.now, id(host)), daemon.take_events());
        for (to, message) in messages {
            self.send(host, to.as_u64() as usize, message);
        }
        for topic in topics {
            match topic {
                Topic::Sample => {
                    self.schedule(30, Event::Sample(host));
                }
                Topic::Waiter(number) => {
                    if let Some(job) = self.jobs.get_mut(&number).filter(|job| matches!(job.phase, Phase::Paused)) {
                        job.due = self.now;
                        self.schedule(0, Event::Step(number));
                    }
                }
            }
        }
        Some(result)
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let is_connected = self.hosts[from].cut_off_until.max(self.hosts[to].cut_off_until) <= self.now;
        if is_connected && self.dice.below(100) >= LOSS_PERCENT {
            let millis = if self.dice.below(50) == 0 { self.dice.below(900) } else { 1 };
            self.schedule(millis, Event::Deliver { from, to, message });
        }
    }
}

#[test]
fn no_double_booking_or_starvation() {
    let totals = Simulation::run(1);
    assert_eq!(totals.completed + totals.cancelled + totals.too_late, JOBS);
    assert!(totals.completed > 9_000 && (1..50).contains(&totals.too_late), "{totals:?}");
    assert!(totals.cancelled > 100 && totals.restarts > 20 && totals.partitions > 20, "{totals:?}");
}
