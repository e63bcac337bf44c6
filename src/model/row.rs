//! Snapshots of the host table. They store timestamps rather than ages, so they stay valid as time passes.

use std::sync::Arc;

use super::metadata::HostMetadata;
use super::record::Body;
use super::time::Timestamp;
use super::view::HostState;

/// One host in a snapshot. It shares its data with the gossip state and is cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The host's metadata.
    pub card: Arc<HostMetadata>,
    /// The host's liveness.
    pub state: HostState,
    /// The metrics of the latest report, or `None` if that report is from another incarnation.
    pub quick: Option<Body>,
    /// Whether the host refuses new work.
    pub not_offered: bool,
    /// When the metrics were sampled.
    pub measured: Timestamp,
    /// When the metadata was created.
    pub introduced: Timestamp,
}
