//! Memory, processors and the rest, from `/proc`.

use std::path::Path;

use procfs::{FromRead, LoadAverage, Uptime};

use super::cgroup::{self, Limits};
use super::machine::read;

/// The 1-minute load in hundredths, of what `loadavg` says.
pub(super) fn load1(loadavg: &str) -> Option<u32> {
    let one = LoadAverage::from_read(loadavg.as_bytes()).ok()?.one;
    let hundredths = (f64::from(one) * 100.0).round();
    (0.0..=f64::from(u32::MAX)).contains(&hundredths).then_some(hundredths as u32)
}

/// Seconds since it started.
pub(super) fn uptime(root: &Path) -> Option<u64> {
    let seconds = Uptime::from_read(read(&root.join("uptime"))?.as_bytes()).ok()?.uptime;
    // A century: beyond it the file is odd.
    (0.0..3.2e9).contains(&seconds).then_some(seconds as u64)
}

/// Processors that are there and that the first process of the machine or container may use.
pub(super) fn cores(root: &Path) -> Option<u32> {
    let count = |lines: usize| u32::try_from(lines).ok().filter(|cores| *cores > 0);
    let listed = read(&root.join("cpuinfo"))
        .and_then(|text| count(text.lines().filter(|line| line.starts_with("processor")).count()))
        .or_else(|| count(read(&root.join("stat"))?.lines().filter(|line| is_processor(line)).count()))?;
    let allowed = allowed_processors(root).and_then(|list| cgroup::count_processors(&list));
    Some(listed.min(allowed.unwrap_or(listed)))
}

/// The CPU affinity of init, as a list like `0-3,7`. If `ProtectProc` or `hidepid` hides init, the daemon's own
/// affinity stands in for it, because it is inherited.
pub(super) fn allowed_processors(root: &Path) -> Option<String> {
    let status = read(&root.join("1/status")).or_else(|| read(&root.join("self/status")))?;
    status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).map(str::to_owned)
}

/// The part of the ZFS cache (ARC) that is released under memory pressure. `MemAvailable` does not include it.
fn reclaimable_arc_kib(root: &Path, total_kib: u64) -> Option<u64> {
    let text = read(&root.join("spl/kstat/zfs/arcstats"))?;
    let kib = |name: &str| {
        let line = text.lines().find(|line| line.split_whitespace().next() == Some(name))?;
        Some(line.split_whitespace().nth(2)?.parse::<u64>().ok()? >> 10)
    };
    // Under lxcfs, meminfo describes the container while arcstats still describes the whole machine.
    if kib("memory_all_bytes").is_some_and(|machine| total_kib < machine - machine / 100) {
        return None;
    }
    kib("size")?.checked_sub(kib("c_min")?)
}

/// `cpu0 …`, not the sum in `cpu …`.
fn is_processor(line: &str) -> bool {
    line.strip_prefix("cpu").is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
}

/// The lines of `meminfo` that count. `procfs` would refuse the whole file where one of the other fields is
/// missing, as it is in some containers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    pub(super) total_kib: Option<u64>,
    pub(super) available_kib: Option<u64>,
    /// Of the swap space, where there is any.
    pub(super) swap_used_kib: Option<u64>,
}

impl Memory {
    pub(super) fn measure(root: &Path) -> Self {
        let memory = read(&root.join("meminfo")).map(|text| Self::parse(&text)).unwrap_or_default();
        let cache = memory.total_kib.and_then(|total| reclaimable_arc_kib(root, total)).unwrap_or(0);
        Self { available_kib: memory.available_kib.map(|kib| kib.saturating_add(cache)), ..memory }
    }

    pub(super) fn parse(text: &str) -> Self {
        let field = |name: &str| -> Option<u64> {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
            line.trim().strip_suffix("kB")?.trim_end().parse().ok()
        };
        // Kernels before 3.14, and WSL 1, do not say what is available: what `free` took for it in those days.
        let estimate = || -> Option<u64> {
            let free: u64 = field("MemFree")?;
            let caches = ["Buffers", "Cached"].into_iter().filter_map(field);
            Some(caches.fold(free, u64::saturating_add))
        };
        Self {
            total_kib: field("MemTotal"),
            available_kib: field("MemAvailable").or_else(estimate),
            swap_used_kib: field("SwapTotal").zip(field("SwapFree")).map(|(total, free)| total.saturating_sub(free)),
        }
    }
}

/// Total and available memory where a process stays within `limits`.
pub(super) fn within(memory: Memory, limits: &Limits) -> (Option<u64>, Option<u64>) {
    let least = |a: Option<u64>, b: Option<u64>| a.map(|a| a.min(b.unwrap_or(a)));
    let total = least(memory.total_kib, limits.memory_kib);
    (total, least(least(memory.available_kib, limits.memory_available_kib), total))
}
