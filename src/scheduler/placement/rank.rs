//! Orders the hosts from best to worst, for the commands that choose or list hosts.
//!
//! Each host gets a *cost*, and the cheapest comes first. Hosts with nearly equal costs are *tied*, and are reordered
//! so that users spread out.

use std::cmp::Ordering;
use std::net::IpAddr;

use super::criteria::{ExclusionReason, SelectionCriteria};
use super::policy::{Cost, Policy};
use super::{occupancy, ties};
use crate::facts::lacks_sshd;
use crate::model::{HostState, HostView, PLACEMENT_CANDIDATES_MAX, PlacementCandidate, SeededRng, is_advertisable};

/// Hosts report their own size and may lie, so core counts are capped at this multiple of the median.
const CORES_TO_MEDIAN_RATIO_MAX: u32 = 8;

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
    /// The cost without the advantage of being large, which lets a smaller idle host tie with a larger one. Only
    /// `balanced` sets it.
    pub tie_cost: Option<f64>,
    /// 0 if the clock is similar to the highest or does not matter, and one more for each step down.
    pub speed_class: u32,
    /// Thousandths of a user per CPU. Only `balanced` sets it.
    pub users_per_cpu: u32,
    /// The host's tasks beyond the best host's load, if they were forgiven to tie it for best (step 6 of `rank`).
    pub stray_tasks: Option<u32>,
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

    /// The best hosts, in order, among which a client lets its daemon choose so that simultaneous logins spread out.
    #[must_use]
    pub fn candidates(&self) -> Vec<PlacementCandidate> {
        let to_candidate = |ranked: &RankedHost<'_>| PlacementCandidate {
            id: ranked.host.id,
            cost_thousandths: (ranked.cost.total() * 1000.0).round() as u32,
            pending_hundredths: ranked.host.pending_hundredths,
            cores: ranked.cores,
        };
        self.preferred().iter().take(PLACEMENT_CANDIDATES_MAX).map(to_candidate).collect()
    }

    /// The number of hosts tied for best under `policy`, including the best one.
    #[must_use]
    pub fn count_tied_for_best(&self, policy: &Policy) -> usize {
        let best = self.preferred().iter().min_by(|a, b| compare_by_cost(a, b));
        let Some(best) = best else { return 0 };
        self.preferred().iter().filter(|ranked| ties::is_tied(ranked, best, policy.tie_tolerance())).count()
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

/// Ranks `hosts`. The same seed gives the same order.
///
/// This is the whole order under `balanced`. `ties` decides steps 5 and 6, `preference` step 7, and `occupancy` steps 8
/// and 9. The simulated labs in `tests/fleets/classes` exercise them.
///
/// 1. Hosts that fail `criteria` or have no usable address are excluded.
/// 2. Hosts whose sshd is down come last: they have no load, but nobody can log in.
/// 3. Cores are capped at a multiple of the median, in case a host overstates them.
/// 4. The others are sorted by [`Cost`], which rises with load, pending work, a console user and scarce memory.
/// 5. Each place goes to a host that is tied with the cheapest remaining one: its cost is within the tolerance. A
///    costlier host can be tied too if it is merely smaller, or if it is much faster and has an idle core.
/// 6. For logins, a host is also tied for best if only *stray tasks* keep it out: up to half a task per CPU more than
///    the cheapest host has. The user computes later, when those may have ended.
/// 7. Of tied hosts, those with a late report come last, because they may have crashed.
/// 8. Of the rest, those with a user or pending job for each physical core come last.
/// 9. Then the fewest users per CPU come first, because users who only edit may compute later. Further logins of a
///    shared account, pending jobs, stray tasks and a lower clock count as users too. A small random amount makes
///    simultaneous logins choose different hosts.
///
/// A login cannot see whether ssh succeeds, so its launcher then demotes two kinds of host. The host that the user has just
/// tried moves behind the others that are tied for best, and hosts that have refused the user's jobs move to the end.
///
/// Other policies tie only by the tolerance and replace steps 8 and 9 with chance, after the clock under `cpu`.
///
/// [`super::burst`] and [`super::fit_slots`] start from this ranking. So does [the DNS name](super::dns_selection::DnsSelection::choose),
/// which replaces step 2 with its own, and under `balanced` also steps 6 to 9.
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

    excluded
        .sort_by(|(a, _), (b, _)| (a.state, &a.name, a.address, a.port).cmp(&(b.state, &b.name, b.address, b.port)));

    let policy = &criteria.policy;
    let median_cores = median_cores(eligible.iter().filter_map(|host| host.cores));
    let mut hosts: Vec<RankedHost<'a>> = eligible.into_iter().map(|host| assess(host, policy, median_cores)).collect();
    let mut without_sshd: Vec<_> = hosts.extract_if(.., |ranked| lacks_sshd(ranked.host)).collect();

    if criteria.prefers_faster_hosts && policy.weighs_expected_load() {
        occupancy::set_speed_classes(&mut hosts);
    }
    if let Policy::Balanced { .. } = policy {
        occupancy::set_users(&mut hosts);
    }

    sort_by_cost(&mut hosts);
    sort_by_cost(&mut without_sshd);
    // A tolerance of zero requests the exact order.
    let tolerance = policy.tie_tolerance();
    if tolerance > 0.0 {
        ties::set_tie_costs(&mut hosts);
    }

    // An empty host may be refusing logins, so no host counts as emptier than the lower quartile of the best. Compute
    // that before step 6 ties further hosts.
    let tied_for_best = hosts.iter().filter(|ranked| ties::is_tied(ranked, &hosts[0], tolerance));
    let users_per_cpu_min = occupancy::lower_quartile(tied_for_best);
    if criteria.counts_stray_load {
        ties::set_stray_tasks(&mut hosts, tolerance);
    }

    let mut eligible = ties::order_ties(&hosts, tolerance, &mut SeededRng::new(seed), |ranked, rng| {
        preference(ranked, users_per_cpu_min, rng)
    });
    eligible.extend(without_sshd);
    Ranking { eligible, excluded }
}

/// The median core count of the hosts that have any. With an even number of hosts it is the lower value, which a single
/// misreporting host cannot raise.
fn median_cores(cores: impl Iterator<Item = u32>) -> u32 {
    let mut cores: Vec<u32> = cores.filter(|cores| *cores > 0).collect();
    cores.sort_unstable();
    cores.get(cores.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

fn assess<'a>(host: &'a HostView, policy: &Policy, median_cores: u32) -> RankedHost<'a> {
    let mut cores = host.cores.unwrap_or(0);
    if !policy.is_classic_policy() {
        cores = cores.min(median_cores.saturating_mul(CORES_TO_MEDIAN_RATIO_MAX));
    }

    let cost = policy.cost_with_cores(host, cores);
    RankedHost { host, cost, cores, tie_cost: None, speed_class: 0, users_per_cpu: 0, stray_tasks: None }
}

/// The id breaks ties, so that the result does not depend on the input order.
pub(super) fn sort_by_cost(hosts: &mut [RankedHost<'_>]) {
    hosts.sort_by(|a, b| compare_by_cost(a, b).then_with(|| a.host.id.cmp(&b.host.id)));
}

pub(super) fn compare_by_cost(a: &RankedHost<'_>, b: &RankedHost<'_>) -> Ordering {
    a.cost.total().total_cmp(&b.cost.total())
}

/// The key that orders tied hosts, lowest first. Its three parts are steps 7, 8 and 9 of `rank`.
fn preference(ranked: &RankedHost<'_>, users_per_cpu_min: u32, rng: &mut SeededRng) -> (bool, bool, u32) {
    let is_late = ranked.host.state == HostState::Late;
    let (is_full, order) = match ranked.cost {
        Cost::Balanced { .. } => occupancy::after_login(ranked, users_per_cpu_min, rng),
        Cost::Cpu { .. } | Cost::Memory { .. } | Cost::Random | Cost::Classic { .. } => (false, ranked.speed_class),
    };
    (is_late, is_full, order)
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
    // Down hosts from the history have no address, and a daemon that moved to loopback leaves a row at its old one.
    let is_single_host = hosts.iter().all(|host| host.address.is_loopback() || !host.state.is_available());
    move |address| is_advertisable(address) || is_single_host && address.is_loopback()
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
    }

    #[test]
    fn huge_core_count_is_capped() {
        let host = HostView {
            cores: Some(65_536),
            ..HostView::without_metrics("huge".parse().unwrap(), [127, 0, 0, 1].into(), 0)
        };
        assert_eq!(assess(&host, &Policy::Balanced { tie_tolerance: 0.0 }, 4).cores, 32);
    }
}
