//! A timeout for reads that can block indefinitely, for example on NFS.

use std::time::Duration;

use crate::os::threads;

/// A healthy file system responds within milliseconds.
const READ_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Runs `read` on a thread. On timeout, returns `None` and abandons the thread.
pub(crate) fn with_timeout<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    threads::run_with_timeout(READ_TIMEOUT, read)
}
