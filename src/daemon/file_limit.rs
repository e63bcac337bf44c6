//! Thresholds for the limit on open files.

/// File descriptors needed for the maximum number of clients.
pub(super) const FILE_LIMIT_TARGET: u64 = 2_048;

/// Below this limit, descriptors that only save CPU time are left for sampling and clients.
pub(super) const LOW_FILE_LIMIT_THRESHOLD: u64 = 64;
