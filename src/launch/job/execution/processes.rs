//! Finds a job's processes without being their parent.
//!
//! A process belongs to the job if it has the holder's pipe open, is in the leader's session, or has the marker in its
//! environment. Each test alone misses a common case: Python's `subprocess`, `setsid` and `env -i` respectively.

use std::collections::BTreeSet;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use procfs::process::{Stat, all_processes};

use crate::os::clock;
use crate::os::process::background::{BACKGROUND_MARKER_VAR, RESERVATION_VAR};
use crate::os::process::identity::ProcessIdentity;

/// After the pipe has closed, the pause between checks doubles from the first value to the second.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Watches for the end of a job.
#[derive(Debug)]
pub(super) struct JobProcesses {
    leader: ProcessIdentity,
    reservation_env_entry: String,
    /// One process of the job. `/proc` is searched only when it ends.
    watched_process: ProcessIdentity,
    poll_interval: Duration,
}

impl JobProcesses {
    pub fn new(leader: ProcessIdentity, request: u64) -> Self {
        Self {
            leader,
            reservation_env_entry: format!("{RESERVATION_VAR}={request}"),
            watched_process: leader,
            poll_interval: POLL_INTERVAL_MIN,
        }
    }

    /// Waits for `period`, or returns false as soon as the job has ended.
    pub fn is_running_after_wait(&mut self, period: Duration) -> bool {
        let (deadline, pipe) = (clock::now().after(period), io::stdin());
        // With no events requested, only a hang-up ends the poll.
        let timeout = PollTimeout::try_from(period).unwrap_or(PollTimeout::MAX);
        if poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::empty())], timeout) != Ok(1) {
            return true;
        }
        while clock::now() < deadline {
            if !self.watched_process.is_running() {
                // One pass can miss a process that forks and exits while the pass runs.
                let find = || self.list_job_processes().find_map(|stat| ProcessIdentity::from_stat(&stat));
                let Some(next) = find().or_else(find) else { return false };
                self.watched_process = next;
            }
            thread::sleep(self.poll_interval);
            self.poll_interval = (self.poll_interval * 2).min(POLL_INTERVAL_MAX);
        }
        true
    }

    /// The processes that are in the leader's session or have the marker.
    pub fn list_job_processes(&self) -> impl Iterator<Item = Stat> {
        let ProcessIdentity { pid, start_time } = self.leader;
        // Once the session has ended, another can get its id.
        let is_leader_pid_reused = ProcessIdentity::from_pid(pid).is_some_and(|process| process != self.leader);
        let session = (!is_leader_pid_reused).then_some(pid.cast_signed());
        running_processes().filter(move |stat| {
            stat.starttime >= start_time
                && (Some(stat.session) == session || has_env_entry(stat.pid, &self.reservation_env_entry))
        })
    }

    /// All running processes of the job and of `known_processes`, with their descendants, except peermon's background processes.
    pub fn find_with_descendants(&self, known_processes: &BTreeSet<ProcessIdentity>) -> BTreeSet<ProcessIdentity> {
        let (pipe, background_env_entry) = (fs::read_link("/proc/self/fd/0"), format!("{BACKGROUND_MARKER_VAR}=1"));
        let job_pids: BTreeSet<i32> = self.list_job_processes().map(|stat| stat.pid).collect();
        let (mut members, mut others): (Vec<Stat>, Vec<Stat>) = running_processes()
            .filter(|stat| stat.starttime >= self.leader.start_time && !has_env_entry(stat.pid, &background_env_entry))
            .partition(|stat| {
                job_pids.contains(&stat.pid)
                    || ProcessIdentity::from_stat(stat).is_some_and(|process| known_processes.contains(&process))
                    || pipe.as_ref().is_ok_and(|pipe| has_file_open(stat.pid, pipe))
            });
        let mut found = BTreeSet::new();
        while let Some(parent) = members.pop() {
            members.extend(others.extract_if(.., |stat| stat.ppid == parent.pid));
            found.extend(ProcessIdentity::from_stat(&parent));
        }
        found
    }
}

fn has_file_open(pid: i32, target: &Path) -> bool {
    let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.any(|file| fs::read_link(file.path()).is_ok_and(|link| link == target))
}

pub(super) fn has_env_entry(pid: i32, assignment: &str) -> bool {
    let variables = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    variables.split(|byte| *byte == 0).any(|variable| variable == assignment.as_bytes())
}

pub(super) fn running_processes() -> impl Iterator<Item = Stat> {
    let processes = all_processes().into_iter().flatten().flatten().flat_map(|process| process.stat());
    processes.filter(|stat| ProcessIdentity::from_stat(stat).is_some())
}
