//! Thresholds for the limit on open files.

/// File descriptors needed for the maximum number of clients.
pub(super) const FILE_LIMIT_TARGET: u64 = 2_048;

/// The descriptors that are always open, and one with which to read metrics.
pub(super) const FILE_LIMIT_MIN: u64 = 17;

/// Below this limit, descriptors that only save CPU time are left for sampling and clients.
pub(super) const LOW_FILE_LIMIT_THRESHOLD: u64 = 64;
