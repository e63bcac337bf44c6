//! Finds the local, writable file systems in `mountinfo` and reads how full they are. A file system is skipped if its
//! path leads through a network mount, which could hang.
//!
//! The *watched* directories are `/`, `/tmp` and those of `sense.paths`. They have warnings of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::disk_usage::DiskUsage;
use super::machine::{LocalMachine, read};
use super::mounts::Mountinfo;
use super::source::ReadContext;
use super::volumes::Volume;
use crate::os::fs::mountinfo::MountEntry;

/// The file system types that are read. Others may wait for a server, or are full by design, like squashfs and
/// efivarfs.
const LOCAL_TYPES: [&str; 16] = [
    "bcachefs", "btrfs", "devtmpfs", "exfat", "ext2", "ext3", "ext4", "f2fs", "jfs", "nilfs2", "ntfs3", "reiserfs",
    "tmpfs", "vfat", "xfs", "zfs",
];

/// Below these, a tmpfs belongs to the kernel, a service or a container, except for `/dev/shm`.
const SYSTEM_DIRS: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/lib"];

/// The most file systems that are read. Those nearest to the root are preferred.
const DISKS_MAX: usize = 64;

/// The separate limit for ZFS datasets, all of which are needed to know how full their pool is.
const DATASETS_MAX: usize = 4_096;

/// The file below `/run` that holds the usage of `/home`. `peermon-home.service` writes it for the system daemon, whose
/// unit hides `/home`.
const HOME_REPORT: &str = "peermon-home/usage";

/// File systems, nearest to the root first.
pub type LocalDiskUsage = Vec<LocalDisk>;

/// One local file system.
#[derive(Clone, Debug)]
pub struct LocalDisk {
    /// Where it is mounted.
    pub path: PathBuf,
    /// The pool of a ZFS dataset.
    pub pool: Option<String>,
    /// Whether it holds a watched directory, which has its own warning.
    pub is_watched: bool,
    /// How full it is.
    pub usage: DiskUsage,
}

#[derive(Debug)]
pub(super) struct LocalDisks {
    mountinfo: Mountinfo,
    watched_dirs: Vec<PathBuf>,
    /// The mount points to read, each with its ZFS pool if it has one.
    mount_points: Vec<(PathBuf, Option<String>)>,
    /// The mount points of the file systems that hold a watched directory.
    watched_mount_points: Vec<PathBuf>,
    is_home_hidden: bool,
    home_report: PathBuf,
}

impl LocalDisks {
    pub fn new(machine: &LocalMachine, watched_dirs: Vec<PathBuf>) -> Self {
        Self {
            mountinfo: Mountinfo::new(machine.proc.join("self/mountinfo")),
            watched_dirs,
            mount_points: Vec::new(),
            watched_mount_points: Vec::new(),
            is_home_hidden: false,
            home_report: machine.run.join(HOME_REPORT),
        }
    }

    /// The file systems, and the used percentage of the fullest volume.
    pub fn read(&mut self, cx: &ReadContext<'_>) -> (LocalDiskUsage, Option<u8>) {
        if let Some(mounts) = self.mountinfo.fold_if_changed(cx, add_mount) {
            // `select` omits the file systems that hold a watched directory, so those are what `select_all` has in
            // addition. `is_dir` skips the single files that containers mount, such as `/etc/hosts`.
            let mut paths = select(&mounts, &self.watched_dirs, Path::is_dir);
            let unwatched: BTreeSet<_> = paths.iter().collect();
            let all_mount_points = select_all(&mounts, Path::is_dir);
            self.watched_mount_points = all_mount_points.into_iter().filter(|path| !unwatched.contains(path)).collect();

            paths.extend_from_slice(&self.watched_mount_points);
            paths.sort_by_key(|path| path.components().count());
            self.mount_points = paths.iter().map(|path| (path.clone(), mounts[path].pool.clone())).collect();
            self.is_home_hidden = mounts.get(Path::new("/home")).is_some_and(|mount| mount.is_hidden);
        }

        let mut disks: LocalDiskUsage = self
            .mount_points
            .iter()
            .filter_map(|(path, pool)| {
                let usage = DiskUsage::read(path, cx.mounts)?;
                let is_watched = self.watched_mount_points.contains(path);
                Some(LocalDisk { path: path.clone(), pool: pool.clone(), is_watched, usage })
            })
            .collect();
        if self.is_home_hidden
            && let Some(usage) = read_report(&self.home_report)
        {
            disks.push(LocalDisk { path: "/home".into(), pool: None, is_watched: false, usage });
        }

        let fullest = Volume::list(&disks).iter().map(|volume| volume.usage.used_percent).max();
        (disks, fullest)
    }
}

fn read_report(path: &Path) -> Option<DiskUsage> {
    DiskUsage::from_stat_output(&read(path)?)
}

/// Finds a local, writable file system at or below `/home` or `/root` that a daemon with `ProtectHome=yes` cannot
/// report. It does not access those file systems.
#[must_use]
pub fn unreported_home_disk(machine: &LocalMachine) -> Option<PathBuf> {
    let mut mounts = BTreeMap::new();
    for line in read(&machine.proc.join("self/mountinfo")).unwrap_or_default().lines() {
        add_mount(&mut mounts, line.as_bytes());
    }

    let mut watched_dirs = vec!["/".into()];
    if read_report(&machine.run.join(HOME_REPORT)).is_some() {
        watched_dirs.push("/home".into());
    }
    select(&mounts, &watched_dirs, |_| true)
        .into_iter()
        .find(|path| path.starts_with("/home") || path.starts_with("/root"))
}

#[derive(Debug)]
struct Mount {
    device: Vec<u8>,
    pool: Option<String>,
    /// Whether this mount and all that it covers are local. An automounted disk covers an autofs mount, and so is
    /// skipped: reading it would keep it mounted.
    is_local: bool,
    stores_data: bool,
    is_overlay: bool,
    /// Whether systemd has covered it with an empty directory.
    is_hidden: bool,
}

fn add_mount(mounts: &mut BTreeMap<PathBuf, Mount>, line: &[u8]) {
    let Some(entry) = MountEntry::parse(line) else { return };
    let is_writable = entry.has_super_option("rw");
    let MountEntry { device, root, mount_point: path, fs_type, source, .. } = entry;

    let is_local = LOCAL_TYPES.iter().any(|name| name.as_bytes() == fs_type)
        && mounts.get(&path).is_none_or(|covered| covered.is_local);
    let is_system_dir = path != Path::new("/dev/shm") && SYSTEM_DIRS.iter().any(|dir| path.starts_with(dir));
    let is_hidden = root.ends_with(b"/inaccessible/dir");
    let stores_data = is_writable && !is_hidden && !(is_system_dir && fs_type.ends_with(b"tmpfs"));

    let pool =
        if fs_type == b"zfs" { String::from_utf8_lossy(source).split('/').next().map(str::to_owned) } else { None };
    let is_overlay = fs_type == b"overlay";
    mounts.insert(path, Mount { device: device.to_vec(), pool, is_local, stores_data, is_overlay, is_hidden });
}

/// One mount point for each local file system. An overlay at `/`, as in a container, counts too, because it reports the
/// space of the disk that stores its changes.
fn select_all(mounts: &BTreeMap<PathBuf, Mount>, is_dir: fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut paths = select(mounts, &[], is_dir);
    paths.retain(|path| mounts[path].is_local || mounts[path].is_overlay);
    paths
}

/// One mount point, the nearest to the root, for each file system that stores data and holds none of `watched_dirs`.
/// Every mount on the path to it must be local, except for `/`.
fn select(mounts: &BTreeMap<PathBuf, Mount>, watched_dirs: &[PathBuf], is_dir: fn(&Path) -> bool) -> Vec<PathBuf> {
    let watched_mounts = watched_dirs.iter().filter_map(|dir| dir.ancestors().find_map(|path| mounts.get(path)));
    let mut devices: BTreeSet<&[u8]> = watched_mounts.map(|mount| mount.device.as_slice()).collect();
    let mut candidates: Vec<_> = mounts.iter().filter(|(_, mount)| mount.stores_data).collect();
    candidates.sort_by_cached_key(|(path, _)| path.components().count());

    let mut selected = Vec::new();
    let mut disks_left = DISKS_MAX;
    let mut datasets_left = DATASETS_MAX;
    for (path, mount) in candidates {
        let mut mounts_on_path =
            path.ancestors().filter(|dir| dir.parent().is_some()).filter_map(|dir| mounts.get(dir));
        let is_new = !devices.contains(mount.device.as_slice());
        let left = if mount.pool.is_some() { &mut datasets_left } else { &mut disks_left };
        if is_new && *left > 0 && mounts_on_path.all(|mount| mount.is_local) && is_dir(path) {
            *left -= 1;
            devices.insert(&mount.device);
            selected.push(path.clone());
        }
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zfs_datasets_have_a_pool() {
        for (source, pool) in [("zfs tank", Some("tank")), ("zfs tank/home/ada", Some("tank")), ("xfs /dev/sda", None)]
        {
            let mut mounts = BTreeMap::new();
            add_mount(&mut mounts, format!("9 1 0:5 / /srv rw - {source} rw\n").as_bytes());
            assert_eq!(mounts[Path::new("/srv")].pool.as_deref(), pool);
        }
    }

    #[test]
    fn only_local_writable_disks_are_touched() {
        let table = [
            (1, "/", "overlay", "rw"),
            (2, "/srv/bound/home", "xfs", "rw"),
            (2, "/home", "xfs", "rw,noquota"),
            (3, r"/mnt/raw\040data", "btrfs", "rw"),
            (4, "/scratch", "ext4", "rw"),
            (5, "/archive", "ext4", "ro"),
            (6, "/net", "nfs4", "rw"),
            (7, "/net/cache", "ext4", "rw"),
            (8, "/covered", "ext4", "rw"),
            (9, "/covered", "fuse.sshfs", "rw"),
            (10, "/efi", "autofs", "rw"),
            (11, "/efi", "vfat", "rw"),
            (12, "/sys/firmware/efi/efivars", "efivarfs", "rw"),
            (13, "/dev", "devtmpfs", "rw"),
            (14, "/dev/shm", "tmpfs", "rw"),
            (15, "/run/user/1000", "tmpfs", "rw"),
        ];
        let mut mounts = BTreeMap::new();
        for (device, path, fs_type, options) in table {
            add_mount(&mut mounts, format!("9 1 0:{device} / {path} ro shared:1 - {fs_type} x {options}\n").as_bytes());
        }

        let selected = select(&mounts, &["/".into(), "/scratch/jobs".into()], |path| {
            assert!(!path.starts_with("/net") && !path.starts_with("/covered"));
            true
        });
        assert_eq!(selected, ["/home", "/dev/shm", "/mnt/raw data"].map(PathBuf::from));
        assert_eq!(
            select_all(&mounts, |_| true),
            ["/", "/home", "/scratch", "/dev/shm", "/mnt/raw data"].map(PathBuf::from)
        );
    }
}
