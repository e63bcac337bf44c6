//! Reads the usage of a container with CPU or memory limits from its cgroup files, because `/proc` there describes the
//! whole machine.

mod load;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::cgroup::{CgroupVersion, Cgroups};
use super::machine::{LocalMachine, read};
use super::mounts::{MountTable, MountWatcher};
use super::procfs::{CpuTicks, MemoryUse, named_number};
use super::source::{CachedFile, OpenFileLimit, ReadContext};
use crate::model::Timestamp;
use crate::os::{clock, sysconf};
pub(super) use load::LoadEstimator;

/// A container's capacity and its cgroup directories. In cgroup version 2, the directories are all the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    pub(super) version: CgroupVersion,
    pub(super) cpu_dir: PathBuf,
    pub(super) cpu_time_dir: PathBuf,
    pub(super) memory_dir: PathBuf,
    pub(super) io_dir: PathBuf,
    /// Zero if it is unknown.
    pub(super) cores: u32,
    /// Whether its CPUs are limited. If not, it competes for all CPUs, so its load, utilisation and CPU pressure are
    /// the machine's.
    pub(crate) has_cpu_limit: bool,
    pub(super) memory_kib: Option<u64>,
}

impl Container {
    /// The container of this process, if it has limits.
    #[must_use]
    pub fn find(machine: &LocalMachine) -> Option<Self> {
        let open_file_limit = &OpenFileLimit::default();
        let cx = ReadContext { now: clock::now(), mounts: &MountTable::default(), open_file_limit, may_block: true };
        let mounts = &MountWatcher::new(machine.proc.join("self/mountinfo")).read(machine, &cx);

        let mut cgroups = Cgroups::new(machine);
        cgroups.read(machine, &ReadContext { mounts, ..cx });
        cgroups.container().as_deref().cloned()
    }

    pub(super) fn cpu_nanoseconds(&self) -> Counter {
        match self.version {
            CgroupVersion::V1 => Counter::new(self.cpu_time_dir.join("cpuacct.usage"), "", 1),
            CgroupVersion::V2 => Counter::new(self.cpu_time_dir.join("cpu.stat"), "usage_usec ", 1_000),
        }
    }

    /// The time in which tasks waited for the next CPU quota, summed over all CPUs.
    fn throttled_nanoseconds(&self) -> Counter {
        match self.version {
            CgroupVersion::V1 => Counter::new(self.cpu_dir.join("cpu.stat"), "throttled_time ", 1),
            CgroupVersion::V2 => Counter::new(self.cpu_dir.join("cpu.stat"), "throttled_usec ", 1_000),
        }
    }

    pub(super) fn oom_kills(&self) -> Counter {
        match self.version {
            CgroupVersion::V1 => Counter::new(self.memory_dir.join("memory.oom_control"), "oom_kill ", 1),
            CgroupVersion::V2 => Counter::new(self.memory_dir.join("memory.events"), "oom_kill ", 1),
        }
    }

    pub(super) fn swap_bytes(&self) -> Counter {
        match self.version {
            CgroupVersion::V1 => Counter::new(self.memory_dir.join("memory.stat"), "total_swap ", 1),
            CgroupVersion::V2 => Counter::new(self.memory_dir.join("memory.swap.current"), "", 1),
        }
    }

    /// Version 1 has no such file, so the pressure is unknown there.
    pub(super) fn pressure_path(&self, resource: &str) -> PathBuf {
        self.cpu_time_dir.join(format!("{resource}.pressure"))
    }

    /// The CPU time that the container has used by `now`, and that which it could have used.
    pub(super) fn to_cpu_ticks(&self, busy_nanoseconds: u64, now: Timestamp) -> CpuTicks {
        let to_ticks = |time: Duration| (time.as_secs_f64() * sysconf::ticks_per_second() as f64) as u64;
        CpuTicks {
            busy: to_ticks(Duration::from_nanos(busy_nanoseconds)),
            total: to_ticks(now.since(Timestamp::default())).saturating_mul(self.cores.into()),
        }
    }

    pub(super) fn read_cpu_ticks(&self, now: Timestamp) -> Option<CpuTicks> {
        let counter = self.cpu_nanoseconds();
        Some(self.to_cpu_ticks(counter.parse(&read(counter.file.path())?)?, now))
    }

    pub(super) fn read_memory_use(&self, machine_kib: u64) -> Option<MemoryUse> {
        let usage = named_number(&read(&self.memory_dir.join(self.version.memory_usage_file()))?, "")?;
        let stat = read(&self.memory_dir.join("memory.stat"))?;
        let names = match self.version {
            CgroupVersion::V1 => ["total_rss ", "total_shmem ", "total_mapped_file "],
            CgroupVersion::V2 => ["anon ", "shmem ", "file_mapped "],
        };

        let [anonymous_kib, shared_kib, mapped_kib] = names.map(|name| Some(named_number(&stat, name)? >> 10));
        Some(MemoryUse {
            total_kib: self.memory_kib.unwrap_or(machine_kib).min(machine_kib),
            used_kib: usage.saturating_sub(self.version.cache_bytes(&stat)) >> 10,
            anonymous_kib,
            shared_kib,
            mapped_kib,
        })
    }

    pub(super) fn process_ids(&self) -> BTreeSet<u32> {
        let mut ids = BTreeSet::new();
        let mut dirs = vec![self.cpu_time_dir.clone()];
        while let Some(dir) = dirs.pop() {
            let list = read(&dir.join("cgroup.procs")).unwrap_or_default();
            ids.extend(list.lines().filter_map(|line| line.parse::<u32>().ok()));

            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            dirs.extend(
                entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()),
            );
        }
        ids
    }
}

/// One number in a kernel file.
#[derive(Debug)]
pub(super) struct Counter {
    pub file: CachedFile,
    /// What precedes the number on its line.
    name: &'static str,
    factor: u64,
}

impl Counter {
    pub fn new(path: PathBuf, name: &'static str, factor: u64) -> Self {
        Self { file: CachedFile::optional(path), name, factor }
    }

    pub fn read(&mut self, cx: &ReadContext<'_>) -> Option<u64> {
        let text = self.file.read_text(cx)?;
        self.parse(&text)
    }

    fn parse(&self, text: &str) -> Option<u64> {
        named_number(text, self.name)?.checked_mul(self.factor)
    }
}
