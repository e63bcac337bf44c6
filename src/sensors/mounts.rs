//! Tracks the mounts that affect sampling, and reads `mountinfo` again only after it has changed.
//!
//! Mounts decide where the cgroup files are, and whether a file in `/proc` or `/sys` comes from a FUSE server such as
//! lxcfs.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::container::Container;
use super::machine::LocalMachine;
use super::source::{CachedFile, FileBackingKind, FileVersion, ReadContext};
use crate::os::fs::fuse;
use crate::os::fs::mountinfo::MountEntry;

/// The lines of `mountinfo` that describe cgroups, or mounts above or below `/proc` and `/sys`. Other mounts, of which
/// a host can have thousands, take no memory and invalidate no cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountTable {
    lines: Arc<Vec<u8>>,
    /// The container whose cgroups are mounted, if it has limits. Its files then replace those in `/proc`.
    pub(super) container: Option<Arc<Container>>,
}

impl MountTable {
    fn new(lines: Vec<u8>) -> Self {
        Self { lines: Arc::new(lines), container: None }
    }

    /// Returns the same table with `container` as its container.
    pub(super) fn with_container(self, container: Option<Arc<Container>>) -> Self {
        Self { container, ..self }
    }

    pub(super) fn is_fuse(&self, path: &Path) -> bool {
        fuse::is_on_fuse(&self.lines, path)
    }

    /// Whether `/` is read-only by its superblock options. `ProtectSystem` makes every mount's own flags read-only.
    pub(super) fn is_root_read_only(&self) -> bool {
        MountEntry::containing(&self.lines, Path::new("/")).is_some_and(|root| root.has_super_option("ro"))
    }

    pub(super) fn cgroup_lines(&self) -> impl Iterator<Item = &[u8]> {
        self.lines
            .split(|byte| *byte == b'\n')
            .filter(|line| MountEntry::parse(line).is_some_and(|mount| is_cgroup_mount(&mount)))
    }
}

/// One `mountinfo` file.
#[derive(Debug)]
pub(super) struct Mountinfo {
    file: CachedFile,
    /// The version that was last read, if it is a regular file.
    version: Option<FileVersion>,
}

impl Mountinfo {
    pub fn new(path: PathBuf) -> Self {
        Self { file: CachedFile::optional(path), version: None }
    }

    /// Passes each line to `add`, and returns the accumulated value. Returns `None` if the file is unchanged since the
    /// last call or cannot be read.
    pub fn fold_if_changed<T: Default>(&mut self, cx: &ReadContext<'_>, add: impl Fn(&mut T, &[u8])) -> Option<T> {
        // The kernel signals a change with POLLPRI; see proc_pid_mounts(5).
        if let Some(file) = self.file.open_file()
            && poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLPRI)], PollTimeout::ZERO) == Ok(0)
        {
            return None;
        }

        // A regular file, as in a recorded copy of `/proc`, signals nothing, so its version is compared instead.
        let is_regular_file = self.file.backing_kind() == Some(FileBackingKind::Regular);
        let version = if is_regular_file { FileVersion::read(self.file.path()).ok().flatten() } else { None };
        if version.is_some() && version == self.version {
            return None;
        }
        let folded = self.file.fold_lines(cx, add)?;
        self.version = version;
        Some(folded)
    }
}

/// Keeps a [`MountTable`] current.
#[derive(Debug)]
pub(super) struct MountWatcher {
    mountinfo: Mountinfo,
    table: MountTable,
}

impl MountWatcher {
    pub fn new(mountinfo: PathBuf) -> Self {
        Self { mountinfo: Mountinfo::new(mountinfo), table: MountTable::default() }
    }

    /// The current table, or the previous one if the file cannot be read.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> MountTable {
        let append_relevant_mount = |lines: &mut Vec<u8>, line: &[u8]| {
            if is_relevant_mount(line, machine) {
                lines.extend_from_slice(line);
            }
        };
        let table = self.mountinfo.fold_if_changed(cx, append_relevant_mount).map(MountTable::new);

        // An equal table keeps its allocation, so that comparing with it stays a pointer comparison.
        if let Some(table) = table.filter(|table| *table != self.table) {
            self.table = table;
        }
        self.table.clone()
    }
}

fn is_relevant_mount(line: &[u8], machine: &LocalMachine) -> bool {
    let Some(mount) = MountEntry::parse(line) else { return false };
    is_cgroup_mount(&mount)
        || [&machine.proc, &machine.sys]
            .iter()
            .any(|root| root.starts_with(&mount.mount_point) || mount.mount_point.starts_with(root))
}

fn is_cgroup_mount(mount: &MountEntry<'_>) -> bool {
    matches!(mount.fs_type, b"cgroup" | b"cgroup2")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_superblock_makes_root_read_only() {
        let is_read_only =
            |source| MountTable::new(format!("2 1 7:0 / / ro - {source}\n").into_bytes()).is_root_read_only();
        assert!(is_read_only("squashfs /dev/loop0 ro"));
        assert!(is_read_only("overlay composefs ro,lowerdir=/a::/b"));
        assert!(!is_read_only("ext4 /dev/sda1 rw,errors=remount-ro"));
    }
}
