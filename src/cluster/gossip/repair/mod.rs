//! Anti-entropy: recovers the records that the broadcast missed. `reports` requests overdue reports and `digests`
//! compares metadata, both with peers from `peer_order`. `stale_owner` tells a host that its own version is behind.

pub(super) mod digests;
pub(super) mod peer_order;
pub(super) mod reports;
pub(super) mod stale_owner;
