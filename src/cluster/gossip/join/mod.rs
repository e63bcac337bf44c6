//! Joining the cluster, and rejoining it after a restart or partition.

pub(super) mod discovery;
pub(super) mod initial_sync;
pub(super) mod reconnect;
mod seeds;
