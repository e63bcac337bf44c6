//! Notices a submission that follows a pause, after which the user may have corrected the command.
//!
//! The times are those of two empty files. If they cannot be written, avoided hosts are tried again only when they are due.

use std::fs::{self, File};
use std::io;
use std::time::{Duration, SystemTime};

use super::local_directory;

/// Submissions that are further apart belong to different sweeps.
const PAUSE_MIN: Duration = Duration::from_secs(60);

const ACTIVE_FILE: &str = "active";
const RESUMED_FILE: &str = "resumed";

/// Returns whether this submission is the first after a pause.
pub(crate) fn record_submission() -> bool {
    let follows_pause = age(ACTIVE_FILE).is_some_and(|age| age >= PAUSE_MIN);
    let _ = touch(ACTIVE_FILE);
    follows_pause && touch(RESUMED_FILE).is_ok()
}

/// GNU parallel submits a job when another has ended, however long that took. That is no pause.
pub(crate) fn record_foreground_end() {
    let _ = touch(ACTIVE_FILE);
}

/// The time since the latest submission that followed a pause.
pub(crate) fn time_since_resumption() -> Option<Duration> {
    age(RESUMED_FILE)
}

fn age(name: &str) -> Option<Duration> {
    fs::metadata(local_directory().ok()?.join(name)).ok()?.modified().ok()?.elapsed().ok()
}

fn touch(name: &str) -> io::Result<()> {
    File::options().append(true).create(true).open(local_directory()?.join(name))?.set_modified(SystemTime::now())
}
