//! Breaks ties among the best hosts.
//!
//! Hosts report their own size and may lie. Core counts far above the median are therefore capped, and a host that
//! leads only by size is chosen at most in proportion to its share of the cores of equally idle hosts.

use super::policy::Cost;
use super::rank::Ranked;
use crate::model::Dice;

/// Core counts are capped at this multiple of the median.
const TIMES_USUAL_MAX: u32 = 8;

/// 4 GiB, expressed as 1 / GiB. Most jobs fit in it, so more memory is no reason to always prefer one host.
const AMPLE_MEMORY: f64 = 0.25;

/// An order is acceptable if it gives no host more than this many quarters of its share. The best of a few very
/// different hosts therefore stays first.
const SHARE_FOURTHS: u64 = 5;

/// The median core count of the hosts that have any. With an even number of hosts it is the lower value, which a single
/// misreporting host cannot raise.
pub(super) fn usual_cores(cores: impl Iterator<Item = u32>) -> u32 {
    let mut cores: Vec<u32> = cores.filter(|cores| *cores > 0).collect();
    cores.sort_unstable();
    cores.get(cores.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

/// Applies the cap to a host's `cores`.
pub(super) fn counted_cores(cores: u32, usual: u32) -> u32 {
    cores.min(usual.saturating_mul(TIMES_USUAL_MAX))
}

/// The thresholds within which a host is tied with the best.
#[derive(Clone, Copy, Debug)]
pub(super) struct Equals {
    /// The maximum cost.
    cost: f64,
    /// A host that costs more only because it is smaller needs at least this many cores.
    usual: u32,
    /// The maximum load per core of such a host.
    load: f64,
    /// The maximum memory scarcity of such a host.
    scarcity: f64,
}

impl Equals {
    /// The thresholds for `best`. A delta of zero requests the exact order.
    pub fn of(best: &Ranked<'_>, delta: f64, usual: u32) -> Self {
        let (load, scarcity) = match best.cost {
            Cost::Balanced { scarcity, .. } if delta > 0.0 => (load(best) + delta, scarcity.max(AMPLE_MEMORY)),
            Cost::Balanced { .. } | Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => {
                (f64::NEG_INFINITY, 0.0)
            }
        };
        Self { cost: best.cost.total() + delta, usual, load, scarcity }
    }

    /// Whether the host is tied by cost alone.
    pub fn by_cost(&self, host: &Ranked<'_>) -> bool {
        host.cost.total() <= self.cost
    }

    /// Whether the host is equally idle.
    pub fn by_load(&self, host: &Ranked<'_>) -> bool {
        load(host) <= self.load
    }

    /// Whether the host ranks lower only because of its size.
    pub fn but_for_size(&self, host: &Ranked<'_>) -> bool {
        let Cost::Balanced { scarcity, .. } = host.cost else { return false };
        host.cores >= self.usual && self.by_load(host) && scarcity <= self.scarcity
    }
}

/// The load per core before the job starts. It is infinite under policies that ignore host size.
pub(super) fn load(host: &Ranked<'_>) -> f64 {
    match host.cost {
        Cost::Balanced { crowding, .. } => crowding - 1.0 / f64::from(host.cores),
        Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => f64::INFINITY,
    }
}

/// Picks one of `tie` uniformly at random. If that would give those hosts too large a share, picks from them and
/// `smaller`, weighted by cores. All values are indices into `sorted`.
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
