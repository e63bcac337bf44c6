//! Marks a connection as open with a shared file lock, which the kernel releases however the process ends.
//!
//! A user's connections stay on one host (the *sticky* host) while any such *lease* is held, and for some hours after
//! the file's modification time.

use std::fs::File;
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};
use std::{io, mem, thread};

use crossbeam::channel::{self, RecvTimeoutError};
use nix::fcntl::{Flock, FlockArg};
use nix::sys::stat::fstat;

use crate::cli::exit::Exit;
use crate::os::net::listeners::tcp_sockets;
use crate::os::process::executable;
use crate::os::process::identity::ProcessIdentity;

/// How often the time of last use is stored. A killed process cannot store it on exit.
const RENEW_INTERVAL: Duration = Duration::from_mins(5);

/// Limits of the interval at which the watcher checks its ssh. Young connections are checked more often.
const SSH_POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const SSH_POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// One open connection to the sticky host.
pub(crate) struct StickyHostLease(Flock<File>);

impl StickyHostLease {
    pub(super) fn acquire(file: File) -> io::Result<Self> {
        file.set_modified(SystemTime::now())?;
        // Another connection may lock the file for an instant, to find out whether any is open.
        Flock::lock(file, FlockArg::LockShared).map(Self).map_err(|(_, errno)| errno.into())
    }

    /// Holds the lease while `work` runs.
    pub fn hold_while<T>(self, work: impl FnOnce() -> T) -> T {
        run_while_renewing_lease(&self.0, work)
    }

    /// Passes the lease to a background process that runs [`hold_lease_until_ssh_ends`].
    pub fn hold_in_background(self, ssh: ProcessIdentity, socket_inode: Option<u64>) -> io::Result<()> {
        Command::new(executable::runnable_path())
            .args(["ssh-config", "watch", &ssh.to_string()])
            .args(socket_inode.map(|inode| inode.to_string()))
            .stdin(self.0.try_clone()?)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .current_dir("/")
            .process_group(0)
            .spawn()?;

        // Dropping the lock would release it for the child too.
        mem::forget(self);
        Ok(())
    }
}

fn run_while_renewing_lease<T>(file: &File, work: impl FnOnce() -> T) -> T {
    let (done_sender, done_receiver) = channel::unbounded::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            let mut is_running = true;
            while is_running {
                is_running = done_receiver.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout);
                // A failure only makes the choice expire sooner, and must not end the session.
                let _ = file.set_modified(SystemTime::now());
            }
        });

        let result = work();
        drop(done_sender);
        result
    })
}

/// Identifies a connection without keeping it open.
pub(crate) fn socket_inode(connection: &TcpStream) -> Option<u64> {
    fstat(connection).ok().map(|stat| stat.st_ino)
}

/// `peermon ssh-config watch`: holds the lease on stdin until the process `ssh` has exited and its socket is
/// closed. With `-f` or ControlPersist, the socket outlives that process.
pub(crate) fn hold_lease_until_ssh_ends(ssh: ProcessIdentity, socket_inode: Option<u64>) -> Exit {
    let Ok(file) = io::stdin().as_fd().try_clone_to_owned() else { return Exit::Failed };
    let start = Instant::now();
    run_while_renewing_lease(&file.into(), || {
        while ssh.is_running() || socket_inode.is_some_and(is_socket_open) {
            thread::sleep((start.elapsed() / 10).clamp(SSH_POLL_INTERVAL_MIN, SSH_POLL_INTERVAL_MAX));
        }
    });
    Exit::Success
}

fn is_socket_open(socket_inode: u64) -> bool {
    // The kernel can skip a line while other sockets close, so a miss is checked again.
    (0..2).any(|_| tcp_sockets().is_ok_and(|sockets| sockets.iter().any(|socket| socket.inode == socket_inode)))
}
