//! The processes of a simulated machine, and the kernel's counters of their work. No I/O.

use std::time::Duration;

use super::jobs::USERS;
use crate::daemon::FIRST_DEMO_UID;
use crate::os::sysconf;

const PROGRAMS: [&str; 7] = ["python3", "make", "gmx_mpi", "matlab", "blender", "R", "julia"];

/// The parts of a machine's work that its two programs do. The rest cannot be attributed.
const PROGRAM_SHARES: [f64; 2] = [0.7, 0.25];

/// What is read from the disk for each second of CPU time. Writes and network traffic are fractions of it.
const BYTES_PER_CPU_SECOND: f64 = 6e6;

/// One machine runs out of memory once, this long after the demo has started.
const OOM_HOST_INDEX: usize = 9;
const OOM_KILL_SECONDS: f64 = 180.0;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Workload {
    elapsed_seconds: f64,
    cpu_seconds: f64,
}

impl Workload {
    pub fn advance(&mut self, elapsed: Duration, busy_cpus: f64) {
        self.elapsed_seconds += elapsed.as_secs_f64();
        self.cpu_seconds += elapsed.as_secs_f64() * busy_cpus;
    }

    /// The files of machine `index` that never change, by path relative to its `/proc`.
    pub fn static_proc_files(index: usize) -> Vec<(String, String)> {
        let mut files = vec![
            ("sysfs/block/sda/device".to_owned(), String::new()),
            ("sysfs/class/net/eth0/device".to_owned(), String::new()),
            ("1/loginuid".to_owned(), "0".to_owned()),
        ];
        files.extend(process_files(1, "init", 0.0, 0.0));
        for number in 0..PROGRAM_SHARES.len() {
            let uid = FIRST_DEMO_UID as usize + (index + number) % USERS.len();
            files.push((format!("{}/loginuid", number + 2), uid.to_string()));
        }
        files
    }

    /// The files of machine `index` that change.
    pub fn dynamic_proc_files(self, index: usize, cores: u32, used_kib: f64) -> Vec<(String, String)> {
        let busy = to_ticks(self.cpu_seconds);
        let idle = to_ticks(self.elapsed_seconds * f64::from(cores)).saturating_sub(busy);
        let bytes = (self.cpu_seconds * BYTES_PER_CPU_SECOND) as u64;
        let sectors = bytes / 512;
        let oom_kills = u8::from(index == OOM_HOST_INDEX && self.elapsed_seconds >= OOM_KILL_SECONDS);

        let mut files = vec![
            ("stat".to_owned(), format!("cpu  {busy} 0 0 {idle} 0 0 0 0\n")),
            ("diskstats".to_owned(), format!("8 0 sda 0 0 {sectors} 0 0 0 {} 0\n", sectors / 3)),
            ("net/dev".to_owned(), format!("eth0: {} 0 0 0 0 0 0 0 {} 0\n", bytes / 4, bytes / 20)),
            ("vmstat".to_owned(), format!("pgfault 0\noom_kill {oom_kills}\n")),
        ];
        for (number, share) in PROGRAM_SHARES.into_iter().enumerate() {
            let name = PROGRAMS[(index + number) % PROGRAMS.len()];
            files.extend(process_files(number + 2, name, self.cpu_seconds * share, used_kib * share));
        }
        files
    }
}

fn process_files(pid: usize, name: &str, cpu_seconds: f64, kib: f64) -> [(String, String); 2] {
    let ticks = to_ticks(cpu_seconds);
    let pages = kib as u64 / (sysconf::page_bytes() >> 10);
    [
        (format!("{pid}/statm"), format!("{pages} {pages} 0\n")),
        (format!("{pid}/stat"), format!("{pid} ({name}) R 0 0 0 0 0 0 0 0 0 0 {ticks} 0 0 0 20 0 1 0 1 0 {pages}\n")),
    ]
}

fn to_ticks(seconds: f64) -> u64 {
    (seconds * sysconf::ticks_per_second() as f64) as u64
}
