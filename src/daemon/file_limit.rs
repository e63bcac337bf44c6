//! Thresholds for the daemon's limit on open files (`RLIMIT_NOFILE`).

/// At startup, the daemon raises its soft limit to this if it can. It is enough for the maximum number of clients.
pub(super) const FILE_LIMIT_TARGET: u64 = 2_048;

/// Below this limit, the daemon refuses to start. It covers the descriptors that are always open, and one with which to
/// read metrics.
pub(super) const FILE_LIMIT_MIN: u64 = 17;

/// Below this limit, the daemon polls for address changes instead of opening a netlink socket. That socket only saves
/// CPU time, and sampling and clients need the descriptor more.
pub(super) const LOW_FILE_LIMIT_THRESHOLD: u64 = 64;
