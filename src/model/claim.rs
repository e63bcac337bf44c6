//! *Claims*: the requests by which a waiting command (the *waiter*) reserves resources on a host, and their answers.
//!
//! A claim names the acceptable GPUs as a bit mask. A job without GPUs claims the *job slot* instead, which is one more
//! bit in that mask. The host's ledger drops the job slot from a claim that also asks for CPUs or memory.
//!
//! The host either *grants* the claim or refuses it for now. See `docs/internals/reservations.md`.

use super::job::{JobId, WaitReason};

/// The top 19 bits of a claim's request number.
const REQUEST_ID_TAG: u64 = 0x5_A3C7;

/// The id of a claim.
///
/// Once a claim is granted, its reservation is known only by a *request number*, which encodes this id: tag (19 bits),
/// holder flag (1), waiter (32), attempt (12). A job that claimed nothing is held under a random number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId {
    /// A holder will take over the grant.
    pub expects_holder: bool,
    /// Identifies the command, and with it a queue position.
    pub waiter: u32,
    /// Increases whenever a grant is returned, so that a delayed answer cannot match a later claim. Wraps around.
    pub attempt: u16,
}

impl RequestId {
    /// Returns `None` for a random request number.
    #[must_use]
    pub fn decode(request: u64) -> Option<Self> {
        (request >> 45 == REQUEST_ID_TAG).then_some(Self {
            expects_holder: (request >> 44) & 1 == 1,
            waiter: (request >> 12) as u32,
            attempt: (request & 0xfff) as u16,
        })
    }

    /// Returns the request number.
    #[must_use]
    pub fn encode(self) -> u64 {
        (REQUEST_ID_TAG << 45)
            | (u64::from(self.expects_holder) << 44)
            | (u64::from(self.waiter) << 12)
            | u64::from(self.attempt & 0xfff)
    }
}

/// A reservation request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// The id that the client chose. A repeated claim has the same id.
    pub request: RequestId,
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

    /// Whether this claim cancels an earlier one.
    #[must_use]
    pub fn is_cancellation(self) -> bool {
        self.count == 0
    }
}

/// A host's reply to a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimAnswer {
    /// The reserved resources, as a non-empty subset of [`Claim::fitting`].
    Given(u32),
    /// The host has received the cancellation.
    Cancelled,
    /// The resources are busy. The value is the number of requests ahead in the queue.
    NotNow(u32),
    /// Like `NotNow`, but the obstacle is brief: the host is sampling its GPUs or has just restarted.
    Settling(u32),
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
    /// What else orders the request at a host.
    pub order: ClaimOrder,
    /// The number of further requests that wait behind this one on the submitting host.
    pub followers: u32,
    /// What the waiter wants from this host.
    pub intent: ClaimIntent,
    /// The size in `--gpu share:SIZE`, or zero.
    pub gpu_share_mib: u32,
}

impl ClaimDetails {
    /// The job's submission.
    #[must_use]
    pub fn submission(&self) -> Submission {
        let is_interactive = matches!(self.order, ClaimOrder::Interactive { .. });
        Submission { unix_micros: self.submitted_unix_micros, is_interactive }
    }
}

/// How a host orders a request among those of other users. All times are by the submitting host's clock.
///
/// A request's *first turn* is when the submitting host's queue first let it send claims. It orders the requests for
/// several hosts in the same way on every host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimOrder {
    /// A non-interactive request for one host.
    SingleHost {
        /// Its *date*, which orders users with equal shares: the latest start of one of its user's earlier jobs, or
        /// else its submission.
        date_unix_seconds: u64,
    },
    /// A non-interactive request for several hosts.
    MultiHost {
        /// Its first turn.
        first_turn_unix_seconds: u64,
    },
    /// A request that is served before its user's others, because that user waits at a terminal.
    Interactive {
        /// Its first turn.
        first_turn_unix_seconds: u64,
    },
}

/// When and how a job was submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Submission {
    /// The time by the submitting host's clock.
    pub unix_micros: u64,
    /// Whether the user waits at a terminal.
    pub is_interactive: bool,
}

/// A [`Submission`] as one number, which sorts interactive submissions before all others: its time in Unix
/// microseconds, less ten years if it is interactive. Both protocols send this form, and the local queue sorts by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubmissionKey(pub u64);

/// How much earlier an interactive submission's key is.
const INTERACTIVE_HEAD_START_MICROS: u64 = 10 * 365 * 24 * 3_600 * 1_000_000;

impl SubmissionKey {
    /// Recovers the submission, given any time at which the job was waiting. A job that seems to have waited for five
    /// years is interactive, which allows for changes of the clock.
    #[must_use]
    pub fn submission(self, waiting_at_unix_seconds: u64) -> Submission {
        let apparent_wait_micros = waiting_at_unix_seconds.saturating_mul(1_000_000).saturating_sub(self.0);
        let is_interactive = apparent_wait_micros > INTERACTIVE_HEAD_START_MICROS / 2;

        let head_start = if is_interactive { INTERACTIVE_HEAD_START_MICROS } else { 0 };
        Submission { unix_micros: self.0.saturating_add(head_start), is_interactive }
    }
}

impl From<Submission> for SubmissionKey {
    fn from(submission: Submission) -> Self {
        let head_start = if submission.is_interactive { INTERACTIVE_HEAD_START_MICROS } else { 0 };
        Self(submission.unix_micros.saturating_sub(head_start))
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
    /// The id of the claim.
    pub request: RequestId,
    /// The outcome.
    pub answer: ClaimAnswer,
    /// The reason for a refusal.
    pub details: AnswerDetails,
}
