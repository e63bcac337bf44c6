//! Orders the eligible hosts by cost.

use std::net::IpAddr;

use super::criteria::{ExclusionReason, SelectionCriteria};
use super::policy::{Cost, Policy};
use super::ties::{TieThresholds, capped_cores, load_per_core, median_cores, pick_among_tied_hosts};
use crate::facts::lacks_sshd;
use crate::model::{HostState, HostView, SeededRng, is_advertisable};

/// The number of top ranks in which hosts that lead only by size share with smaller ones. This exceeds typical requests
/// in a large network, and each further rank costs a search.
const CORE_WEIGHTED_RANKS_MAX: usize = 100;

/// The extra cost that a sticky choice tolerates: half a job per core.
const STICKY_HOST_EXTRA_COST_MAX: f64 = 0.5;

/// An eligible host and what it costs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RankedHost<'a> {
    /// The host.
    pub host: &'a HostView,
    /// The cost under the requested policy.
    pub cost: Cost,
    /// The core count, capped at 8 times the median of the eligible hosts in case it is false. `classic` applies no
    /// cap.
    pub cores: u32,
}

/// The result of ranking all hosts.
#[derive(Clone, Debug, PartialEq)]
pub struct Ranking<'a> {
    /// The eligible hosts, best first.
    pub eligible: Vec<RankedHost<'a>>,
    /// The excluded hosts with their reasons: live hosts first, then by name.
    pub excluded: Vec<(&'a HostView, ExclusionReason)>,
}

impl<'a> Ranking<'a> {
    /// The best `count` hosts, or as many as there are.
    #[must_use]
    pub fn best(&self, count: usize) -> Vec<&'a HostView> {
        self.eligible.iter().take(count).map(|ranked| ranked.host).collect()
    }

    /// The eligible hosts whose sshd works, which come first. If there are none, all eligible hosts.
    #[must_use]
    pub fn preferred(&self) -> &[RankedHost<'a>] {
        match self.eligible.iter().rposition(|ranked| !lacks_sshd(ranked.host)) {
            Some(last) => &self.eligible[..=last],
            None => &self.eligible,
        }
    }

    /// The number of hosts tied for best under `policy`, including the best one.
    #[must_use]
    pub fn count_tied_for_best(&self, policy: &Policy) -> usize {
        let median_core_count = median_cores(self.eligible.iter().map(|ranked| ranked.cores));
        let best = self.preferred().iter().min_by(|a, b| a.cost.total().total_cmp(&b.cost.total()));
        best.map_or(0, |best| {
            let thresholds = TieThresholds::new(best, policy.tie_tolerance(), median_core_count);
            self.preferred().iter().filter(|ranked| thresholds.is_tied(ranked)).count()
        })
    }

    /// Moves the usual host of `user` to the front, choosing among the hosts that cost little more than the best.
    /// Rendezvous hashing (Thaler and Ravishankar, 1998) needs no state, and a host that joins or leaves moves few
    /// users.
    pub fn move_sticky_host_to_front(&mut self, user: &str) {
        let costs = self.preferred().iter().map(|ranked| ranked.cost.total());
        let cost_limit = costs.fold(f64::INFINITY, f64::min) + STICKY_HOST_EXTRA_COST_MAX;
        let candidates = self.preferred().iter().enumerate().filter(|(_, ranked)| ranked.cost.total() <= cost_limit);
        if let Some((index, _)) = candidates.max_by_key(|(_, ranked)| rendezvous_hash(user, ranked.host)) {
            self.eligible[..=index].rotate_right(1);
        }
    }

    /// Hosts that are excluded only by filters such as `--where`, and so may become eligible.
    pub fn hosts_excluded_by_filters(&self) -> impl Iterator<Item = &'a HostView> {
        self.excluded
            .iter()
            .filter(|(_, reason)| matches!(reason, ExclusionReason::FilterMismatch(_)))
            .map(|(host, _)| *host)
    }

    /// Excludes the hosts that match `should_exclude`.
    pub fn exclude(&mut self, reason: &ExclusionReason, should_exclude: impl Fn(&HostView) -> bool) {
        let matching = self.eligible.iter().filter(|ranked| should_exclude(ranked.host));
        self.excluded.extend(matching.map(|ranked| (ranked.host, reason.clone())));
        self.eligible.retain(|ranked| !should_exclude(ranked.host));
    }
}

/// Ranks `hosts`. Each step picks at random among the hosts within the policy's delta of the lowest remaining cost.
/// Late hosts follow the others of the same tie. A host that leads only by size shares its rank with smaller ones. The
/// same seed gives the same order. Hosts whose sshd is down come last: they have no load, but nobody can log in.
#[must_use]
pub fn rank<'a>(hosts: &'a [HostView], criteria: &SelectionCriteria, seed: u64) -> Ranking<'a> {
    let mut eligible = Vec::with_capacity(hosts.len());
    let mut excluded = Vec::new();
    let is_usable = usable_address_predicate(hosts);
    for host in hosts {
        match criteria.exclusion_reason(host) {
            Some(reason) => excluded.push((host, reason)),
            None if !is_usable(host.address) => excluded.push((host, ExclusionReason::UnusableAddress)),
            None => eligible.push(host),
        }
    }

    let median_core_count = median_cores(eligible.iter().filter_map(|host| host.cores));
    let to_ranked_host = |host: &'a HostView| {
        let reported_cores = host.cores.unwrap_or(0);
        let cores = if criteria.policy.is_classic_policy() {
            reported_cores
        } else {
            capped_cores(reported_cores, median_core_count)
        };
        RankedHost { host, cost: criteria.policy.cost_with_cores(host, cores), cores }
    };
    let mut sorted_hosts: Vec<RankedHost<'a>> = eligible.into_iter().map(to_ranked_host).collect();

    // The id breaks ties, so that the result does not depend on the input order.
    sorted_hosts.sort_by(|a, b| a.cost.total().total_cmp(&b.cost.total()).then(a.host.id.cmp(&b.host.id)));
    excluded
        .sort_by(|(a, _), (b, _)| (a.state, &a.name, a.address, a.port).cmp(&(b.state, &b.name, b.address, b.port)));

    let without_sshd: Vec<_> = sorted_hosts.extract_if(.., |ranked| lacks_sshd(ranked.host)).collect();
    let mut eligible =
        shuffle_ties(&sorted_hosts, criteria.policy.tie_tolerance(), median_core_count, &mut SeededRng::new(seed));
    eligible.extend(without_sshd);
    Ranking { eligible, excluded }
}

/// FNV-1a over both values, followed by the SplitMix64 finaliser.
fn rendezvous_hash(user: &str, host: &HostView) -> u64 {
    let bytes = user.bytes().chain([0]).chain(*host.id.as_bytes());
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let mixed_hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed_hash ^ (mixed_hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// Decides which addresses are usable. Loopback is usable only in a single-machine network. Otherwise it means that a
/// host advertised loopback before it had an address, and connecting to it would reach the local host.
fn usable_address_predicate(hosts: &[HostView]) -> impl Fn(IpAddr) -> bool {
    // Down hosts from the history have no address, so they say nothing about the network.
    let is_expired = |host: &HostView| host.address.is_unspecified() && !host.state.is_available();
    let is_single_host = hosts.iter().all(|host| host.address.is_loopback() || is_expired(host));
    move |address| is_advertisable(address) || is_single_host && address.is_loopback()
}

/// The best `count` of `hosts`, or as many as there are.
#[must_use]
pub fn pick_best_hosts<'a>(
    hosts: &'a [HostView],
    criteria: &SelectionCriteria,
    count: usize,
    seed: u64,
) -> Vec<&'a HostView> {
    rank(hosts, criteria, seed).best(count)
}

/// The hosts that would be tied except for their size.
#[derive(Debug, Default)]
struct SmallerHostCache {
    /// The best host of the tie, the tie's end in cost order, and whether all its hosts are late.
    cache_key: Option<(usize, usize, bool)>,
    indices: Vec<usize>,
}

/// Picks from ties at random. `sorted_hosts` is in cost order, and the tie is a sliding window whose ends only move forward.
fn shuffle_ties<'a>(
    sorted_hosts: &[RankedHost<'a>],
    tie_tolerance: f64,
    median_core_count: u32,
    rng: &mut SeededRng,
) -> Vec<RankedHost<'a>> {
    let is_late = |index: usize| sorted_hosts[index].host.state == HostState::Late;
    let mut picked_flags = vec![false; sorted_hosts.len()];
    let mut best = 0;
    let mut tied_range_end = 0;
    let mut fresh = Vec::new();
    let mut late = Vec::new();
    let mut order = Vec::with_capacity(sorted_hosts.len());

    // The hosts that may be as good as a tie that leads only by size.
    let mut indices_by_load: Vec<usize> =
        (0..sorted_hosts.len()).filter(|index| load_per_core(&sorted_hosts[*index]).is_finite()).collect();
    indices_by_load.sort_by(|a, b| load_per_core(&sorted_hosts[*a]).total_cmp(&load_per_core(&sorted_hosts[*b])));
    let mut indices_by_load = &indices_by_load[..];
    let mut smaller_hosts = SmallerHostCache::default();

    while order.len() < sorted_hosts.len() {
        if order.len() == CORE_WEIGHTED_RANKS_MAX {
            indices_by_load = &[];
            smaller_hosts = SmallerHostCache::default();
        }

        while picked_flags[best] {
            best += 1;
        }
        let thresholds = TieThresholds::new(&sorted_hosts[best], tie_tolerance, median_core_count);
        while tied_range_end < sorted_hosts.len()
            && (tied_range_end <= best || thresholds.is_tied_by_cost(&sorted_hosts[tied_range_end]))
        {
            if !picked_flags[tied_range_end] {
                if is_late(tied_range_end) { late.push(tied_range_end) } else { fresh.push(tied_range_end) }
            }
            tied_range_end += 1;
        }
        let (tied_indices, are_tied_hosts_late) =
            if fresh.is_empty() { (&mut late, true) } else { (&mut fresh, false) };

        indices_by_load =
            &indices_by_load[indices_by_load.iter().take_while(|index| **index < tied_range_end).count()..];
        // While the best host is unchanged, the set only loses the hosts that were picked.
        if smaller_hosts.cache_key != Some((best, tied_range_end, are_tied_hosts_late)) {
            let equally_idle_indices =
                indices_by_load.iter().copied().take_while(|index| thresholds.is_equally_idle(&sorted_hosts[*index]));
            let is_candidate =
                |index: usize| index >= tied_range_end && !picked_flags[index] && is_late(index) == are_tied_hosts_late;
            smaller_hosts.cache_key = Some((best, tied_range_end, are_tied_hosts_late));
            smaller_hosts.indices = equally_idle_indices
                .filter(|index| is_candidate(*index) && thresholds.is_tied_except_for_size(&sorted_hosts[*index]))
                .collect();
            smaller_hosts.indices.sort_unstable();
        }

        let next = pick_among_tied_hosts(sorted_hosts, tied_indices, &smaller_hosts.indices, rng);
        if let Ok(index) = smaller_hosts.indices.binary_search(&next) {
            smaller_hosts.indices.remove(index);
        }
        picked_flags[next] = true;
        order.push(sorted_hosts[next]);
    }
    order
}
