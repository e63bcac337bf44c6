//! SWIM-style failure detection.

pub(super) mod heartbeat;
pub(super) mod indirect_probe;
pub(super) mod liveness_report;
pub(super) mod reachability;
pub(super) mod suspicion;
