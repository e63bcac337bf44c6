//! The hosts among which a client lets its daemon place a job.
//!
//! Clients that rank the hosts at the same moment would all choose the same one. Each therefore sends its best
//! candidates to the daemon, which adds the jobs that were placed in the meantime and picks one.

use super::node::NodeId;

/// The most candidates in one request. Ties are shuffled, so simultaneous clients together cover more hosts.
pub const PLACEMENT_CANDIDATES_MAX: usize = 64;

/// A host as the client ranked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacementCandidate {
    /// The host.
    pub id: NodeId,
    /// Its cost in the ranking, in thousandths of a job per core. Lower is better.
    pub cost_thousandths: u32,
    /// The pending load (placed jobs that the metrics do not show yet) that this cost includes, in hundredths of a job.
    pub pending_hundredths: u32,
    /// The cores over which its load is spread.
    pub cores: u32,
}
