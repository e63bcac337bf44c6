//! Backs off after failed starts. A service manager such as systemd restarts the daemon immediately, so a persistent
//! error would flood the log and waste CPU, while a start limit would stop the daemon for good. A start that fails in
//! the same way as the previous one therefore pauses before exiting, for longer each time.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause after the second failure with the same cause. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_secs(1);

/// The longest pause, which bounds the recovery time after a fix. systemd's default start timeout is 90 s.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The record of failed starts, stored in the service's runtime directory.
#[derive(Clone, Debug)]
pub struct FailedStarts(PathBuf);

impl FailedStarts {
    /// The record of this service, or `None` if no service manager provided a directory.
    #[must_use]
    pub fn of_this_service() -> Option<Self> {
        let folders = env::var("RUNTIME_DIRECTORY").ok()?;
        folders.split(':').next().filter(|folder| folder.starts_with('/')).map(|folder| Self::kept_in(folder.as_ref()))
    }

    fn kept_in(folder: &Path) -> Self {
        Self(folder.join("failed-starts"))
    }

    /// Records a failure caused by `why`. Returns how long to pause before exiting.
    #[must_use]
    pub fn pause_after(&self, why: &str) -> Duration {
        let before = fs::read_to_string(&self.0).unwrap_or_default();
        let (count, reason) = before.split_once('\n').unwrap_or_default();
        let count = if reason == why { count.parse().unwrap_or(0) } else { 0_u32 };
        // If the file cannot be written, every failure counts as the first.
        let _ = fs::write(&self.0, format!("{}\n{why}", count.saturating_add(1)));
        match count.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(doublings)).min(PAUSE_MAX),
        }
    }

    /// Records a successful start.
    pub fn forget(&self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_that_fails_for_the_same_reason_pauses_for_ever_longer_up_to_half_a_minute() {
        let folder = tempfile::tempdir().unwrap();
        let starts = FailedStarts::kept_in(folder.path());
        let pauses =
            |why: &str, count: usize| -> Vec<u64> { (0..count).map(|_| starts.pause_after(why).as_secs()).collect() };
        assert_eq!(pauses("no port", 9), [0, 1, 2, 4, 8, 16, 30, 30, 30]);
        // The cause has changed.
        assert_eq!(pauses("no key\n1\nno port", 3), [0, 1, 2]);
        starts.forget();
        assert_eq!(pauses("no port", 2), [0, 1]);
        for spoilt in ["", "\n", "x\nno port", "99999999999\nno port"] {
            fs::write(folder.path().join("failed-starts"), spoilt).unwrap();
            assert_eq!(starts.pause_after("no port"), Duration::ZERO, "{spoilt}");
        }
        fs::write(folder.path().join("failed-starts"), "4294967295\nno port").unwrap();
        assert_eq!(starts.pause_after("no port"), PAUSE_MAX);
        let missing = FailedStarts::kept_in(&folder.path().join("no/such"));
        assert_eq!([missing.pause_after("x"), missing.pause_after("x")], [Duration::ZERO; 2]);
    }
}
