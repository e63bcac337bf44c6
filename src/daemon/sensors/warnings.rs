//! Turns this host's readings of memory, load, I/O, heat and disk space into warnings. They are published as health
//! check results, so peers of every version log them as events. They never drain a host.
//!
//! To avoid flapping, each reading is good, borderline or bad. A bad reading starts a *trouble*, which becomes a
//! warning if the reading is still bad after a delay. One good reading ends a trouble before that, but a warning ends
//! only after a minute of good readings. For example, a GPU at 90 °C for 30 s causes a warning, which lasts until the
//! GPU has been below 88 °C for a minute.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::facts::{
    Gpus, HealthCheckLevel, HealthCheckResult, HostFacts, TMP_DIR_NAME, disk_check_name, has_fact_program_error,
};
use crate::model::Timestamp;
use crate::sensors::{DiskUsage, ROOT_DIR_NAME, Symptoms, Volume};

/// The time between updates. Most of the readings are not renewed more often.
const UPDATE_PERIOD: Duration = Duration::from_secs(5);

/// How long a shortage must last.
const SHORTAGE_DELAY: Duration = Duration::from_secs(30);

/// How long an overload must last. Ordinary work causes shorter ones.
const OVERLOAD_DELAY: Duration = Duration::from_mins(5);

/// How long a reading must be good before its warning ends.
const RECOVERY_DELAY: Duration = Duration::from_secs(60);

/// An out-of-memory kill counts as a bad reading for this long, so that a series of kills causes one warning.
const OOM_KILL_DURATION: Duration = Duration::from_mins(4);

/// Available memory is bad if it is below both of these limits, and good from twice the lower one.
const LOW_MEMORY_PERCENT: u64 = 3;
const LOW_MEMORY_MIB: u64 = 2048;

/// For each reading, the value below which it is good and the value from which it is bad.
const MEMORY_STALL_PERCENT: (u32, u32) = (10, 20);
const IO_STALL_PERCENT: (u32, u32) = (25, 50);
const LOAD_PER_CORE_HUNDREDTHS: (u32, u32) = (200, 400);
const GPU_CELSIUS: (u32, u32) = (88, 90);

/// The same for the *second signs*. A healthy host can show a high load or stall time, so those readings count only if
/// a second one confirms them.
const BLOCKED_TASK_HUNDREDTHS: (u32, u32) = (10, 30);
const DISK_KIB_PER_SECOND: (u32, u32) = (256, 1024);
const MEMORY_USED_PERCENT: (u32, u32) = (65, 75);
const CPU_USED_PERCENT: (u32, u32) = (25, 50);
const LOAD_HUNDREDTHS: (u32, u32) = (1500, 2000);

/// A warning uses only this many characters from the end of a mount point, which leaves room for the message.
const MOUNT_NAME_LEN_MAX: usize = 18;

/// A disk is good again this many percentage points below its limit.
const DISK_MARGIN_PERCENT: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Good,
    /// Neither begins a warning nor ends one.
    Borderline,
    Bad,
}

impl Level {
    fn of(value: impl Into<u32>, (good_below, bad_from): (u32, u32)) -> Self {
        match value.into() {
            value if value >= bad_from => Self::Bad,
            value if value >= good_below => Self::Borderline,
            _ => Self::Good,
        }
    }

    fn bad_if(is_bad: bool) -> Self {
        if is_bad { Self::Bad } else { Self::Good }
    }
}

/// A reading that is bad, or has not recovered yet.
#[derive(Debug)]
struct Trouble {
    began_at: Timestamp,
    last_seen_at: Timestamp,
    /// `None` until the trouble has lasted long enough. Its message omits the readings, because each change is broadcast.
    warning: Option<HealthCheckResult>,
    /// Whether it concerns only a part of a ZFS pool.
    is_quota: bool,
}

/// The warnings of this host.
#[derive(Debug, Default)]
pub struct Warnings {
    updated_at: Timestamp,
    troubles: BTreeMap<String, Trouble>,
}

impl Warnings {
    pub(crate) fn is_update_due(&self, now: Timestamp) -> bool {
        now.since(self.updated_at) >= UPDATE_PERIOD
    }

    /// Takes the latest readings. Disks are ignored without a `disk_percent`.
    pub fn update(&mut self, now: Timestamp, facts: &HostFacts, symptoms: &Symptoms, disk_percent: Option<u8>) {
        self.updated_at = now;

        let has_oom_kill = symptoms.last_oom_kill_at.is_some_and(|time| now.since(time) < OOM_KILL_DURATION);
        self.observe("oom", Level::bad_if(has_oom_kill), Duration::ZERO, "out of memory; a process was killed");
        self.observe("memory", memory_level(facts), SHORTAGE_DELAY, "almost none is available");
        self.observe("thrashing", thrashing_level(facts, symptoms), SHORTAGE_DELAY, "tasks are stalled on memory");

        self.observe("load", load_level(facts, symptoms), OVERLOAD_DELAY, "far more tasks than CPUs");
        self.observe("io", io_level(facts, symptoms), OVERLOAD_DELAY, "tasks are stalled on I/O");

        let gpu_heat = Level::of(Gpus::highest_temperature(facts).unwrap_or(0), GPU_CELSIUS)
            .max(Level::bad_if(Gpus::is_any_overheating(facts)));
        // A single throttling event can set `is_slowed` for five minutes, so the delay must be longer than that.
        self.observe("heat.cpu", Level::bad_if(symptoms.is_slowed), 2 * OVERLOAD_DELAY, "the CPU is being throttled");
        self.observe("heat.gpu", gpu_heat, SHORTAGE_DELAY, "a GPU is too hot");
        self.observe(
            "facts",
            Level::bad_if(has_fact_program_error(facts)),
            OVERLOAD_DELAY,
            "a program in facts.d fails",
        );

        if let Some(percent) = disk_percent {
            self.observe_disks(symptoms, percent.into());
        }
        // `last_seen_at` is the time of the last reading that was not good.
        self.troubles.retain(|_, trouble| match trouble.warning {
            Some(_) => now.since(trouble.last_seen_at) < RECOVERY_DELAY,
            None => trouble.last_seen_at == now,
        });
    }

    /// The warnings have the same names as the results of the disk health check, which take precedence.
    fn observe_disks(&mut self, symptoms: &Symptoms, percent: u32) {
        let limits = (percent.saturating_sub(DISK_MARGIN_PERCENT), percent);
        for volume in Volume::list(&symptoms.local_disks) {
            let (level, state) = disk_level(Some(volume.usage), limits);
            if level == Level::Good {
                continue;
            }

            let Some((name, subject)) = describe_volume(&volume) else { continue };
            self.observe(&name, level, SHORTAGE_DELAY, &format!("{subject} is {state}"));
            if let Some(trouble) = self.troubles.get_mut(&name) {
                trouble.is_quota = volume.has_quota;
            }

            // Keep any warnings of the volume's own file systems. A ZFS dataset that reached its quota before its pool
            // filled up has not recovered.
            for disk in volume.members {
                self.prolong(&describe_mount_point(&disk.path).0);
            }
        }

        // `/` and `/tmp` share the warning `disk`. In reverse order, `/` comes last and supplies the message if both
        // are full, because `/tmp` is often a part of it.
        for (dir, usage) in symptoms.disks.iter().rev() {
            let (level, state) = disk_level(*usage, limits);
            if level == Level::Good {
                continue;
            }

            let (name, dir) = match &**dir {
                ROOT_DIR_NAME => ("disk".to_owned(), "/"),
                TMP_DIR_NAME => ("disk".to_owned(), "/tmp"),
                dir => (disk_check_name(dir), dir),
            };
            self.observe(&name, level, SHORTAGE_DELAY, &format!("{dir} is {state}"));
        }
    }

    fn observe(&mut self, name: &str, level: Level, delay: Duration, message: &str) {
        let now = self.updated_at;
        match level {
            Level::Good => {}
            Level::Borderline => self.prolong(name),
            Level::Bad => {
                let new = Trouble { began_at: now, last_seen_at: now, warning: None, is_quota: false };
                let trouble = self.troubles.entry(name.to_owned()).or_insert(new);
                trouble.last_seen_at = now;
                if now.since(trouble.began_at) >= delay {
                    trouble.warning = Some(HealthCheckResult::new(HealthCheckLevel::Warning, name, message));
                }
            }
        }
    }

    /// Keeps an existing trouble from ending, without starting one.
    fn prolong(&mut self, name: &str) {
        if let Some(trouble) = self.troubles.get_mut(name) {
            trouble.last_seen_at = self.updated_at;
        }
    }

    /// The warnings to publish. Named disks come after the others, and quotas last, so that many full ones displace nothing
    /// more important.
    #[must_use]
    pub fn current(&self) -> Vec<HealthCheckResult> {
        let mut troubles: Vec<_> = self.troubles.iter().collect();
        troubles.sort_by_key(|(name, trouble)| (name.starts_with("disk."), trouble.is_quota));
        troubles.into_iter().filter_map(|(_, trouble)| trouble.warning.clone()).collect()
    }
}

/// The warning's name and the subject of its message. `None` if a watched directory warns instead.
fn describe_volume(volume: &Volume<'_>) -> Option<(String, String)> {
    if let Some(pool) = volume.pool {
        return Some((describe_mount_point(Path::new(pool)).0, format!("pool {pool}")));
    }
    let disk = volume.members.iter().find(|disk| !disk.is_watched)?;
    Some(describe_mount_point(&disk.path))
}

/// The warning's name and the path for its message, such as `disk.mnt_data` and `/mnt/data`.
fn describe_mount_point(path: &Path) -> (String, String) {
    let path = path.to_string_lossy().replace(|char: char| !char.is_ascii(), "?");
    let relative = path.trim_start_matches('/');
    let end = &relative[relative.len().saturating_sub(MOUNT_NAME_LEN_MAX)..];
    let name = disk_check_name(&end.replace(|char: char| !char.is_ascii_alphanumeric(), "_"));
    (name, if end == relative { format!("/{end}") } else { format!("...{end}") })
}

/// The load is bad from 4 per core, but only if the CPUs are half used or the load is at least 20. Some drivers keep a
/// dozen idle threads in uninterruptible sleep, which counts as load. On levels, `min` means "and" and `max` means
/// "or".
fn load_level(facts: &HostFacts, symptoms: &Symptoms) -> Level {
    let Some((load, cores)) = facts.load.load1_hundredths.zip(facts.cores) else { return Level::Good };
    let cpu_use = Level::of(symptoms.activity.cpu_percent.unwrap_or(100), CPU_USED_PERCENT);
    Level::of(load / cores.max(1), LOAD_PER_CORE_HUNDREDTHS).min(cpu_use.max(Level::of(load, LOAD_HUNDREDTHS)))
}

/// I/O stalls count only if there is also disk traffic, or load that the busy CPUs do not explain. An idle program that
/// waits in `io_uring` counts as stalled, but causes neither.
fn io_level(facts: &HostFacts, symptoms: &Symptoms) -> Level {
    let blocked = facts.load.load1_hundredths.unwrap_or(0).saturating_sub(symptoms.busy_cpu_hundredths.unwrap_or(0));
    let second_sign = Level::of(blocked, BLOCKED_TASK_HUNDREDTHS).max(disk_traffic_level(symptoms));
    Level::of(symptoms.pressure.io, IO_STALL_PERCENT).min(second_sign)
}

/// Memory stalls count only if most memory is used or there is disk traffic. On an idle host, one service that is held
/// at its own `memory.high` makes the kernel report that all tasks are stalled.
fn thrashing_level(facts: &HostFacts, symptoms: &Symptoms) -> Level {
    let available = facts.load.memory_available_mib.unwrap_or(0);
    let available_percent = available.saturating_mul(100) / facts.memory_total_mib.unwrap_or(0).max(1);
    let memory_use = Level::of(100_u32.saturating_sub(available_percent), MEMORY_USED_PERCENT);
    Level::of(symptoms.pressure.memory, MEMORY_STALL_PERCENT).min(memory_use.max(disk_traffic_level(symptoms)))
}

fn disk_traffic_level(symptoms: &Symptoms) -> Level {
    let bytes = symptoms.activity.disk_read.max(symptoms.activity.disk_write).unwrap_or(0);
    Level::of(u32::try_from(bytes >> 10).unwrap_or(u32::MAX), DISK_KIB_PER_SECOND)
}

fn memory_level(facts: &HostFacts) -> Level {
    let Some((available, total)) = facts.load.memory_available_mib.zip(facts.memory_total_mib) else {
        return Level::Borderline;
    };
    let limit = LOW_MEMORY_MIB.min(u64::from(total) * LOW_MEMORY_PERCENT / 100);
    match u64::from(available) {
        available if available < limit => Level::Bad,
        available if available < 2 * limit => Level::Borderline,
        _ => Level::Good,
    }
}

fn disk_level(usage: Option<DiskUsage>, limits: (u32, u32)) -> (Level, &'static str) {
    let Some(usage) = usage else { return (Level::Borderline, "unreadable") };
    let space = Level::of(usage.used_percent, limits);
    let inodes = Level::of(usage.used_inodes_percent, limits);

    if inodes > space {
        (inodes, "running out of inodes")
    } else if usage.free_bytes < 1 << 20 {
        (space, "full")
    } else {
        (space, "nearly full")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Activity, Gpu, Load, Pressure, add_fact_program_error};
    use crate::sensors::LocalDisk;

    fn with_available_mib(mib: u32) -> HostFacts {
        let load = Load { load1_hundredths: Some(0), memory_available_mib: Some(mib) };
        HostFacts { load, cores: Some(2), memory_total_mib: Some(32 << 10), ..HostFacts::default() }
    }

    /// The names of the warnings after the readings have lasted for `seconds`.
    fn hold(warnings: &mut Warnings, seconds: u64, facts: &HostFacts, symptoms: &Symptoms) -> String {
        for _ in 0..seconds / UPDATE_PERIOD.as_secs() {
            warnings.update(warnings.updated_at.after(UPDATE_PERIOD), facts, symptoms, Some(95));
        }
        warnings.current().iter().map(|warning| warning.name_and_message().0).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn memory_warning_does_not_flap() {
        let mut warnings = Warnings::default();
        let steps = [
            (20, 200, ""),
            (5, 9000, ""),
            (20, 200, ""),
            (20, 200, "memory"),
            (600, 1200, "memory"),
            (30, 9000, "memory"),
            (40, 9000, ""),
            (600, 1200, ""),
        ];
        for (seconds, mib, expected) in steps {
            assert_eq!(hold(&mut warnings, seconds, &with_available_mib(mib), &Symptoms::default()), expected);
        }
    }

    #[test]
    fn ambiguous_readings_need_a_second_sign() {
        let rows = [
            // The situation, load, CPU %, disk MiB/s, memory and I/O pressure, and the warning.
            ("idle io_uring", 0, 1, 0, (0, 95), ""),
            ("failing disk", 1, 1, 0, (0, 95), "io"),
            ("busy io_uring", 0, 1, 200, (0, 95), "io"),
            ("sleeping driver threads", 12, 5, 0, (0, 0), ""),
            ("too many jobs", 12, 100, 0, (0, 0), "load"),
            ("silent file server", 60, 0, 0, (0, 0), "load"),
            ("service at its limit", 1, 1, 0, (80, 0), ""),
            ("mapped file exceeds memory", 1, 9, 200, (80, 0), "thrashing"),
        ];
        for (situation, load, cpu_percent, disk_mib, (memory, io), expected) in rows {
            let mut facts = with_available_mib(30_000);
            facts.load.load1_hundredths = Some(100 * load);
            let symptoms = Symptoms {
                pressure: Pressure { cpu: 0, memory, io },
                activity: Activity {
                    cpu_percent: Some(cpu_percent),
                    disk_read: Some(disk_mib << 20),
                    ..Activity::default()
                },
                busy_cpu_hundredths: Some(2 * u32::from(cpu_percent)),
                ..Symptoms::default()
            };
            assert_eq!(hold(&mut Warnings::default(), 600, &facts, &symptoms), expected, "{situation}");
        }
    }

    /// Takes each file system's mount point, and its free and used GiB.
    fn with_disks(pool: Option<&str>, disks: &[(&str, u64, u64)]) -> Symptoms {
        let disks = disks.iter().map(|&(path, free_gib, used_gib)| LocalDisk {
            path: path.into(),
            pool: pool.map(str::to_owned),
            is_watched: path == "/",
            usage: DiskUsage {
                free_bytes: free_gib << 30,
                used_bytes: used_gib << 30,
                used_percent: (100 * used_gib / (used_gib + free_gib)) as u8,
                ..DiskUsage::default()
            },
        });
        Symptoms { local_disks: disks.collect::<Vec<_>>().into(), ..Symptoms::default() }
    }

    #[test]
    fn shared_space_warns_once() {
        let zfs = Some("tank");
        let rows = [
            ("full pool", zfs, [("/s", 0, 100), ("/s/a", 0, 100), ("/s/b", 0, 100)], "disk.tank"),
            ("nearly full pool", zfs, [("/s", 9, 0), ("/s/a", 9, 97), ("/s/b", 9, 99)], "disk.tank"),
            ("no mounted parent", zfs, [("/a", 0, 100), ("/b", 0, 100), ("/c", 0, 100)], "disk.tank"),
            ("parent's quota", zfs, [("/a", 900, 1), ("/s", 0, 100), ("/s/a", 0, 100)], "disk.s"),
            ("two quotas", zfs, [("/s", 900, 0), ("/s/a", 0, 100), ("/s/b", 0, 100)], "disk.s_a disk.s_b"),
            ("quota and pool", zfs, [("/s", 9, 96), ("/s/a", 0, 100), ("/s/b", 9, 99)], "disk.tank disk.s_a"),
            ("separate disks", None, [("/a", 0, 100), ("/b", 0, 100), ("/b/c", 1, 99)], "disk.a disk.b disk.b_c"),
            ("nested disks", None, [("/", 0, 100), ("/b", 0, 100), ("/b/c", 0, 100)], "disk.b disk.b_c"),
            ("root in the pool", zfs, [("/", 9, 90), ("/a", 9, 50), ("/b", 9, 50)], "disk.tank"),
            ("quotas fill the pool", zfs, [("/s", 9, 0), ("/s/a", 8, 99), ("/s/b", 7, 99)], "disk.tank"),
            ("only quotas", zfs, [("/a", 10, 90), ("/b", 9, 91), ("/c", 8, 92)], ""),
            ("small root quota", zfs, [("/s", 1, 1), ("/s/a", 900, 900), ("/s/b", 900, 900)], ""),
        ];
        for (situation, pool, disks, expected) in rows {
            let names = hold(&mut Warnings::default(), 600, &with_available_mib(9000), &with_disks(pool, &disks));
            assert_eq!(names, expected, "{situation}");
        }
    }

    #[test]
    fn equal_homes_add_up() {
        let paths: Vec<String> = (0..30).map(|number| format!("/home/user{number}")).collect();
        let homes: Vec<_> = paths.iter().map(|path| (path.as_str(), 90, 97)).collect();
        let symptoms = with_disks(Some("tank"), &homes);
        assert_eq!(Volume::list(&symptoms.local_disks)[0].usage.used_percent, 97);

        let mut warnings = Warnings::default();
        assert_eq!(hold(&mut warnings, 600, &with_available_mib(9000), &symptoms), "disk.tank");
        assert_eq!(warnings.current()[0].name_and_message().1, "pool tank is nearly full");
    }

    #[test]
    fn full_pool_ends_no_quota_warning() {
        let mut warnings = Warnings::default();
        for (free_gib, used_gib, expected) in
            [(900, 0, "disk.s_a"), (0, 100, "disk.tank disk.s_a"), (900, 0, "disk.s_a")]
        {
            let symptoms = with_disks(Some("tank"), &[("/s", free_gib, used_gib), ("/s/a", 0, 100)]);
            assert_eq!(hold(&mut warnings, 600, &with_available_mib(9000), &symptoms), expected);
        }
    }

    #[test]
    fn gpu_recovers_at_its_target_temperature() {
        let mut warnings = Warnings::default();
        for (celsius, expected) in [(91, "heat.gpu"), (89, "heat.gpu"), (85, "")] {
            let mut facts = with_available_mib(9000);
            let gpu = Gpu { temperature_celsius: Some(celsius), ..Gpu::default() };
            Gpus { trouble: None, list: vec![gpu] }.add_to_facts(&mut facts);
            assert_eq!(hold(&mut warnings, 600, &facts, &Symptoms::default()), expected);
        }
    }

    #[test]
    fn each_symptom_warns_and_recovers() {
        let mut facts = with_available_mib(3000);
        let gpu = Gpu { temperature_celsius: Some(88), overheating: true, ..Gpu::default() };
        Gpus { trouble: None, list: vec![gpu] }.add_to_facts(&mut facts);
        facts.load.load1_hundredths = Some(900);
        add_fact_program_error("licences: timed out", &mut facts);
        let disk = |used_percent, used_inodes_percent| {
            Some(DiskUsage { free_bytes: 1 << 30, used_percent, used_inodes_percent, ..DiskUsage::default() })
        };
        let symptoms = Symptoms {
            pressure: Pressure { cpu: 0, memory: 30, io: 60 },
            is_slowed: true,
            last_oom_kill_at: Some(Timestamp::default()),
            disks: [("/".into(), disk(96, 1)), ("data".into(), disk(1, 100)), ("home".into(), disk(94, 94))].into(),
            local_disks: vec![LocalDisk {
                path: "/mnt/raw data".into(),
                pool: None,
                is_watched: false,
                usage: disk(99, 1).unwrap(),
            }]
            .into(),
            ..Symptoms::default()
        };

        let mut warnings = Warnings::default();
        assert_eq!(hold(&mut warnings, 5, &facts, &symptoms), "oom");
        assert_eq!(
            hold(&mut warnings, 600, &facts, &symptoms),
            "disk facts heat.cpu heat.gpu io load thrashing disk.data disk.mnt_raw_data"
        );
        assert_eq!(hold(&mut warnings, 60, &with_available_mib(9000), &Symptoms::default()), "");
    }
}
