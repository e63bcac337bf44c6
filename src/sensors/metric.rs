//! The metrics of a host. Each is read separately, because any one read can hang.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::cgroup::Limits;
use super::condition::Condition;
use super::cpus::CPU_DIRECTORY;
use super::drain_files::Closed;
use super::machine::ThisMachine;
use super::mounts::MountTable;
use super::procfs::Memory;
use super::users::People;
use crate::facts::{Pressure, TMP};

/// A metric, or a group of metrics with one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Figure {
    /// The mounts that determine how the other metrics are read.
    Mounts,
    /// The 1-minute load and the current run queue.
    Load,
    /// Total and available memory, and swap space.
    Memory,
    /// Logical CPUs.
    Cores,
    /// Physical cores.
    Topology,
    /// Time since boot.
    Uptime,
    /// The cgroup limits.
    Limits,
    /// Pressure stall information.
    Pressure,
    /// Logged-in users.
    People,
    /// Pending reboot, thermal throttling and the presence of GPUs.
    Condition,
    /// Files that drain the host.
    Closed,
    /// Free space in a directory, and the name under which it is reported.
    Free(Arc<str>, PathBuf),
}

/// The result of reading one [`Figure`].
#[derive(Clone, Debug)]
pub enum FigureValue {
    /// The current mounts.
    Mounts(MountTable),
    /// The load in hundredths, and the number of runnable tasks.
    Load(Option<u32>, Option<u32>),
    /// Memory before cgroup limits are applied.
    Memory(Memory),
    /// The number of online, allowed CPUs.
    Cores(Option<u32>),
    /// The number of physical cores.
    Topology(Option<u32>),
    /// Time since boot.
    Uptime(Option<Duration>),
    /// If `None`, the usable CPUs and memory are unknown.
    Limits(Option<Limits>),
    /// `None` if the kernel does not report pressure.
    Pressure(Option<Pressure>),
    /// `None` if the host does not record logins.
    People(Option<People>),
    /// The host's condition.
    Condition(Condition),
    /// `None` if no file drains the host.
    Closed(Option<Closed>),
    /// A directory's name and free bytes.
    Free(Arc<str>, Option<u64>),
}

impl Figure {
    /// All metrics of `machine` in reading order, including the free space in `/tmp` and in `folders`.
    #[must_use]
    pub fn all(machine: &ThisMachine, folders: impl IntoIterator<Item = (Arc<str>, PathBuf)>) -> Vec<Self> {
        let always = [Self::Mounts, Self::Memory, Self::Cores, Self::Uptime, Self::Limits];
        let more = [Self::Pressure, Self::People, Self::Closed, Self::Condition, Self::Topology];
        let tmp = machine.is_real.then(|| Self::Free(TMP.into(), "/tmp".into()));
        let folders = folders.into_iter().map(|(name, path)| Self::Free(name, path));
        // The load comes last, so that the thread that requested the sample is asleep and not counted as runnable.
        always.into_iter().chain(more).chain(tmp).chain(folders).chain([Self::Load]).collect()
    }

    /// The main file or directory that is read.
    pub(super) fn path(&self, machine: &ThisMachine) -> PathBuf {
        match self {
            // Even stand-in files are subject to the real mounts.
            Self::Mounts => "/proc/self/mountinfo".into(),
            Self::Load => machine.proc.join("loadavg"),
            Self::Memory => machine.proc.join("meminfo"),
            Self::Cores => machine.proc.join("cpuinfo"),
            Self::Uptime => machine.proc.join("uptime"),
            Self::Limits => machine.proc.join("self/cgroup"),
            Self::Pressure => machine.proc.join("pressure"),
            Self::Topology => machine.sys.join(CPU_DIRECTORY),
            Self::People => machine.run.join("systemd/sessions"),
            Self::Closed => machine.etc.join("nologin"),
            Self::Condition => machine.run.join("reboot-required"),
            Self::Free(_, path) => path.clone(),
        }
    }

    /// Describes the source in messages.
    #[must_use]
    pub fn place(&self, machine: &ThisMachine) -> String {
        if *self == Self::Limits { "cgroup limits".to_owned() } else { self.path(machine).display().to_string() }
    }
}
