//! `peermon simulate`: runs a cluster in virtual time.

pub mod args;
mod report;

use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::gossip::HOSTS_MAX;
use crate::config::values::{Count, Percent};
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::sim::plot::{self, PlottedRun};
use crate::sim::{FULL_SIMULATION_HOSTS_MAX, Partition, Scenario, SimulationResults, SystemModel};
use args::{Hours, SimulateArgs, SystemArg};

/// A longer run would not finish in practice.
const SIMULATED_HOURS_MAX: f64 = 24.0 * 366.0;

/// Runs the scenario for each system and prints the results.
pub fn run(args: &SimulateArgs, console: &Console) -> Result<Exit, Failure> {
    let scenarios = args.system.iter().map(|system| build_scenario(args, *system)).collect::<Result<Vec<_>, _>>()?;

    let mut results: Vec<SimulationResults> = Vec::new();
    let shows_progress = console.is_stderr_terminal();
    let started = clock::now();
    let mut last_progress = None;
    for scenario in &scenarios {
        let completed_runs = results.len() as f64;
        results.push(scenario.run(|fraction_done| {
            let percent = (100.0 * (completed_runs + fraction_done) / scenarios.len() as f64) as u32;
            let seconds = clock::now().since(started).as_secs();
            if shows_progress && last_progress != Some((percent, seconds)) {
                last_progress = Some((percent, seconds));
                console.progress(&format!("simulating {} hosts: {percent} %, {seconds} s elapsed", scenario.hosts));
            }
        }));
    }
    if shows_progress {
        console.progress("");
    }

    console.print(&if args.json { report::json(&results) } else { report::text(&results) })?;
    if let Some(file) = &args.plot {
        let runs: Vec<_> = results.iter().map(PlottedRun::from).collect();
        atomic_file::replace(file, plot::render_svg(&runs)).map_err(|error| {
            Failure::new(
                Exit::Failed,
                format_args!("cannot write {} ({error})", file.display()),
                "choose a writable path for --plot",
            )
        })?;
    }
    Ok(Exit::Success)
}

fn build_scenario(args: &SimulateArgs, system: SystemArg) -> Result<Scenario, Failure> {
    let Count(hosts) = args.hosts;
    let Hours(hours) = args.hours;
    let hosts = hosts as usize;
    if !(2..=HOSTS_MAX).contains(&hosts) {
        let message = format!("-n {hosts} is out of range");
        return Err(Failure::new(Exit::Usage, message, format_args!("use 2 to {HOSTS_MAX} hosts")));
    }

    let interval = args.interval.get();
    if !(interval.as_secs_f64() / 3_600.0..=SIMULATED_HOURS_MAX).contains(&hours) {
        let message = format!("--hours {} is out of range", hours);
        return Err(Failure::new(
            Exit::Usage,
            message,
            "use a duration between one report interval and a year, such as 0.1",
        ));
    }

    let duration = Duration::from_secs_f64(hours * 3_600.0);
    if let Some(split) = args.split.filter(|split| split.end > duration) {
        let message =
            format!("--split ends at {} s, but the run lasts only {} s", split.end.as_secs(), duration.as_secs());
        return Err(Failure::new(Exit::Usage, message, "increase --hours"));
    }

    let Percent(loss) = args.loss;
    if loss.fract() != 0.0 {
        return Err(Failure::new(
            Exit::Usage,
            format_args!("--loss {loss} is not a whole percentage"),
            "use an integer, such as 1 or 10",
        ));
    }

    let scenario = Scenario {
        system: match system {
            SystemArg::Peermon => SystemModel::Peermon,
            SystemArg::Released => SystemModel::Released,
            SystemArg::Paper => SystemModel::Paper,
            SystemArg::Swim => SystemModel::Swim,
            SystemArg::Scuttlebutt => SystemModel::Scuttlebutt,
        },
        hosts,
        interval,
        duration,
        loss_percent: (to_fraction(args.loss, "--loss")? * 100.0).round() as u32,
        delay: (args.delay.0, args.delay.1),
        crashed_host_fraction: to_fraction(args.kill, "--kill")?,
        partition: args.split.map(|split| Partition {
            count: ((split.fraction * hosts as f64).round() as usize).clamp(1, hosts - 1),
            from: split.start,
            to: split.end,
        }),
        cut_link_fraction: to_fraction(args.cut, "--cut")?,
        crashes_per_hour: args.churn.into(),
        slow_host_fraction: to_fraction(args.slow, "--slow")?,
        seed: args.seed.0,
    };

    check_model_limits(&scenario, args, system)?;
    Ok(scenario)
}

fn to_fraction(Percent(percent): Percent, option: &str) -> Result<f64, Failure> {
    if percent <= 100.0 {
        Ok(percent / 100.0)
    } else {
        Err(Failure::new(Exit::Usage, format_args!("{option} {percent} is out of range"), "use 0 to 100"))
    }
}

/// Fails if the model of `system` cannot simulate the scenario's faults or its number of hosts.
fn check_model_limits(scenario: &Scenario, args: &SimulateArgs, system: SystemArg) -> Result<(), Failure> {
    if system != SystemArg::Peermon {
        // The other models have no way for a host to rejoin after it was declared dead.
        if args.churn > 0 || args.split.is_some() {
            let message = "--churn and --split require --system peermon: the other models do not support rejoining";
            return Err(Failure::new(Exit::Usage, message, "remove these options or the other systems"));
        }
        if scenario.hosts > FULL_SIMULATION_HOSTS_MAX {
            let message = format!("the other systems support at most {FULL_SIMULATION_HOSTS_MAX} hosts");
            return Err(Failure::new(
                Exit::Usage,
                message,
                format_args!("use -n {FULL_SIMULATION_HOSTS_MAX} or --system peermon"),
            ));
        }
    }

    if !scenario.is_fully_simulated() && !scenario.is_fault_free() {
        let message = format!("faults cannot be simulated with more than {FULL_SIMULATION_HOSTS_MAX} hosts");
        return Err(Failure::new(
            Exit::Usage,
            message,
            format_args!("use -n {FULL_SIMULATION_HOSTS_MAX} or remove the fault options"),
        ));
    }
    Ok(())
}
