//! Recent job placements by local clients, advertised so that peers count them as pending load.

use std::collections::VecDeque;
use std::time::Duration;

use crate::facts::{HostFacts, PLACEMENT_TARGETS_MAX, PlacedJobs};
use crate::model::{NodeId, Timestamp};

/// After this long, the target's own load average shows the job.
const PLACEMENT_ADVERTISE_DURATION: Duration = Duration::from_secs(60);

/// Token bucket for the extra reports that placements trigger. Each report goes to all peers.
const IMMEDIATE_REPORT_BURST_MAX: u32 = 8;
const TOKEN_REFILL_INTERVAL: Duration = Duration::from_secs(2);

/// The most recent placements.
#[derive(Debug, Default)]
pub(super) struct RecentPlacements {
    entries: VecDeque<(Timestamp, NodeId, u8)>,
    /// Tokens in use; `last_refill_time` is the time of the last refill.
    rate_limit_tokens_used: u32,
    last_refill_time: Timestamp,
}

impl RecentPlacements {
    /// Records a placement. Returns whether to send a report immediately.
    pub fn record(&mut self, now: Timestamp, target: NodeId, jobs: u8) -> bool {
        self.entries.retain(|(placed_at, ..)| now.since(*placed_at) < PLACEMENT_ADVERTISE_DURATION);
        match self
            .entries
            .iter_mut()
            .find(|(placed_at, id, _)| *id == target && now.since(*placed_at) < TOKEN_REFILL_INTERVAL)
        {
            Some((_, _, total_jobs)) => *total_jobs = total_jobs.saturating_add(jobs),
            None => self.entries.push_back((now, target, jobs)),
        }
        if self.entries.len() > PLACEMENT_TARGETS_MAX {
            self.entries.pop_front();
        }

        let refilled_tokens =
            u32::try_from(now.since(self.last_refill_time).as_micros() / TOKEN_REFILL_INTERVAL.as_micros())
                .unwrap_or(u32::MAX);
        if refilled_tokens > 0 {
            self.rate_limit_tokens_used = self.rate_limit_tokens_used.saturating_sub(refilled_tokens);
            self.last_refill_time = now;
        }

        let can_report_immediately = self.rate_limit_tokens_used < IMMEDIATE_REPORT_BURST_MAX;
        self.rate_limit_tokens_used += u32::from(can_report_immediately);
        can_report_immediately
    }

    /// Adds the recent placements to this host's facts.
    pub fn add_to_facts(&self, now: Timestamp, facts: &mut HostFacts) {
        let recent = self.entries.iter().filter(|(placed_at, ..)| now.since(*placed_at) < PLACEMENT_ADVERTISE_DURATION);
        let placements = recent.map(|(placed_at, target, jobs)| PlacedJobs {
            target: *target,
            jobs: *jobs,
            age_seconds: u8::try_from(now.since(*placed_at).as_secs()).unwrap_or(u8::MAX),
        });
        PlacedJobs::add_to_facts(&placements.collect::<Vec<_>>(), facts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertising_of_job_placements_is_rate_limited() {
        let mut placements = RecentPlacements::default();
        let at = |millis: u64| Timestamp::from_micros(1).after(Duration::from_millis(millis));
        let host = |number: u64| NodeId::from_bytes([number as u8 % 5; 6]);
        let reports = (0..1_000).filter(|number| placements.record(at(number * 20), host(*number), 1)).count();
        assert!((16..=19).contains(&reports), "{reports}");
        let mut facts = HostFacts::default();
        placements.add_to_facts(at(20_000), &mut facts);
        let decoded = PlacedJobs::from_report(&facts.encode_report());
        assert!(
            decoded.iter().map(|placement| u32::from(placement.jobs)).sum::<u32>() == 16
                && decoded.len() <= PLACEMENT_TARGETS_MAX
        );
        let mut later = HostFacts::default();
        placements.add_to_facts(at(90_000), &mut later);
        assert_eq!(later, HostFacts::default());
    }
}
