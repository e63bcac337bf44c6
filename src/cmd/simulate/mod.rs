//! `peermon simulate`: a lab in virtual time, so that nobody has to believe what the documents say of a larger one.

pub mod args;
pub mod manual;
mod plot;
mod report;

use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::values::{Count, Percent};
use crate::gossip::HOSTS_MAX;
use crate::os::new_file;
use crate::sim::{Findings, Scenario, SplitLab, SystemModel, WHOLE_MAX};
use args::{Hours, SimulateArgs, SystemArg};
use plot::PlottedRun;

/// Longer runs have no end that anybody sees.
const HOURS_MAX: f64 = 24.0 * 366.0;

/// Runs the lab once for each system, and prints what it was like.
pub fn run(args: &SimulateArgs, console: &Console) -> Result<Exit, Failure> {
    let scenarios = args.system.iter().map(|system| scenario(args, *system)).collect::<Result<Vec<_>, _>>()?;
    let mut found: Vec<Findings> = Vec::new();
    for scenario in &scenarios {
        let (mut shown, before) = (0, found.len() as f64);
        found.push(scenario.run(|done| {
            let percent = (100.0 * (before + done) / scenarios.len() as f64) as u32;
            if percent > shown && console.is_watched() {
                shown = percent;
                console.progress(&format!("{percent} %"));
            }
        }));
    }
    if console.is_watched() {
        console.progress("");
    }
    console.print(&if args.json { report::json(&found) } else { report::text(&found) })?;
    if let Some(file) = &args.plot {
        let runs: Vec<_> = found.iter().map(PlottedRun::from).collect();
        new_file::replace(file, plot::runs(&runs)).map_err(|error| {
            Failure::new(
                Exit::Failed,
                format_args!("cannot write {} ({error})", file.display()),
                "--plot names the file",
            )
        })?;
    }
    Ok(Exit::Done)
}

fn scenario(args: &SimulateArgs, system: SystemArg) -> Result<Scenario, Failure> {
    let (Count(hosts), Hours(hours)) = (args.hosts, args.hours);
    let hosts = hosts as usize;
    if !(2..=HOSTS_MAX).contains(&hosts) {
        let what = format!("-n {hosts} is no size of a lab that can be looked at");
        return Err(Failure::new(Exit::Usage, what, format_args!("2 to {HOSTS_MAX} hosts")));
    }
    let share = |Percent(percent): Percent, what: &str| match percent <= 100.0 {
        true => Ok(percent / 100.0),
        false => {
            Err(Failure::new(Exit::Usage, format_args!("{what} {percent} is more than all"), "100 is all of them"))
        }
    };
    let interval = args.interval.get();
    if !(interval.as_secs_f64() / 3_600.0..=HOURS_MAX).contains(&hours) {
        let what = format!("--hours {} is no time that can be looked at", hours);
        return Err(Failure::new(
            Exit::Usage,
            what,
            "a tenth of an hour shows most; T is the shortest, a year the longest",
        ));
    }
    let span = Duration::from_secs_f64(hours * 3_600.0);
    if let Some(split) = args.split.filter(|split| split.to > span) {
        let what = format!("the split lasts until {} s, and the run {} s", split.to.as_secs(), span.as_secs());
        return Err(Failure::new(Exit::Usage, what, "--hours makes the run longer"));
    }
    let Percent(loss) = args.loss;
    if loss.fract() != 0.0 {
        return Err(Failure::new(Exit::Usage, format_args!("--loss {loss} is no whole percentage"), "as 1 or 10"));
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
        // Their papers do not say how somebody comes back whom all have given up.
        if args.churn > 0 || args.split.is_some() {
            let what =
                "--churn and --split are for peermon alone: in the other models nobody comes back who was given up";
            return Err(Failure::new(Exit::Usage, what, "leave them out, or the other systems"));
        }
        if hosts > WHOLE_MAX {
            let what = format!("of the other systems there are only whole hosts, {WHOLE_MAX} at most");
            return Err(Failure::new(Exit::Usage, what, format_args!("-n {WHOLE_MAX}, or --system peermon")));
        }
    }
    if !scenario.is_whole() && !scenario.is_quiet() {
        let what = format!("above {WHOLE_MAX} hosts most are stand-ins, which no fault befalls");
        return Err(Failure::new(Exit::Usage, what, format_args!("-n {WHOLE_MAX} has whole ones only")));
    }
    Ok(scenario)
}
