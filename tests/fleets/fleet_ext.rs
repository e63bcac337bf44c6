//! Operations on a simulated fleet that only tests and benchmarks need.

use std::time::Duration;

use peermon::sim::{Fleet, HostTableStatistics};

pub trait FleetExt {
    /// Advances time until `condition` holds, checking every `step`. Returns the time taken, or `None` after `limit`.
    fn run_until(&mut self, limit: Duration, step: Duration, condition: impl FnMut(&Self) -> bool) -> Option<Duration>;

    /// The number of pairs of live hosts in which one lacks the other: the entry is missing or unavailable or, for a
    /// collector, dead or left.
    #[must_use]
    fn missing_pairs(&self) -> u64;

    /// # Panics
    /// If a live host does not list another one as available. The message has some examples and the seed.
    fn assert_converged(&self);

    /// Runs for `duration` and samples all pairs every `sample_interval`. Ages are counted in [`Fleet::round_length`].
    fn survey(&mut self, duration: Duration, sample_interval: Duration) -> HostTableStatistics;
}

impl FleetExt for Fleet {
    fn run_until(
        &mut self,
        limit: Duration,
        step: Duration,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Option<Duration> {
        let start = self.elapsed();
        loop {
            if condition(self) {
                return Some(self.elapsed() - start);
            }
            if self.elapsed() - start >= limit {
                return None;
            }
            self.run(step);
        }
    }

    fn missing_pairs(&self) -> u64 {
        let mut survey = HostTableStatistics::default();
        survey.sample_all_host_pairs(self, Duration::from_secs(1));
        survey.unavailable_pair_count
    }

    #[track_caller]
    fn assert_converged(&self) {
        let missing: Vec<String> = self
            .live_hosts()
            .flat_map(|observer| self.live_hosts().map(move |subject| (observer, subject)))
            .filter_map(|(observer, subject)| {
                let view = self.host_as_seen_by(observer, self.id(subject));
                let known = view.as_ref().is_some_and(|view| view.state.is_available());
                (!known).then(|| format!("{observer} about {subject}: {:?}", view.map(|view| view.state)))
            })
            .take(8)
            .collect();
        assert!(missing.is_empty(), "seed {}, at {:?}: {missing:?}", self.seed(), self.elapsed());
    }

    fn survey(&mut self, duration: Duration, sample_interval: Duration) -> HostTableStatistics {
        let mut survey = HostTableStatistics::default();
        let end = self.elapsed() + duration;
        while self.elapsed() < end {
            self.run(sample_interval);
            survey.sample_all_host_pairs(self, self.round_length());
        }
        survey
    }
}
