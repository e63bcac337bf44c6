//! Fifty simultaneous users spread almost as well as under a central scheduler. A host that overstates its capacity
//! attracts only a bounded share of them.

pub mod fleet;

use fleet::{Outcome, Strategy, mixed_lab_time_ratio, place_users, simulate};

use crate::rows::host_with_load;

/// The seeds of the simulated fleets.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=20;

#[test]
fn placement_with_single_daemon_is_near_optimal() {
    for seed in SEEDS {
        let (optimal, actual) = (simulate(Strategy::Greedy, seed), simulate(Strategy::OneDaemon, seed));
        assert!(actual.mean_cost <= optimal.mean_cost * 1.15, "seed {seed}: {actual:?} vs {optimal:?}");
        assert!(actual.max_users_per_host <= optimal.max_users_per_host * 2, "seed {seed}: {actual:?} vs {optimal:?}");
    }
}

#[test]
fn dishonest_user_has_bounded_effect_on_placement() {
    let mut ratio_sum = 0.0;
    for seed in SEEDS {
        let (optimal, actual) = (simulate(Strategy::Greedy, seed), simulate(Strategy::WithDishonestUser, seed));
        let ratio = actual.mean_cost / optimal.mean_cost;
        assert!(
            ratio <= 1.2 && actual.max_users_per_host <= optimal.max_users_per_host * 2,
            "seed {seed}: {actual:?} vs {optimal:?}"
        );
        ratio_sum += ratio;
    }
    assert!(ratio_sum / SEEDS.count() as f64 <= 1.1, "{ratio_sum}");
}

/// How many of forty logins go to a host that claims these idle cores and this memory, among thirty equal hosts with
/// eight cores. Memory is in GiB. The result is the mean of two hundred runs.
fn logins_on_dishonest_host(strategy: Strategy, cores: u32, memory: u32, peer_memory: u32) -> f64 {
    let dishonest_host = host_with_load("liar", 0.0, cores, memory);
    let honest_hosts = (0..30).map(|number| host_with_load(&format!("node{number}"), 0.0, 8, peer_memory));
    let hosts: Vec<_> = honest_hosts.chain([dishonest_host.clone()]).collect();
    let runs = 200;
    let logins_for_seed =
        |seed| place_users(strategy, hosts.clone(), 40, seed).1.get(&dishonest_host.id).copied().unwrap_or(0);
    f64::from((0..runs).map(logins_for_seed).sum::<u32>()) / runs as f64
}

#[test]
fn host_overstating_cores_gets_bounded_share_of_users() {
    // Its share is 64 of 304 cores, or 8.4 logins.
    for strategy in [Strategy::OneDaemon, Strategy::IsolatedDaemons] {
        for (cores, memory, peer_memory) in [(65_536, 64, 64), (u32::MAX, 1 << 20, 64), (65_536, 1 << 20, 8)] {
            let logins = logins_on_dishonest_host(strategy, cores, memory, peer_memory);
            assert!(logins <= 9.0, "{strategy:?}, {cores} cores, {memory} GiB vs {peer_memory}: {logins}");
        }
    }
}

#[test]
fn classic_policy_sends_most_users_to_one_host() {
    let peak_for_seed = |seed| simulate(Strategy::Classic, seed).max_users_per_host;
    let peaks: Vec<u32> = SEEDS.map(peak_for_seed).collect();
    assert!(peaks.iter().filter(|peak| **peak > 40).count() > 10, "{peaks:?}");
    let Outcome { max_users_per_host: most, .. } = simulate(Strategy::Uniform, 1);
    assert!(most < 10);
}

#[test]
fn placement_with_gossip_is_within_20_percent_of_optimal() {
    let (mut ratio_sum, mut worst_peak_ratio) = (0.0, 0.0_f64);
    for seed in SEEDS {
        let (optimal, actual) = (simulate(Strategy::Greedy, seed), simulate(Strategy::GossipingDaemons, seed));
        ratio_sum += actual.mean_cost / optimal.mean_cost;
        worst_peak_ratio =
            worst_peak_ratio.max(f64::from(actual.max_users_per_host) / f64::from(optimal.max_users_per_host));
    }
    let mean = ratio_sum / SEEDS.count() as f64;
    assert!(mean <= 1.2 && worst_peak_ratio <= 1.3, "{mean}, {worst_peak_ratio}");
}

#[test]
fn dishonest_peer_has_bounded_effect_on_placement() {
    let mean = |strategy| SEEDS.map(|seed| simulate(strategy, seed).mean_cost).sum::<f64>();
    let (honest, with_dishonest_peer) = (mean(Strategy::GossipingDaemons), mean(Strategy::WithDishonestPeer));
    assert!(with_dishonest_peer <= honest * 1.1, "{}", with_dishonest_peer / honest);
}

#[test]
fn placement_without_gossip_beats_classic_and_random() {
    let cost = |strategy| SEEDS.map(|seed| simulate(strategy, seed).mean_cost).sum::<f64>();
    let actual = cost(Strategy::IsolatedDaemons);
    assert!(actual * 2.0 < cost(Strategy::Classic) && actual * 2.0 < cost(Strategy::Uniform), "{actual}");
}

#[test]
fn clocks_shorten_jobs_in_mixed_lab() {
    for strategy in [Strategy::OneDaemon, Strategy::GossipingDaemons] {
        let ratios: Vec<f64> = SEEDS.map(|seed| mixed_lab_time_ratio(strategy, seed)).collect();
        let mean = ratios.iter().sum::<f64>() / ratios.len() as f64;
        assert!(mean < 0.95 && ratios.iter().all(|ratio| *ratio <= 1.0), "{strategy:?}: {ratios:?}");
    }
}
