//! Runs the parts of a benchmark and prints each result with its limit and goal.

use std::env;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use peermon::sim::Fleet;

use crate::fleet_ext::FleetExt;

/// The size of a benchmark run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    /// Small samples.
    Quick,
    /// All protocol targets.
    Full,
}

impl Effort {
    pub fn pick<T>(self, quick: T, full: T) -> T {
        match self {
            Self::Quick => quick,
            Self::Full => full,
        }
    }
}

/// The name of a benchmark part and the function that measures it.
pub type Part = (&'static str, fn(&mut Report, Effort));

/// Runs the parts whose names contain a word given after `--rows`. Without that option, runs all parts except those in
/// `opt_in_parts`.
pub fn run(parts: &[Part], opt_in_parts: &[&str]) -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let effort = if arguments.iter().any(|argument| argument == "--quick") { Effort::Quick } else { Effort::Full };
    let selected = crate::selection::selected_parts(parts.iter().map(|(name, _)| *name));
    let is_selected = |name: &str| match &selected {
        Some(names) => names.contains(&name),
        None => !opt_in_parts.contains(&name),
    };
    let mut report = Report::default();
    println!("{:<74} {:>9} {:>9} {:>9}", "", "limit", "goal", "measured");
    for (name, part) in parts.iter().filter(|(name, _)| is_selected(name)) {
        let start = Instant::now();
        part(&mut report, effort);
        println!("  [{name}: {:.0} s]", start.elapsed().as_secs_f64());
    }
    report.finish()
}

/// Records the results that exceeded their limit or goal.
#[derive(Default)]
pub struct Report {
    above_limit: Vec<String>,
    above_goal: Vec<String>,
    rows: u32,
}

impl Report {
    /// Prints and records one result; lower is better. `None` means that there is no limit or goal.
    pub fn row(&mut self, name: &str, limit: Option<f64>, goal: Option<f64>, measured: f64) {
        let verdict = match (limit.is_some_and(|limit| measured > limit), goal.is_some_and(|goal| measured > goal)) {
            (true, _) => {
                self.above_limit.push(name.to_owned());
                "MISS"
            }
            (false, true) => {
                self.above_goal.push(name.to_owned());
                "ok, above the goal"
            }
            (false, false) => "ok",
        };
        self.rows += 1;
        let format_optional = |number: Option<f64>| number.map_or("-".to_owned(), format_number);
        println!(
            "{name:<74} {:>9} {:>9} {:>9}  {verdict}",
            format_optional(limit),
            format_optional(goal),
            format_number(measured)
        );
    }

    fn finish(self) -> ExitCode {
        println!();
        self.above_goal.iter().for_each(|name| println!("above the goal: {name}"));
        self.above_limit.iter().for_each(|name| println!("above the limit: {name}"));
        println!(
            "{} rows, {} above the goal, {} above the limit",
            self.rows,
            self.above_goal.len(),
            self.above_limit.len()
        );
        if self.above_limit.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

fn format_number(number: f64) -> String {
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
pub fn converged_fleet(seed: u64, hosts: usize, interval: f64, loss: u32) -> Fleet {
    converge(Fleet::new(seed), hosts, interval, loss)
}

/// Like [`converged_fleet`], but adds the hosts to a preconfigured `fleet`.
pub fn converge(fleet: Fleet, hosts: usize, interval: f64, loss: u32) -> Fleet {
    let mut fleet = fleet.interval(seconds(interval)).hosts(hosts);
    fleet.run_until(seconds(60.0), seconds(0.5), |fleet| fleet.live_hosts().count() == hosts && fleet.is_converged());
    fleet.run(seconds(interval.max(5.0)));
    fleet.set_packet_loss(loss);
    fleet.run_rounds(2);
    fleet
}

/// Returns the seconds until no live host lists any of `hosts` as available, or infinity if that exceeds `limit`.
pub fn seconds_until_excluded(fleet: &mut Fleet, hosts: &[peermon::model::NodeId], limit: f64) -> f64 {
    let is_excluded_everywhere =
        |fleet: &Fleet| hosts.iter().all(|id| fleet.count_observers_seeing_available(*id) == 0);
    fleet
        .run_until(seconds(limit), seconds(0.1), is_excluded_everywhere)
        .map_or(f64::INFINITY, |elapsed| elapsed.as_secs_f64())
}
