//! `peermon demo` simulates hosts on this machine. Commands call this module to recognise a demo's daemon by its
//! socket, and then keep away from the user's real hosts and job records.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};
use std::time::Duration;
use std::{env, fs};

use super::console::Console;
use super::exit::{Exit, Failure};
use super::settings::LoadedSettings;
use crate::client::{DaemonLocation, DaemonSelector};
use crate::os::net::peer::PeerConnection;
use crate::os::process::privileges;

/// The start of the name of a demo's temporary directory.
pub(crate) const DIRECTORY_PREFIX: &str = "peermon-demo-";

/// An empty file in that directory, which marks its hosts as simulated.
pub(crate) const MARKER_FILE: &str = "simulated-hosts";

/// A demo that was killed leaves its sockets behind, so only a connection shows that it runs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The replacement for ssh in the demo's directory.
pub(crate) const SSH_PROGRAM: &str = "peermon-demo-ssh";

/// The subdirectory that replaces `~/.local/state`, and so holds the queue and the job records.
pub(crate) const STATE_DIR: &str = "state";

/// Set to the demo's directory in a login to a simulated host. Because of its prefix, `run` does not pass it on.
pub(crate) const LOGIN_MARKER_VAR: &str = "PEERMON_JOB_DEMO";

/// The hint if no daemon answers and [`is_unusable`] holds.
pub(crate) const ENDED_HINT: &str = "the demo has ended, or another user started it; to use your real hosts and jobs, unset PEERMON_SOCKET or omit --socket";

static NOTICE_ONCE: Once = Once::new();

/// Omits the notice about the demo, as when the parent process has printed it.
pub(crate) fn suppress_notice() {
    NOTICE_ONCE.call_once(|| {});
}

pub(crate) fn is_demo(daemon: &DaemonSelector) -> bool {
    directory(daemon).is_some()
}

/// The replacement for ssh, if `daemon` belongs to a demo of this user.
pub(crate) fn ssh_program(daemon: &DaemonSelector) -> Option<OsString> {
    Some(own_directory(daemon)?.join(SSH_PROGRAM).into())
}

/// If `daemon` belongs to a demo, makes the command use the demo's logins and job records instead of the user's.
pub(crate) fn adapt_settings(settings: &mut LoadedSettings, daemon: &DaemonSelector, console: &Console) {
    let Some(directory) = own_directory(daemon) else { return };

    settings.environment.state_folder = Some(directory.join(STATE_DIR));
    let notice = match settings.environment.ssh {
        Some(_) => {
            "demo with simulated hosts; PEERMON_SSH gets their names, so unset it to run commands on this machine"
        }
        None => "demo with simulated hosts; your commands run on this machine",
    };
    settings.environment.ssh.get_or_insert_with(|| directory.join(SSH_PROGRAM).into());
    // These patterns describe the user's real hosts.
    settings.files.ssh.names = None;

    if console.is_stderr_terminal() {
        NOTICE_ONCE.call_once(|| console.info(notice));
    }
}

/// Fails if `daemon` belongs to a demo that has ended or is another user's. The command would act on real jobs or hosts.
pub(crate) fn reject_unusable_demo(daemon: &DaemonSelector) -> Result<(), Failure> {
    let DaemonSelector::At(DaemonLocation::Socket(socket)) = daemon else { return Ok(()) };
    if !is_unusable(daemon) {
        return Ok(());
    }

    let message = format!("{} belongs to a demo that has ended, or that another user started", socket.display());
    Err(Failure::new(Exit::NoDaemon, message, "to use your real hosts and jobs, unset PEERMON_SOCKET"))
}

/// Whether `daemon` belongs to a demo that has ended or is another user's.
pub(crate) fn is_unusable(daemon: &DaemonSelector) -> bool {
    let DaemonSelector::At(DaemonLocation::Socket(socket)) = daemon else { return false };
    // A demo's socket has a path such as `/tmp/peermon-demo-X/peermon/1.sock`. Once the demo has removed its files,
    // only the name `peermon-demo-X` identifies it.
    let directory_name = socket.ancestors().nth(2).and_then(Path::file_name).unwrap_or_default();
    let has_ended = directory_name.to_string_lossy().starts_with(DIRECTORY_PREFIX) && !socket.exists();
    (has_ended || is_demo(daemon)) && own_directory(daemon).is_none()
}

/// Makes this process end with the demo, if `daemon` belongs to one. It would otherwise wait for the daemon to restart.
pub(crate) fn register_caller(daemon: &DaemonSelector) {
    // When the demo stops, it ends every process that has the marker file open. The static keeps the file open.
    static MARKER: OnceLock<File> = OnceLock::new();
    if let Some(directory) = own_directory(daemon)
        && let Ok(file) = File::open(directory.join(MARKER_FILE))
    {
        MARKER.get_or_init(|| file);
    }
}

/// Fails in a demo. Call it before a real ssh client is used, because a real host may have the name of a simulated one.
pub(crate) fn require_real_hosts(daemon: &DaemonSelector) -> Result<(), Failure> {
    if is_demo(daemon) {
        let message = "this needs an ssh server, which the demo's simulated hosts do not run";
        return Err(Failure::new(
            Exit::Failed,
            message,
            "use smarterSSH or 'peermon run', as the user who started the demo",
        ));
    }
    Ok(())
}

/// The socket of a demo that this user is running.
pub(crate) fn find_running_demo_socket() -> Option<PathBuf> {
    fs::read_dir(env::temp_dir())
        .ok()?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX))
        .filter(|entry| entry.metadata().is_ok_and(|metadata| metadata.uid() == privileges::current_uid()))
        .map(|entry| entry.path().join("peermon/1.sock"))
        .find(|socket| {
            directory_of_socket(socket).is_some() && PeerConnection::connect_unix(socket, CONNECT_TIMEOUT).is_ok()
        })
}

/// The demo's directory, if this user owns it and no other can write to it. Commands run a program from there.
fn own_directory(daemon: &DaemonSelector) -> Option<PathBuf> {
    let is_private =
        |metadata: fs::Metadata| metadata.uid() == privileges::current_uid() && metadata.mode() & 0o022 == 0;
    directory(daemon).filter(|directory| directory.metadata().is_ok_and(is_private))
}

fn directory(daemon: &DaemonSelector) -> Option<PathBuf> {
    let DaemonSelector::At(DaemonLocation::Socket(socket)) = daemon else { return None };
    directory_of_socket(socket)
}

fn directory_of_socket(socket: &Path) -> Option<PathBuf> {
    let directory = socket.parent()?.join("..");
    if !directory.join(MARKER_FILE).exists() {
        return None;
    }
    directory.canonicalize().ok()
}
