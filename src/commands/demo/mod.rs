//! `peermon demo`: runs real daemons with simulated hardware and loads on this machine.

pub mod args;
mod fleet;
pub mod manual;
mod simulated_host;

use std::borrow::Cow;
use std::env;
use std::path::Path;
use std::process;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::names::Naming;
use crate::cli::render::{Style, table};
use crate::cli::watch::Screen;
use crate::client::HostTable;
use crate::facts::Gpus;
use crate::model::HostView;
use crate::scheduler::placement::{Criteria, Policy, Ranking, rank};
use args::DemoArgs;
use fleet::{DemoFleet, FleetError};

/// The simulation and refresh interval.
const PAUSE: Duration = Duration::from_secs(1);

/// How long to wait for the daemons to find each other.
const MEET_MAX: Duration = Duration::from_secs(15);

/// The polling interval during that wait.
const MEET_PAUSE: Duration = Duration::from_millis(50);

/// Without a terminal, one status line is printed per this many refreshes.
const PAUSES_PER_LINE: u32 = 10;

/// How long blocked output may delay the exit.
const WRITING_MAX: Duration = Duration::from_millis(700);

/// How many of the best hosts are named.
const BEST: usize = 3;

/// Runs until SIGINT, SIGTERM or a terminal hangup.
pub fn run(args: &DemoArgs, console: &Console) -> Result<Exit, Failure> {
    let end = End::wait_for().map_err(|error| {
        Failure::new(Exit::Failed, format_args!("cannot wait for signals ({error})"), "check 'ulimit -a'")
    })?;
    let mut fleet = DemoFleet::start(args.daemons).map_err(failure)?;
    let started = Instant::now();
    while !has_converged(&fleet) && started.elapsed() < MEET_MAX {
        if end.comes_within(MEET_PAUSE) {
            return Ok(Exit::Done);
        }
        fleet.expect_all().map_err(failure)?;
    }
    let mut show = Show { screen: Screen::of(console), pauses: 0 };
    loop {
        show.next(&fleet, console)?;
        if end.comes_within(PAUSE) {
            if console.is_terminal() {
                // The terminal has written ^C where the next prompt belongs.
                console.print("\n")?;
            }
            return Ok(Exit::Done);
        }
        fleet.pass(PAUSE).map_err(failure)?;
    }
}

/// Whether the queried daemon has the metrics of every host.
fn has_converged(fleet: &DemoFleet) -> bool {
    let knows_all = |table: &HostTable| {
        let has_gpus = |host: &&HostView| Gpus::of(host).is_some_and(|gpus| gpus.free().is_some());
        let known = table.hosts.iter().filter(|host| host.load1_hundredths.is_some() && host.cores.is_some());
        let known = known.filter(has_gpus);
        known.count() == fleet.members().len()
    };
    matches!(fleet.table(), Some(Ok(table)) if knows_all(&table))
}

fn failure(error: FleetError) -> Failure {
    let hint = match &error {
        FleetError::Folder { .. } => "set TMPDIR to a writable directory",
        FleetError::NoPorts(_) => "try fewer daemons: peermon demo 3",
        FleetError::Start(_) => "check 'ulimit -a', or try fewer daemons: peermon demo 3",
        FleetError::Ended { .. } => "try a shorter TMPDIR, or fewer daemons: peermon demo 3",
    };
    Failure::new(Exit::Failed, error, hint)
}

/// The signals that end a demo.
struct End {
    comes: Receiver<()>,
    noticed: Sender<()>,
}

impl End {
    fn wait_for() -> std::io::Result<Self> {
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP])?;
        let (came, comes) = channel::unbounded();
        let (noticed, is_noticed) = channel::unbounded();
        thread::Builder::new().name("signals".to_owned()).spawn(move || {
            for _ in signals.forever() {
                let _ = came.send(());
                if is_noticed.recv_timeout(WRITING_MAX) == Err(RecvTimeoutError::Timeout) {
                    // Output is blocked. Exiting closes the pipes, which triggers the cleanup.
                    process::exit(i32::from(Exit::Done as u8));
                }
            }
        })?;
        Ok(Self { comes, noticed })
    }

    fn comes_within(&self, span: Duration) -> bool {
        let comes = !matches!(self.comes.recv_timeout(span), Err(RecvTimeoutError::Timeout));
        if comes {
            let _ = self.noticed.send(());
        }
        comes
    }
}

/// The demo's output.
struct Show {
    screen: Screen,
    pauses: u32,
}

impl Show {
    fn next(&mut self, fleet: &DemoFleet, console: &Console) -> Result<(), Failure> {
        let Some(answer) = fleet.table() else {
            return Err(Failure::new(Exit::Failed, "all demo daemons have exited", "run 'peermon demo' again"));
        };
        // If the daemon was just killed, the next refresh queries another one.
        let hosts = answer.map(|table| table.hosts).unwrap_or_default();
        let ranking = rank(&hosts, &Criteria::all(Policy::Balanced { delta: Policy::CPU_DELTA }), 0);
        if console.is_terminal() {
            let text = format!("{}\n\n{}", title(fleet), rows(&hosts, console.style()));
            self.screen.draw(&text, &what_to_try(fleet, &ranking), console)?;
        } else if self.pauses == 0 {
            let notes = what_to_try(fleet, &ranking).join("\n");
            console.print(&format!("{}\n\n{}{notes}\n", title(fleet), rows(&hosts, Style::Plain)))?;
        } else if self.pauses.is_multiple_of(PAUSES_PER_LINE) {
            let (known, offered) = (hosts.len(), ranking.eligible.len());
            console.print(&format!("{known} hosts known, {offered} eligible; best: {}\n", best(&ranking)))?;
        }
        self.pauses += 1;
        Ok(())
    }
}

fn title(fleet: &DemoFleet) -> String {
    let count = fleet.members().len();
    if count == 1 {
        return "One real daemon at 127.0.0.1, with simulated hardware and load.".to_owned();
    }
    format!("{count} real daemons at 127.0.0.1 to 127.0.0.{count}, with simulated hardware and loads.")
}

/// In the order of their addresses, so that each host keeps its line.
fn rows(hosts: &[HostView], style: Style) -> String {
    let mut rows: Vec<&HostView> = hosts.iter().collect();
    rows.sort_by_key(|host| (host.address, host.port));
    table::hosts(&rows, &table::columns(&[], Naming::Names, hosts), style)
}

fn best(ranking: &Ranking<'_>) -> String {
    let names: Vec<&str> = ranking.eligible.iter().take(BEST).map(|ranked| ranked.host.name.as_str()).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// Suggested commands for a second terminal.
fn what_to_try(fleet: &DemoFleet, ranking: &Ranking<'_>) -> Vec<String> {
    let peermon = own_name();
    let mut lines = vec![String::new(), format!("Best hosts: {}. Try these in a second terminal:", best(ranking))];
    if let Some(asked) = fleet.asked() {
        lines.push(format!("    export PEERMON_SOCKET={}", crate::os::shell::path(&asked.socket)));
    }
    lines.extend(["top", "gpus", "serve"].map(|command| format!("    {peermon} {command}")));
    let mut last = "Ctrl-C stops the demo.".to_owned();
    if let Some(victim) = fleet.victim() {
        lines.push(format!("    kill -9 {}", victim.pid()));
        last += &format!(" The kill command simulates a crash of {}.", victim.name);
    }
    lines.push(last);
    lines
}

/// What the user would type to run this executable.
fn own_name() -> Cow<'static, str> {
    let Ok(own) = env::current_exe() else { return "peermon".into() };
    let path = env::var_os("PATH").unwrap_or_default();
    let is_own = |folder: &Path| folder.join("peermon").canonicalize().is_ok_and(|found| found == own);
    let first = env::split_paths(&path).find(|folder| folder.join("peermon").is_file());
    if first.is_some_and(|folder| is_own(&folder)) { "peermon".into() } else { crate::os::shell::path(&own).into() }
}
