//! Finds and signals a job's processes for the *supervisor*, the process that runs the job on its host.
//!
//! The supervisor is a subreaper, so a process remains its descendant even if it calls `setsid` and its parent exits.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::time::TimeValLike;
use nix::unistd::Pid;
use procfs::process::{Process, Stat};
use rustix::io::Errno;
use rustix::process::{WaitId, WaitIdOptions, WaitOptions};

use super::mpi_processes::{is_mpi, is_rank};
use super::processes::{find_own_descendants, has_file_open};
use crate::jobs::frames::JobEnd;
use crate::jobs::records::ResourceUsage;

/// Keeps a message to one line.
const NAMED_PROCESSES_MAX: usize = 4;

/// Which of the job's processes to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessScope {
    All,
    /// Those that have the job's standard output or error open.
    OutputWriters,
    /// MPI's ranks, `mpirun` and its daemons.
    Mpi,
    Ranks,
}

/// Tells the job's processes from the supervisor's other descendants.
#[derive(Clone, Copy)]
pub(super) struct ProcessTree {
    /// The job's first process, which leads a process group.
    group: Pid,
    /// Its start time. Older children of the supervisor come from the login shell's startup files.
    start_time: u64,
    watchdog_pid: i32,
}

impl ProcessTree {
    pub fn running_processes(self) -> Vec<Stat> {
        // A descendant belongs to the job if it is no older than the job's first process. Start times have a resolution
        // of 10 ms, so the pid breaks ties.
        find_own_descendants(|stat| {
            (stat.starttime, stat.pid) >= (self.start_time, self.group.as_raw()) && stat.pid != self.watchdog_pid
        })
    }
}

pub(super) struct Descendants {
    pub tree: ProcessTree,
    /// The job's output streams, as `/proc/PID/fd` shows them.
    output_stream_paths: Vec<PathBuf>,
    /// A shell that reads a pipe from the supervisor, and kills the process group when the supervisor's death closes
    /// it.
    cleanup_watchdog: Child,
}

impl Descendants {
    pub fn new(group: Pid, output_stream_paths: Vec<PathBuf>) -> io::Result<Self> {
        let start_time =
            Process::new(group.as_raw()).and_then(|process| process.stat()).map_or(0, |stat| stat.starttime);

        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("read -r _; kill -s KILL -- -{group}")]).process_group(0);
        let cleanup_watchdog = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        if cleanup_watchdog.is_err() {
            let _ = killpg(group, Signal::SIGKILL);
        }
        let cleanup_watchdog = cleanup_watchdog?;

        let tree = ProcessTree { group, start_time, watchdog_pid: cleanup_watchdog.id().cast_signed() };
        Ok(Self { tree, output_stream_paths, cleanup_watchdog })
    }

    /// The running processes in `scope`.
    pub fn running_processes_in_scope(&self, scope: ProcessScope) -> Vec<Stat> {
        let mut found = self.tree.running_processes();
        found.retain(|stat| self.is_in_scope(stat, scope));
        found
    }

    fn is_in_scope(&self, stat: &Stat, scope: ProcessScope) -> bool {
        match scope {
            ProcessScope::All => true,
            ProcessScope::OutputWriters => has_file_open(stat.pid, &self.output_stream_paths),
            ProcessScope::Mpi => is_mpi(stat),
            ProcessScope::Ranks => is_rank(stat),
        }
    }

    /// Names the processes that have the job's output open, oldest first. Returns `None` if there are none.
    pub fn name_output_writers(&self) -> Option<String> {
        let mut writers = self.running_processes_in_scope(ProcessScope::OutputWriters);
        writers.sort_by_key(|stat| (stat.starttime, stat.pid));

        let name = |stat: &Stat| format!("{} (pid {})", stat.comm.escape_debug(), stat.pid);
        let names = writers.iter().take(NAMED_PROCESSES_MAX).map(name).collect::<Vec<_>>().join(", ");
        match writers.len() {
            0 => None,
            1..=NAMED_PROCESSES_MAX => Some(names),
            count => Some(format!("{names} and {} more", count - NAMED_PROCESSES_MAX)),
        }
    }

    /// Whether a process in `scope` is left.
    pub fn is_running(&self, scope: ProcessScope) -> bool {
        self.has_process(|stat| self.is_in_scope(stat, scope))
    }

    /// Scans twice, because one pass can miss a process whose parent exits meanwhile.
    pub fn has_process(&self, is_wanted: impl Fn(&Stat) -> bool) -> bool {
        self.tree.running_processes().iter().any(&is_wanted) || self.tree.running_processes().iter().any(&is_wanted)
    }

    /// Errors are ignored, because any process may already have ended.
    pub fn signal(&self, scope: ProcessScope, signal: Signal) {
        let mut targets = self.running_processes_in_scope(scope);
        // Unlike a list of processes, this cannot miss a child that is being forked.
        if scope == ProcessScope::All && killpg(self.tree.group, signal).is_ok() {
            targets.retain(|stat| stat.pgrp != self.tree.group.as_raw());
        }
        for stat in targets {
            let _ = kill(Pid::from_raw(stat.pid), signal);
        }
    }

    /// Sends `signal`, and then `CONT` so that suspended processes can handle it.
    pub fn signal_and_continue(&self, scope: ProcessScope, signal: Signal) {
        self.signal(scope, signal);
        self.signal(scope, Signal::SIGCONT);
    }

    /// Whether something, such as systemd, has signalled every process. The watchdog is idle and outside the job, so
    /// its end is taken as proof.
    pub fn were_all_signalled(&mut self) -> bool {
        !matches!(self.cleanup_watchdog.try_wait(), Ok(None))
    }

    /// Lets the remaining processes outlive the supervisor.
    pub fn stop_cleanup_watchdog(&mut self) {
        let _ = self.cleanup_watchdog.kill().and_then(|()| self.cleanup_watchdog.wait());
    }
}

/// What the children that have been reaped have used, with the descendants that they have waited for.
pub(super) fn reaped_usage() -> Option<ResourceUsage> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).ok()?;
    Some(ResourceUsage {
        cpu_millis: (usage.user_time() + usage.system_time()).num_milliseconds().try_into().ok()?,
        peak_memory_bytes: u64::try_from(usage.max_rss()).ok()? * 1024,
        ..ResourceUsage::default()
    })
}

/// Whether any child is left, including adopted ones.
pub(super) fn has_children() -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    rustix::process::waitid(WaitId::All, options).is_ok()
}

/// Waits for any child, including adopted ones. Returns `None` if there is none.
pub(super) fn reap_child() -> Option<(Pid, JobEnd)> {
    loop {
        match rustix::process::wait(WaitOptions::empty()) {
            Err(Errno::INTR) | Ok(None) => {}
            Err(_) => return None,
            Ok(Some((pid, status))) => {
                let end_by_signal = JobEnd::Signalled(status.terminating_signal().unwrap_or(0));
                let end = status.exit_status().map_or(end_by_signal, JobEnd::Exited);
                return Some((Pid::from_raw(pid.as_raw_nonzero().get()), end));
            }
        }
    }
}
