//! Finds a job's processes without being their parent.
//!
//! A process belongs to the job if it has the holder's pipe open, is in the leader's session, or has the marker in its
//! environment. Each test alone misses a common case: Python's `subprocess`, `setsid` and `env -i` respectively.

use std::os::fd::AsFd;
use std::time::Duration;
use std::{fs, io, thread};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use procfs::process::{Process, Stat, all_processes};
use serde::{Deserialize, Serialize};

use crate::os::clock;
use crate::os::process::background::RESERVATION_VAR;

/// After the pipe has closed, the pause between checks doubles from the first value to the second.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The job's first process. The start time guards against a reused process id.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct JobLeaderProcess {
    pid: i32,
    started: u64,
}

impl JobLeaderProcess {
    pub fn this_process() -> io::Result<Self> {
        let stat = Process::myself().and_then(|process| process.stat()).map_err(io::Error::other)?;
        Ok(Self { pid: stat.pid, started: stat.starttime })
    }

    pub fn stderr_path(self) -> String {
        format!("/proc/{}/fd/2", self.pid)
    }

    pub fn is_running(self) -> bool {
        is_running(self.pid, self.started)
    }
}

/// Watches for the end of a job.
#[derive(Debug)]
pub(super) struct JobProcesses {
    leader: JobLeaderProcess,
    reservation_env_entry: String,
    /// Id and start time of one process of the job. `/proc` is searched only when it ends.
    watched_process: (i32, u64),
    poll_interval: Duration,
}

impl JobProcesses {
    pub fn new(leader: JobLeaderProcess, request: u64) -> Self {
        Self {
            leader,
            reservation_env_entry: format!("{RESERVATION_VAR}={request}"),
            watched_process: (leader.pid, leader.started),
            poll_interval: POLL_INTERVAL_MIN,
        }
    }

    /// Waits for `period`, or returns false as soon as the job has ended.
    pub fn wait_and_check_running(&mut self, period: Duration) -> bool {
        let (deadline, pipe) = (clock::now().after(period), io::stdin());
        // With no events requested, only a hang-up ends the poll.
        let timeout = PollTimeout::try_from(period).unwrap_or(PollTimeout::MAX);
        if poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::empty())], timeout) != Ok(1) {
            return true;
        }
        while clock::now() < deadline {
            if !is_running(self.watched_process.0, self.watched_process.1) {
                // One pass can miss a process that forks and exits while the pass runs.
                let Some(next) = self.list_job_processes().next().or_else(|| self.list_job_processes().next()) else {
                    return false;
                };
                self.watched_process = (next.pid, next.starttime);
            }
            thread::sleep(self.poll_interval);
            self.poll_interval = (self.poll_interval * 2).min(POLL_INTERVAL_MAX);
        }
        true
    }

    /// The processes that are in the leader's session or have the marker.
    pub fn list_job_processes(&self) -> impl Iterator<Item = Stat> {
        let JobLeaderProcess { pid, started: start_time } = self.leader;
        running_processes().filter(move |stat| {
            stat.starttime >= start_time && (stat.session == pid || has_variable(stat.pid, &self.reservation_env_entry))
        })
    }
}

pub(super) fn has_variable(pid: i32, assignment: &str) -> bool {
    let variables = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    variables.split(|byte| *byte == 0).any(|variable| variable == assignment.as_bytes())
}

pub(super) fn running_processes() -> impl Iterator<Item = Stat> {
    all_processes().into_iter().flatten().flatten().flat_map(|process| process.stat()).filter(has_live_threads)
}

fn is_running(pid: i32, start_time: u64) -> bool {
    Process::new(pid)
        .and_then(|process| process.stat())
        .is_ok_and(|stat| stat.starttime == start_time && has_live_threads(&stat))
}

/// A process whose main thread has exited shows as a zombie while its other threads run.
fn has_live_threads(stat: &Stat) -> bool {
    !matches!(stat.state, 'Z' | 'X') || stat.num_threads > 1
}
