//! Backs off after failed starts. A service manager such as systemd restarts the daemon immediately, so a persistent
//! error would flood the log and waste CPU, while a start limit would stop the daemon for good. A start that fails in
//! the same way as the previous one therefore pauses before exiting, for longer each time.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause after the second failure with the same cause. It doubles with each further one.
const INITIAL_RESTART_DELAY: Duration = Duration::from_secs(1);

/// The longest pause, which bounds the recovery time after a fix. systemd's default start timeout is 90 s.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);

/// The record of failed starts, stored in the service's runtime directory.
#[derive(Clone, Debug)]
pub struct FailedStartCounter(PathBuf);

impl FailedStartCounter {
    /// The record of this service, or `None` if no service manager provided a directory.
    #[must_use]
    pub fn from_env() -> Option<Self> {
        let dirs = env::var("RUNTIME_DIRECTORY").ok()?;
        dirs.split(':').next().filter(|dir| dir.starts_with('/')).map(|dir| Self::in_dir(dir.as_ref()))
    }

    fn in_dir(dir: &Path) -> Self {
        Self(dir.join("failed-starts"))
    }

    /// Records a failure caused by `reason`. Returns how long to pause before exiting.
    #[must_use]
    pub fn record_failure(&self, reason: &str) -> Duration {
        let previous = fs::read_to_string(&self.0).unwrap_or_default();
        let (count, previous_reason) = previous.split_once('\n').unwrap_or_default();
        let count = if previous_reason == reason { count.parse().unwrap_or(0) } else { 0_u32 };

        // If the file cannot be written, every failure counts as the first.
        let _ = fs::write(&self.0, format!("{}\n{reason}", count.saturating_add(1)));

        match count.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => {
                INITIAL_RESTART_DELAY.saturating_mul(2_u32.saturating_pow(doublings)).min(RESTART_DELAY_MAX)
            }
        }
    }

    /// Records a successful start.
    pub fn reset(&self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_failure_backs_off_up_to_30_seconds() {
        let dir = tempfile::tempdir().unwrap();
        let starts = FailedStartCounter::in_dir(dir.path());
        let pauses = |reason: &str, count: usize| -> Vec<u64> {
            (0..count).map(|_| starts.record_failure(reason).as_secs()).collect()
        };
        assert_eq!(pauses("no port", 9), [0, 1, 2, 4, 8, 16, 30, 30, 30]);
        // The cause has changed.
        assert_eq!(pauses("no key\n1\nno port", 3), [0, 1, 2]);
        starts.reset();
        assert_eq!(pauses("no port", 2), [0, 1]);
        for corrupt in ["", "\n", "x\nno port", "99999999999\nno port"] {
            fs::write(dir.path().join("failed-starts"), corrupt).unwrap();
            assert_eq!(starts.record_failure("no port"), Duration::ZERO, "{corrupt}");
        }
        fs::write(dir.path().join("failed-starts"), "4294967295\nno port").unwrap();
        assert_eq!(starts.record_failure("no port"), RESTART_DELAY_MAX);
        let missing = FailedStartCounter::in_dir(&dir.path().join("no/such"));
        assert_eq!([missing.record_failure("x"), missing.record_failure("x")], [Duration::ZERO; 2]);
    }
}
