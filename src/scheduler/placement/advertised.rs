//! Keeps users on different machines from all choosing the same idle host.
//!
//! A new job takes about a minute to show in its host's load. Each daemon therefore tells its peers where its clients
//! have just sent jobs (their *placements*), and the peers add those jobs to the load. This file has both sides.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::pending::{AdvertisedJobs, PARALLEL_START_TIME, TRACE_JOB_COUNT, decay};
use crate::facts::{HostFacts, PLACED_JOBS_MAX, PLACEMENT_TARGETS_MAX, PlacedJobs, PlacementSummary};
use crate::model::{Body, NodeId, Timestamp};

/// After this long, the target's own load average shows the job.
const PLACEMENT_ADVERTISE_DURATION: Duration = Duration::from_secs(60);

/// Token bucket for the extra reports that placements trigger. Each report goes to all peers.
const IMMEDIATE_REPORT_BURST_MAX: u32 = 8;
const TOKEN_REFILL_INTERVAL: Duration = Duration::from_secs(2);

/// Enough for several jobs on all hosts of a large lab.
const ENTRIES_MAX: usize = 1_024;

/// Each summary of placements costs a pass over the table. This many serve a class that starts its jobs together.
const SUMMARIES_MAX: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Entry {
    placed_at: Timestamp,
    target: NodeId,
    /// Zero once a parallel job has been withdrawn.
    jobs: u16,
    is_parallel: bool,
}

/// The most recent placements.
#[derive(Debug, Default)]
pub struct RecentPlacements {
    entries: VecDeque<Entry>,
    /// Tokens in use; `last_refill_time` is the time of the last refill.
    rate_limit_tokens_used: u32,
    last_refill_time: Timestamp,
}

impl RecentPlacements {
    /// Records the placements of one request. Returns whether to send a report immediately.
    pub fn record(&mut self, now: Timestamp, placements: &AdvertisedJobs) -> bool {
        let is_parallel = placements.is_parallel;
        for &(target, jobs) in &placements.jobs {
            // Placements of the same kind on one host within two seconds share an entry.
            let mut latest = self.entries.iter_mut().filter(|entry| now.since(entry.placed_at) < TOKEN_REFILL_INTERVAL);
            match latest.find(|entry| entry.target == target && entry.is_parallel == is_parallel) {
                Some(entry) => entry.jobs = entry.jobs.saturating_add(jobs),
                None => self.entries.push_back(Entry { placed_at: now, target, jobs, is_parallel }),
            }
        }
        self.entries.drain(..self.entries.len().saturating_sub(ENTRIES_MAX));

        !placements.jobs.is_empty() && self.take_report_token(now, IMMEDIATE_REPORT_BURST_MAX)
    }

    /// Forgets old placements. Returns whether to send a report immediately.
    ///
    /// A parallel job, such as an MPI host file, may never start. It is therefore *withdrawn* after
    /// `PARALLEL_START_TIME`: its entry stays, with a count of zero.
    pub fn expire(&mut self, now: Timestamp) -> bool {
        self.entries.retain(|entry| now.since(entry.placed_at) < PLACEMENT_ADVERTISE_DURATION);

        let mut has_withdrawn = false;
        for entry in &mut self.entries {
            if entry.is_parallel && entry.jobs > 0 && now.since(entry.placed_at) >= PARALLEL_START_TIME {
                entry.jobs = 0;
                has_withdrawn = true;
            }
        }
        // Half of the tokens stay for new placements, which are more urgent.
        has_withdrawn && self.take_report_token(now, IMMEDIATE_REPORT_BURST_MAX / 2)
    }

    fn take_report_token(&mut self, now: Timestamp, burst_max: u32) -> bool {
        let refilled_tokens =
            u32::try_from(now.since(self.last_refill_time).as_micros() / TOKEN_REFILL_INTERVAL.as_micros())
                .unwrap_or(u32::MAX);
        if refilled_tokens > 0 {
            self.rate_limit_tokens_used = self.rate_limit_tokens_used.saturating_sub(refilled_tokens);
            self.last_refill_time = now;
        }

        let can_report_immediately = self.rate_limit_tokens_used < burst_max;
        self.rate_limit_tokens_used += u32::from(can_report_immediately);
        can_report_immediately
    }

    /// Adds the recent placements to this host's facts.
    pub fn add_to_facts(&self, now: Timestamp, facts: &mut HostFacts) {
        // List the newest placements with their ages. If the list cannot hold them all, also add a summary with one
        // count per host.
        let mut listed = Vec::new();
        let mut job_count = 0;
        let mut jobs_by_host: BTreeMap<NodeId, f64> = BTreeMap::new();
        for &Entry { placed_at, target, jobs, .. } in self.entries.iter().rev() {
            let age = now.since(placed_at);
            if job_count < PLACED_JOBS_MAX {
                let jobs = u8::try_from(jobs).unwrap_or(u8::MAX);
                listed.insert(0, PlacedJobs { target, jobs, age_seconds: age.as_secs() as u8 });
            }
            job_count += u32::from(jobs);
            *jobs_by_host.entry(target).or_default() += decay(jobs.into(), age);
        }
        PlacedJobs::add_to_facts(&listed, facts);

        if job_count > PLACED_JOBS_MAX || self.entries.len() > PLACEMENT_TARGETS_MAX {
            let rounded = jobs_by_host.into_iter().map(|(host, jobs)| (host, jobs.round() as u16));
            PlacementSummary::add_to_facts(&rounded.collect(), facts);
        }
    }
}

/// The placements in one report of a peer.
#[derive(Debug)]
pub struct PeerPlacements {
    listed: Vec<PlacedJobs>,
    /// Replaces that list if it is incomplete.
    summary: Option<PlacementSummary>,
}

impl PeerPlacements {
    /// `None` if the report has no placements.
    #[must_use]
    pub fn from_report(report: &Body) -> Option<Self> {
        let listed = PlacedJobs::from_report(report);
        if listed.is_empty() {
            return None;
        }
        Some(Self { listed, summary: PlacementSummary::from_report(report) })
    }
}

/// The jobs that are pending on `hosts`, according to reports of the given ages.
pub fn remote_pending_jobs<'a>(
    reports: impl Iterator<Item = (&'a PeerPlacements, Duration)>,
    hosts: impl Iterator<Item = NodeId> + Clone,
) -> BTreeMap<NodeId, f64> {
    let mut jobs_by_host = BTreeMap::new();
    // A withdrawn job arrives with a count of zero. It counts as a tenth of a job (`TRACE_JOB_COUNT`), so that an
    // otherwise equal host is preferred in case the job starts late.
    let mut summary_count = 0;
    for (placements, report_age) in reports {
        if let Some(summary) = &placements.summary
            && summary_count < SUMMARIES_MAX
        {
            summary_count += 1;
            for target in hosts.clone() {
                if let Some(jobs) = summary.jobs_on(target) {
                    *jobs_by_host.entry(target).or_default() += decay(f64::from(jobs).max(TRACE_JOB_COUNT), report_age);
                }
            }
            continue;
        }

        for placement in &placements.listed {
            let age = report_age + Duration::from_secs(placement.age_seconds.into());
            *jobs_by_host.entry(placement.target).or_default() +=
                decay(f64::from(placement.jobs).max(TRACE_JOB_COUNT), age);
        }
    }
    jobs_by_host
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertising_of_job_placements_is_rate_limited() {
        let mut placements = RecentPlacements::default();
        let at = |millis: u64| Timestamp::from_micros(1).after(Duration::from_millis(millis));
        let host = |number: u64| NodeId::from_bytes([number as u8 % 5; 6]);
        let login = |number| AdvertisedJobs { jobs: vec![(host(number), 1)], is_parallel: false };
        let reports = (0..1_000).filter(|number| placements.record(at(number * 20), &login(*number))).count();
        assert!((16..=19).contains(&reports), "{reports}");
        let mut facts = HostFacts::default();
        placements.add_to_facts(at(20_000), &mut facts);
        let decoded = PlacedJobs::from_report(&facts.encode_report());
        assert!(
            decoded.iter().map(|placement| u32::from(placement.jobs)).sum::<u32>() == 16
                && decoded.len() <= PLACEMENT_TARGETS_MAX
        );
        assert!(!placements.expire(at(90_000)));
        let mut later = HostFacts::default();
        placements.add_to_facts(at(90_000), &mut later);
        assert_eq!(later, HostFacts::default());
    }
}
