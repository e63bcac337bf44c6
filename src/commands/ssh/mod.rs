//! `peermon ssh` and `smarterSSH`: choose the best host and execute ssh.

pub mod args;
pub mod manual;

use std::io;
use std::os::unix::process::CommandExt;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::cli::render::names::Naming;
use crate::cli::render::{self, table};
use crate::config::values::Count;
use crate::launch::gpu_env::Devices;
use crate::launch::job::caller::bootstrap;
use crate::launch::job::target::takeover::Ticket;
use crate::launch::launcher::{Connection, Launcher, Selection, explain_port};
use crate::launch::reserve::{Purpose, Reserver, patience};
use crate::launch::ssh::candidates::keep_trusted_names;
use crate::launch::ssh::command::{Login, SshCommand};
use crate::launch::ssh::last_host;
use crate::scheduler::placement::Policy;
use args::SshArgs;

/// Lists hosts, prints the ssh command, or executes it. In the last case it returns only on failure.
pub fn run(args: &SshArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::read(&args.chosen(), &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console);
    let question = question.map_err(|failure| host_as_pool(args, console).unwrap_or(failure));
    let result = question.and_then(|question| match (args.info, args.print) {
        (true, _) => list(args, &question, console),
        (false, true) => print(args, &launcher(args, question, console), console),
        (false, false) => connect(args, launcher(args, question, console), console),
    });
    let result = result.map_err(|failure| explain_port(failure, &args.client));
    if args.info || args.print { result } else { result.map_err(Failure::in_place_of_ssh) }
}

/// The error for `alice@node5`, if `node5` is a host and not a pool.
fn host_as_pool(args: &SshArgs, console: &Console) -> Option<Failure> {
    let target = args.target.as_ref()?;
    let name = target.pool.as_ref()?;
    let question = Question::of_all(&args.client, console).ok()?;
    let hosts = question.look().ok()?.table.hosts;
    let is_host = hosts.iter().any(|host| [host.name.as_str(), host.name.short()].contains(&name.as_str()));
    let user = target.user.as_ref().map_or_else(String::new, |user| format!("{user}@"));
    let hint = format!("use 'ssh {user}{name}' for that host, or omit its name to get the best host");
    (is_host && !question.settings.files.pool.0.contains_key(name))
        .then(|| Failure::new(Exit::Usage, format_args!("'{name}' is a host, not a pool"), hint))
}

fn naming(args: &SshArgs) -> Naming {
    if args.ip { Naming::Addresses } else { Naming::Names }
}

fn list(args: &SshArgs, question: &Question, console: &Console) -> Result<Exit, Failure> {
    let table = question.ask(console)?.table;
    let mut ranking = question.rank(&table);
    keep_trusted_names(question, &mut ranking, Some(console));
    console.explain(&question.explanation(&ranking, naming(args)));
    let wanted = args.num.map(|Count(count)| count as usize);
    question.has_enough(&ranking, &table, wanted)?;
    let rows = ranking.best(wanted.unwrap_or(1));
    let text = if args.verbose {
        table::hosts(&rows, &table::columns(&[], naming(args), &table.hosts), console.style())
    } else {
        render::names::hosts(&rows, naming(args))
    };
    console.print(&text)?;
    Ok(Exit::Done)
}

fn launcher<'a>(args: &SshArgs, question: Question, console: &'a Console) -> Launcher<'a> {
    let user = args.target.as_ref().and_then(|target| target.user.clone());
    let login = Login { user, naming: naming(args), ..Login::new(&question.settings, args.ssh.clone()) };
    let mut launcher = Launcher::new(question, login, console);
    launcher.selection = match &args.host {
        Some(name) => Selection::Named(name.clone()),
        None if args.back => Selection::Last,
        None if args.sticky || launcher.question.settings.files.ssh.sticky == Some(true) => Selection::Sticky,
        None => Selection::Best,
    };
    launcher.tries = args.num;
    launcher.probes &= !args.no_probe;
    launcher.counts_as_pending = !args.no_pending;
    launcher.verbose = args.verbose;
    launcher
}

fn print(args: &SshArgs, launcher: &Launcher<'_>, console: &Console) -> Result<Exit, Failure> {
    let Connection { host, ssh, .. } = launcher.preview()?;
    let devices = args.choose.gpu.as_ref().and_then(|request| Devices::free_at(&host, request));
    let command = with_command(ssh, args, devices.map(|devices| devices.command(&args.command)));
    console.print(&format!("{command}\n"))?;
    Ok(Exit::Done)
}

fn connect(args: &SshArgs, mut launcher: Launcher<'_>, console: &Console) -> Result<Exit, Failure> {
    if args.choose.gpu.is_some() && !has_session(args) {
        console.warn("without a remote command or shell, the GPUs are reserved for only 30 seconds");
    }
    let purpose = if has_session(args) { Purpose::Session } else { Purpose::Listing };
    let mut reserver = Reserver::new(args.choose.gpu.as_ref(), patience(args.wait), purpose);
    let Connection { host, grant, ssh } = launcher.connect(&mut reserver)?;
    let wrapper = grant.and_then(|grant| {
        let ticket = Ticket::new(host.id, grant, args.gpu_uuid, &launcher.question.daemon)?;
        let devices = Devices::new(&host, grant.devices, args.gpu_uuid)?;
        console.say(format_args!("{}: {devices}", host.name));
        Some(bootstrap::session(&ticket, &devices, &args.command))
    });
    last_host::remember(&launcher.question.settings.environment, &host);
    if args.verbose || console.is_watched() {
        console.say(format_args!("connecting to {}", host.name));
    }
    let error = with_command(ssh, args, wrapper).into_process().exec();
    launcher.abandon(&mut reserver);
    Err(not_run(&launcher.login.program.to_string_lossy(), &error))
}

/// Whether ssh will start a command or a shell.
fn has_session(args: &SshArgs) -> bool {
    !(args.ssh.no_command || args.ssh.background && args.command.is_empty())
}

/// Appends the user's command, or the `wrapper` that runs it with GPUs.
fn with_command(ssh: SshCommand, args: &SshArgs, wrapper: Option<String>) -> SshCommand {
    let Some(wrapper) = wrapper.filter(|_| has_session(args)) else { return ssh.running(&args.command) };
    // ssh allocates a terminal by default only if it is given no command.
    let needs_terminal = args.command.is_empty() && args.ssh.terminal == 0 && !args.ssh.no_terminal;
    if needs_terminal { ssh.with_flag("-t") } else { ssh }.running(&[wrapper.into()])
}

fn not_run(program: &str, error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::NotFound {
        let hint = "install openssh-client, or name another client in PEERMON_SSH or [ssh] program";
        Failure::new(Exit::SshNotFound, format_args!("ssh client not found (tried {program})"), hint)
    } else {
        let hint = "check its permissions, or name another client in PEERMON_SSH or [ssh] program";
        Failure::new(Exit::SshNotRun, format_args!("cannot run {program}: {error}"), hint)
    }
}
