//! Reads the counters of every visible process. Command lines are never read.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::model::Timestamp;
use crate::os::clock;
use crate::os::sysconf;
use crate::sensors::machine::{LocalMachine, read, to_ascii, try_read};
use crate::sensors::procfs::{CpuTicks, Memory};

/// The fields that are needed come within this many bytes of `stat` and `statm`.
const LINE_BYTES_MAX: usize = 640;

pub(super) const INIT_PID: u32 = 1;

#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub name: String,
    pub uid: u32,
    pub parent: u32,
    /// Distinguishes processes that had the same id.
    pub start_ticks: u64,
    pub own_ticks: u64,
    /// The CPU time of the descendants that have ended and been waited for.
    pub child_ticks: u64,
    pub resident_pages: u64,
    pub anonymous_kib: u64,
}

/// The processes and the machine's totals at one time.
#[derive(Debug, Default)]
pub(super) struct Scan {
    pub taken_at: Timestamp,
    pub cpu: CpuTicks,
    pub total_kib: u64,
    pub used_kib: u64,
    pub processes: BTreeMap<u32, Process>,
}

impl Scan {
    /// `previous` saves reads for the processes that have not changed.
    pub fn take(machine: &LocalMachine, previous: Option<&Self>) -> io::Result<Self> {
        let taken_at = clock::now();
        let cpu = CpuTicks::parse(&try_read(&machine.proc.join("stat"))?).ok_or(io::ErrorKind::InvalidData)?;
        let memory = Memory::parse(&try_read(&machine.proc.join("meminfo"))?);
        let (total_kib, available_kib) =
            memory.total_kib.zip(memory.available_kib).ok_or(io::ErrorKind::InvalidData)?;

        let mut processes = BTreeMap::new();
        for entry in fs::read_dir(&machine.proc)? {
            let entry = entry?;
            let Ok(pid) = entry.file_name().to_string_lossy().parse() else { continue };
            // A process may end at any time.
            if let Some(process) = read_process(machine, &entry.path(), pid, previous) {
                processes.insert(pid, process);
            }
        }
        Ok(Self { taken_at, cpu, total_kib, used_kib: total_kib.saturating_sub(available_kib), processes })
    }

    /// This scan's record of a process from another scan.
    pub fn find(&self, pid: u32, process: &Process) -> Option<&Process> {
        self.processes.get(&pid).filter(|found| found.start_ticks == process.start_ticks)
    }
}

fn read_process(machine: &LocalMachine, dir: &Path, pid: u32, previous: Option<&Scan>) -> Option<Process> {
    let mut process = parse_stat(&read_line(&dir.join("stat"))?)?;
    let previous = previous.and_then(|scan| scan.find(pid, &process));
    let same_size = previous.filter(|previous| previous.resident_pages == process.resident_pages);

    process.anonymous_kib = match same_size {
        Some(previous) => previous.anonymous_kib,
        None => parse_anonymous_kib(&read_line(&dir.join("statm"))?)?,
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
        ..Process::default()
    })
}

/// Resident memory without mapped files, which many processes share and the kernel can reclaim.
fn parse_anonymous_kib(statm: &str) -> Option<u64> {
    let pages = |index: usize| statm.split_ascii_whitespace().nth(index)?.parse::<u64>().ok();
    pages(1)?.saturating_sub(pages(2)?).checked_mul(sysconf::page_bytes() >> 10)
}
