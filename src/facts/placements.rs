//! Recent *placements*, sent in a host's reports: the jobs and logins that its clients have just sent to some host. All
//! peers count them as pending load until the target's own metrics show the jobs, so that users of different daemons do
//! not all choose the same host.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use crate::model::{Body, NodeId};

const FACT_NUMBER: u32 = 27;

/// Maximum number of target hosts reported. The most recent are kept.
pub const PLACEMENT_TARGETS_MAX: usize = 6;

/// Maximum jobs in the list across all targets, about the logins of a busy quarter of an hour. More need a
/// [`super::PlacementSummary`].
pub const PLACED_JOBS_MAX: u32 = 16;

/// An entry holds an id, a job count and an age in seconds.
const ENTRY_LEN: usize = 8;

pub(super) const PLACED_JOBS_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, &[], |bytes| bytes.len().is_multiple_of(ENTRY_LEN), |_, _| false);

/// Jobs that were sent to one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacedJobs {
    /// The target host.
    pub target: NodeId,
    /// The number of jobs.
    pub jobs: u8,
    /// The age of the placement when the report was made.
    pub age_seconds: u8,
}

impl PlacedJobs {
    /// Adds the placements to this host's facts.
    pub fn add_to_facts(placements: &[Self], facts: &mut HostFacts) {
        let encode =
            |placement: &Self| [&placement.target.as_bytes()[..], &[placement.jobs, placement.age_seconds]].concat();
        let bytes: Vec<u8> = placements.iter().rev().take(PLACEMENT_TARGETS_MAX).flat_map(encode).collect();
        if !bytes.is_empty() {
            facts.report_facts.put(FACT_NUMBER, &bytes);
        }
    }

    /// The placements in a report, within the limits.
    #[must_use]
    pub fn from_report(report: &Body) -> Vec<Self> {
        let (facts, _) = HostFacts::decode(Some(report), &Body::default());
        let (entries, _) = facts.report_facts.get(FACT_NUMBER).unwrap_or_default().as_chunks::<ENTRY_LEN>();

        let mut remaining_job_quota = PLACED_JOBS_MAX;
        let mut placements = Vec::new();
        for &[a, b, c, d, e, f, jobs, age_seconds] in entries.iter().take(PLACEMENT_TARGETS_MAX) {
            let accepted_jobs = u32::from(jobs).min(remaining_job_quota);
            remaining_job_quota -= accepted_jobs;
            let target = NodeId::from_bytes([a, b, c, d, e, f]);
            placements.push(Self { target, jobs: accepted_jobs as u8, age_seconds });
        }
        placements
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_includes_only_16_most_recently_placed_jobs() {
        let placement = |host: u8| PlacedJobs { target: NodeId::from_bytes([host; 6]), jobs: 5, age_seconds: host };
        let mut facts = HostFacts::default();
        PlacedJobs::add_to_facts(&[], &mut facts);
        assert_eq!(facts, HostFacts::default());
        PlacedJobs::add_to_facts(&(0..9).map(placement).collect::<Vec<_>>(), &mut facts);
        assert_eq!(facts.report_facts.get(FACT_NUMBER).map(<[u8]>::len), Some(48));
        let decoded = PlacedJobs::from_report(&facts.encode_report());
        assert_eq!(decoded[0], placement(8));
        assert_eq!(decoded.iter().map(|entry| entry.jobs).collect::<Vec<_>>(), [5, 5, 5, 1, 0, 0]);
    }
}
