//! The hosts among which a client lets its daemon place a job.

use super::node::NodeId;

/// The most candidates in one request. Ties are shuffled, so simultaneous clients together cover more hosts.
pub const PLACEMENT_CANDIDATES_MAX: usize = 64;

/// A host as the client ranked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacementCandidate {
    /// The host.
    pub id: NodeId,
    /// Its cost, in thousandths of a job per core.
    pub cost_thousandths: u32,
    /// The pending load that this cost includes, in hundredths of a job.
    pub pending_hundredths: u32,
    /// The cores over which its load is spread.
    pub cores: u32,
}
