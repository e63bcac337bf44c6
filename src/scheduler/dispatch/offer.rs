//! Decides what a caller tells the chosen host about a job of a *sweep* (a series of jobs). `host_search` sends this
//! description, and the host decides in [`super::streak`] whether to decline the job.
//!
//! After three quick failures in a row, a host is *suspected*, and declines the user's jobs for 75 s. Similar jobs that
//! work on other hosts are *evidence* that it is at fault. A job that is admitted after the pause despite such evidence
//! is a *trial*.
//!
//! For example, three jobs crash on lab3 while a fourth keeps running on lab4. If the trial crashes too, lab3's blame
//! is *confirmed*, and it pauses for three minutes.

use std::time::Duration;

use super::avoidance::Avoidance;
use super::backoff::Backoff;
use super::evidence::Since;
use super::start_policy::{NextStep, StartPolicy};
use super::streak::{Blame, SHORT_PAUSE, SweepJob};
use crate::model::{NodeId, Timestamp};

/// A job that repeats another.
#[derive(Clone, Copy, Debug)]
pub struct Rerun {
    /// The time since its submission.
    pub age: Duration,
    /// 1 for the user's own rerun, and more for a retry.
    pub attempt: u32,
}

impl Rerun {
    /// Avoids the host on which the previous attempt failed, for 75 s from the rerun's submission. A retry is assumed
    /// to have paused before that, which counts too: the first retry, submitted 20 s ago, has 75 - 20 - 5 = 50 s left.
    #[must_use]
    pub fn step(self) -> NextStep {
        let pause = if self.attempt > 1 { Backoff::RETRY.pause(self.attempt - 1) } else { Duration::ZERO };
        NextStep::Avoid(SHORT_PAUSE.saturating_sub(pause + self.age), Blame::Suspected)
    }
}

/// A job that is about to be sent to `host`.
#[derive(Clone, Copy, Debug)]
pub struct Offer<'a> {
    pub host: NodeId,
    /// The hosts that the job could use, and how many it needs.
    pub possible_hosts: &'a [NodeId],
    pub host_count: usize,
    pub rerun: Option<Rerun>,
    /// What the user's callers have stored about this host since it last declined a job.
    pub avoidance: Option<Avoidance>,
    pub wall_time: Timestamp,
}

impl Offer<'_> {
    /// Builds the description. `has_evidence` says whether similar jobs do better elsewhere. It counts the jobs placed
    /// since about the submission of the host's failing jobs (`FailingJobs`), or of this job (`ThisJob`). It is slow, so
    /// it is called only if the caller knows of failures on this host.
    ///
    /// With `lacks_evidence`, the job is not a trial, so its failure cannot confirm the host's blame.
    pub fn describe(self, now: Timestamp, policy: &mut StartPolicy, has_evidence: impl Fn(Since) -> bool) -> SweepJob {
        // Record evidence against a suspected host, so that it is tried last. After the user's own mistake all hosts
        // are suspected, and a broken one would be chosen first, because it is the first to be free.
        if policy.is_suspected(now, self.host) && has_evidence(Since::FailingJobs) {
            policy.record_evidence(self.host);
        }
        // The host must accept if the job has too few other hosts or chose this one despite its blame, unless evidence
        // has ranked it behind others. The default leaves `has_other_host` unset, which tells it so.
        if !policy.may_decline(now, self.host, self.possible_hosts, self.host_count) {
            return SweepJob { lacks_evidence: true, ..SweepJob::default() };
        }

        // The caller is *aware* of trouble if this job has excluded or avoided the host, or a caller has stored a
        // suspicion of it. A suspected host declines an unaware caller once, so that the caller looks for evidence
        // before it asks again.
        let is_aware = policy.has_met_trouble(self.host)
            || self.avoidance.is_some_and(|avoidance| avoidance.blame == Blame::Suspected);
        let mut job = SweepJob {
            has_other_host: true,
            lacks_evidence: !(is_aware && has_evidence(Since::FailingJobs)),
            is_unaware: !is_aware,
            is_rerun: self.rerun.is_some(),
            // If the user has cancelled jobs since the host's last failure, its next trial is due at once.
            time_since_resumption: self
                .avoidance
                .and_then(|avoidance| avoidance.time_since_cancellation(self.wall_time)),
        };

        // A host whose blame is confirmed declines a job with `is_rerun`, so as not to risk a second failure. An aware
        // caller clears that flag after 75 s if it has no recent evidence. The user's own rerun then also counts like a
        // cancellation above, because the user may have corrected the job.
        if let Some(Rerun { age, attempt }) = self.rerun
            && is_aware
            && age >= SHORT_PAUSE
            && !has_evidence(Since::ThisJob)
        {
            job.is_rerun = false;
            if attempt == 1 {
                job.time_since_resumption = Some(job.time_since_resumption.map_or(age, |time| time.min(age)));
            }
        }
        job
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::ZERO;
    const HOSTS: [NodeId; 2] = [NodeId::from_u64(1), NodeId::from_u64(2)];
    const OFFER: Offer =
        Offer { host: HOSTS[0], possible_hosts: &HOSTS, host_count: 1, rerun: None, avoidance: None, wall_time: NOW };

    #[test]
    fn healthy_host_needs_no_evidence() {
        let job = OFFER.describe(NOW, &mut StartPolicy::default(), |_| panic!("evidence was collected"));
        assert!(job.has_other_host && job.is_unaware && job.lacks_evidence);
    }

    #[test]
    fn rerun_is_risked_only_as_last_resort() {
        let describe = |age, attempt, has_evidence| {
            let offer = Offer { rerun: Some(Rerun { age, attempt }), avoidance: Some(Avoidance::default()), ..OFFER };
            let job = offer.describe(NOW, &mut StartPolicy::default(), |_| has_evidence);
            (job.is_rerun, job.time_since_resumption)
        };
        assert_eq!(describe(Duration::ZERO, 1, false), (true, None));
        assert_eq!(describe(SHORT_PAUSE, 1, true), (true, None));
        assert_eq!(describe(SHORT_PAUSE, 1, false), (false, Some(SHORT_PAUSE)));
        assert_eq!(describe(SHORT_PAUSE, 2, false), (false, None));
    }
}
