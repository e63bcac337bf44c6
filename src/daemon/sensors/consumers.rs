//! Decides when to look for this host's *consumers*, the programs that use most of its CPUs and memory, and which
//! results are worth publishing.
//!
//! A measurement scans the processes in a thread of its own, which the core never waits for. A result is published only
//! if it differs clearly from the last, because each change is sent to all hosts. If only the CPU use of known programs
//! differs, the next measurement must differ too.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tracing::warn;

use crate::config::daemon::UserSharingSettings;
use crate::config::paths::DaemonScope;
use crate::daemon::demo_users;
use crate::facts::{Consumer, Consumers, HostFacts, Usage};
use crate::model::Timestamp;
use crate::os::process::privileges;
use crate::sensors::LocalMachine;
use crate::sensors::consumers::{BACKGROUND_WINDOW, ConsumerFinder, Measurement, service};

/// The time between measurements on a busy host. One that takes longer than this has hung.
const BUSY_PERIOD: Duration = Duration::from_secs(30);

/// The time between measurements on an idle host with listed consumers or hidden processes. One program can replace
/// another there without changing the totals.
const IDLE_PERIOD: Duration = Duration::from_mins(15);

/// How long the last result stays published while measurements fail, as they do on a thrashing host.
const FAILURE_GRACE_PERIOD: Duration = Duration::from_mins(10);

/// Smaller changes cause neither a measurement nor an update of the host metadata.
const CHANGE_MIN: Usage = Usage { cpu_hundredths: 25, memory_mib: 256 };

/// A published amount must also change by one part in this many.
const RELATIVE_CHANGE_DIVISOR: u32 = 5;

type Outcome = (ConsumerFinder, io::Result<Consumers>);

#[derive(Debug)]
pub(crate) struct ConsumerTracker {
    machine: LocalMachine,
    scope: DaemonScope,
    finder: Option<ConsumerFinder>,
    thread: Option<JoinHandle<Outcome>>,
    last_start: Option<Start>,
    /// Whether the host has been busy or has changed since `last_start`, or the measurement has failed.
    is_outdated: bool,
    published: Option<Consumers>,
    /// Whether the last result was withheld although it differed from `published`.
    has_unconfirmed_change: bool,
    failing_since: Option<Timestamp>,
    has_logged_error: bool,
}

/// The circumstances in which a measurement began.
#[derive(Clone, Copy, Debug)]
struct Start {
    time: Timestamp,
    available_mib: u32,
    shares_users: bool,
}

impl ConsumerTracker {
    pub fn new(machine: LocalMachine, scope: DaemonScope) -> Self {
        Self {
            machine,
            scope,
            finder: None,
            thread: None,
            last_start: None,
            is_outdated: false,
            published: None,
            has_unconfirmed_change: false,
            failing_since: None,
            has_logged_error: false,
        }
    }

    /// Starts a measurement if the host's totals call for one.
    pub fn measure_if_due(
        &mut self,
        now: Timestamp,
        sample: &HostFacts,
        busy_cpu_hundredths: u32,
        sharing: UserSharingSettings,
    ) {
        if !sharing.publishes_user_count {
            self.last_start = None;
            self.published = None;
            return;
        }
        let available_mib = sample.load.memory_available_mib.unwrap_or(0);
        let start = Start { time: now, available_mib, shares_users: sharing.publishes_user_names };

        self.is_outdated |= busy_cpu_hundredths >= CHANGE_MIN.cpu_hundredths;
        if let Some(last) = self.last_start {
            self.is_outdated |= last.available_mib.abs_diff(available_mib) >= CHANGE_MIN.memory_mib;
            self.is_outdated |= last.shares_users != start.shares_users;
        }
        if self.thread.is_none() && self.is_due(now) {
            self.start_thread(start);
        }
    }

    /// The first measurement is due at once, and later ones every `BUSY_PERIOD` while the result is missing, outdated
    /// or shows CPU use. Otherwise they are due every `IDLE_PERIOD`, or never if the result lists no consumer and no
    /// process was hidden.
    fn is_due(&self, now: Timestamp) -> bool {
        let Some(last) = self.last_start else { return true };
        let period = match &self.published {
            Some(published) if !self.is_outdated && !is_busy(published) => {
                if published.list.is_empty() && !published.are_processes_hidden {
                    return false;
                }
                IDLE_PERIOD
            }
            Some(_) | None => BUSY_PERIOD,
        };
        now.since(last.time) >= period
    }

    fn start_thread(&mut self, start: Start) {
        self.last_start = Some(start);
        self.is_outdated = false;

        let scope = self.scope;
        let mut finder = self.finder.take().unwrap_or_else(|| ConsumerFinder::new(self.machine.clone()));
        let user_name = move |uid| {
            // Look up names only if they are published. A lookup loads the name service's modules, and may use the
            // network.
            if !start.shares_users {
                return None;
            }
            demo_users::name(uid).or_else(|| privileges::name_of_user(uid))
        };
        let task = move || {
            let result = measure(&mut finder, scope).map(|measurement| measurement.into_consumers(user_name));
            (finder, result)
        };

        match thread::Builder::new().name("consumers".to_owned()).spawn(task) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => self.record_failure(start.time, &error),
        }
    }

    /// Takes the result of a finished measurement. Returns whether there is something new to publish.
    pub fn collect(&mut self, now: Timestamp) -> bool {
        let Some(thread) = self.thread.take_if(|thread| thread.is_finished()) else {
            if self.thread.is_some() && self.last_start.is_some_and(|start| now.since(start.time) > BUSY_PERIOD) {
                self.record_failure(now, &io::ErrorKind::TimedOut.into());
            }
            return false;
        };
        let (finder, result) = thread.join().expect("a panic ends the process");
        self.finder = Some(finder);

        match result {
            Ok(current) => self.record_result(current),
            Err(error) => {
                self.record_failure(now, &error);
                false
            }
        }
    }

    /// Returns whether `current` is published.
    fn record_result(&mut self, current: Consumers) -> bool {
        self.failing_since = None;
        let is_confirmation = std::mem::take(&mut self.has_unconfirmed_change);

        if let Some(published) = &self.published {
            if is_similar(published, &current) {
                return false;
            }
            if !is_confirmation && is_only_cpu_change(published, &current) {
                self.has_unconfirmed_change = true;
                return false;
            }
        }

        self.published = Some(current);
        self.has_logged_error = false;
        true
    }

    fn record_failure(&mut self, now: Timestamp, error: &io::Error) {
        self.is_outdated = true;
        if now.since(*self.failing_since.get_or_insert(now)) >= FAILURE_GRACE_PERIOD {
            self.published = None;
        }
        if !std::mem::replace(&mut self.has_logged_error, true) {
            warn!("cannot find this host's heaviest processes: {error}");
        }
    }

    /// The consumers, with only the names that the settings share.
    pub fn to_publish(&self, sharing: UserSharingSettings) -> Option<Consumers> {
        if !sharing.publishes_user_count {
            return None;
        }
        let mut consumers = self.published.clone()?;
        if !sharing.publishes_user_names {
            consumers = consumers.without_user_names();
        }
        if !sharing.publishes_program_names {
            consumers = consumers.without_program_names();
        }
        Some(consumers)
    }
}

/// The system daemon asks the sensor service, because it may be unable to see other users' processes itself. Without
/// that service, and in a private daemon, the scan is made here, and its result says whether processes were hidden.
fn measure(finder: &mut ConsumerFinder, scope: DaemonScope) -> io::Result<Measurement> {
    if scope == DaemonScope::System
        && let Some(measurement) = service::request_measurement()?
    {
        return Ok(measurement);
    }
    finder.measure(BACKGROUND_WINDOW)
}

fn is_busy(consumers: &Consumers) -> bool {
    let mut usages = consumers.list.iter().map(|consumer| consumer.usage).chain([consumers.remainder]);
    usages.any(|usage| usage.cpu_hundredths >= CHANGE_MIN.cpu_hundredths)
}

fn is_similar(published: &Consumers, current: &Consumers) -> bool {
    let is_unchanged = |consumer: &Consumer| {
        let [before, after] = [published, current].map(|consumers| usage_in(consumers, consumer).unwrap_or_default());
        is_similar_usage(before, after)
    };
    published.are_processes_hidden == current.are_processes_hidden
        && is_busy(published) == is_busy(current)
        && is_similar_usage(published.remainder, current.remainder)
        && published.list.iter().chain(&current.list).all(is_unchanged)
}

/// Whether the results are similar apart from the CPU use of the remainder and of the programs that both list. The
/// heaviest program must be the same, and the host must not have become busy or idle.
fn is_only_cpu_change(published: &Consumers, current: &Consumers) -> bool {
    let mut with_old_cpu_use = current.clone();
    with_old_cpu_use.remainder.cpu_hundredths = published.remainder.cpu_hundredths;
    for consumer in &mut with_old_cpu_use.list {
        if let Some(usage) = usage_in(published, consumer) {
            consumer.usage.cpu_hundredths = usage.cpu_hundredths;
        }
    }

    published.list.first().map(names) == current.list.first().map(names)
        && is_busy(published) == is_busy(current)
        && is_similar(published, &with_old_cpu_use)
}

fn usage_in(consumers: &Consumers, wanted: &Consumer) -> Option<Usage> {
    consumers.list.iter().find(|other| names(other) == names(wanted)).map(|consumer| consumer.usage)
}

fn names(consumer: &Consumer) -> (Option<&str>, Option<&str>) {
    (consumer.user.as_deref(), consumer.program.as_deref())
}

/// Whether each amount has changed by less than a fifth, or by less than `CHANGE_MIN`. For example, 4 CPUs are similar
/// to 4.5 but not to 5.
fn is_similar_usage(a: Usage, b: Usage) -> bool {
    let is_close = |a: u32, b: u32, min: u32| a.abs_diff(b) < min.max(a / RELATIVE_CHANGE_DIVISOR);
    is_close(a.cpu_hundredths, b.cpu_hundredths, CHANGE_MIN.cpu_hundredths)
        && is_close(a.memory_mib, b.memory_mib, CHANGE_MIN.memory_mib)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sensors::SystemdSlice;

    fn consumers(user: &str, cpu_hundredths: u32) -> Consumers {
        let usage = Usage { cpu_hundredths, memory_mib: 1000 };
        Consumers { list: vec![Consumer { user: Some(user.to_owned()), program: None, usage }], ..Consumers::default() }
    }

    #[test]
    fn only_real_changes_are_published() {
        assert!(is_similar(&consumers("ada", 800), &consumers("ada", 700)));
        assert!(!is_similar(&consumers("ada", 800), &consumers("ada", 400)));
        assert!(!is_similar(&consumers("ada", 800), &consumers("bob", 800)));
    }

    /// A result from each program's name, CPU hundredths and MiB.
    fn programs(list: &[(&str, u32, u32)]) -> Consumers {
        let list = list.iter().map(|&(program, cpu_hundredths, memory_mib)| Consumer {
            user: None,
            program: Some(program.to_owned()),
            usage: Usage { cpu_hundredths, memory_mib },
        });
        Consumers { list: list.collect(), ..Consumers::default() }
    }

    /// Which of the successive `results` are published after `first`.
    fn publications<const N: usize>(first: &Consumers, results: [Consumers; N]) -> [bool; N] {
        let mut tracker =
            ConsumerTracker::new(LocalMachine::new("/none".as_ref(), SystemdSlice::User), DaemonScope::User);
        assert!(tracker.record_result(first.clone()));

        results.map(|result| {
            let is_published = tracker.record_result(result.clone());
            assert!(!is_published || tracker.published == Some(result));
            is_published
        })
    }

    #[test]
    fn fluctuating_cpu_use_is_not_published() {
        let results = [80, 30, 80, 30].map(|cpu_hundredths| consumers("ada", cpu_hundredths));
        assert_eq!(publications(&consumers("ada", 30), results), [false; 4]);
    }

    #[test]
    fn cpu_use_lags_by_one_measurement() {
        let results = [80, 80, 80, 400, 800].map(|cpu_hundredths| consumers("ada", cpu_hundredths));
        assert_eq!(publications(&consumers("ada", 30), results), [false, true, false, false, true]);
    }

    #[test]
    fn other_changes_are_published_at_once() {
        let before = programs(&[("train", 80, 1000), ("make", 40, 100)]);
        let remainder = Usage { cpu_hundredths: 0, memory_mib: 9000 };
        let cases = [
            ("new heaviest", programs(&[("sim", 90, 10), ("train", 80, 1000), ("make", 40, 100)])),
            ("known program is now heaviest", programs(&[("make", 400, 100), ("train", 80, 1000)])),
            ("new lighter program", programs(&[("train", 80, 1000), ("make", 40, 100), ("sim", 30, 10)])),
            ("heaviest ended", programs(&[("make", 40, 100)])),
            ("lighter program ended", programs(&[("train", 80, 1000)])),
            ("program takes memory", programs(&[("train", 30, 9000), ("make", 40, 100)])),
            ("remainder takes memory", Consumers { remainder, ..before.clone() }),
            ("host is idle", programs(&[("train", 0, 1000), ("make", 5, 100)])),
        ];

        for (case, after) in cases {
            assert_eq!(publications(&before, [after, before.clone()]), [true, true], "{case}, and back");
        }
    }

    #[test]
    fn idle_host_is_not_scanned() {
        let time = Timestamp::default();
        let mut tracker =
            ConsumerTracker::new(LocalMachine::new("/none".as_ref(), SystemdSlice::User), DaemonScope::User);
        tracker.last_start = Some(Start { time, available_mib: 0, shares_users: false });
        let mut due_after_each_period = |published| {
            tracker.published = Some(published);
            [BUSY_PERIOD, IDLE_PERIOD].map(|period| tracker.is_due(time.after(period)))
        };

        assert_eq!(due_after_each_period(Consumers::default()), [false, false]);
        assert_eq!(due_after_each_period(consumers("ada", 0)), [false, true]);
        assert_eq!(due_after_each_period(consumers("ada", 100)), [true, true]);
    }

    #[test]
    fn last_result_outlasts_short_failures() {
        let time = Timestamp::default();
        let mut tracker =
            ConsumerTracker::new(LocalMachine::new("/none".as_ref(), SystemdSlice::User), DaemonScope::User);
        tracker.published = Some(consumers("ada", 800));

        for (elapsed, is_kept) in [(Duration::ZERO, true), (BUSY_PERIOD, true), (FAILURE_GRACE_PERIOD, false)] {
            tracker.record_failure(time.after(elapsed), &io::ErrorKind::TimedOut.into());
            assert_eq!(tracker.published.is_some(), is_kept);
        }
    }
}
