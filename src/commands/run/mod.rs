//! `peermon run`: runs a command on the best host, as `srun` does.

pub mod args;
pub(super) mod prepare;

use std::{env, process};

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::values::Count;
use crate::launch::job::caller::foreground::{self, JobRankMode};
use crate::launch::job::caller::signals::SignalRelay;
use crate::launch::job::caller::status::io_failure;
use crate::launch::job::caller::terminal;
use crate::launch::launcher::add_port_hint;
use crate::launch::reserve::{ReservationPurpose, ReservationRequester, to_wait_limit};
use args::RunArgs;
use prepare::{exit_timeout_after_signal, prepare_run};

/// Runs the job and exits with its status. Returns only if peermon itself fails.
pub fn run(args: &RunArgs, console: &Console) -> Result<Exit, Failure> {
    let code =
        launch(args, console).map_err(|failure| add_port_hint(failure, &args.job.client).with_wrapper_exit_code())?;
    process::exit(code)
}

fn launch(args: &RunArgs, console: &Console) -> Result<i32, Failure> {
    let host_count = args.num.map(|Count(count)| count as usize);
    let (mut plan, launcher) = prepare_run(args, console)?;
    plan.port_forwards.clone_from(&args.forwards);
    plan.prints_host_name = args.job.verbose || console.is_stderr_terminal();
    if args.terminal {
        let is_shell = plan.spec.command.is_empty();
        if is_shell {
            plan.spec.command.push(env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or("/bin/sh".into()));
        }
        plan.spec.terminal = terminal::local_terminal_spec(is_shell);
        if plan.spec.terminal.is_none() {
            console.warn("-t: the job gets no terminal, because standard input is not one");
        }
    }
    let gpus = args.job.choose.gpu.as_ref();
    let rank_layout = host_count
        .map_or(JobRankMode::Single, |_| JobRankMode::Ranks { gpus_per_host: gpus.map(|request| request.count) });
    let wait_limit = to_wait_limit((!args.no_wait).then_some(args.wait.flatten()));
    let gpu_requester = ReservationRequester::new(gpus, wait_limit, ReservationPurpose::Job)
        .with_host_count(host_count.unwrap_or(1))
        .with_job(plan.request.clone());
    let signals =
        SignalRelay::install(exit_timeout_after_signal(&plan), console).map_err(io_failure("handle signals"))?;
    let status = foreground::run(&plan, rank_layout, launcher, gpu_requester, &signals)?;
    Ok(signals.print_error_and_get_exit_code(status, console))
}
