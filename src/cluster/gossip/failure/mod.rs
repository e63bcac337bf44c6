//! SWIM-style failure detection. `heartbeat` probes a silent host and suspects it of having crashed. Other peers repeat
//! the probe in `indirect_probe`, and a live host gives them evidence through `liveness_report`. `suspicion` checks the
//! suspicions that arrive, and `reachability` tracks hosts that are alive but cannot be reached from here.

pub(super) mod heartbeat;
pub(super) mod indirect_probe;
pub(super) mod liveness_report;
pub(super) mod reachability;
pub(super) mod suspicion;
