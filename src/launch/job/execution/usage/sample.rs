//! One measurement of a job's processes.

use std::cmp::Reverse;
use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use procfs::process::Stat;

use crate::launch::job::execution::descendants::reaped_usage;
use crate::os::sysconf;

/// Smaller processes, such as a script's commands, end all the time and are rarely killed for their memory.
pub(super) const LARGE_PROCESS_BYTES: u64 = 64 << 20;

/// Bounds the cost of watching them. The kernel kills the largest first.
const LARGE_PROCESSES_MAX: usize = 32;

pub(super) struct Sample {
    pub memory_bytes: u64,
    /// Since the job's start, including the processes that have ended.
    pub cpu_time: Duration,
    pub large_processes: Vec<i32>,
}

impl Sample {
    pub fn take(processes: &[Stat]) -> Self {
        let ticks: u64 = processes
            .iter()
            .map(|stat| (stat.utime + stat.stime).saturating_add_signed(stat.cutime + stat.cstime))
            .sum();
        let reaped_millis = reaped_usage().map_or(0, |usage| usage.cpu_millis);
        let cpu_time = Duration::from_millis(reaped_millis + ticks * 1000 / sysconf::ticks_per_second());

        Self { memory_bytes: total_bytes(processes), cpu_time, large_processes: large_processes(processes) }
    }
}

pub(super) fn large_processes(processes: &[Stat]) -> Vec<i32> {
    let mut large: Vec<&Stat> = processes.iter().filter(|stat| resident_bytes(stat) >= LARGE_PROCESS_BYTES).collect();
    large.sort_by_key(|stat| Reverse(stat.rss));
    large.iter().take(LARGE_PROCESSES_MAX).map(|stat| stat.pid).collect()
}

/// Finding shared pages takes milliseconds for each GiB, which is needless if one process has 99% of the memory.
fn total_bytes(processes: &[Stat]) -> u64 {
    let sum: u64 = processes.iter().map(resident_bytes).sum();
    if processes.iter().any(|stat| resident_bytes(stat) >= sum - sum / 100) {
        return sum;
    }
    processes.iter().map(proportional_bytes).sum()
}

fn resident_bytes(stat: &Stat) -> u64 {
    stat.rss * sysconf::page_bytes()
}

/// The resident size, with each shared page divided among its processes.
fn proportional_bytes(stat: &Stat) -> u64 {
    let read = |name: &str| fs::read(format!("/proc/{}/{name}", stat.pid));
    // The summary exists since Linux 4.14.
    let map = match read("smaps_rollup").or_else(|_| read("smaps")) {
        Ok(map) => map,
        // A setuid program hides its map.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return resident_bytes(stat),
        Err(_) => return 0,
    };

    let parse_kib = |line: &str| line.strip_prefix("Pss:")?.strip_suffix("kB")?.trim().parse::<u64>().ok();
    String::from_utf8_lossy(&map).lines().filter_map(parse_kib).sum::<u64>() * 1024
}
