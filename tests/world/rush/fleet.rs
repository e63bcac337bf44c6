//! A snapshot of a hundred hosts, and fifty users who choose a host in turn. Shared with the benchmark.

use std::collections::BTreeMap;
use std::time::Duration;

use peermon::facts::{PLACED_JOBS_MAX, PLACEMENT_TARGETS_MAX, Processor};
use peermon::model::{HostView, NodeId, Timestamp};
use peermon::scheduler::placement::pending::{ClientProcess, PendingJobs, PlacedJobs, UserId, decay};
use peermon::scheduler::placement::{ClassicPolicySortKey, Policy, SelectionCriteria, rank};

use crate::rows::{host_with_load, with_clock};

/// The number of users who choose a host.
pub const USERS: u32 = 50;

/// The time between two users. All of them arrive within a second.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(20);

/// The time until all daemons know of a placement. A test in tests/fleets checks it.
pub const PROPAGATION_DELAY: Duration = Duration::from_millis(250);

/// The user who reports false placements, and is not among those who choose.
const DISHONEST_USER: UserId = UserId(USERS);

const BALANCED: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };

/// How a user's host is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// A scheduler that knows every placement picks the cheapest host.
    Greedy,
    /// All users query one daemon and report their placements to it.
    OneDaemon,
    /// The same, but before each choice another user reports unlimited jobs on the currently best host.
    WithDishonestUser,
    /// Each user queries a separate daemon, which knows of no other user.
    IsolatedDaemons,
    /// The same, but the daemons gossip their placements.
    GossipingDaemons,
    /// The same, but before each choice a member reports false placements on the best six hosts.
    WithDishonestPeer,
    /// PeerMon 1.1's rule.
    Classic,
    /// A random host.
    Uniform,
}

/// The result of a simulation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outcome {
    /// The mean cost of the chosen hosts, including earlier placements on them.
    pub mean_cost: f64,
    /// The largest number of users on one host.
    pub max_users_per_host: u32,
}

/// A hundred hosts derived from `seed`: 2 to 64 cores, a load per core of 0 to 1.5, and 4 to 256 GiB.
pub fn random_fleet(seed: u64) -> Vec<HostView> {
    let mut rng = SplitMix64(seed);
    (0..100)
        .map(|number| {
            let cores = 2 << rng.number_below(6);
            let load = f64::from(cores) * rng.number_below(15_001) as f64 / 10_000.0;
            let memory_gib = 4 + rng.number_below(253) as u32;
            host_with_load(&format!("node{number}"), load, cores, memory_gib)
        })
        .collect()
}

/// Places all users by `strategy` on the fleet for this seed.
pub fn simulate(strategy: Strategy, seed: u64) -> Outcome {
    let (cost, users_per_host) = place_users(strategy, random_fleet(seed), USERS, seed);
    Outcome { mean_cost: cost / f64::from(USERS), max_users_per_host: users_per_host.into_values().max().unwrap_or(0) }
}

/// A hundred lightly loaded desktops of four generations. Between 2 and 40 are of the newest.
fn mixed_lab(seed: u64) -> Vec<HostView> {
    const OLDER_MODELS: [(u32, u32); 3] = [(4, 2_400), (8, 3_200), (8, 3_900)];
    let mut rng = SplitMix64(seed);
    let newest_count = 2 + rng.number_below(39);
    let to_host = |number| {
        let (cores, mhz) = if number < newest_count { (12, 5_000) } else { OLDER_MODELS[rng.number_below(3) as usize] };
        let load = [0.0, 0.05, 0.2, 1.0][rng.number_below(4) as usize];
        with_clock(host_with_load(&format!("node{number}"), load, cores, 16), mhz)
    };
    (0..100).map(to_host).collect()
}

/// The time that the users' jobs take in a mixed lab, relative to the same lab if its hosts publish no clocks.
/// A job's time is inverse to the clock, and grows once its host has more jobs than cores.
pub fn mixed_lab_time_ratio(strategy: Strategy, seed: u64) -> f64 {
    let lab = mixed_lab(seed);
    let without_clocks = lab.iter().map(|host| HostView { further: Default::default(), ..host.clone() }).collect();

    let [with, without] = [lab.clone(), without_clocks].map(|table| {
        let (_, users_per_host) = place_users(strategy, table, USERS, seed);
        let time_on = |host: &HostView| {
            let jobs = f64::from(users_per_host.get(&host.id).copied().unwrap_or(0));
            let jobs_per_core =
                (jobs + f64::from(host.load1_hundredths.unwrap()) / 100.0) / f64::from(host.cores.unwrap());
            jobs * jobs_per_core.max(1.0) / f64::from(Processor::max_mhz_of(host).unwrap())
        };
        lab.iter().map(time_on).sum::<f64>()
    });
    with / without
}

/// Places `users` users on `hosts`. Returns the total cost and the number of users on each host.
pub fn place_users(
    strategy: Strategy,
    mut hosts: Vec<HostView>,
    users: u32,
    seed: u64,
) -> (f64, BTreeMap<NodeId, u32>) {
    let mut pending = PendingJobs::default();
    let mut users_per_host: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut cost = 0.0;
    let mut placements: Vec<(Timestamp, NodeId)> = Vec::new();
    for user in 0..users {
        let now = Timestamp::ZERO.after(ARRIVAL_INTERVAL * user);
        let tie_seed = seed << 32 | u64::from(user);
        // The most that one member can list. A false summary can do more; see docs/security.md.
        let false_placements: BTreeMap<NodeId, f64> = if strategy == Strategy::WithDishonestPeer {
            let best = rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), tie_seed);
            best.best(PLACEMENT_TARGETS_MAX)
                .iter()
                .map(|host| (host.id, f64::from(PLACED_JOBS_MAX) / PLACEMENT_TARGETS_MAX as f64))
                .collect()
        } else {
            BTreeMap::new()
        };
        let update_pending = |hosts: &mut [HostView], pending: &PendingJobs| {
            for host in hosts {
                host.pending_hundredths = match strategy {
                    Strategy::Greedy => users_per_host.get(&host.id).copied().unwrap_or(0) * 100,
                    Strategy::OneDaemon | Strategy::WithDishonestUser => {
                        pending.pending_load_hundredths(now, UserId(user), host.id, host.cores, 0.0)
                    }
                    Strategy::IsolatedDaemons | Strategy::Classic | Strategy::Uniform => 0,
                    Strategy::GossipingDaemons | Strategy::WithDishonestPeer => {
                        let visible = placements.iter().filter(|(placed_at, target)| {
                            *target == host.id && now.since(*placed_at) >= PROPAGATION_DELAY
                        });
                        let remote_jobs = visible.map(|(placed_at, _)| decay(1.0, now.since(*placed_at))).sum::<f64>();
                        let remote_jobs = remote_jobs + false_placements.get(&host.id).copied().unwrap_or(0.0);
                        PendingJobs::default().pending_load_hundredths(
                            now,
                            UserId(user),
                            host.id,
                            host.cores,
                            remote_jobs,
                        )
                    }
                };
            }
        };
        update_pending(&mut hosts, &pending);
        if strategy == Strategy::WithDishonestUser {
            let best = rank(&hosts, &SelectionCriteria::unfiltered(BALANCED), tie_seed).eligible[0].host;
            let false_placement = PlacedJobs { id: best.id, count: u32::MAX, cores: best.cores };
            let client = ClientProcess { user: DISHONEST_USER, process: user.into() };
            pending.record_placements(now, client, [false_placement]).expect("each report comes from a new process");
            update_pending(&mut hosts, &pending);
        }
        let policy = match strategy {
            Strategy::Greedy => Policy::Balanced { tie_tolerance: 0.0 },
            Strategy::OneDaemon
            | Strategy::WithDishonestUser
            | Strategy::IsolatedDaemons
            | Strategy::GossipingDaemons
            | Strategy::WithDishonestPeer => BALANCED,
            Strategy::Classic => {
                Policy::Classic { key: ClassicPolicySortKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB }
            }
            Strategy::Uniform => Policy::Random,
        };
        let mut ranking = rank(&hosts, &SelectionCriteria::unfiltered(policy), tie_seed);
        ranking.prefer_faster_hosts(&policy);
        let best = ranking.eligible[0].host.clone();
        let placed_count = users_per_host.entry(best.id).or_default();
        let actual = HostView { pending_hundredths: *placed_count * 100, ..best.clone() };
        cost += BALANCED.cost(&actual).total();
        *placed_count += 1;
        placements.push((now, best.id));
        let placed = PlacedJobs { id: best.id, count: 1, cores: best.cores };
        let client = ClientProcess { user: UserId(user), process: 1 };
        pending.record_placements(now, client, [placed]).expect("each user is a separate client");
    }
    (cost, users_per_host)
}

/// SplitMix64 (Steele, Lea and Flood 2014), so that a seed's fleet does not depend on peermon's generator.
struct SplitMix64(u64);

impl SplitMix64 {
    fn number_below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(bits ^ (bits >> 31)) * u128::from(bound)) >> 64) as u64
    }
}
