//! One job's command and holders. It calls the daemons in the order of `launch::reserve` and `launch::job::execution`.

use std::time::Duration;

use peermon::model::job::{AnswerDetails, ClaimIntent, HeldJob, JobId, JobRequest, Resources};
use peermon::model::reservation::{HoldReservationAnswer, HoldReservationRequest, ProcessToken, RequestId, WaitStatus};
use peermon::model::{Claim, ClaimAnswer, Timestamp};
use peermon::scheduler::reservation::forwarder::OutgoingClaim;
use peermon::scheduler::reservation::ledger::{JOB_START_TIMEOUT, ReservationOwner};
use peermon::scheduler::reservation::local_queue::QueueClient;
use peermon::scheduler::reservation::waiter::{ClaimOutcome, WaitLimit, Waiter};

use super::lab::{LOGIN_HOSTS, Lab, WorkloadEvent, node};
use super::scenario::{Arrivals, HOUR, Outcome, Policy, Stream};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(32);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const SUBSCRIPTION_LIFETIME: Duration = Duration::from_secs(30);
const LOGIN_TIME_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum Phase {
    /// Between rounds, or waiting for its turn.
    Paused,
    Claiming {
        host: usize,
        claim: Claim,
        poll_interval: Duration,
    },
    LoggingIn,
    Running {
        since: Duration,
    },
}

pub struct Job {
    pub origin: usize,
    pub deadline: Timestamp,
    /// Also its process id.
    number: u32,
    stream_index: usize,
    stream: Stream,
    request: JobRequest,
    submitted: Duration,
    waiter: Waiter,
    phase: Phase,
    was_woken: bool,
    /// The hosts still to ask in this round, last first.
    remaining_hosts: Vec<usize>,
    has_had_partial_grant: bool,
    /// `active_gpu_mask` is set once the hold has been accepted.
    holds: Vec<(usize, HoldReservationRequest)>,
}

impl Job {
    pub fn new(lab: &Lab, number: u32, stream_index: usize) -> Self {
        let mut stream = lab.scenario.streams[stream_index];
        let origin = lab.scenario.gpu_hosts + stream.user as usize % LOGIN_HOSTS;
        if lab.scenario.policy == Policy::ArrivalOrder {
            stream.user = 0;
        }
        let id = RequestId { expects_holder: true, waiter: number, attempt: 0 };
        let request = JobRequest {
            id: JobId::from_random(number.into()),
            label: String::new(),
            resources: Resources { gpus: stream.gpus, ..Resources::default() },
            min_free_memory_mib: 0,
            hosts: stream.hosts,
            time_limit_seconds: None,
            age_seconds: 0,
            shape: u64::from(stream.gpus) << 16 | u64::from(stream.hosts),
        };
        Self {
            origin,
            deadline: lab.now,
            number,
            stream_index,
            stream,
            request,
            submitted: lab.time(),
            waiter: Waiter::new(lab.now, id, stream.gpus, WaitLimit::Forever).with_job(stream.hosts, false),
            phase: Phase::Paused,
            was_woken: false,
            remaining_hosts: Vec::new(),
            has_had_partial_grant: false,
            holds: Vec::new(),
        }
    }

    /// Returns whether the job takes its next step now. Otherwise the event waits in its subscription.
    pub fn wake(&mut self, now: Timestamp) -> bool {
        let is_paused = matches!(self.phase, Phase::Paused);
        self.was_woken = !is_paused;
        if is_paused {
            self.deadline = now;
        }
        is_paused
    }

    /// Returns the time until the next step, or `None` if the process has been killed.
    pub fn step(&mut self, lab: &mut Lab) -> Option<Duration> {
        Some(match self.phase {
            Phase::Paused if lab.scenario.has_unreliable_clients && lab.rng.number_below(200) == 0 => {
                lab.outcome.killed_waiters += 1;
                lab.submit(self.stream_index);
                return None;
            }
            Phase::Paused => self.begin_round(lab),
            Phase::Claiming { host, claim, poll_interval } => self.poll(lab, host, claim, poll_interval),
            Phase::LoggingIn => self.take_over(lab),
            Phase::Running { since } => {
                let age_seconds = (lab.time() - since).as_secs() as u32;
                for (host, hold) in &self.holds {
                    self.hold(lab, *host, HoldReservationRequest { age_seconds, ..*hold });
                }
                RENEWAL_INTERVAL
            }
        })
    }

    pub fn end(&mut self, lab: &mut Lab) {
        self.account(lab.time(), &mut lab.outcome);
        // One holder in ten is killed with its job.
        let releases = lab.rng.number_below(10) != 0;
        self.vacate(lab, releases);
    }

    /// Adds the time for which it has run or waited.
    pub fn account(&self, time: Duration, outcome: &mut Outcome) {
        let outcome = &mut outcome.streams[self.stream_index];
        if let Phase::Running { since } = self.phase {
            let gpus = f64::from(self.stream.gpus) * f64::from(self.stream.hosts);
            outcome.gpu_hours += gpus * (time - since).div_duration_f64(HOUR);
        } else {
            outcome.unfinished_waits.push(time - self.submitted);
        }
    }

    fn queue_client(&self) -> QueueClient {
        QueueClient { uid: self.stream.user, token: ProcessToken(self.number.into()), pid: Some(self.number) }
    }

    fn user_name(&self) -> String {
        self.stream.user.to_string()
    }

    fn begin_round(&mut self, lab: &mut Lab) -> Duration {
        let (time, submitted_unix_micros) = (lab.queue_time(), self.submitted.as_micros() as u64);
        let status = WaitStatus { submitted_unix_micros, reason: None, is_avoiding_hosts: false };
        let has_turn = lab.with_daemon(self.origin, |daemon| {
            self.stream.is_older
                || daemon
                    .queue
                    .report_waiting(time, self.queue_client(), self.request.clone(), status)
                    .unwrap()
                    .has_turn
        });
        if has_turn != Some(true) {
            return SUBSCRIPTION_LIFETIME;
        }
        self.remaining_hosts = (0..lab.scenario.gpu_hosts).rev().collect();
        if !self.has_had_partial_grant {
            lab.rng.shuffle(&mut self.remaining_hosts);
        }
        self.ask_next_host(lab)
    }

    fn ask_next_host(&mut self, lab: &mut Lab) -> Duration {
        let Some(host) = self.remaining_hosts.pop() else { return self.end_failed_round(lab) };
        let claim = self.waiter.build_claim(lab.now, node(host), lab.all_gpus());
        self.poll(lab, host, claim, POLL_INTERVAL_MIN)
    }

    fn poll(&mut self, lab: &mut Lab, host: usize, claim: Claim, poll_interval: Duration) -> Duration {
        let (answer, details) = self.send_claim(lab, host, claim).unzip();
        if let Some(details) = details.filter(|_| !self.stream.is_older) {
            self.waiter.record_answer_details(lab.now, node(host), details);
        }
        let host_count = usize::from(self.stream.hosts);
        match self.waiter.interpret_answer(lab.now, node(host), answer) {
            None => {
                self.phase = Phase::Claiming { host, claim, poll_interval: (2 * poll_interval).min(POLL_INTERVAL_MAX) };
                poll_interval
            }
            Some(ClaimOutcome::Unreserved) => panic!("a current daemon answered Open"),
            Some(ClaimOutcome::Granted(_)) => {
                let Claim { request, fitting: acceptable_gpus, count, .. } = claim;
                let (active_gpu_mask, age_seconds) = (0, 0);
                let hold = HoldReservationRequest {
                    host: node(host),
                    request,
                    acceptable_gpus,
                    count,
                    active_gpu_mask,
                    age_seconds,
                };
                self.holds.push((host, hold));
                if self.holds.len() == host_count { self.log_in(lab) } else { self.ask_next_host(lab) }
            }
            Some(ClaimOutcome::Blocked(_)) => {
                let is_hopeless = self.holds.len() + self.remaining_hosts.len() < host_count;
                if self.has_had_partial_grant && !self.waiter.is_probing() && is_hopeless {
                    return self.end_failed_round(lab);
                }
                self.ask_next_host(lab)
            }
        }
    }

    fn end_failed_round(&mut self, lab: &mut Lab) -> Duration {
        self.has_had_partial_grant |= !std::mem::take(&mut self.holds).is_empty();
        for (host, claim) in self.waiter.cancel_partial_grants() {
            self.send_claim(lab, host.as_u64() as usize, claim);
        }
        let mut skipped = std::mem::take(&mut self.remaining_hosts);
        skipped.retain(|host| self.waiter.set_aside_hosts().all(|chosen| chosen != node(*host)));
        self.release_keeping_position(lab, |host| skipped.contains(&host));
        self.phase = Phase::Paused;
        let delay = self.waiter.end_round(lab.now).unwrap();
        if std::mem::take(&mut self.was_woken) { Duration::from_millis(1) } else { delay }
    }

    fn log_in(&mut self, lab: &mut Lab) -> Duration {
        let granting: Vec<usize> = self.holds.iter().map(|(host, _)| *host).collect();
        self.release_keeping_position(lab, |host| !granting.contains(&host));
        let time = lab.queue_time();
        lab.with_daemon(self.origin, |daemon| daemon.queue.dequeue(time, self.queue_client(), &[self.request.id]));
        self.phase = Phase::LoggingIn;
        let is_slow = lab.scenario.has_unreliable_clients && lab.rng.number_below(1_000) == 0;
        let duration =
            lab.rng.duration_below(LOGIN_TIME_MAX) + if is_slow { JOB_START_TIMEOUT } else { Duration::ZERO };
        lab.note_change(duration);
        duration
    }

    fn take_over(&mut self, lab: &mut Lab) -> Duration {
        lab.note_change(Duration::ZERO);
        while let Some(index) = self.holds.iter().position(|(_, hold)| hold.active_gpu_mask == 0) {
            let (host, hold) = self.holds[index];
            match lab.is_reachable(self.origin, host).then(|| self.hold(lab, host, hold)).flatten() {
                Some(HoldReservationAnswer::Held { devices, .. }) => {
                    assert_eq!(lab.hosts[host].occupied_gpus & devices, 0, "job {} is double-booked", self.number);
                    assert_eq!(devices.count_ones(), u32::from(hold.count));
                    lab.hosts[host].occupied_gpus |= devices;
                    // Half of the jobs never show in a sample, so only the reservation protects them.
                    lab.hosts[host].visibly_busy_gpus |= devices * (self.number % 2);
                    self.holds[index].1.active_gpu_mask = devices;
                }
                Some(HoldReservationAnswer::NotReady) | None => {
                    for (host, hold) in self.holds.iter().filter(|(_, hold)| hold.active_gpu_mask != 0) {
                        self.hold(lab, *host, *hold);
                    }
                    return RETRY_INTERVAL;
                }
                Some(HoldReservationAnswer::Unavailable | HoldReservationAnswer::WrongDaemon) => {
                    lab.outcome.lost_grants += 1;
                    self.vacate(lab, true);
                    self.release_keeping_position(lab, |_| true);
                    self.phase = Phase::Paused;
                    return RETRY_INTERVAL;
                }
            }
        }
        self.phase = Phase::Running { since: lab.time() };
        let wait = lab.time() - self.submitted;
        lab.outcome.streams[self.stream_index].waits.push(wait);
        lab.plan(self.stream.length, WorkloadEvent::End(self.number));
        if matches!(self.stream.arrivals, Arrivals::Backlog(_)) {
            lab.submit(self.stream_index);
        }
        RENEWAL_INTERVAL
    }

    fn hold(&self, lab: &mut Lab, host: usize, hold: HoldReservationRequest) -> Option<HoldReservationAnswer> {
        let owner = ReservationOwner { uid: self.stream.user, pid: Some(self.number), name: Some(self.user_name()) };
        let JobRequest { id, resources, hosts, time_limit_seconds, .. } = self.request;
        let job = HeldJob { id, label: String::new(), resources, hosts, time_limit_seconds, leader_pid: self.number };
        let now = lab.now;
        lab.with_daemon(host, |daemon| {
            if self.stream.is_older {
                daemon.ledger.hold(now, hold, owner)
            } else {
                daemon.ledger.hold_job(now, hold, owner, job)
            }
        })
    }

    fn vacate(&mut self, lab: &mut Lab, releases: bool) {
        for (host, hold) in std::mem::take(&mut self.holds) {
            lab.hosts[host].occupied_gpus &= !hold.active_gpu_mask;
            lab.hosts[host].visibly_busy_gpus &= !hold.active_gpu_mask;
            let now = lab.now;
            if releases {
                lab.with_daemon(host, |daemon| daemon.ledger.release_reservation(now, hold.request, self.stream.user));
            }
        }
    }

    fn release_keeping_position(&mut self, lab: &mut Lab, is_selected: impl Fn(usize) -> bool) {
        for (host, claim) in self.waiter.cancel_claims(true, |host| is_selected(host.as_u64() as usize)) {
            self.send_claim(lab, host.as_u64() as usize, claim);
        }
    }

    fn send_claim(&self, lab: &mut Lab, host: usize, claim: Claim) -> Option<(ClaimAnswer, AnswerDetails)> {
        let has_intent = lab.scenario.policy != Policy::NoSettingAside;
        let intent = if has_intent { self.waiter.intent(node(host)) } else { ClaimIntent::default() };
        let time = lab.queue_time();
        lab.with_daemon(self.origin, |daemon| {
            let details = (!self.stream.is_older)
                .then(|| daemon.queue.claim_details(time, self.stream.user, self.user_name(), &self.request, intent));
            let outgoing = OutgoingClaim { host: node(host), claim, details };
            daemon.forward_claim(time.now, node(self.origin), &outgoing, Some(self.number))
        })?
    }
}
