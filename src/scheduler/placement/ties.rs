//! Keeps small differences in cost from sending everyone to one host. Hosts that are about as good as the cheapest are
//! *tied* with it, and the caller (`rank` or the DNS selection) says which of them it prefers.
//!
//! A host is tied if its cost is within a tolerance of the cheapest host's. The `balanced` policy can also tie a host
//! that costs more only because it is smaller, or because it runs a few more tasks.

use std::collections::BTreeMap;

use super::pending::unseen_load_hundredths;
use super::policy::Cost;
use super::rank::RankedHost;
use crate::facts::physical_cores;
use crate::model::SeededRng;

/// The smallest hosts are not forgiven their size, unless they are faster than the cheapest. Hosts count as smallest
/// while they have at most this share of the CPUs of mostly idle hosts. The larger hosts then still have room for a
/// class of students.
const SMALL_HOSTS_CPU_PERCENT: u64 = 20;

/// The memory cost of 4 GiB. Most work fits in that, so more memory does not lower the tie cost.
const SUFFICIENT_MEMORY_COST: f64 = 1.0 / 4.0;

/// A host is *much faster* than another if it is this many speed classes ahead. Each class is a step of 15% down from
/// the fastest clock.
pub(super) const MUCH_FASTER_CLASSES: u32 = 2;

/// More load than this is no stray process: with two threads per core, it already occupies every core.
const STRAY_TASKS_PER_CPU_MAX: f64 = 0.5;

pub(super) fn is_tied(ranked: &RankedHost<'_>, cheapest: &RankedHost<'_>, tolerance: f64) -> bool {
    ranked.stray_tasks.is_some()
        || ranked.cost.total() <= cheapest.cost.total() + tolerance
        || ranked.tie_cost.zip(cheapest.tie_cost).is_some_and(|(cost, lowest)| cost <= lowest + tolerance)
}

/// Sets [`RankedHost::tie_cost`], the cost without the advantage of being large, for hosts in cost order.
///
/// The `balanced` cost is `(load + 1) / CPUs + 1 GiB / available memory`. An idle host with 16 CPUs and 16 GiB costs
/// 0.125, and one with 8 CPUs and 4 GiB costs 0.375. That is beyond the default tolerance of 0.1, but both have a tie
/// cost of 0.25, and so are tied.
pub(super) fn set_tie_costs(hosts: &mut [RankedHost<'_>]) {
    let Some(cheapest) = hosts.first().copied() else { return };
    let cores_min = smallest_needed_size(hosts);
    for ranked in hosts.iter_mut().filter(|ranked| ranked.cores > 0) {
        let Cost::Balanced { load_cost, memory_cost } = ranked.cost else { return };
        if ranked.cores < cores_min && ranked.speed_class >= cheapest.speed_class {
            continue;
        }

        // The load cost includes 1 / cores for the new job, which favours large hosts. The tie cost omits that.
        let load_per_cpu = load_cost - 1.0 / f64::from(ranked.cores) - harmless_load_per_cpu(ranked, &cheapest);
        ranked.tie_cost = Some(load_per_cpu + memory_cost.max(SUFFICIENT_MEMORY_COST));
    }
}

/// Ties the hosts that only a few extra (*stray*) tasks keep out, by setting [`RankedHost::stray_tasks`]. `hosts` are
/// in cost order.
pub(super) fn set_stray_tasks(hosts: &mut [RankedHost<'_>], tolerance: f64) {
    let Some(cheapest) = hosts.first().copied() else { return };
    if tolerance == 0.0 || !matches!(cheapest.cost, Cost::Balanced { .. }) {
        return;
    }

    for ranked in hosts {
        ranked.stray_tasks = None;
        if is_tied(ranked, &cheapest, tolerance) || harmless_load_per_cpu(ranked, &cheapest) > 0.0 {
            continue;
        }

        // The tasks are rounded, so that a host with a steady load at the limit does not come and go.
        let cpus = f64::from(ranked.cores);
        let excess_per_cpu = load_per_cpu(ranked) - load_per_cpu(&cheapest);
        let tasks = (excess_per_cpu * cpus).round();
        if tasks <= STRAY_TASKS_PER_CPU_MAX * cpus && is_tied(ranked, &cheapest, tolerance + excess_per_cpu) {
            ranked.stray_tasks = Some(tasks as u32);
        }
    }
}

/// Divides by the CPU count that the host reports. `ranked.cores` is that count after a cap against false reports.
fn load_per_cpu(ranked: &RankedHost<'_>) -> f64 {
    let load = f64::from(ranked.host.load1_hundredths.unwrap_or(0)) / 100.0;
    load / f64::from(ranked.host.cores.unwrap_or(0).max(1))
}

/// The CPU count below which a host is one of the smallest; see `SMALL_HOSTS_CPU_PERCENT`. With two idle hosts of 4
/// CPUs and two of 32, it is 32, because the small ones have only 8 of the 72 CPUs.
fn smallest_needed_size(hosts: &[RankedHost<'_>]) -> u32 {
    let mut cpus_by_size: BTreeMap<u32, u64> = BTreeMap::new();
    for ranked in hosts {
        // The load is below half a task per CPU.
        let is_mostly_idle = ranked.host.load1_hundredths.unwrap_or(0) / 50 < ranked.host.cores.unwrap_or(0);
        if is_mostly_idle {
            *cpus_by_size.entry(ranked.cores).or_default() += u64::from(ranked.cores);
        }
    }

    let total: u64 = cpus_by_size.values().sum();
    let mut sum = 0;
    for (size, cpus) in cpus_by_size {
        sum += cpus;
        if sum * 100 > total * SMALL_HOSTS_CPU_PERCENT {
            return size;
        }
    }
    0
}

/// The load that is forgiven because the host is much faster than the cheapest and still has an idle core.
fn harmless_load_per_cpu(ranked: &RankedHost<'_>, cheapest: &RankedHost<'_>) -> f64 {
    if ranked.speed_class + MUCH_FASTER_CLASSES > cheapest.speed_class {
        return 0.0;
    }

    let host = ranked.host;
    let load = f64::from(host.load1_hundredths.unwrap_or(0)) / 100.0;
    let pending = f64::from(unseen_load_hundredths(host)) / 100.0;
    // A core counts as idle if more than half of it is unused.
    if load + pending + 0.5 >= f64::from(physical_cores::from_host(host).unwrap_or(0).min(ranked.cores)) {
        return 0.0;
    }
    (load + pending) / f64::from(host.cores.unwrap_or(1))
}

/// Reorders hosts that are in cost order. Each step takes, of those tied with the cheapest remaining host, the one with the
/// lowest `preference`. Equal ones are taken at random.
pub(super) fn order_ties<'a, K: Ord>(
    hosts: &[RankedHost<'a>],
    tolerance: f64,
    rng: &mut SeededRng,
    preference: impl Fn(&RankedHost<'a>, &mut SeededRng) -> K,
) -> Vec<RankedHost<'a>> {
    let mut by_cost = hosts.iter().map(|ranked| ranked.cost.total()).zip(0..).peekable();
    // There is one list for each way to be tied: by cost, by tie cost and by stray tasks. The last two omit the hosts
    // that are tied by cost from the start, which saves work in an idle lab.
    let first_untied = hosts.partition_point(|ranked| ranked.cost.total() <= hosts[0].cost.total() + tolerance);
    let mut by_tie_cost: Vec<(f64, usize)> =
        (first_untied..hosts.len()).filter_map(|index| Some((hosts[index].tie_cost?, index))).collect();
    by_tie_cost.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut by_tie_cost = by_tie_cost.into_iter().peekable();
    let mut with_stray_load = (first_untied..hosts.len()).filter(|index| hosts[*index].stray_tasks.is_some());

    let mut tied: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    let mut is_tied = vec![false; hosts.len()];
    let mut is_taken = vec![false; hosts.len()];
    let mut order = Vec::with_capacity(hosts.len());
    for cheapest in 0..hosts.len() {
        if is_taken[cheapest] {
            continue;
        }

        // Add the hosts that are tied with this one by cost or by tie cost. Those with stray tasks all join in the
        // first pass. Each list resumes where the previous pass stopped.
        let cost_limit = hosts[cheapest].cost.total() + tolerance;
        let tie_cost_limit = hosts[cheapest].tie_cost.unwrap_or(f64::NEG_INFINITY) + tolerance;
        while let Some(index) = by_cost
            .next_if(|(cost, _)| *cost <= cost_limit)
            .or_else(|| by_tie_cost.next_if(|(cost, _)| *cost <= tie_cost_limit))
            .map(|(_, index)| index)
            .or_else(|| with_stray_load.next())
        {
            if !is_tied[index] {
                is_tied[index] = true;
                tied.entry(preference(&hosts[index], rng)).or_default().push(index);
            }
        }

        // Take tied hosts by preference until the cheapest is gone, which may tie further hosts.
        while !is_taken[cheapest]
            && let Some(mut preferred) = tied.first_entry()
        {
            let equals = preferred.get_mut();
            while !is_taken[cheapest] && !equals.is_empty() {
                let index = equals.swap_remove(rng.number_below(equals.len()));
                is_taken[index] = true;
                order.push(hosts[index]);
            }
            if equals.is_empty() {
                preferred.remove();
            }
        }
    }
    order
}
