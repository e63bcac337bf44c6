//! The daemon's final choice among a client's best hosts, which spreads work that starts at the same moment.
//!
//! Clients that rank the hosts simultaneously would choose alike. The daemon serves them one at a time, and so knows of
//! the jobs placed since each ranking. Such jobs are *pending*: the load does not show them yet.

use crate::model::{NodeId, PlacementCandidate};

/// Costs within this difference are tied, as by default in a ranking, so the client's order decides between them.
const TIED_COST_THOUSANDTHS: u64 = 100;

/// Keeps the client's first choice, unless jobs have been placed on that host since the client ranked it.
///
/// In that case the new jobs are added to all costs. The first candidate that has no new job and is tied with the
/// cheapest wins, or else the cheapest.
pub fn choose(
    candidates: &[PlacementCandidate],
    pending_hundredths: impl Fn(&PlacementCandidate) -> u32,
) -> Option<NodeId> {
    let added_load_hundredths =
        |candidate: &PlacementCandidate| pending_hundredths(candidate).saturating_sub(candidate.pending_hundredths);
    let cost = |candidate: &&PlacementCandidate| {
        let added_cost = u64::from(added_load_hundredths(candidate)) * 10 / u64::from(candidate.cores.max(1));
        u64::from(candidate.cost_thousandths) + added_cost
    };

    let first = candidates.first()?;
    if added_load_hundredths(first) == 0 {
        return Some(first.id);
    }

    let cheapest = candidates.iter().min_by_key(cost)?;
    let mut unchanged = candidates.iter().filter(|candidate| added_load_hundredths(candidate) == 0);
    let tied = unchanged.find(|candidate| cost(candidate) <= cost(&cheapest) + TIED_COST_THOUSANDTHS);
    Some(tied.unwrap_or(cheapest).id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(number: u8, cost_thousandths: u32, cores: u32) -> PlacementCandidate {
        PlacementCandidate { id: NodeId::from_bytes([number; 6]), cost_thousandths, pending_hundredths: 0, cores }
    }

    fn number(id: NodeId) -> usize {
        id.as_bytes()[0].into()
    }

    /// Places `jobs` that all ranked the same idle hosts, and returns the number on each host.
    fn place_burst(cores: [u32; 3], jobs: u64) -> [u32; 3] {
        let candidates: Vec<_> =
            (0..).zip(cores).map(|(number, cores)| candidate(number, 1000 / cores, cores)).collect();
        let mut placed = [0; 3];
        for _ in 0..jobs {
            let id = choose(&candidates, |candidate| 100 * placed[number(candidate.id)]).unwrap();
            placed[number(id)] += 1;
        }
        placed
    }

    #[test]
    fn simultaneous_jobs_spread_in_proportion_to_cores() {
        assert_eq!(place_burst([8, 4, 2], 14), [8, 4, 2]);
        assert_eq!(place_burst([8, 4, 2], 24), [14, 7, 3]);
        assert_eq!(place_burst([4, 4, 4], 12), [4, 4, 4]);
    }

    #[test]
    fn single_job_goes_to_first_choice_host() {
        assert_eq!(place_burst([4, 8, 2], 1), [1, 0, 0]);
    }

    #[test]
    fn collision_keeps_the_order_of_ties() {
        let candidates = [candidate(0, 206, 8), candidate(1, 206, 8), candidate(2, 200, 8)];
        let pending = |candidate: &PlacementCandidate| if number(candidate.id) == 0 { 100 } else { 0 };
        assert_eq!(choose(&candidates, pending).map(number), Some(1));
    }
}
