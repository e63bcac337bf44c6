//! Combines separately read metrics into the facts that this host reports.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::cgroup::Limits;
use super::condition::{Condition, Heat};
use super::drain_files::Closed;
use super::machine::{Slice, ThisMachine};
use super::metric::{Figure, FigureValue};
use super::mounts::MountTable;
use super::probe::Probe;
use super::procfs::{Memory, within};
use super::run_queue::RunQueue;
use super::source::{FileBudget, ReadContext};
use super::users::People;
use crate::facts::{HostFacts, Load, Presence, Pressure, Space, Traits, physical_cores, recent_load};
use crate::model::Timestamp;
use crate::os::clock;

/// The latest value of each metric.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    mounts: MountTable,
    load: Option<u32>,
    queue: RunQueue,
    memory: Memory,
    cores: Option<u32>,
    physical_cores: Option<u32>,
    /// The uptime and when it was read.
    uptime: Option<(Duration, Timestamp)>,
    limits: Option<Limits>,
    pressure: Option<Pressure>,
    people: Option<People>,
    closed: Option<Closed>,
    needs_reboot: Option<bool>,
    heat: Heat,
    has_gpus: Option<bool>,
    free: BTreeMap<Arc<str>, Option<u64>>,
}

impl Reading {
    /// The latest mount table.
    #[must_use]
    pub fn mounts(&self) -> &MountTable {
        &self.mounts
    }

    /// Stores a value that was read at `now`.
    pub fn take(&mut self, now: Timestamp, value: FigureValue) {
        match value {
            FigureValue::Mounts(mounts) => self.mounts = mounts,
            FigureValue::Load(load, running) => {
                self.load = load;
                running.into_iter().for_each(|tasks| self.queue.push(now, tasks));
            }
            FigureValue::Memory(memory) => self.memory = memory,
            FigureValue::Cores(cores) => self.cores = cores,
            FigureValue::Topology(cores) => self.physical_cores = cores,
            FigureValue::Uptime(uptime) => self.uptime = uptime.map(|uptime| (uptime, now)),
            FigureValue::Limits(limits) => self.limits = limits,
            FigureValue::Pressure(pressure) => self.pressure = pressure,
            FigureValue::People(people) => self.people = people,
            FigureValue::Closed(closed) => self.closed = closed,
            FigureValue::Condition(Condition { needs_reboot, throttles, has_gpus }) => {
                self.has_gpus = Some(has_gpus);
                self.needs_reboot = needs_reboot;
                self.heat.note(now, throttles);
            }
            FigureValue::Free(name, bytes) => {
                self.free.insert(name, bytes);
            }
        }
    }

    /// Marks a metric as unknown because its read has stalled.
    pub fn forget(&mut self, figure: &Figure) {
        match figure {
            Figure::Load => (self.load, self.queue) = (None, RunQueue::default()),
            Figure::Memory => self.memory = Memory::default(),
            Figure::Cores => self.cores = None,
            Figure::Topology => self.physical_cores = None,
            Figure::Uptime => self.uptime = None,
            Figure::Limits => self.limits = None,
            Figure::Pressure => self.pressure = None,
            Figure::People => self.people = None,
            // A drained host stays drained while its disk hangs, and the last known mounts remain in use.
            Figure::Closed | Figure::Mounts => {}
            Figure::Condition => (self.needs_reboot, self.heat) = (None, Heat::default()),
            Figure::Free(name, _) => {
                self.free.insert(Arc::clone(name), None);
            }
        }
    }

    /// The facts to report at `now`.
    #[must_use]
    pub fn sample(&self, now: Timestamp) -> HostFacts {
        // Without the limits, a container's share of the machine is unknown.
        let limited = self.limits.map(|limits| {
            let (total, available) = within(self.memory, &limits);
            (self.cores.map(|cores| cores.min(limits.cores.unwrap_or(cores)).max(1)), total, available)
        });
        let (cores, total_kib, available_kib) = limited.unwrap_or_default();
        let mib = |kib: Option<u64>| kib.and_then(|kib| u32::try_from(kib >> 10).ok());
        let uptime = self.uptime.map(|(uptime, read)| (uptime + now.since(read)).as_secs());
        let mut facts = HostFacts {
            load: Load { load1_hundredths: self.load, memory_available_mib: mib(available_kib) },
            cores,
            memory_total_mib: mib(total_kib).filter(|mib| *mib > 0),
            uptime_seconds: uptime,
            ..HostFacts::default()
        };
        self.queue.mean(now).into_iter().for_each(|hundredths| recent_load::tell(&mut facts, hundredths));
        self.physical_cores.into_iter().for_each(|cores| physical_cores::tell(&mut facts, cores));
        self.pressure.into_iter().for_each(|pressure| pressure.tell(&mut facts));
        if let Some(people) = &self.people {
            let users = u32::try_from(people.names.len()).unwrap_or(u32::MAX);
            Presence { users, console: people.console, is_avoided: true }.tell(&mut facts, &people.names);
        }
        let traits = Traits {
            tells_pressure: self.pressure.is_some(),
            tells_people: self.people.is_some(),
            needs_reboot: self.needs_reboot,
            is_throttled: self.heat.is_throttled(now),
            has_no_gpus: self.has_gpus == Some(false),
        };
        traits.tell(&mut facts);
        self.closed.iter().for_each(|closed| closed.as_drain(uptime).tell(&mut facts));
        let swap_used = self.memory.swap_used_kib.map(|kib| kib << 10);
        Space { swap_used, free: self.free.iter().map(|(name, free)| (name.as_ref(), *free)).collect() }
            .tell(&mut facts);
        #[cfg(feature = "test-fact")]
        let facts = crate::facts::memory_used::measured(facts);
        facts
    }
}

/// Takes one sample of the machine whose `/proc` is at `proc`.
#[must_use]
pub fn sample(proc: &Path, slice: Slice) -> HostFacts {
    let (machine, now, mut reading) = (ThisMachine::at(proc, slice), clock::now(), Reading::default());
    for figure in Figure::all(&machine, []) {
        let cx = ReadContext { now, mounts: reading.mounts(), budget: &FileBudget::default(), may_block: true };
        let value = Probe::new(figure, &machine).read(&machine, &cx);
        reading.take(now, value);
    }
    reading.sample(now)
}
