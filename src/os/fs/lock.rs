//! An exclusive file lock, which the kernel releases however the process ends.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg, OFlag};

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
