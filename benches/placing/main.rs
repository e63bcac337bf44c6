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
use peermon::scheduler::placement::{Criteria, Policy, pick};
use rand::{Rng, RngExt, SeedableRng};
use rand_pcg::Pcg64;

/// The simulation time step, in seconds.
const STEP: f64 = 0.1;

/// The simulated duration of one run.
const SECONDS: f64 = 3_600.0;

/// Core counts, assigned to the hosts in rotation.
const CORES: [u32; 6] = [4, 4, 8, 8, 16, 32];
const HOSTS: usize = 30;

/// The fleet's mean utilization, and the share of that work that peermon does not place.
const BUSY: f64 = 0.7;
const UNPLACED: f64 = 0.3;

/// The number of daemons that place jobs. Each knows only its own placements.
const DAEMONS: usize = 6;

/// The metric or rule that selects a host.
#[derive(Clone, Copy, PartialEq)]
enum Figure {
    Load1,
    Recent,
    Pressure,
    Random,
    InTurn,
    /// A central scheduler that knows the current number of jobs on every host.
    Present,
}

/// A placement strategy.
struct Way {
    name: &'static str,
    figure: Figure,
    /// The decay time constant of a pending job's weight, in seconds. `None` ignores pending jobs.
    pending: Option<f64>,
}

const WAYS: [Way; 11] = [
    Way { name: "central scheduler", figure: Figure::Present, pending: None },
    Way { name: "run queue, 10 s, pending for 20 s", figure: Figure::Recent, pending: Some(20.0) },
    Way { name: "run queue, 10 s, pending for 10 s", figure: Figure::Recent, pending: Some(10.0) },
    Way { name: "run queue, 10 s, pending for 60 s", figure: Figure::Recent, pending: Some(60.0) },
    Way { name: "run queue, 10 s", figure: Figure::Recent, pending: None },
    Way { name: "1-minute load, pending for 60 s", figure: Figure::Load1, pending: Some(60.0) },
    Way { name: "1-minute load", figure: Figure::Load1, pending: None },
    Way { name: "pressure, pending for 20 s", figure: Figure::Pressure, pending: Some(20.0) },
    Way { name: "pressure", figure: Figure::Pressure, pending: None },
    Way { name: "round robin", figure: Figure::InTurn, pending: None },
    Way { name: "random", figure: Figure::Random, pending: None },
];

struct Job {
    left: f64,
    work: f64,
    began: f64,
    is_placed: bool,
}

struct Host {
    cores: f64,
    jobs: Vec<Job>,
    load1: f64,
    pressure: f64,
    queue: VecDeque<f64>,
    /// The last reported load, run queue and pressure.
    told: [f64; 3],
    report_due: f64,
    /// The daemon and time of each recent placement on this host.
    sent: Vec<(usize, f64)>,
}

impl Host {
    /// Returns the current 1-minute load, mean run queue and pressure.
    fn figures(&self) -> [f64; 3] {
        let recent = self.queue.iter().sum::<f64>() / self.queue.len().max(1) as f64;
        [self.load1, recent, self.pressure]
    }

    fn pass(&mut self, now: f64, step: u64, interval: f64, slowdowns: &mut Vec<f64>) {
        let running = self.jobs.len() as f64;
        let speed = (self.cores / running.max(1.0)).min(1.0);
        self.jobs.iter_mut().for_each(|job| job.left -= speed * STEP);
        self.jobs.retain(|job| {
            if job.left <= 0.0 && job.is_placed {
                slowdowns.push(((now - job.began) / job.work).max(1.0));
            }
            job.left > 0.0
        });
        if step.is_multiple_of(10) {
            self.queue.push_back(running);
            self.queue.drain(..self.queue.len().saturating_sub(10));
        }
        if step.is_multiple_of(50) {
            let kept = (-5.0_f64 / 60.0).exp();
            self.load1 = self.load1 * kept + running * (1.0 - kept);
        }
        if step.is_multiple_of(20) {
            let kept = (-2.0_f64 / 10.0).exp();
            let waits = if running > self.cores { 100.0 } else { 0.0 };
            self.pressure = self.pressure * kept + waits * (1.0 - kept);
        }
        let (figures, least) = (self.figures(), (self.cores / 4.0).max(1.0));
        let is_news = step.is_multiple_of(20) && (0..2).any(|place| (figures[place] - self.told[place]).abs() >= least);
        if now >= self.report_due || is_news {
            self.told = figures;
            self.report_due = now + interval;
        }
    }

    fn view(&self, id: usize, now: f64, way: &Way, daemon: usize) -> HostView {
        let load = match way.figure {
            Figure::Load1 => self.told[0],
            Figure::Recent => self.told[1],
            // The cost is per core, so treat 100 % pressure as two jobs per core.
            Figure::Pressure => self.told[2] / 100.0 * self.cores * 2.0,
            Figure::Present => self.jobs.len() as f64,
            Figure::Random | Figure::InTurn => 0.0,
        };
        let pending = way.pending.map_or(0.0, |span| {
            let own = self.sent.iter().filter(|(by, _)| *by == daemon);
            own.map(|(_, at)| (-(now - at) / span).exp()).sum::<f64>()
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
struct Load {
    work: f64,
    burst: usize,
}

/// Returns the slowdown of each completed job that was placed, relative to an idle host.
fn run(way: &Way, interval: f64, load: Load, seed: u64) -> Vec<f64> {
    let Load { work: usual, burst } = load;
    let mut dice = Pcg64::seed_from_u64(seed);
    // Placement uses a separate random generator, so that every strategy gets the same arrivals.
    let mut choice = Pcg64::seed_from_u64(seed ^ 0xffff);
    let unit = |dice: &mut Pcg64| dice.random_range(1e-9..1.0_f64);
    let mut hosts: Vec<Host> = (0..HOSTS)
        .map(|place| Host {
            cores: CORES[place % CORES.len()].into(),
            jobs: Vec::new(),
            load1: 0.0,
            pressure: 0.0,
            queue: VecDeque::new(),
            told: [0.0; 3],
            report_due: unit(&mut dice) * interval,
            sent: Vec::new(),
        })
        .collect();
    let all: f64 = hosts.iter().map(|host| host.cores).sum();
    let rate = |part: f64| all * BUSY * part / usual;
    let (mut next_placed, mut next_other, mut turn) = (0.0, 0.0, 0);
    let mut slowdowns = Vec::new();
    for step in 0..(SECONDS / STEP) as u64 {
        let now = step as f64 * STEP;
        while next_other <= now {
            next_other += -unit(&mut dice).ln() / rate(UNPLACED);
            // Jobs that bypass peermon land on a random host, regardless of its load.
            let place = dice.random_range(0..HOSTS);
            let work = -unit(&mut dice).ln() * usual;
            hosts[place].jobs.push(Job { left: work, work, began: now, is_placed: false });
        }
        while next_placed <= now {
            next_placed += -unit(&mut dice).ln() / rate(1.0 - UNPLACED) * burst as f64;
            for _ in 0..burst {
                let (work, daemon) = (-unit(&mut dice).ln() * usual, dice.random_range(0..DAEMONS));
                turn += 1;
                let place = match way.figure {
                    Figure::InTurn => turn % HOSTS,
                    Figure::Random => choice.random_range(0..HOSTS),
                    _ => {
                        let views: Vec<HostView> =
                            hosts.iter().enumerate().map(|(id, host)| host.view(id, now, way, daemon)).collect();
                        let delta = if way.figure == Figure::Present { 0.0 } else { Policy::CPU_DELTA };
                        let criteria = Criteria::all(Policy::Balanced { delta });
                        let best = pick(&views, &criteria, 1, choice.next_u64())[0].id;
                        views.iter().position(|view| view.id == best).expect("the chosen host is a candidate")
                    }
                };
                hosts[place].jobs.push(Job { left: work, work, began: now, is_placed: true });
                hosts[place].sent.push((daemon, now));
            }
        }
        for host in &mut hosts {
            host.pass(now, step, interval, &mut slowdowns);
            host.sent.retain(|(_, at)| now - at < 300.0);
        }
    }
    slowdowns
}

fn main() {
    let seeds = if env::args().any(|argument| argument == "--quick") { 1 } else { 5 };
    println!("slowdown relative to an idle host: mean, p95");
    let runs = [(5.0, 1), (5.0, 20), (20.0, 1), (20.0, 20)];
    print!("{:36}", "");
    runs.iter().for_each(|(interval, burst)| print!("  T {interval:2} s, {burst:2} at once"));
    for work in [10.0, 60.0, 600.0] {
        println!("\n\njobs of {work} s");
        for way in &WAYS {
            print!("{:36}", way.name);
            for (interval, burst) in runs {
                let load = Load { work, burst };
                let mut slowdowns: Vec<f64> = (1..=seeds).flat_map(|seed| run(way, interval, load, seed)).collect();
                slowdowns.sort_by(f64::total_cmp);
                let mean = slowdowns.iter().sum::<f64>() / slowdowns.len() as f64;
                print!("      {mean:6.2} {:6.2} ", slowdowns[slowdowns.len() * 95 / 100]);
            }
            println!();
        }
    }
}
