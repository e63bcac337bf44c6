//! `peermon run`: runs a command on the best host, as `srun` does.

pub mod args;
pub mod manual;

use std::process;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::config::values::{Count, WaitTime};
use crate::launch::gpu_env::Devices;
use crate::launch::job::caller::environment;
use crate::launch::job::caller::ranks::{self, Placed};
use crate::launch::job::caller::remote::{Outcome, RemoteJob, Streams};
use crate::launch::job::caller::signals::SignalRelay;
use crate::launch::job::caller::status::{CONNECTION_FAILED, Status, cannot, print_notice};
use crate::launch::job::frames::{JobEnd, JobSpec, Role};
use crate::launch::job::target::takeover::Ticket;
use crate::launch::launcher::{Connection, Launcher, explain_port};
use crate::launch::reserve::{Purpose, Reserver, patience};
use crate::launch::ssh::command::Login;
use crate::launch::ssh::options::SshOptions;
use crate::model::HostView;
use crate::scheduler::placement::Policy;
use args::{JobArgs, RunArgs};

/// Three heartbeats.
const LOST_AFTER_MIN: Duration = Duration::from_secs(3);

/// Logins that may fail before `run` gives up. A wrong password must not be tried on every host.
const FAILED_LOGINS_MAX: usize = 3;

/// Enough for 5,000 hosts.
const FILES_WANTED: rlim_t = 16_384;

/// Runs the job and exits with its status. Returns only if peermon itself fails.
pub fn run(args: &RunArgs, console: &Console) -> Result<Exit, Failure> {
    let code = launch(args, console).map_err(|failure| explain_port(failure, &args.job.client).in_place_of_ssh())?;
    process::exit(code)
}

fn launch(args: &RunArgs, console: &Console) -> Result<i32, Failure> {
    let (spec, gpus) = (spec(&args.job, args.lost_after)?, args.job.choose.gpu.as_ref());
    let hosts = args.num.map_or(1, |Count(count)| count as usize);
    let mut launcher = launcher(&args.job, hosts == 1, console)?;
    let patience = patience((!args.no_wait).then_some(args.wait.flatten()));
    let mut reserver = Reserver::new(gpus, patience, Purpose::Job).for_hosts(hosts);
    let signals = SignalRelay::install().map_err(cannot("handle signals"))?;
    let daemon = launcher.question.daemon.clone();
    let place = |Connection { host, grant, ssh }| {
        if args.job.verbose || console.is_watched() {
            let devices = grant.and_then(|grant| Devices::new(&host, grant.devices, false));
            let devices = devices.map_or_else(String::new, |gpus| format!(", {gpus}"));
            console.say(format_args!("running on {}{devices}", host.name));
        }
        let ticket = grant.and_then(|grant| Ticket::new(host.id, grant, args.job.gpu_uuid, &daemon));
        Placed { host, ssh, spec: JobSpec { ticket, ..spec.clone() } }
    };
    let mut failed_logins: Vec<Failure> = Vec::new();
    loop {
        let result = if args.num.is_some() {
            launcher.connect_all(&mut reserver, hosts).map(|connections| {
                let placed = connections.into_iter().map(place).collect();
                ranks::run(placed, gpus.map(|request| request.count), &signals, console)
            })
        } else {
            launcher.connect(&mut reserver).map(|connection| run_single(place(connection), &signals, console))
        };
        let result = match result {
            // No other host is eligible.
            Err(why) if failed_logins.contains(&why) => {
                return Ok(Status { code: CONNECTION_FAILED, failure: Some(why) }.report(console));
            }
            result => result?,
        };
        if hosts > 1 || !matches!(result, Ok((_, Outcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_))))) {
            launcher.abandon(&mut reserver);
        }
        let (host, outcome) = result.map_err(cannot("start ssh"))?;
        let has_no_peermon = matches!(outcome, Outcome::NoSupervisor);
        let has_login_failed =
            matches!(outcome, Outcome::NotConnected(Some(CONNECTION_FAILED)) | Outcome::LoginTimedOut);
        match Status::of(outcome, &host.name, &spec) {
            Status { failure: Some(why), .. } if has_no_peermon => launcher.exclude(host.id, why),
            Status { failure: Some(why), .. } if has_login_failed && failed_logins.len() + 1 < FAILED_LOGINS_MAX => {
                failed_logins.push(why.clone());
                launcher.exclude(host.id, why);
            }
            status => {
                signals.raise_if_interrupted(status.code);
                return Ok(status.report(console));
            }
        }
    }
}

fn run_single(placed: Placed, signals: &SignalRelay, console: &Console) -> std::io::Result<(HostView, Outcome)> {
    let Placed { host, ssh, spec } = placed;
    let job = RemoteJob::start(ssh, spec.clone(), Streams::inherited())?;
    let handle = job.handle();
    signals.forward_to(move |signal| handle.stop(signal));
    let outcome = job.wait(|notice| print_notice(&notice, &host.name, &spec, console));
    Ok((host, outcome))
}

/// Describes the job. Call this first, because it may execute the program again to hide the values of `--env`.
pub(super) fn spec(args: &JobArgs, WaitTime(lost_after): WaitTime) -> Result<JobSpec, Failure> {
    environment::hide_values(&args.env, args.command.len()).map_err(cannot("hide the values of --env"))?;
    if lost_after < LOST_AFTER_MIN {
        return Err(Failure::new(Exit::Usage, format_args!("--lost-after must be at least {LOST_AFTER_MIN:?}"), ""));
    }
    let variables = environment::variables(&args.env).map_err(|name| {
        Failure::new(Exit::Usage, format!("--env: {name} is not set"), format!("export it, or use --env {name}=VALUE"))
    })?;
    let directory = environment::directory(args.chdir.as_deref()).map_err(cannot("find the current directory"))?.into();
    let (command, grace) = (args.command.clone(), args.grace.0);
    Ok(JobSpec { command, directory, variables, ticket: None, lost_after, grace, nice: 0, role: Role::Single })
}

/// Prepares for one login, or for many at once.
pub(super) fn launcher<'a>(args: &JobArgs, is_single: bool, console: &'a Console) -> Result<Launcher<'a>, Failure> {
    let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let JobArgs { login, mut options, config, .. } = args.clone();
    if !is_single {
        // Prompts would compete for the terminal.
        options.push("BatchMode=yes".into());
        // Each login needs three descriptors. If this fails, starting ssh reports the limit.
        let _ = getrlimit(Resource::RLIMIT_NOFILE)
            .and_then(|(soft, hard)| setrlimit(Resource::RLIMIT_NOFILE, soft.max(FILES_WANTED).min(hard), hard));
    }
    let login = Login::new(&question.settings, SshOptions { login, options, config, ..SshOptions::default() });
    let mut launcher = Launcher::new(question, login, console);
    launcher.verbose = args.verbose;
    launcher.probes &= !args.no_probe;
    Ok(launcher)
}
