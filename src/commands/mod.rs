//! The subcommands and their dispatch.
//!
//! Each command has a directory with its arguments and examples (`args.rs`) and its handler (`mod.rs`). Completions
//! are generated from the arguments, and man pages from the arguments and the text in `packaging/man/src`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "I/O layer: reads arguments and the environment, and prints"
)]

pub mod args;
mod cancel;
mod completions;
mod connect;
pub(crate) mod daemon;
mod demo;
mod dns_update;
pub mod doctor;
mod drain;
mod gpus;
mod help;
mod history;
mod hold;
mod ignored_options;
mod inventory;
mod invite;
pub mod invocation;
mod jobs;
mod join;
mod keygen;
mod limit;
mod logs;
mod mpigen;
mod net;
mod query;
mod rerun;
mod run;
mod sense;
mod serve;
mod settings;
mod setup;
mod show;
mod simulate;
pub(crate) mod ssh;
pub(crate) mod ssh_config;
mod status;
pub(crate) mod top;
mod upgrade_check;
mod wait;
mod workers;

use std::env;
use std::ffi::OsString;
use std::process::ExitCode;
use std::{io, thread};

pub use crate::cli::console::{Console, install_panic_hook};
use crate::cli::exit::{Exit, Failure};
use crate::cli::usage;
use crate::commands::invocation::Invocation;
pub use crate::dashboard::tui::screen::KEY_HELP as TOP_KEYS;
use args::Command;
use hold::args::HoldStep;
use query::monitoring;

/// The program's entry point.
pub fn main() -> ExitCode {
    install_panic_hook();
    if let Some(exit) = demo::run_if_helper() {
        return exit.into();
    }

    let invocation = Invocation::from_argv(env::args_os());
    let console = Console::new(invocation.message_prefix());
    let mut start_failure_counter = None;
    let result = match invocation.parse() {
        _ if invocation.unknown_program_name.is_some() => Err(unknown_program_name_error(&invocation)),
        Ok(command) => {
            start_failure_counter = daemon::failed_start_counter(&command);
            enable_debug_log(&command);
            ignored_options::warn(&command, &invocation, &console);
            run(command, &console)
        }
        Err(error) => handle_parse_error(error, &invocation, &console),
    };

    match result {
        Ok(exit) => exit.into(),
        Err(failure) => {
            console.print_failure(&failure);
            // A daemon that fails to start for the same reason as last time delays its exit, so that its service
            // manager does not restart it in a tight loop.
            if let Some(start_failure_counter) = start_failure_counter {
                thread::sleep(start_failure_counter.record_failure(&failure.message));
            }
            failure.exit.into()
        }
    }
}

/// Applies `PEERMON_LOG=debug` to job commands, `ssh`, `mpigen` and `dns-update`. The daemon has its own log.
fn enable_debug_log(command: &Command) {
    let has_debug_log = match command {
        Command::Ssh(_) | Command::Mpigen(_) | Command::DnsUpdate(_) => true,
        Command::Run(_) | Command::Workers(_) | Command::Rerun(_) => true,
        Command::Jobs(_) | Command::Logs(_) | Command::Cancel(_) | Command::Limit(_) | Command::Wait(_) => true,
        Command::Hold(args) => matches!(args.step, HoldStep::Launch { .. } | HoldStep::Rerun),
        _ => false,
    };
    if has_debug_log && env::var_os("PEERMON_LOG").is_some_and(|level| level.eq_ignore_ascii_case("debug")) {
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_writer(io::stderr);
        subscriber.with_target(false).with_ansi(false).log_internal_errors(false).init();
    }
}

fn run(command: Command, console: &Console) -> Result<Exit, Failure> {
    match command {
        Command::Daemon(args) => daemon::run(&args, console),
        Command::Query(args) if args.check_limit.is_some() => {
            query::run(*args, console).map_err(Failure::with_generic_exit_code)
        }
        Command::Query(args) => query::run(*args, console),
        Command::Status(args) => status::run(&args, console),
        Command::Top(args) => top::run(&args, console),
        Command::Inventory(args) => inventory::run(&args, console),
        Command::History(args) => history::run(&args, console),
        Command::Events(args) => history::run_events(&args, console),
        Command::Serve(args) => serve::run(&args, console),
        Command::Gpus(args) => gpus::run(&args, console),
        Command::Show(args) => show::run(&args, console),
        Command::Run(args) => run::run(&args, console),
        Command::Jobs(args) => jobs::run(&args, console),
        Command::Logs(args) => logs::run(&args, console),
        Command::Cancel(args) => cancel::run(&args, console),
        Command::Limit(args) => limit::run(&args, console),
        Command::Wait(args) => wait::run(&args, console),
        Command::Rerun(args) => rerun::run(&args, console),
        Command::Workers(args) => workers::run(&args, console),
        Command::Hold(args) => hold::run(&args, console),
        Command::Ssh(args) => ssh::run(&args, console),
        Command::Connect(args) => connect::run(&args, console),
        Command::SshConfig(args) => ssh_config::run(&args.action, console),
        Command::Mpigen(args) => mpigen::run(&args, console),
        Command::DnsUpdate(args) => dns_update::run(*args, console),
        Command::Drain(args) => drain::run(&args, console),
        Command::Undrain(args) => drain::run_undrain(&args, console),
        Command::Net(args) => net::run(&args.action, console),
        Command::Settings(args) => settings::run(&args.action, console),
        Command::Sense(args) => sense::run(&args, console),
        Command::Setup(args) => setup::run(&args.step, console),
        Command::Keygen(args) => keygen::run(&args, console),
        Command::Invite(args) => invite::run(&args, console),
        Command::Join(args) => join::run(&args, console),
        Command::UpgradeCheck(args) => upgrade_check::run(&args, console),
        Command::Simulate(args) => simulate::run(&args, console),
        Command::Demo(args) => demo::run(&args, console),
        Command::Doctor(args) => doctor::run(&args, console),
        Command::Completions(args) => completions::run(args, console),
    }
}

/// The error for options without a subcommand under an unknown program name.
fn unknown_program_name_error(invocation: &Invocation) -> Failure {
    let name = invocation.unknown_program_name.clone().unwrap_or_default();
    let first_arg: Vec<_> = invocation.arguments.iter().take(1).map(|first_arg| first_arg.to_string_lossy()).collect();
    let message = format!(
        "unknown program name '{}': a command is required before {}",
        name.to_string_lossy(),
        first_arg.concat()
    );
    let hint = "give the command first, as in 'daemon -p 1288', or name the program peermon, smarterSSH or autoMPIgen";
    Failure::new(Exit::Usage, message, hint)
}

/// `--check-limit EXPR`, or with `=`.
fn is_check_limit_option(arg: &OsString) -> bool {
    arg.as_encoded_bytes().starts_with(b"--check-limit")
}

/// `--output nagios`, also with `=` or with the option's name mistyped.
fn has_nagios_output(args: &[OsString], error: &clap::Error) -> bool {
    // Of `-output`, clap rejects only `-o`.
    let rejected = error.get(clap::error::ContextKind::InvalidArg).map(ToString::to_string);
    let is_rejected = |arg: &OsString| rejected.as_ref().is_some_and(|start| arg.to_string_lossy().starts_with(start));
    let is_output_option = |arg: &OsString| arg == "--output" || is_rejected(arg);
    args.iter().any(|arg| arg.eq_ignore_ascii_case("--output=nagios"))
        || args.array_windows().any(|[option, value]| is_output_option(option) && value.eq_ignore_ascii_case("nagios"))
}

/// Prints help or the version, or returns the usage error.
fn handle_parse_error(error: clap::Error, invocation: &Invocation, console: &Console) -> Result<Exit, Failure> {
    let (command, path) = invocation.innermost_command();
    let is_for_nagios = has_nagios_output(&invocation.arguments, &error);
    // A usage error normally exits with 2. It exits with 125 if that could be mistaken for a remote command's status,
    // with 1 for `--check-limit` (2 makes GNU parallel kill a job), and as UNKNOWN for Nagios.
    match usage::classify_parse_error(error, &command, &path) {
        usage::ParseOutcome::HelpRequested(help) => {
            let help = match console.colour_style() {
                crate::cli::render::ColourStyle::Colour => help.render().ansi().to_string(),
                crate::cli::render::ColourStyle::Plain => help.render().to_string(),
            };
            console.print(&help)?;
            Ok(Exit::Success)
        }
        usage::ParseOutcome::NoArguments(help) => {
            console.print_stderr(&help.render().to_string());
            Ok(Exit::Usage)
        }
        usage::ParseOutcome::UsageError(failure) if command.get_name() == "run" => {
            Err(run::slurm::add_hint(failure).with_wrapper_exit_code())
        }
        usage::ParseOutcome::UsageError(failure) if invocation.would_exec_ssh() => {
            Err(failure.with_wrapper_exit_code())
        }
        usage::ParseOutcome::UsageError(failure) if invocation.arguments.iter().any(is_check_limit_option) => {
            Err(failure.with_generic_exit_code())
        }
        usage::ParseOutcome::UsageError(failure) if is_for_nagios => monitoring::report_usage_error(&failure, console),
        usage::ParseOutcome::UsageError(failure)
            if path == "peermon"
                && invocation.arguments.first().is_some_and(|name| name == "restart" || name == "reload") =>
        {
            Err(Failure { hint: daemon::restart_hint(), ..failure })
        }
        usage::ParseOutcome::UsageError(failure) => Err(failure),
    }
}
