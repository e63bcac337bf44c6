//! Tells a broken host from a broken job.
//!
//! After a *streak* of three quick failures, a host *declines* the user's jobs for a while. The submitting side then
//! looks at similar jobs on other hosts. If one has succeeded, or has run for a minute, that is *evidence* that the
//! host is at fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::streak::{QUICK_FAILURE_TIME_MAX, SHORT_PAUSE, STREAK_LENGTH_MIN};
use crate::model::job::JobId;
use crate::model::{NodeId, Timestamp};

/// A host counts as declining for this long after it has declined a job. While its streak lasts, it declines again
/// within this time.
pub const DECLINE_MEMORY: Duration = Duration::from_mins(30);

/// A job that was sent to a host.
#[derive(Clone, Copy, Debug)]
pub struct Placement {
    pub job: JobId,
    pub host: NodeId,
    pub at: Timestamp,
    pub submitted_at: Timestamp,
}

/// How old a job may be to count as evidence. The user may have changed the program since an older job was sent.
///
/// Each variant names a submission. If that was at 12:00, only jobs sent after 11:59 count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// The earliest submission among the job to be started and the host's last three jobs of the past 30 minutes.
    FailingJobs,
    /// The submission of the job to be started.
    ThisJob,
}

/// What has become of a placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Running,
    /// It ended at this time, after a success or a long run.
    Worked(Timestamp),
    /// It failed quickly, or did not start.
    Failed,
    /// It has ended, but its result is in another home directory.
    Unknown,
}

/// The latest jobs that resemble the one to be started.
#[derive(Debug)]
pub struct SimilarJobs<'a, F> {
    /// When the job to be started was submitted.
    pub submitted_at: Timestamp,
    /// Oldest first.
    pub placements: &'a [Placement],
    /// The hosts that have declined a job within [`DECLINE_MEMORY`].
    pub declining_hosts: &'a BTreeSet<NodeId>,
    /// Looks up what has become of a placement. It may be slow, and is called for only a few placements on each host.
    pub progress: F,
}

impl<F: Fn(&Placement) -> Progress> SimilarJobs<'_, F> {
    /// Whether a similar job on another host has been running for a minute, or has recently ended after working.
    ///
    /// Recently means since `host` got its latest job. If that was 5 minutes ago, a success 6 minutes ago does not
    /// count, because the user may have broken the program since. The period is at least 75 s, and at most 30 minutes.
    pub fn do_better_elsewhere(&self, now: Timestamp, host: NodeId, since: Since) -> bool {
        let on_host = || self.placements.iter().rev().filter(|placement| placement.host == host);
        let mut submitted_at = self.submitted_at;
        if since == Since::FailingJobs {
            let streak = on_host().take(STREAK_LENGTH_MIN).filter(|placement| now.since(placement.at) < DECLINE_MEMORY);
            submitted_at = streak.map(|placement| placement.submitted_at).fold(submitted_at, Timestamp::min);
        }

        let age = on_host().next().map_or(Duration::ZERO, |placement| now.since(placement.at));
        // A *witness* is a job on another host that may count as evidence.
        let is_witness = |placement: &Placement| {
            // A job that was submitted after this one does not count, because it may be the corrected version.
            let has_overtaken = since == Since::FailingJobs && placement.submitted_at > self.submitted_at;
            placement.host != host && !has_overtaken && submitted_at.since(placement.at) < QUICK_FAILURE_TIME_MAX
        };
        self.have_worked(now, is_witness, now.before(age.clamp(SHORT_PAUSE, DECLINE_MEMORY)))
    }

    /// Whether a selected job has worked at some time since `from`.
    fn have_worked(&self, now: Timestamp, is_selected: impl Fn(&Placement) -> bool, from: Timestamp) -> bool {
        let mut starts_by_host = BTreeMap::<NodeId, Vec<Timestamp>>::new();
        let mut ended_counts = BTreeMap::<NodeId, usize>::new();
        for placement in self.placements.iter().rev().filter(|placement| is_selected(placement)) {
            let starts = starts_by_host.entry(placement.host).or_default();
            starts.push(placement.at);
            let ended_count = ended_counts.entry(placement.host).or_default();
            // Stop looking up a host's jobs after its four newest ended ones, because lookups are slow.
            if *ended_count > STREAK_LENGTH_MIN {
                continue;
            }

            let progress = (self.progress)(placement);
            let has_worked = match progress {
                Progress::Running => now.since(placement.at) >= QUICK_FAILURE_TIME_MAX,
                Progress::Worked(until) => until >= from,
                Progress::Failed => false,
                // Three failures would have made the host decline. So assume a success if the host has since taken
                // three more jobs, of which two have ended, and has declined none. Declines are forgotten after
                // `DECLINE_MEMORY`, so an older job does not count.
                Progress::Unknown => {
                    starts.len() > STREAK_LENGTH_MIN
                        && *ended_count + 1 >= STREAK_LENGTH_MIN
                        && starts[0] >= from
                        && now.since(placement.at) < DECLINE_MEMORY
                        && !self.declining_hosts.contains(&placement.host)
                }
            };
            if has_worked {
                return true;
            }
            *ended_count += usize::from(progress != Progress::Running);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: NodeId = NodeId::from_u64(1);
    const OTHER_HOST: NodeId = NodeId::from_u64(2);

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_micros(seconds * 1_000_000)
    }

    fn placements(seconds: &[i64]) -> Vec<Placement> {
        seconds
            .iter()
            .map(|second| Placement {
                job: JobId::from_random(0),
                host: OTHER_HOST,
                at: at(*second),
                submitted_at: at(0),
            })
            .collect()
    }

    #[test]
    fn only_current_results_are_evidence() {
        for (seconds, progress, declining_host, expected) in [
            (&[0][..], Progress::Running, HOST, true),
            (&[990], Progress::Running, HOST, false),
            (&[980], Progress::Worked(at(990)), HOST, true),
            (&[0], Progress::Worked(at(10)), HOST, false),
            (&[980, 990], Progress::Failed, HOST, false),
            (&[930, 960, 990], Progress::Unknown, HOST, false),
            (&[900, 930, 960, 990], Progress::Unknown, HOST, true),
            (&[900, 930, 960, 990], Progress::Unknown, OTHER_HOST, false),
        ] {
            let jobs = SimilarJobs {
                submitted_at: at(0),
                placements: &placements(seconds),
                declining_hosts: &[declining_host].into(),
                progress: |_: &Placement| progress,
            };
            assert_eq!(
                jobs.do_better_elsewhere(at(1000), HOST, Since::FailingJobs),
                expected,
                "{seconds:?} {progress:?}"
            );
            assert!(!jobs.do_better_elsewhere(at(1000), OTHER_HOST, Since::FailingJobs));
        }
    }

    #[test]
    fn job_from_before_the_submission_is_no_evidence() {
        for (submitted, since, expected) in
            [(59, Since::FailingJobs, true), (60, Since::FailingJobs, false), (59, Since::ThisJob, false)]
        {
            let long_job = placements(&[0])[0];
            let jobs = SimilarJobs {
                submitted_at: at(900),
                placements: &[long_job, Placement { host: HOST, at: at(800), submitted_at: at(submitted), ..long_job }],
                declining_hosts: &[].into(),
                progress: |_: &Placement| Progress::Running,
            };
            assert_eq!(jobs.do_better_elsewhere(at(1000), HOST, since), expected, "{submitted} {since:?}");
        }
    }
}
