//! The reservation messages between a client and its daemon.
//!
//! A waiting command, the *waiter*, registers in its local daemon's queue. When it has its *turn* there, it sends
//! *claims* (reservation requests) to hosts, until one answers with a *grant*. On that host, a *holder* process takes
//! over the grant and renews it while the job runs. See `docs/internals/reservations.md`.

use std::num::NonZeroU32;
use std::time::Duration;

pub use super::claim::RequestId;
use crate::model::job::{AnswerDetails, ClaimIntent, HostedJob, JobId, JobRequest, WaitReason};
use crate::model::{Claim, ClaimAnswer, NodeId, SubmissionKey};

/// The most GPU processes in one request, which must fit in 4 KiB.
pub const GPU_PROCESSES_MAX: usize = 200;

/// The daemon states the size of a GPU process only for this long after the sample.
pub const GPU_PROCESS_SIZE_LIFETIME: Duration = Duration::from_secs(2);

/// A process that computes on one of this host's GPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GpuProcess {
    /// Its id.
    pub pid: u32,
    /// Its owner.
    pub uid: u32,
    /// A mask with only this GPU's bit set.
    pub gpu: u32,
    /// The memory that it holds on that GPU. `None` unless that is known for certain, and from a recent sample.
    pub memory_mib: Option<NonZeroU32>,
    /// Whether it may have been on that GPU before another user reserved it. The daemon sets this.
    pub came_first: bool,
}

/// Returns the lowest `count` set bits of `bits`, or all of them if there are fewer.
#[must_use]
pub fn lowest_set_bits(bits: u32, count: u8) -> u32 {
    let mut rest = bits;
    for _ in 0..count {
        rest &= rest.wrapping_sub(1);
    }
    bits ^ rest
}

/// A holder's request to take over, renew or restore a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldReservationRequest {
    /// The daemon that made the grant. One machine can run the daemons of several networks.
    pub host: NodeId,
    /// The request number of the claim.
    pub request: u64,
    /// The acceptable GPUs, in case the grant has expired.
    pub acceptable_gpus: u32,
    /// The number of GPUs needed.
    pub count: u8,
    /// The GPUs on which the job is running; zero before it starts. A job that runs without GPUs sets `Claim::JOB_SLOT`
    /// instead, a bit that is not a GPU.
    pub active_gpu_mask: u32,
    /// The age of the reservation, which a restarted daemon does not know.
    pub age_seconds: u32,
}

/// The answer to a [`HoldReservationRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldReservationAnswer {
    /// The reservation is held.
    Held {
        /// One bit per GPU.
        devices: u32,
        /// Time since any of them was last seen in use.
        idle_seconds: u32,
    },
    /// The daemon is sampling or has just restarted. Ask again.
    NotReady,
    /// The grant has expired and too few GPUs are free.
    Unavailable,
    /// Another daemon made the grant.
    WrongDaemon,
}

/// What the host allows a job whose reservation it holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobLimits {
    /// The host's `max_job_time`.
    pub max_job_time_seconds: Option<u32>,
    /// The memory that the job's share may use on its GPU. Zero if the job has its GPUs whole, or has none.
    pub gpu_memory_mib: u32,
    /// The GPUs on which a job of another user has a reservation, one bit each.
    pub other_users_gpus: u32,
}

/// An event to which a client can subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubscriptionTopic {
    /// The daemon needs a fresh GPU sample.
    Sample,
    /// A host can now satisfy this waiter.
    Waiter(u32),
    /// A request of this process has gained or lost its turn.
    Queue(ProcessToken),
}

/// A random number that identifies a client process across its connections, also where the daemon cannot see its pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessToken(pub u64);

/// The most jobs in one [`QueueRequest::Enqueue`] or [`QueueRequest::Dequeue`], which must fit in 4 KiB.
pub const JOBS_PER_REQUEST_MAX: usize = 40;

/// What a waiting command reports about its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitStatus {
    /// When the request was made. Unlike its age in seconds, this keeps the order across a restart of the daemon.
    pub submitted: SubmissionKey,
    /// Why the last round failed.
    pub reason: Option<WaitReason>,
    /// Whether it has been avoiding some hosts for 10 s or more. The user's similar requests may be able to use those
    /// hosts, so they then do not wait behind this one.
    pub is_avoiding_hosts: bool,
}

/// The place of a request in the queue of its submitting host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuePosition {
    /// Whether it may send claims.
    pub has_turn: bool,
    /// The number of earlier requests of the same user.
    pub ahead: u32,
}

/// A client request that concerns a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueRequest {
    /// Registers waiting jobs. Those that are already registered keep their places.
    Enqueue(ProcessToken, Vec<JobRequest>),
    /// Withdraws this process's registration of the jobs.
    Dequeue(ProcessToken, Vec<JobId>),
    /// Lists this process's jobs that have their turn.
    Turns(ProcessToken),
    /// Registers one job, records its status and returns its position.
    Wait(ProcessToken, JobRequest, WaitStatus),
    /// Requests a reservation for a job on a host.
    Claim(NodeId, Claim, JobRequest, ClaimIntent),
    /// Takes over, renews or restores a job's reservation on this host. The holder of a share adds the ids of its
    /// user's processes on that GPU that are not the job's.
    Hold(HoldReservationRequest, HostedJob, Vec<u32>),
}

/// The reply to a [`QueueRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueReply {
    /// To [`QueueRequest::Turns`], oldest first.
    Turns(Vec<JobId>),
    /// To [`QueueRequest::Wait`].
    Position(QueuePosition),
    /// To [`QueueRequest::Claim`]; `None` if the host has not answered yet.
    Claimed(Option<ClaimAnswer>, AnswerDetails),
    /// To [`QueueRequest::Hold`].
    Held(HoldReservationAnswer, JobLimits),
    /// Nothing was registered, because the user would have more than this many waiting jobs.
    Full(u32),
}
