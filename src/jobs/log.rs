//! Writes the log of a detached job. A process writes only one job's log, so the state is global.
//!
//! A write error, as on a full disk, does not stop the job, because space may be freed. The lost output is a *gap*,
//! which a later line in the log marks. A job with a gap has failed.

use std::fs::File;
use std::io::{self, ErrorKind, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::thread;
use std::time::Duration;

use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;

use crate::jobs::control::log::last_line;
use crate::jobs::records::{self, EndRecord};
use crate::jobs::{ignore_error, kerberos};
use crate::model::job::JobState;
use crate::os::threads;

/// Without syncs, an NFS client buffers output for half a minute. Other hosts would not see it, and a full disk would
/// go unnoticed.
const SYNC_INTERVAL: Duration = Duration::from_secs(2);

struct Log {
    file: File,
    path: PathBuf,
    /// The length of what earlier jobs have written.
    start_offset: u64,
}

static LOG: OnceLock<Log> = OnceLock::new();

/// The first error that has lost output of the job.
static FIRST_ERROR: OnceLock<String> = OnceLock::new();

/// Why output has been lost since the last successful write.
static UNMARKED_GAP: Mutex<Option<String>> = Mutex::new(None);

/// The log's offset at the last sync. Standard streams that lead to the log advance it too.
static SYNCED_OFFSET: Mutex<u64> = Mutex::new(0);

fn unmarked_gap() -> MutexGuard<'static, Option<String>> {
    UNMARKED_GAP.lock().expect("a panic ends the process")
}

/// Copies all later warnings and output to `log`, and keeps it synced.
pub(crate) fn set(log: File, path: &Path) {
    let start_offset = log.metadata().map_or(0, |log| log.len());
    let _ = LOG.set(Log { file: log, path: path.to_owned(), start_offset });
    threads::spawn(|| {
        loop {
            thread::sleep(SYNC_INTERVAL);
            let _ = sync();
        }
    });
}

/// Updates the log's modification time once the job's start is recorded. By that, `peermon logs` tells the log from an
/// older file of the same name, even if the job prints nothing.
pub(crate) fn mark_start() {
    if let Some(log) = file().filter(|log| log.metadata().is_ok_and(|log| log.is_file())) {
        let result = futimens(log, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW);
        ignore_error("update the log's time", result.map_err(io::Error::from));
    }
}

/// The log of a job that is or will be detached.
pub(crate) fn file() -> Option<&'static File> {
    LOG.get().map(|log| &log.file)
}

pub(super) fn path() -> Option<&'static Path> {
    LOG.get().map(|log| log.path.as_path())
}

/// The job's last line. Other jobs may share the log, so this ignores what precedes the job's start or follows its last
/// write.
pub(crate) fn last_own_line() -> Option<String> {
    let log = LOG.get()?;
    let end = (&log.file).stream_position().ok()?;
    // An earlier end means that the log has been truncated.
    let start = if end < log.start_offset { 0 } else { log.start_offset };
    last_line(&log.path, start..end)
}

/// A lost notice is no gap, because it is not the job's output.
pub(crate) fn write_notice(text: &str) {
    let _ = append(format!("peermon: {text}\n").as_bytes());
}

/// Appends the job's output to the log, if there is one.
pub(crate) fn write(bytes: &[u8]) {
    if let Err(error) = append(bytes) {
        record_gap(&error);
    }
}

fn append(bytes: &[u8]) -> io::Result<()> {
    let Some(mut log) = file() else { return Ok(()) };
    mark_gap()?;
    log.write_all(bytes)
}

fn record_gap(error: &io::Error) {
    let describe =
        || kerberos::describe_expiry().map_or_else(|| error.to_string(), |expiry| format!("{error}; {expiry}"));
    FIRST_ERROR.get_or_init(describe);
    unmarked_gap().get_or_insert_with(describe);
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

/// Sends new output to the disk or file server. A failure is recorded as a gap.
fn sync() -> io::Result<()> {
    let mut synced_offset = SYNCED_OFFSET.lock().expect("a panic ends the process");
    // A pipe or terminal has no offset, and that of /dev/null stays zero.
    let Some((log, Ok(offset))) = file().map(|mut log| (log, log.stream_position())) else { return Ok(()) };
    if offset != *synced_offset {
        match log.sync_data() {
            // The file system has no such operation.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {}
            Err(error) => {
                record_gap(&error);
                return Err(error);
            }
            Ok(()) => {}
        }
        *synced_offset = offset;
    }
    Ok(())
}

/// Syncs the log, and adds any write error to the message of `end`. The error turns a success into a failure, unless the
/// user has deleted the log. A failed job without such an error gets a remark if its Kerberos ticket has expired.
pub(crate) fn finish(end: &mut EndRecord) {
    let _ = mark_gap();
    let _ = sync();

    if end.state == JobState::Done && FIRST_ERROR.get().is_some() && !is_deleted() {
        end.state = JobState::Failed;
    }

    let remark = match FIRST_ERROR.get() {
        Some(error) => Some(format!("the log is incomplete: {error}")),
        None if end.state == JobState::Failed => kerberos::describe_expiry(),
        None => None,
    };
    if let Some(remark) = remark {
        let message_prefix = end.message.take().map_or_default(|message| message + "; ");
        end.message = Some(message_prefix + &remark);
    }
}

fn is_deleted() -> bool {
    let Some(log) = file() else { return false };
    match log.metadata() {
        Ok(log) => log.nlink() == 0,
        // Without a ticket, NFS can report a file that still exists as stale.
        Err(error) => error.kind() == ErrorKind::StaleNetworkFileHandle && kerberos::describe_expiry().is_none(),
    }
}

/// Marks a gap at the end of the log, which no later output would do, and syncs the log.
///
/// After an error such as a full disk, this blocks and tries again, within the limits of `retry_write`. It gives up at
/// once if the log is not a regular file or has been deleted, because waiting cannot help.
pub(super) fn mark_gap_persistently() {
    let can_recover = |log: &File| !is_deleted() && log.metadata().map_or(true, |log| log.is_file());
    // `Err` asks for another attempt, and `Ok` gives up or reports success.
    let _ = records::retry_write(|| {
        mark_gap()
            .and_then(|()| sync())
            .or_else(|error| if file().is_some_and(can_recover) { Err(error) } else { Ok(()) })
    });
}
