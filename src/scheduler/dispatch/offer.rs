//! Helps a host on which a user's jobs keep failing to decide whether to take the next one.
//!
//! After three quick failures in a row, a host is *suspected*. For [`SHORT_PAUSE`], it *declines* those of the user's
//! jobs that could run elsewhere. It cannot see whether similar jobs work on other hosts, which would be *evidence* that
//! it is at fault. The submitting process (the *caller*) can, and sends its findings with each job.
//!
//! For example, three jobs crash on lab3 while a fourth keeps running on lab4. After the pause, a job brings that
//! evidence to lab3. If that job crashes too, lab3's blame is *confirmed*, and lab3 declines jobs for three minutes.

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
    /// Avoids the host on which the previous attempt failed, for 75 s. An automatic retry has already paused before its
    /// submission, and that pause counts. If it paused for 5 s and was submitted 20 s ago, 50 s are left.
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
    /// Returns what the host is told about the job. `has_evidence` is slow, so it is called only if the caller knows of
    /// trouble on this host.
    pub fn describe(self, now: Timestamp, policy: &mut StartPolicy, has_evidence: impl Fn(Since) -> bool) -> SweepJob {
        // Among suspected hosts, try one with evidence against it last. After the user's own mistake all hosts are
        // suspected, and a broken one would otherwise win, because it is free first.
        if policy.is_suspected(now, self.host) && has_evidence(Since::FailingJobs) {
            policy.record_evidence(self.host);
        }
        // The host must accept a job that has too few other hosts, or that chose it despite its blame for lack of
        // better ones. Leaving `has_other_host` unset tells it so. With `lacks_evidence`, a failure cannot confirm the
        // host's blame.
        if !policy.may_decline(now, self.host, self.possible_hosts, self.host_count) {
            return SweepJob { lacks_evidence: true, ..SweepJob::default() };
        }

        // The caller is *aware* if it already knows of trouble on this host. A suspected host declines an unaware
        // caller once, so that the caller looks for evidence and asks again.
        let is_aware = policy.has_met_trouble(self.host)
            || self.avoidance.is_some_and(|avoidance| avoidance.blame == Blame::Suspected);
        let mut job = SweepJob {
            has_other_host: true,
            lacks_evidence: !(is_aware && has_evidence(Since::FailingJobs)),
            is_unaware: !is_aware,
            is_rerun: self.rerun.is_some(),
            // A cancellation suggests that the failures were the user's mistake. If no job has failed since, a
            // confirmed host ends its pause.
            time_since_resumption: self
                .avoidance
                .and_then(|avoidance| avoidance.time_since_cancellation(self.wall_time)),
        };

        // A confirmed host declines a job with `is_rerun`, so that the job does not fail twice. Once the rerun is 75 s
        // old, an aware caller without evidence lets it try the host anyway.
        if let Some(Rerun { age, attempt }) = self.rerun
            && is_aware
            && age >= SHORT_PAUSE
            && !has_evidence(Since::ThisJob)
        {
            job.is_rerun = false;
            // The user may have corrected the job, so a manual rerun ends the pause as a cancellation does.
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
