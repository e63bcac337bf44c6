//! `peermon run`: runs a command on the best host, as `srun` does.
//!
//! `prepare` turns the arguments into a plan, which `jobs::caller` runs. With `--detach`, the command line is queued
//! instead, and `launch_detached` parses it again in another process when the job's turn comes.

pub mod args;
mod input;
mod log_path;
pub(super) mod prepare;
mod queue_options;
mod script;
pub(super) mod slurm;
pub(super) mod ssh_checks;

use std::ffi::OsString;
use std::io::IsTerminal;
use std::{env, io, process};

use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::commands::args::Command;
use crate::commands::invocation::Invocation;
use crate::config::values::Count;
use crate::jobs::caller::foreground::{self, JobRankMode, NoopLaunchObserver};
use crate::jobs::caller::host_search::{GiveUp, HostSearch};
use crate::jobs::caller::plan::JobPlan;
use crate::jobs::caller::signals::SignalRelay;
use crate::jobs::caller::status::io_error_mapper;
use crate::jobs::caller::terminal;
use crate::jobs::detached::Submission;
use crate::jobs::detached::launch::DetachedLaunch;
use crate::jobs::detached::submit::{self, SubmitOptions};
use crate::jobs::records::{Attempt, JobStore};
use crate::launch::launcher::{Launcher, add_port_hint};
use crate::launch::reserve::{ReservationPurpose, ReservationRequester, WaitLimit, to_wait_limit};
use crate::model::job::JobId;
use crate::model::parse::duration;
use crate::os::process::context::ProcessContext;
use crate::scheduler::dispatch::start_policy::StartMode;
use args::RunArgs;
use prepare::{advise_on_gpus, exit_timeout_after_signal, prepare_run};
use script::Script;

/// Runs the job and exits with its status. Returns only if peermon itself fails.
pub fn run(args: &RunArgs, console: &Console) -> Result<Exit, Failure> {
    let args = &args.normalised();
    let code =
        launch(args, console).map_err(|failure| add_port_hint(failure, &args.job.client).with_wrapper_exit_code())?;
    process::exit(code)
}

fn launch(args: &RunArgs, console: &Console) -> Result<i32, Failure> {
    reject_time_as_command(args)?;
    slurm::mpirun::reject_copies(args)?;
    let (mut plan, mut launcher) = prepare_run(args, console)?;
    queue_options::check_first(args, &launcher)?;
    ssh_checks::check_options(launcher.login(), &args.forwards).map_err(slurm::add_hint)?;
    // Occupy the local ports of `-L`, so that no other program takes them while the job waits.
    plan.held_ports = ssh_checks::bind_forwarded_ports(&args.forwards)?.into();

    let script = Script::find(&plan.spec);
    slurm::script::advise(script.as_ref(), args, &plan)?;
    if let Some(script) = script.filter(|script| script.has_harmful_crlf) {
        plan.warn_once(format_args!("{} has CRLF line ends; convert it with dos2unix", script.name()));
    }
    advise_on_gpus(&plan);

    if args.detach {
        input::reject_if_given(&to_strings(&args.job.command))?;
        return submit_detached(args, plan, launcher, env::args_os().collect(), None);
    }

    launcher.warn_if_isolated();
    plan.note_submitted_scripts();
    plan.port_forwards.clone_from(&args.forwards);
    plan.prints_host_name = args.job.verbose || console.is_stderr_terminal();
    if args.terminal {
        request_terminal(&mut plan, console);
    }

    let mut requester = build_requester(args, &plan, wait_limit(args));
    if io::stdin().is_terminal() {
        requester.mark_interactive();
    }
    let signals = install_signal_relay(&plan)?;
    signals.set_job_id(plan.request.id);

    let search = HostSearch::new(&plan, launcher, requester, StartMode::Foreground, &NoopLaunchObserver);
    let result = foreground::run(search, rank_mode(args), &signals);
    let status = match result {
        Ok(status) => status,
        Err(GiveUp::Error(failure)) => return Err(failure),
        Err(reason) => reason.into(),
    };
    Ok(signals.print_error_and_get_exit_code(status, console))
}

/// Applies `-t`. Without a command, the job is the user's shell.
fn request_terminal(plan: &mut JobPlan, console: &Console) {
    let is_interactive_shell = plan.spec.command.is_empty();
    if is_interactive_shell {
        plan.spec.command.push(env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or("/bin/sh".into()));
    }

    plan.context.keep_python_environment();
    plan.spec.terminal = terminal::local_terminal_spec(is_interactive_shell);
    if plan.spec.terminal.is_none() {
        console.warn("-t: the job gets no terminal, because standard input is not one");
    }
}

/// In Slurm, `-t` is the time limit.
fn reject_time_as_command(args: &RunArgs) -> Result<(), Failure> {
    match args.job.command.first().and_then(|word| word.to_str()) {
        Some(time) if args.terminal && duration::parse_slurm(time).or(duration::parse(time).ok()).is_some() => {
            let message = format!("-t allocates a terminal and takes no value, so '{time}' would be the command");
            Err(slurm::add_hint(Failure::new(Exit::Usage, message, format_args!("use --time {time}"))))
        }
        _ => Ok(()),
    }
}

fn submit_detached(
    args: &RunArgs,
    plan: JobPlan,
    launcher: Launcher<'_>,
    arguments: Vec<OsString>,
    rerun_of: Option<JobId>,
) -> Result<i32, Failure> {
    let requester = build_requester(args, &plan, wait_limit(args));
    let store =
        JobStore::open(&launcher.query().settings.environment).map_err(io_error_mapper("find the job records"))?;
    let id = plan.request.id;
    let console = plan.console.clone();

    let log = args.log.as_deref().map(|pattern| log_path::expand(pattern, &plan));
    queue_options::check(args, &launcher)?;
    let attempt = args.retries.map(|retries| Attempt { number: 1, retries });
    let max_running = args.max_running.map(|Count(limit)| limit);
    let options = SubmitOptions { arguments, log: log.as_deref(), rerun_of, attempt, max_running };
    let code = submit::submit(plan, launcher, requester, wait_limit(args), options)?;

    if code == 0
        && let Some(log) = log
    {
        log_path::warn_if_shared(&log, id, &store, &console);
    }
    Ok(code)
}

fn to_strings(words: &[OsString]) -> Vec<String> {
    words.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}

/// `peermon hold rerun`: submits the job on standard input again, and exits.
pub(super) fn resubmit() -> io::Result<()> {
    let original = Submission::decode(io::stdin().lock())?;
    original.enter_directory();
    demo::suppress_notice();
    let console = Console::new("peermon rerun");
    let result = parse_saved_arguments(&original.arguments).and_then(|args| {
        slurm::mpirun::reject_copies(&args)?;
        let (mut plan, launcher) = prepare_run(&args, &console)?;
        queue_options::check_first(&args, &launcher)?;
        let original_id = original.apply_to_rerun(&mut plan);
        // A saved script was checked when it was submitted.
        if !original.has_script_text()
            && let Some(script) = Script::find(&plan.spec)
        {
            slurm::script::check_needs(&script, &args, &plan)?;
        }
        submit_detached(&args, plan, launcher, original.arguments.clone(), Some(original_id))
    });
    if let Err(failure) = &result {
        console.print_failure(failure);
    }
    process::exit(result.unwrap_or(Exit::Failed as i32))
}

/// `peermon hold launch`: runs the saved command line of a detached job, and exits. The queue starts this process, so
/// it builds the plan again and then restores what was saved at submission.
pub(super) fn launch_detached() -> io::Result<()> {
    let detached = DetachedLaunch::receive()?;
    // Adopt the submitter's limits and priority. `shortfall` describes what this process could not get.
    let shortfall = detached.submission.local_context.as_ref().and_then(ProcessContext::adopt);
    let console = Console::new("peermon run");
    let mut signals = SignalRelay::default();
    let result = parse_saved_arguments(&detached.submission.arguments).map_err(GiveUp::from).and_then(|mut args| {
        args.job.client.port = args.job.client.port.or_else(|| detached.submission.private_network_port());
        let (mut plan, launcher) = prepare_run(&args, &console)?;
        plan.prints_host_name = args.job.verbose || console.is_stderr_terminal();
        plan.context.local_shortfall = shortfall;
        plan.shares_warnings = false;
        detached.apply_submission_to_plan(&mut plan);
        detached.submission.apply_saved_script(&mut plan);
        if let Some(attempt) = detached.submission.record.attempt() {
            plan.context.set(queue_options::ATTEMPT_VAR, attempt.number.to_string());
        }

        // Time in the queue counts against `--wait`. The request was accepted earlier, so a stopped daemon only delays
        // it.
        let limit = wait_limit(&args);
        let requester = build_requester(&args, &plan, detached.remaining_wait(limit)).into_resumed(limit);
        signals = install_signal_relay(&plan)?;
        let search = HostSearch::new(&plan, launcher, requester, detached.start_mode(), &*detached);
        // A check only finds out whether the job could start now.
        if detached.submission.is_check {
            detached.check(search)
        } else {
            foreground::run(search, rank_mode(&args), &signals)
        }
    });

    let status = detached.finish(result, signals.first_received_signal(), &console);
    process::exit(signals.print_error_and_get_exit_code(status, &console))
}

fn parse_saved_arguments(arguments: &[OsString]) -> Result<RunArgs, Failure> {
    match Invocation::from_argv(arguments.iter().cloned()).parse() {
        Ok(Command::Run(args)) => Ok(args.normalised()),
        _ => Err(Failure::new(Exit::Usage, "this peermon does not understand the job's command line", "")),
    }
}

/// A job waits without a limit, unless `--wait TIME` sets one or `--no-wait` forbids waiting.
fn wait_limit(args: &RunArgs) -> WaitLimit {
    to_wait_limit((!args.no_wait).then_some(args.wait.flatten()))
}

fn rank_mode(args: &RunArgs) -> JobRankMode {
    let gpus_per_host = args.job.choose.gpu.as_ref().map(|request| request.count);
    args.rank_count().map_or(JobRankMode::Single, |_| JobRankMode::Ranks { gpus_per_host })
}

fn build_requester(args: &RunArgs, plan: &JobPlan, wait_limit: WaitLimit) -> ReservationRequester {
    ReservationRequester::new(args.job.choose.gpu.as_ref(), wait_limit, ReservationPurpose::Job)
        .with_job(plan.request.clone())
}

fn install_signal_relay(plan: &JobPlan) -> Result<SignalRelay, Failure> {
    SignalRelay::install(exit_timeout_after_signal(plan), &plan.console).map_err(io_error_mapper("handle signals"))
}
