//! Stores a copy of a Kerberos ticket, so that jobs can still use an NFS home after a logout has deleted the original.
//!
//! The ticket is in `/dev/shm/NAME/tkt`. rpc.gssd, which authenticates NFS, ignores `KRB5CCNAME` and searches `/tmp`
//! for the user's `krb5cc*`. It skips symbolic links there, but opens a directory as a `DIR:` cache. So `/tmp/NAME/tkt`
//! links to the ticket, which never reaches that disk.
//!
//! A second link in `/run/user/UID` works around a fault of rpc.gssd (nfs-utils 2.6.2 and 2.8.3). It opens the cache
//! that it has chosen with the type (`FILE:` or `DIR:`) of the last one that it examined, even an expired one. If a
//! login's file is in `/tmp` too, both caches can therefore fail. rpc.gssd then searches `/run/user/UID`.

use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, process};

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use sha2::{Digest, Sha256};

use crate::jobs::records::HostProcess;
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::runtime::{self, SocketAccess};
use crate::os::kerberos::{KerberosTicket, file_cache};
use crate::os::process::privileges::current_uid;

const MEMORY_DIRECTORY: &str = "/dev/shm";
const LINK_DIRECTORY: &str = "/tmp";

/// The default member of a `DIR:` cache.
const CACHE_FILE: &str = "tkt";

/// The place for one process's copy of one principal's ticket.
pub(crate) struct TicketCopy {
    name: String,
}

impl TicketCopy {
    pub fn new(owner: &HostProcess, principal: &str) -> Self {
        let digest = Sha256::digest(principal).iter().take(8).fold(0, |sum, byte| (sum << 8) | u64::from(*byte));
        Self { name: format!("{}{}_{}_{digest:x}", name_prefix(owner), owner.pid, owner.start_ticks) }
    }

    /// The value for `KRB5CCNAME`, if the copy exists.
    pub fn cache(&self) -> Option<String> {
        let path = self.file(CACHE_FILE);
        (path.parent().is_some_and(is_own_directory) && path.exists()).then(|| file_cache(&path))
    }

    pub fn ticket(&self) -> Option<KerberosTicket> {
        KerberosTicket::in_cache(&self.cache()?)
    }

    /// A number that changes when the ticket is replaced.
    pub(super) fn version(&self) -> Option<u64> {
        fs::metadata(self.file(CACHE_FILE)).ok().map(|metadata| metadata.ino())
    }

    pub(super) fn create(&self) -> io::Result<()> {
        if statfs(MEMORY_DIRECTORY)?.filesystem_type() != TMPFS_MAGIC {
            return Err(io::Error::other(format!("{MEMORY_DIRECTORY} is not a tmpfs")));
        }
        self.create_directory(MEMORY_DIRECTORY).map(drop)
    }

    /// Returns `None` if a renewer is running.
    pub(super) fn try_lock(&self) -> io::Result<Option<Lock>> {
        lock::try_acquire(&self.file("lock"))
    }

    /// Stores `ticket` if it is better than the present one.
    pub(super) fn update(&self, ticket: &KerberosTicket) -> io::Result<()> {
        if self.is_improved_by(ticket) { self.replace(|path| ticket.export(path)) } else { Ok(()) }
    }

    /// Prepares a ticket in another file, so that no login finds the cache empty.
    pub(super) fn replace(&self, write: impl FnOnce(&Path) -> io::Result<KerberosTicket>) -> io::Result<()> {
        // logind's RemoveIPC may have emptied /dev/shm.
        self.create()?;

        let path = self.file(&format!("new-{}", process::id()));
        let result = write(&path).and_then(|ticket| {
            if self.is_improved_by(&ticket) { fs::rename(&path, self.file(CACHE_FILE)) } else { Ok(()) }
        });
        let _ = fs::remove_file(path);
        result?;

        self.create_link(LINK_DIRECTORY)
    }

    /// Adapts the links to the user's logins, whose file caches and runtime directory come and go.
    pub(super) fn update_links(&self, has_expired: bool) {
        let runtime_directory = runtime_directory();

        // An expired copy normally keeps its link, because the job may run `kinit`. It loses the link while the user
        // is logged in, because the link could make that login's cache unusable. A file cache alone may be a leftover,
        // so a login must have a runtime directory too.
        if has_expired && is_own_directory(Path::new(&runtime_directory)) && has_file_cache(LINK_DIRECTORY) {
            self.remove_directory(LINK_DIRECTORY);
        } else {
            let _ = self.create_link(LINK_DIRECTORY);
        }

        // The second link could hide a login's file cache in the runtime directory.
        if has_expired || has_file_cache(&runtime_directory) {
            self.remove_directory(&runtime_directory);
        } else {
            let _ = self.create_link(&runtime_directory);
        }
    }

    pub(super) fn destroy(&self) {
        for parent in [MEMORY_DIRECTORY, LINK_DIRECTORY, &runtime_directory()] {
            self.remove_directory(parent);
        }
    }

    /// Destroys the copies whose owner was killed together with its renewer, in the PID namespace of `neighbour`.
    pub(super) fn destroy_abandoned(neighbour: &HostProcess) {
        let prefix = name_prefix(neighbour);
        let parse_owner = |name: &str| {
            let mut parts = name.strip_prefix(&prefix)?.split('_');
            let pid = parts.next()?.parse().ok()?;
            let start_ticks = parts.next()?.parse().ok()?;
            Some(HostProcess { pid, start_ticks, ..neighbour.clone() })
        };

        let entries = [MEMORY_DIRECTORY, LINK_DIRECTORY].into_iter().flat_map(fs::read_dir).flatten().flatten();
        for name in entries.filter_map(|entry| entry.file_name().into_string().ok()) {
            if parse_owner(&name).is_some_and(|owner| owner.is_running() == Some(false)) {
                Self { name }.destroy();
            }
        }
    }

    /// Whether `new` is valid and should replace the copy. A valid copy yields only to a longer-lived ticket of the
    /// same principal, because the job may have run `kinit` for another.
    fn is_improved_by(&self, new: &KerberosTicket) -> bool {
        let is_worse = |old: KerberosTicket| {
            old.principal == new.principal
                && (old.renewable_until, old.expires_at) < (new.renewable_until, new.expires_at)
        };
        new.is_valid() && self.ticket().filter(KerberosTicket::is_valid).is_none_or(is_worse)
    }

    fn create_link(&self, parent: &str) -> io::Result<()> {
        if self.cache().is_none() {
            return Ok(());
        }

        match symlink(self.file(CACHE_FILE), self.create_directory(parent)?.join(CACHE_FILE)) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            result => result,
        }
    }

    fn create_directory(&self, parent: &str) -> io::Result<PathBuf> {
        let directory = Path::new(parent).join(&self.name);
        runtime::ensure_dir(&directory, SocketAccess::Private, None).map_err(io::Error::other)?;
        Ok(directory)
    }

    fn remove_directory(&self, parent: &str) {
        let directory = Path::new(parent).join(&self.name);
        if is_own_directory(&directory) {
            let _ = fs::remove_dir_all(directory);
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        Path::new(MEMORY_DIRECTORY).join(&self.name).join(name)
    }
}

/// rpc.gssd does not know the user's `XDG_RUNTIME_DIR`.
fn runtime_directory() -> String {
    format!("/run/user/{}", current_uid())
}

/// Whether rpc.gssd would find a file cache of this user in `directory`.
fn has_file_cache(directory: &str) -> bool {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().contains("krb5cc"))
        .filter_map(|entry| entry.metadata().ok())
        .any(|metadata| metadata.is_file() && metadata.uid() == current_uid())
}

fn name_prefix(owner: &HostProcess) -> String {
    format!("krb5cc_{}_peermon_{}_", current_uid(), owner.pid_namespace)
}

fn is_own_directory(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == current_uid())
}
