//! Connects local clients to the reservations of GPUs, CPUs and memory.
//!
//! The core thread owns the reservation *endpoint*, which includes the *ledger* of what this host has granted and the
//! queue of the jobs that wait here. A waiting job sends a *claim* to ask a host for a grant. Once the job starts,
//! its *holder* process keeps the grant with *hold* requests. See `docs/internals/reservations.md`.

pub(super) mod user_names;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{self, Receiver};

use super::clients::snapshot::CoreThreadBusyError;
use super::command::{CoreCommand, ReservationCall, ReservationOperation};
use super::demo_users;
use super::net::transport::Transport;
use super::waker::{Waker, WakingSender};
use crate::cluster::gossip::NodeInput;
use crate::config::DaemonSettings;
use crate::facts::{GpuReservation, HostFacts, QueueState, SchedulingPolicy};
use crate::model::job::{HostedJob, WAITING_JOBS_PER_USER_MAX};
use crate::model::reservation::{
    HoldReservationAnswer, HoldReservationRequest, JobLimits, QueueReply, QueueRequest, SubscriptionTopic,
};
use crate::model::{NodeId, Timestamp};
use crate::os::clock;
use crate::os::process::processes;
use crate::scheduler::placement::pending::{ClientProcess, UserId};
use crate::scheduler::reservation::endpoint::ReservationEndpoint;
use crate::scheduler::reservation::forwarder::OutgoingClaim;
use crate::scheduler::reservation::ledger::{HostLimits, HostSample, ReservationOwner};
use crate::scheduler::reservation::local_queue::{ClockReadings, QueueClient, QueueFull};
use crate::wire::client::Reply;
use user_names::UserNameCache;

/// A core thread that takes longer to answer is stalled.
const CORE_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Minimum time between two reports caused by reservations. Each report goes to all hosts.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Minimum time between runs of the timers while nothing is reserved or claimed.
const IDLE_TICK_INTERVAL: Duration = Duration::from_secs(1);

/// Period of the checks for dead and stopped processes in the local queue.
const QUEUE_TICK_INTERVAL: Duration = Duration::from_millis(500);

/// Creates the core thread's end, which answers requests, and the client thread's end, which waits for the answers.
pub(super) fn create_service_and_handle(
    core_commands: WakingSender<CoreCommand>,
) -> io::Result<(ReservationService, ReservationServiceHandle)> {
    let (sender, events) = channel::unbounded();
    let waker = Arc::new(Waker::new()?);
    let service = ReservationService {
        events: WakingSender { sender, waker: Arc::clone(&waker) },
        names: UserNameCache::default(),
        state_at_last_tick: ReportedState::default(),
        next_idle_tick: clock::now(),
        next_queue_tick: clock::now(),
        next_report_time: clock::now(),
        is_report_due: false,
    };
    Ok((service, ReservationServiceHandle { core_commands, events, waker, overdue_reply_receiver: None }))
}

/// The client thread's end.
#[derive(Debug)]
pub(crate) struct ReservationServiceHandle {
    core_commands: WakingSender<CoreCommand>,
    events: Receiver<SubscriptionTopic>,
    /// Readable when there are events, or the daemon is stopping.
    pub(super) waker: Arc<Waker>,
    /// The reply channel of the last call that timed out.
    overdue_reply_receiver: Option<Receiver<Reply>>,
}

impl ReservationServiceHandle {
    pub(super) fn call_core_thread(&mut self, client: ClientProcess, operation: ReservationOperation) -> Reply {
        // After a timeout, refuse calls at once until the late reply arrives, so that a stalled core does not cost each
        // client a second. That reply is never read: its presence in the channel shows that the core has recovered.
        if self.overdue_reply_receiver.as_ref().is_none_or(|pending_reply| !pending_reply.is_empty()) {
            let (reply, replies) = channel::bounded(1);
            // The core thread ends only with the process.
            let _ = self.core_commands.send(CoreCommand::Reservation(ReservationCall { operation, client, reply }));
            match replies.recv_timeout(CORE_REPLY_TIMEOUT) {
                Ok(reply) => return reply,
                Err(_) => self.overdue_reply_receiver = Some(replies),
            }
        }
        Reply::Refused(CoreThreadBusyError.to_string())
    }

    pub fn take_events(&self) -> Vec<SubscriptionTopic> {
        self.waker.clear();
        self.events.try_iter().collect()
    }
}

/// A change of this state causes a report to the other hosts.
#[derive(Debug, Default, PartialEq, Eq)]
struct ReportedState {
    gpu_reservations: Vec<GpuReservation>,
    queue: QueueState,
}

/// The core thread's end.
#[derive(Debug)]
pub(super) struct ReservationService {
    events: WakingSender<SubscriptionTopic>,
    names: UserNameCache,
    state_at_last_tick: ReportedState,
    next_idle_tick: Timestamp,
    next_queue_tick: Timestamp,
    next_report_time: Timestamp,
    is_report_due: bool,
}

impl ReservationService {
    /// The user's cached name, which outlasts an outage of the name service. The first call starts the lookup.
    pub fn user_name(&mut self, UserId(uid): UserId) -> Option<String> {
        self.names.get(uid)
    }

    pub fn handle_reservation_call(&mut self, transport: &mut Transport, call: ReservationCall) {
        let now = clock::now();
        let local_id = transport.membership.node().id();
        let UserId(uid) = call.client.user;
        let uid = demo_users::simulated_uid(&call).unwrap_or(uid);
        let pid = if call.client.is_identified() { u32::try_from(call.client.process).ok() } else { None };

        let reply = transport.membership.update_reservations(now, |endpoint| match call.operation {
            ReservationOperation::Queue(request) => self.answer_queue_request(endpoint, local_id, uid, pid, request),
            ReservationOperation::Subscribe(SubscriptionTopic::Queue(token)) => {
                endpoint.queue.record_activity(read_clocks(), QueueClient { uid, token, pid });
                Reply::Ack
            }
            ReservationOperation::Release(request) => {
                endpoint.ledger.release_reservation(now, request, uid);
                Reply::Ack
            }
            ReservationOperation::RecordGpuProcesses(mut listed) => {
                endpoint.ledger.record_gpu_processes(now, &mut listed, processes::is_alive);
                Reply::GpuProcesses(listed)
            }
            ReservationOperation::Subscribe(topic) => {
                // The GPU sensor subscribes to requests for a sample. Request one at once if the ledger has none.
                if topic == SubscriptionTopic::Sample && !endpoint.ledger.has_gpu_sample() {
                    let _ = self.events.send(topic);
                }
                Reply::Ack
            }
        });

        // The client thread may have stopped waiting.
        let _ = call.reply.send(reply);
    }

    fn answer_queue_request(
        &mut self,
        endpoint: &mut ReservationEndpoint,
        local_id: NodeId,
        uid: u32,
        pid: Option<u32>,
        request: QueueRequest,
    ) -> Reply {
        let time = read_clocks();
        let client = |token| QueueClient { uid, token, pid };
        let to_queue_full_reply = |QueueFull| QueueReply::Full(WAITING_JOBS_PER_USER_MAX as u32);

        let reply = match request {
            QueueRequest::Enqueue(token, jobs) => {
                endpoint.queue.enqueue(time, client(token), jobs).err().map(to_queue_full_reply)
            }
            QueueRequest::Dequeue(token, ids) => {
                endpoint.queue.dequeue(time, client(token), &ids);
                None
            }
            QueueRequest::Turns(token) => Some(QueueReply::Turns(endpoint.queue.turns(time, client(token)))),
            QueueRequest::Wait(token, job, status) => Some(
                endpoint
                    .queue
                    .report_waiting(time, client(token), job, status)
                    .map_or_else(to_queue_full_reply, QueueReply::Position),
            ),
            QueueRequest::Claim(host, claim, job, intent) => {
                // While the user's name is being looked up, the claim is not forwarded and has no answer. The client
                // repeats it until it gets one.
                let answer = self.names.name_or_uid_fallback(time.now, uid).and_then(|user| {
                    let details = endpoint.queue.claim_details(time, uid, user, &job, intent);
                    endpoint.forward_claim(time.now, local_id, &OutgoingClaim { host, claim, details }, pid)
                });
                let (answer, details) = answer.unzip();
                Some(QueueReply::Claimed(answer, details.unwrap_or_default()))
            }
            QueueRequest::Hold(hold, job, foreign_pids) => {
                let owner = ReservationOwner { uid, pid, name: self.names.get(uid) };
                let answer = answer_hold_request(endpoint, local_id, hold, owner, job);
                endpoint.ledger.set_foreign_pids(hold.request, uid, foreign_pids);
                let limits = JobLimits {
                    max_job_time_seconds: endpoint.ledger.limits().max_job_time_seconds,
                    gpu_memory_mib: endpoint.ledger.gpu_memory_limit_mib(hold.request),
                    other_users_gpus: endpoint.ledger.gpus_held_by_others(uid),
                };
                Some(QueueReply::Held(answer, limits))
            }
        };

        endpoint.queue.resolve_user_names(|uid| self.names.get(uid));
        reply.map_or(Reply::Ack, Reply::Queue)
    }

    /// Runs timers, sends messages and events, and reports changed reservations to other hosts.
    pub fn run(&mut self, transport: &mut Transport) {
        let now = clock::now();
        // Run the timers on every call while anything is reserved or waiting, and otherwise at most once a second.
        let is_idle = self.deadline(transport).is_none() && self.state_at_last_tick == ReportedState::default();
        let is_tick_due = !is_idle || self.next_idle_tick <= now;
        if is_tick_due {
            self.next_idle_tick = now.after(IDLE_TICK_INTERVAL);
            transport.membership.update_reservations(now, |endpoint| endpoint.tick(now, processes::is_alive));
        }
        if self.next_queue_tick <= now && !transport.membership.reservations().queue.is_idle() {
            self.next_queue_tick = now.after(QUEUE_TICK_INTERVAL);
            transport.membership.update_reservations(now, |endpoint| {
                endpoint.queue.tick(read_clocks(), processes::is_alive);
                endpoint.queue.resolve_user_names(|uid| self.names.get(uid));
            });
        }

        transport.run_membership_actions();
        if transport.membership.reservations().has_events() {
            for topic in transport.membership.take_reservation_events() {
                let _ = self.events.send(topic);
            }
        }
        if !is_tick_due {
            return;
        }

        let gpu_reservations = transport.membership.reservations().ledger.reservations().collect();
        let state = ReportedState { gpu_reservations, queue: transport.membership.queue_state() };
        self.is_report_due |= state != self.state_at_last_tick;
        self.state_at_last_tick = state;

        if self.is_report_due && self.next_report_time <= now {
            self.is_report_due = false;
            self.next_report_time = now.after(REPORT_INTERVAL_MIN);
            transport.handle_input(NodeInput::LocalStateChanged);
        }
    }

    /// When [`ReservationService::run`] is next due.
    pub fn deadline(&self, transport: &Transport) -> Option<Timestamp> {
        let reservations = transport.membership.reservations();
        let queue_tick = (!reservations.queue.is_idle()).then_some(self.next_queue_tick);
        let report = self.is_report_due.then_some(self.next_report_time);
        [reservations.next_tick_deadline(), queue_tick, report].into_iter().flatten().min()
    }
}

/// Gives the ledger the current settings and a new sample of this host's CPUs and memory.
pub(super) fn update_ledger(transport: &mut Transport, settings: &DaemonSettings, sample: &HostFacts) {
    let SchedulingPolicy { max_gpus_per_user, max_job_time_seconds } = settings.scheduling;
    let host_sample = HostSample {
        cores: u16::try_from(sample.cores.unwrap_or(0)).unwrap_or(u16::MAX),
        load: f64::from(sample.load.load1_hundredths.unwrap_or(0)) / 100.0,
        memory_total_mib: sample.memory_total_mib.unwrap_or(0),
        memory_available_mib: sample.load.memory_available_mib.unwrap_or(0),
    };

    let now = clock::now();
    transport.membership.update_reservations(now, |ReservationEndpoint { ledger, .. }| {
        ledger.set_limits(HostLimits { max_gpus_per_user, max_job_time_seconds });
        ledger.set_user_name_sharing(
            settings.user_sharing.publishes_user_count && settings.user_sharing.publishes_user_names,
        );
        ledger.record_host_sample(now, host_sample);
    });
}

fn answer_hold_request(
    endpoint: &mut ReservationEndpoint,
    local_id: NodeId,
    hold: HoldReservationRequest,
    owner: ReservationOwner,
    job: HostedJob,
) -> HoldReservationAnswer {
    // Refuse a request that names another host. A running job is exempt, because this host's id changes with its
    // address. A running job sends a nonzero mask even if it uses no GPU.
    if hold.host != local_id && hold.active_gpu_mask == 0 {
        return HoldReservationAnswer::WrongDaemon;
    }
    endpoint.ledger.hold(clock::now(), hold, owner, job)
}

fn read_clocks() -> ClockReadings {
    ClockReadings { now: clock::now(), unix_micros: clock::unix_micros() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::job::{JobId, default_hosted_job};

    #[test]
    fn new_job_needs_the_right_daemon() {
        let hold = HoldReservationRequest {
            host: NodeId::from_u64(1),
            request: 7,
            acceptable_gpus: 1,
            count: 1,
            active_gpu_mask: 0,
            age_seconds: 0,
        };
        for (local_id, active_gpu_mask, is_refused) in [(1, 0, false), (2, 0, true), (2, 1, false)] {
            let mut endpoint = ReservationEndpoint::new(clock::now());
            let hold = HoldReservationRequest { active_gpu_mask, ..hold };
            let job = default_hosted_job(JobId::from_random(1));
            let answer =
                answer_hold_request(&mut endpoint, NodeId::from_u64(local_id), hold, ReservationOwner::default(), job);
            assert_eq!(answer == HoldReservationAnswer::WrongDaemon, is_refused, "{answer:?}");
        }
    }
}
