//! The *context* of a process: the groups, resource limits and priority that it passes to its children.
//!
//! A queued job is started later by another process, but should run in the context of the command that submitted it.
//! Without privileges, a process can lower its limits and priority, but can neither regain them nor change its groups.
//! The parts of a context that it cannot adopt are the *shortfall*.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use procfs::process::Process;
use rustix::process::setpriority_process;
use serde::{Deserialize, Serialize};

use super::status::read_status;

/// The limits, with their names in `/proc/PID/limits`. Those names are also stored in queued jobs.
const RESOURCES: [(Resource, &str); 13] = [
    (Resource::RLIMIT_AS, "address space"),
    (Resource::RLIMIT_CORE, "core file size"),
    (Resource::RLIMIT_CPU, "cpu time"),
    (Resource::RLIMIT_DATA, "data size"),
    (Resource::RLIMIT_FSIZE, "file size"),
    (Resource::RLIMIT_MEMLOCK, "locked memory"),
    (Resource::RLIMIT_MSGQUEUE, "msgqueue size"),
    (Resource::RLIMIT_NICE, "nice priority"),
    (Resource::RLIMIT_NOFILE, "open files"),
    (Resource::RLIMIT_NPROC, "processes"),
    (Resource::RLIMIT_RTPRIO, "realtime priority"),
    (Resource::RLIMIT_SIGPENDING, "pending signals"),
    (Resource::RLIMIT_STACK, "stack size"),
];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProcessContext {
    primary_group: u32,
    /// Includes the primary group.
    groups: BTreeSet<u32>,
    nice: i32,
    limits: BTreeMap<String, Limit>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Limit {
    soft: u64,
    hard: u64,
}

impl ProcessContext {
    pub fn current() -> Option<Self> {
        Self::of_process(std::process::id().cast_signed())
    }

    pub fn of_process(pid: i32) -> Option<Self> {
        let process = Process::new(pid).ok()?;
        let status = read_status(&process).ok()?;
        let table = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;

        let mut limits = BTreeMap::new();
        for (_, name) in RESOURCES {
            let row = table.lines().find_map(|line| line.strip_prefix("Max ")?.strip_prefix(name))?;
            let mut values = row.split_whitespace().map(|word| word.parse().unwrap_or(RLIM_INFINITY));
            limits.insert(name.to_owned(), Limit { soft: values.next()?, hard: values.next()? });
        }

        Some(Self {
            primary_group: status.egid,
            groups: status.groups.into_iter().chain([status.egid]).collect(),
            nice: process.stat().ok()?.nice.try_into().ok()?,
            limits,
        })
    }

    pub fn copy_limits_and_priority(&mut self, other: &Self) {
        self.nice = other.nice;
        self.limits.clone_from(&other.limits);
    }

    /// Whether this context allows everything that `other` does.
    pub fn includes(&self, other: &Self) -> bool {
        let has_limits = other.limits.iter().all(|(name, limit)| self.allows(name, limit.hard));
        has_limits && self.nice <= other.nice && self.groups.is_superset(&other.groups)
    }

    fn allows(&self, name: &str, value: u64) -> bool {
        self.limits.get(name).is_none_or(|limit| value <= limit.hard)
    }

    /// Names the parts of `wanted` that a child of this context cannot get. A limit counts only if the wanted soft
    /// limit is above this context's hard limit.
    pub fn describe_shortfall(&self, wanted: &Self) -> Option<String> {
        let mut parts = Vec::new();
        if self.groups != wanted.groups || self.primary_group != wanted.primary_group {
            parts.push("groups".to_owned());
        }
        if self.nice > wanted.nice {
            parts.push("nice value".to_owned());
        }
        for (name, limit) in &wanted.limits {
            if !self.allows(name, limit.soft) {
                parts.push(format!("limit on {name}"));
            }
        }
        if parts.is_empty() { None } else { Some(parts.join(", ")) }
    }

    /// Gives the main thread, which must be the caller, as much of this context as possible. Returns the shortfall.
    pub fn adopt(&self) -> Option<String> {
        for (resource, name) in RESOURCES {
            if let (Some(limit), Ok((_, hard))) = (self.limits.get(name), getrlimit(resource)) {
                // The kernel accepts any values up to the hard limit.
                let _ = setrlimit(resource, limit.soft.min(hard), limit.hard.min(hard));
            }
        }
        // A refusal appears in the shortfall.
        let _ = setpriority_process(None, self.nice);
        Self::current()?.describe_shortfall(self)
    }
}
