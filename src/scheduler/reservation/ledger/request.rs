//! A request for resources as this host's ledger sees it.

use crate::model::job::{ClaimDetails, ClaimIntent, INTERACTIVE_HEAD_START_MICROS, JobId};
use crate::model::reservation::RequestId;
use crate::model::{Claim, NodeId};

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
    pub number: u64,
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
    /// time at which the request was first allowed to send claims, the time of its submission, and its id.
    pub multi_host_rank: Option<(u64, u64, JobId)>,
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

        let rank = (details.turn_unix_seconds, details.submitted_unix_micros, details.job);
        // An interactive request arrives backdated by a *head start*. The queue orders it by `is_interactive` and its
        // true time.
        let head_start = if details.is_interactive() { INTERACTIVE_HEAD_START_MICROS } else { 0 };
        let submitted_unix_micros = details.submitted_unix_micros.saturating_add(head_start);
        let date_unix_seconds =
            if details.states_date() { details.turn_unix_seconds } else { submitted_unix_micros / 1_000_000 };

        Self {
            requester,
            number: claim.request,
            user: details.user.clone(),
            demand,
            is_placeholder: claim.fitting == 0,
            intent: details.intent,
            time_limit_seconds: details.time_limit_seconds,
            submitted_unix_micros,
            date_unix_seconds,
            is_interactive: details.is_interactive(),
            multi_host_rank: (details.hosts > 1).then_some(rank),
            followers: details.followers,
        }
    }

    /// Whether `number` belongs to this request. Request numbers contain an attempt counter, which increases with each
    /// cancellation and is ignored here.
    pub fn matches_any_attempt(&self, requester: NodeId, number: u64) -> bool {
        let without_attempt_number =
            |number| RequestId::decode(number).map_or(number, |id| RequestId { attempt: 0, ..id }.encode());
        self.requester == requester && without_attempt_number(self.number) == without_attempt_number(number)
    }
}
