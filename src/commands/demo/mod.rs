//! `peermon demo`: runs real daemons with simulated hardware, loads and jobs on this machine.

pub mod args;
mod cleanup;
mod fleet;
mod history;
mod jobs;
mod login;
mod simulated_host;
mod workload;

use std::borrow::Cow;
use std::env;
use std::path::{Path, PathBuf};
use std::process;
use std::time::{Duration, Instant};

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::cli::console::Console;
use crate::cli::demo::{DIRECTORY_PREFIX, SSH_PROGRAM};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::names::HostNamingMode;
use crate::cli::render::{ColourStyle, table};
use crate::cli::watch::WatchScreen;
use crate::client::HostTable;
use crate::facts::Gpus;
use crate::model::HostView;
use crate::os::threads;
use crate::scheduler::placement::{Policy, Ranking, SelectionCriteria, rank};
use args::DemoArgs;
use fleet::{COUNTER_INTERVAL, DemoFleet, FleetError};

/// The simulation and refresh interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait for the daemons to find each other.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// The polling interval during that wait.
const CONVERGENCE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Without a terminal, one status line is printed per this many refreshes.
const REFRESHES_PER_STATUS_LINE: u32 = 10;

/// How long blocked output may delay the exit.
const BLOCKED_OUTPUT_TIMEOUT: Duration = Duration::from_millis(700);

/// How many of the best hosts are named.
const BEST_HOSTS_SHOWN: usize = 3;

/// Runs until SIGINT, SIGTERM or a terminal hangup.
pub fn run(args: &DemoArgs, console: &Console) -> Result<Exit, Failure> {
    let shutdown = ShutdownSignal::install().map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot wait for signals ({error})"), "check 'ulimit -a'")
    })?;
    let mut fleet = DemoFleet::start(args.daemons).map_err(to_failure)?;

    let started = Instant::now();
    while !has_converged(&fleet) && started.elapsed() < CONVERGENCE_TIMEOUT {
        if shutdown.wait_for_signal(CONVERGENCE_POLL_INTERVAL) {
            return Ok(Exit::Success);
        }
        fleet.check_all_running().map_err(to_failure)?;
        fleet.advance_counters().map_err(to_failure)?;
    }

    let mut view = DemoView { screen: WatchScreen::new(console), refresh_count: 0 };
    loop {
        fleet.renew_job_reservations();
        let Some(reply) = fleet.fetch_host_table() else {
            return Err(Failure::new(Exit::Failed, "all demo daemons have exited", "run 'peermon demo' again"));
        };
        // If the daemon was just killed, the next refresh queries another one.
        let hosts = reply.map(|table| table.hosts).unwrap_or_default();
        view.refresh(&fleet, &hosts, console)?;

        if wait_for_refresh(&mut fleet, &shutdown, started).map_err(to_failure)? {
            if console.is_terminal() {
                // The terminal has written ^C where the next prompt belongs.
                console.print("\n")?;
            }
            return Ok(Exit::Success);
        }
        fleet.advance_simulation(&hosts, REFRESH_INTERVAL).map_err(to_failure)?;
    }
}

/// Returns true if a signal ends the wait.
fn wait_for_refresh(fleet: &mut DemoFleet, shutdown: &ShutdownSignal, started: Instant) -> Result<bool, FleetError> {
    // At first, advance the simulated CPU counters in small steps. A new daemon measures its processes over a short
    // time, which large steps would distort. Later, one step per refresh is enough.
    if started.elapsed() > CONVERGENCE_TIMEOUT {
        return Ok(shutdown.wait_for_signal(REFRESH_INTERVAL));
    }

    let deadline = Instant::now() + REFRESH_INTERVAL;
    while Instant::now() < deadline {
        fleet.advance_counters()?;
        if shutdown.wait_for_signal(COUNTER_INTERVAL) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Runs one of the demo's helper programs, if this process was started under its name in a demo's directory.
pub fn run_if_helper() -> Option<Exit> {
    let program = PathBuf::from(env::args_os().next()?);
    let dir = program.parent()?;
    if !dir.file_name()?.to_str()?.starts_with(DIRECTORY_PREFIX) {
        return None;
    }

    let console = Console::new("peermon demo");
    match program.file_name()?.to_str()? {
        SSH_PROGRAM => login::run(dir, &console),
        cleanup::PROGRAM => {
            if let Err(error) = cleanup::run(dir) {
                console.warn(format_args!("cannot remove {}: {error}", dir.display()));
                return Some(Exit::Failed);
            }
            Some(Exit::Success)
        }
        _ => None,
    }
}

/// Whether the queried daemon has the metrics of every host.
fn has_converged(fleet: &DemoFleet) -> bool {
    let has_all_host_metrics = |table: &HostTable| {
        let has_gpus = |host: &&HostView| Gpus::from_host(host).is_some_and(|gpus| gpus.free_count().is_some());
        let hosts_with_metrics =
            table.hosts.iter().filter(|host| host.load1_hundredths.is_some() && host.cores.is_some());
        let hosts_with_metrics = hosts_with_metrics.filter(has_gpus);
        hosts_with_metrics.count() == fleet.members().len()
    };
    matches!(fleet.fetch_host_table(), Some(Ok(table)) if has_all_host_metrics(&table))
}

fn to_failure(error: FleetError) -> Failure {
    let hint = match &error {
        FleetError::CreateDir { .. } => "set TMPDIR to a writable directory",
        FleetError::NoFreePorts(_) => "try fewer daemons: peermon demo 3",
        FleetError::Spawn(_) => "check 'ulimit -a', or try fewer daemons: peermon demo 3",
        FleetError::DaemonExited { .. } => "try a shorter TMPDIR, or fewer daemons: peermon demo 3",
    };
    Failure::new(Exit::Failed, error, hint)
}

/// The signals that end a demo.
struct ShutdownSignal {
    signal_receiver: Receiver<()>,
    ack_sender: Sender<()>,
}

impl ShutdownSignal {
    fn install() -> std::io::Result<Self> {
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
        let (signal_sender, signal_receiver) = channel::unbounded();
        let (ack_sender, ack_receiver) = channel::unbounded();

        threads::spawn_named("signals", move || {
            for _ in signals.forever() {
                let _ = signal_sender.send(());
                if ack_receiver.recv_timeout(BLOCKED_OUTPUT_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                    // Output is blocked. Exiting closes the pipes, which triggers the cleanup.
                    process::exit(i32::from(Exit::Success as u8));
                }
            }
        })?;
        Ok(Self { signal_receiver, ack_sender })
    }

    fn wait_for_signal(&self, timeout: Duration) -> bool {
        let is_signal_received = !matches!(self.signal_receiver.recv_timeout(timeout), Err(RecvTimeoutError::Timeout));
        if is_signal_received {
            let _ = self.ack_sender.send(());
        }
        is_signal_received
    }
}

struct DemoView {
    screen: WatchScreen,
    refresh_count: u32,
}

impl DemoView {
    fn refresh(&mut self, fleet: &DemoFleet, hosts: &[HostView], console: &Console) -> Result<(), Failure> {
        let ranking = rank(
            hosts,
            &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE }),
            0,
        );
        if console.is_terminal() {
            let text = format!("{}\n{}", title(fleet), render_table(hosts, console.colour_style()));
            self.screen.draw(&text, &suggested_commands(fleet, &ranking), console)?;
        } else if self.refresh_count == 0 {
            let notes = suggested_commands(fleet, &ranking).join("\n");
            console.print(&format!("{}\n\n{}\n{notes}\n", title(fleet), render_table(hosts, ColourStyle::Plain)))?;
        } else if self.refresh_count.is_multiple_of(REFRESHES_PER_STATUS_LINE) {
            let known_count = hosts.len();
            let eligible_count = ranking.eligible.len();
            console.print(&format!(
                "{known_count} hosts known, {eligible_count} eligible; best: {}\n",
                best_host_names(&ranking)
            ))?;
        }
        self.refresh_count += 1;
        Ok(())
    }
}

fn title(fleet: &DemoFleet) -> String {
    let count = fleet.members().len();
    if count == 1 {
        return "One real daemon at 127.0.0.1, with simulated hardware, load and history.".to_owned();
    }
    format!("{count} real daemons on this machine, with simulated hardware, users and history.")
}

/// In the order of their addresses, so that each host keeps its line.
fn render_table(hosts: &[HostView], style: ColourStyle) -> String {
    let mut rows: Vec<&HostView> = hosts.iter().collect();
    rows.sort_by_key(|host| (host.address, host.port));
    table::hosts(&rows, &table::columns_to_show(&[], HostNamingMode::Names, hosts), style)
}

fn best_host_names(ranking: &Ranking<'_>) -> String {
    let names: Vec<&str> =
        ranking.eligible.iter().take(BEST_HOSTS_SHOWN).map(|ranked| ranked.host.name.as_str()).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// Suggested commands for a second terminal.
fn suggested_commands(fleet: &DemoFleet, ranking: &Ranking<'_>) -> Vec<String> {
    let program_name = executable_name();
    let mut lines = vec![format!("Best hosts: {}. Try these in a second terminal:", best_host_names(ranking))];
    if let Some(queried) = fleet.first_running_daemon() {
        lines.push(format!("    export PEERMON_SOCKET={}", crate::os::shell::quote_path(&queried.socket)));
    }

    let host_count = fleet.members().len();
    let history = format!("history {}", fleet.members()[history::crashed_host(host_count)].name);
    let commands = ["top", "jobs --all", suggested_job(host_count), &history, "serve"];
    lines.extend(commands.map(|command| format!("    {program_name} {command}")));

    let mut last_line = "Ctrl-C stops the demo.".to_owned();
    if let Some(victim) = fleet.second_running_daemon() {
        lines.push(format!("    kill -9 {}", victim.pid()));
        last_line += &format!(" The kill command simulates a crash of {}.", victim.name);
    }
    lines.push(last_line);
    lines
}

/// node2 is the first host with GPUs, and node11 the first on which four become free after a wait.
fn suggested_job(host_count: usize) -> &'static str {
    match host_count {
        ..=2 => "run -- echo hello",
        3..=11 => "run --gpu 1 -- printenv PEERMON_GPUS",
        _ => "run --gpu 4 -- printenv PEERMON_GPUS",
    }
}

/// What the user would type to run this executable.
fn executable_name() -> Cow<'static, str> {
    let Ok(executable) = env::current_exe() else { return "peermon".into() };
    let path = env::var_os("PATH").unwrap_or_default();
    let contains_current_executable =
        |dir: &Path| dir.join("peermon").canonicalize().is_ok_and(|resolved| resolved == executable);
    let first_match = env::split_paths(&path).find(|dir| dir.join("peermon").is_file());
    if first_match.is_some_and(|dir| contains_current_executable(&dir)) {
        "peermon".into()
    } else {
        crate::os::shell::quote_path(&executable).into()
    }
}
