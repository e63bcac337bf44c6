//! Turns readings that announce trouble into warnings. They are published as check results, so peers of every version
//! log them as events. They never drain a host.
//!
//! To avoid flapping, a warning begins only if its reading stays bad, and ends only if it stays well below the limit.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::facts::{
    Gpus, HealthCheckLevel, HealthCheckResult, HostFacts, TMP_DIR_NAME, disk_check_name, has_fact_program_error,
};
use crate::model::Timestamp;
use crate::sensors::{DiskUsage, ROOT_DIR_NAME, Symptoms};

/// Most of the readings are not renewed more often.
const UPDATE_PERIOD: Duration = Duration::from_secs(5);

/// How long a shortage must last.
const SHORTAGE_DELAY: Duration = Duration::from_secs(30);

/// How long an overload must last. Ordinary work causes shorter ones.
const OVERLOAD_DELAY: Duration = Duration::from_secs(300);

/// How long a reading must be good before its warning ends.
const RECOVERY_DELAY: Duration = Duration::from_secs(60);

/// Kills that follow each other within this time are one event.
const OOM_KILL_DURATION: Duration = Duration::from_secs(240);

/// Memory is short if less than both of these is available. Twice as much is enough again.
const LOW_MEMORY_PERCENT: u64 = 3;
const LOW_MEMORY_MIB: u64 = 2048;

/// For each reading, the value below which it is good and the value from which it is bad.
const MEMORY_STALL_PERCENT: (u32, u32) = (10, 20);
const IO_STALL_PERCENT: (u32, u32) = (25, 50);
const LOAD_PER_CORE_HUNDREDTHS: (u32, u32) = (200, 400);
const GPU_CELSIUS: (u32, u32) = (85, 90);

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
}

#[derive(Debug, Default)]
pub(crate) struct Warnings {
    updated_at: Timestamp,
    troubles: BTreeMap<String, Trouble>,
}

impl Warnings {
    pub fn is_update_due(&self, now: Timestamp) -> bool {
        now.since(self.updated_at) >= UPDATE_PERIOD
    }

    /// Takes the latest readings. Disks are ignored without a `disk_percent`.
    pub fn update(&mut self, now: Timestamp, facts: &HostFacts, symptoms: &Symptoms, disk_percent: Option<u8>) {
        self.updated_at = now;

        let has_oom_kill = symptoms.last_oom_kill_at.is_some_and(|time| now.since(time) < OOM_KILL_DURATION);
        let memory_stalls = Level::of(symptoms.pressure.memory, MEMORY_STALL_PERCENT);
        self.observe("oom", Level::bad_if(has_oom_kill), Duration::ZERO, "out of memory; a process was killed");
        self.observe("memory", memory_level(facts), SHORTAGE_DELAY, "almost none is available");
        self.observe("thrashing", memory_stalls, SHORTAGE_DELAY, "tasks are stalled on memory");

        let load_per_core = facts.load.load1_hundredths.zip(facts.cores).map_or(0, |(load, cores)| load / cores.max(1));
        let io_stalls = Level::of(symptoms.pressure.io, IO_STALL_PERCENT);
        self.observe(
            "load",
            Level::of(load_per_core, LOAD_PER_CORE_HUNDREDTHS),
            OVERLOAD_DELAY,
            "far more tasks than CPUs",
        );
        self.observe("io", io_stalls, OVERLOAD_DELAY, "tasks are stalled on I/O");

        let gpu_heat = Level::of(Gpus::highest_temperature(facts).unwrap_or(0), GPU_CELSIUS);
        // A single throttling event sets the flag for five minutes.
        self.observe(
            "heat.cpu",
            Level::bad_if(symptoms.is_throttled),
            2 * OVERLOAD_DELAY,
            "the CPU is being throttled",
        );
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
        self.troubles.retain(|_, trouble| match trouble.warning {
            Some(_) => now.since(trouble.last_seen_at) < RECOVERY_DELAY,
            None => trouble.last_seen_at == now,
        });
    }

    /// Uses the names of the disk check, whose own results take precedence.
    fn observe_disks(&mut self, symptoms: &Symptoms, percent: u32) {
        let limits = (percent.saturating_sub(DISK_MARGIN_PERCENT), percent);
        // `/` comes last and so supplies the message, because `/tmp` is often a part of it.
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
            Level::Borderline => {
                if let Some(trouble) = self.troubles.get_mut(name) {
                    trouble.last_seen_at = now;
                }
            }
            Level::Bad => {
                let new = Trouble { began_at: now, last_seen_at: now, warning: None };
                let trouble = self.troubles.entry(name.to_owned()).or_insert(new);
                trouble.last_seen_at = now;
                if now.since(trouble.began_at) >= delay {
                    trouble.warning = Some(HealthCheckResult::new(HealthCheckLevel::Warning, name, message));
                }
            }
        }
    }

    /// The warnings to publish.
    pub fn current(&self) -> Vec<HealthCheckResult> {
        self.troubles.values().filter_map(|trouble| trouble.warning.clone()).collect()
    }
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
    use crate::facts::{Load, Pressure, add_fact_program_error};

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
    fn each_symptom_warns_and_recovers() {
        let mut facts = with_available_mib(9000);
        facts.load.load1_hundredths = Some(900);
        add_fact_program_error("licences: timed out", &mut facts);
        let disk = |used_percent, used_inodes_percent| {
            Some(DiskUsage { free_bytes: 1 << 30, used_percent, used_inodes_percent })
        };
        let symptoms = Symptoms {
            pressure: Pressure { cpu: 0, memory: 30, io: 60 },
            is_throttled: true,
            last_oom_kill_at: Some(Timestamp::default()),
            disks: [("/".into(), disk(96, 1)), ("data".into(), disk(1, 100)), ("home".into(), disk(94, 94))].into(),
        };

        let mut warnings = Warnings::default();
        assert_eq!(hold(&mut warnings, 5, &facts, &symptoms), "oom");
        assert_eq!(hold(&mut warnings, 600, &facts, &symptoms), "disk disk.data facts heat.cpu io load thrashing");
        assert_eq!(hold(&mut warnings, 60, &with_available_mib(9000), &Symptoms::default()), "");
    }
}
