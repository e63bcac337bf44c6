//! Reads one metric repeatedly, keeping its open files and cached results between samples.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::statvfs::statvfs;

use super::cgroup::Cgroups;
use super::condition::Condition;
use super::cpus::{LogicalCpus, PhysicalCores};
use super::drain_files::Closed;
use super::machine::ThisMachine;
use super::metric::{Figure, FigureValue};
use super::mounts::{MountTable, MountWatch};
use super::pressure::PressureFiles;
use super::procfs::{self, MemoryFiles};
use super::run_queue;
use super::source::{Backing, ReadContext, Source};
use super::users::Sessions;

/// For state that changes within seconds. The longer periods are multiples of this one, so they share its wake-ups.
const SHORT_PERIOD: Duration = Duration::from_secs(5);

/// For settings that an administrator changes: online CPUs and cgroup limits.
const MEDIUM_PERIOD: Duration = Duration::from_secs(10);

/// For state that changes slowly or is host metadata, where an update costs each peer as much as ten reports.
const LONG_PERIOD: Duration = Duration::from_secs(60);

/// The reader of one [`Figure`].
#[derive(Debug)]
pub struct Probe {
    figure: Figure,
    /// The mounts for which `reader` is valid.
    mounts: MountTable,
    reader: Reader,
}

#[derive(Debug)]
enum Reader {
    Mounts(MountWatch),
    Load(Source),
    Memory(MemoryFiles),
    Cores(Box<LogicalCpus>),
    Topology(Box<PhysicalCores>),
    Uptime(Source),
    Limits(Box<Cgroups>),
    Pressure(Box<PressureFiles>),
    People(Sessions),
    Condition,
    Closed,
    Free(Arc<str>, PathBuf),
}

impl Reader {
    fn new(figure: &Figure, machine: &ThisMachine) -> Self {
        match figure {
            Figure::Mounts => Self::Mounts(MountWatch::new(figure.path(machine))),
            Figure::Load => Self::Load(Source::required(figure.path(machine))),
            Figure::Memory => Self::Memory(MemoryFiles::new(&machine.proc)),
            Figure::Cores => Self::Cores(Box::new(LogicalCpus::new(machine))),
            Figure::Topology => Self::Topology(Box::new(PhysicalCores::new(machine))),
            Figure::Uptime => Self::Uptime(Source::required(figure.path(machine))),
            Figure::Limits => Self::Limits(Box::new(Cgroups::new(machine))),
            Figure::Pressure => Self::Pressure(Box::new(PressureFiles::new(&machine.proc))),
            Figure::People => Self::People(Sessions::default()),
            Figure::Condition => Self::Condition,
            Figure::Closed => Self::Closed,
            Figure::Free(name, path) => Self::Free(Arc::clone(name), path.clone()),
        }
    }
}

impl Probe {
    /// Opens nothing until the first read.
    #[must_use]
    pub fn new(figure: Figure, machine: &ThisMachine) -> Self {
        Self { reader: Reader::new(&figure, machine), figure, mounts: MountTable::default() }
    }

    /// The metric that is read.
    #[must_use]
    pub fn figure(&self) -> &Figure {
        &self.figure
    }

    /// How often the metric should be read; zero means for every sample.
    #[must_use]
    pub fn period(&self) -> Duration {
        // Nothing can be assumed about a stand-in file, and an unreadable one should recover at once.
        let if_genuine = |file: &Source, period| match file.backing() {
            Some(Backing::Kernel | Backing::Fuse) => period,
            Some(Backing::Stored) | None => Duration::ZERO,
        };
        match &self.reader {
            Reader::Load(_) | Reader::Memory(_) => Duration::ZERO,
            Reader::Limits(cgroups) if cgroups.limits_memory() => Duration::ZERO,
            Reader::Limits(_) => MEDIUM_PERIOD,
            Reader::Cores(cpus) => if_genuine(&cpus.cpuinfo, MEDIUM_PERIOD),
            Reader::Uptime(file) => if_genuine(file, LONG_PERIOD),
            Reader::Mounts(_) | Reader::Pressure(_) | Reader::People(_) | Reader::Closed => SHORT_PERIOD,
            Reader::Condition | Reader::Topology(_) | Reader::Free(..) => LONG_PERIOD,
        }
    }

    /// Whether the last read used these mounts.
    #[must_use]
    pub fn is_valid_for(&self, mounts: &MountTable) -> bool {
        self.figure == Figure::Mounts || self.mounts == *mounts
    }

    /// Whether a read only copies kernel counters through open descriptors, and therefore cannot hang.
    #[must_use]
    pub fn is_instant(&self) -> bool {
        matches!(&self.reader, Reader::Load(file) if file.kept().is_some())
            || matches!(&self.reader, Reader::Memory(files) if files.is_instant())
    }

    /// Reads the metric.
    pub fn read(&mut self, machine: &ThisMachine, cx: &ReadContext<'_>) -> FigureValue {
        if !self.is_valid_for(cx.mounts) {
            (self.reader, self.mounts) = (Reader::new(&self.figure, machine), cx.mounts.clone());
        }
        match &mut self.reader {
            Reader::Mounts(watch) => FigureValue::Mounts(watch.read(machine, cx)),
            Reader::Load(file) => {
                let text = file.text(cx).unwrap_or_default();
                FigureValue::Load(procfs::load1(&text), run_queue::running(&text))
            }
            Reader::Memory(files) => FigureValue::Memory(files.read(cx)),
            Reader::Cores(cpus) => FigureValue::Cores(cpus.read(cx)),
            Reader::Topology(cores) => FigureValue::Topology(cores.read(machine, cx)),
            Reader::Uptime(file) => FigureValue::Uptime(file.text(cx).and_then(|text| procfs::uptime(&text))),
            Reader::Limits(cgroups) => FigureValue::Limits(Some(cgroups.read(machine, cx))),
            Reader::Pressure(files) => FigureValue::Pressure(files.read(cx)),
            Reader::People(sessions) => FigureValue::People(sessions.read(machine)),
            Reader::Closed => FigureValue::Closed(Closed::look(machine)),
            Reader::Condition => FigureValue::Condition(Condition::look(machine)),
            Reader::Free(name, path) => FigureValue::Free(Arc::clone(name), free_bytes(path)),
        }
    }
}

/// The space available to unprivileged users.
fn free_bytes(path: &Path) -> Option<u64> {
    // systemd hides a directory by mounting one with mode 000 over it, whose free space is meaningless.
    let is_hidden = fs::metadata(path).is_ok_and(|directory| directory.mode() & 0o777 == 0);
    let disk = statvfs(path).ok().filter(|_| !is_hidden)?;
    Some(disk.blocks_available().saturating_mul(disk.fragment_size()))
}
