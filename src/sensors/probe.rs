//! Reads one metric repeatedly, keeping its open files and cached results between samples.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::cgroup::Cgroups;
use super::checks::stat_file_system;
use super::condition::HostCondition;
use super::cpus::{LogicalCpus, PhysicalCores};
use super::drain_files::DrainFile;
use super::machine::LocalMachine;
use super::metric::{Metric, MetricValue};
use super::mounts::{MountTable, MountWatcher};
use super::pressure::PressureFiles;
use super::procfs::{self, MemoryFiles};
use super::run_queue;
use super::source::{Backing, CachedFile, ReadContext};
use super::users::Sessions;

/// For state that changes within seconds. The longer periods are multiples of this one, so they share its wake-ups.
const SHORT_PERIOD: Duration = Duration::from_secs(5);

/// For settings that an administrator changes: online CPUs and cgroup limits.
const MEDIUM_PERIOD: Duration = Duration::from_secs(10);

/// For state that changes slowly or is host metadata, where an update costs each peer as much as ten reports.
const LONG_PERIOD: Duration = Duration::from_secs(60);

/// The reader of one [`Metric`].
#[derive(Debug)]
pub struct Probe {
    metric: Metric,
    /// The mounts for which `reader` is valid.
    mounts: MountTable,
    reader: Reader,
}

#[derive(Debug)]
enum Reader {
    Mounts(MountWatcher),
    Load(CachedFile),
    Memory(MemoryFiles),
    Cores(Box<LogicalCpus>),
    Topology(Box<PhysicalCores>),
    Uptime(CachedFile),
    Limits(Box<Cgroups>),
    Pressure(Box<PressureFiles>),
    Users(Sessions),
    Condition,
    DrainFile,
    FreeSpace(Arc<str>, PathBuf),
}

impl Reader {
    fn new(metric: &Metric, machine: &LocalMachine) -> Self {
        match metric {
            Metric::Mounts => Self::Mounts(MountWatcher::new(metric.path(machine))),
            Metric::Load => Self::Load(CachedFile::required(metric.path(machine))),
            Metric::Memory => Self::Memory(MemoryFiles::new(&machine.proc)),
            Metric::Cores => Self::Cores(Box::new(LogicalCpus::new(machine))),
            Metric::Topology => Self::Topology(Box::new(PhysicalCores::new(machine))),
            Metric::Uptime => Self::Uptime(CachedFile::required(metric.path(machine))),
            Metric::Limits => Self::Limits(Box::new(Cgroups::new(machine))),
            Metric::Pressure => Self::Pressure(Box::new(PressureFiles::new(&machine.proc))),
            Metric::Users => Self::Users(Sessions::default()),
            Metric::Condition => Self::Condition,
            Metric::DrainFile => Self::DrainFile,
            Metric::FreeSpace(name, path) => Self::FreeSpace(Arc::clone(name), path.clone()),
        }
    }
}

impl Probe {
    /// Opens nothing until the first read.
    #[must_use]
    pub fn new(metric: Metric, machine: &LocalMachine) -> Self {
        Self { reader: Reader::new(&metric, machine), metric, mounts: MountTable::default() }
    }

    /// The metric that is read.
    #[must_use]
    pub fn metric(&self) -> &Metric {
        &self.metric
    }

    /// How often the metric should be read; zero means for every sample.
    #[must_use]
    pub fn period(&self) -> Duration {
        // Nothing can be assumed about a mock file, and an unreadable one should recover at once.
        let unless_mock = |file: &CachedFile, period| match file.backing() {
            Some(Backing::Kernel | Backing::Fuse) => period,
            Some(Backing::Regular) | None => Duration::ZERO,
        };
        match &self.reader {
            Reader::Load(_) | Reader::Memory(_) => Duration::ZERO,
            Reader::Limits(cgroups) if cgroups.limits_memory() => Duration::ZERO,
            Reader::Limits(_) => MEDIUM_PERIOD,
            Reader::Cores(cpus) => unless_mock(&cpus.cpuinfo, MEDIUM_PERIOD),
            Reader::Uptime(file) => unless_mock(file, LONG_PERIOD),
            Reader::Mounts(_) | Reader::Pressure(_) | Reader::Users(_) | Reader::DrainFile => SHORT_PERIOD,
            Reader::Condition | Reader::Topology(_) | Reader::FreeSpace(..) => LONG_PERIOD,
        }
    }

    /// Whether the last read used these mounts.
    #[must_use]
    pub fn is_valid_for(&self, mounts: &MountTable) -> bool {
        self.metric == Metric::Mounts || self.mounts == *mounts
    }

    /// Whether a read only copies kernel counters through open descriptors, and therefore cannot hang.
    #[must_use]
    pub fn is_nonblocking(&self) -> bool {
        matches!(&self.reader, Reader::Load(file) if file.open_file().is_some())
            || matches!(&self.reader, Reader::Memory(files) if files.is_nonblocking())
    }

    /// Reads the metric.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> MetricValue {
        if !self.is_valid_for(cx.mounts) {
            (self.reader, self.mounts) = (Reader::new(&self.metric, machine), cx.mounts.clone());
        }
        match &mut self.reader {
            Reader::Mounts(watch) => MetricValue::Mounts(watch.read(machine, cx)),
            Reader::Load(file) => {
                let text = file.read_text(cx).unwrap_or_default();
                MetricValue::Load(procfs::parse_load1(&text), run_queue::parse_runnable(&text))
            }
            Reader::Memory(files) => MetricValue::Memory(files.read(cx)),
            Reader::Cores(cpus) => MetricValue::Cores(cpus.read(cx)),
            Reader::Topology(cores) => MetricValue::Topology(cores.read(machine, cx)),
            Reader::Uptime(file) => {
                MetricValue::Uptime(file.read_text(cx).and_then(|text| procfs::parse_uptime(&text)))
            }
            Reader::Limits(cgroups) => MetricValue::Limits(Some(cgroups.read(machine, cx))),
            Reader::Pressure(files) => MetricValue::Pressure(files.read(cx)),
            Reader::Users(sessions) => MetricValue::Users(sessions.read(machine)),
            Reader::DrainFile => MetricValue::DrainFile(DrainFile::find(machine)),
            Reader::Condition => MetricValue::Condition(HostCondition::read(machine)),
            Reader::FreeSpace(name, path) => MetricValue::FreeSpace(Arc::clone(name), free_bytes(path)),
        }
    }
}

/// The space available to unprivileged users.
fn free_bytes(path: &Path) -> Option<u64> {
    let disk = stat_file_system(path).ok()?;
    Some(disk.blocks_available().saturating_mul(disk.fragment_size()))
}
