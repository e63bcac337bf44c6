//! Reads load, CPU time, uptime and memory from `/proc`.

use std::path::Path;
use std::time::Duration;

use procfs::{FromRead, LoadAverage, Uptime};

use super::cgroup::CgroupLimits;
use super::container::{Container, Counter};
use super::source::{CachedFile, ReadContext};
use crate::os::sysconf;

/// The number after `name`, in a file with one name and value on each line.
pub(super) fn named_number(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

/// Parses the 1-minute load, in hundredths.
pub(super) fn parse_load1(loadavg: &str) -> Option<u32> {
    let one_minute_load = LoadAverage::from_read(loadavg.as_bytes()).ok()?.one;
    let hundredths = (f64::from(one_minute_load) * 100.0).round();
    (0.0..=f64::from(u32::MAX)).contains(&hundredths).then_some(hundredths as u32)
}

/// Parses `/proc/uptime`.
pub(super) fn parse_uptime(text: &str) -> Option<Duration> {
    let seconds = Uptime::from_read(text.as_bytes()).ok()?.uptime;
    // More than a century is invalid.
    (0.0..3.2e9).contains(&seconds).then(|| Duration::from_secs_f64(seconds))
}

/// The time of all CPUs together, in clock ticks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CpuTicks {
    pub busy: u64,
    pub total: u64,
}

impl CpuTicks {
    /// Parses the first line of `/proc/stat`. Its guest times are already part of the user times.
    pub fn parse(stat: &str) -> Option<Self> {
        let mut words = stat.lines().next()?.strip_prefix("cpu ")?.split_ascii_whitespace();
        let [user, nice, system, idle, iowait, irq, softirq, steal] =
            std::array::from_fn(|_| words.next()?.parse::<u64>().ok());
        let busy = [user?, nice?, system?, irq?, softirq?].into_iter().try_fold(0, u64::checked_add)?;
        let total = [idle?, iowait?, steal?].into_iter().try_fold(busy, u64::checked_add)?;
        Some(Self { busy, total })
    }

    /// `None` if the counters were reset.
    pub fn since(self, earlier: Self) -> Option<Self> {
        Some(Self { busy: self.busy.checked_sub(earlier.busy)?, total: self.total.checked_sub(earlier.total)? })
    }

    pub fn busy_percent(self) -> Option<u8> {
        (self.total > 0).then(|| (100.0 * self.busy as f64 / self.total as f64).round().min(100.0) as u8)
    }

    /// The mean number of CPUs that were busy if `ticks` were spent during `elapsed`.
    pub fn to_cpu_hundredths(ticks: u64, elapsed: Duration) -> u32 {
        (100.0 * ticks as f64 / sysconf::ticks_per_second() as f64 / elapsed.as_secs_f64()).round() as u32
    }
}

/// The part of the ZFS cache (ARC) that is released under memory pressure. `MemAvailable` does not include it.
fn reclaimable_zfs_cache_kib(text: &str, total_kib: u64) -> Option<u64> {
    let field_kib = |name: &str| {
        let line = text.lines().find(|line| line.split_whitespace().next() == Some(name))?;
        Some(line.split_whitespace().nth(2)?.parse::<u64>().ok()? >> 10)
    };
    // Under lxcfs, meminfo describes the container while arcstats still describes the whole machine.
    if field_kib("memory_all_bytes").is_some_and(|machine_kib| total_kib < machine_kib - machine_kib / 100) {
        return None;
    }
    field_kib("size")?.checked_sub(field_kib("c_min")?)
}

/// The files that report memory.
#[derive(Debug)]
pub(super) struct MemoryFiles {
    meminfo: CachedFile,
    arcstats: CachedFile,
    container_swap: Option<Counter>,
}

impl MemoryFiles {
    pub fn new(proc: &Path, container: Option<&Container>) -> Self {
        Self {
            meminfo: CachedFile::required(proc.join("meminfo")),
            arcstats: CachedFile::optional(proc.join("spl/kstat/zfs/arcstats")),
            container_swap: container.map(Container::swap_bytes),
        }
    }

    /// Whether reading cannot block. ZFS takes locks to produce its statistics.
    pub fn is_nonblocking(&self) -> bool {
        self.meminfo.open_file().is_some()
            && self.arcstats.is_missing()
            && self.container_swap.as_ref().is_none_or(|swap| swap.file.is_nonblocking())
    }

    pub fn read(&mut self, cx: &ReadContext<'_>) -> Memory {
        let mut memory = self.meminfo.read_text(cx).map(|text| Memory::parse(&text)).unwrap_or_default();
        if let Some(swap) = &mut self.container_swap {
            memory.swap_used_kib = swap.read(cx).map(|bytes| bytes >> 10);
        }

        let cache = memory
            .total_kib
            .and_then(|total| reclaimable_zfs_cache_kib(&self.arcstats.read_text(cx)?, total))
            .unwrap_or(0);
        Memory { available_kib: memory.available_kib.map(|kib| kib.saturating_add(cache)), ..memory }
    }
}

/// The relevant fields of `meminfo`. The `procfs` crate rejects the file if any other field is missing, as happens in
/// some containers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    pub(super) total_kib: Option<u64>,
    pub(super) available_kib: Option<u64>,
    /// Swap space in use.
    pub(super) swap_used_kib: Option<u64>,
}

impl Memory {
    pub(super) fn parse(text: &str) -> Self {
        // This runs for every sample, so it passes over the text once and stops early.
        const NAMES: [&str; 7] =
            ["MemTotal:", "MemFree:", "MemAvailable:", "Buffers:", "Cached:", "SwapTotal:", "SwapFree:"];
        let mut values = [None; NAMES.len()];
        for line in text.lines() {
            let Some(index) = NAMES.iter().position(|name| line.starts_with(name)) else { continue };
            let number = line[NAMES[index].len()..].trim_ascii().strip_suffix("kB");
            values[index] = number.and_then(|number| number.trim_ascii().parse::<u64>().ok());
            if values.iter().all(Option::is_some) {
                break;
            }
        }
        let [total_kib, free, available, buffers, cached, swap_total, swap_free] = values;

        // Kernels before 3.14 and WSL 1 lack MemAvailable. Estimate it as `free` used to.
        let estimate = free.map(|free| [buffers, cached].into_iter().flatten().fold(free, u64::saturating_add));
        Self {
            total_kib,
            available_kib: available.or(estimate),
            swap_used_kib: swap_total.zip(swap_free).map(|(total, free)| total.saturating_sub(free)),
        }
    }
}

/// What the memory of a machine or container is used for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MemoryUse {
    pub total_kib: u64,
    pub used_kib: u64,
    pub anonymous_kib: Option<u64>,
    pub shared_kib: Option<u64>,
    /// The files and shared memory that processes have mapped.
    pub mapped_kib: Option<u64>,
}

impl MemoryUse {
    pub fn parse(meminfo: &str) -> Option<Self> {
        let memory = Memory::parse(meminfo);
        Some(Self {
            total_kib: memory.total_kib?,
            used_kib: memory.total_kib?.saturating_sub(memory.available_kib?),
            anonymous_kib: named_number(meminfo, "AnonPages:"),
            shared_kib: named_number(meminfo, "Shmem:"),
            mapped_kib: named_number(meminfo, "Mapped:"),
        })
    }
}

/// Total and available memory, capped by `limits`.
pub(super) fn apply_limits(memory: Memory, limits: &CgroupLimits) -> (Option<u64>, Option<u64>) {
    let apply_optional_limit = |a: Option<u64>, b: Option<u64>| a.map(|a| a.min(b.unwrap_or(a)));
    let total = apply_optional_limit(memory.total_kib, limits.memory_kib);
    (total, apply_optional_limit(apply_optional_limit(memory.available_kib, limits.memory_available_kib), total))
}
