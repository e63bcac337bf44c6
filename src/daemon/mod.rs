//! The daemon: threads and sockets around one [`crate::member::Membership`].
//!
//! [`run`] binds ports, drops privileges and reads the configuration (`startup`), starts the `threads` and waits for
//! signals. Only `core` touches the gossip state. Work that can block has its own threads: `sensors`, `reload`,
//! `net::seeds`, `log` and `store`. `clients` answers from snapshots and shares no lock with the core.
//!
//! No input from a peer or client stops the daemon. A panic in any thread aborts the whole process.
#![allow(clippy::disallowed_methods, reason = "I/O layer: starts threads")]

mod clients;
mod core;
mod files;
mod hints;
mod log;
mod net;
mod notify;
mod placements;
mod reload;
mod reservations;
mod sensors;
mod shared;
mod stalls;
mod startup;
mod store;
mod threads;
mod waker;

use std::io;
use std::panic;
use std::path::{Path, PathBuf};
use std::process;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use tracing::{error, info, warn};

use crate::config::paths::{Realm, RuntimeFolders};
use crate::config::{DaemonSettings, DaemonSource};
use crate::os::process::privileges;
use crate::os::process::restarts::FailedStarts;
use crate::os::shell;

pub use files::{FilesError, keyring_in, machines_in, trusted, valid_ips_in};
pub(crate) use hints::{files_hint, settings_hint};
pub use net::address::{IdentityError, wish};
pub use net::seeds::look_up_within;
pub use sensors::helper::{CHECKS_FOLDER, ENDS_WITH_STDIN};
pub use startup::StartError;

use log::{Log, LogStyle};
use stalls::StallTracker;
use startup::Resources;
use threads::Threads;

/// How a daemon is started.
#[derive(Debug)]
pub struct Start {
    /// The sources of the settings, for reloading on SIGHUP.
    pub source: DaemonSource,
    /// The initial settings.
    pub settings: DaemonSettings,
    /// Where metrics are read, usually `/proc`.
    pub proc_root: PathBuf,
    /// Whether the daemon runs in the background, with a pid file and log next to its socket.
    pub detached: bool,
    /// Whether its stderr is systemd's journal, which adds the time to each line and takes a priority.
    pub journal: bool,
}

/// Candidate directories for the client socket, in order of preference.
#[must_use]
pub fn runtime_folders(source: &DaemonSource, detached: bool) -> Vec<PathBuf> {
    let folders = RuntimeFolders::of(&source.environment, privileges::own_uid());
    match (source.realm, folders.session) {
        (Realm::System, _) => vec![folders.system],
        (Realm::User, Some(session)) if !detached => vec![session],
        (Realm::User, _) => folders.detached,
    }
}

/// Runs a daemon until TERM or INT.
pub fn run(start: Start) -> Result<(), StartError> {
    let style = if start.journal { LogStyle::Journal } else { LogStyle::Stamped };
    let board = StallTracker::default();
    let log = Log::start(start.settings.log, style, &board).map_err(system("start a thread"))?;
    let ran = run_with(start, &log, board);
    log.finish();
    ran
}

fn run_with(start: Start, log: &Log, board: StallTracker) -> Result<(), StartError> {
    let resources = Resources::take(&start, log)?;
    let mut signals = Signals::new([SIGTERM, SIGINT, SIGHUP])
        .map_err(|error| StartError::System { what: "wait for signals", error })?;
    end_the_process_on_panic(log.clone());
    let (network, keyed) = (start.settings.network.clone(), resources.keyring.is_keyed());
    let (interval, key) = (start.settings.interval.get(), start.settings.key.path().to_owned());
    let name = resources.name.clone();
    let place = match resources.place.waits() {
        Some(why) => format!("waiting for an address ({why})"),
        None => format!("at {}", resources.place.identity().endpoint.socket()),
    };
    resources.place.warn_of_refusal(&start.settings.valid_ips);
    resources.place.warn_of_no_address();
    let threads = Threads::start(start, resources, board, log.clone())?;
    info!(
        "started: {name} {place}, network {}, interval {} s, {}",
        network.as_str(),
        interval.as_secs_f64(),
        if keyed { "encrypted" } else { "open" },
    );
    if !keyed {
        warn_of_an_open_network(&key);
    }
    notify::ready();
    if let Some(starts) = FailedStarts::of_this_service() {
        starts.forget();
    }
    wait_for_the_end(&mut signals, &threads);
    notify::stopping();
    info!("stopping");
    threads.stop();
    Ok(())
}

/// Validates the configuration as the daemon's user and logs any warnings, without starting a daemon.
pub fn check(settings: &DaemonSettings) -> Result<(), StartError> {
    let log = Log::start(settings.log, LogStyle::Bare, &StallTracker::default()).map_err(system("start a thread"))?;
    let checked = startup::check(settings);
    log.finish();
    checked
}

fn wait_for_the_end(signals: &mut Signals, threads: &Threads) {
    for signal in signals.forever() {
        match signal {
            SIGHUP => threads.reload(),
            _ => return,
        }
    }
}

/// Warns that gossip is unauthenticated.
fn warn_of_an_open_network(key: &Path) {
    let key = shell::path(key);
    warn!(
        "this network is open: anyone who can reach its UDP port can join and send false data. \
         To secure it, run peermon keygen {key}, copy that file to every host, and reload each daemon"
    );
}

/// A daemon that lost a thread would appear healthy without working.
fn end_the_process_on_panic(log: Log) {
    panic::set_hook(Box::new(move |panic| {
        error!("internal error: {panic}");
        log.finish();
        process::abort();
    }));
}

/// Wraps the failure of a basic system call.
fn system(what: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::System { what, error }
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;
    use std::thread;
    use std::time::Duration;

    use super::*;
    use crate::config::values::LogLevel;

    /// Set in the inner run of the test below, in which a thread panics.
    const PROBE: &str = "PEERMON_TESTS_PROBE_PANIC";
    const NAME: &str = "daemon::tests::a_panic_in_any_thread_ends_the_whole_process";

    /// `SIGABRT`
    const ABORTED: i32 = 6;

    #[test]
    fn a_panic_in_any_thread_ends_the_whole_process() {
        if env::var_os(PROBE).is_some() {
            let log = Log::start(LogLevel::Error, LogStyle::Bare, &StallTracker::default()).unwrap();
            end_the_process_on_panic(log);
            // Without the hook this process would succeed, because the thread's result is ignored.
            let _ = thread::spawn(|| panic!("a thread of a daemon")).join();
            thread::sleep(Duration::from_secs(1));
            return;
        }
        let inner = Command::new(env::current_exe().unwrap()).args(["--exact", NAME]).env(PROBE, "1").output().unwrap();
        assert_eq!(inner.status.signal(), Some(ABORTED), "{inner:?}");
    }
}
