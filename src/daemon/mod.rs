//! The daemon: threads and sockets around one [`crate::cluster::membership::Membership`].
//!
//! [`run`] binds ports, drops privileges and reads the configuration (`startup`), starts the `threads` and waits for
//! signals. Only `core` touches the gossip state. Work that can block has its own threads: `sensors`, `reload`,
//! `net::seeds`, `log` and `store`. `clients` answers from snapshots and shares no lock with the core.
//!
//! No input from a peer or client stops the daemon. A panic in any thread aborts the whole process.
#![allow(clippy::disallowed_methods, reason = "I/O layer: starts threads")]

mod clients;
mod command;
mod core;
mod demo_death;
mod demo_users;
mod file_limit;
mod files;
mod gpu_locks;
mod hints;
mod last_rows;
mod log;
mod missing_key;
mod net;
mod notify;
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

use crate::config::paths::{DaemonScope, RuntimeDirs};
use crate::config::sharing::UserOrGroup;
use crate::config::{DaemonConfigSources, DaemonSettings};
use crate::model::DaemonStatus;
use crate::os::net::addresses;
use crate::os::process::privileges;
use crate::os::process::restarts::FailedStartCounter;
use crate::os::shell;

pub use demo_death::{DEMO_DEATH_VAR, encode_demo_death};
pub use demo_users::{DEMO_USERS_VAR, FIRST_DEMO_UID};
pub(crate) use files::missing_key_error;
pub use files::{ConfigFileError, load_keyring, load_seeds, load_valid_ips, trusted_owners};
pub(crate) use hints::{file_error_hint, missing_key_hint, open_network_command, settings_error_hint};
pub(crate) use missing_key::should_create_key;
pub use net::address::{IdentityError, address_preference};
pub use net::seeds::resolve_with_timeout;
pub use sensors::helper::{CHECKS_DIR, EXIT_ON_STDIN_EOF_VAR};
pub use sensors::warnings::Warnings;
pub use startup::StartError;
pub(crate) use store::history::write_history_file;

use log::{Log, LogStyle};
use stalls::StallTracker;
use startup::StartupResources;
use threads::Threads;

/// How a daemon is started.
#[derive(Debug)]
pub struct StartOptions {
    /// The sources of the settings, for reloading on SIGHUP.
    pub source: DaemonConfigSources,
    /// The initial settings.
    pub settings: DaemonSettings,
    /// Where metrics are read, usually `/proc`.
    pub proc_root: PathBuf,
    /// The other accounts that a private daemon serves.
    pub shared_accounts: Vec<UserOrGroup>,
    /// Whether the daemon runs in the background, with a pid file and log next to its socket.
    pub detached: bool,
    /// Whether its stderr is systemd's journal, which adds the time to each line and takes a priority.
    pub logs_to_journal: bool,
    /// A running daemon of this machine that is listed as a loopback seed.
    pub local_seed: Option<DaemonStatus>,
}

/// Candidate directories for the client socket, in order of preference.
#[must_use]
pub fn runtime_dirs(source: &DaemonConfigSources, detached: bool) -> Vec<PathBuf> {
    let dirs = RuntimeDirs::for_user(&source.environment, privileges::current_uid());
    match (source.scope, dirs.session_daemon_dir) {
        (DaemonScope::System, _) => vec![dirs.system],
        (DaemonScope::User, Some(session)) if !detached => vec![session],
        (DaemonScope::User, _) => dirs.detached_daemon_dirs,
    }
}

/// How many hosts, including its own, are in the daemon's stored history. `None` if there is no readable history.
pub(crate) fn recorded_host_count(source: &DaemonConfigSources, settings: &DaemonSettings) -> Option<usize> {
    store::history::recorded_host_count(&threads::drain_file_path(source, settings).with_extension("history"))
}

/// Runs a daemon until TERM or INT.
pub fn run(options: StartOptions) -> Result<(), StartError> {
    let style = if options.logs_to_journal { LogStyle::Journal } else { LogStyle::Timestamped };
    let stalls = StallTracker::default();
    let log = Log::start(options.settings.log, style, &stalls).map_err(to_start_error("start a thread"))?;
    let result = run_until_stopped(options, &log, stalls);
    log.flush();
    result
}

fn run_until_stopped(options: StartOptions, log: &Log, stalls: StallTracker) -> Result<(), StartError> {
    let resources = StartupResources::acquire(&options, log)?;
    let mut signals = Signals::new([SIGTERM, SIGINT, SIGHUP])
        .map_err(|error| StartError::System { action: "wait for signals", error })?;
    install_abort_on_panic_hook(log.clone());

    let network = options.settings.network.clone();
    let has_cluster_key = resources.keyring.has_secret_key();
    let interval = options.settings.interval.get();
    let key = options.settings.key.path().to_owned();
    let name = resources.name.clone();
    let address_status = match resources.address_tracker.no_address_reason() {
        Some(reason) if addresses::has_only_loopback() => {
            format!("waiting for an address ({reason}; to meet daemons on this machine, use --advertise 127.0.0.1)")
        }
        Some(reason) => format!("waiting for an address ({reason})"),
        None => format!("at {}", resources.address_tracker.identity().endpoint.socket()),
    };
    resources.address_tracker.warn_if_not_in_valid_ips(&options.settings.valid_ips);
    resources.address_tracker.warn_if_no_address();

    let threads = Threads::start(options, resources, stalls, log.clone())?;
    info!(
        "started: {name} {address_status}, network {}, interval {} s, {}",
        network.as_str(),
        interval.as_secs_f64(),
        if has_cluster_key { "encrypted" } else { "open" },
    );
    if !has_cluster_key {
        warn!("{}", open_network_warning(&key));
    }

    notify::notify_ready();
    if let Some(failed_starts) = FailedStartCounter::from_env() {
        failed_starts.reset();
    }

    wait_for_shutdown(&mut signals, &threads);
    notify::notify_stopping();
    info!("stopping");
    threads.stop();
    Ok(())
}

/// Validates the configuration as the daemon's user and logs any warnings, without starting a daemon.
pub fn check_config(settings: &DaemonSettings) -> Result<(), StartError> {
    let log = Log::start(settings.log, LogStyle::NoPrefix, &StallTracker::default())
        .map_err(to_start_error("start a thread"))?;
    let result = startup::check_config(settings);
    log.flush();
    result
}

fn wait_for_shutdown(signals: &mut Signals, threads: &Threads) {
    for signal in signals.forever() {
        match signal {
            SIGHUP => threads.reload(),
            _ => return,
        }
    }
}

/// The warning that gossip is unauthenticated.
fn open_network_warning(key: &Path) -> String {
    let key = shell::quote_path(key);
    format!(
        "this network is open: anyone who can reach its UDP port can join and send false data. \
         To secure it, run peermon keygen {key}, copy that file to every host, and reload each daemon. \
         If other hosts already have a key, copy theirs instead"
    )
}

/// Makes a panic in any thread abort the process. A daemon that lost a thread would appear healthy without working.
fn install_abort_on_panic_hook(log: Log) {
    panic::set_hook(Box::new(move |panic| {
        error!("internal error: {panic}");
        log.flush();
        process::abort();
    }));
}

/// Wraps the failure of a basic system call.
fn to_start_error(action: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::System { action, error }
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
    const PANIC_ENV_VAR: &str = "PEERMON_TESTS_PROBE_PANIC";
    const TEST_NAME: &str = "daemon::tests::panic_in_any_thread_aborts_process";

    /// `SIGABRT`
    const ABORT_SIGNAL: i32 = 6;

    #[test]
    fn panic_in_any_thread_aborts_process() {
        if env::var_os(PANIC_ENV_VAR).is_some() {
            let log = Log::start(LogLevel::Error, LogStyle::NoPrefix, &StallTracker::default()).unwrap();
            install_abort_on_panic_hook(log);
            // Without the hook this process would succeed, because the thread's result is ignored.
            let _ = thread::spawn(|| panic!("a thread of a daemon")).join();
            thread::sleep(Duration::from_secs(1));
            return;
        }
        let child_test_run = Command::new(env::current_exe().unwrap())
            .args(["--exact", TEST_NAME])
            .env(PANIC_ENV_VAR, "1")
            .output()
            .unwrap();
        assert_eq!(child_test_run.status.signal(), Some(ABORT_SIGNAL), "{child_test_run:?}");
    }
}
