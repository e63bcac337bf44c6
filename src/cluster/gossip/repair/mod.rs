//! Anti-entropy: recovers the records that the broadcast missed.

pub(super) mod digests;
pub(super) mod peer_order;
pub(super) mod reports;
pub(super) mod stale_owner;
