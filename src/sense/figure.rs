//! What is read by itself, since it can hang by itself.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::statvfs::statvfs;

use super::cgroup::{self, Limits};
use super::closed::Closed;
use super::condition::Condition;
use super::machine::{ThisMachine, read};
use super::people::People;
use super::procfs::{self, Memory};
use super::{pressure, run_queue, topology};
use crate::facts::{Pressure, TMP};
use crate::os::fuse;

/// What changes within seconds, and decides nothing within one.
const PAUSE: Duration = Duration::from_secs(5);

/// What changes within hours, or stands on the card: a new one costs each host as much as ten reports.
const LONG_PAUSE: Duration = Duration::from_secs(60);

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Figure {
    /// The 1-minute load, and the run queue of this moment.
    Load,
    /// Total and available memory, and swap space.
    Memory,
    /// Processors.
    Cores,
    /// Physical cores.
    Topology,
    /// Since when the host runs.
    Uptime,
    /// What a container allows.
    Limits,
    /// How long somebody waited for something.
    Pressure,
    /// Who is logged in.
    People,
    /// What its administrator should know.
    Condition,
    /// Files that say that it takes nobody.
    Closed,
    /// Free space where this folder lies, under this name.
    Free(Arc<str>, PathBuf),
}

/// What was read of one figure.
#[derive(Clone, Debug)]
pub enum FigureValue {
    /// In hundredths, and tasks.
    Load(Option<u32>, Option<u32>),
    /// As the machine or the container has it.
    Memory(Memory),
    /// As many as are listed and allowed.
    Cores(Option<u32>),
    /// The number of physical cores.
    Topology(Option<u32>),
    /// Seconds.
    Uptime(Option<u64>),
    /// `None`: not read, so that nothing is known of what they limit.
    Limits(Option<Limits>),
    /// `None`: the kernel keeps no account of it.
    Pressure(Option<Pressure>),
    /// `None`: nobody keeps account of them.
    People(Option<People>),
    /// What was found.
    Condition(Condition),
    /// `None`: no file says so.
    Closed(Option<Closed>),
    /// Bytes, by name.
    Free(Arc<str>, Option<u64>),
}

impl Figure {
    /// All figures of `machine`; beside `/tmp` the free space of these folders.
    #[must_use]
    pub fn all(machine: &ThisMachine, folders: impl IntoIterator<Item = (Arc<str>, PathBuf)>) -> Vec<Self> {
        let always = [Self::Memory, Self::Cores, Self::Uptime, Self::Limits];
        let more = [Self::Pressure, Self::People, Self::Closed, Self::Condition, Self::Topology];
        let tmp = machine.is_real.then(|| Self::Free(TMP.into(), "/tmp".into()));
        let folders = folders.into_iter().map(|(name, path)| Self::Free(name, path));
        // The load is the last: whoever woke this reader sleeps again by then, and is no task that runs.
        always.into_iter().chain(more).chain(tmp).chain(folders).chain([Self::Load]).collect()
    }

    /// How long what was read last is good enough.
    #[must_use]
    pub fn pause(&self) -> Duration {
        match self {
            Self::Load | Self::Memory | Self::Cores | Self::Uptime | Self::Limits => Duration::ZERO,
            Self::Pressure | Self::People | Self::Closed => PAUSE,
            Self::Condition | Self::Topology | Self::Free(..) => LONG_PAUSE,
        }
    }

    fn file(&self) -> Option<&'static str> {
        match self {
            Self::Load => Some("loadavg"),
            Self::Memory => Some("meminfo"),
            Self::Cores => Some("cpuinfo"),
            Self::Uptime => Some("uptime"),
            Self::Limits
            | Self::Pressure
            | Self::People
            | Self::Closed
            | Self::Condition
            | Self::Topology
            | Self::Free(..) => None,
        }
    }

    /// Where it stands, as people look for it.
    #[must_use]
    pub fn place(&self, machine: &ThisMachine) -> String {
        let path = match self {
            Self::Load | Self::Memory | Self::Cores | Self::Uptime => {
                machine.proc.join(self.file().unwrap_or_default())
            }
            Self::Limits => return "cgroup limits".to_owned(),
            Self::Pressure => machine.proc.join("pressure"),
            Self::Topology => machine.sys.join("devices/system/cpu"),
            Self::People => machine.run.join("systemd/sessions"),
            Self::Closed => machine.etc.join("nologin"),
            Self::Condition => machine.run.join("reboot-required"),
            Self::Free(_, path) => path.clone(),
        };
        path.display().to_string()
    }

    /// Reads it.
    #[must_use]
    pub fn read(&self, machine: &ThisMachine) -> FigureValue {
        let proc = &machine.proc;
        if let Some(file) = self.file() {
            fuse::wait_for(&proc.join(file));
        }
        match self {
            Self::Load => {
                let text = read(&proc.join("loadavg")).unwrap_or_default();
                FigureValue::Load(procfs::load1(&text), run_queue::running(&text))
            }
            Self::Memory => FigureValue::Memory(Memory::measure(proc)),
            Self::Cores => FigureValue::Cores(procfs::cores(proc)),
            Self::Topology => FigureValue::Topology(topology::physical_cores(machine)),
            Self::Uptime => FigureValue::Uptime(procfs::uptime(proc)),
            Self::Limits => FigureValue::Limits(Some(cgroup::limits(proc, machine.slice))),
            Self::Pressure => FigureValue::Pressure(pressure::measure(proc)),
            Self::People => FigureValue::People(People::look(machine)),
            Self::Closed => FigureValue::Closed(Closed::look(machine)),
            Self::Condition => FigureValue::Condition(Condition::look(machine)),
            Self::Free(name, path) => {
                // Of a folder that a unit hides nobody knows anything: in its place lies one that nobody may enter.
                let is_hidden = fs::metadata(path).is_ok_and(|folder| folder.mode() & 0o777 == 0);
                // What its owner may use, not root.
                let free = statvfs(path).ok().filter(|_| !is_hidden);
                let free = free.map(|disk| disk.blocks_available().saturating_mul(disk.fragment_size()));
                FigureValue::Free(Arc::clone(name), free)
            }
        }
    }
}
