//! Runs the parts of a benchmark and prints each result with its limit and goal.

use std::env;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use peermon::cluster::sim::Fleet;

/// The size of a benchmark run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    /// Small samples.
    Quick,
    /// All protocol targets.
    Whole,
}

impl Effort {
    pub fn pick<T>(self, quick: T, whole: T) -> T {
        match self {
            Self::Quick => quick,
            Self::Whole => whole,
        }
    }
}

/// The name of a benchmark part and the function that measures it.
pub type Part = (&'static str, fn(&mut Report, Effort));

/// Runs the parts whose names contain a word given after `--rows`. Without that option, runs all parts except those in
/// `only_by_name`.
pub fn run(parts: &[Part], only_by_name: &[&str]) -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let effort = if arguments.iter().any(|argument| argument == "--quick") { Effort::Quick } else { Effort::Whole };
    let selected = crate::selection::selected(parts.iter().map(|(name, _)| *name));
    let wanted = |name: &str| match &selected {
        Some(names) => names.contains(&name),
        None => !only_by_name.contains(&name),
    };
    let mut report = Report::default();
    println!("{:<74} {:>9} {:>9} {:>9}", "", "limit", "goal", "measured");
    for (name, part) in parts.iter().filter(|(name, _)| wanted(name)) {
        let start = Instant::now();
        part(&mut report, effort);
        println!("  [{name}: {:.0} s]", start.elapsed().as_secs_f64());
    }
    report.end()
}

/// Records the results that exceeded their limit or goal.
#[derive(Default)]
pub struct Report {
    above_must: Vec<String>,
    above_goal: Vec<String>,
    rows: u32,
}

impl Report {
    /// Prints and records one result; lower is better. `must` is the limit. `None` means that there is no limit or
    /// goal.
    pub fn row(&mut self, name: &str, must: Option<f64>, goal: Option<f64>, measured: f64) {
        let verdict = match (must.is_some_and(|must| measured > must), goal.is_some_and(|goal| measured > goal)) {
            (true, _) => {
                self.above_must.push(name.to_owned());
                "MISS"
            }
            (false, true) => {
                self.above_goal.push(name.to_owned());
                "ok, above the goal"
            }
            (false, false) => "ok",
        };
        self.rows += 1;
        let shown = |number: Option<f64>| number.map_or("-".to_owned(), figure);
        println!("{name:<74} {:>9} {:>9} {:>9}  {verdict}", shown(must), shown(goal), figure(measured));
    }

    fn end(self) -> ExitCode {
        println!();
        self.above_goal.iter().for_each(|name| println!("above the goal: {name}"));
        self.above_must.iter().for_each(|name| println!("above the limit: {name}"));
        println!(
            "{} rows, {} above the goal, {} above the limit",
            self.rows,
            self.above_goal.len(),
            self.above_must.len()
        );
        if self.above_must.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

fn figure(number: f64) -> String {
    match number {
        number if !number.is_finite() => "never".to_owned(),
        0.0 => "0".to_owned(),
        number if number.abs() < 0.01 => format!("{number:.1e}"),
        number if number.abs() < 100.0 => format!("{number:.2}"),
        number => format!("{number:.0}"),
    }
}

pub fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

/// Returns a converged fleet. Packet loss of `loss` percent starts after convergence.
pub fn settled(seed: u64, hosts: usize, interval: f64, loss: u32) -> Fleet {
    settle(Fleet::new(seed), hosts, interval, loss)
}

/// Like [`settled`], but adds the hosts to a preconfigured `fleet`.
pub fn settle(fleet: Fleet, hosts: usize, interval: f64, loss: u32) -> Fleet {
    let mut fleet = fleet.interval(seconds(interval)).hosts(hosts);
    fleet.run_until(seconds(60.0), seconds(0.5), |fleet| {
        fleet.living().count() == hosts && fleet.everyone_knows_everyone()
    });
    fleet.run(seconds(interval.max(5.0)));
    fleet.lose(loss);
    fleet.run_rounds(2);
    fleet
}

/// Returns the seconds until no live host lists any of `gone` as available, or infinity if that exceeds `limit`.
pub fn until_gone(fleet: &mut Fleet, gone: &[peermon::model::NodeId], limit: f64) -> f64 {
    let nobody = |fleet: &Fleet| gone.iter().all(|id| fleet.offered_by(*id) == 0);
    fleet.run_until(seconds(limit), seconds(0.1), nobody).map_or(f64::INFINITY, |took| took.as_secs_f64())
}
