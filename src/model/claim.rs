//! *Claims*: the requests by which a waiting command (the *waiter*) reserves resources on a host, and their answers.
//!
//! A claim names the acceptable GPUs as a bit mask. A job without GPUs claims the *job slot* instead, which is one more
//! bit in that mask. The host's ledger drops the job slot from a claim that also asks for CPUs or memory.
//!
//! The host either *grants* the claim or refuses it for now. See `docs/internals/reservations.md`.

use super::job::{JobId, WaitReason};

/// A reservation request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// An id chosen by the client, at random or as a `RequestId`. Retries use the same id.
    pub request: u64,
    /// The acceptable resources: one bit for each GPU in the order of the host's list, or [`Claim::JOB_SLOT`].
    pub fitting: u32,
    /// The number of resources to reserve. Zero releases the reservation or leaves the queue.
    pub count: u8,
    /// Whether the client wants a queue position and will keep polling.
    pub waits: bool,
}

impl Claim {
    /// The bit of the job slot. Claiming it keeps several waiting clients from all starting on the same idle host.
    pub const JOB_SLOT: u32 = 1 << 16;

    /// The mask of all resources.
    pub const ALL: u32 = Self::JOB_SLOT | (Self::JOB_SLOT - 1);

    /// Returns the request that cancels this one.
    #[must_use]
    pub fn cancellation(self) -> Self {
        Self { count: 0, fitting: 0, waits: false, ..self }
    }
}

/// A host's reply to a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimAnswer {
    /// The reserved resources, as a subset of [`Claim::fitting`].
    Given(u32),
    /// The resources are busy. The value is the number of requests ahead in the queue.
    NotNow(u32),
}

/// What a waiter wants from one host, besides a grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimIntent {
    /// The host should keep resources for this request as they become free, instead of granting them to later ones.
    pub set_aside: bool,
    /// The host should only report whether it would grant the request.
    pub is_probe: bool,
}

/// The job behind a [`Claim`], by which a host reserves CPUs and memory and orders users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimDetails {
    /// The user's name on the submitting host.
    pub user: String,
    /// The job.
    pub job: JobId,
    /// `--cpus`, or zero.
    pub cpus: u16,
    /// `--memory`, or zero.
    pub memory_mib: u32,
    /// `--mem-free`, or zero.
    pub min_free_memory_mib: u32,
    /// The number of hosts that the job needs.
    pub hosts: u16,
    /// `--time`
    pub time_limit_seconds: Option<u32>,
    /// When the job was submitted, by the submitting host's clock. It orders a user's requests.
    pub submitted_unix_micros: u64,
    /// A time by the same clock. A non-interactive request for one host states its *date*, which orders users with
    /// equal shares: the latest start of one of its user's earlier jobs, or else its submission.
    ///
    /// Any other request states when the submitting host's queue first let it send claims, which orders requests for
    /// several hosts.
    pub turn_unix_seconds: u64,
    /// The number of further requests that wait behind this one on the submitting host.
    pub followers: u32,
    /// What the waiter wants from this host.
    pub intent: ClaimIntent,
    /// The size in `--gpu share:SIZE`, or zero.
    pub gpu_share_mib: u32,
}

/// An interactive request backdates its submission by this much (ten years). A claim has no other mark by which a host
/// could serve it before its user's other requests.
pub const INTERACTIVE_HEAD_START_MICROS: u64 = 10 * 365 * 24 * 3_600 * 1_000_000;

impl ClaimDetails {
    /// Whether the request is interactive, which shows as an apparent wait of ten years. Five are enough here, in case
    /// the clock has changed.
    #[must_use]
    pub fn is_interactive(&self) -> bool {
        let wait_micros = self.turn_unix_seconds.saturating_mul(1_000_000).saturating_sub(self.submitted_unix_micros);
        wait_micros > INTERACTIVE_HEAD_START_MICROS / 2
    }

    /// Whether `turn_unix_seconds` is the request's date.
    pub(crate) fn states_date(&self) -> bool {
        self.hosts <= 1 && !self.is_interactive()
    }
}

/// What a host adds to its answer to a [`DetailedClaim`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AnswerDetails {
    /// Why nothing was granted.
    pub reason: Option<WaitReason>,
    /// A score for how far the host is from granting the request, by which the waiter chooses where to have resources
    /// set aside. It is zero if the host would grant a probe, and `None` if it will set nothing aside for the request.
    pub shortfall: Option<u16>,
}

/// This many of the longest detailed claims fit the smallest datagram.
pub const CLAIMS_PER_DATAGRAM: usize = 6;

/// A claim with its job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetailedClaim {
    /// The GPUs or the job slot.
    pub claim: Claim,
    /// The job.
    pub details: ClaimDetails,
}

/// A host's reply to a [`DetailedClaim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DetailedAnswer {
    /// The request number of the claim.
    pub request: u64,
    /// The outcome.
    pub answer: ClaimAnswer,
    /// The reason for a refusal.
    pub details: AnswerDetails,
}
