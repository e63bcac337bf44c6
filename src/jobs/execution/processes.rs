//! Finds a job's processes, for its supervisor and for its *holder*, the process that renews its reservation.
//!
//! The supervisor is their ancestor, and follows the kernel's lists of children. The holder is not, so it accepts any
//! of three signs, each of which a process can lose:
//!
//! - The process has the job's pipe open, which it inherited. Python's `subprocess` closes the pipe.
//! - It is in the session of the *leader*, the job's first process. `setsid` leaves the session.
//! - It has the *marker*, the reservation's number, in its environment. `env -i` drops the marker, and so does a
//!   program that sets its title.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, iter, process, thread};

use procfs::FromRead;
use procfs::process::{Process, Stat};

use super::holder::{self, LeaderKind};
use super::job_pipe;
use crate::launch::ssh::reuse::pool;
use crate::model::job::JobId;
use crate::os::clock;
use crate::os::process::background::{BACKGROUND_MARKER_VAR, JOB_ID_VAR, RESERVATION_VAR};
use crate::os::process::identity::ProcessIdentity;
use crate::os::process::privileges;
use crate::os::process::status::read_status;

/// After the pipe has closed, the pause between checks doubles from the first value to the second.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Enough for the 52 fields of `/proc/PID/stat` at their greatest width.
const STAT_BYTES_MAX: usize = 2048;

/// Watches for the end of a job.
#[derive(Debug)]
pub(super) struct JobProcesses {
    leader: ProcessIdentity,
    /// A supervisor counts as part of the job only while it has the pipe open.
    leader_kind: LeaderKind,
    reservation_env_entry: String,
    /// One process of the job. `/proc` is searched only when it ends.
    watched_process: Option<ProcessIdentity>,
    poll_interval: Duration,
}

impl JobProcesses {
    pub fn new(leader: ProcessIdentity, leader_kind: LeaderKind, request: u64) -> Self {
        Self {
            leader,
            leader_kind,
            reservation_env_entry: format!("{RESERVATION_VAR}={request}"),
            watched_process: (leader_kind == LeaderKind::Shell).then_some(leader),
            poll_interval: POLL_INTERVAL_MIN,
        }
    }

    /// Waits for `period`, or returns false as soon as the job has ended.
    pub fn is_running_after_wait(&mut self, period: Duration) -> bool {
        let deadline = clock::now().after(period);
        if !job_pipe::wait_until_closed(period) {
            return true;
        }

        while clock::now() < deadline {
            if !self.has_process() {
                return false;
            }
            thread::sleep(self.poll_interval);
            self.poll_interval = (self.poll_interval * 2).min(POLL_INTERVAL_MAX);
        }
        true
    }

    pub fn is_running(&mut self) -> bool {
        !job_pipe::wait_until_closed(Duration::ZERO) || self.has_process()
    }

    /// Whether a process of the job can be found in `/proc`. One that hides its files and environment, as `ssh-agent`
    /// does, may keep the pipe open without being found.
    pub fn has_visible_process(&mut self) -> bool {
        self.leader.is_running() || self.has_process() || !self.find_with_descendants(&BTreeSet::new()).is_empty()
    }

    fn has_process(&mut self) -> bool {
        if !self.watched_process.is_some_and(ProcessIdentity::is_running) {
            self.watched_process = self.find_any_process();
        }
        self.watched_process.is_some()
    }

    /// Scans twice, because one pass can miss a process that forks and exits meanwhile. The second pass skips the
    /// processes that predate the job.
    fn find_any_process(&self) -> Option<ProcessIdentity> {
        let mut older_pids = BTreeSet::new();
        let first_pass = running_processes().inspect(|stat| {
            if stat.starttime < self.leader.start_time {
                older_pids.insert(stat.pid);
            }
        });
        if let Some(stat) = self.select_job_processes(first_pass).next() {
            return ProcessIdentity::from_stat(&stat);
        }

        let second_pass = all_pids().filter(|pid| !older_pids.contains(pid)).filter_map(read_stat_if_running);
        ProcessIdentity::from_stat(&self.select_job_processes(second_pass).next()?)
    }

    /// The processes that are in the leader's session or have the marker.
    pub fn list_job_processes(&self) -> impl Iterator<Item = Stat> {
        self.select_job_processes(running_processes())
    }

    /// Whether `process` is in that list, or descends from the leader or from a process in that list.
    ///
    /// The walk through its ancestors stops at a job that this one has submitted, at peermon's background processes,
    /// and at another user's process.
    pub fn is_member(&self, process: &Stat) -> bool {
        let session = self.session();
        let lineage = iter::successors(Some(process.clone()), |child| read_stat_if_running(child.ppid));

        let mut is_connected = false;
        let mut unmarked = Vec::new();
        for stat in lineage.take_while(|stat| stat.starttime >= self.leader.start_time) {
            let identity = ProcessIdentity::from_stat(&stat);
            if has_env_entry(stat.pid, &self.reservation_env_entry) {
                is_connected = true;
                break;
            }
            if identity == Some(self.leader) {
                is_connected |= !unmarked.last().is_some_and(|child| self.may_be_orphan_of_nested_job(*child));
                break;
            }
            if has_env_variable(stat.pid, &[RESERVATION_VAR]) || is_background_process(stat.pid) {
                return false;
            }

            is_connected |= Some(stat.session) == session;
            unmarked.extend(identity);
            if !is_own_process(stat.pid) {
                break;
            }
        }

        // Another job's leader has no marker if it is a supervisor, or if it has set its title.
        is_connected && (unmarked.is_empty() || !find_holders().any(|(_, leader)| unmarked.contains(&leader)))
    }

    /// A supervisor adopts the orphans of the jobs that were started below it, and their holders too. Any `child` that
    /// is younger than such a job may therefore be that job's.
    fn may_be_orphan_of_nested_job(&self, child: ProcessIdentity) -> bool {
        let mut adopted_holders = find_holders().filter(|(holder, _)| holder.ppid == self.leader.pid.cast_signed());
        adopted_holders.any(|(_, leader)| leader.start_time <= child.start_time)
    }

    /// The session's id is the leader's pid. Returns `None` if another process has that pid by now.
    fn session(&self) -> Option<i32> {
        let is_reused = ProcessIdentity::from_pid(self.leader.pid).is_some_and(|process| process != self.leader);
        (!is_reused).then_some(self.leader.pid.cast_signed())
    }

    fn select_job_processes(&self, processes: impl Iterator<Item = Stat>) -> impl Iterator<Item = Stat> {
        let session = self.session();
        // The second condition skips a supervisor, whose pid is the session's id.
        processes.filter(move |stat| {
            stat.starttime >= self.leader.start_time
                && !(self.leader_kind == LeaderKind::Supervisor && Some(stat.pid) == session)
                && (Some(stat.session) == session || has_env_entry(stat.pid, &self.reservation_env_entry))
        })
    }

    /// All running processes of the job and of `known_processes`, with their descendants, except peermon's background processes.
    pub fn find_with_descendants(&self, known_processes: &BTreeSet<ProcessIdentity>) -> BTreeSet<ProcessIdentity> {
        // The holder's standard input is the job's pipe.
        let pipe = Vec::from_iter(fs::read_link("/proc/self/fd/0"));
        let job_pids: BTreeSet<_> = self.list_job_processes().map(|stat| stat.pid).collect();
        let is_root = |stat: &Stat| {
            job_pids.contains(&stat.pid)
                || ProcessIdentity::from_stat(stat).is_some_and(|process| known_processes.contains(&process))
                || has_file_open(stat.pid, &pipe)
        };

        let found = find_process_trees(|stat| stat.starttime >= self.leader.start_time, is_root);
        found.iter().filter_map(ProcessIdentity::from_stat).collect()
    }
}

/// The holders and standbys of this user's jobs, each with its job's leader.
fn find_holders() -> impl Iterator<Item = (Stat, ProcessIdentity)> {
    let holders = running_processes().filter(|stat| stat.comm.starts_with("peermon-"));
    holders.filter_map(|stat| holder::read_leader(stat.pid).map(|leader| (stat, leader)))
}

fn is_own_process(pid: i32) -> bool {
    let status = Process::new(pid).and_then(|process| read_status(&process));
    status.is_ok_and(|status| status.ruid == privileges::current_uid())
}

/// The running candidates that descend from this process. The search stops at peermon's background processes.
///
/// Its cost does not depend on the host's other processes, which matters when hundreds of jobs end at once.
pub(super) fn find_own_descendants(is_candidate: impl Fn(&Stat) -> bool) -> Vec<Stat> {
    let own_pid = process::id().cast_signed();
    // The lists need a kernel with CONFIG_PROC_CHILDREN.
    if !Path::new("/proc/thread-self/children").exists() {
        return find_process_trees(is_candidate, |stat| stat.ppid == own_pid);
    }

    let mut pending = children_of(own_pid);
    let mut found = Vec::new();
    while let Some(pid) = pending.pop() {
        let Some(stat) = read_stat_if_running(pid) else { continue };
        if is_candidate(&stat) && !is_background_process(pid) {
            pending.extend(children_of(pid));
            found.push(stat);
        }
    }
    found
}

/// Each thread has its own list.
fn children_of(pid: i32) -> Vec<i32> {
    let mut children = Vec::new();
    for task in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let list = fs::read_to_string(task.path().join("children")).unwrap_or_default();
        children.extend(list.split_whitespace().flat_map(str::parse::<i32>));
    }
    children
}

fn is_background_process(pid: i32) -> bool {
    // The title of an ssh master overwrites its environment.
    has_env_entry(pid, &format!("{BACKGROUND_MARKER_VAR}=1")) || pool::is_master(pid)
}

/// The running candidates that are roots, with their descendants. The search stops at peermon's background processes.
fn find_process_trees(is_candidate: impl Fn(&Stat) -> bool, is_root: impl Fn(&Stat) -> bool) -> Vec<Stat> {
    let (mut pending, mut others): (Vec<Stat>, Vec<Stat>) = running_processes().filter(is_candidate).partition(is_root);
    let mut found = Vec::new();
    while let Some(parent) = pending.pop() {
        if !is_background_process(parent.pid) {
            pending.extend(others.extract_if(.., |stat| stat.ppid == parent.pid));
            found.push(parent);
        }
    }
    found
}

/// Whether a process has the job's id in its environment. This works even if the supervisor and the holder were killed.
pub(crate) fn has_processes(id: JobId) -> bool {
    let entry = format!("{JOB_ID_VAR}={id}");
    !find_process_trees(|_| true, |stat| has_env_entry(stat.pid, &entry)).is_empty()
}

/// Whether the process has one of `targets` open, other than as standard input. A terminal is also the input of
/// processes whose output goes elsewhere.
pub(super) fn has_file_open(pid: i32, targets: &[PathBuf]) -> bool {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let mut links = files.filter(|file| file.file_name() != "0").flat_map(|file| fs::read_link(file.path()));
    links.any(|link| targets.contains(&link))
}

fn has_env_entry(pid: i32, assignment: &str) -> bool {
    any_env_entry(pid, |entry| entry == assignment.as_bytes())
}

/// Whether the process was started with one of these variables.
pub(super) fn has_env_variable(pid: i32, names: &[&str]) -> bool {
    let is_named = |entry: &[u8], name: &str| entry.split(|byte| *byte == b'=').next() == Some(name.as_bytes());
    any_env_entry(pid, |entry| names.iter().any(|name| is_named(entry, name)))
}

fn any_env_entry(pid: i32, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
    let variables = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    variables.split(|byte| *byte == 0).any(is_wanted)
}

fn running_processes() -> impl Iterator<Item = Stat> {
    all_pids().filter_map(read_stat_if_running)
}

fn all_pids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Uses a single read, because system calls are most of a search's cost.
pub(super) fn read_stat_if_running(pid: i32) -> Option<Stat> {
    let mut buffer = [0; STAT_BYTES_MAX];
    let len = fs::File::open(format!("/proc/{pid}/stat")).ok()?.read(&mut buffer).ok()?;
    Stat::from_read(&buffer[..len]).ok().filter(|stat| ProcessIdentity::from_stat(stat).is_some())
}
