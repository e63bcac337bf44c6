//! Keeps a job's result while its record cannot be written.
//!
//! The job's *owner*, the process that records its end, stays alive and tries again. Meanwhile the result is in an
//! in-memory file, which the same user can read through `/proc`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::thread;
use std::time::Duration;

use super::format::{EndRecord, decode, encode};
use super::process::HostProcess;
use super::store::RETENTION_SECONDS;
use crate::os::clock;
use crate::os::process::memory_file;

const MEMORY_FILE_NAME: &str = "peermon-end";

/// The pause between attempts doubles from the first value to the second.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);

/// Repeats `write` until it succeeds, its file has been removed or cannot grow, or a record would have expired.
pub(crate) fn retry_write(mut write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let deadline = clock::now().after(Duration::from_secs(RETENTION_SECONDS));
    let is_permanent = |error: &io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::FileTooLarge);
    let mut delay = RETRY_DELAY_MIN;
    loop {
        match write() {
            Err(error) if !is_permanent(&error) && clock::now() < deadline => thread::sleep(delay),
            result => return result,
        }
        delay = (delay * 2).min(RETRY_DELAY_MAX);
    }
}

/// Like [`retry_write`], and offers `end` to [`HostProcess::unsaved_end`] meanwhile.
pub(crate) fn retry_saving_end(end: &EndRecord, write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    // Without it, the job counts as running until the write succeeds.
    let _memory_file = create_memory_file(end);
    retry_write(write)
}

fn create_memory_file(end: &EndRecord) -> io::Result<File> {
    let mut file = memory_file::create(MEMORY_FILE_NAME)?;
    file.write_all(encode(end)?.as_bytes())?;
    Ok(file)
}

impl HostProcess {
    /// The end that this owner is still trying to record, if it runs on this host.
    pub fn unsaved_end(&self) -> Option<EndRecord> {
        if self.is_running() != Some(true) {
            return None;
        }
        let path = memory_file::find(self.pid.cast_unsigned(), MEMORY_FILE_NAME)?;
        decode(&fs::read_to_string(&path).ok()?, &path).ok()
    }
}
