//! `peermon ssh` and `smarterSSH`: choose the best host and execute ssh.
//!
//! `log_in` lists the steps, most of which the `Launcher` performs. A login with `--wait` or `--gpu` goes through
//! `reserved` instead. Both end in `execute`.

pub mod args;
mod gpus;
pub(super) mod local;
mod recent;
mod reserved;

use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;

use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, HostTableReply};
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{self, table};
use crate::config::values::Count;
use crate::jobs::caller::status::io_error_mapper;
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::launcher::{Destination, HostSelectionMode, LaunchOptions, Launcher, add_port_hint};
use crate::launch::ssh::candidates::exclude_untrusted_host_names;
use crate::launch::ssh::command::{LoginSettings, SshCommand};
use crate::launch::ssh::last_host::{self, SessionKind};
use crate::os::logind;
use args::SshArgs;
use gpus::SessionGpus;

/// Lists hosts, prints the ssh command, or executes it. In the last case it returns only on failure.
pub fn run(args: &SshArgs, console: &Console) -> Result<Exit, Failure> {
    if args.recent {
        return recent::list(&args.client, console);
    }

    let result = run_with_hosts(args, console).map_err(|failure| add_port_hint(failure, &args.client));
    if args.info || args.print { result } else { result.map_err(Failure::with_wrapper_exit_code) }
}

fn run_with_hosts(args: &SshArgs, console: &Console) -> Result<Exit, Failure> {
    let mut query = HostQuery::for_login(&args.choose_args(), &args.client, console)
        .map_err(|failure| host_mistaken_for_pool_error(args, console).unwrap_or(failure))?;
    query.warns_if_isolated = true;
    if args.info {
        return list_best_hosts(args, &query, console);
    }

    let launcher = build_launcher(args, query, console);
    if args.print { print_ssh_command(args, &launcher, console) } else { log_in(args, &launcher, console) }
}

fn log_in(args: &SshArgs, launcher: &Launcher<'_>, console: &Console) -> Result<Exit, Failure> {
    demo::reject_unusable_demo(&launcher.query().daemon)?;
    demo::register_caller(&launcher.query().daemon);
    if needs_reservation(args) {
        return reserved::log_in(args, launcher, console);
    }

    // Fetch.
    let HostTableReply { client, mut table, .. } = launcher.query().fetch_and_print_warnings(console)?;
    launcher.prepare_table(&mut table);

    // Rank.
    let mut ranking = launcher.query().rank(&table);
    let should_explain = true;
    launcher.adjust_ranking(&mut ranking, should_explain, |_| {});
    launcher.demote_refusing_hosts(&mut ranking, should_explain);
    // The daemon may choose among the best hosts, so that simultaneous logins spread out. It then counts this login as
    // load on the chosen host.
    let counted_host = launcher.spread_burst(&table, &mut ranking);
    let has_other_host = ranking.eligible.len() > 1 || !launcher.busy_hosts(&table, &ranking).is_empty();

    // Probe, report and execute.
    let have_failed_before = false;
    let destination = launcher.probe(&launcher.shortlist(&table, &ranking)?, have_failed_before)?;
    launcher.report(client, &[&destination.host], counted_host);
    Err(execute(args, launcher, destination, has_other_host, None))
}

/// Executes ssh, or the shell if the destination is this machine. Returns only on failure.
fn execute(
    args: &SshArgs,
    launcher: &Launcher<'_>,
    Destination { host, ssh }: Destination,
    has_other_host: bool,
    gpus: Option<SessionGpus>,
) -> Failure {
    let console = launcher.console();
    let environment = &launcher.query().settings.environment;
    let is_watched = args.verbose || console.is_stderr_terminal();
    // Name the host if the user is watching. Also name it for a shell without -T, which may show no prompt.
    let should_name_host =
        is_watched || args.command.is_empty() && starts_command_or_shell(args) && !args.ssh.no_terminal;

    let Some(ssh) = ssh else {
        if should_name_host {
            let note = if logind::is_in_unit("self") {
                "; background processes end with this desktop session or service"
            } else {
                ""
            };
            console.info(format_args!("using {}, which is this host{note}", host.name));
        }
        last_host::save_last_host(environment, &host, session_kind(args));

        let command_line = match gpus {
            Some(gpus) => gpus.wrap(&args.command).into(),
            None => args.command.join(" ".as_ref()),
        };
        let Err(error) = local::run(&command_line, gets_terminal(args), &launcher.query().daemon);
        return io_error_mapper("run the shell")(error);
    };

    if should_name_host {
        // This process becomes ssh, and never learns of a refusal. A user who is sent to the same host again within a
        // short time may have been refused, so show how to get another.
        let could_use_other_host = launcher.chooses_by_rank() && has_other_host;
        let is_interactive = session_kind(args) == SessionKind::Interactive;
        if is_watched && is_interactive && could_use_other_host && last_host::is_repeated(environment, &host) {
            console.info(format_args!("if {0} refuses your login, add --exclude {0}", host.name));
        }
        console.info(format_args!("connecting to {}", host.name));
    }
    last_host::save_last_host(environment, &host, session_kind(args));

    let error = append_remote_command(ssh.command, args, gpus, console).into_std_command().exec();
    exec_failure(&launcher.login().program.to_string_lossy(), &error)
}

/// The error for `alice@node5`, if `node5` is a host and not a pool.
fn host_mistaken_for_pool_error(args: &SshArgs, console: &Console) -> Option<Failure> {
    let target = args.target.as_ref()?;
    let name = target.pool.as_ref()?;
    let query = HostQuery::with_defaults(&args.client, console).ok()?;
    let hosts = query.known_hosts(&query.fetch_host_table().ok()?.table).hosts;
    let is_known_host = hosts.iter().any(|host| [host.name.as_str(), host.name.short()].contains(&name.as_str()));
    if !is_known_host || query.settings.files.pool.0.contains_key(name) {
        return None;
    }

    let user = target.user.as_ref().map_or_default(|user| format!("{user}@"));
    let hint = format!("use 'ssh {user}{name}' for that host, or omit its name to get the best host");
    Some(Failure::new(Exit::Usage, format_args!("'{name}' is a host, not a pool"), hint))
}

fn host_naming(args: &SshArgs) -> HostNamingMode {
    if args.ip { HostNamingMode::Addresses } else { HostNamingMode::Names }
}

fn list_best_hosts(args: &SshArgs, query: &HostQuery, console: &Console) -> Result<Exit, Failure> {
    let table = query.fetch_and_print_warnings(console)?.table;
    let mut ranking = query.rank(&table);
    exclude_untrusted_host_names(query, &mut ranking, Some(console));
    console.print_stderr(&query.explanation(&ranking, host_naming(args)));

    let requested_count = args.num.map(|Count(count)| count as usize);
    query.check_enough_hosts(&ranking, &table, requested_count)?;

    let rows = ranking.best(requested_count.unwrap_or(1));
    let text = if args.verbose {
        table::hosts(&rows, &table::columns_to_show(&[], host_naming(args), &table.hosts), console.colour_style())
    } else {
        render::names::hosts(&rows, host_naming(args))
    };
    console.print(&text)?;
    Ok(Exit::Success)
}

fn build_launcher<'a>(args: &SshArgs, query: HostQuery, console: &'a Console) -> Launcher<'a> {
    let user = args.target.as_ref().and_then(|target| target.user.clone());
    let login =
        LoginSettings { user, host_naming: host_naming(args), ..LoginSettings::new(&query.settings, args.ssh.clone()) };

    let selection = match &args.host {
        Some(name) => HostSelectionMode::Named(name.clone()),
        None if args.back => HostSelectionMode::Last(session_kind(args)),
        None if args.sticky || query.settings.files.ssh.sticky == Some(true) => HostSelectionMode::Sticky,
        None => HostSelectionMode::Best,
    };
    if args.ignores_filters() && args.target.as_ref().is_some_and(|target| target.pool.is_some()) {
        console.warn("@POOL has no effect with --host or --back");
    }
    let may_be_retry = selection == HostSelectionMode::Best && session_kind(args) == SessionKind::Interactive;
    let options = LaunchOptions {
        selection,
        just_tried_host: if may_be_retry { last_host::just_tried(&query.settings.environment) } else { None },
        max_candidates: args.num,
        no_probe: args.no_probe,
        no_pending: args.no_pending,
        may_use_daemon_placement: !needs_reservation(args),
        verbose: args.verbose,
        ..LaunchOptions::default()
    };
    Launcher::new(query, login, options, console)
}

fn print_ssh_command(args: &SshArgs, launcher: &Launcher<'_>, console: &Console) -> Result<Exit, Failure> {
    let table = launcher.query().fetch_and_print_warnings(console)?.table;
    let mut ranking = launcher.query().rank(&table);
    let should_explain = true;
    launcher.adjust_ranking(&mut ranking, should_explain, |_| {});
    let host = launcher.shortlist(&table, &ranking)?[0];

    let devices = args.choose.gpu.as_ref().and_then(|request| SelectedGpus::from_first_free_gpus(host, request));
    if args.choose.gpu.is_some() && devices.is_none() {
        console.warn(format_args!("--gpu has no effect on this command, because it selects no GPU of {}", host.name));
    }
    let gpus = devices.map(|devices| SessionGpus { devices, ticket: None });
    let command = append_remote_command(launcher.plan_command(host), args, gpus, console);
    console.print(&format!("{command}\n"))?;
    Ok(Exit::Success)
}

fn needs_reservation(args: &SshArgs) -> bool {
    args.choose.gpu.is_some() || args.wait.is_some()
}

fn session_kind(args: &SshArgs) -> SessionKind {
    if starts_command_or_shell(args) && (args.command.is_empty() || args.ssh.terminal > 0) {
        SessionKind::Interactive
    } else {
        SessionKind::Command
    }
}

/// Whether ssh would allocate a terminal.
fn gets_terminal(args: &SshArgs) -> bool {
    (args.command.is_empty() || args.ssh.terminal > 0) && !args.ssh.no_terminal && io::stdin().is_terminal()
}

/// Whether ssh will start a command or a shell.
fn starts_command_or_shell(args: &SshArgs) -> bool {
    !(args.ssh.no_command || args.ssh.background && args.command.is_empty())
}

fn append_remote_command(ssh: SshCommand, args: &SshArgs, gpus: Option<SessionGpus>, console: &Console) -> SshCommand {
    match gpus {
        Some(gpus) if starts_command_or_shell(args) => gpus.append_command(ssh, args, console),
        Some(_) | None => ssh.with_remote_command(&args.command),
    }
}

fn exec_failure(program: &str, error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::NotFound {
        let hint = "install openssh-client, or name another client in PEERMON_SSH or [ssh] program";
        Failure::new(Exit::SshNotFound, format_args!("ssh client not found (tried {program})"), hint)
    } else {
        let hint = "check its permissions, or name another client in PEERMON_SSH or [ssh] program";
        Failure::new(Exit::SshNotExecutable, format_args!("cannot run {program}: {error}"), hint)
    }
}
