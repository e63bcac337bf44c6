//! Tracks the mounts that affect sampling, and reads `mountinfo` again only after it has changed.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::machine::LocalMachine;
use super::source::{CachedFile, FileBackingKind, FileVersion, ReadContext, SingleEntryCache};
use crate::os::fs::fuse;

/// The lines of `mountinfo` that describe cgroups, or mounts above or below `/proc` and `/sys`. Other mounts, of which
/// a host can have thousands, take no memory and invalidate no cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountTable(Arc<Vec<u8>>);

impl MountTable {
    pub(super) fn is_fuse(&self, path: &Path) -> bool {
        fuse::is_on_fuse(&self.0, path)
    }

    /// Reads the superblock options, because `ProtectSystem` makes every mount's own flags read-only.
    pub(super) fn is_root_read_only(&self) -> bool {
        let table = String::from_utf8_lossy(&self.0);
        let root = table.lines().rfind(|line| line.split(' ').nth(4) == Some("/"));
        root.and_then(|line| line.rsplit(' ').next()?.split(',').next()) == Some("ro")
    }

    pub(super) fn cgroup_lines(&self) -> impl Iterator<Item = &[u8]> {
        self.0.split(|byte| *byte == b'\n').filter(|line| is_cgroup_mount(line))
    }
}

/// Follows one `mountinfo` file.
#[derive(Debug)]
pub(super) struct MountWatcher {
    file: CachedFile,
    cache: SingleEntryCache<FileVersion, MountTable>,
    table: MountTable,
}

impl MountWatcher {
    pub fn new(mountinfo: PathBuf) -> Self {
        Self { file: CachedFile::optional(mountinfo), cache: SingleEntryCache::default(), table: MountTable::default() }
    }

    /// The current table, or the previous one if the file cannot be read.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> MountTable {
        // The kernel signals a change with POLLPRI; see proc_pid_mounts(5).
        let is_current = self
            .file
            .open_file()
            .is_some_and(|file| poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLPRI)], PollTimeout::ZERO) == Ok(0));
        if is_current {
            return self.table.clone();
        }

        let is_regular_file = self.file.backing_kind() == Some(FileBackingKind::Regular);
        let file_version = if is_regular_file { FileVersion::read(self.file.path()).ok().flatten() } else { None };
        let append_relevant_mount = |lines: &mut Vec<u8>, line: &[u8]| {
            if is_relevant_mount(line, machine) {
                lines.extend_from_slice(line);
            }
        };
        let table = self.cache.get_or_compute(file_version, || {
            self.file.fold_lines(cx, append_relevant_mount).map(Arc::new).map(MountTable)
        });

        // An equal table keeps its allocation, so that comparing with it stays a pointer comparison.
        if let Some(table) = table.filter(|table| *table != self.table) {
            self.table = table;
        }
        self.table.clone()
    }
}

fn is_relevant_mount(line: &[u8], machine: &LocalMachine) -> bool {
    let Some(mount_point) = line.split(|byte| *byte == b' ').nth(4).map(fuse::unescape_path) else { return false };
    is_cgroup_mount(line)
        || [&machine.proc, &machine.sys]
            .iter()
            .any(|root| root.starts_with(&mount_point) || mount_point.starts_with(root))
}

fn is_cgroup_mount(line: &[u8]) -> bool {
    let fs_type = line.split(|byte| *byte == b' ').skip_while(|field| *field != b"-").nth(1);
    matches!(fs_type, Some(b"cgroup" | b"cgroup2"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_superblock_makes_root_read_only() {
        let is_read_only =
            |source| MountTable(Arc::new(format!("2 1 7:0 / / ro - {source}\n").into_bytes())).is_root_read_only();
        assert!(is_read_only("squashfs /dev/loop0 ro"));
        assert!(is_read_only("overlay composefs ro,lowerdir=/a::/b"));
        assert!(!is_read_only("ext4 /dev/sda1 rw,errors=remount-ro"));
    }
}
