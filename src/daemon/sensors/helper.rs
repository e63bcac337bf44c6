//! Starts a private daemon's helper processes, for GPUs and `facts.d`, and copies their stderr to the log.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{io, thread};

use tracing::warn;

/// Makes a process shut down cleanly when its stdin closes, so that it cannot outlive its parent.
pub const EXIT_ON_STDIN_EOF_VAR: &str = "PEERMON_ENDS_WITH_STDIN";

/// The directory of custom fact programs, next to `peermon.toml`.
pub(crate) const FACTS_DIR: &str = "facts.d";

/// The directory of health checks, next to `peermon.toml`.
pub const CHECKS_DIR: &str = "checks.d";

/// A kind of helper.
#[derive(Clone, Debug)]
pub(crate) enum HelperProcessKind {
    /// Reads GPUs, using this `/proc`.
    Gpus(PathBuf),
    /// Runs the programs in this directory.
    FactPrograms(PathBuf),
}

/// Starts a helper for the daemon at `socket`. It exits with this process.
pub(crate) fn start(socket: &Path, helper: HelperProcessKind) -> io::Result<()> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("peermon").args(["sense", "--socket"]).arg(socket);
    match &helper {
        HelperProcessKind::Gpus(proc_root) => command.arg("--proc-root").arg(proc_root),
        HelperProcessKind::FactPrograms(dir) => command.arg("--programs").arg(dir),
    };
    let mut process = command
        .env(EXIT_ON_STDIN_EOF_VAR, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;

    thread::Builder::new().name("helper".to_owned()).spawn(move || {
        // Held open as long as this process runs.
        let stdin = process.stdin.take();
        if let Some(stderr) = process.stderr.take() {
            for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
                warn!("{}", String::from_utf8_lossy(&line));
            }
        }
        match process.wait() {
            Ok(status) if status.success() => {}
            Ok(status) => warn!("peermon sense exited ({status}); its metrics are no longer updated ({helper:?})"),
            Err(error) => warn!("cannot wait for peermon sense: {error}"),
        }
        drop(stdin);
    })?;
    Ok(())
}
