//! Detects conditions that need an administrator: a pending reboot and thermal throttling.

use std::time::Duration;

use super::gpu;
use super::machine::{LocalMachine, read};
use crate::model::Timestamp;

/// A machine counts as throttled for this long after the last event, because temperature fluctuates during a job.
const THROTTLED_STATE_DURATION: Duration = Duration::from_mins(5);

/// A CPU counts as slowed if it was throttled for more than this share of the time between two readings. A healthy CPU
/// in turbo mode also touches its limit, but only for milliseconds.
const SLOWED_PERCENT_MIN: u128 = 5;

/// The files that signal a pending reboot on Debian and Ubuntu, and on openSUSE.
const REBOOT_REQUIRED_FILES: [&str; 2] = ["reboot-required", "reboot-needed"];

/// The programs that create the first of those files. Without them, its absence means nothing.
const REBOOT_NOTIFIERS: [&str; 2] = ["update-notifier", "unattended-upgrades"];

/// The result of one sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostCondition {
    /// Whether a reboot is pending.
    pub(super) needs_reboot: Option<bool>,
    /// The throttle count of the first CPU package since boot.
    pub(super) throttle_count: Option<u64>,
    /// How long those events lasted. Older kernels do not report it.
    pub(super) throttle_millis: Option<u64>,
    /// Whether the machine has a GPU for compute jobs.
    pub(super) has_gpus: bool,
}

impl HostCondition {
    pub(super) fn read(machine: &LocalMachine) -> Self {
        let has_reboot_file = REBOOT_REQUIRED_FILES.iter().any(|file| machine.run.join(file).exists());
        let has_reboot_notifier = || REBOOT_NOTIFIERS.iter().any(|notifier| machine.usr_share.join(notifier).exists());
        let needs_reboot = if has_reboot_file { Some(true) } else { has_reboot_notifier().then_some(false) };

        // All CPUs of a package have the same counter. Only Intel CPUs have one.
        let dir = machine.sys.join("devices/system/cpu/cpu0/thermal_throttle");
        let read_counter = |name: &str| read(&dir.join(name))?.trim().parse::<u64>().ok();
        let throttle_count = read_counter("package_throttle_count");
        let throttle_millis = match throttle_count {
            Some(1..) => read_counter("package_throttle_total_time_ms"),
            Some(0) | None => None,
        };

        Self { needs_reboot, throttle_count, throttle_millis, has_gpus: gpu::has_discrete_gpu(machine) }
    }
}

/// Derives two states from the throttle counters. Any recent event makes the CPU *throttled*, which the host reports as
/// a flag. It is also *slowed*, which causes a warning, unless the events are known to have been brief.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ThermalThrottleTracker {
    count: Option<u64>,
    millis: Option<(Timestamp, u64)>,
    last_throttled_at: Option<Timestamp>,
    last_slowed_at: Option<Timestamp>,
}

impl ThermalThrottleTracker {
    pub fn record(&mut self, now: Timestamp, count: Option<u64>, millis: Option<u64>) {
        if self.count.zip(count).is_some_and(|(previous, count)| count > previous) {
            self.last_throttled_at = Some(now);
        }
        self.count = count;

        let is_slowed = match self.millis.zip(millis) {
            Some(((read_at, previous), millis)) => {
                100 * u128::from(millis.saturating_sub(previous)) > SLOWED_PERCENT_MIN * now.since(read_at).as_millis()
            }
            None => self.last_throttled_at == Some(now),
        };
        if is_slowed {
            self.last_slowed_at = Some(now);
        }
        self.millis = millis.map(|millis| (now, millis));
    }

    /// Like [`Self::is_throttled`], but ignores events that are known to have been brief.
    pub fn is_slowed(&self, now: Timestamp) -> bool {
        self.last_slowed_at.is_some_and(|time| now.since(time) < THROTTLED_STATE_DURATION)
    }

    pub fn is_throttled(&self, now: Timestamp) -> Option<bool> {
        self.count.map(|_| {
            self.last_throttled_at
                .is_some_and(|last_throttled_at| now.since(last_throttled_at) < THROTTLED_STATE_DURATION)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::super::machine::SystemdSlice;
    use super::*;

    fn read_condition(root: &Path) -> HostCondition {
        HostCondition::read(&LocalMachine::new(root, SystemdSlice::Host))
    }

    #[test]
    fn reboot_status_is_unknown_without_update_notifier() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(read_condition(root.path()), HostCondition::default());
        fs::create_dir_all(root.path().join("share/update-notifier")).unwrap();
        assert_eq!(read_condition(root.path()).needs_reboot, Some(false));
        fs::create_dir(root.path().join("run")).unwrap();
        fs::write(root.path().join("run/reboot-required"), "").unwrap();
        assert_eq!(read_condition(root.path()).needs_reboot, Some(true));
    }

    #[test]
    fn brief_throttling_is_no_slowdown() {
        let later = Timestamp::default().after(Duration::from_secs(60));
        for (millis, is_slowed) in [(Some(40), false), (Some(20_000), true), (None, true)] {
            let mut tracker = ThermalThrottleTracker::default();
            tracker.record(Timestamp::default(), Some(1), Some(0));
            tracker.record(later, Some(9), millis);
            assert_eq!((tracker.is_throttled(later), tracker.is_slowed(later)), (Some(true), is_slowed));
        }
    }

    #[test]
    fn thermal_throttling_is_reported_for_five_minutes() {
        let (now, mut tracker) = (Timestamp::from_micros(9), ThermalThrottleTracker::default());
        assert_eq!(tracker.is_throttled(now), None);
        tracker.record(now, Some(7), None);
        assert_eq!(tracker.is_throttled(now), Some(false), "the first count may be from old events");
        tracker.record(now, Some(8), None);
        assert_eq!(tracker.is_throttled(now.after(Duration::from_secs(299))), Some(true));
        assert_eq!(tracker.is_throttled(now.after(Duration::from_secs(300))), Some(false));
    }
}
