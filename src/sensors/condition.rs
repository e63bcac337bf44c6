//! Detects conditions that need an administrator: a pending reboot and thermal throttling.

use std::fs;
use std::time::Duration;

use super::gpu;
use super::machine::{ThisMachine, read};
use crate::model::Timestamp;

/// A machine counts as throttled for this long after the last event, because temperature fluctuates during a job.
const THROTTLED_FOR: Duration = Duration::from_secs(300);

/// The files that signal a pending reboot on Debian and Ubuntu, and on openSUSE.
const REBOOT_FILES: [&str; 2] = ["reboot-required", "reboot-needed"];

/// The programs that create the first of those files. Without them, its absence means nothing.
const REBOOT_TELLERS: [&str; 2] = ["update-notifier", "unattended-upgrades"];

/// The result of one sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Whether a reboot is pending.
    pub(super) needs_reboot: Option<bool>,
    /// The throttle count of the first CPU package since boot.
    pub(super) throttles: Option<u64>,
    /// Whether the machine has a GPU for compute jobs.
    pub(super) has_gpus: bool,
}

impl Condition {
    pub(super) fn look(machine: &ThisMachine) -> Self {
        let is_said = REBOOT_FILES.iter().any(|file| machine.run.join(file).exists());
        let is_told = || REBOOT_TELLERS.iter().any(|teller| machine.share.join(teller).exists());
        let needs_reboot = if is_said { Some(true) } else { is_told().then_some(false) };
        // All CPUs of a package have the same counter. Only Intel CPUs have one.
        let count = machine.sys.join("devices/system/cpu/cpu0/thermal_throttle/package_throttle_count");
        let throttles = fs::exists(&count).unwrap_or(false).then(|| read(&count)?.trim().parse().ok()).flatten();
        Self { needs_reboot, throttles, has_gpus: gpu::is_there(machine) }
    }
}

/// Whether the machine was throttled recently.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Heat {
    count: Option<u64>,
    rose: Option<Timestamp>,
}

impl Heat {
    pub fn note(&mut self, now: Timestamp, count: Option<u64>) {
        if self.count.zip(count).is_some_and(|(before, count)| count > before) {
            self.rose = Some(now);
        }
        self.count = count;
    }

    pub fn is_throttled(&self, now: Timestamp) -> Option<bool> {
        self.count.map(|_| self.rose.is_some_and(|rose| now.since(rose) < THROTTLED_FOR))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::machine::Slice;
    use super::*;

    fn look(root: &Path) -> Condition {
        Condition::look(&ThisMachine::at(root, Slice::Host))
    }

    #[test]
    fn that_a_machine_is_to_be_started_again_is_unknown_where_nobody_says_so() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(look(root.path()), Condition::default());
        fs::create_dir_all(root.path().join("share/update-notifier")).unwrap();
        assert_eq!(look(root.path()).needs_reboot, Some(false));
        fs::create_dir(root.path().join("run")).unwrap();
        fs::write(root.path().join("run/reboot-required"), "").unwrap();
        assert_eq!(look(root.path()).needs_reboot, Some(true));
    }

    #[test]
    fn a_machine_is_throttled_for_five_minutes_after_it_was_slowed_down() {
        let (now, mut heat) = (Timestamp::from_micros(9), Heat::default());
        assert_eq!(heat.is_throttled(now), None);
        heat.note(now, Some(7));
        assert_eq!(heat.is_throttled(now), Some(false), "that was long ago, for all that is known");
        heat.note(now, Some(8));
        assert_eq!(heat.is_throttled(now.after(Duration::from_secs(299))), Some(true));
        assert_eq!(heat.is_throttled(now.after(Duration::from_secs(300))), Some(false));
    }
}
