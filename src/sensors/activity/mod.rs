//! Reads the kernel's counters of CPU time, transferred bytes and out-of-memory kills, and turns them into rates.

mod devices;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::container::{Container, Counter};
use super::machine::LocalMachine;
use super::procfs::CpuTicks;
use super::source::{CachedFile, ReadContext};
use crate::facts::Activity;
use crate::model::Timestamp;
use devices::{ByteCounters, DeviceTable};

/// The shortest time between two readings. A rate over less would mostly show the granularity of the counters.
const WINDOW_MIN: Duration = Duration::from_secs(2);

/// The counters at one time.
#[derive(Clone, Debug)]
pub struct Counters {
    cpu: Option<CpuTicks>,
    disks: ByteCounters,
    interfaces: ByteCounters,
    oom_kills: Option<u64>,
}

/// Where the CPU time is counted.
#[derive(Debug)]
enum Scope {
    Machine { stat: CachedFile },
    Container { container: Box<Container>, cpu_time: Counter },
}

/// The files that hold the counters.
#[derive(Debug)]
pub(super) struct CounterFiles {
    scope: Scope,
    oom_kills: Counter,
    disks: DeviceTable,
    interfaces: DeviceTable,
    read_count: u8,
}

impl CounterFiles {
    pub fn new(machine: &LocalMachine, container: Option<&Container>) -> Self {
        let scope = match container {
            Some(container) if container.has_cpu_limit => {
                Scope::Container { container: Box::new(container.clone()), cpu_time: container.cpu_nanoseconds() }
            }
            Some(_) | None => Scope::Machine { stat: CachedFile::optional(machine.proc.join("stat")) },
        };
        Self {
            scope,
            oom_kills: match container {
                Some(container) => container.oom_kills(),
                // Linux has this counter since 4.13.
                None => Counter::new(machine.proc.join("vmstat"), "oom_kill ", 1),
            },
            disks: match container {
                Some(container) => DeviceTable::container_disks(machine, container),
                None => DeviceTable::disks(machine),
            },
            interfaces: DeviceTable::interfaces(machine),
            read_count: 0,
        }
    }

    pub fn cpu_file(&self) -> &CachedFile {
        match &self.scope {
            Scope::Machine { stat } => stat,
            Scope::Container { cpu_time, .. } => &cpu_time.file,
        }
    }

    /// Whether there have been enough reads for a rate.
    pub fn has_rates(&self) -> bool {
        self.read_count >= 2
    }

    pub fn read(&mut self, cx: &ReadContext<'_>) -> Counters {
        self.read_count = self.read_count.saturating_add(1);
        let cpu = match &mut self.scope {
            Scope::Machine { stat } => stat.read_text(cx).and_then(|text| CpuTicks::parse(&text)),
            Scope::Container { container, cpu_time } => {
                cpu_time.read(cx).map(|busy| container.to_cpu_ticks(busy, cx.now))
            }
        };
        let oom_kills = self.oom_kills.read(cx);
        Counters { cpu, disks: self.disks.read(cx), interfaces: self.interfaces.read(cx), oom_kills }
    }
}

/// What happened between the last two readings.
#[derive(Clone, Debug, Default)]
pub(super) struct ActivityTracker {
    previous: Option<(Timestamp, Counters)>,
    pub rates: Activity,
    pub busy_cpu_hundredths: Option<u32>,
    pub last_oom_kill_at: Option<Timestamp>,
}

impl ActivityTracker {
    /// Makes the rates unknown. The counters stay, so that the next reading reveals an out-of-memory kill in between.
    pub fn clear_rates(&mut self) {
        self.rates = Activity::default();
        self.busy_cpu_hundredths = None;
    }

    pub fn oom_kills(&self) -> Option<u64> {
        self.previous.as_ref()?.1.oom_kills
    }

    /// Forgets the counters, because the next ones come from another source.
    pub fn clear_counters(&mut self) {
        self.previous = None;
    }

    pub fn record(&mut self, now: Timestamp, current: Counters) {
        if let Some((read_at, previous)) = &self.previous {
            let elapsed = now.since(*read_at);
            if elapsed < WINDOW_MIN {
                return;
            }

            let ticks = current.cpu.zip(previous.cpu).and_then(|(current, previous)| current.since(previous));
            let (disk_read, disk_write) = byte_rates(&previous.disks, &current.disks, elapsed).unzip();
            let (net_receive, net_send) = byte_rates(&previous.interfaces, &current.interfaces, elapsed).unzip();
            let cpu_percent = ticks.and_then(CpuTicks::busy_percent);
            self.rates =
                Activity { cpu_percent, io_waiting_percent: None, disk_read, disk_write, net_receive, net_send };
            self.busy_cpu_hundredths = ticks.map(|ticks| CpuTicks::to_cpu_hundredths(ticks.busy, elapsed));

            if previous.oom_kills.is_some() && current.oom_kills > previous.oom_kills {
                self.last_oom_kill_at = Some(now);
            }
        }
        self.previous = Some((now, current));
    }
}

/// The incoming and outgoing bytes per second. A device that is new or whose counters were reset is skipped once.
fn byte_rates(previous: &ByteCounters, current: &ByteCounters, elapsed: Duration) -> Option<(u64, u64)> {
    let differences = current.iter().filter_map(|(name, (incoming, outgoing))| {
        let (previous_incoming, previous_outgoing) = previous.get(name)?;
        Some((incoming.checked_sub(*previous_incoming)?, outgoing.checked_sub(*previous_outgoing)?))
    });
    let (incoming, outgoing) = differences.reduce(|a, b| (a.0.saturating_add(b.0), a.1.saturating_add(b.1)))?;

    let per_second = |bytes: u64| (bytes as f64 / elapsed.as_secs_f64()) as u64;
    Some((per_second(incoming), per_second(outgoing)))
}
