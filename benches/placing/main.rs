//! `cargo bench --bench placing` simulates the same jobs placed by different metrics, and prints their slowdown.
//!
//! Jobs arrive at thirty unequal hosts singly or in bursts, alongside jobs that peermon did not place. Hosts report the
//! 1-minute load, the mean run queue and CPU pressure every interval, and early after a large change. Each client
//! applies the real ranking code to those reports and its own pending jobs. Time is virtual, so the results are
//! repeatable.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, reason = "a benchmark")]

use std::collections::VecDeque;
use std::env;

use peermon::model::{HostState, HostView, NodeId};
use peermon::scheduler::placement::{Policy, SelectionCriteria, pick_best_hosts};
use rand::{Rng, RngExt, SeedableRng};
use rand_pcg::Pcg64;

/// The simulation time step, in seconds.
const TIME_STEP: f64 = 0.1;

/// The simulated duration of one run.
const RUN_SECONDS: f64 = 3_600.0;

/// Core counts, assigned to the hosts in rotation.
const CORES: [u32; 6] = [4, 4, 8, 8, 16, 32];
const HOSTS: usize = 30;

/// The fleet's mean utilization, and the share of that work that peermon does not place.
const UTILIZATION: f64 = 0.7;
const UNPLACED_SHARE: f64 = 0.3;

/// The number of daemons that place jobs. Each knows only its own placements.
const DAEMONS: usize = 6;

/// The metric or rule that selects a host.
#[derive(Clone, Copy, PartialEq)]
enum PlacementMetric {
    Load1,
    RunQueue,
    Pressure,
    Random,
    RoundRobin,
    /// A central scheduler that knows the current number of jobs on every host.
    CentralScheduler,
}

/// A placement strategy.
struct Strategy {
    name: &'static str,
    metric: PlacementMetric,
    /// The decay time constant of a pending job's weight, in seconds. `None` ignores pending jobs.
    pending_decay: Option<f64>,
}

const STRATEGIES: [Strategy; 11] = [
    Strategy { name: "central scheduler", metric: PlacementMetric::CentralScheduler, pending_decay: None },
    Strategy {
        name: "run queue, 10 s, pending for 20 s",
        metric: PlacementMetric::RunQueue,
        pending_decay: Some(20.0),
    },
    Strategy {
        name: "run queue, 10 s, pending for 10 s",
        metric: PlacementMetric::RunQueue,
        pending_decay: Some(10.0),
    },
    Strategy {
        name: "run queue, 10 s, pending for 60 s",
        metric: PlacementMetric::RunQueue,
        pending_decay: Some(60.0),
    },
    Strategy { name: "run queue, 10 s", metric: PlacementMetric::RunQueue, pending_decay: None },
    Strategy { name: "1-minute load, pending for 60 s", metric: PlacementMetric::Load1, pending_decay: Some(60.0) },
    Strategy { name: "1-minute load", metric: PlacementMetric::Load1, pending_decay: None },
    Strategy { name: "pressure, pending for 20 s", metric: PlacementMetric::Pressure, pending_decay: Some(20.0) },
    Strategy { name: "pressure", metric: PlacementMetric::Pressure, pending_decay: None },
    Strategy { name: "round robin", metric: PlacementMetric::RoundRobin, pending_decay: None },
    Strategy { name: "random", metric: PlacementMetric::Random, pending_decay: None },
];

struct Job {
    remaining_work: f64,
    work: f64,
    started_at: f64,
    is_placed: bool,
}

struct Host {
    cores: f64,
    jobs: Vec<Job>,
    load1: f64,
    pressure: f64,
    run_queue_samples: VecDeque<f64>,
    /// The last reported load, run queue and pressure.
    reported: [f64; 3],
    next_report_at: f64,
    /// The daemon and time of each recent placement on this host.
    placements: Vec<(usize, f64)>,
}

impl Host {
    /// Returns the current 1-minute load, mean run queue and pressure.
    fn metrics(&self) -> [f64; 3] {
        let mean_run_queue = self.run_queue_samples.iter().sum::<f64>() / self.run_queue_samples.len().max(1) as f64;
        [self.load1, mean_run_queue, self.pressure]
    }

    fn advance(&mut self, now: f64, step: u64, interval: f64, slowdowns: &mut Vec<f64>) {
        let running = self.jobs.len() as f64;
        let speed = (self.cores / running.max(1.0)).min(1.0);
        self.jobs.iter_mut().for_each(|job| job.remaining_work -= speed * TIME_STEP);
        self.jobs.retain(|job| {
            if job.remaining_work <= 0.0 && job.is_placed {
                slowdowns.push(((now - job.started_at) / job.work).max(1.0));
            }
            job.remaining_work > 0.0
        });
        if step.is_multiple_of(10) {
            self.run_queue_samples.push_back(running);
            self.run_queue_samples.drain(..self.run_queue_samples.len().saturating_sub(10));
        }
        if step.is_multiple_of(50) {
            let decay = (-5.0_f64 / 60.0).exp();
            self.load1 = self.load1 * decay + running * (1.0 - decay);
        }
        if step.is_multiple_of(20) {
            let decay = (-2.0_f64 / 10.0).exp();
            let stall_percent = if running > self.cores { 100.0 } else { 0.0 };
            self.pressure = self.pressure * decay + stall_percent * (1.0 - decay);
        }
        let (metrics, threshold) = (self.metrics(), (self.cores / 4.0).max(1.0));
        let is_large_change =
            step.is_multiple_of(20) && (0..2).any(|index| (metrics[index] - self.reported[index]).abs() >= threshold);
        if now >= self.next_report_at || is_large_change {
            self.reported = metrics;
            self.next_report_at = now + interval;
        }
    }

    fn view(&self, id: usize, now: f64, strategy: &Strategy, daemon: usize) -> HostView {
        let load = match strategy.metric {
            PlacementMetric::Load1 => self.reported[0],
            PlacementMetric::RunQueue => self.reported[1],
            // The cost is per core, so treat 100 % pressure as two jobs per core.
            PlacementMetric::Pressure => self.reported[2] / 100.0 * self.cores * 2.0,
            PlacementMetric::CentralScheduler => self.jobs.len() as f64,
            PlacementMetric::Random | PlacementMetric::RoundRobin => 0.0,
        };
        let pending = strategy.pending_decay.map_or(0.0, |decay_seconds| {
            let local_placements = self.placements.iter().filter(|(placed_by, _)| *placed_by == daemon);
            local_placements.map(|(_, placed_at)| (-(now - placed_at) / decay_seconds).exp()).sum::<f64>()
        });
        let address = [10, 0, 0, id as u8 + 1].into();
        HostView {
            id: NodeId::derive(address, 1288, 0),
            name: format!("n{id}").parse().expect("the host name is valid"),
            address,
            addresses: vec![address],
            port: 1288,
            state: HostState::Fresh,
            age_hundredths: 0,
            load1_hundredths: Some((load * 100.0) as u32),
            pending_hundredths: (pending * 100.0) as u32,
            cores: Some(self.cores as u32),
            memory_available_mib: Some(65_536),
            memory_total_mib: Some(65_536),
            uptime_seconds: Some(1),
            collector: false,
            labels: Vec::new(),
            software: "".into(),
            not_offered: false,
            further: Default::default(),
        }
    }
}

/// A workload: the mean CPU time of a job in seconds, and the number of jobs that arrive together.
#[derive(Clone, Copy)]
struct Workload {
    work: f64,
    burst: usize,
}

/// Returns the slowdown of each completed job that was placed, relative to an idle host.
fn run(strategy: &Strategy, interval: f64, workload: Workload, seed: u64) -> Vec<f64> {
    let Workload { work: mean_work, burst } = workload;
    let mut rng = Pcg64::seed_from_u64(seed);
    // Placement uses a separate random generator, so that every strategy gets the same arrivals.
    let mut placement_rng = Pcg64::seed_from_u64(seed ^ 0xffff);
    let uniform = |rng: &mut Pcg64| rng.random_range(1e-9..1.0_f64);
    let mut hosts: Vec<Host> = (0..HOSTS)
        .map(|index| Host {
            cores: CORES[index % CORES.len()].into(),
            jobs: Vec::new(),
            load1: 0.0,
            pressure: 0.0,
            run_queue_samples: VecDeque::new(),
            reported: [0.0; 3],
            next_report_at: uniform(&mut rng) * interval,
            placements: Vec::new(),
        })
        .collect();
    let total_cores: f64 = hosts.iter().map(|host| host.cores).sum();
    let rate = |share: f64| total_cores * UTILIZATION * share / mean_work;
    let (mut next_placed, mut next_unplaced, mut round_robin_index) = (0.0, 0.0, 0);
    let mut slowdowns = Vec::new();
    for step in 0..(RUN_SECONDS / TIME_STEP) as u64 {
        let now = step as f64 * TIME_STEP;
        while next_unplaced <= now {
            next_unplaced += -uniform(&mut rng).ln() / rate(UNPLACED_SHARE);
            // Jobs that bypass peermon land on a random host, regardless of its load.
            let index = rng.random_range(0..HOSTS);
            let work = -uniform(&mut rng).ln() * mean_work;
            hosts[index].jobs.push(Job { remaining_work: work, work, started_at: now, is_placed: false });
        }
        while next_placed <= now {
            next_placed += -uniform(&mut rng).ln() / rate(1.0 - UNPLACED_SHARE) * burst as f64;
            for _ in 0..burst {
                let (work, daemon) = (-uniform(&mut rng).ln() * mean_work, rng.random_range(0..DAEMONS));
                round_robin_index += 1;
                let index = match strategy.metric {
                    PlacementMetric::RoundRobin => round_robin_index % HOSTS,
                    PlacementMetric::Random => placement_rng.random_range(0..HOSTS),
                    _ => {
                        let views: Vec<HostView> =
                            hosts.iter().enumerate().map(|(id, host)| host.view(id, now, strategy, daemon)).collect();
                        let delta = if strategy.metric == PlacementMetric::CentralScheduler {
                            0.0
                        } else {
                            Policy::DEFAULT_CPU_TIE_TOLERANCE
                        };
                        let criteria = SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: delta });
                        let best = pick_best_hosts(&views, &criteria, 1, placement_rng.next_u64())[0].id;
                        views.iter().position(|view| view.id == best).expect("the chosen host is a candidate")
                    }
                };
                hosts[index].jobs.push(Job { remaining_work: work, work, started_at: now, is_placed: true });
                hosts[index].placements.push((daemon, now));
            }
        }
        for host in &mut hosts {
            host.advance(now, step, interval, &mut slowdowns);
            host.placements.retain(|(_, placed_at)| now - placed_at < 300.0);
        }
    }
    slowdowns
}

fn main() {
    let seeds = if env::args().any(|argument| argument == "--quick") { 1 } else { 5 };
    println!("slowdown relative to an idle host: mean, p95");
    let cases = [(5.0, 1), (5.0, 20), (20.0, 1), (20.0, 20)];
    print!("{:36}", "");
    cases.iter().for_each(|(interval, burst)| print!("  T {interval:2} s, {burst:2} at once"));
    for work in [10.0, 60.0, 600.0] {
        println!("\n\njobs of {work} s");
        for strategy in &STRATEGIES {
            print!("{:36}", strategy.name);
            for (interval, burst) in cases {
                let workload = Workload { work, burst };
                let mut slowdowns: Vec<f64> =
                    (1..=seeds).flat_map(|seed| run(strategy, interval, workload, seed)).collect();
                slowdowns.sort_by(f64::total_cmp);
                let mean = slowdowns.iter().sum::<f64>() / slowdowns.len() as f64;
                print!("      {mean:6.2} {:6.2} ", slowdowns[slowdowns.len() * 95 / 100]);
            }
            println!();
        }
    }
}
