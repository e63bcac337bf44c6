//! A *probe* reads one metric repeatedly, and keeps its open files and cached results between samples. It also tells
//! the daemon how often to read the metric, and whether the read can hang.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::activity::CounterFiles;
use super::cgroup::Cgroups;
use super::condition::HostCondition;
use super::container::{Container, LoadEstimator};
use super::cpus::{LogicalCpuCounter, PhysicalCoreCounter};
use super::disk_usage::DiskUsage;
use super::drain_files::DrainFile;
use super::local_disks::LocalDisks;
use super::machine::LocalMachine;
use super::metric::{Metric, MetricValue};
use super::mounts::{MountTable, MountWatcher};
use super::pressure::PressureFiles;
use super::processor::ProcessorReader;
use super::procfs::{self, MemoryFiles};
use super::run_queue;
use super::source::{CachedFile, FileBackingKind, ReadContext};
use super::sshd::{SshdReader, SshdReading};
use super::users::LoginSessionReader;

/// For state that changes within seconds. The longer periods are multiples of this one, so they share its wake-ups.
const SHORT_SAMPLE_PERIOD: Duration = Duration::from_secs(5);

/// For settings that an administrator changes: online CPUs and cgroup limits.
const MEDIUM_SAMPLE_PERIOD: Duration = Duration::from_secs(10);

/// For rates: the default report interval. The kernel sums these counters over all CPUs for each read.
const RATE_SAMPLE_PERIOD: Duration = Duration::from_secs(20);

/// For state that changes slowly or is host metadata, where an update costs each peer as much as ten reports.
const LONG_SAMPLE_PERIOD: Duration = Duration::from_secs(60);

/// The reader of one [`Metric`].
#[derive(Debug)]
pub struct MetricProbe {
    metric: Metric,
    /// The mounts for which `reader` is valid.
    mounts: MountTable,
    reader: MetricReader,
}

#[derive(Debug)]
enum MetricReader {
    Mounts(MountWatcher),
    Load(CachedFile),
    ContainerLoad(Box<LoadEstimator>),
    Memory(Box<MemoryFiles>),
    Cores(Box<LogicalCpuCounter>),
    Topology(Box<PhysicalCoreCounter>, ProcessorReader),
    Uptime(CachedFile),
    Limits(Box<Cgroups>),
    Pressure(Box<PressureFiles>),
    Activity(Box<CounterFiles>),
    Users(LoginSessionReader),
    Condition,
    DrainFile,
    Sshd(SshdReader),
    FreeSpace(Arc<str>, PathBuf),
    LocalDisks(LocalDisks),
}

impl MetricReader {
    fn new(metric: &Metric, machine: &LocalMachine, container: Option<&Container>) -> Self {
        match metric {
            Metric::Mounts => Self::Mounts(MountWatcher::new(metric.path(machine))),
            Metric::Load => match container {
                Some(container) if container.has_cpu_limit => {
                    Self::ContainerLoad(Box::new(LoadEstimator::new(container)))
                }
                Some(_) | None => Self::Load(CachedFile::required(metric.path(machine))),
            },
            Metric::Memory => Self::Memory(Box::new(MemoryFiles::new(&machine.proc, container))),
            Metric::Cores => Self::Cores(Box::new(LogicalCpuCounter::new(machine))),
            Metric::Topology => Self::Topology(Box::new(PhysicalCoreCounter::new(machine)), ProcessorReader::default()),
            Metric::Uptime => Self::Uptime(CachedFile::required(metric.path(machine))),
            Metric::Limits => Self::Limits(Box::new(Cgroups::new(machine))),
            Metric::Pressure => Self::Pressure(Box::new(PressureFiles::new(&machine.proc, container))),
            Metric::Activity => Self::Activity(Box::new(CounterFiles::new(machine, container))),
            Metric::Users => Self::Users(LoginSessionReader::default()),
            Metric::Condition => Self::Condition,
            Metric::DrainFile => Self::DrainFile,
            Metric::Sshd => Self::Sshd(SshdReader::default()),
            Metric::FreeSpace(name, path) => Self::FreeSpace(Arc::clone(name), path.clone()),
            Metric::LocalDisks(watched_dirs) => Self::LocalDisks(LocalDisks::new(machine, watched_dirs.clone())),
        }
    }
}

impl MetricProbe {
    /// Opens nothing until the first read.
    #[must_use]
    pub fn new(metric: Metric, machine: &LocalMachine) -> Self {
        Self { reader: MetricReader::new(&metric, machine, None), metric, mounts: MountTable::default() }
    }

    /// The metric that is read.
    #[must_use]
    pub fn metric(&self) -> &Metric {
        &self.metric
    }

    /// How often the metric should be read; zero means for every sample.
    #[must_use]
    pub fn period(&self) -> Duration {
        // Use `period` only for a file of the kernel or of FUSE, and otherwise return zero. A regular file (in a mock
        // `/proc`) can change at any time, and an unreadable file should recover at once.
        let period_if_kernel_file = |file: &CachedFile, period| match file.backing_kind() {
            Some(FileBackingKind::Kernel | FileBackingKind::Fuse) => period,
            Some(FileBackingKind::Regular) | None => Duration::ZERO,
        };

        match &self.reader {
            MetricReader::Load(_) | MetricReader::ContainerLoad(_) | MetricReader::Memory(_) => Duration::ZERO,
            // Under a memory limit, the available memory depends on the cgroup's current usage.
            MetricReader::Limits(cgroups) if cgroups.has_memory_limit() => Duration::ZERO,
            MetricReader::Limits(_) => MEDIUM_SAMPLE_PERIOD,
            MetricReader::Cores(cpus) => period_if_kernel_file(&cpus.cpuinfo, MEDIUM_SAMPLE_PERIOD),
            MetricReader::Uptime(file) => period_if_kernel_file(file, LONG_SAMPLE_PERIOD),
            // A rate needs two reads. Until it has had them, `Activity` gets the short period below.
            MetricReader::Activity(files) if files.has_rates() => {
                period_if_kernel_file(files.cpu_file(), RATE_SAMPLE_PERIOD).max(SHORT_SAMPLE_PERIOD)
            }
            MetricReader::Mounts(_)
            | MetricReader::Activity(_)
            | MetricReader::Pressure(_)
            | MetricReader::Users(_)
            | MetricReader::DrainFile
            | MetricReader::Sshd(_) => SHORT_SAMPLE_PERIOD,
            MetricReader::Condition
            | MetricReader::Topology(..)
            | MetricReader::FreeSpace(..)
            | MetricReader::LocalDisks(_) => LONG_SAMPLE_PERIOD,
        }
    }

    /// Whether the last read used these mounts.
    #[must_use]
    pub fn is_valid_for_mounts(&self, mounts: &MountTable) -> bool {
        self.metric == Metric::Mounts || self.mounts == *mounts
    }

    /// Whether a read only copies kernel counters through open descriptors, and therefore cannot hang.
    #[must_use]
    pub fn is_nonblocking(&self) -> bool {
        matches!(&self.reader, MetricReader::Load(file) if file.open_file().is_some())
            || matches!(&self.reader, MetricReader::ContainerLoad(load) if load.is_nonblocking())
            || matches!(&self.reader, MetricReader::Memory(files) if files.is_nonblocking())
    }

    /// Reads the metric. If the mounts have changed, the reader is replaced first, because its open files and its
    /// container may be outdated.
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> MetricValue {
        if !self.is_valid_for_mounts(cx.mounts) {
            self.reader = MetricReader::new(&self.metric, machine, cx.mounts.container.as_deref());
            self.mounts = cx.mounts.clone();
        }

        match &mut self.reader {
            MetricReader::Mounts(watch) => MetricValue::Mounts(watch.read(machine, cx)),
            MetricReader::Load(file) => {
                let text = file.read_text(cx).unwrap_or_default();
                // Count in hundredths of a task, like the load average.
                let runnable = run_queue::parse_runnable_task_count(&text).map(|tasks| tasks.saturating_mul(100));
                MetricValue::Load { average: procfs::parse_load1(&text), runnable }
            }
            MetricReader::ContainerLoad(load) => {
                let (average, runnable) = load.read(cx).unzip();
                MetricValue::Load { average, runnable }
            }
            MetricReader::LocalDisks(disks) => {
                let (usage, fullest_percent) = disks.read(cx);
                MetricValue::LocalDisks(usage, fullest_percent)
            }
            MetricReader::Memory(files) => MetricValue::Memory(files.read(cx)),
            MetricReader::Cores(cpus) => MetricValue::Cores(cpus.read(cx)),
            MetricReader::Topology(cores, processor) => {
                MetricValue::Topology(cores.read(machine, cx), processor.read(machine, cx))
            }
            MetricReader::Uptime(file) => {
                MetricValue::Uptime(file.read_text(cx).and_then(|text| procfs::parse_uptime(&text)))
            }
            MetricReader::Limits(cgroups) => MetricValue::Limits(cgroups.read(machine, cx), cgroups.container()),
            MetricReader::Pressure(files) => {
                let (pressure, io_waiting_percent) = files.read(cx).unzip();
                MetricValue::Pressure { pressure, io_waiting_percent: io_waiting_percent.flatten() }
            }
            MetricReader::Activity(files) => MetricValue::Activity(files.read(cx)),
            MetricReader::Users(sessions) => MetricValue::Users(sessions.read(machine)),
            MetricReader::DrainFile => MetricValue::DrainFile(DrainFile::find(machine)),
            MetricReader::Sshd(reader) => {
                MetricValue::Sshd(SshdReading { read_at: cx.now, listeners: reader.read(machine, cx) })
            }
            MetricReader::Condition => MetricValue::Condition(HostCondition::read(machine)),
            MetricReader::FreeSpace(name, path) => {
                MetricValue::FreeSpace(Arc::clone(name), DiskUsage::read(path, cx.mounts))
            }
        }
    }
}
