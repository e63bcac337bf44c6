//! A request for resources as this host's ledger sees it.

use crate::model::job::{ClaimDetails, ClaimIntent, JobId};
use crate::model::reservation::RequestId;
use crate::model::{Claim, ClaimOrder, NodeId, SubmissionKey};

/// The bits of a claim's mask that stand for GPUs: all 16 below the job slot's bit.
pub(super) const ALL_GPUS_MASK: u32 = Claim::JOB_SLOT - 1;

/// What a request needs on this host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Demand {
    /// The acceptable GPUs, with one bit each, or the *job slot*, which makes jobs that reserve nothing else start one
    /// at a time.
    pub fitting: u32,
    pub count: u8,
    /// The size of the share that it needs of its one GPU, or zero.
    pub gpu_share_mib: u32,
    pub cpus: u32,
    pub memory_mib: u32,
    /// The memory that must be measured as free. At least `memory_mib`.
    pub free_memory_mib: u32,
}

impl Demand {
    pub fn has_gpus(&self) -> bool {
        self.fitting & ALL_GPUS_MASK != 0
    }

    pub fn needs_cpus_or_memory(&self) -> bool {
        self.cpus > 0 || self.free_memory_mib > 0
    }

    pub fn gpu_count(&self) -> u32 {
        if self.has_gpus() { self.count.into() } else { 0 }
    }

    /// Whether the two could need the same resource.
    pub fn competes_with(&self, other: &Self) -> bool {
        self.fitting & other.fitting != 0 || self.needs_cpus_or_memory() && other.needs_cpus_or_memory()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub requester: NodeId,
    pub id: RequestId,
    /// The unit of fair sharing and of limits.
    pub user: String,
    pub demand: Demand,
    /// The waiter only keeps its position, because its other conditions (low load, say) are not met here.
    pub is_placeholder: bool,
    pub intent: ClaimIntent,
    pub time_limit_seconds: Option<u32>,
    pub submitted_unix_micros: u64,
    /// The date that the claim states, or else its submission. It orders users with equal shares.
    pub date_unix_seconds: u64,
    pub is_interactive: bool,
    /// For a request for several hosts: the key that orders such requests in the same way on every host. It holds the
    /// time at which the request was first allowed to send claims, the key of its submission, and its job's id.
    pub multi_host_rank: Option<(u64, SubmissionKey, JobId)>,
    /// The number of further requests that wait behind this one on its submitting host, and send no claims yet.
    pub followers: u32,
}

impl Request {
    pub fn new(requester: NodeId, claim: Claim, details: &ClaimDetails) -> Self {
        let mut demand = Demand {
            fitting: claim.fitting,
            count: claim.count,
            gpu_share_mib: if claim.count == 1 { details.gpu_share_mib } else { 0 },
            cpus: details.cpus.into(),
            memory_mib: details.memory_mib,
            free_memory_mib: details.memory_mib.max(details.min_free_memory_mib),
        };
        // A request for CPUs or memory does not need the job slot, because those amounts already keep jobs apart.
        if demand.needs_cpus_or_memory() && claim.fitting == Claim::JOB_SLOT {
            demand.fitting = 0;
            demand.count = 0;
        }

        let submission = details.submission();
        let (date_unix_seconds, rank) = match details.order {
            ClaimOrder::SingleHost { date_unix_seconds } => (date_unix_seconds, None),
            ClaimOrder::MultiHost { first_turn_unix_seconds } | ClaimOrder::Interactive { first_turn_unix_seconds } => {
                (submission.unix_micros / 1_000_000, Some((first_turn_unix_seconds, submission.into(), details.job)))
            }
        };

        Self {
            requester,
            id: claim.request,
            user: details.user.clone(),
            demand,
            is_placeholder: claim.fitting == 0,
            intent: details.intent,
            time_limit_seconds: details.time_limit_seconds,
            submitted_unix_micros: submission.unix_micros,
            date_unix_seconds,
            is_interactive: submission.is_interactive,
            multi_host_rank: if details.hosts > 1 { rank } else { None },
            followers: details.followers,
        }
    }

    /// Whether `id` belongs to this request. Its attempt counter, which increases with each cancellation, is ignored.
    pub fn matches_any_attempt(&self, requester: NodeId, id: RequestId) -> bool {
        self.requester == requester && RequestId { attempt: id.attempt, ..self.id } == id
    }
}
