//! Reads the byte counters of disks and network interfaces. Only the lowest layer counts, because partitions, device
//! mapper, RAID, bonds, bridges and tunnels repeat its bytes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::os::net::links::is_stacked;
use crate::sensors::cgroup::CgroupVersion;
use crate::sensors::container::Container;
use crate::sensors::machine::{LocalMachine, read};
use crate::sensors::source::{CachedFile, ReadContext, SingleEntryCache};

/// `diskstats` uses this unit for every device.
const SECTOR_BYTES: u64 = 512;

/// The incoming and outgoing bytes of each device.
pub(super) type ByteCounters = BTreeMap<String, (u64, u64)>;

/// A kernel file with a line for each device, and the functions that interpret its format.
#[derive(Debug)]
pub(super) struct DeviceTable {
    file: CachedFile,
    sysfs_dir: PathBuf,
    parse_name: fn(&str) -> Option<&str>,
    parse_bytes: fn(&str) -> Option<(u64, u64)>,
    /// Given `sysfs_dir` and the device names, returns whether each device counts.
    select: fn(&Path, &[&str]) -> Vec<bool>,
    /// The last result of `select`. sysfs is consulted again only if the names change.
    selection: SingleEntryCache<String, Vec<bool>>,
}

impl DeviceTable {
    pub fn disks(machine: &LocalMachine) -> Self {
        Self {
            file: CachedFile::optional(machine.proc.join("diskstats")),
            sysfs_dir: machine.sys.join("block"),
            parse_name: |line| line.split_ascii_whitespace().nth(2),
            parse_bytes: |line| {
                Some((column(line, 5)?.checked_mul(SECTOR_BYTES)?, column(line, 9)?.checked_mul(SECTOR_BYTES)?))
            },
            select: select_disks,
            selection: SingleEntryCache::default(),
        }
    }

    pub fn container_disks(machine: &LocalMachine, container: &Container) -> Self {
        // A line is `8:0 rbytes=1 wbytes=2 ...`.
        let table = Self {
            file: CachedFile::optional(container.io_dir.join("io.stat")),
            sysfs_dir: machine.sys.join("dev/block"),
            parse_name: |line| line.split_once(" rbytes=")?.0.split_ascii_whitespace().next_back(),
            parse_bytes: |line| column(line.split_once("rbytes=")?.1, 0).zip(column(line.split_once("wbytes=")?.1, 0)),
            select: select_numbered_disks,
            selection: SingleEntryCache::default(),
        };
        match container.version {
            CgroupVersion::V2 => table,
            // A line is `8:0 Read 1`.
            CgroupVersion::V1 => Self {
                file: CachedFile::optional(container.io_dir.join("blkio.throttle.io_service_bytes_recursive")),
                parse_name: |line| Some(line.rsplit_once(' ')?.0),
                parse_bytes: |line| match line.split(' ').nth(1)? {
                    "Read" => Some((column(line, 2)?, 0)),
                    "Write" => Some((0, column(line, 2)?)),
                    _ => None,
                },
                ..table
            },
        }
    }

    pub fn interfaces(machine: &LocalMachine) -> Self {
        Self {
            file: CachedFile::optional(machine.proc.join("net/dev")),
            sysfs_dir: machine.sys.join("class/net"),
            parse_name: |line| Some(line.split_once(':')?.0.trim_start()),
            parse_bytes: |line| {
                let (_, counters) = line.split_once(':')?;
                column(counters, 0).zip(column(counters, 8))
            },
            select: select_interfaces,
            selection: SingleEntryCache::default(),
        }
    }

    pub fn read(&mut self, cx: &ReadContext<'_>) -> ByteCounters {
        let text = self.file.read_text(cx).unwrap_or_default();
        let (names, lines): (Vec<&str>, Vec<&str>) =
            text.lines().filter_map(|line| Some(((self.parse_name)(line)?, line))).unzip();
        let selection =
            self.selection.get_or_compute(Some(names.join(" ")), || Some((self.select)(&self.sysfs_dir, &names)));

        let mut counters = ByteCounters::new();
        for ((name, line), is_selected) in names.into_iter().zip(lines).zip(selection.unwrap_or_default()) {
            if is_selected && let Some(bytes) = (self.parse_bytes)(line) {
                counters.insert(name.to_owned(), bytes);
            }
        }
        counters
    }
}

fn column(line: &str, index: usize) -> Option<u64> {
    line.split_ascii_whitespace().nth(index)?.parse().ok()
}

/// Selects the disks that have hardware behind them. A multipath NVMe disk is skipped, because its paths count instead.
fn select_disks(dir: &Path, names: &[&str]) -> Vec<bool> {
    let multipath_disks: Vec<String> = names.iter().copied().filter_map(disk_of_nvme_path).collect();
    let is_hardware = |name: &str| dir.join(name.replace('/', "!")).join("device").exists();
    names.iter().map(|name| is_hardware(name) && !multipath_disks.iter().any(|disk| disk == name)).collect()
}

/// Selects the hardware disks from a cgroup's list, whose names begin with a device number such as `8:0`.
fn select_numbered_disks(dir: &Path, names: &[&str]) -> Vec<bool> {
    names.iter().map(|name| dir.join(name.split(' ').next().unwrap_or(name)).join("device").exists()).collect()
}

/// For example, `nvme0c1n2` is a path to `nvme0n2`.
fn disk_of_nvme_path(name: &str) -> Option<String> {
    let (subsystem, rest) = name.strip_prefix("nvme")?.split_once('c')?;
    let (_, namespace) = rest.split_once('n')?;
    Some(format!("nvme{subsystem}n{namespace}"))
}

fn select_interfaces(dir: &Path, names: &[&str]) -> Vec<bool> {
    let is_hardware = |name: &&str| dir.join(name).join("device").exists() && !is_stacked(&dir.join(name));
    let selection: Vec<bool> = names.iter().map(is_hardware).collect();
    if selection.contains(&true) {
        return selection;
    }

    names.iter().map(|name| is_container_uplink(dir, name)).collect()
}

/// A container has no hardware, and reaches its host through a plain virtual Ethernet link.
fn is_container_uplink(dir: &Path, name: &str) -> bool {
    // These lead to nested containers and virtual machines, or repeat another interface's traffic.
    if ["veth", "vnet", "ifb"].iter().any(|prefix| name.starts_with(prefix)) {
        return false;
    }

    let interface = dir.join(name);
    let is_ethernet = read(&interface.join("type")).is_some_and(|kind| kind.trim() == "1");
    // Bridges, bonds, VLANs and VXLANs declare a type.
    let is_plain = read(&interface.join("uevent")).is_none_or(|uevent| !uevent.contains("DEVTYPE="));
    is_ethernet && is_plain && !is_stacked(&interface)
}
