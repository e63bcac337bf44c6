//! The daemon's client socket and its directory.
//!
//! A lock file next to the socket distinguishes a running daemon from a killed one, because the kernel releases the
//! lock however a process ends. A stale socket is therefore replaced, and a running daemon is never disturbed.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use socket2::{Domain, SockAddr, Socket, Type};

use super::lock::{self, Lock};
use crate::os::process::privileges::{Account, own_uid};

/// The listen backlog: enough for a thousand simultaneous clients, and below the kernel's usual limit.
const BACKLOG: i32 = 1024;

/// Who may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Its owner.
    Private,
    /// All users of the host.
    Everybody,
    /// This group, to which the owner belongs.
    Group(u32),
}

/// Why the socket cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// Another daemon holds the socket.
    #[error("another daemon is already listening on {}", .0.display())]
    Taken(PathBuf),
    /// The directory is insecure: its owner could replace the socket.
    #[error("{} {why}", .folder.display())]
    Folder {
        /// The directory.
        folder: PathBuf,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The kernel refused.
    #[error("cannot create {}: {error}", .path.display())]
    Io {
        /// The path that could not be created.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
}

/// Ensures a socket directory that only this process's user can modify. Root creates a missing one for `owner`.
pub fn make_folder(folder: &Path, access: Access, owner: Option<Account>) -> Result<(), ClaimError> {
    let failed = |error| ClaimError::Io { path: folder.into(), error };
    let mode = match access {
        Access::Private | Access::Group(_) => 0o700,
        Access::Everybody => 0o755,
    };
    match DirBuilder::new().mode(mode).create(folder) {
        Ok(()) => {
            // Restore the bits that the umask removed.
            fs::set_permissions(folder, Permissions::from_mode(mode)).map_err(failed)?;
            if let Some(owner) = owner {
                chown(folder, Some(owner.uid), Some(owner.gid)).map_err(failed)?;
            }
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(failed(error)),
    }
    let metadata = fs::symlink_metadata(folder).map_err(failed)?;
    let wrong = |why| Err(ClaimError::Folder { folder: folder.into(), why });
    let trusted = owner.map_or(own_uid(), |owner| owner.uid);
    if !metadata.is_dir() {
        return wrong("is not a directory");
    }
    if metadata.uid() != trusted && metadata.uid() != 0 {
        return wrong("belongs to another user");
    }
    if metadata.mode() & 0o777 & !mode != 0 {
        return wrong("is accessible to other users");
    }
    Ok(())
}

/// Returns the first successful result of `take` among `folders`. Each is private to this user and is created with its
/// missing parents. The search stops at a directory with a running daemon.
pub fn in_first<T>(folders: &[PathBuf], take: impl Fn(&Path) -> Result<T, ClaimError>) -> Result<T, ClaimError> {
    let mut refused = None;
    for folder in folders {
        if let Some(above) = folder.parent() {
            // The next step reports any error.
            let _ = DirBuilder::new().recursive(true).mode(0o700).create(above);
        }
        match make_folder(folder, Access::Private, None).and_then(|()| take(folder)) {
            Err(error @ (ClaimError::Folder { .. } | ClaimError::Io { .. })) => refused = Some(error),
            taken @ (Ok(_) | Err(ClaimError::Taken(_))) => return taken,
        }
    }
    Err(refused.expect("there is at least one directory"))
}

/// The daemon's client socket, which is removed on drop.
#[derive(Debug)]
pub struct ClientSocket {
    listener: UnixListener,
    path: PathBuf,
    _lock: Lock,
}

impl ClientSocket {
    /// Binds `NAME.sock` in `folder` unless a running daemon holds it.
    pub fn claim(folder: &Path, name: &str, access: Access) -> Result<Self, ClaimError> {
        let path = folder.join(format!("{name}.sock"));
        let beside = folder.join(format!("{name}.lock"));
        let lock = lock::take(&beside).map_err(|error| ClaimError::Io { path: beside, error })?;
        let lock = lock.ok_or_else(|| ClaimError::Taken(path.clone()))?;
        let failed = |error| ClaimError::Io { path: path.clone(), error };
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
        let listener = listen(&path).map_err(failed)?;
        let mode = match access {
            Access::Private => 0o600,
            Access::Everybody => 0o666,
            Access::Group(group) => {
                chown(&path, None, Some(group)).map_err(failed)?;
                0o660
            }
        };
        fs::set_permissions(&path, Permissions::from_mode(mode)).map_err(failed)?;
        Ok(Self { listener, path, _lock: lock })
    }

    /// The socket's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The nonblocking listener.
    #[must_use]
    pub fn listener(&self) -> &UnixListener {
        &self.listener
    }
}

impl AsFd for ClientSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }
}

impl Drop for ClientSocket {
    fn drop(&mut self) {
        // The lock is still held, so the socket is ours. The lock file stays, because another process may be waiting on
        // it.
        let _ = fs::remove_file(&self.path);
    }
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Creates a nonblocking loopback TCP listener. The port can be bound again immediately after a restart.
pub fn listen_tcp(address: std::net::SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    // Allow a previous daemon's connections in TIME_WAIT. A running daemon still causes an error.
    let _ = socket.set_reuse_address(true);
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Cleaners of /tmp (systemd-tmpfiles, tmpreaper, tmpwatch) remove files that are untouched for a day or more. Without
/// the pid file scripts cannot find the daemon, and without the lock a second daemon would take its socket.
const TOUCH_PAUSE: Duration = Duration::from_secs(3600);

/// Periodically touches the files next to `socket`, on a separate thread because the file system may hang.
pub fn keep_fresh(socket: &Path) {
    let socket = socket.to_owned();
    thread::spawn(move || {
        loop {
            thread::sleep(TOUCH_PAUSE);
            touch_beside(&socket);
        }
    });
}

/// The daemon's files, the record of `peermon net`, and their directory.
fn touch_beside(socket: &Path) {
    let beside = ["sock", "lock", "pid", "log", "log.old"].map(|kind| socket.with_extension(kind));
    let folder = socket.parent().map(Path::to_owned);
    let record = folder.as_ref().map(|folder| folder.join("net"));
    for path in beside.into_iter().chain(record).chain(folder) {
        let now = TimeSpec::UTIME_NOW;
        // Missing files are ignored.
        let _ = utimensat(AT_FDCWD, &path, &now, &now, UtimensatFlags::NoFollowSymlink);
    }
}

/// A detached daemon's `PORT.pid`, which is removed on drop.
#[derive(Debug)]
pub struct PidFile(PathBuf);

impl PidFile {
    /// Writes the file next to the socket, whose directory is known to be ours.
    pub fn beside(socket: &ClientSocket) -> io::Result<Self> {
        let path = socket.path.with_extension("pid");
        let _ = fs::remove_file(&path);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o644).open(&path)?;
        writeln!(file, "{}", std::process::id())?;
        Ok(Self(path))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_left_over_socket_is_no_obstacle_and_a_living_daemon_is_not_disturbed() {
        let folder = tempfile::tempdir().unwrap();
        drop(UnixListener::bind(folder.path().join("1981.sock")).unwrap()); // Closed, and its file is still there.
        let first = ClientSocket::claim(folder.path(), "1981", Access::Private).unwrap();
        let second = ClientSocket::claim(folder.path(), "1981", Access::Private);
        assert!(matches!(second, Err(ClaimError::Taken(_))), "{second:?}");
        UnixStream::connect(first.path()).unwrap();
        let path = first.path().to_owned();
        drop(first);
        assert!(!path.exists());
        ClientSocket::claim(folder.path(), "1981", Access::Everybody).unwrap();
    }

    #[test]
    fn a_folder_that_others_can_change_is_not_used() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("peermon-7");
        make_folder(&path, Access::Private, None).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700);
        fs::set_permissions(&path, Permissions::from_mode(0o777)).unwrap();
        assert!(matches!(make_folder(&path, Access::Private, None), Err(ClaimError::Folder { .. })));
        let link = folder.path().join("link");
        symlink(folder.path(), &link).unwrap();
        assert!(matches!(make_folder(&link, Access::Private, None), Err(ClaimError::Folder { .. })));
        let missing = folder.path().join("no/such");
        assert!(matches!(make_folder(&missing, Access::Private, None), Err(ClaimError::Io { .. })));
    }

    #[test]
    fn where_one_folder_cannot_be_had_the_next_one_is_taken_and_what_is_missing_above_it_is_made() {
        let base = tempfile::tempdir().unwrap();
        let [open, home] = ["peermon-7", "home/.local/state/peermon/node1"].map(|name| base.path().join(name));
        fs::create_dir(&open).unwrap();
        fs::set_permissions(&open, Permissions::from_mode(0o777)).unwrap();
        let claim = |folder: &Path| ClientSocket::claim(folder, "1981", Access::Private);
        assert!(matches!(in_first(std::slice::from_ref(&open), claim), Err(ClaimError::Folder { .. })));
        let socket = in_first(&[open.clone(), home.clone()], claim).unwrap();
        assert_eq!(socket.path(), home.join("1981.sock"));
        assert_eq!(fs::metadata(base.path().join("home/.local")).unwrap().mode() & 0o777, 0o700);
        // A name that is too long for a socket.
        let long = base.path().join("long".repeat(30));
        let other = base.path().join("other");
        assert_eq!(in_first(&[long, other.clone()], claim).unwrap().path(), other.join("1981.sock"));
        // A directory with a running daemon is not skipped.
        assert!(matches!(in_first(&[home, other], claim), Err(ClaimError::Taken(_))));
    }

    #[test]
    fn files_of_a_living_daemon_are_never_old_enough_for_what_tidies_tmp() {
        let folder = tempfile::tempdir().unwrap();
        let socket = ClientSocket::claim(folder.path(), "1981", Access::Private).unwrap();
        let _pid = PidFile::beside(&socket).unwrap();
        let ours = ["1981.sock", "1981.lock", "1981.pid", "1981.log", "net", ""];
        for name in ["1981.log", "net", "1982.pid"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        let age = |name: &str| fs::symlink_metadata(folder.path().join(name)).unwrap().modified().unwrap().elapsed();
        for name in ours.into_iter().chain(["1982.pid"]) {
            let old = TimeSpec::new(1_000_000_000, 0);
            utimensat(AT_FDCWD, &folder.path().join(name), &old, &old, UtimensatFlags::NoFollowSymlink).unwrap();
        }
        touch_beside(socket.path());
        for name in ours {
            assert!(age(name).unwrap_or_default() < Duration::from_secs(60), "{name}");
        }
        assert!(age("1982.pid").unwrap() > Duration::from_secs(60), "another daemon's are its own affair");
    }

    #[test]
    fn a_pid_file_goes_with_its_daemon() {
        let folder = tempfile::tempdir().unwrap();
        let socket = ClientSocket::claim(folder.path(), "1981", Access::Private).unwrap();
        fs::write(folder.path().join("1981.pid"), "left over").unwrap();
        let pid = PidFile::beside(&socket).unwrap();
        let written = fs::read_to_string(folder.path().join("1981.pid")).unwrap();
        assert_eq!(written.trim().parse(), Ok(std::process::id()));
        drop(pid);
        assert!(!folder.path().join("1981.pid").exists());
    }
}
