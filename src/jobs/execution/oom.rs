//! Lets a job's supervisor tell the user that the kernel has killed one of the job's processes for lack of memory.
//!
//! Only the kernel's log names the victim, and users may not read it. They can read the number of kills in their
//! control group, which other jobs may share. So a kill is attributed to the job if one of its processes dies just as
//! that number rises.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use procfs::process::{Process, Stat, StatFlags};

use super::usage::UsageMonitor;
use crate::jobs::frames::JobEnd;
use crate::jobs::report::Intervention;
use crate::model::Timestamp;
use crate::os::clock;

/// A kill and a death count as simultaneous if they are at most two polls apart.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

const HOST_COUNTER: &str = "/proc/vmstat";

pub(super) struct OomWatch {
    /// The file that counts the kills in the job's control group, if it has a memory controller.
    group_counter: Option<PathBuf>,
    /// `None` before Linux 4.13.
    kill_count: Option<u64>,
    has_just_risen: bool,
    limit_failures_at_start: u64,
    polled_at: Timestamp,
    /// The job's large processes that existed at the last poll.
    likely_victims: Vec<i32>,
}

impl OomWatch {
    /// Call this before the job starts.
    pub fn new() -> Self {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let group_counter = counter_paths(&groups).into_iter().find(|path| read_count(path, "oom_kill ").is_some());

        let mut watch = Self {
            group_counter,
            kill_count: None,
            has_just_risen: false,
            limit_failures_at_start: 0,
            polled_at: clock::now(),
            likely_victims: Vec::new(),
        };
        watch.update_count();
        watch.limit_failures_at_start = watch.count_limit_failures();
        watch
    }

    /// Whether a limit such as systemd's `MemoryMax` has been reached, so that the host itself may have memory left.
    pub fn has_reached_group_limit(&self) -> bool {
        self.count_limit_failures() > self.limit_failures_at_start
    }

    fn count_limit_failures(&self) -> u64 {
        let groups = self.group_counter.iter().flat_map(|counter| counter.ancestors().skip(1));
        // The files of cgroup v2 and v1.
        let counts = groups.flat_map(|group| {
            [read_count(&group.join("memory.events.local"), "oom "), read_count(&group.join("memory.failcnt"), "")]
        });
        counts.flatten().sum()
    }

    /// Reports a kill since the last poll that concerns the job. `command` is `None` once its end has been explained.
    pub fn poll_if_due(&mut self, usage: &UsageMonitor, command: Option<Pid>) -> Option<Intervention> {
        // Each event restarts the supervisor's wait of 500 ms. If an event after 490 ms could not poll, the next poll
        // would come only after 990 ms.
        if clock::now().since(self.polled_at) < POLL_INTERVAL / 2 {
            return None;
        }

        // Keep a new kill for `explain_end` if the command has died. On a host that is short of memory, its status can
        // arrive several polls later.
        if self.has_just_risen && command.is_some_and(|pid| is_dead_or_dying(pid.as_raw())) {
            return None;
        }

        self.polled_at = clock::now();
        self.poll(usage)
    }

    /// A new kill is the job's if one of its large processes has just died, or any of its processes is dying. Otherwise
    /// the kill is only *possibly* the job's. That is reported if the job has had a large process, and the count is not
    /// the whole host's.
    fn poll(&mut self, usage: &UsageMonitor) -> Option<Intervention> {
        // Refresh the list before reading the count. In the other order, a process that is killed between the two would
        // leave the list in this poll, but its kill would be counted only in the next.
        let previous = std::mem::replace(&mut self.likely_victims, usage.large_processes());
        self.update_count();
        if !self.has_just_risen {
            return None;
        }

        // A process that grew between two samples was never listed as large.
        if previous.into_iter().any(is_dead_or_dying) || usage.running_processes().iter().any(is_dying) {
            Some(Intervention::OomKill)
        } else if self.group_counter.is_some() && usage.has_had_large_process() {
            Some(Intervention::PossibleOomKill)
        } else {
            None
        }
    }

    /// Polls when the command has just ended, and uses its exit status as further evidence.
    pub fn explain_end(&mut self, end: &JobEnd, usage: &UsageMonitor) -> Option<Intervention> {
        let had_just_risen = self.has_just_risen;
        let finding = self.poll(usage);

        // The status counts only if the number of kills rose in this poll or the previous one.
        if !had_just_risen && !self.has_just_risen {
            return finding;
        }

        if is_killed(end) {
            Some(Intervention::OomKill)
        } else if *end != JobEnd::Exited(0) && self.group_counter.is_some() {
            // Processes that are exiting show no size, so the victim may not be known as large.
            finding.or(Some(Intervention::PossibleOomKill))
        } else {
            finding
        }
    }

    fn update_count(&mut self) {
        let count = read_count(self.group_counter.as_deref().unwrap_or(Path::new(HOST_COUNTER)), "oom_kill ");
        self.has_just_risen = self.kill_count.is_some() && count > self.kill_count;
        self.kill_count = count.or(self.kill_count);
    }
}

/// Whether the command got `KILL`, or is a shell that reports this of its child.
pub(super) fn is_killed(end: &JobEnd) -> bool {
    let signal = Signal::SIGKILL as i32;
    [JobEnd::Signalled(signal), JobEnd::Exited(128 + signal)].contains(end)
}

fn is_dead_or_dying(pid: i32) -> bool {
    let Ok(stat) = Process::new(pid).and_then(|process| process.stat()) else { return true };
    is_dying(&stat)
}

/// A large process can take seconds to release its memory.
fn is_dying(stat: &Stat) -> bool {
    let is_kill_pending = (stat.signal >> (Signal::SIGKILL as u32 - 1)) & 1 == 1;
    is_kill_pending || stat.flags & StatFlags::PF_SIGNALED.bits() != 0
}

/// The files that may count the kills in the groups of `/proc/self/cgroup`, most specific first.
fn counter_paths(groups: &str) -> Vec<PathBuf> {
    let root = Path::new("/sys/fs/cgroup");
    if let Some((_, group)) = groups.lines().find_map(|line| line.split_once(":memory:/")) {
        return vec![root.join("memory").join(group).join("memory.oom_control")];
    }

    let Some(group) = groups.lines().find_map(|line| line.strip_prefix("0::/")) else { return Vec::new() };
    Path::new(group).ancestors().map(|group| root.join(group).join("memory.events")).collect()
}

fn read_count(path: &Path, prefix: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(prefix))?.parse().ok()
}
