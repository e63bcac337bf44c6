//! `peermon daemon --detach`: re-executes the daemon in the background and waits until it responds or exits.

use std::env;
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::unistd::{chdir, setsid};

use crate::cli::exit::{Exit, Failure};
use crate::client::{Client, Daemon, Place};
use crate::config::DaemonSource;
use crate::config::paths::{Realm, socket_in};
use crate::config::seeds::Machine;
use crate::config::values::Port;
use crate::daemon;
use crate::os::process::privileges;

/// Set in the environment of the background process.
const DETACHED: &str = "PEERMON_DETACHED";

/// Startup takes under a second, but much longer on a host that is swapping.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Poll interval during startup.
const ASK_PAUSE: Duration = Duration::from_millis(20);

/// Whether this is the background process. If so, it detaches from the terminal.
pub(crate) fn is_detached() -> bool {
    if env::var_os(DETACHED).is_none() {
        return false;
    }
    // Fails only for a process group leader, which the terminal's signals do not reach either.
    let _ = setsid();
    let _ = chdir("/");
    true
}

/// Starts the daemon in the background and waits until it answers.
pub(crate) fn run(source: &DaemonSource, client_port: Port) -> Result<Exit, Failure> {
    let failed = |error: io::Error| {
        Failure::new(
            Exit::Failed,
            format!("cannot start in the background: {error}"),
            "run peermon daemon without --detach",
        )
    };
    let typed = env::args_os().skip(1).filter(|argument| argument != "--detach");
    let mut daemon = Command::new(env::current_exe().map_err(failed)?)
        .args(typed)
        .env(DETACHED, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let words = daemon.stderr.take();
    let relay = thread::spawn(move || words.map(relay_words));
    let folders = daemon::runtime_folders(source, true);
    let tcp = Machine::Address(([127, 0, 0, 1], client_port.get()).into());
    // Another user may own the directory in /tmp.
    let may_be_its = |folder: &&PathBuf| source.realm == Realm::System || privileges::owns(folder);
    let places = || {
        let sockets = folders.iter().filter(may_be_its).map(|folder| Place::Socket(socket_in(folder, client_port)));
        sockets.chain([Place::Tcp(tcp.clone())]).map(Daemon::At)
    };
    let patience = Instant::now();
    loop {
        if let Some(status) = daemon.try_wait().map_err(failed)? {
            // The daemon has printed its own error.
            let _ = relay.join();
            let code = status.code().unwrap_or(128 + status.signal().unwrap_or(0));
            std::process::exit(code);
        }
        if answers(places(), source, &daemon) {
            return Ok(Exit::Done);
        }
        if patience.elapsed() > ANSWER_MAX {
            let what =
                format!("the daemon (process {}) did not respond within {} s", daemon.id(), ANSWER_MAX.as_secs());
            return Err(Failure::new(Exit::NoDaemon, what, "check it again with peermon query --status"));
        }
        thread::sleep(ASK_PAUSE);
    }
}

fn answers(mut places: impl Iterator<Item = Daemon>, source: &DaemonSource, daemon: &Child) -> bool {
    places.any(|place| {
        let status = Client::connect(&place, &source.environment).and_then(|mut client| client.status());
        status.is_ok_and(|status| status.pid == daemon.id())
    })
}

/// Forwards the daemon's stderr during startup.
fn relay_words(words: std::process::ChildStderr) {
    for line in BufReader::new(words).lines().map_while(Result::ok) {
        eprintln!("{line}");
    }
}
