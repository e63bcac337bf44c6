//! Answers the commands that ask this host for GPUs, CPUs or memory.
//!
//! Such a command (a *waiter*) repeats its request (a *claim*) until it gets a grant. The ledger's *plan* divides the
//! free resources among the waiters in order, and this file turns a waiter's part of it into a grant or a refusal.
//!
//! A large request may ask a host to *set aside* resources: to keep them idle until the whole request fits. A refusal
//! can therefore carry a score, the *shortfall*, by which the waiter chooses that host.

use std::time::Duration;

use super::grant::Grant;
use super::plan::{Allotment, Plan, Pool};
use super::queue::QueueEntry;
use super::request::Request;
use super::set_aside::INITIAL_SET_ASIDE_TIMEOUT;
use super::{JOB_START_TIMEOUT, RESTART_GRACE_PERIOD, ReservationLedger, UNUSED_GRANT_LIFETIME};
use crate::model::job::{AnswerDetails, ClaimDetails, WaitReason};
use crate::model::reservation::RequestId;
use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// Jobs that reserve nothing else claim the *job slot*, so that they start one at a time. Its grant lasts this long, by
/// which time the job shows in the host's load.
const JOB_SLOT_LIFETIME: Duration = Duration::from_secs(10);

/// The shortfall of a request that lacks the whole host. Each rival adds as much.
const SHORTFALL_SCORE_SCALE: f64 = 100.0;

impl ReservationLedger {
    /// Returns the waiters to tell that they can now be served. A waiter is told only once, until it claims again.
    pub fn take_waiters_to_wake(&mut self, now: Timestamp) -> Vec<(NodeId, RequestId)> {
        let mut waiters_to_wake = Vec::new();
        for (index, allotment) in &self.plan.allotments {
            let entry = &self.queue.entries[*index];
            if allotment.wait_reason.is_none() && !entry.is_notified && self.is_ready_for(now, &entry.request.demand) {
                waiters_to_wake.push((entry.request.requester, entry.request.id));
                self.queue.entries[*index].is_notified = true;
            }
        }
        waiters_to_wake
    }

    /// Answers a claim from host `requester`.
    pub fn answer_claim(
        &mut self,
        now: Timestamp,
        requester: NodeId,
        claim: Claim,
        details: &ClaimDetails,
    ) -> (ClaimAnswer, AnswerDetails) {
        self.advance(now);
        let request = &Request::new(requester, claim, details);

        let number = request.id.encode();
        let matches_request = |grant: &&Grant| grant.requester == request.requester && grant.request == number;
        // A repeated claim gets its grant again, and a delayed claim of a finished request is refused.
        let answer = if claim.is_cancellation() {
            self.cancel(now, request, claim.waits);
            ClaimAnswer::Cancelled
        } else if let Some(grant) = self.grants.iter().find(matches_request) {
            ClaimAnswer::Given(grant.reply_device_mask())
        } else if self.finished_requests.contains(&number) {
            ClaimAnswer::NotNow(0)
        } else {
            let index = self.queue.enqueue(now, request, claim.waits);
            self.replan(now);
            return self.answer_from_plan(now, request, index);
        };

        self.replan(now);
        (answer, AnswerDetails::default())
    }

    /// Grants or refuses `request` by its *allotment*, its part of the plan. A request without a queue `index` comes
    /// after all waiters. A *probe* is never granted, because it only asks whether it would be.
    ///
    /// GPUs, CPUs and memory are granted only once the ledger is *ready*. It needs a sample of them. It also pauses
    /// briefly after a restart or a lost grant, so that jobs can get their reservations back first.
    fn answer_from_plan(
        &mut self,
        now: Timestamp,
        request: &Request,
        index: Option<usize>,
    ) -> (ClaimAnswer, AnswerDetails) {
        let allotment = self.find_or_compute_allotment(now, &self.plan, request, index);
        let demand = &request.demand;
        let fits = allotment.wait_reason.is_none();
        let can_grant_now = fits && self.is_ready_for(now, demand);
        if can_grant_now && !request.intent.is_probe {
            return (
                ClaimAnswer::Given(self.grant(now, request, index, allotment.withheld_resources)),
                AnswerDetails::default(),
            );
        }

        let waiters_ahead = self.count_waiters_ahead(request, index);
        if let Some(index) = index {
            let entry = &mut self.queue.entries[index];
            // A probe that fits learns so from this answer, and needs no wake-up. The plan keeps its part free for a
            // limited time from `ready_since`.
            entry.is_notified = can_grant_now;
            entry.ready_since = if can_grant_now { Some(entry.ready_since.unwrap_or(now)) } else { None };
        }
        // Only a probe gets here although it could be granted. A shortfall of zero tells it so.
        if can_grant_now {
            let details = AnswerDetails { reason: Some(WaitReason::Resources), shortfall: Some(0) };
            return (ClaimAnswer::NotNow(waiters_ahead as u32), details);
        }

        // Tell the waiter to retry soon if the request fits but the ledger is not ready, or if a new sample could make
        // it fit.
        let possibly_idle_mask = self.measured.possibly_idle_gpu_mask(now);
        let lacks_host_sample = demand.needs_cpus_or_memory() && self.measured.host_sampled_at.is_none();
        let may_fit_after_sample = lacks_host_sample
            || demand.has_gpus()
                && possibly_idle_mask != self.measured.idle_gpu_mask
                && self
                    .find_or_compute_allotment(now, &self.make_plan(now, possibly_idle_mask), request, index)
                    .wait_reason
                    .is_none();
        self.needs_sample |= may_fit_after_sample && (!fits || !self.measured.has_recent_gpu_sample(now));

        let refusal = if fits || may_fit_after_sample { ClaimAnswer::Settling } else { ClaimAnswer::NotNow };
        let details = AnswerDetails {
            reason: allotment.wait_reason.or(Some(WaitReason::Resources)),
            shortfall: index.and_then(|index| self.shortfall(now, index, &allotment, waiters_ahead)),
        };
        (refusal(waiters_ahead as u32), details)
    }

    /// The number of earlier waiters that compete with `request`. It gives the queue position that the user sees and
    /// adds to the shortfall, but does not decide who gets a grant.
    ///
    /// A *placeholder* is a waiter that only keeps its position, because a condition such as low load excludes this
    /// host.
    fn count_waiters_ahead(&self, request: &Request, index: Option<usize>) -> usize {
        let eligible_since = index.map(|index| self.queue.entries[index].eligible_since);
        let is_competing_entry = |other: &&QueueEntry| match (request.is_placeholder, other.request.is_placeholder) {
            (true, _) => true,
            // The placeholder has not asked since `request` became eligible. It may be eligible too, and not know yet.
            (false, true) => eligible_since.is_some_and(|since| other.last_heard < since),
            (false, false) => other.request.demand.competes_with(&request.demand),
        };
        let earlier = self.plan.allotments.iter().take_while(|(other, _)| Some(*other) != index);
        earlier.map(|(other, _)| &self.queue.entries[*other]).filter(is_competing_entry).count()
    }

    fn find_or_compute_allotment(
        &self,
        now: Timestamp,
        plan: &Plan,
        request: &Request,
        index: Option<usize>,
    ) -> Allotment {
        let planned_allotment = plan.allotments.iter().find(|(other, _)| Some(*other) == index);
        planned_allotment.map_or_else(|| self.compute_allotment(now, plan, request), |(_, allotment)| *allotment)
    }

    /// Scores this host as a place to set resources aside; lower is better. `None` makes the waiter choose another
    /// host.
    ///
    /// The score is 100 for each waiter ahead, 100 for each other request that has chosen this host, and up to 100 for
    /// the share of the host that is missing. A request with one waiter ahead that lacks one of 4 GPUs scores 125.
    fn shortfall(&self, now: Timestamp, index: usize, allotment: &Allotment, waiters_ahead: usize) -> Option<u16> {
        let entry = &self.queue.entries[index];
        let is_refused =
            allotment.wait_reason == Some(WaitReason::NoEligibleHost) || self.is_larger_than_gpu_limit(&entry.request);
        // Just after its start, the daemon does not know its running jobs yet, so it does not turn the waiter away.
        let can_set_aside =
            self.may_set_aside_for(now, &entry.request) || now.since(self.started_at) < RESTART_GRACE_PERIOD;
        // The waiter has long asked this host in vain, because nothing became free to set aside.
        let has_set_aside_timed_out = entry.set_aside_wait_time >= INITIAL_SET_ASIDE_TIMEOUT && !allotment.is_set_aside;
        if is_refused || has_set_aside_timed_out || !can_set_aside {
            return None;
        }

        let is_competing_request = |other: &&Request| other.intent.set_aside && other.id != entry.request.id;
        let competitor_count = waiters_ahead + self.queue.active_requests().filter(is_competing_request).count();
        let is_at_user_limit = allotment.wait_reason == Some(WaitReason::UserLimit);
        let missing_fraction = if is_at_user_limit {
            1.0
        } else {
            self.missing_resource_share(allotment.available, &entry.request.demand)
        };
        Some((((competitor_count as f64 + missing_fraction) * SHORTFALL_SCORE_SCALE) as u16).max(1))
    }

    fn grant(&mut self, now: Timestamp, request: &Request, index: Option<usize>, allocation: Pool) -> u32 {
        // The entry leaves the plan but keeps its position. `was_granted` lets the job skip the queue if it arrives
        // after the grant has expired.
        if let Some(index) = index {
            let entry = &mut self.queue.entries[index];
            entry.is_active = false;
            entry.was_granted = true;
            entry.ready_since = None;
        }

        let needs_resources = request.demand.has_gpus() || request.demand.needs_cpus_or_memory();
        let lifetime = match (needs_resources, request.id.expects_holder) {
            (false, _) => JOB_SLOT_LIFETIME,
            (true, false) => UNUSED_GRANT_LIFETIME,
            (true, true) => JOB_START_TIMEOUT,
        };
        let grant = Grant {
            claimant: Some(request.user.clone()),
            expires_at: now.after(lifetime),
            ..Grant::new(request.requester, request.id.encode(), allocation, now)
        };
        let mask = grant.reply_device_mask();

        self.grants.push(grant);
        self.replan(now);
        mask
    }

    /// Withdraws a claim, and ends its grant unless a holder on this host has taken it over.
    ///
    /// With `keeps_position`, the queue entry stays, as when ssh has failed and the waiter will claim again. Until then
    /// the plan skips it, unless the waiter still wants resources set aside.
    fn cancel(&mut self, now: Timestamp, request: &Request, keeps_position: bool) {
        let number = request.id.encode();
        self.queue.entries.retain_mut(|entry| {
            let is_cancelled = entry.request.requester == request.requester && entry.request.id == request.id;
            // A repeated cancellation changes nothing.
            if is_cancelled && !self.finished_requests.contains(&number) {
                entry.is_active = request.intent.set_aside;
                entry.was_granted = false;
                entry.request.intent = request.intent;
                entry.last_heard = now;
                entry.is_notified = true;
            }
            !is_cancelled || keeps_position
        });

        self.end_grants(now, |grant| {
            grant.requester == request.requester && grant.request == number && grant.holder.is_none()
        });
        self.mark_request_finished(number);
    }
}
