//! A hundred hosts at one moment, and fifty users who choose one after another. Shared with the bench.

use std::collections::BTreeMap;
use std::time::Duration;

use peermon::facts::{SENT_JOBS_MAX, SENT_MAX};
use peermon::model::{HostView, NodeId, Timestamp};
use peermon::scheduler::placement::pending::{ClientProcess, Pending, Placed, User, fading};
use peermon::scheduler::placement::{ClassicKey, Criteria, Policy, rank};

use crate::rows::busy;

/// How many choose.
pub const USERS: u32 = 50;

/// From one user to the next: all of them come within a second.
const PAUSE: Duration = Duration::from_millis(20);

/// So long after somebody was sent somewhere all daemons know of it (a test beside the fleets holds it).
pub const NEWS: Duration = Duration::from_millis(250);

/// Who lies about placements: none of those who choose.
const LIAR: User = User(USERS);

const BALANCED: Policy = Policy::Balanced { delta: Policy::CPU_DELTA };

/// How a user comes to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A scheduler that knows every placement takes the cheapest.
    Greedy,
    /// All ask one daemon and tell it where they go.
    OneDaemon,
    /// The same, while one more user tells it before each choice that endless jobs go to whichever host is the best then.
    BesideALiar,
    /// Each asks a daemon of its own, which knows of no other user.
    OwnDaemons,
    /// The same, and the daemons tell each other where they have sent somebody.
    ToldOfOthers,
    /// The same, while a member says before each choice that its users go to the best six hosts.
    ToldOfLies,
    /// PeerMon 1.1's rule.
    Classic,
    /// Any host.
    Uniform,
}

/// What came of it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outcome {
    /// What the hosts that were taken cost, each with all who had gone there before.
    pub mean_cost: f64,
    /// Most users on one host.
    pub most: u32,
}

/// A hundred hosts: 2 to 64 cores, a load per core of 0 to 1.5, 4 to 256 GiB. The same for the same `seed`.
pub fn fleet(seed: u64) -> Vec<HostView> {
    let mut dice = Dice(seed);
    (0..100)
        .map(|number| {
            let cores = 2 << dice.below(6);
            let load = f64::from(cores) * dice.below(15_001) as f64 / 10_000.0;
            let memory_gib = 4 + dice.below(253) as u32;
            busy(&format!("node{number}"), load, cores, memory_gib)
        })
        .collect()
}

/// All users choose by `rule`, on the fleet of this seed.
pub fn choose(rule: Rule, seed: u64) -> Outcome {
    let (cost, taken) = send(rule, fleet(seed), USERS, seed);
    Outcome { mean_cost: cost / f64::from(USERS), most: taken.into_values().max().unwrap_or(0) }
}

/// So many users choose among `hosts`: what that cost all of them, and how many went to each.
pub fn send(rule: Rule, mut hosts: Vec<HostView>, users: u32, seed: u64) -> (f64, BTreeMap<NodeId, u32>) {
    let mut pending = Pending::default();
    let mut taken: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut cost = 0.0;
    let mut sent: Vec<(Timestamp, NodeId)> = Vec::new();
    for user in 0..users {
        let now = Timestamp::ZERO.after(PAUSE * user);
        let draw = seed << 32 | u64::from(user);
        // As much as one member is believed (facts::SENT_MAX, facts::SENT_JOBS_MAX).
        let lies: BTreeMap<NodeId, f64> = if rule == Rule::ToldOfLies {
            let best = rank(&hosts, &Criteria::all(BALANCED), draw);
            best.best(SENT_MAX).iter().map(|host| (host.id, f64::from(SENT_JOBS_MAX) / SENT_MAX as f64)).collect()
        } else {
            BTreeMap::new()
        };
        let look = |hosts: &mut [HostView], pending: &Pending| {
            for host in hosts {
                host.pending_hundredths = match rule {
                    Rule::Greedy => taken.get(&host.id).copied().unwrap_or(0) * 100,
                    Rule::OneDaemon | Rule::BesideALiar => {
                        pending.hundredths(now, User(user), host.id, host.cores, 0.0)
                    }
                    Rule::OwnDaemons | Rule::Classic | Rule::Uniform => 0,
                    Rule::ToldOfOthers | Rule::ToldOfLies => {
                        let there = sent.iter().filter(|(at, to)| *to == host.id && now.since(*at) >= NEWS);
                        let elsewhere = there.map(|(at, _)| fading(1.0, now.since(*at))).sum::<f64>();
                        let elsewhere = elsewhere + lies.get(&host.id).copied().unwrap_or(0.0);
                        Pending::default().hundredths(now, User(user), host.id, host.cores, elsewhere)
                    }
                };
            }
        };
        look(&mut hosts, &pending);
        if rule == Rule::BesideALiar {
            let best = rank(&hosts, &Criteria::all(BALANCED), draw).eligible[0].host;
            let said = Placed { id: best.id, count: u32::MAX, cores: best.cores };
            let client = ClientProcess { user: LIAR, process: user.into() };
            pending.place(now, client, [said]).expect("each time another process");
            look(&mut hosts, &pending);
        }
        let policy = match rule {
            Rule::Greedy => Policy::Balanced { delta: 0.0 },
            Rule::OneDaemon | Rule::BesideALiar | Rule::OwnDaemons | Rule::ToldOfOthers | Rule::ToldOfLies => BALANCED,
            Rule::Classic => {
                Policy::Classic { key: ClassicKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB }
            }
            Rule::Uniform => Policy::Random,
        };
        let best = rank(&hosts, &Criteria::all(policy), draw).eligible[0].host.clone();
        let before = taken.entry(best.id).or_default();
        let as_it_is = HostView { pending_hundredths: *before * 100, ..best.clone() };
        cost += BALANCED.cost(&as_it_is).total();
        *before += 1;
        sent.push((now, best.id));
        let placed = Placed { id: best.id, count: 1, cores: best.cores };
        let client = ClientProcess { user: User(user), process: 1 };
        pending.place(now, client, [placed]).expect("each user is a client of its own");
    }
    (cost, taken)
}

/// SplitMix64 (Steele, Lea and Flood 2014): the fleet of a seed stays the same whatever generator peermon uses.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(word ^ (word >> 31)) * u128::from(bound)) >> 64) as u64
    }
}
