//! The mean run queue length over the last seconds. Among six load indices, it best predicted where a job would finish
//! soon, and the 1-minute load was the worst (Kunz, IEEE TSE 17, 1991).

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::Timestamp;

/// The averaging window, so that a task that runs only briefly does not count as load.
const AVERAGING_WINDOW: Duration = Duration::from_secs(10);

/// The window of `latest_peak`. Tasks that have not run for this long have probably ended.
const PEAK_WINDOW: Duration = Duration::from_secs(5);

/// The recent samples, in hundredths of a task.
#[derive(Clone, Debug, Default)]
pub(super) struct RunQueueSamples(VecDeque<(Timestamp, u32)>);

impl RunQueueSamples {
    pub fn push(&mut self, now: Timestamp, task_hundredths: u32) {
        while self.0.front().is_some_and(|(sampled_at, _)| now.since(*sampled_at) > AVERAGING_WINDOW) {
            self.0.pop_front();
        }
        self.0.push_back((now, task_hundredths));
    }

    /// The mean in hundredths, or `None` without recent samples.
    pub fn mean(&self, now: Timestamp) -> Option<u32> {
        let recent = self.within(AVERAGING_WINDOW, now).map(u64::from);
        let (count, sum) = recent.fold((0, 0), |(count, sum), tasks| (count + 1, sum + tasks));
        (sum + count / 2).checked_div(count).and_then(|mean| u32::try_from(mean).ok())
    }

    pub fn latest_peak(&self, now: Timestamp) -> Option<u32> {
        self.within(PEAK_WINDOW, now).max()
    }

    fn within(&self, window: Duration, now: Timestamp) -> impl Iterator<Item = u32> {
        self.0.iter().filter(move |(sampled_at, _)| now.since(*sampled_at) <= window).map(|(_, tasks)| *tasks)
    }
}

/// The number of runnable tasks, excluding the reader: the value before the slash in `loadavg` (proc(5)).
pub(super) fn parse_runnable_task_count(loadavg: &str) -> Option<u32> {
    let (running, _) = loadavg.split_whitespace().nth(3)?.split_once('/')?;
    running.parse::<u32>().ok().map(|running| running.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_queue_mean_covers_last_ten_seconds() {
        let (start, mut queue) = (Timestamp::from_micros(1_000_000), RunQueueSamples::default());
        assert_eq!(queue.mean(start), None);
        for second in 0..20_u64 {
            queue.push(start.after(Duration::from_secs(second)), if second < 15 { 0 } else { 400 });
        }
        let now = start.after(Duration::from_secs(19));
        // Ten seconds hold eleven samples, counting both ends.
        assert_eq!(queue.mean(now), Some(182));
        assert_eq!(queue.mean(now.after(Duration::from_secs(11))), None);
    }

    #[test]
    fn peak_outlasts_a_short_pause() {
        let mut queue = RunQueueSamples::default();
        for (second, tasks, peak) in [(0, 800, 800), (2, 0, 800), (4, 100, 800), (6, 0, 100)] {
            let now = Timestamp::ZERO.after(Duration::from_secs(second));
            queue.push(now, tasks);
            assert_eq!(queue.latest_peak(now), Some(peak));
        }
    }

    #[test]
    fn runnable_count_excludes_the_sampling_thread() {
        for (text, tasks) in [
            ("0.00 0.01 0.05 1/123 4567\n", Some(0)),
            ("9.00 0.01 0.05 12/123 4567\n", Some(11)),
            // lxcfs may report no running task.
            ("0.00 0.00 0.00 0/1 9\n", Some(0)),
            ("0.00 0.01 0.05\n", None),
            ("0.00 0.01 0.05 x/1 1\n", None),
            ("", None),
        ] {
            assert_eq!(parse_runnable_task_count(text), tasks, "{text}");
        }
    }
}
