//! The daemon's final choice among a client's best hosts, which spreads work that starts at the same moment.

use crate::model::{NodeId, PlacementCandidate, SeededRng};

/// The default tolerance for ties. Within it, the client's order of its candidates knows better than their costs.
const TIED_COST_THOUSANDTHS: u64 = 100;

/// The extra cost that is accepted to avoid the choices of peers. The limit excludes busy hosts and console users.
const EXTRA_COST_THOUSANDTHS_PER_PEER: u64 = 25;
const EXTRA_COST_THOUSANDTHS_MAX: u64 = 250;

/// Keeps the client's first choice, unless jobs have been placed on that host since the client ranked it, or
/// `active_peers` are choosing too.
pub fn choose(
    candidates: &[PlacementCandidate],
    pending_hundredths: impl Fn(&PlacementCandidate) -> u32,
    active_peers: usize,
    seed: u64,
) -> Option<NodeId> {
    let added_load_hundredths =
        |candidate: &PlacementCandidate| pending_hundredths(candidate).saturating_sub(candidate.pending_hundredths);
    let cost = |candidate: &&PlacementCandidate| {
        let added_cost = u64::from(added_load_hundredths(candidate)) * 10 / u64::from(candidate.cores.max(1));
        u64::from(candidate.cost_thousandths) + added_cost
    };

    let first = avoid_peers(candidates, active_peers, seed)?;
    if added_load_hundredths(first) == 0 {
        return Some(first.id);
    }

    let cheapest = candidates.iter().min_by_key(cost)?;
    let mut unchanged = candidates.iter().filter(|candidate| added_load_hundredths(candidate) == 0);
    let tied = unchanged.find(|candidate| cost(candidate) <= cost(&cheapest) + TIED_COST_THOUSANDTHS);
    Some(tied.unwrap_or(cheapest).id)
}

/// About as many choices are probably still on their way as have just arrived. If every daemon took the best host
/// meanwhile, all would take the same one.
fn avoid_peers(candidates: &[PlacementCandidate], active_peers: usize, seed: u64) -> Option<&PlacementCandidate> {
    let extra_cost = (active_peers as u64 * EXTRA_COST_THOUSANDTHS_PER_PEER).min(EXTRA_COST_THOUSANDTHS_MAX);
    let cost_limit = u64::from(candidates.first()?.cost_thousandths) + extra_cost;

    let affordable = candidates.iter().filter(|candidate| u64::from(candidate.cost_thousandths) <= cost_limit);
    let best: Vec<_> = affordable.take(active_peers + 1).collect();
    Some(best[SeededRng::new(seed).number_below(best.len())])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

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
        for seed in 0..jobs {
            let id = choose(&candidates, |candidate| 100 * placed[number(candidate.id)], 0, seed).unwrap();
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
        assert_eq!(choose(&candidates, pending, 0, 0).map(number), Some(1));
    }

    #[test]
    fn active_peers_widen_the_choice() {
        // Three idle hosts, one with a pending job, and a busy one.
        let costs = [200, 200, 200, 325, 700];
        let candidates: Vec<_> = (0..).zip(costs).map(|(number, cost)| candidate(number, cost, 8)).collect();
        for (active_peers, host_count) in [(0, 1), (1, 2), (4, 3), (5, 4), (1_000, 4)] {
            let chosen = (0..100).filter_map(|seed| choose(&candidates, |_| 0, active_peers, seed)).map(number);
            assert_eq!(chosen.collect::<BTreeSet<_>>(), (0..host_count).collect(), "{active_peers} peers");
        }
    }
}
