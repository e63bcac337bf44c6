//! Reads the CPU and memory limits of a container or of login sessions, from cgroups version 1 and 2. They cap the
//! cores and memory that this host reports.
//!
//! The tightest limit from two places applies: the root of each mounted hierarchy, which inside a container is the
//! container's own cgroup, and the systemd slices that hold logins. The limits of the daemon's own service are ignored,
//! because they do not apply to other processes. A missing or unreadable limit counts as no limit
//! (docs/internals/failures.md).

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use procfs::process::MountInfo;
use procfs::{FromRead, ProcessCGroups};

use super::container::Container;
use super::cpus::count_machine_cpus;
use super::machine::{LocalMachine, SystemdSlice, to_ascii};
use super::mounts::{MountTable, MountWatcher};
use super::procfs::named_number;
use super::source::{CachedFile, ReadContext};
use crate::model::Timestamp;

/// Under a memory limit, usage is read for every sample, but the limits themselves at most this often.
const LIMITS_REFRESH_PERIOD: Duration = Duration::from_secs(5);

/// Version 1 reports "no limit" as a number just below 2^63.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// Resource limits; `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CgroupLimits {
    /// CPUs, rounded up.
    pub cores: Option<u32>,
    /// Memory in KiB.
    pub memory_kib: Option<u64>,
    /// Unused memory in KiB. Caches count as available, as in `MemAvailable`.
    pub memory_available_kib: Option<u64>,
}

impl CgroupLimits {
    fn min_per_resource(self, other: Self) -> Self {
        fn min_option<T: Ord>(a: Option<T>, b: Option<T>) -> Option<T> {
            a.into_iter().chain(b).min()
        }

        Self {
            cores: min_option(self.cores, other.cores),
            memory_kib: min_option(self.memory_kib, other.memory_kib),
            memory_available_kib: min_option(self.memory_available_kib, other.memory_available_kib),
        }
    }
}

/// The cgroups whose limits apply to users' jobs.
#[derive(Debug)]
pub(super) struct Cgroups {
    cgroup_membership: CachedFile,
    /// The `mountinfo` of a mock `/proc`.
    mock_mounts: Option<MountWatcher>,
    /// The membership and mounts from which the controllers were derived.
    last_cgroup_and_mount_state: (String, MountTable),
    hierarchies: Vec<CgroupHierarchy>,
    /// The controllers at the root of each visible hierarchy. In a container, these hold the container's limits.
    root_controllers: Vec<Controller>,
    slice_controllers: Vec<Controller>,
    /// The limits from which `container` was derived.
    root_limits: Option<CgroupLimits>,
    container: Option<Arc<Container>>,
    configured_limits: CgroupLimits,
    limits_read_at: Option<Timestamp>,
}

impl Cgroups {
    pub fn new(machine: &LocalMachine) -> Self {
        Self {
            cgroup_membership: CachedFile::optional(machine.proc.join("self/cgroup")),
            mock_mounts: (!machine.uses_real_proc).then(|| MountWatcher::new(machine.proc.join("self/mountinfo"))),
            last_cgroup_and_mount_state: Default::default(),
            hierarchies: Vec::new(),
            root_controllers: Vec::new(),
            slice_controllers: Vec::new(),
            root_limits: None,
            container: None,
            configured_limits: CgroupLimits::default(),
            limits_read_at: None,
        }
    }

    /// Whether available memory depends on the usage of a cgroup.
    pub fn has_memory_limit(&self) -> bool {
        self.configured_limits.memory_kib.is_some()
    }

    /// The container with limits that the last read found.
    pub fn container(&self) -> Option<Arc<Container>> {
        self.container.clone()
    }

    /// The tightest of all limits.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> CgroupLimits {
        if self.limits_read_at.is_none_or(|last_read| cx.now.since(last_read) >= LIMITS_REFRESH_PERIOD) {
            self.discover_controllers(machine, cx);
            let root_limits = read_limits(&mut self.root_controllers, cx);
            if self.root_limits.replace(root_limits) != Some(root_limits) {
                self.container = self.find_container(machine, root_limits, cx).map(Arc::new);
            }
            self.configured_limits = root_limits.min_per_resource(read_limits(&mut self.slice_controllers, cx));
            self.limits_read_at = Some(cx.now);
        }

        let controllers = self.root_controllers.iter_mut().chain(&mut self.slice_controllers);
        let available = controllers.filter_map(|controller| controller.available_kib(cx));
        CgroupLimits { memory_available_kib: available.min(), ..self.configured_limits }
    }

    /// Describes the container that has the root `limits`. Returns `None` on a whole machine, in a container without
    /// limits, and if the container's CPU time cannot be read.
    fn find_container(&self, machine: &LocalMachine, limits: CgroupLimits, cx: &ReadContext<'_>) -> Option<Container> {
        if limits == CgroupLimits::default() {
            return None;
        }
        let hierarchy_of = |name| self.hierarchies.iter().find(|hierarchy| hierarchy.controllers.contains(&name));
        let cpu_time = hierarchy_of("cpuacct")?;
        let dir_of = |name| hierarchy_of(name).unwrap_or(cpu_time).mount_point.clone();

        let (_, mounts) = &self.last_cgroup_and_mount_state;
        let online = count_machine_cpus(machine, mounts);

        // Having fewer CPUs than are online does not prove a limit, because a whole machine may have isolated CPUs. A
        // limit file must exist too. In version 2, the machine's root cgroup has none.
        let has_fewer_cpus = limits.cores.is_some_and(|cores| cores < online.unwrap_or(u32::MAX));
        let limit_files = [("cpu", "cpu.max"), ("cpu", "cpu.cfs_quota_us"), ("cpuset", "cpuset.cpus")];
        let has_cpu_limit = has_fewer_cpus && limit_files.iter().any(|(name, file)| dir_of(name).join(file).exists());
        if !has_cpu_limit && limits.memory_kib.is_none() {
            return None;
        }

        let container = Container {
            version: cpu_time.version,
            cpu_dir: dir_of("cpu"),
            cpu_time_dir: cpu_time.mount_point.clone(),
            memory_dir: dir_of("memory"),
            io_dir: dir_of("blkio"),
            cores: limits.cores.into_iter().chain(online).min().unwrap_or(0),
            has_cpu_limit,
            memory_kib: limits.memory_kib,
        };
        container.read_cpu_ticks(cx.now)?;
        Some(container)
    }

    /// Finds the controllers again if this process has moved or the mounts have changed.
    fn discover_controllers(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) {
        let Some(cgroup_membership) = self.cgroup_membership.read_text(cx) else { return };
        let mounts = self.mock_mounts.as_mut().map_or_else(|| cx.mounts.clone(), |watch| watch.read(machine, cx));
        let current = (cgroup_membership, mounts);
        if current == self.last_cgroup_and_mount_state {
            return;
        }

        self.last_cgroup_and_mount_state = current;
        self.hierarchies.clear();
        self.root_controllers.clear();
        self.slice_controllers.clear();
        self.root_limits = None;

        let (cgroup_membership, mounts) = &self.last_cgroup_and_mount_state;
        let Ok(process_cgroups) = ProcessCGroups::from_read(cgroup_membership.as_bytes()) else { return };
        for hierarchy in
            mounts.cgroup_lines().filter_map(|line| CgroupHierarchy::parse(&to_ascii(line.to_vec()), &process_cgroups))
        {
            self.root_controllers.extend(hierarchy.controllers_in(&hierarchy.mount_point));
            for group in hierarchy.slice_dirs(machine.slice) {
                self.slice_controllers.extend(hierarchy.controllers_in(&group));
            }
            self.hierarchies.push(hierarchy);
        }
    }
}

fn read_limits(controllers: &mut [Controller], cx: &ReadContext<'_>) -> CgroupLimits {
    let limits = controllers.iter_mut().map(|controller| controller.read_limit(cx));
    limits.fold(CgroupLimits::default(), CgroupLimits::min_per_resource)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CgroupVersion {
    V1,
    V2,
}

impl CgroupVersion {
    pub fn memory_usage_file(self) -> &'static str {
        match self {
            Self::V1 => "memory.usage_in_bytes",
            Self::V2 => "memory.current",
        }
    }

    /// The part of the usage that the kernel can reclaim.
    pub fn cache_bytes(self, memory_stat: &str) -> u64 {
        let names: &[&str] = match self {
            Self::V1 => &["total_inactive_file ", "total_active_file "],
            Self::V2 => &["inactive_file ", "active_file ", "slab_reclaimable "],
        };
        names.iter().filter_map(|name| named_number(memory_stat, name)).fold(0, u64::saturating_add)
    }
}

/// A mounted cgroup hierarchy.
#[derive(Debug)]
struct CgroupHierarchy {
    version: CgroupVersion,
    mount_point: PathBuf,
    /// The controllers that may be attached to it.
    controllers: Vec<&'static str>,
    /// The cgroup of this process, relative to the mount point.
    process_cgroup_path: String,
}

impl CgroupHierarchy {
    /// Parses a line of `mountinfo`. `None` unless it is a cgroup mount that contains this process.
    fn parse(line: &str, process_cgroups: &ProcessCGroups) -> Option<Self> {
        let mount = MountInfo::from_line(line).ok()?;
        let version = match mount.fs_type.as_str() {
            "cgroup" => CgroupVersion::V1,
            "cgroup2" => CgroupVersion::V2,
            _ => return None,
        };

        // Version 2 has the controllers that no version 1 hierarchy has taken.
        let hierarchy_has_controller = |name: &&str| match version {
            CgroupVersion::V1 => mount.super_options.contains_key(*name),
            CgroupVersion::V2 => {
                !process_cgroups.0.iter().flat_map(|group| &group.controllers).any(|attached| attached == name)
            }
        };
        let controllers =
            ["cpu", "cpuacct", "cpuset", "memory", "blkio"].into_iter().filter(hierarchy_has_controller).collect();

        let process_cgroup = process_cgroups.0.iter().find(|group| match version {
            CgroupVersion::V1 => group.controllers.iter().any(|name| mount.super_options.contains_key(name)),
            CgroupVersion::V2 => group.hierarchy == 0,
        })?;
        // A container may mount only a subtree. The process must be inside it: `/a/b` is in `/a`, but `/ab` is not.
        let process_cgroup_path = process_cgroup.pathname.strip_prefix(mount.root.trim_end_matches('/'))?;
        if !process_cgroup_path.is_empty() && !process_cgroup_path.starts_with('/') {
            return None;
        }

        Some(Self {
            version,
            controllers,
            mount_point: mount.mount_point,
            process_cgroup_path: process_cgroup_path.to_owned(),
        })
    }

    fn controllers_in(&self, group: &Path) -> Vec<Controller> {
        self.controllers.iter().filter_map(|name| Controller::new(self.version, name, group)).collect()
    }

    /// The cgroups below the root whose limits count. The system daemon uses `user.slice`, where every login lands. A
    /// user's own daemon uses it only if it runs there, and adds its user's slice, such as `user-1000.slice`.
    fn slice_dirs(&self, slice: SystemdSlice) -> Vec<PathBuf> {
        let mut cgroup_dirs = Vec::new();
        if slice == SystemdSlice::Host {
            cgroup_dirs.push(self.mount_point.join("user.slice"));
        }

        let mut parts = self.process_cgroup_path.split('/').skip(1);
        if let (SystemdSlice::User, Some(user_slice @ "user.slice"), Some(user)) = (slice, parts.next(), parts.next()) {
            let user_slice = self.mount_point.join(user_slice);
            if user.starts_with("user-") && user.ends_with(".slice") {
                cgroup_dirs.push(user_slice.join(user));
            }
            cgroup_dirs.push(user_slice);
        }
        cgroup_dirs
    }
}

/// The files of one controller in one cgroup.
#[derive(Debug)]
enum Controller {
    CpuV1 { quota: CachedFile, period: CachedFile },
    CpuV2(CachedFile),
    Cpuset(CachedFile),
    Memory { limits: Vec<CachedFile>, limit: Option<u64>, usage: CachedFile, stat: CachedFile, version: CgroupVersion },
}

impl Controller {
    fn new(version: CgroupVersion, name: &str, group: &Path) -> Option<Self> {
        let file = |name: &str| CachedFile::optional(group.join(name));
        let memory = |limits: &[&str]| Self::Memory {
            limits: limits.iter().copied().map(file).collect(),
            limit: None,
            usage: file(version.memory_usage_file()),
            stat: file("memory.stat"),
            version,
        };

        Some(match (version, name) {
            (CgroupVersion::V1, "cpu") => {
                Self::CpuV1 { quota: file("cpu.cfs_quota_us"), period: file("cpu.cfs_period_us") }
            }
            (CgroupVersion::V2, "cpu") => Self::CpuV2(file("cpu.max")),
            (CgroupVersion::V1, "cpuset") => Self::Cpuset(file("cpuset.effective_cpus")),
            (CgroupVersion::V2, "cpuset") => Self::Cpuset(file("cpuset.cpus.effective")),
            (CgroupVersion::V1, "memory") => memory(&["memory.limit_in_bytes"]),
            // Above memory.high the kernel throttles a job so hard that the memory is of no use.
            (CgroupVersion::V2, "memory") => memory(&["memory.max", "memory.high"]),
            _ => return None,
        })
    }

    fn read_limit(&mut self, cx: &ReadContext<'_>) -> CgroupLimits {
        let cores = match self {
            Self::CpuV1 { quota, period } => {
                quota.read_number(cx).and_then(|quota| quota_to_cores(quota, period.read_number(cx)?))
            }
            Self::CpuV2(max) => max.read_text(cx).and_then(|text| {
                let (quota, period) = text.trim().split_once(' ')?;
                quota_to_cores(quota.parse().ok()?, period.parse().ok()?)
            }),
            Self::Cpuset(cpus) => cpus.read_text(cx).and_then(|list| count_processors(&list)),
            Self::Memory { limits, limit, .. } => {
                *limit = limits
                    .iter_mut()
                    .filter_map(|file| file.read_number(cx))
                    .min()
                    .filter(|bytes| *bytes < UNLIMITED_BYTES);
                return CgroupLimits { memory_kib: limit.map(|bytes| bytes >> 10), ..CgroupLimits::default() };
            }
        };
        CgroupLimits { cores, ..CgroupLimits::default() }
    }

    /// The memory left under this controller's limit, if it has one.
    fn available_kib(&mut self, cx: &ReadContext<'_>) -> Option<u64> {
        let Self::Memory { limit: Some(limit), usage, stat, version, .. } = self else { return None };
        let usage = usage.read_number(cx)?;
        let page_cache_bytes = version.cache_bytes(&stat.read_text(cx).unwrap_or_default());
        Some(limit.saturating_sub(usage.saturating_sub(page_cache_bytes)) >> 10)
    }
}

fn quota_to_cores(quota: u64, period: u64) -> Option<u32> {
    if period == 0 {
        return None;
    }
    u32::try_from(quota.div_ceil(period).max(1)).ok()
}

/// Counts the CPUs in a list like `0-3,7`. `None` if the list is empty or invalid.
pub(super) fn count_processors(list: &str) -> Option<u32> {
    let add = |sum: u32, range: &RangeInclusive<u32>| sum.checked_add(range.end() - range.start())?.checked_add(1);
    processor_ranges(list)?.iter().try_fold(0, add)
}

/// Parses a CPU list like `0-3,7`.
pub(super) fn processor_ranges(list: &str) -> Option<Vec<RangeInclusive<u32>>> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<u32>().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
    };
    list.trim().split(',').map(range).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::sensors::tests::with_read_context;

    /// Checks the limits found in a mock directory tree.
    #[track_caller]
    fn assert_limits(
        cgroup_membership: &str,
        mounts: &[&str],
        slice: SystemdSlice,
        files: &[(&str, &str)],
        expected: CgroupLimits,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().to_str().unwrap();
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("proc/self/cgroup", cgroup_membership);
        write("proc/self/mountinfo", &mounts.join("\n").replace("ROOT", root));
        files.iter().for_each(|(name, text)| write(name, text));
        let machine = LocalMachine::new(&dir.path().join("proc"), slice);
        assert_eq!(with_read_context(0, |cx| Cgroups::new(&machine).read(&machine, cx)), expected);
    }

    const CGROUP2_MOUNT: &str = "30 23 0:26 / ROOT/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    #[test]
    fn reads_cgroup_v2_container_limits() {
        assert_limits(
            "0::/\n",
            &["22 1 8:1 / / rw - ext4 /dev/sda1 rw", CGROUP2_MOUNT],
            SystemdSlice::Host,
            &[
                ("cgroup/cpu.max", "150000 100000\n"),
                ("cgroup/cpuset.cpus.effective", "0-3,8\n"),
                ("cgroup/memory.max", "1073741824\n"),
                ("cgroup/memory.current", "536870912\n"),
                ("cgroup/memory.stat", "anon 1\ninactive_file 134217728\nactive_file 0\nslab_reclaimable 0\n"),
            ],
            CgroupLimits { cores: Some(2), memory_kib: Some(1 << 20), memory_available_kib: Some(640 << 10) },
        );
    }

    #[test]
    fn reads_cgroup_v1_container_limits() {
        let mount = |name: &str| format!("30 23 0:26 /docker/ab ROOT/{name} ro - cgroup cgroup rw,{name}");
        assert_limits(
            "5:memory:/docker/ab\n4:cpu,cpuacct:/docker/ab\n",
            &[&mount("memory"), &mount("cpu")],
            SystemdSlice::Host,
            &[
                ("cpu/cpu.cfs_quota_us", "400000"),
                ("cpu/cpu.cfs_period_us", "100000"),
                ("memory/memory.limit_in_bytes", "2147483648"),
            ],
            CgroupLimits { cores: Some(4), memory_kib: Some(2 << 20), memory_available_kib: None },
        );
    }

    #[test]
    fn ignores_limits_of_own_systemd_service() {
        assert_limits(
            "0::/system.slice/peermon.service\n",
            &[CGROUP2_MOUNT],
            SystemdSlice::User,
            &[
                ("cgroup/system.slice/memory.max", "1024"),
                ("cgroup/system.slice/peermon.service/memory.max", "1024"),
                ("cgroup/system.slice/peermon.service/cpu.max", "1 100000"),
            ],
            CgroupLimits::default(),
        );
    }

    #[test]
    fn user_slice_limits_apply_only_to_per_user_daemon() {
        let cgroup_membership = "0::/user.slice/user-7.slice/user@7.service/app.slice/peermon.service\n";
        let files = [
            ("cgroup/user.slice/user-7.slice/memory.max", "1048576"),
            ("cgroup/user.slice/user-7.slice/user@7.service/memory.max", "1024"),
        ];
        let expected = CgroupLimits { memory_kib: Some(1024), ..CgroupLimits::default() };
        assert_limits(cgroup_membership, &[CGROUP2_MOUNT], SystemdSlice::User, &files, expected);
        assert_limits(cgroup_membership, &[CGROUP2_MOUNT], SystemdSlice::Host, &files, CgroupLimits::default());
    }

    #[test]
    fn system_daemon_reports_limits_of_top_level_user_slice() {
        let files = [
            ("cgroup/user.slice/memory.max", "10240"),
            ("cgroup/user.slice/memory.high", "6144"),
            ("cgroup/user.slice/memory.current", "1024"),
            ("cgroup/user.slice/cpu.max", "400000 100000"),
        ];
        let expected = CgroupLimits { cores: Some(4), memory_kib: Some(6), memory_available_kib: Some(5) };
        assert_limits("0::/system.slice/peermon.service\n", &[CGROUP2_MOUNT], SystemdSlice::Host, &files, expected);
    }

    #[test]
    fn missing_or_invalid_limit_means_unlimited() {
        let files = [("cgroup/cpu.max", "max 100000\n"), ("cgroup/memory.max", "max\n")];
        assert_limits("0::/\n", &[CGROUP2_MOUNT], SystemdSlice::Host, &files, CgroupLimits::default());
        let files = [("cgroup/cpu.max", "1 0"), ("cgroup/memory.max", "lots"), ("cgroup/cpuset.cpus.effective", "3-1")];
        assert_limits("0::/\n", &[CGROUP2_MOUNT], SystemdSlice::Host, &files, CgroupLimits::default());
        assert_limits(
            "nonsense",
            &[CGROUP2_MOUNT, "more nonsense"],
            SystemdSlice::Host,
            &files,
            CgroupLimits::default(),
        );
    }

    #[test]
    fn ignores_bind_mount_of_unrelated_cgroup() {
        let mount = "30 23 0:26 /machine.slice/x ROOT/cgroup rw - cgroup2 cgroup2 rw";
        assert_limits(
            "0::/\n",
            &[mount],
            SystemdSlice::Host,
            &[("cgroup/memory.max", "1024")],
            CgroupLimits::default(),
        );
    }
}
