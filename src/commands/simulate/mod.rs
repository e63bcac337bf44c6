//! `peermon simulate`: runs a cluster in virtual time.

pub mod args;
pub mod manual;
mod report;

use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::gossip::HOSTS_MAX;
use crate::cluster::sim::plot::{self, PlottedRun};
use crate::cluster::sim::{Findings, Scenario, SplitLab, SystemModel, WHOLE_MAX};
use crate::config::values::{Count, Percent};
use crate::os::clock;
use crate::os::fs::atomic_file;
use args::{Hours, SimulateArgs, SystemArg};

/// A longer run would not finish in practice.
const HOURS_MAX: f64 = 24.0 * 366.0;

/// Runs the scenario for each system and prints the results.
pub fn run(args: &SimulateArgs, console: &Console) -> Result<Exit, Failure> {
    let scenarios = args.system.iter().map(|system| scenario(args, *system)).collect::<Result<Vec<_>, _>>()?;
    let mut found: Vec<Findings> = Vec::new();
    let (is_watched, started, mut shown) = (console.is_watched(), clock::now(), None);
    for scenario in &scenarios {
        let before = found.len() as f64;
        found.push(scenario.run(|done| {
            let percent = (100.0 * (before + done) / scenarios.len() as f64) as u32;
            let seconds = clock::now().since(started).as_secs();
            if is_watched && shown.replace((percent, seconds)) != Some((percent, seconds)) {
                console.progress(&format!("simulating {} hosts: {percent} %, {seconds} s elapsed", scenario.hosts));
            }
        }));
    }
    if is_watched {
        console.progress("");
    }
    console.print(&if args.json { report::json(&found) } else { report::text(&found) })?;
    if let Some(file) = &args.plot {
        let runs: Vec<_> = found.iter().map(PlottedRun::from).collect();
        atomic_file::replace(file, plot::runs(&runs)).map_err(|error| {
            Failure::new(
                Exit::Failed,
                format_args!("cannot write {} ({error})", file.display()),
                "choose a writable path for --plot",
            )
        })?;
    }
    Ok(Exit::Done)
}

fn scenario(args: &SimulateArgs, system: SystemArg) -> Result<Scenario, Failure> {
    let (Count(hosts), Hours(hours)) = (args.hosts, args.hours);
    let hosts = hosts as usize;
    if !(2..=HOSTS_MAX).contains(&hosts) {
        let what = format!("-n {hosts} is out of range");
        return Err(Failure::new(Exit::Usage, what, format_args!("use 2 to {HOSTS_MAX} hosts")));
    }
    let share = |Percent(percent): Percent, what: &str| match percent <= 100.0 {
        true => Ok(percent / 100.0),
        false => Err(Failure::new(Exit::Usage, format_args!("{what} {percent} is out of range"), "use 0 to 100")),
    };
    let interval = args.interval.get();
    if !(interval.as_secs_f64() / 3_600.0..=HOURS_MAX).contains(&hours) {
        let what = format!("--hours {} is out of range", hours);
        return Err(Failure::new(
            Exit::Usage,
            what,
            "use a duration between one report interval and a year, such as 0.1",
        ));
    }
    let span = Duration::from_secs_f64(hours * 3_600.0);
    if let Some(split) = args.split.filter(|split| split.to > span) {
        let what = format!("--split ends at {} s, but the run lasts only {} s", split.to.as_secs(), span.as_secs());
        return Err(Failure::new(Exit::Usage, what, "increase --hours"));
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
        span,
        loss: (share(args.loss, "--loss")? * 100.0).round() as u32,
        delay: (args.delay.0, args.delay.1),
        kill: share(args.kill, "--kill")?,
        split: args.split.map(|split| SplitLab {
            count: ((split.share * hosts as f64).round() as usize).clamp(1, hosts - 1),
            from: split.from,
            to: split.to,
        }),
        cut: share(args.cut, "--cut")?,
        churn: args.churn.into(),
        slow: share(args.slow, "--slow")?,
        seed: args.seed.0,
    };
    if system != SystemArg::Peermon {
        // The other models have no way for a host to rejoin after it was declared dead.
        if args.churn > 0 || args.split.is_some() {
            let what = "--churn and --split require --system peermon: the other models do not support rejoining";
            return Err(Failure::new(Exit::Usage, what, "remove these options or the other systems"));
        }
        if hosts > WHOLE_MAX {
            let what = format!("the other systems support at most {WHOLE_MAX} hosts");
            return Err(Failure::new(Exit::Usage, what, format_args!("use -n {WHOLE_MAX} or --system peermon")));
        }
    }
    if !scenario.is_whole() && !scenario.is_quiet() {
        let what = format!("faults cannot be simulated with more than {WHOLE_MAX} hosts");
        return Err(Failure::new(Exit::Usage, what, format_args!("use -n {WHOLE_MAX} or remove the fault options")));
    }
    Ok(scenario)
}
