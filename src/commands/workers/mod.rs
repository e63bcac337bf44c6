//! `peermon workers`: keeps a command running on the best idle hosts.

pub mod args;
pub mod manual;

use std::process;

use super::run::{launcher, spec};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::job::caller::signals::SignalRelay;
use crate::launch::job::caller::status::cannot;
use crate::launch::job::frames::JobSpec;
use crate::launch::job::workers::{self, Plan};
use crate::launch::launcher::explain_port;
use crate::launch::reserve::{Purpose, Reserver, patience};
use args::WorkersArgs;

/// Runs the workers and exits. Returns only if it cannot begin.
pub fn run(args: &WorkersArgs, console: &Console) -> Result<Exit, Failure> {
    // Threads use the console until the process exits.
    let console = Box::leak(Box::new(console.clone()));
    let code = keep(args, console).map_err(|failure| explain_port(failure, &args.job.client).in_place_of_ssh())?;
    process::exit(code)
}

fn keep(args: &WorkersArgs, console: &'static Console) -> Result<i32, Failure> {
    let WorkersArgs { num: count, retire, nice, json, control, lost_after, job } = args.clone();
    if count == 0 && !control {
        return Err(Failure::new(Exit::Usage, "-n must be at least 1, unless --control is given", ""));
    }
    if job.choose.strict {
        let hint = "use --min N to wait for N hosts, or 'peermon run -n N' to start all or none";
        return Err(Failure::new(Exit::Usage, "--strict does not apply to workers", hint));
    }
    let spec = JobSpec { nice, ..spec(&job, lost_after)? };
    let launcher = launcher(&job, false, console)?;
    // Reports a missing daemon or a mistyped filter now, even with `-n 0`.
    launcher.question.look()?;
    let reserver = Reserver::new(job.choose.gpu.as_ref(), patience(Some(None)), Purpose::Worker);
    let signals = SignalRelay::install().map_err(cannot("handle signals"))?;
    let plan = Plan { count, spec, retire, gpus_by_uuid: job.gpu_uuid, json, control };
    let code = workers::run(plan, launcher, reserver, &signals, console).report(console);
    signals.raise_if_interrupted(code);
    Ok(code)
}
