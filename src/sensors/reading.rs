//! Combines separately read metrics into the facts that this host reports.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::activity::ActivityTracker;
use super::cgroup::CgroupLimits;
use super::condition::{HostCondition, ThermalThrottleTracker};
use super::disk_usage::DiskUsage;
use super::drain_files::DrainFile;
use super::local_disks::LocalDiskUsage;
use super::machine::{LocalMachine, SystemdSlice};
use super::metric::{Metric, MetricValue, ROOT_DIR_NAME};
use super::mounts::MountTable;
use super::probe::MetricProbe;
use super::procfs::{Memory, apply_limits};
use super::run_queue::RunQueueSamples;
use super::source::{OpenFileLimit, ReadContext};
use super::sshd::SshdReading;
use super::users::LoggedInUsers;
use crate::facts::{
    Activity, DiskSpace, HostFacts, HostFlags, Load, Pressure, Processor, TMP_DIR_NAME, UserPresence, disk_used,
    physical_cores, recent_load,
};
use crate::model::Timestamp;
use crate::os::clock;

/// The latest value of each metric.
#[derive(Clone, Debug, Default)]
pub struct Readings {
    mounts: MountTable,
    load: Option<u32>,
    run_queue: RunQueueSamples,
    memory: Memory,
    cores: Option<u32>,
    physical_cores: Option<u32>,
    processor: Option<Processor>,
    /// The uptime and when it was read.
    uptime: Option<(Duration, Timestamp)>,
    limits: Option<CgroupLimits>,
    pressure: Option<Pressure>,
    io_waiting_percent: Option<u8>,
    activity: ActivityTracker,
    users: Option<LoggedInUsers>,
    drain_file: Option<DrainFile>,
    sshd: Option<SshdReading>,
    needs_reboot: Option<bool>,
    throttle_tracker: ThermalThrottleTracker,
    has_gpus: Option<bool>,
    free_space: BTreeMap<Arc<str>, Option<DiskUsage>>,
    local_disks: Arc<LocalDiskUsage>,
    fullest_disk_percent: Option<u8>,
}

/// The readings from which the daemon derives its warnings.
#[derive(Clone, Debug, Default)]
pub struct Symptoms {
    /// Zero if it is unknown.
    pub pressure: Pressure,
    /// CPU utilisation and throughput.
    pub activity: Activity,
    /// The number of busy CPUs.
    pub busy_cpu_hundredths: Option<u32>,
    /// Whether throttling has recently slowed the CPU down.
    pub is_slowed: bool,
    /// When an out-of-memory kill was last noticed.
    pub last_oom_kill_at: Option<Timestamp>,
    /// The kernel's count of out-of-memory kills.
    pub oom_kills: Option<u64>,
    /// The file systems of `/`, `/tmp` and the directories of `sense.paths`, by name.
    pub disks: BTreeMap<Arc<str>, Option<DiskUsage>>,
    /// All local file systems.
    pub local_disks: Arc<LocalDiskUsage>,
}

impl Readings {
    /// The latest mount table.
    #[must_use]
    pub fn mounts(&self) -> &MountTable {
        &self.mounts
    }

    /// Where sshd listens. This becomes a fact only if the daemon's check fails.
    #[must_use]
    pub fn sshd(&self) -> Option<&SshdReading> {
        self.sshd.as_ref()
    }

    /// The number of busy CPUs, which on a large machine is more precise than the published percentage.
    #[must_use]
    pub fn busy_cpu_hundredths(&self) -> Option<u32> {
        self.activity.busy_cpu_hundredths
    }

    /// The Unix time at which the oldest session of `user` began. It never becomes a fact.
    #[must_use]
    pub fn oldest_session_start(&self, user: &str) -> Option<u64> {
        self.users.as_ref()?.oldest_session_starts.get(user).copied()
    }

    /// What the daemon's warnings depend on, besides the facts.
    #[must_use]
    pub fn symptoms(&self, now: Timestamp) -> Symptoms {
        Symptoms {
            pressure: self.pressure.unwrap_or_default(),
            activity: self.activity.rates,
            busy_cpu_hundredths: self.activity.busy_cpu_hundredths,
            is_slowed: self.throttle_tracker.is_slowed(now),
            last_oom_kill_at: self.activity.last_oom_kill_at,
            oom_kills: self.activity.oom_kills(),
            disks: self.free_space.clone(),
            local_disks: Arc::clone(&self.local_disks),
        }
    }

    /// Stores a value that was read at `now`.
    pub fn update(&mut self, now: Timestamp, value: MetricValue) {
        match value {
            // Keep the mount table's container, which comes from `Limits`.
            MetricValue::Mounts(mounts) => self.mounts = mounts.with_container(self.mounts.container.take()),
            MetricValue::Load { average, runnable } => {
                self.load = average;
                if let Some(tasks) = runnable {
                    self.run_queue.push(now, tasks);
                }
            }
            MetricValue::Memory(memory) => self.memory = memory,
            MetricValue::Cores(cores) => self.cores = cores,
            MetricValue::Topology(cores, processor) => {
                self.physical_cores = cores;
                self.processor = processor;
            }
            MetricValue::Uptime(uptime) => self.uptime = uptime.map(|uptime| (uptime, now)),
            MetricValue::Limits(limits, container) => {
                self.limits = Some(limits);
                if self.mounts.container != container {
                    self.mounts.container = container;
                    self.activity.clear_counters();
                }
            }
            MetricValue::Pressure { pressure, io_waiting_percent } => {
                self.pressure = pressure;
                self.io_waiting_percent = io_waiting_percent;
            }
            MetricValue::Activity(counters) => self.activity.record(now, counters),
            MetricValue::Users(users) => self.users = users,
            MetricValue::DrainFile(drain_file) => self.drain_file = drain_file,
            MetricValue::Sshd(reading) => self.sshd = Some(reading),
            MetricValue::Condition(HostCondition { needs_reboot, throttle_count, throttle_millis, has_gpus }) => {
                self.has_gpus = Some(has_gpus);
                self.needs_reboot = needs_reboot;
                self.throttle_tracker.record(now, throttle_count, throttle_millis);
            }
            MetricValue::LocalDisks(disks, fullest_percent) => {
                self.local_disks = Arc::new(disks);
                self.fullest_disk_percent = fullest_percent;
            }
            MetricValue::FreeSpace(name, usage) => {
                self.free_space.insert(name, usage);
            }
        }
    }

    /// Marks a metric as unknown because its read has stalled.
    pub fn mark_unknown(&mut self, metric: &Metric) {
        match metric {
            Metric::Load => {
                self.load = None;
                self.run_queue = RunQueueSamples::default();
            }
            Metric::Memory => self.memory = Memory::default(),
            Metric::Cores => self.cores = None,
            Metric::Topology => self.physical_cores = None,
            Metric::Uptime => self.uptime = None,
            Metric::Limits => self.limits = None,
            Metric::Pressure => {
                self.pressure = None;
                self.io_waiting_percent = None;
            }
            Metric::Activity => self.activity.clear_rates(),
            Metric::Users => self.users = None,
            // A drained host stays drained while its disk hangs, and the last known mounts remain in use.
            Metric::DrainFile | Metric::Mounts | Metric::Sshd => {}
            Metric::LocalDisks(_) => self.fullest_disk_percent = None,
            Metric::Condition => {
                self.needs_reboot = None;
                self.throttle_tracker = ThermalThrottleTracker::default();
            }
            Metric::FreeSpace(name, _) => {
                self.free_space.insert(Arc::clone(name), None);
            }
        }
    }

    /// The facts to report at `now`.
    #[must_use]
    pub fn to_facts(&self, now: Timestamp) -> HostFacts {
        // The cgroup's limits cap the cores and memory. While the limits are unknown, so are these values, because a
        // container might have only a part of the machine.
        let resources_within_limits = self.limits.map(|limits| {
            let (total, available) = apply_limits(self.memory, &limits);
            (self.cores.map(|cores| cores.min(limits.cores.unwrap_or(cores)).max(1)), total, available)
        });
        let (cores, total_kib, available_kib) = resources_within_limits.unwrap_or_default();
        let to_mib = |kib: Option<u64>| kib.and_then(|kib| u32::try_from(kib >> 10).ok());
        let uptime = self.uptime.map(|(uptime, read_at)| (uptime + now.since(read_at)).as_secs());
        let mut facts = HostFacts {
            load: Load { load1_hundredths: self.load, memory_available_mib: to_mib(available_kib) },
            cores,
            memory_total_mib: to_mib(total_kib).filter(|mib| *mib > 0),
            uptime_seconds: uptime,
            ..HostFacts::default()
        };

        if let Some(hundredths) = self.run_queue.mean(now) {
            recent_load::add_to_facts(&mut facts, hundredths);
        }
        if let Some(hundredths) = self.run_queue.latest_peak(now) {
            recent_load::add_peak_to_facts(&mut facts, hundredths);
        }
        if let Some(cores) = self.physical_cores {
            physical_cores::add_to_facts(&mut facts, cores);
        }
        if let Some(processor) = &self.processor {
            processor.add_to_facts(&mut facts);
        }
        if let Some(pressure) = self.pressure {
            pressure.add_to_facts(&mut facts);
        }
        if self.activity.rates != Activity::default() {
            Activity { io_waiting_percent: self.io_waiting_percent, ..self.activity.rates }.add_to_facts(&mut facts);
        }
        if let Some(users) = &self.users {
            let user_count = u32::try_from(users.names.len()).unwrap_or(u32::MAX);
            // `should_avoid_host` starts as true. It matters only while the console is in use, and the host's console
            // policy may clear it before the facts are published.
            let presence =
                UserPresence { users: user_count, console: users.is_console_in_use, should_avoid_host: true };
            presence.add_to_facts(&mut facts, &users.names);
            presence.add_shared_account_to_facts(&mut facts, users.remote_logins_per_user_max);
            presence.add_seat_to_facts(&mut facts, users.is_seat_taken);
        }

        let flags = HostFlags {
            reports_pressure: self.pressure.is_some(),
            reports_users: self.users.is_some(),
            needs_reboot: self.needs_reboot,
            is_throttled: self.throttle_tracker.is_throttled(now),
            has_no_gpus: self.has_gpus == Some(false),
        };
        flags.add_to_facts(&mut facts);
        if let Some(drain_file) = &self.drain_file {
            drain_file.to_drain(uptime).add_to_facts(&mut facts);
        }

        if let Some(percent) = self.fullest_disk_percent {
            disk_used::add_to_facts(&mut facts, percent);
        }
        let swap_used = self.memory.swap_used_kib.map(|kib| kib << 10);
        let published_dirs = self.free_space.iter().filter(|(name, _)| name.as_ref() != ROOT_DIR_NAME);
        let free = published_dirs.map(|(name, usage)| (name.as_ref(), published_free_bytes(name, *usage))).collect();
        DiskSpace { swap_used, free }.add_to_facts(&mut facts);
        facts
    }
}

/// `/tmp` has no free space if it is out of inodes, so that host files omit the host. Other directories keep their true
/// figure, and get a warning that names the inodes.
fn published_free_bytes(name: &str, usage: Option<DiskUsage>) -> Option<u64> {
    let usage = usage?;
    Some(if name == TMP_DIR_NAME { usage.usable_bytes() } else { usage.free_bytes })
}

/// Takes one sample of the machine whose `/proc` is at `proc`.
#[must_use]
pub fn sample(proc: &Path, slice: SystemdSlice) -> HostFacts {
    let machine = LocalMachine::new(proc, slice);
    let now = clock::now();
    let mut readings = Readings::default();
    for metric in Metric::all(&machine, []) {
        let cx =
            ReadContext { now, mounts: readings.mounts(), open_file_limit: &OpenFileLimit::default(), may_block: true };
        let value = MetricProbe::new(metric, &machine).read(&machine, &cx);
        readings.update(now, value);
    }
    readings.to_facts(now)
}
