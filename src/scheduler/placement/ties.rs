//! Breaks ties among the best hosts.
//!
//! Hosts report their own size and may lie. Core counts far above the median are therefore capped, and a host that
//! leads only by size is chosen at most in proportion to its share of the cores of equally idle hosts.

use super::policy::Cost;
use super::rank::RankedHost;
use crate::model::SeededRng;

/// Core counts are capped at this multiple of the median.
const CORES_TO_MEDIAN_RATIO_MAX: u32 = 8;

/// 4 GiB, expressed as 1 / GiB. Most jobs fit in it, so more memory is no reason to always prefer one host.
const MEMORY_COST_AT_4_GIB_FREE: f64 = 0.25;

/// An order is acceptable if it gives no host more than this many quarters of its share. The best of a few very
/// different hosts therefore stays first.
const OVERSELECTION_QUARTERS_MAX: u64 = 5;

/// The median core count of the hosts that have any. With an even number of hosts it is the lower value, which a single
/// misreporting host cannot raise.
pub(super) fn median_cores(cores: impl Iterator<Item = u32>) -> u32 {
    let mut cores: Vec<u32> = cores.filter(|cores| *cores > 0).collect();
    cores.sort_unstable();
    cores.get(cores.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

/// Applies the cap to a host's `cores`.
pub(super) fn capped_cores(cores: u32, median_core_count: u32) -> u32 {
    cores.min(median_core_count.saturating_mul(CORES_TO_MEDIAN_RATIO_MAX))
}

/// The thresholds within which a host is tied with the best.
#[derive(Clone, Copy, Debug)]
pub(super) struct TieThresholds {
    /// The maximum cost.
    max_cost: f64,
    /// A host that costs more only because it is smaller needs at least this many cores.
    median_core_count: u32,
    /// The maximum load per core of such a host.
    max_load_per_core: f64,
    /// The maximum memory scarcity of such a host.
    max_memory_cost: f64,
}

impl TieThresholds {
    /// The thresholds for `best`. A delta of zero requests the exact order.
    pub fn new(best: &RankedHost<'_>, tie_tolerance: f64, median_core_count: u32) -> Self {
        let (max_load_per_core, max_memory_cost) = match best.cost {
            Cost::Balanced { memory_cost, .. } if tie_tolerance > 0.0 => {
                (load_per_core(best) + tie_tolerance, memory_cost.max(MEMORY_COST_AT_4_GIB_FREE))
            }
            Cost::Balanced { .. } | Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => {
                (f64::NEG_INFINITY, 0.0)
            }
        };
        Self { max_cost: best.cost.total() + tie_tolerance, median_core_count, max_load_per_core, max_memory_cost }
    }

    /// Whether the host may come before the best.
    pub fn is_tied(&self, host: &RankedHost<'_>) -> bool {
        self.is_tied_by_cost(host) || self.is_tied_except_for_size(host)
    }

    /// Whether the host is tied by cost alone.
    pub fn is_tied_by_cost(&self, host: &RankedHost<'_>) -> bool {
        host.cost.total() <= self.max_cost
    }

    /// Whether the host is equally idle.
    pub fn is_equally_idle(&self, host: &RankedHost<'_>) -> bool {
        load_per_core(host) <= self.max_load_per_core
    }

    /// Whether the host ranks lower only because of its size.
    pub fn is_tied_except_for_size(&self, host: &RankedHost<'_>) -> bool {
        let Cost::Balanced { memory_cost, .. } = host.cost else { return false };
        host.cores >= self.median_core_count && self.is_equally_idle(host) && memory_cost <= self.max_memory_cost
    }
}

/// The load per core before the job starts. It is infinite under policies that ignore host size.
pub(super) fn load_per_core(host: &RankedHost<'_>) -> f64 {
    match host.cost {
        Cost::Balanced { load_cost: projected_load_per_core, .. } => {
            projected_load_per_core - 1.0 / f64::from(host.cores)
        }
        Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => f64::INFINITY,
    }
}

/// Picks one of `tied_indices` uniformly at random. If that would give those hosts too large a share, picks from them
/// and `smaller_host_indices`, weighted by cores. All values are indices into `sorted`.
pub(super) fn pick_among_tied_hosts(
    sorted: &[RankedHost<'_>],
    tied_indices: &mut Vec<usize>,
    smaller_host_indices: &[usize],
    rng: &mut SeededRng,
) -> usize {
    let cores = |index: &usize| u64::from(sorted[*index].cores);
    let mut largest_core_count = 0;
    let mut total_cores = 0;
    // Without smaller hosts the totals are not needed, and computing them would make ranking quadratic.
    if !smaller_host_indices.is_empty() {
        for index in tied_indices.iter() {
            largest_core_count = largest_core_count.max(cores(index));
            total_cores += cores(index);
        }
        total_cores += smaller_host_indices.iter().map(cores).sum::<u64>();
    }

    if smaller_host_indices.is_empty()
        || total_cores * 4 <= largest_core_count * tied_indices.len() as u64 * OVERSELECTION_QUARTERS_MAX
    {
        return tied_indices.swap_remove(rng.number_below(tied_indices.len()));
    }

    let mut random_core_index = rng.number_below(usize::try_from(total_cores).unwrap_or(usize::MAX)) as u64;
    let is_selected_host = |index: &usize| {
        let is_selected_host = random_core_index < cores(index);
        random_core_index = random_core_index.saturating_sub(cores(index));
        is_selected_host
    };
    match tied_indices.iter().chain(smaller_host_indices).position(is_selected_host) {
        Some(index) if index < tied_indices.len() => tied_indices.swap_remove(index),
        Some(index) => smaller_host_indices[index - tied_indices.len()],
        None => tied_indices.swap_remove(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_core_count_ignores_single_outlier() {
        for (cores, median_core_count) in
            [(&[8, 8, 65_536][..], 8), (&[8, 65_536], 8), (&[0, 0, 0, 4], 4), (&[2, 4, 16, 32], 4), (&[0], 0), (&[], 0)]
        {
            assert_eq!(median_cores(cores.iter().copied()), median_core_count, "{cores:?}");
        }
        assert_eq!([7, 64, 65_536].map(|cores| capped_cores(cores, 8)), [7, 64, 64]);
    }
}
