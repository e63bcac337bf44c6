//! Helpers of a private daemon: what reads GPUs, and what runs programs, is a process of its own. Beside the machine's daemon they have units.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{io, thread};

use tracing::warn;

/// Set for a process that must not outlive whoever started it: when its stdin closes it ends, as politely as after TERM. The
/// kernel closes the pipe however the other process ended.
pub const ENDS_WITH_STDIN: &str = "PEERMON_ENDS_WITH_STDIN";

/// Beside `peermon.toml`.
pub(crate) const PROGRAMS_FOLDER: &str = "facts.d";

/// Beside that.
pub const CHECKS_FOLDER: &str = "checks.d";

/// What one reads.
#[derive(Clone, Debug)]
pub(crate) enum Helper {
    /// GPUs, as that `/proc` and what lies beside it show them.
    Gpus(PathBuf),
    /// What programs in this folder print.
    Programs(PathBuf),
}

/// Starts one for the daemon at `socket`; it ends with this process.
pub(crate) fn start(socket: &Path, helper: Helper) -> io::Result<()> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("peermon").args(["sense", "--socket"]).arg(socket);
    match &helper {
        Helper::Gpus(proc_root) => command.arg("--proc-root").arg(proc_root),
        Helper::Programs(folder) => command.arg("--programs").arg(folder),
    };
    let mut process =
        command.env(ENDS_WITH_STDIN, "1").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    thread::Builder::new().name("helper".to_owned()).spawn(move || {
        // Held open as long as this process runs.
        let held = process.stdin.take();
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
        drop(held);
    })?;
    Ok(())
}
