//! Requests to reserve GPUs or a job slot on a host.

/// A reservation request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// A random id chosen by the client. Retries use the same id.
    pub request: u64,
    /// The acceptable resources: one bit for each GPU in bus order, or [`Claim::JOB_SLOT`].
    pub fitting: u32,
    /// The number of resources to reserve. Zero releases the reservation or leaves the queue.
    pub count: u8,
    /// Whether the client wants a queue position and will keep polling.
    pub waits: bool,
}

impl Claim {
    /// A slot for one job, which gives an idle host to only one waiting client.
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
    /// The host made no reservation; the client may use whatever is free.
    Open,
}
