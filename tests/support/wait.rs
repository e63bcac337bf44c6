//! Polling with a deadline.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Generous, because the machine may be busy. Only a failing test waits this long.
pub const DEADLINE: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Polls until `attempt` succeeds and returns its value. Panics with the last error after [`DEADLINE`].
#[track_caller]
pub fn eventually<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    eventually_within(DEADLINE, attempt)
}

/// Like [`eventually`], for a state that takes longer to reach or whose time limit is under test.
#[track_caller]
pub fn eventually_within<T>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < timeout, "timed out after {timeout:?}: {error}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Turns a condition into the result of an attempt: `eventually(|| ensure(path.exists(), "no file"))`.
pub fn ensure(condition: bool, error: impl Display) -> Result<(), String> {
    if condition { Ok(()) } else { Err(error.to_string()) }
}
