//! `peermon daemon --detach`: re-executes the daemon in the background and waits until it responds or exits.

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::unistd::{chdir, setsid};

use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, DaemonLocation, DaemonSelector};
use crate::config::DaemonConfigSources;
use crate::config::paths::{DaemonScope, socket_path};
use crate::config::seeds::HostAddress;
use crate::config::values::Port;
use crate::daemon;
use crate::os::blocking::Blocking;
use crate::os::process::{background, privileges};
use crate::os::threads;

/// Set in the environment of the background process.
const DETACHED_ENV_VAR: &str = "PEERMON_DETACHED";

/// Startup takes under a second, but much longer on a host that is swapping.
pub(super) const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Poll interval during startup.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Whether this is the background process.
pub(crate) fn is_background_process() -> bool {
    env::var_os(DETACHED_ENV_VAR).is_some()
}

/// Leaves the terminal and the working directory, and closes inherited reservation pipes.
pub(crate) fn detach_from_caller() {
    // Fails only for a process group leader, which the terminal's signals do not reach either.
    let _ = setsid();
    let _ = chdir("/");
    background::close_reservation_pipes();
}

/// Starts the daemon in the background and waits until it answers.
pub(crate) fn run(source: &DaemonConfigSources, client_port: Port) -> Result<(), Failure> {
    let to_failure = |error: io::Error| {
        Failure::new(
            Exit::Failed,
            format!("cannot start in the background: {error}"),
            "run peermon daemon without --detach",
        )
    };

    let args = env::args_os().skip(1).filter(|argument| argument != "--detach");
    let mut daemon = background::set_background_process_env(&mut Command::new(env::current_exe().map_err(to_failure)?))
        .args(args)
        .env(DETACHED_ENV_VAR, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(to_failure)?;
    let stderr = daemon.stderr.take();
    let stderr_forwarder = threads::spawn(move || stderr.map(forward_stderr));

    let runtime_dirs = daemon::runtime_dirs(source, true);
    let tcp_address = HostAddress::Address(([127, 0, 0, 1], client_port.get()).into());
    // Another user may own the directory in /tmp.
    let is_trusted_dir =
        |dir: &&PathBuf| source.scope == DaemonScope::System || privileges::is_owned_by_current_user(dir);
    let endpoints = || {
        let sockets =
            runtime_dirs.iter().filter(is_trusted_dir).map(|dir| DaemonLocation::Socket(socket_path(dir, client_port)));
        sockets.chain([DaemonLocation::Tcp(tcp_address.clone())]).map(DaemonSelector::At)
    };

    let start_time = Instant::now();
    loop {
        if let Some(status) = daemon.try_wait().map_err(to_failure)? {
            // The daemon has printed its own error.
            let _ = stderr_forwarder.join();
            let code = status.code().unwrap_or(128 + status.signal().unwrap_or(0));
            std::process::exit(code);
        }
        if answers(endpoints(), source, &daemon) {
            return Ok(());
        }
        if start_time.elapsed() > STARTUP_TIMEOUT {
            let message =
                format!("the daemon (process {}) did not respond within {} s", daemon.id(), STARTUP_TIMEOUT.as_secs());
            return Err(Failure::new(Exit::NoDaemon, message, "check it again with peermon status"));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn answers(mut endpoints: impl Iterator<Item = DaemonSelector>, source: &DaemonConfigSources, daemon: &Child) -> bool {
    endpoints.any(|endpoint| {
        let status = Client::connect(&endpoint, &source.environment).and_then(|mut client| client.status());
        status.is_ok_and(|status| status.pid == daemon.id())
    })
}

/// Forwards the daemon's stderr during startup.
fn forward_stderr(stderr: std::process::ChildStderr) {
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        // A failure to print cannot be reported.
        let _ = Blocking(io::stderr()).write_all(format!("{line}\n").as_bytes());
    }
}
