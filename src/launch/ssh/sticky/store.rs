//! The files of one *sticky choice*: the host to which a user's connections with the same options keep going. They are
//! in `~/.local/state/peermon/sticky-hosts/HASH`.
//!
//! | File | Purpose |
//! | --- | --- |
//! | `lock` | Locked while a process chooses, so that simultaneous connections agree. Each holder touches it. |
//! | `host` | `NAME ADDRESS`; further words are ignored |
//! | `open.NAME` | Each connection holds a shared lock on it. Its modification time is the last use. |

use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::AT_FDCWD;
use nix::sys::stat::UtimensatFlags::NoFollowSymlink;
use nix::sys::stat::utimensat;
use nix::sys::time::TimeSpec;
use sha2::{Digest, Sha256};

use super::lease::StickyHostLease;
use crate::config::Environment;
use crate::model::{HostName, HostView};
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::{atomic_file, nfs};

/// How long to wait for one holder of the lock. Probing overloaded hosts takes less, so that holder is probably suspended.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A stored choice.
pub(super) struct SavedHostChoice {
    pub name: HostName,
    pub address: IpAddr,
    /// The time since the last connection closed, or `None` while one is open.
    pub idle_time: Option<Duration>,
}

/// Access to one choice.
pub(super) struct HostChoiceStore {
    directory: PathBuf,
    /// `None` after [`LOCK_TIMEOUT`]. The stored host still applies then.
    lock: Option<Lock>,
}

impl HostChoiceStore {
    /// The directory for the options in `args`.
    pub fn directory(environment: &Environment, args: &[String]) -> Option<PathBuf> {
        let hash = hex::encode(&Sha256::digest(args.join("\0"))[..8]);
        Some(environment.state_folder.as_ref()?.join("peermon/sticky-hosts").join(hash))
    }

    /// Waits for the lock.
    pub fn open(directory: PathBuf) -> io::Result<Self> {
        let path = directory.join("lock");
        atomic_file::create_parent_dirs(&path)?;

        Ok(Self { lock: wait_for_lock(&path)?, directory })
    }

    /// Whether other connections wait for this one's choice.
    pub fn is_locked(&self) -> bool {
        self.lock.is_some()
    }

    pub fn host_file(&self) -> PathBuf {
        self.directory.join("host")
    }

    fn lease_file(&self, name: &HostName) -> PathBuf {
        self.directory.join(format!("open.{name}"))
    }

    fn read_host(&self) -> io::Result<(HostName, IpAddr)> {
        let text = nfs::confirm_missing(&self.host_file(), fs::read_to_string)?;
        let mut fields = text.split_whitespace();
        let name = fields.next().and_then(|name| name.parse().ok());
        let address = fields.next().and_then(|address| address.parse().ok());
        name.zip(address).ok_or_else(|| io::Error::other("expected a host name and an address"))
    }

    pub fn read(&self) -> io::Result<Option<SavedHostChoice>> {
        let (name, address) = match self.read_host() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            host => host?,
        };
        let path = self.lease_file(&name);
        let is_lease_released = lock::try_acquire(&path)?.is_some();
        let idle_time = fs::metadata(&path)?.modified()?.elapsed().unwrap_or_default();
        Ok(Some(SavedHostChoice { name, address, idle_time: is_lease_released.then_some(idle_time) }))
    }

    /// Stores `host` and registers one open connection to it.
    pub fn write(&self, host: &HostView) -> io::Result<StickyHostLease> {
        if !self.read_host().is_ok_and(|(name, address)| name == host.name && address == host.address) {
            atomic_file::replace_secret_file(&self.host_file(), &format!("{} {}\n", host.name, host.address), None)?;
        }
        // On NFS, a shared lock needs read access.
        StickyHostLease::acquire(
            File::options().read(true).append(true).create(true).open(self.lease_file(&host.name))?,
        )
    }
}

/// Waits as long as the lock changes hands. If a whole queue gave up at once, sshd would drop some of its connections
/// (`MaxStartups`), and those would move to another host.
fn wait_for_lock(path: &Path) -> io::Result<Option<Lock>> {
    let mut last_touch = None;
    let mut holder_since = Instant::now();
    while holder_since.elapsed() < LOCK_TIMEOUT {
        if let Some(lock) = lock::try_acquire(path)? {
            // A failure only makes the others give up sooner.
            let _ = utimensat(AT_FDCWD, path, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW, NoFollowSymlink);
            return Ok(Some(lock));
        }

        let touch = Some(fs::metadata(path)?.modified()?);
        if touch != last_touch {
            last_touch = touch;
            holder_since = Instant::now();
        }
        thread::sleep(LOCK_POLL_INTERVAL);
    }
    Ok(None)
}
