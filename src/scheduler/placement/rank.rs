//! Orders the eligible hosts by cost.

use std::net::IpAddr;

use super::criteria::{Criteria, LeftOut};
use super::policy::{Cost, Policy};
use super::ties::{Equals, counted_cores, load, take, usual_cores};
use crate::model::{Dice, HostState, HostView, can_be_told};

/// The number of top ranks in which hosts that lead only by size share with smaller ones. This exceeds typical requests
/// in a large network, and each further rank costs a search.
const SHARED_PLACES: usize = 100;

/// The extra cost that a sticky choice tolerates: half a job per core.
const STICKY_COST: f64 = 0.5;

/// An eligible host and what it costs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ranked<'a> {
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
    pub eligible: Vec<Ranked<'a>>,
    /// The excluded hosts with their reasons: live hosts first, then by name.
    pub left_out: Vec<(&'a HostView, LeftOut)>,
}

impl<'a> Ranking<'a> {
    /// The best `count` hosts, or as many as there are.
    #[must_use]
    pub fn best(&self, count: usize) -> Vec<&'a HostView> {
        self.eligible.iter().take(count).map(|ranked| ranked.host).collect()
    }

    /// The number of hosts tied for best under `policy`, including the best one.
    #[must_use]
    pub fn equals(&self, policy: &Policy) -> usize {
        let usual = usual_cores(self.eligible.iter().map(|ranked| ranked.cores));
        let best = self.eligible.iter().min_by(|a, b| a.cost.total().total_cmp(&b.cost.total()));
        best.map_or(0, |best| {
            let equals = Equals::of(best, policy.delta(), usual);
            self.eligible.iter().filter(|ranked| equals.by_cost(ranked) || equals.but_for_size(ranked)).count()
        })
    }

    /// Moves the usual host of `who` to the front, choosing among the hosts that cost little more than the best.
    /// Rendezvous hashing (Thaler and Ravishankar, 1998) needs no state, and a host that joins or leaves moves few
    /// users.
    pub fn stick(&mut self, who: &str) {
        let costs = self.eligible.iter().map(|ranked| ranked.cost.total());
        let most = costs.fold(f64::INFINITY, f64::min) + STICKY_COST;
        let good = self.eligible.iter().enumerate().filter(|(_, ranked)| ranked.cost.total() <= most);
        if let Some((place, _)) = good.max_by_key(|(_, ranked)| weight(who, ranked.host)) {
            self.eligible[..=place].rotate_right(1);
        }
    }

    /// Hosts that are excluded only by filters such as `--where`, and so may become eligible.
    pub fn not_as_wanted(&self) -> impl Iterator<Item = &'a HostView> {
        self.left_out.iter().filter(|(_, why)| matches!(why, LeftOut::Unfit(_))).map(|(host, _)| *host)
    }

    /// Excludes the hosts that match `is_out`.
    pub fn leave_out(&mut self, why: &LeftOut, is_out: impl Fn(&HostView) -> bool) {
        let out = self.eligible.iter().filter(|ranked| is_out(ranked.host));
        self.left_out.extend(out.map(|ranked| (ranked.host, why.clone())));
        self.eligible.retain(|ranked| !is_out(ranked.host));
    }
}

/// Ranks `hosts`. Each step picks at random among the hosts within the policy's delta of the lowest remaining cost.
/// Late hosts follow the others of the same tie. A host that leads only by size shares its rank with smaller ones. The
/// same seed gives the same order.
#[must_use]
pub fn rank<'a>(hosts: &'a [HostView], criteria: &Criteria, seed: u64) -> Ranking<'a> {
    let mut eligible = Vec::with_capacity(hosts.len());
    let mut left_out = Vec::new();
    let leads = ways(hosts);
    for host in hosts {
        match criteria.leaves_out(host).or_else(|| (!leads(host.address)).then_some(LeftOut::Nowhere)) {
            None => eligible.push(host),
            Some(why) => left_out.push((host, why)),
        }
    }
    let usual = usual_cores(eligible.iter().filter_map(|host| host.cores));
    let ranked = |host: &'a HostView| {
        let told = host.cores.unwrap_or(0);
        let cores = if criteria.policy.is_classic() { told } else { counted_cores(told, usual) };
        Ranked { host, cost: criteria.policy.cost_with(host, cores), cores }
    };
    let mut sorted: Vec<Ranked<'a>> = eligible.into_iter().map(ranked).collect();
    // The id breaks ties, so that the result does not depend on the input order.
    sorted.sort_by(|a, b| a.cost.total().total_cmp(&b.cost.total()).then(a.host.id.cmp(&b.host.id)));
    left_out
        .sort_by(|(a, _), (b, _)| (a.state, &a.name, a.address, a.port).cmp(&(b.state, &b.name, b.address, b.port)));
    Ranking { eligible: draw(&sorted, criteria.policy.delta(), usual, &mut Dice::new(seed)), left_out }
}

/// FNV-1a over both values, followed by the SplitMix64 finaliser.
fn weight(who: &str, host: &HostView) -> u64 {
    let bytes = who.bytes().chain([0]).chain(*host.id.as_bytes());
    let sum = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let mixed = (sum ^ (sum >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// Decides which addresses are usable. Loopback is usable only in a single-machine network. Otherwise it means that a
/// host advertised loopback before it had an address, and connecting to it would reach the local host.
fn ways(hosts: &[HostView]) -> impl Fn(IpAddr) -> bool {
    // Down hosts from the history have no address, so they say nothing about the network.
    let is_expired = |host: &HostView| host.address.is_unspecified() && !host.state.is_offered();
    let one_machine = hosts.iter().all(|host| host.address.is_loopback() || is_expired(host));
    move |address| can_be_told(address) || one_machine && address.is_loopback()
}

/// The best `count` of `hosts`, or as many as there are.
#[must_use]
pub fn pick<'a>(hosts: &'a [HostView], criteria: &Criteria, count: usize, seed: u64) -> Vec<&'a HostView> {
    rank(hosts, criteria, seed).best(count)
}

/// The hosts that would be tied except for their size.
#[derive(Debug, Default)]
struct Smaller {
    /// The best host of the tie, the tie's end in cost order, and whether all its hosts are late.
    of: Option<(usize, usize, bool)>,
    places: Vec<usize>,
}

/// Picks from ties at random. `sorted` is in cost order, and the tie is a sliding window whose ends only move forward.
fn draw<'a>(sorted: &[Ranked<'a>], delta: f64, usual: u32, dice: &mut Dice) -> Vec<Ranked<'a>> {
    let is_late = |place: usize| sorted[place].host.state == HostState::Late;
    let mut drawn = vec![false; sorted.len()];
    let (mut best, mut end) = (0, 0);
    let (mut prompt, mut late) = (Vec::new(), Vec::new());
    let mut order = Vec::with_capacity(sorted.len());
    // The hosts that may be as good as a tie that leads only by size.
    let mut idlest: Vec<usize> = (0..sorted.len()).filter(|place| load(&sorted[*place]).is_finite()).collect();
    idlest.sort_by(|a, b| load(&sorted[*a]).total_cmp(&load(&sorted[*b])));
    let mut idlest = &idlest[..];
    let mut smaller = Smaller::default();
    while order.len() < sorted.len() {
        if order.len() == SHARED_PLACES {
            (idlest, smaller) = (&[], Smaller::default());
        }
        while drawn[best] {
            best += 1;
        }
        let equals = Equals::of(&sorted[best], delta, usual);
        while end < sorted.len() && (end <= best || equals.by_cost(&sorted[end])) {
            if !drawn[end] {
                if is_late(end) { late.push(end) } else { prompt.push(end) }
            }
            end += 1;
        }
        let (tie, tie_is_late) = if prompt.is_empty() { (&mut late, true) } else { (&mut prompt, false) };
        idlest = &idlest[idlest.iter().take_while(|place| **place < end).count()..];
        // While the best host is unchanged, the set only loses the hosts that were picked.
        if smaller.of != Some((best, end, tie_is_late)) {
            let as_idle = idlest.iter().copied().take_while(|place| equals.by_load(&sorted[*place]));
            let is_free = |place: usize| place >= end && !drawn[place] && is_late(place) == tie_is_late;
            smaller.of = Some((best, end, tie_is_late));
            smaller.places = as_idle.filter(|place| is_free(*place) && equals.but_for_size(&sorted[*place])).collect();
            smaller.places.sort_unstable();
        }
        let next = take(sorted, tie, &smaller.places, dice);
        if let Ok(place) = smaller.places.binary_search(&next) {
            smaller.places.remove(place);
        }
        drawn[next] = true;
        order.push(sorted[next]);
    }
    order
}
