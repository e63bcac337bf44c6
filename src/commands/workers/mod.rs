//! `peermon workers`: keeps a command running on the best idle hosts.

pub mod args;

use std::process;

use super::run::prepare::{JobLaunchMode, advise_on_gpus, exit_timeout_after_signal, prepare_job};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::caller::signals::SignalRelay;
use crate::jobs::caller::status::io_error_mapper;
use crate::jobs::workers::{self, PoolConfig};
use crate::launch::launcher::add_port_hint;
use crate::launch::local::Work;
use crate::launch::reserve::{ReservationPurpose, ReservationRequester, WaitLimit};
use args::WorkersArgs;

/// Runs the workers and exits. Returns only if it cannot begin.
pub fn run(args: &WorkersArgs, console: &Console) -> Result<Exit, Failure> {
    // Threads use the console until the process exits.
    let console = Box::leak(Box::new(console.clone()));
    let code =
        run_pool(args, console).map_err(|failure| add_port_hint(failure, &args.job.client).with_wrapper_exit_code())?;
    process::exit(code)
}

fn run_pool(args: &WorkersArgs, console: &'static Console) -> Result<i32, Failure> {
    let WorkersArgs { num: count, retire, nice, json, control, lost_after, job } = args.clone();
    if count == 0 && !control {
        return Err(Failure::new(Exit::Usage, "-n must be at least 1, unless --control is given", ""));
    }
    if job.choose.strict {
        let hint = "use --min N to wait for N hosts, or 'peermon run -n N' to start all or none";
        return Err(Failure::new(Exit::Usage, "--strict does not apply to workers", hint));
    }

    let (mut plan, launcher) = prepare_job(&job, lost_after, JobLaunchMode::Workers, Work::Job, console)?;
    super::run::ssh_checks::check_options(launcher.login(), &[])?;
    advise_on_gpus(&plan);

    plan.spec.nice = nice;
    plan.note_submitted_scripts();
    plan.needs_unbuffered_output = if json { console.is_stderr_terminal() } else { console.is_terminal() };

    let mut gpu_requester =
        ReservationRequester::new(job.choose.gpu.as_ref(), WaitLimit::Forever, ReservationPurpose::Worker)
            .with_job(plan.request.clone());
    // Reports a missing daemon or a mistyped filter now, even with `-n 0`.
    gpu_requester.await_daemon(launcher.query(), console)?;

    let signals =
        SignalRelay::install(exit_timeout_after_signal(&plan), console).map_err(io_error_mapper("handle signals"))?;
    let config = PoolConfig {
        worker_count: count,
        plan,
        retire_command: retire,
        should_print_json: json,
        should_read_stdin_commands: control,
    };
    Ok(signals.print_error_and_get_exit_code(workers::run(config, launcher, gpu_requester, &signals, console), console))
}
