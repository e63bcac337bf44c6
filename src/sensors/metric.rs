//! The metrics of a host. Each is read separately, because any one read can hang.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::activity::Counters;
use super::cgroup::CgroupLimits;
use super::condition::HostCondition;
use super::container::Container;
use super::cpus::CPU_DIRECTORY;
use super::disk_usage::DiskUsage;
use super::drain_files::DrainFile;
use super::local_disks::LocalDiskUsage;
use super::machine::LocalMachine;
use super::mounts::MountTable;
use super::procfs::Memory;
use super::sshd::SshdReading;
use super::users::LoggedInUsers;
use crate::facts::{Pressure, Processor, TMP_DIR_NAME};

/// The name under which `/` is read. Its free space can cause a warning, but is not published.
pub const ROOT_DIR_NAME: &str = "/";

/// A metric, or a group of metrics with one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Metric {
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
    /// CPU time, transferred bytes and out-of-memory kills.
    Activity,
    /// Logged-in users.
    Users,
    /// Pending reboot, thermal throttling and the presence of GPUs.
    Condition,
    /// Files that drain the host.
    DrainFile,
    /// The addresses at which sshd listens.
    Sshd,
    /// Free space in a directory, and the name under which it is reported.
    FreeSpace(Arc<str>, PathBuf),
    /// Free space on all local file systems. The argument lists the directories that have a `FreeSpace` metric and so
    /// their own warnings.
    LocalDisks(Vec<PathBuf>),
}

/// The result of reading one [`Metric`].
#[derive(Clone, Debug)]
pub enum MetricValue {
    /// The current mounts.
    Mounts(MountTable),
    /// The load and the number of runnable tasks, both in hundredths.
    Load { average: Option<u32>, runnable: Option<u32> },
    /// Memory before cgroup limits are applied.
    Memory(Memory),
    /// The number of online, allowed CPUs.
    Cores(Option<u32>),
    /// The number of physical cores, and the CPU's model and clock.
    Topology(Option<u32>, Option<Processor>),
    /// Time since boot.
    Uptime(Option<Duration>),
    /// The limits, and the container if it has any of its own.
    Limits(CgroupLimits, Option<Arc<Container>>),
    /// The pressure and the `some` value for I/O, if the kernel reports them.
    Pressure { pressure: Option<Pressure>, io_waiting_percent: Option<u8> },
    /// The current counters.
    Activity(Counters),
    /// `None` if the host does not record logins.
    Users(Option<LoggedInUsers>),
    /// The host's condition.
    Condition(HostCondition),
    /// `None` if no file drains the host.
    DrainFile(Option<DrainFile>),
    /// Where sshd listens.
    Sshd(SshdReading),
    /// A directory's name and the state of its file system.
    FreeSpace(Arc<str>, Option<DiskUsage>),
    /// The state of the local file systems, and the used percentage of the fullest.
    LocalDisks(LocalDiskUsage, Option<u8>),
}

impl Metric {
    /// All metrics of `machine` in reading order, including the free space in `/tmp` and in `dirs`.
    #[must_use]
    pub fn all(machine: &LocalMachine, dirs: impl IntoIterator<Item = (Arc<str>, PathBuf)>) -> Vec<Self> {
        let basic_metrics = [Self::Mounts, Self::Memory, Self::Cores, Self::Uptime, Self::Limits];
        let optional_metrics =
            [Self::Pressure, Self::Activity, Self::Users, Self::DrainFile, Self::Sshd, Self::Condition, Self::Topology];
        let tmp = machine.uses_real_proc.then(|| Self::FreeSpace(TMP_DIR_NAME.into(), "/tmp".into()));
        let root = machine.uses_real_proc.then(|| Self::FreeSpace(ROOT_DIR_NAME.into(), "/".into()));
        let dirs: Vec<_> = dirs.into_iter().collect();
        let watched_dirs = dirs.iter().map(|(_, path)| path.clone()).chain(["/".into(), "/tmp".into()]).collect();
        let dirs = dirs.into_iter().map(|(name, path)| Self::FreeSpace(name, path));

        // The load comes last, so that the thread that requested the sample is asleep and not counted as runnable.
        basic_metrics
            .into_iter()
            .chain(optional_metrics)
            .chain(tmp)
            .chain(root)
            .chain(dirs)
            .chain([Self::LocalDisks(watched_dirs), Self::Load])
            .collect()
    }

    /// The main file or directory that is read.
    pub(super) fn path(&self, machine: &LocalMachine) -> PathBuf {
        match self {
            // Even mock files are subject to the real mounts.
            Self::Mounts => "/proc/self/mountinfo".into(),
            Self::Load => machine.proc.join("loadavg"),
            Self::Memory => machine.proc.join("meminfo"),
            Self::Cores => machine.proc.join("cpuinfo"),
            Self::Uptime => machine.proc.join("uptime"),
            Self::Limits => machine.proc.join("self/cgroup"),
            Self::Pressure => machine.proc.join("pressure"),
            Self::Activity => machine.proc.join("stat"),
            Self::Topology => machine.sys.join(CPU_DIRECTORY),
            Self::Users => machine.run.join("systemd/sessions"),
            Self::DrainFile => machine.etc.join("nologin"),
            Self::Sshd => machine.etc.join("ssh"),
            Self::Condition => machine.run.join("reboot-required"),
            Self::FreeSpace(_, path) => path.clone(),
            Self::LocalDisks(_) => machine.proc.join("self/mountinfo"),
        }
    }

    /// Describes the source in messages.
    #[must_use]
    pub fn source_name(&self, machine: &LocalMachine) -> String {
        match self {
            Self::Limits => "cgroup limits".to_owned(),
            Self::LocalDisks(_) => "the free space of local disks".to_owned(),
            _ => self.path(machine).display().to_string(),
        }
    }
}
