//! Counts logical CPUs and physical cores. Both counts are expensive on a large machine, so they are repeated only
//! when the set of online CPUs changes.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use super::cgroup::{count_processors, processor_ranges};
use super::machine::{LocalMachine, read, try_read};
use super::mounts::MountTable;
use super::source::{CachedFile, FileBackingKind, FileVersion, ReadContext, SingleEntryCache};

/// The CPU directory, relative to `/sys`.
pub(super) const CPU_DIRECTORY: &str = "devices/system/cpu";

/// The online CPUs of the whole machine, even inside a container.
pub(super) fn count_machine_cpus(machine: &LocalMachine, mounts: &MountTable) -> Option<u32> {
    let online_path = machine.sys.join(CPU_DIRECTORY).join("online");
    if !mounts.is_fuse(&online_path) {
        return count_processors(&read(&online_path)?);
    }

    // The list is on FUSE, so lxcfs has reduced it to the container's limit. The lists of the NUMA nodes are complete.
    if let Ok(nodes) = fs::read_dir(machine.sys.join("devices/system/node")) {
        let counts = nodes.flatten().filter_map(|node| count_processors(&read(&node.path().join("cpulist"))?));
        return counts.reduce(u32::saturating_add);
    }

    // A kernel without NUMA has only this list, which includes offline CPUs.
    fs::read_dir(machine.sys.join("bus/cpu/devices")).ok()?.count().try_into().ok()
}

/// The files that list the online and the allowed CPUs, in the form `0-3,7`.
#[derive(Debug)]
struct CpuListFiles {
    online: CachedFile,
    process_status_files: [CachedFile; 2],
}

impl CpuListFiles {
    fn new(machine: &LocalMachine) -> Self {
        Self {
            online: CachedFile::optional(machine.sys.join(CPU_DIRECTORY).join("online")),
            process_status_files: ["1/status", "self/status"].map(|file| CachedFile::optional(machine.proc.join(file))),
        }
    }

    /// The CPU affinity of init. If `ProtectProc` or `hidepid` hides init, the daemon's own affinity stands in for it,
    /// because it is inherited.
    fn allowed_cpus(&mut self, cx: &ReadContext<'_>) -> Option<String> {
        let status = self.process_status_files.iter_mut().find_map(|status| status.read_text(cx))?;
        status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).map(str::to_owned)
    }
}

/// A value that is cheap to read and changes whenever the number of CPUs in `cpuinfo` does.
#[derive(Debug, PartialEq)]
enum CpuinfoCacheKey {
    OnlineCpus(String),
    RegularFile(FileVersion),
}

/// Counts the CPUs that init of this machine or container may use.
#[derive(Debug)]
pub(super) struct LogicalCpuCounter {
    cpu_list_files: CpuListFiles,
    pub cpuinfo: CachedFile,
    stat: CachedFile,
    cpu_count: SingleEntryCache<CpuinfoCacheKey, u32>,
}

impl LogicalCpuCounter {
    pub fn new(machine: &LocalMachine) -> Self {
        let [cpuinfo, stat] = ["cpuinfo", "stat"].map(|file| CachedFile::required(machine.proc.join(file)));
        Self { cpu_list_files: CpuListFiles::new(machine), cpuinfo, stat, cpu_count: SingleEntryCache::default() }
    }

    pub fn read(&mut self, cx: &ReadContext<'_>) -> Option<u32> {
        // Choose the key under which the count is cached. lxcfs can change its `cpuinfo` at any time, so it gets none.
        let version = match self.cpuinfo.backing_kind() {
            Some(FileBackingKind::Kernel) | None => {
                self.cpu_list_files.online.read_text(cx).map(CpuinfoCacheKey::OnlineCpus)
            }
            Some(FileBackingKind::Regular) => {
                FileVersion::read(self.cpuinfo.path()).ok().flatten().map(CpuinfoCacheKey::RegularFile)
            }
            Some(FileBackingKind::Fuse) => None,
        };

        let count = |file: &mut CachedFile, is_cpu: fn(&[u8]) -> bool| {
            file.fold_lines(cx, |count: &mut u32, line| *count += u32::from(is_cpu(line))).filter(|count| *count > 0)
        };
        let cpu_count = self
            .cpu_count
            .get_or_compute(version, || count(&mut self.cpuinfo, |line| line.starts_with(b"processor")))
            // If `cpuinfo` lists no CPU, count the `cpuN` lines of `stat`.
            .or_else(|| count(&mut self.stat, |line| matches!(line, [b'c', b'p', b'u', b'0'..=b'9', ..])))?;

        let allowed_cpus = self.cpu_list_files.allowed_cpus(cx).and_then(|list| count_processors(&list));
        Some(cpu_count.min(allowed_cpus.unwrap_or(cpu_count)))
    }
}

/// Counts the cores that have at least one online, allowed hardware thread.
#[derive(Debug)]
pub(super) struct PhysicalCoreCounter {
    cpu_list_files: CpuListFiles,
    count: SingleEntryCache<(String, Option<String>), u32>,
}

impl PhysicalCoreCounter {
    pub fn new(machine: &LocalMachine) -> Self {
        Self { cpu_list_files: CpuListFiles::new(machine), count: SingleEntryCache::default() }
    }

    /// `None` if the topology is not visible.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> Option<u32> {
        let allowed_cpus = self.cpu_list_files.allowed_cpus(cx);
        let key = self.cpu_list_files.online.read_text(cx).map(|online| (online, allowed_cpus.clone()));
        let count =
            self.count.get_or_compute(key, || count_cores(&machine.sys.join(CPU_DIRECTORY), allowed_cpus.as_deref()));
        count.filter(|cores| *cores > 0)
    }
}

fn count_cores(directory: &Path, allowed_cpus: Option<&str>) -> Option<u32> {
    let allowed_cpus = allowed_cpus.and_then(processor_ranges);
    let cpu_number = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix("cpu")?.parse().ok();
    let is_allowed =
        |cpu: &u32| allowed_cpus.as_ref().is_none_or(|ranges| ranges.iter().any(|range| range.contains(cpu)));
    // Close the directory before opening its files, in case only one descriptor is free.
    let cpus: Vec<u32> = fs::read_dir(directory).ok()?.flatten().filter_map(cpu_number).filter(is_allowed).collect();

    let mut cores = BTreeSet::new();
    for cpu in cpus {
        match try_read(&directory.join(format!("cpu{cpu}/topology/thread_siblings_list"))) {
            Ok(siblings) => cores.insert(siblings),
            // Offline CPUs have no topology directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(_) => return None,
        };
    }
    u32::try_from(cores.len()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sensors::SystemdSlice;
    use crate::sensors::tests::with_read_context;

    #[test]
    fn hybrid_cpu_core_count_respects_affinity() {
        let root = tempfile::tempdir().unwrap();
        let machine = LocalMachine::new(root.path(), SystemdSlice::Host);
        let (directory, mut cores) = (machine.sys.join(CPU_DIRECTORY), PhysicalCoreCounter::new(&machine));
        let mut count = |minute: u64| with_read_context(minute * 60, |cx| cores.read(&machine, cx));
        assert_eq!(count(0), None);
        for (cpu, siblings) in ["0-1", "0-1", "2-3", "2-3", "4", "5"].into_iter().enumerate() {
            let topology_dir = directory.join(format!("cpu{cpu}/topology"));
            fs::create_dir_all(&topology_dir).unwrap();
            fs::write(topology_dir.join("thread_siblings_list"), siblings).unwrap();
        }
        fs::write(directory.join("online"), "0-5\n").unwrap();
        assert_eq!(count(1), Some(4));
        fs::remove_dir_all(directory.join("cpu4/topology")).unwrap();
        assert_eq!(count(2), Some(4), "cached while the same CPUs are online");
        fs::write(directory.join("online"), "0-3,5\n").unwrap();
        assert_eq!(count(3), Some(3));
        fs::create_dir(root.path().join("1")).unwrap();
        fs::write(root.path().join("1/status"), "Cpus_allowed_list:\t0-1,5\n").unwrap();
        assert_eq!(count(4), Some(2));
    }
}
