//! `peermon run`: runs a command on the best host, as `srun` does.

pub mod args;

use std::process;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::config::values::{Count, WaitTime};
use crate::launch::gpu_env::Devices;
use crate::launch::job::caller::environment;
use crate::launch::job::caller::ranks::{self, PlacedJob};
use crate::launch::job::caller::remote::{Outcome, RemoteJob, Streams};
use crate::launch::job::caller::signals::SignalRelay;
use crate::launch::job::caller::status::{JobStatus, io_failure, print_notice};
use crate::launch::job::frames::{JobEnd, JobSpec, Role};
use crate::launch::job::ticket::Ticket;
use crate::launch::launcher::{Connection, Launcher, add_port_hint};
use crate::launch::reserve::{Purpose, Reserver, to_wait_limit};
use crate::launch::ssh::command::{EXIT_SSH_FAILED, Login};
use crate::launch::ssh::options::SshOptions;
use crate::model::HostView;
use crate::scheduler::placement::Policy;
use args::{JobArgs, RunArgs};

/// Three heartbeats.
const MIN_LOST_AFTER: Duration = Duration::from_secs(3);

/// Logins that may fail before `run` gives up. A wrong password must not be tried on every host.
const MAX_FAILED_LOGINS: usize = 3;

/// Enough for 5,000 hosts.
const OPEN_FILES_LIMIT: rlim_t = 16_384;

/// Runs the job and exits with its status. Returns only if peermon itself fails.
pub fn run(args: &RunArgs, console: &Console) -> Result<Exit, Failure> {
    let code =
        launch(args, console).map_err(|failure| add_port_hint(failure, &args.job.client).with_wrapper_exit_code())?;
    process::exit(code)
}

fn launch(args: &RunArgs, console: &Console) -> Result<i32, Failure> {
    let (spec, gpus) = (job_spec(&args.job, args.lost_after)?, args.job.choose.gpu.as_ref());
    let host_count = args.num.map_or(1, |Count(count)| count as usize);
    let mut launcher = build_launcher(&args.job, host_count == 1, console)?;
    let wait_limit = to_wait_limit((!args.no_wait).then_some(args.wait.flatten()));
    let mut reserver = Reserver::new(gpus, wait_limit, Purpose::Job).with_host_count(host_count);
    let signals = SignalRelay::install().map_err(io_failure("handle signals"))?;
    let daemon = launcher.query.daemon.clone();
    let to_placed_job = |Connection { host, grant, ssh }| {
        if args.job.verbose || console.is_stderr_terminal() {
            let devices = grant.and_then(|grant| Devices::new(&host, grant.devices, false));
            let devices = devices.map_or_else(String::new, |gpus| format!(", {gpus}"));
            console.info(format_args!("running on {}{devices}", host.name));
        }
        let ticket = grant.and_then(|grant| Ticket::new(host.id, grant, args.job.gpu_uuid, &daemon));
        PlacedJob { host, ssh, spec: JobSpec { ticket, ..spec.clone() } }
    };
    let mut failed_logins: Vec<Failure> = Vec::new();
    loop {
        let result = launcher.connect(&mut reserver).map(|connections| {
            let mut placed: Vec<_> = connections.into_iter().map(to_placed_job).collect();
            match args.num {
                Some(_) => ranks::run(placed, gpus.map(|request| request.count), &signals, console),
                None => run_single(placed.remove(0), &signals, console),
            }
        });
        let result = match result {
            // No other host is eligible.
            Err(failure) if failed_logins.contains(&failure) => {
                return Ok(JobStatus { code: EXIT_SSH_FAILED, failure: Some(failure) }.report(console));
            }
            result => result?,
        };
        if host_count > 1 || !matches!(result, Ok((_, Outcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_))))) {
            launcher.abandon(&mut reserver);
        }
        let (host, outcome) = result.map_err(io_failure("start ssh"))?;
        let has_no_peermon = matches!(outcome, Outcome::NoSupervisor);
        let has_login_failed = matches!(outcome, Outcome::NotConnected(Some(EXIT_SSH_FAILED)) | Outcome::LoginTimedOut);
        match JobStatus::from_outcome(outcome, &host.name, &spec) {
            JobStatus { failure: Some(failure), .. } if has_no_peermon => launcher.exclude(host.id, failure),
            JobStatus { failure: Some(failure), .. }
                if has_login_failed && failed_logins.len() + 1 < MAX_FAILED_LOGINS =>
            {
                failed_logins.push(failure.clone());
                launcher.exclude(host.id, failure);
            }
            status => {
                signals.raise_if_interrupted(status.code);
                return Ok(status.report(console));
            }
        }
    }
}

fn run_single(placed: PlacedJob, signals: &SignalRelay, console: &Console) -> std::io::Result<(HostView, Outcome)> {
    let PlacedJob { host, ssh, spec } = placed;
    let job = RemoteJob::start(ssh, spec.clone(), Streams::inherited())?;
    let handle = job.handle();
    signals.forward_to(move |signal| handle.stop(signal));
    let outcome = job.wait(|notice| print_notice(&notice, &host.name, &spec, console));
    Ok((host, outcome))
}

/// Describes the job. Call this first, because it may execute the program again to hide the values of `--env`.
pub(super) fn job_spec(args: &JobArgs, WaitTime(lost_after): WaitTime) -> Result<JobSpec, Failure> {
    environment::hide_values(&args.env, args.command.len()).map_err(io_failure("hide the values of --env"))?;
    if lost_after < MIN_LOST_AFTER {
        return Err(Failure::new(Exit::Usage, format_args!("--lost-after must be at least {MIN_LOST_AFTER:?}"), ""));
    }
    let variables = environment::variables(&args.env).map_err(|name| {
        Failure::new(Exit::Usage, format!("--env: {name} is not set"), format!("export it, or use --env {name}=VALUE"))
    })?;
    let directory =
        environment::directory(args.chdir.as_deref()).map_err(io_failure("find the current directory"))?.into();
    let (command, grace) = (args.command.clone(), args.grace.0);
    Ok(JobSpec { command, directory, variables, ticket: None, lost_after, grace, nice: 0, role: Role::Single })
}

/// Prepares for one login, or for many at once.
pub(super) fn build_launcher<'a>(
    args: &JobArgs,
    is_single: bool,
    console: &'a Console,
) -> Result<Launcher<'a>, Failure> {
    let query = HostQuery::from_args(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let JobArgs { login, mut options, config, .. } = args.clone();
    if !is_single {
        // Prompts would compete for the terminal.
        options.push("BatchMode=yes".into());
        // Each login needs three descriptors. If this fails, starting ssh reports the limit.
        let _ = getrlimit(Resource::RLIMIT_NOFILE)
            .and_then(|(soft, hard)| setrlimit(Resource::RLIMIT_NOFILE, soft.max(OPEN_FILES_LIMIT).min(hard), hard));
    }
    let login = Login::new(&query.settings, SshOptions { login, options, config, ..SshOptions::default() });
    let mut launcher = Launcher::new(query, login, console);
    launcher.verbose = args.verbose;
    launcher.should_probe &= !args.no_probe;
    Ok(launcher)
}
