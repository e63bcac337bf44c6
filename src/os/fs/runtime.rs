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
use crate::os::process::privileges::{Account, current_uid};
use crate::os::threads;

/// The listen backlog: enough for a thousand simultaneous clients, and below the kernel's usual limit.
pub(crate) const LISTEN_BACKLOG: i32 = 1024;

/// Who may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketAccess {
    /// Its owner.
    Private,
    /// All users of the host.
    AllUsers,
    /// This group, to which the owner belongs.
    Group(u32),
}

/// Why the socket cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum SocketSetupError {
    /// Another daemon holds the socket.
    #[error("another daemon is already listening on {}", .0.display())]
    InUse(PathBuf),
    /// The directory is insecure: its owner could replace the socket.
    #[error("{} {reason}", .dir.display())]
    InsecureDir {
        /// The directory.
        dir: PathBuf,
        /// What is wrong with it.
        reason: &'static str,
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
pub fn ensure_dir(dir: &Path, access: SocketAccess, owner: Option<Account>) -> Result<(), SocketSetupError> {
    let io_error = |error| SocketSetupError::Io { path: dir.into(), error };
    let mode = match access {
        SocketAccess::Private | SocketAccess::Group(_) => 0o700,
        SocketAccess::AllUsers => 0o755,
    };
    match DirBuilder::new().mode(mode).create(dir) {
        Ok(()) => {
            // Restore the bits that the umask removed.
            fs::set_permissions(dir, Permissions::from_mode(mode)).map_err(io_error)?;
            if let Some(owner) = owner {
                chown(dir, Some(owner.uid), Some(owner.gid)).map_err(io_error)?;
            }
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(io_error(error)),
    }

    let metadata = fs::symlink_metadata(dir).map_err(io_error)?;
    let insecure_dir_error = |reason| Err(SocketSetupError::InsecureDir { dir: dir.into(), reason });
    let trusted_uid = owner.map_or(current_uid(), |owner| owner.uid);
    if !metadata.is_dir() {
        return insecure_dir_error("is not a directory");
    }
    if metadata.uid() != trusted_uid && metadata.uid() != 0 {
        return insecure_dir_error("belongs to another user");
    }
    if metadata.mode() & 0o777 & !mode != 0 {
        return insecure_dir_error("is accessible to other users");
    }
    Ok(())
}

/// Returns the first successful result of `action` among `dirs`. Each is private to this user and is created with its
/// missing parents. The search stops at a directory with a running daemon.
pub fn run_in_first_usable_dir<T>(
    dirs: &[PathBuf],
    action: impl Fn(&Path) -> Result<T, SocketSetupError>,
) -> Result<T, SocketSetupError> {
    let mut last_error = None;
    for dir in dirs {
        if let Some(parent) = dir.parent() {
            // The next step reports any error.
            let _ = DirBuilder::new().recursive(true).mode(0o700).create(parent);
        }
        match ensure_dir(dir, SocketAccess::Private, None).and_then(|()| action(dir)) {
            Err(error @ (SocketSetupError::InsecureDir { .. } | SocketSetupError::Io { .. })) => {
                last_error = Some(error)
            }
            result @ (Ok(_) | Err(SocketSetupError::InUse(_))) => return result,
        }
    }
    Err(last_error.expect("there is at least one directory"))
}

/// The daemon's client socket, which is removed on drop.
#[derive(Debug)]
pub struct ClientListenSocket {
    listener: UnixListener,
    path: PathBuf,
    _lock: Lock,
}

impl ClientListenSocket {
    /// Binds `NAME.sock` in `dir` unless a running daemon holds it.
    pub fn bind_exclusive(dir: &Path, name: &str, access: SocketAccess) -> Result<Self, SocketSetupError> {
        let path = dir.join(format!("{name}.sock"));
        let lock_path = dir.join(format!("{name}.lock"));
        let lock = lock::try_acquire(&lock_path).map_err(|error| SocketSetupError::Io { path: lock_path, error })?;
        let lock = lock.ok_or_else(|| SocketSetupError::InUse(path.clone()))?;

        let io_error = |error| SocketSetupError::Io { path: path.clone(), error };
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error(error)),
            Ok(()) | Err(_) => {}
        }
        let listener = listen(&path).map_err(io_error)?;

        let mode = match access {
            SocketAccess::Private => 0o600,
            SocketAccess::AllUsers => 0o666,
            SocketAccess::Group(group) => {
                chown(&path, None, Some(group)).map_err(io_error)?;
                0o660
            }
        };
        fs::set_permissions(&path, Permissions::from_mode(mode)).map_err(io_error)?;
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

impl AsFd for ClientListenSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }
}

impl Drop for ClientListenSocket {
    fn drop(&mut self) {
        // The lock is still held, so the socket is ours. The lock file stays, because another process may be waiting on
        // it.
        let _ = fs::remove_file(&self.path);
    }
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

/// Creates a nonblocking loopback TCP listener. The port can be bound again immediately after a restart.
pub fn listen_tcp(address: std::net::SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    // Allow a previous daemon's connections in TIME_WAIT. A running daemon still causes an error.
    let _ = socket.set_reuse_address(true);
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

/// How often a detached daemon updates the timestamps of its files. Cleaners of /tmp (systemd-tmpfiles, tmpreaper,
/// tmpwatch) remove files that are untouched for a day or more. Without the pid file scripts cannot find the daemon,
/// and without the lock a second daemon would take its socket.
const FILE_TOUCH_INTERVAL: Duration = Duration::from_hours(1);

/// Periodically touches the files next to `socket`, on a separate thread because the file system may hang.
pub fn spawn_timestamp_refresh_thread(socket: &Path) {
    let socket = socket.to_owned();
    threads::spawn(move || {
        loop {
            thread::sleep(FILE_TOUCH_INTERVAL);
            touch_runtime_files(&socket);
        }
    });
}

/// Touches the daemon's files, the file `net` in which `peermon net` records the daemon, and their directory.
fn touch_runtime_files(socket: &Path) {
    let sibling_files = ["sock", "lock", "pid", "log", "log.old"].map(|extension| socket.with_extension(extension));
    let dir = socket.parent().map(Path::to_owned);
    let pid_and_ports_file = dir.as_ref().map(|dir| dir.join("net"));
    for path in sibling_files.into_iter().chain(pid_and_ports_file).chain(dir) {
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
    pub fn create(socket: &ClientListenSocket) -> io::Result<Self> {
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
    use std::assert_matches;
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn stale_socket_is_replaced_but_live_socket_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        drop(UnixListener::bind(dir.path().join("1981.sock")).unwrap()); // Closed, and its file is still there.
        let first = ClientListenSocket::bind_exclusive(dir.path(), "1981", SocketAccess::Private).unwrap();
        let second = ClientListenSocket::bind_exclusive(dir.path(), "1981", SocketAccess::Private);
        assert_matches!(second, Err(SocketSetupError::InUse(_)));
        UnixStream::connect(first.path()).unwrap();
        let path = first.path().to_owned();
        drop(first);
        assert!(!path.exists());
        ClientListenSocket::bind_exclusive(dir.path(), "1981", SocketAccess::AllUsers).unwrap();
    }

    #[test]
    fn rejects_directory_writable_by_others() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peermon-7");
        ensure_dir(&path, SocketAccess::Private, None).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700);
        fs::set_permissions(&path, Permissions::from_mode(0o777)).unwrap();
        assert!(matches!(ensure_dir(&path, SocketAccess::Private, None), Err(SocketSetupError::InsecureDir { .. })));
        let link = dir.path().join("link");
        symlink(dir.path(), &link).unwrap();
        assert!(matches!(ensure_dir(&link, SocketAccess::Private, None), Err(SocketSetupError::InsecureDir { .. })));
        let missing = dir.path().join("no/such");
        assert!(matches!(ensure_dir(&missing, SocketAccess::Private, None), Err(SocketSetupError::Io { .. })));
    }

    #[test]
    fn rejects_directory_of_another_user() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peermon-7");
        // Root is always trusted, so it gives the directory away.
        let uid = if current_uid() == 0 { 12_345 } else { current_uid() };
        let owner = Account { uid, gid: nix::unistd::getgid().as_raw() };
        ensure_dir(&path, SocketAccess::Private, Some(owner)).unwrap();

        let result = ensure_dir(&path, SocketAccess::Private, Some(Account { uid: uid + 1, ..owner }));
        assert_matches!(result, Err(SocketSetupError::InsecureDir { .. }));
    }

    #[test]
    fn falls_back_to_next_directory_and_creates_parents() {
        let base = tempfile::tempdir().unwrap();
        let [world_writable, home] =
            ["peermon-7", "home/.local/state/peermon/node1"].map(|name| base.path().join(name));
        fs::create_dir(&world_writable).unwrap();
        fs::set_permissions(&world_writable, Permissions::from_mode(0o777)).unwrap();
        let bind_exclusive = |dir: &Path| ClientListenSocket::bind_exclusive(dir, "1981", SocketAccess::Private);
        assert!(matches!(
            run_in_first_usable_dir(std::slice::from_ref(&world_writable), bind_exclusive),
            Err(SocketSetupError::InsecureDir { .. })
        ));
        let socket = run_in_first_usable_dir(&[world_writable.clone(), home.clone()], bind_exclusive).unwrap();
        assert_eq!(socket.path(), home.join("1981.sock"));
        assert_eq!(fs::metadata(base.path().join("home/.local")).unwrap().mode() & 0o777, 0o700);
        // A name that is too long for a socket.
        let long = base.path().join("long".repeat(30));
        let other = base.path().join("other");
        assert_eq!(
            run_in_first_usable_dir(&[long, other.clone()], bind_exclusive).unwrap().path(),
            other.join("1981.sock")
        );
        // A directory with a running daemon is not skipped.
        assert!(matches!(run_in_first_usable_dir(&[home, other], bind_exclusive), Err(SocketSetupError::InUse(_))));
    }

    #[test]
    fn updates_mtime_of_own_runtime_files_only() {
        let dir = tempfile::tempdir().unwrap();
        let socket = ClientListenSocket::bind_exclusive(dir.path(), "1981", SocketAccess::Private).unwrap();
        let _pid = PidFile::create(&socket).unwrap();
        let daemon_files = ["1981.sock", "1981.lock", "1981.pid", "1981.log", "net", ""];
        for name in ["1981.log", "net", "1982.pid"] {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let age = |name: &str| fs::symlink_metadata(dir.path().join(name)).unwrap().modified().unwrap().elapsed();
        for name in daemon_files.into_iter().chain(["1982.pid"]) {
            let old = TimeSpec::new(1_000_000_000, 0);
            utimensat(AT_FDCWD, &dir.path().join(name), &old, &old, UtimensatFlags::NoFollowSymlink).unwrap();
        }
        touch_runtime_files(socket.path());
        for name in daemon_files {
            assert!(age(name).unwrap_or_default() < Duration::from_secs(60), "{name}");
        }
        assert!(age("1982.pid").unwrap() > Duration::from_secs(60), "another daemon's files are not touched");
    }

    #[test]
    fn pid_file_is_removed_on_drop() {
        let dir = tempfile::tempdir().unwrap();
        let socket = ClientListenSocket::bind_exclusive(dir.path(), "1981", SocketAccess::Private).unwrap();
        fs::write(dir.path().join("1981.pid"), "left over").unwrap();
        let pid = PidFile::create(&socket).unwrap();
        let written = fs::read_to_string(dir.path().join("1981.pid")).unwrap();
        assert_eq!(written.trim().parse(), Ok(std::process::id()));
        drop(pid);
        assert!(!dir.path().join("1981.pid").exists());
    }
}
