//! Writes the log of a detached job, and marks where output is missing.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::sync::{Mutex, MutexGuard, OnceLock};

use crate::launch::job::records;

static LOG: OnceLock<File> = OnceLock::new();

/// The first error in writing the log.
static FIRST_ERROR: OnceLock<String> = OnceLock::new();

/// Why output has been lost since the last successful write.
static UNMARKED_GAP: Mutex<Option<String>> = Mutex::new(None);

fn unmarked_gap() -> MutexGuard<'static, Option<String>> {
    UNMARKED_GAP.lock().expect("a panic ends the process")
}

/// Copies all later warnings and output to `log`.
pub(super) fn set(log: File) {
    let _ = LOG.set(log);
}

/// The log of a job that is or will be detached.
pub(super) fn file() -> Option<&'static File> {
    LOG.get()
}

pub(super) fn write_notice(text: &str) {
    write(format!("peermon: {text}\n").as_bytes());
}

/// The job keeps running if this fails, because space may be freed.
pub(super) fn write(bytes: &[u8]) {
    let Some(mut log) = file() else { return };
    if let Err(error) = mark_gap().and_then(|()| log.write_all(bytes)) {
        record_gap(&error);
    }
}

fn record_gap(error: &io::Error) {
    FIRST_ERROR.get_or_init(|| error.to_string());
    unmarked_gap().get_or_insert_with(|| error.to_string());
}

/// Says in the log that output has been lost, unless it already does.
pub(super) fn mark_gap() -> io::Result<()> {
    let mut gap = unmarked_gap();
    if let Some((mut log, cause)) = file().zip(gap.as_ref()) {
        log.write_all(format!("\npeermon: the log is incomplete here: {cause}\n").as_bytes())?;
        *gap = None;
    }
    Ok(())
}

/// Returns why the log is incomplete, if it is.
pub(super) fn flush() -> Option<&'static String> {
    // NFS reports a failed write only when a descriptor is closed.
    if let Some(Err(error)) = file().and_then(|log| log.try_clone().ok()).map(nix::unistd::close) {
        record_gap(&error.into());
    }
    FIRST_ERROR.get()
}

/// Waits until a gap at the end can be marked, unless the log is a device or has been removed on another host.
pub(super) fn mark_gap_persistently() {
    let can_recover = |log: &File| {
        log.metadata().map_or_else(|error| error.kind() != ErrorKind::StaleNetworkFileHandle, |log| log.is_file())
    };
    let _ = records::retry_write(|| {
        mark_gap().or_else(|error| if file().is_some_and(can_recover) { Err(error) } else { Ok(()) })
    });
}
