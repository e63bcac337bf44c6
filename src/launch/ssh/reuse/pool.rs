//! The directory of a user's reusable ssh connections, each kept open by an ssh master process (`ControlMaster`).
//!
//! Connections that are interchangeable have the same key, and their masters listen on `KEY.0`, `KEY.1` and so on. A
//! job locks such a *slot* for as long as it runs. A locked slot without a socket is a login in progress.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

use super::control::ControlClient;
use crate::os::entropy;
use crate::os::fs::runtime::{self, SocketAccess};
use crate::os::process::privileges;

/// The user id follows.
const DIRECTORY_PREFIX: &str = "/tmp/peermon-ssh-";

/// A connection takes no job after this long, so that a revoked key stops working.
const CONNECTION_LIFETIME: Duration = Duration::from_mins(10);

/// By default sshd starts to drop connections when ten have not logged in yet (`MaxStartups`).
const LOGINS_IN_PROGRESS_MAX: usize = 8;

/// A job stops waiting for other logins if none ends for this long, because they may in turn be waiting for this
/// process.
const STALLED_LOGINS_TIMEOUT: Duration = Duration::from_secs(15);

/// The first and the longest pause while waiting for other logins.
const LOGIN_POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const LOGIN_POLL_INTERVAL_MAX: Duration = Duration::from_millis(320);

pub(super) struct Pool(PathBuf);

/// Whether `pid` is the master of a pooled connection, which names its socket in its process title.
pub(crate) fn is_master(pid: i32) -> bool {
    let title = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    title.starts_with(format!("ssh: {DIRECTORY_PREFIX}").as_bytes())
}

impl Pool {
    /// The pool is in `/tmp`, because `XDG_RUNTIME_DIR` is removed at logout, and hosts may share the home directory or
    /// `TMPDIR`.
    pub fn open() -> io::Result<Self> {
        let directory = PathBuf::from(format!("{DIRECTORY_PREFIX}{}", privileges::current_uid()));
        runtime::ensure_dir(&directory, SocketAccess::Private, None).map_err(io::Error::other)?;
        Ok(Self(directory))
    }

    /// A private file that disappears when it is closed.
    pub fn create_unnamed_file(&self) -> io::Result<File> {
        let path = self.0.join(format!("{:016x}", entropy::random_u64()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        fs::remove_file(path).map(|()| file)
    }

    pub fn take_idle_connection(&self, key: &str) -> io::Result<Option<(ConnectionSlot, ControlClient)>> {
        for name in self.socket_names()?.filter(|name| name.starts_with(key)) {
            let Some(slot) = self.try_lock(&name)? else { continue };
            if !has_expired(&slot.socket)
                && let Ok(client) = ControlClient::connect(&slot.socket)
            {
                return Ok(Some((slot, client)));
            }
            slot.close_connection();
        }
        Ok(None)
    }

    /// Takes a slot for a new connection. While eight logins are in progress, it waits. If a connection becomes idle
    /// meanwhile, it returns that slot instead, with its client.
    pub fn take_empty_slot(
        &self,
        key: &str,
        take_idle_connection: impl Fn() -> io::Result<Option<(ConnectionSlot, ControlClient)>>,
    ) -> io::Result<(ConnectionSlot, Option<ControlClient>)> {
        self.close_expired_connections()?;

        let mut pause = LOGIN_POLL_INTERVAL_MIN;
        let mut previous_logins = Vec::new();
        let mut changed_at = Instant::now();
        loop {
            let mut pending_logins = Vec::new();
            // Take the first slot that has neither a socket nor a lock, and count the logins in progress before it.
            for index in 0.. {
                let name = format!("{key}.{index}");
                if self.0.join(&name).exists() {
                    continue;
                }
                match self.try_lock(&name)? {
                    Some(slot) if !slot.socket.exists() => return Ok((slot, None)),
                    // A login has completed in this slot since the check above.
                    Some(_) => {}
                    None => pending_logins.push(index),
                }

                let are_logins_stalled =
                    pending_logins == previous_logins && changed_at.elapsed() >= STALLED_LOGINS_TIMEOUT;
                if pending_logins.len() == LOGINS_IN_PROGRESS_MAX && !are_logins_stalled {
                    break;
                }
            }

            if pending_logins != previous_logins {
                previous_logins = pending_logins;
                changed_at = Instant::now();
            }

            thread::sleep(pause);
            pause = (pause * 2).min(LOGIN_POLL_INTERVAL_MAX);
            if let Some((slot, client)) = take_idle_connection()? {
                return Ok((slot, Some(client)));
            }
        }
    }

    /// A master that was killed, as at a logout, leaves its socket behind.
    fn close_expired_connections(&self) -> io::Result<()> {
        for name in self.socket_names()?.filter(|name| has_expired(&self.0.join(name))) {
            if let Some(slot) = self.try_lock(&name)? {
                slot.close_connection();
            }
        }
        Ok(())
    }

    /// Lists the slots that have a socket. Names with a second dot are skipped: ssh creates each socket under such a
    /// temporary name.
    fn socket_names(&self) -> io::Result<impl Iterator<Item = String>> {
        let names = fs::read_dir(&self.0)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        Ok(names.filter(|name| name.matches('.').count() == 1))
    }

    /// Locks the slot `name`, or returns `None` if it is taken. The lock is on one byte of the directory, at an offset
    /// hashed from the name, so that no lock file remains however the process ends.
    ///
    /// A directory allows only shared locks. This therefore takes one, and then checks that nobody else holds one too.
    fn try_lock(&self, name: &str) -> io::Result<Option<ConnectionSlot>> {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        let lock = |kind: libc::c_int| libc::flock {
            l_type: kind as libc::c_short,
            l_whence: libc::SEEK_SET as libc::c_short,
            l_start: (hasher.finish() as libc::off_t) & (libc::off_t::MAX >> 1),
            l_len: 1,
            l_pid: 0,
        };

        let directory = File::open(&self.0)?;
        let mut conflict = lock(libc::F_WRLCK);
        fcntl(&directory, FcntlArg::F_OFD_SETLK(&lock(libc::F_RDLCK)))?;
        fcntl(&directory, FcntlArg::F_OFD_GETLK(&mut conflict))?;
        let has_no_conflicting_lock = libc::c_int::from(conflict.l_type) == libc::F_UNLCK;
        Ok(has_no_conflicting_lock.then(|| ConnectionSlot { socket: self.0.join(name), _lock: directory }))
    }
}

/// A socket from the future counts too, because the clock has been set back.
fn has_expired(socket: &Path) -> bool {
    let created_at = fs::metadata(socket).and_then(|metadata| metadata.modified());
    created_at.is_ok_and(|time| !time.elapsed().is_ok_and(|age| age < CONNECTION_LIFETIME))
}

/// The exclusive use of one connection, which may not exist yet. Dropping it leaves the connection to the next job.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    pub(super) socket: PathBuf,
    _lock: File,
}

impl ConnectionSlot {
    /// Ends the connection, if there is one.
    pub fn close_connection(&self) {
        if let Ok(client) = ControlClient::connect(&self.socket) {
            client.terminate_master();
        }
        let _ = fs::remove_file(&self.socket);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn allocated_connection_slots_get_distinct_sockets() {
        let directory = tempfile::tempdir().unwrap();
        let pool = Pool(directory.path().to_owned());
        let take = |key| pool.take_empty_slot(key, || Ok(None)).unwrap().0;
        let slots = [take("a"), take("a"), take("b")];
        assert_eq!(slots.each_ref().map(|slot| slot.socket.file_name().unwrap()), ["a.0", "a.1", "b.0"]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn socket_without_a_master_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("a.0");
        drop(UnixListener::bind(&socket).unwrap());
        assert!(Pool(directory.path().to_owned()).take_idle_connection("a").unwrap().is_none());
        assert!(!socket.exists());
    }
}
