//! Reads the CPU time and memory of a job's processes from `/proc`, for the thread that monitors the job.

use std::cmp::Reverse;
use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use procfs::process::Stat;

use super::pace::Counters;
use crate::jobs::execution::descendants::reaped_usage;
use crate::os::sysconf;

/// The death of a process of this size may be an out-of-memory kill. Smaller ones, such as a script's commands, end all
/// the time and are rarely killed.
pub(super) const LARGE_PROCESS_BYTES: u64 = 64 << 20;

/// Only the largest processes are polled for such a death, because the kernel kills those first.
const LARGE_PROCESSES_MAX: usize = 32;

pub(super) struct Sample {
    /// Cheap signs that the memory has changed and should be measured again.
    pub counters: Counters,
    /// Since the job's start, including the processes that have ended.
    pub cpu_time: Duration,
    pub large_processes: Vec<i32>,
}

impl Sample {
    pub fn take(processes: &[Stat]) -> Self {
        // The time of a process that has ended passes to the one that reaps it. That is either another of the job's
        // processes, which shows it in `cutime` and `cstime`, or this process, which finds it in `reaped_usage`.
        let ticks: u64 = processes
            .iter()
            .map(|stat| (stat.utime + stat.stime).saturating_add_signed(stat.cutime + stat.cstime))
            .sum();
        let reaped_millis = reaped_usage().map_or(0, |usage| usage.cpu_millis);
        let cpu_time = Duration::from_millis(reaped_millis + ticks * 1000 / sysconf::ticks_per_second());

        let counters = Counters {
            resident_bytes: processes.iter().map(resident_bytes).sum(),
            faulted_bytes: processes.iter().map(|stat| stat.minflt * sysconf::page_bytes()).sum(),
        };
        Self { counters, cpu_time, large_processes: large_processes(processes) }
    }
}

pub(super) fn large_processes(processes: &[Stat]) -> Vec<i32> {
    let mut large: Vec<&Stat> = processes.iter().filter(|stat| resident_bytes(stat) >= LARGE_PROCESS_BYTES).collect();
    large.sort_by_key(|stat| Reverse(stat.rss));
    large.iter().take(LARGE_PROCESSES_MAX).map(|stat| stat.pid).collect()
}

#[derive(Default)]
pub(super) struct Memory {
    pub total_bytes: u64,
    /// The part that is in mapped files, which the kernel can drop at any time.
    pub file_bytes: u64,
}

/// The memory of all processes, counting shared pages once. If one process has 99% of it, its resident size is used,
/// because finding shared pages takes milliseconds for each GiB.
pub(super) fn measure_memory(processes: &[Stat]) -> Memory {
    let sum: u64 = processes.iter().map(resident_bytes).sum();
    if let Some(largest) = processes.iter().find(|stat| resident_bytes(stat) >= sum - sum / 100) {
        return resident_memory(largest);
    }

    let mut memory = Memory::default();
    for share in processes.iter().map(proportional_memory) {
        memory.total_bytes += share.total_bytes;
        memory.file_bytes += share.file_bytes;
    }
    memory
}

fn resident_memory(stat: &Stat) -> Memory {
    let status = fs::read(format!("/proc/{}/status", stat.pid)).unwrap_or_default();
    // The process may have unmapped a file or ended since `stat` was read.
    Memory {
        total_bytes: sum_field(&status, "VmRSS:").unwrap_or(0),
        file_bytes: sum_field(&status, "RssFile:").unwrap_or(0),
    }
}

fn resident_bytes(stat: &Stat) -> u64 {
    stat.rss * sysconf::page_bytes()
}

/// The resident size, with each shared page divided among its processes.
fn proportional_memory(stat: &Stat) -> Memory {
    let read = |name: &str| fs::read(format!("/proc/{}/{name}", stat.pid));
    // The summary exists since Linux 4.14.
    let map = match read("smaps_rollup").or_else(|_| read("smaps")) {
        Ok(map) => map,
        // A setuid program hides its map.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return resident_memory(stat),
        Err(_) => return Memory::default(),
    };

    let total_bytes = sum_field(&map, "Pss:").unwrap_or(0);
    // This line exists since Linux 5.3.
    let file_bytes = sum_field(&map, "Pss_File:").unwrap_or_else(|| resident_memory(stat).file_bytes.min(total_bytes));
    Memory { total_bytes, file_bytes }
}

/// Adds up the lines like `NAME 4 kB`, in bytes.
fn sum_field(text: &[u8], name: &str) -> Option<u64> {
    let parse_kib = |line: &str| line.strip_circumfix(name, "kB")?.trim().parse::<u64>().ok();
    let kib = String::from_utf8_lossy(text).lines().filter_map(parse_kib).reduce(u64::saturating_add)?;
    Some(kib * 1024)
}
