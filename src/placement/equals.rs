//! Breaks ties among the best hosts.
//!
//! Hosts report their own size and may lie. Core counts far above the median are therefore capped, and a host that
//! leads only by size is chosen at most in proportion to its share of the cores of equally idle hosts.

use super::policy::Cost;
use super::rank::Ranked;
use crate::model::Dice;

/// Cores beyond so many times the usual number count for nothing.
const TIMES_USUAL_MAX: u32 = 8;

/// 4 GiB, as 1 / GiB: most jobs fit into them, so that more is no reason to go to one host alone.
const AMPLE_MEMORY: f64 = 0.25;

/// Any order is good enough while it gives nobody more than so many fourths of its share: the best of a few hosts that differ much
/// stays the first.
const SHARE_FOURTHS: u64 = 5;

/// How many cores are usual: the median of those that have some. Of two numbers it is the lower one, which one liar can't lift.
pub(super) fn usual_cores(cores: impl Iterator<Item = u32>) -> u32 {
    let mut cores: Vec<u32> = cores.filter(|cores| *cores > 0).collect();
    cores.sort_unstable();
    cores.get(cores.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

/// How many of a host's `cores` count.
pub(super) fn counted_cores(cores: u32, usual: u32) -> u32 {
    cores.min(usual.saturating_mul(TIMES_USUAL_MAX))
}

/// What makes a host as good as the best.
#[derive(Clone, Copy, Debug)]
pub(super) struct Equals {
    /// It costs no more than this.
    cost: f64,
    /// Or it costs more for its size alone: it has the usual number of cores,
    usual: u32,
    /// no more load on each than this,
    load: f64,
    /// and its memory is no scarcer.
    scarcity: f64,
}

impl Equals {
    /// Those of `best`. Where no difference is too small to count, the exact order is wanted.
    pub fn of(best: &Ranked<'_>, delta: f64, usual: u32) -> Self {
        let (load, scarcity) = match best.cost {
            Cost::Balanced { scarcity, .. } if delta > 0.0 => (load(best) + delta, scarcity.max(AMPLE_MEMORY)),
            Cost::Balanced { .. } | Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => {
                (f64::NEG_INFINITY, 0.0)
            }
        };
        Self { cost: best.cost.total() + delta, usual, load, scarcity }
    }

    /// Whether the cost alone says so.
    pub fn by_cost(&self, host: &Ranked<'_>) -> bool {
        host.cost.total() <= self.cost
    }

    /// Whether it is as idle.
    pub fn by_load(&self, host: &Ranked<'_>) -> bool {
        load(host) <= self.load
    }

    /// Whether nothing but its size is against it.
    pub fn but_for_size(&self, host: &Ranked<'_>) -> bool {
        let Cost::Balanced { scarcity, .. } = host.cost else { return false };
        host.cores >= self.usual && self.by_load(host) && scarcity <= self.scarcity
    }
}

/// The load on each core before the job comes; endless under policies by which size makes no host better.
pub(super) fn load(host: &Ranked<'_>) -> f64 {
    match host.cost {
        Cost::Balanced { crowding, .. } => crowding - 1.0 / f64::from(host.cores),
        Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => f64::INFINITY,
    }
}

/// Takes one of `tie`, each with the same chance; or, where that would give them too much, one of these and the `smaller`, each as
/// often as it has cores. All are places in `sorted`.
pub(super) fn take(sorted: &[Ranked<'_>], tie: &mut Vec<usize>, smaller: &[usize], dice: &mut Dice) -> usize {
    let cores = |place: &usize| u64::from(sorted[*place].cores);
    let (mut largest, mut all) = (0, 0);
    // Without smaller hosts the totals are not needed, and computing them would make ranking quadratic.
    if !smaller.is_empty() {
        for place in tie.iter() {
            largest = largest.max(cores(place));
            all += cores(place);
        }
        all += smaller.iter().map(cores).sum::<u64>();
    }
    if smaller.is_empty() || all * 4 <= largest * tie.len() as u64 * SHARE_FOURTHS {
        return tie.swap_remove(dice.below(tie.len()));
    }
    let mut drawn = dice.below(usize::try_from(all).unwrap_or(usize::MAX)) as u64;
    let is_it = |place: &usize| {
        let is_it = drawn < cores(place);
        drawn = drawn.saturating_sub(cores(place));
        is_it
    };
    match tie.iter().chain(smaller).position(is_it) {
        Some(place) if place < tie.len() => tie.swap_remove(place),
        Some(place) => smaller[place - tie.len()],
        None => tie.swap_remove(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_number_of_cores_is_a_median_that_one_liar_does_not_lift() {
        for (cores, usual) in
            [(&[8, 8, 65_536][..], 8), (&[8, 65_536], 8), (&[0, 0, 0, 4], 4), (&[2, 4, 16, 32], 4), (&[0], 0), (&[], 0)]
        {
            assert_eq!(usual_cores(cores.iter().copied()), usual, "{cores:?}");
        }
        assert_eq!([7, 64, 65_536].map(|cores| counted_cores(cores, 8)), [7, 64, 64]);
    }
}
