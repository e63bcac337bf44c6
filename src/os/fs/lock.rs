//! An exclusive file lock, which the kernel releases however the process ends.

use std::fs::{DirBuilder, File, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg, OFlag};

use crate::os::clock;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The lock is held until this value is dropped.
#[derive(Debug)]
pub struct Lock {
    _guard: Flock<File>,
}

/// Takes the lock at `path`, or returns `None` if another process holds it. The file is never removed, because another
/// process may be waiting on it.
pub fn try_acquire(path: &Path) -> io::Result<Option<Lock>> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags(flags.bits())
        .open(path)?;

    match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        Ok(guard) => Ok(Some(Lock { _guard: guard })),
        Err((_, Errno::EWOULDBLOCK)) => Ok(None),
        Err((_, errno)) => Err(errno.into()),
    }
}

/// Creates a directory and waits for its lock. Unlike a file's lock, this needs no lock service on NFS.
///
/// Returns `None` on error or timeout, or as soon as `is_done` reports that another process has done the work for which
/// the lock was wanted.
pub(crate) fn wait_for_directory(path: &Path, timeout: Duration, is_done: impl Fn() -> bool) -> Option<Lock> {
    let deadline = clock::now().after(timeout);
    while !is_done() && clock::now() < deadline {
        DirBuilder::new().recursive(true).mode(0o700).create(path).ok()?;
        match Flock::lock(File::open(path).ok()?, FlockArg::LockExclusiveNonblock) {
            Err((_, Errno::EWOULDBLOCK)) => thread::sleep(POLL_INTERVAL),
            result => return Some(Lock { _guard: result.ok()? }),
        }
    }
    None
}
