//! Takes a *scan*: the CPU and memory counters of every visible process in `/proc`. Command lines are never read.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use crate::model::Timestamp;
use crate::os::clock;
use crate::os::sysconf;
use crate::sensors::container::Container;
use crate::sensors::machine::{LocalMachine, read, to_ascii, try_read};
use crate::sensors::procfs::{CpuTicks, MemoryUse, named_number};

/// The fields that are needed come within this many bytes of `stat` and `statm`.
const LINE_BYTES_MAX: usize = 640;

/// A larger process is read even if it has not run, because the kernel may have swapped its pages out.
const REUSED_RESIDENT_BYTES_MAX: u64 = 16 << 20;

pub(super) const INIT_PID: u32 = 1;

/// The longest chain of parents that is followed. A scan is not atomic, so reused ids could make the parents form a
/// cycle.
pub(super) const ANCESTORS_MAX: usize = 64;

/// Flags in `stat`: `PF_FORKNOEXEC` and `PF_KTHREAD`.
const FORKED_WITHOUT_EXEC: u64 = 0x40;
const KERNEL_THREAD: u64 = 0x20_0000;

#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub name: String,
    pub uid: u32,
    pub parent: u32,
    /// Distinguishes processes that had the same id.
    pub start_ticks: u64,
    pub own_ticks: u64,
    /// Its exact CPU time just before the other fields were read, if that is known.
    pub cpu_time: Option<Duration>,
    /// The CPU time of the descendants that have ended and been waited for.
    pub child_ticks: u64,
    pub resident_pages: u64,
    pub page_faults: u64,
    /// Whether it still runs the program from which it was forked.
    pub is_fork: bool,
    pub is_kernel_thread: bool,
    pub memory: ResidentMemory,
}

impl Process {
    /// Whether this record still holds: the process has not run, is small, and its parent is among `survivors`.
    pub fn is_unchanged(&self, cpu_time: Option<Duration>, survivors: &BTreeMap<u32, Self>) -> bool {
        let has_slept = cpu_time.is_some() && cpu_time == self.cpu_time;
        let is_small = self.resident_pages <= REUSED_RESIDENT_BYTES_MAX / sysconf::page_bytes();
        has_slept && is_small && survivors.contains_key(&self.parent)
    }
}

/// The pages that a process has mapped, whether or not others share them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResidentMemory {
    pub anonymous_kib: u64,
    pub shared_kib: u64,
    pub file_kib: u64,
    /// An estimate of the most anonymous memory that it has had: its peak resident size, minus its current file and
    /// shared pages.
    pub peak_kib: u64,
    /// The size of its executable's code.
    pub code_kib: u64,
}

/// The processes and the totals of the machine or container at one time.
#[derive(Debug, Default)]
pub(super) struct Scan {
    pub taken_at: Timestamp,
    pub cpu: CpuTicks,
    pub memory: MemoryUse,
    pub processes: BTreeMap<u32, Process>,
    pub are_processes_hidden: bool,
    /// Whether it has every process that counts towards the totals.
    pub is_complete: bool,
}

impl Scan {
    /// `previous` saves reads for the processes that have not changed.
    pub fn take(machine: &LocalMachine, previous: Option<&Self>) -> io::Result<Self> {
        let container = Container::find(machine);
        let taken_at = clock::now();
        let meminfo = try_read(&machine.proc.join("meminfo"))?;
        let memory = MemoryUse::parse(&meminfo).ok_or(io::ErrorKind::InvalidData)?;
        let container_memory = container.as_ref().and_then(|container| container.read_memory_use(memory.total_kib));
        let cpu = match &container {
            Some(container) if container.has_cpu_limit => container.read_cpu_ticks(taken_at),
            Some(_) | None => CpuTicks::parse(&try_read(&machine.proc.join("stat"))?),
        };

        let mut processes = BTreeMap::new();
        for entry in fs::read_dir(&machine.proc)? {
            let entry = entry?;
            let Ok(pid) = entry.file_name().to_string_lossy().parse() else { continue };

            // Most processes sleep, and a CPU clock costs a fifth of reading a file in `/proc`.
            let cpu_time = if machine.uses_real_proc { clock::cpu_time_of(pid) } else { None };
            let process = match previous.and_then(|scan| scan.processes.get(&pid)) {
                Some(known) if known.is_unchanged(cpu_time, &processes) => Some(known.clone()),
                Some(_) | None => read_process(machine, &entry.path(), pid, previous),
            };

            // A process may end at any time.
            if let Some(process) = process {
                processes.insert(pid, Process { cpu_time, ..process });
            }
        }

        // Init is missing if `/proc` hides other users. If kernel threads are visible, so is the whole machine, and a
        // container's own processes must be picked out.
        let are_processes_hidden = !processes.contains_key(&INIT_PID);
        let sees_whole_machine = processes.values().any(|process| process.is_kernel_thread);
        if sees_whole_machine && let Some(container) = &container {
            let members = container.process_ids();
            processes.retain(|pid, _| members.contains(pid));
        }

        // The processes and the memory total must cover the same thing: both the container, or both the whole machine.
        let matches_totals = if container.is_some() { container_memory.is_some() } else { sees_whole_machine };
        Ok(Self {
            taken_at,
            cpu: cpu.ok_or(io::ErrorKind::InvalidData)?,
            memory: container_memory.unwrap_or(memory),
            processes,
            are_processes_hidden,
            is_complete: matches_totals && !are_processes_hidden,
        })
    }

    /// This scan's record of a process from another scan.
    pub fn find(&self, pid: u32, process: &Process) -> Option<&Process> {
        self.processes.get(&pid).filter(|found| found.start_ticks == process.start_ticks)
    }
}

fn read_process(machine: &LocalMachine, dir: &Path, pid: u32, previous: Option<&Scan>) -> Option<Process> {
    let mut process = parse_stat(&read_line(&dir.join("stat"))?)?;
    let previous = previous.and_then(|scan| scan.find(pid, &process));
    // To save reads, a process keeps its previous memory figures if its size is unchanged, and also its user if it has
    // not run either.
    let same_size = previous.filter(|previous| previous.resident_pages == process.resident_pages);

    process.memory = match same_size {
        Some(previous) => previous.memory,
        None if process.is_kernel_thread => ResidentMemory::default(),
        None => read_status(dir).or_else(|| read_statm(dir))?,
    };
    process.uid = match same_size {
        Some(previous) if previous.own_ticks == process.own_ticks => previous.uid,
        // Unlike its files, the directory belongs to the process's user even if the process is not dumpable.
        _ if machine.uses_real_proc => fs::metadata(dir).ok()?.uid(),
        // One account owns all of a mock `/proc`.
        _ => read(&dir.join("loginuid"))?.trim().parse().ok()?,
    };
    Some(process)
}

/// Uses a single read, because system calls are most of a scan's cost.
fn read_line(path: &Path) -> Option<String> {
    let mut buffer = [0; LINE_BYTES_MAX];
    let len = File::open(path).ok()?.read(&mut buffer).ok()?;
    Some(to_ascii(buffer[..len].to_vec()))
}

/// The name may contain spaces, parentheses and newlines. Fields are numbered as in `proc_pid_stat(5)`.
pub(super) fn parse_stat(stat: &str) -> Option<Process> {
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
    let mut words = rest.split_ascii_whitespace();
    let fields: [Option<&str>; 22] = std::array::from_fn(|_| words.next());
    let field = |number: usize| fields[number - 3]?.parse::<u64>().ok();

    Some(Process {
        name: name.to_owned(),
        parent: field(4)?.try_into().ok()?,
        own_ticks: field(14)?.checked_add(field(15)?)?,
        child_ticks: field(16)?.checked_add(field(17)?)?,
        start_ticks: field(22)?,
        resident_pages: field(24)?,
        page_faults: field(10)?,
        is_fork: field(9)? & FORKED_WITHOUT_EXEC != 0,
        is_kernel_thread: field(9)? & KERNEL_THREAD != 0,
        ..Process::default()
    })
}

fn read_status(dir: &Path) -> Option<ResidentMemory> {
    let status = read(&dir.join("status"))?;
    let (_, sizes) = status.split_once("\nVmPeak:")?;
    let file_kib = named_number(sizes, "RssFile:")?;
    let shared_kib = named_number(sizes, "RssShmem:")?;
    Some(ResidentMemory {
        anonymous_kib: named_number(sizes, "RssAnon:")?,
        shared_kib,
        file_kib,
        peak_kib: named_number(sizes, "VmHWM:")?.saturating_sub(file_kib).saturating_sub(shared_kib),
        code_kib: named_number(sizes, "VmExe:")?,
    })
}

/// Before Linux 4.5, shared memory cannot be told from mapped files.
fn read_statm(dir: &Path) -> Option<ResidentMemory> {
    let statm = read_line(&dir.join("statm"))?;
    let pages = |index: usize| statm.split_ascii_whitespace().nth(index)?.parse::<u64>().ok();
    // The second field counts all resident pages, and the third those of files and shared memory.
    let anonymous_kib = pages(1)?.saturating_sub(pages(2)?).checked_mul(sysconf::page_bytes() >> 10)?;
    Some(ResidentMemory { anonymous_kib, peak_kib: anonymous_kib, ..ResidentMemory::default() })
}
