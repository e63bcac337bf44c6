//! One launch of a job, and its holders. It carries the real waiter's claims to the hosts that the real start policy allows, in
//! the order of `launch::reserve` and `jobs::execution`.

use std::time::Duration;

use peermon::model::job::{AnswerDetails, ClaimIntent, HostedJob, JobRequest, Resources, WaitReason};
use peermon::model::reservation::{HoldReservationAnswer, HoldReservationRequest, ProcessToken, RequestId, WaitStatus};
use peermon::model::{Claim, ClaimAnswer, ClaimOrder, SubmissionKey, Timestamp};
use peermon::scheduler::dispatch::evidence::Placement;
use peermon::scheduler::dispatch::similarity;
use peermon::scheduler::reservation::forwarder::OutgoingClaim;
use peermon::scheduler::reservation::ledger::{JOB_START_TIMEOUT, ReservationOwner};
use peermon::scheduler::reservation::local_queue::QueueClient;
use peermon::scheduler::reservation::waiter::{ClaimOutcome, WaitLimit, Waiter};

use super::lab::{Lab, WorkloadEvent, node};
use super::login::Logins;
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

/// A job as it was submitted.
#[derive(Clone)]
pub struct Submission {
    pub stream_index: usize,
    pub stream: Stream,
    pub request: JobRequest,
    pub submitted: Duration,
    /// What the scheduler makes of its command line.
    pub program: String,
    pub attempt: u32,
    pub previous_attempt: Option<Placement>,
}

impl Submission {
    pub fn new(lab: &mut Lab, stream_index: usize) -> Self {
        let stream = lab.scenario.streams[stream_index];
        let request = JobRequest {
            id: lab.next_job_id(),
            label: String::new(),
            resources: Resources { gpus: stream.gpus, gpu_share_mib: stream.gpu_share_mib, ..Resources::default() },
            min_free_memory_mib: 0,
            hosts: stream.hosts,
            time_limit_seconds: None,
            age_seconds: 0,
            shape: u64::from(stream.gpu_share_mib) << 32 | u64::from(stream.gpus) << 16 | u64::from(stream.hosts),
            is_first: stream.is_first,
        };

        let seed = request.id.as_u64().to_string();
        let words =
            lab.scenario.command.iter().map(|word| word.replace("PROGRAM", stream.program).replace("SEED", &seed));
        let program = similarity::program(&words.collect::<Vec<_>>());
        Self { stream_index, stream, request, submitted: lab.time(), program, attempt: 1, previous_attempt: None }
    }
}

pub struct Job {
    pub origin: usize,
    pub deadline: Timestamp,
    /// Also its process id.
    number: u32,
    uid: u32,
    pub submission: Submission,
    pub logins: Logins,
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
    pub fn new(lab: &mut Lab, number: u32, submission: Submission) -> Self {
        let stream = submission.stream;
        let id = RequestId { expects_holder: true, waiter: number, attempt: 0 };
        Self {
            origin: lab.origin(stream.user),
            deadline: lab.now,
            number,
            uid: lab.scenario.uid(stream.user),
            logins: Logins::new(lab, &submission),
            submission,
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

    /// Returns the time until the next step, or `None` if the process has ended.
    pub fn step(&mut self, lab: &mut Lab) -> Option<Duration> {
        Some(match self.phase {
            Phase::Paused if lab.scenario.has_unreliable_clients && lab.rng.number_below(200) == 0 => {
                lab.outcome.killed_waiters += 1;
                lab.submit(self.submission.stream_index);
                return None;
            }
            Phase::Paused => {
                let hosts = self.logins.candidates(lab, &self.submission).ok()?;
                self.begin_round(lab, hosts)
            }
            Phase::Claiming { host, claim, poll_interval } => self.poll(lab, host, claim, poll_interval),
            Phase::LoggingIn => self.finish_login(lab)?,
            Phase::Running { since } => {
                let age_seconds = (lab.time() - since).as_secs() as u32;
                for (host, hold) in &self.holds {
                    self.hold(lab, *host, HoldReservationRequest { age_seconds, ..*hold });
                }
                RENEWAL_INTERVAL
            }
        })
    }

    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    pub fn end(&mut self, lab: &mut Lab) {
        self.logins.end_program(lab, &self.submission);
        self.account(lab.time(), &mut lab.outcome);
        // One holder in ten is killed with its job.
        let releases = lab.rng.number_below(10) != 0;
        self.vacate(lab, releases);
    }

    /// Adds the time for which it has run or waited.
    pub fn account(&self, time: Duration, outcome: &mut Outcome) {
        let outcome = &mut outcome.streams[self.submission.stream_index];
        if let Phase::Running { since } = self.phase {
            let gpus = f64::from(self.submission.stream.gpus) * f64::from(self.submission.stream.hosts);
            outcome.gpu_hours += gpus * (time - since).div_duration_f64(HOUR);
        } else {
            outcome.unfinished_waits.push(time - self.submission.submitted);
        }
    }

    fn queue_client(&self) -> QueueClient {
        QueueClient { uid: self.uid, token: ProcessToken(self.number.into()), pid: Some(self.number) }
    }

    fn user_name(&self) -> String {
        self.uid.to_string()
    }

    /// Returns whether the job has its turn.
    fn report_waiting(&self, lab: &mut Lab, reason: Option<WaitReason>) -> bool {
        let time = lab.queue_time();
        let submitted = SubmissionKey(self.submission.submitted.as_micros() as u64);
        let status = WaitStatus { submitted, reason, is_avoiding_hosts: false };
        let request = self.submission.request.clone();
        let has_turn = lab.with_daemon(self.origin, |daemon| {
            daemon.queue.report_waiting(time, self.queue_client(), request, status).unwrap().has_turn
        });
        has_turn == Some(true)
    }

    fn begin_round(&mut self, lab: &mut Lab, hosts: Vec<usize>) -> Duration {
        if !self.report_waiting(lab, None) {
            if lab.scenario.is_night {
                // A declined job has taken the turn back, and a late grant must not stay with this one.
                self.release_keeping_position(lab, |_| true);
            }
            return SUBSCRIPTION_LIFETIME;
        }
        self.remaining_hosts = hosts.into_iter().rev().collect();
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
        if let Some(details) = details {
            self.waiter.record_answer_details(lab.now, node(host), details);
        }
        let host_count = usize::from(self.submission.stream.hosts);
        match self.waiter.interpret_answer(lab.now, node(host), answer) {
            None => {
                self.phase = Phase::Claiming { host, claim, poll_interval: (2 * poll_interval).min(POLL_INTERVAL_MAX) };
                poll_interval
            }
            Some(ClaimOutcome::Granted(_)) => {
                let Claim { request, fitting: acceptable_gpus, count, .. } = claim;
                let (active_gpu_mask, age_seconds) = (0, 0);
                let hold = HoldReservationRequest {
                    host: node(host),
                    request: request.encode(),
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
        self.report_waiting(lab, Some(WaitReason::Starting));
        self.release_keeping_position(lab, |host| !granting.contains(&host));
        let time = lab.queue_time();
        lab.with_daemon(self.origin, |daemon| {
            daemon.queue.dequeue(time, self.queue_client(), &[self.submission.request.id])
        });
        self.phase = Phase::LoggingIn;
        let is_slow = lab.scenario.has_unreliable_clients && lab.rng.number_below(1_000) == 0;
        let duration =
            lab.rng.duration_below(LOGIN_TIME_MAX) + if is_slow { JOB_START_TIMEOUT } else { Duration::ZERO };
        lab.note_change(duration);
        duration
    }

    /// Returns `None` if the launch gives up.
    fn finish_login(&mut self, lab: &mut Lab) -> Option<Duration> {
        lab.note_change(Duration::ZERO);
        let Ok(has_new_refusals) = self.logins.end_search(lab, &self.submission) else {
            for (host, claim) in self.waiter.cancel_claims(false, |_| true) {
                self.send_claim(lab, host.as_u64() as usize, claim);
            }
            return None;
        };
        if has_new_refusals {
            return Some(self.start_over(lab));
        }

        let first_host = self.holds[0].0;
        let Err(failure) = self.logins.log_in(lab, &self.submission, first_host) else {
            return Some(self.take_over(lab));
        };

        for (_, claim) in self.waiter.cancel_claims(false, |host| host == node(first_host)) {
            self.send_claim(lab, first_host, claim);
        }
        self.logins.recover(lab, &self.submission, node(first_host), failure).ok()?;
        Some(self.start_over(lab))
    }

    fn start_over(&mut self, lab: &mut Lab) -> Duration {
        self.vacate(lab, true);
        self.release_keeping_position(lab, |_| true);
        self.phase = Phase::Paused;
        RETRY_INTERVAL
    }

    fn take_over(&mut self, lab: &mut Lab) -> Duration {
        while let Some(index) = self.holds.iter().position(|(_, hold)| hold.active_gpu_mask == 0) {
            let (host, hold) = self.holds[index];
            match lab.is_reachable(self.origin, host).then(|| self.hold(lab, host, hold)).flatten() {
                Some(HoldReservationAnswer::Held { devices, .. }) => {
                    assert_eq!(devices.count_ones(), u32::from(hold.count));
                    lab.hosts[host].occupy(self.number, self.uid, devices, self.submission.stream.gpu_share_mib);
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
                    return self.start_over(lab);
                }
            }
        }
        self.phase = Phase::Running { since: lab.time() };
        let wait = lab.time() - self.submission.submitted;
        lab.outcome.streams[self.submission.stream_index].waits.push(wait);
        let length = self.logins.start_program(lab, &self.submission);
        lab.plan(length, WorkloadEvent::End(self.number));
        if matches!(self.submission.stream.arrivals, Arrivals::Backlog(_)) {
            lab.submit(self.submission.stream_index);
        }
        RENEWAL_INTERVAL
    }

    fn hold(&self, lab: &mut Lab, host: usize, hold: HoldReservationRequest) -> Option<HoldReservationAnswer> {
        let owner = ReservationOwner { uid: self.uid, pid: Some(self.number), name: Some(self.user_name()) };
        let JobRequest { id, resources, hosts, time_limit_seconds, .. } = self.submission.request;
        let job = HostedJob { id, label: String::new(), resources, hosts, time_limit_seconds, leader_pid: self.number };
        let now = lab.now;
        let foreign_pids = lab.hosts[host].foreign_pids(self.number, self.uid, hold.active_gpu_mask);
        lab.with_daemon(host, |daemon| {
            let answer = daemon.ledger.hold(now, hold, owner, job);
            daemon.ledger.set_foreign_pids(hold.request, self.uid, foreign_pids);
            answer
        })
    }

    fn vacate(&mut self, lab: &mut Lab, releases: bool) {
        for (host, hold) in std::mem::take(&mut self.holds) {
            lab.hosts[host].vacate(self.number);
            let now = lab.now;
            if releases {
                lab.with_daemon(host, |daemon| daemon.ledger.release_reservation(now, hold.request, self.uid));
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
        let omits_date = lab.scenario.policy == Policy::NoDates;
        lab.with_daemon(self.origin, |daemon| {
            let mut details =
                daemon.queue.claim_details(time, self.uid, self.user_name(), &self.submission.request, intent);
            if omits_date {
                let (ClaimOrder::SingleHost { date_unix_seconds: second }
                | ClaimOrder::MultiHost { first_turn_unix_seconds: second }
                | ClaimOrder::Interactive { first_turn_unix_seconds: second }) = &mut details.order;
                *second = details.submitted_unix_micros / 1_000_000;
            }
            let outgoing = OutgoingClaim { host: node(host), claim, details };
            daemon.forward_claim(time.now, node(self.origin), &outgoing, Some(self.number))
        })?
    }
}
