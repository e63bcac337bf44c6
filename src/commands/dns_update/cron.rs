//! `--cron`: logs to syslog, and prints as little as possible, because cron mails all output.

use std::env;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::time::Duration;

use super::args::DnsUpdateArgs;
use super::{Outcome, update_or_preview};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::Environment;
use crate::config::paths::RuntimeDirs;
use crate::os::fs::atomic_file;
use crate::os::fs::runtime::{self, SocketSetupError};
use crate::os::process::privileges;

const REMINDER_INTERVAL: Duration = Duration::from_hours(24);

/// Returns a failure only if it should be printed, and otherwise its exit status.
pub(super) fn run(args: &DnsUpdateArgs, console: &Console) -> Result<Exit, Failure> {
    let syslog = console.to_syslog(c"peermon-dns");
    match update_or_preview(args, &syslog) {
        Ok(Outcome::Skipped) => Ok(Exit::Success),
        Ok(Outcome::Done) => {
            record_status(Exit::Success);
            Ok(Exit::Success)
        }
        Err(failure) => {
            syslog.print_failure(&failure);
            if record_status(failure.exit) { Err(failure) } else { Ok(failure.exit) }
        }
    }
}

/// Stores `exit` unless it was stored within a day. Returns whether it is news, as it is if it cannot be stored.
///
/// Each command line has its own file, since one may fail while another succeeds. `$XDG_RUNTIME_DIR` is not used,
/// because pam_systemd deletes it between runs.
fn record_status(exit: Exit) -> bool {
    let status = format!("{}\n", exit as u8);
    let command_line: Vec<_> = env::args_os().collect();
    let name = format!("dns-{:016x}.status", BuildHasherDefault::<DefaultHasher>::default().hash_one(command_line));
    let dirs = RuntimeDirs::for_user(&Environment::of_process(), privileges::current_uid());

    let is_news = runtime::run_in_first_usable_dir(&dirs.detached_daemon_dirs, |dir| {
        let path = dir.join(&name);
        if is_recent(&path) && fs::read_to_string(&path).is_ok_and(|text| text == status) {
            return Ok(false);
        }
        atomic_file::write_unsynced(&path, &status).map_err(|error| SocketSetupError::Io { path, error })?;
        Ok(true)
    });
    is_news.unwrap_or(true)
}

/// A time in the future counts as recent, because an NFS server's clock may be ahead.
fn is_recent(path: &Path) -> bool {
    let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
    modified.is_ok_and(|time| time.elapsed().unwrap_or_default() < REMINDER_INTERVAL)
}
