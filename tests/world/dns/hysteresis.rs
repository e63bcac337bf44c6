//! How often a name's records change during a simulated day.

use std::collections::BTreeSet;
use std::net::IpAddr;

use peermon::model::HostView;
use peermon::scheduler::placement::dns_selection::{AddressFamilies, DnsSelection};
use peermon::scheduler::placement::{Policy, SelectionCriteria, rank};
use rand::Rng;
use rand_pcg::Pcg64Mcg;

use super::lab_host;

/// One run a minute, for a day.
const RUNS: u64 = 1_440;

/// The number of published hosts.
const COUNT: usize = 5;

/// Per-core loads that follow a mean-reverting random walk (AR(1)) with one step a minute.
struct LoadWalk {
    rng: Pcg64Mcg,
    loads: Vec<f64>,
    cores: Vec<u32>,
}

/// The walk's mean, its largest step, and the share of the distance from the mean that remains after a step.
const MEAN_LOAD: f64 = 0.6;
const MAX_STEP: f64 = 0.1;
const DECAY: f64 = 0.98;

/// The possible core counts.
const CORE_COUNTS: [u32; 6] = [2, 4, 8, 16, 32, 64];

impl LoadWalk {
    fn new(seed: u64) -> Self {
        let mut rng = Pcg64Mcg::new(u128::from(seed) << 64 | 0x2b99_2ddf_a232_49d7);
        let cores = (0..100).map(|_| CORE_COUNTS[rng.next_u32() as usize % CORE_COUNTS.len()]).collect();
        let mut walk = Self { rng, loads: vec![MEAN_LOAD; 100], cores };
        // Warm up for three hours to reach the steady state.
        (0..180).for_each(|_| walk.step());
        walk
    }

    fn step(&mut self) {
        for load in &mut self.loads {
            let step = (f64::from(self.rng.next_u32()) / f64::from(u32::MAX) * 2.0 - 1.0) * MAX_STEP;
            *load = (MEAN_LOAD + (*load - MEAN_LOAD) * DECAY + step).max(0.0);
        }
    }

    fn hosts(&self) -> Vec<HostView> {
        let host = |(number, (load, cores)): (u8, (&f64, &u32))| HostView {
            cores: Some(*cores),
            ..lab_host(number, load * f64::from(*cores))
        };
        (1..).zip(self.loads.iter().zip(&self.cores)).map(host).collect()
    }
}

const POLICY: Policy = Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE };

/// The result of a simulated day.
struct DayStats {
    /// Runs that changed the records.
    changes: u32,
    /// Hosts that were added.
    added_hosts: usize,
    /// The mean cost of the published hosts.
    cost: f64,
}

/// Simulates a day. The `retention` policy decides which published hosts remain; `None` disables hysteresis.
fn simulate_day(seed: u64, retention: Option<Policy>) -> DayStats {
    let rules = DnsSelection {
        count: Some(COUNT),
        hysteresis: DnsSelection::DEFAULT_HYSTERESIS,
        families: AddressFamilies::Both,
        networks: Default::default(),
    };
    let mut walk = LoadWalk::new(seed);
    let mut published: BTreeSet<IpAddr> = BTreeSet::new();
    let mut stats = DayStats { changes: 0, added_hosts: 0, cost: 0.0 };
    for run in 0..RUNS {
        walk.step();
        let hosts = walk.hosts();
        let ranking = rank(&hosts, &SelectionCriteria::unfiltered(POLICY), run);
        let chosen = match &retention {
            Some(policy) => rules.choose(policy, &ranking.eligible, &published),
            None => ranking.eligible[..COUNT].to_vec(),
        };
        stats.cost += chosen.iter().map(|ranked| ranked.cost.total()).sum::<f64>() / chosen.len() as f64 / RUNS as f64;
        let current: BTreeSet<IpAddr> = chosen.iter().map(|ranked| ranked.host.address).collect();
        stats.changes += u32::from(current != published);
        stats.added_hosts += current.difference(&published).count();
        published = current;
    }
    stats
}

#[test]
fn dns_records_change_less_often_with_hysteresis() {
    for seed in 1..=5 {
        let baseline = simulate_day(seed, None);
        let print = |label: &str, stats: &DayStats| {
            let extra_cost_percent = (stats.cost / baseline.cost - 1.0) * 100.0;
            let DayStats { changes, added_hosts, cost } = stats;
            eprintln!(
                "seed {seed}, {label}: {changes} changes, {added_hosts} hosts added, mean cost {cost:.3} ({extra_cost_percent:+.1} %)"
            );
        };
        print("no hysteresis", &baseline);
        print("15 % of the cost alone", &simulate_day(seed, Some(Policy::Balanced { tie_tolerance: 0.0 })));
        let with_hysteresis = simulate_day(seed, Some(POLICY));
        print("15 % above the tie margin", &with_hysteresis);
        assert!(
            with_hysteresis.changes * 3 < baseline.changes,
            "seed {seed}: {} of {}",
            with_hysteresis.changes,
            baseline.changes
        );
        assert!(
            with_hysteresis.added_hosts * 3 < baseline.added_hosts,
            "seed {seed}: {} of {}",
            with_hysteresis.added_hosts,
            baseline.added_hosts
        );
        assert!(
            with_hysteresis.cost < baseline.cost * 1.1,
            "seed {seed}: {} after {}",
            with_hysteresis.cost,
            baseline.cost
        );
    }
}
