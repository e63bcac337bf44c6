//! The client side of a reservation: which hosts to ask, what their answers mean and when to ask again.
//!
//! The caller works in rounds. It calls [`Waiter::build_claim`] for one host after another and repeats each claim until
//! [`Waiter::interpret_answer`] gives a verdict. If the round brings too little, [`Waiter::end_round`] says how to continue.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::reservation::{RETRY_SOON_BIT, RequestId, WAITERS_AHEAD_MASK};
use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// Number of hosts at which a request queues.
pub const QUEUED_HOSTS_MAX: usize = 16;

/// A host that is silent for this long is skipped until the next round.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(250);

/// The same for a request that needs several answers in one round, where one late answer wastes all the others.
const MULTI_HOST_ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Time between rounds, and the shorter time used while a host is settling.
const CLAIM_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const HOST_NOT_READY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a request that does not queue keeps trying: after a refusal (the user's previous job may just be releasing its
/// GPU), after silence, and while a host is settling (a cold driver takes many seconds to answer).
const RETRY_TIMEOUT_AFTER_REFUSAL: Duration = Duration::from_millis(300);
const RETRY_TIMEOUT_WITHOUT_ANSWER: Duration = Duration::from_secs(3);
const HOST_NOT_READY_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a request queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitLimit {
    /// It does not queue.
    None,
    /// Up to this long.
    For(Duration),
    /// Without a limit.
    Forever,
}

/// The result of asking one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// These GPUs are reserved. The mask is empty for a request without GPUs.
    Granted(u32),
    /// An older daemon declined to reserve anything.
    Unreserved,
    /// The job must not start on this host now.
    Blocked(BlockReason),
}

/// Why a host granted nothing, from the most to the least promising reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlockReason {
    /// The host is sampling its GPUs or has just restarted.
    Settling,
    /// Too little is free, and this many requests are ahead.
    Queued(u32),
    /// No answer arrived.
    Silent,
}

/// The state of one command's request.
#[derive(Clone, Debug)]
pub struct Waiter {
    id: RequestId,
    gpus_per_host: u8,
    wait_limit: WaitLimit,
    started_at: Timestamp,
    last_claim_at: Timestamp,
    /// The current attempt at every host asked so far.
    attempt_by_host: BTreeMap<NodeId, u16>,
    /// The claims that have not been cancelled.
    open_claims: BTreeMap<NodeId, Claim>,
    /// The obstacles met in this round.
    block_reasons: Vec<(BlockReason, NodeId)>,
    /// The end of the last round in which no host was settling.
    hosts_last_ready_at: Timestamp,
    answer_timeout: Duration,
}

impl Waiter {
    /// Starts a request for `count` devices per host.
    #[must_use]
    pub fn new(now: Timestamp, id: RequestId, gpus_per_host: u8, wait_limit: WaitLimit) -> Self {
        let (attempt_by_host, open_claims) = (BTreeMap::new(), BTreeMap::new());
        Self {
            id,
            gpus_per_host,
            wait_limit,
            started_at: now,
            last_claim_at: now,
            hosts_last_ready_at: now,
            attempt_by_host,
            open_claims,
            block_reasons: Vec::new(),
            answer_timeout: ANSWER_TIMEOUT,
        }
    }

    /// Gives slow hosts more time to answer from now on.
    pub fn extend_answer_timeout(&mut self) {
        self.answer_timeout = MULTI_HOST_ANSWER_TIMEOUT;
    }

    /// Chooses the busy hosts to queue at. Hosts that already have the claim come first, so that positions survive
    /// changes in the ranking.
    #[must_use]
    pub fn choose_hosts_to_queue_at(&self, mut ranked: Vec<NodeId>) -> Vec<NodeId> {
        ranked.sort_by_key(|host| !self.open_claims.contains_key(host));
        ranked.truncate(QUEUED_HOSTS_MAX);
        ranked
    }

    /// Returns the claim to send to `host`.
    pub fn build_claim(&mut self, now: Timestamp, host: NodeId, acceptable_gpus: u32) -> Claim {
        let request = RequestId { attempt: *self.attempt_by_host.entry(host).or_default(), ..self.id }.encode();
        let claim = Claim {
            request,
            fitting: acceptable_gpus,
            count: self.gpus_per_host,
            waits: self.wait_limit != WaitLimit::None,
        };
        self.last_claim_at = now;
        self.open_claims.insert(host, claim);
        claim
    }

    /// Interprets the answer to the last claim; pass `None` for silence or an error. Returns `None` to have it repeated.
    pub fn interpret_answer(
        &mut self,
        now: Timestamp,
        host: NodeId,
        answer: Option<ClaimAnswer>,
    ) -> Option<ClaimOutcome> {
        let block_reason = match answer {
            Some(ClaimAnswer::Given(devices)) if devices.count_ones() == u32::from(self.gpus_per_host) => {
                return Some(ClaimOutcome::Granted(devices & !Claim::JOB_SLOT));
            }
            Some(ClaimAnswer::Open) => return Some(ClaimOutcome::Unreserved),
            Some(ClaimAnswer::NotNow(flags)) if flags & RETRY_SOON_BIT != 0 => BlockReason::Settling,
            Some(ClaimAnswer::NotNow(flags)) => BlockReason::Queued(flags & WAITERS_AHEAD_MASK),
            Some(ClaimAnswer::Given(_)) | None if now.since(self.last_claim_at) < self.answer_timeout => return None,
            Some(ClaimAnswer::Given(_)) | None => BlockReason::Silent,
        };
        self.block_reasons.push((block_reason, host));
        Some(ClaimOutcome::Blocked(block_reason))
    }

    /// Returns the cancellations to send to the hosts that `is_selected` selects.
    pub fn cancel_claims(&mut self, keep_position: bool, is_selected: impl Fn(NodeId) -> bool) -> Vec<(NodeId, Claim)> {
        let mut cancelled = Vec::new();
        self.open_claims.retain(|host, claim| {
            if is_selected(*host) {
                cancelled.push((*host, Claim { waits: keep_position, ..claim.cancellation() }));
                self.attempt_by_host.entry(*host).and_modify(|attempt| *attempt = attempt.wrapping_add(1));
            }
            !is_selected(*host)
        });
        cancelled
    }

    /// The most promising host of this round.
    #[must_use]
    pub fn most_promising_host(&self) -> Option<(BlockReason, NodeId)> {
        self.block_reasons.iter().copied().min()
    }

    /// Ends an unsuccessful round. Returns the pause before the next one, or `None` if the time is up.
    pub fn end_round(&mut self, now: Timestamp) -> Option<Duration> {
        let is_best_host_not_ready = matches!(self.most_promising_host(), Some((BlockReason::Settling, _)));
        let retry_timeout_without_queue = self.block_reasons.drain(..).map(|(block_reason, _)| match block_reason {
            BlockReason::Settling => HOST_NOT_READY_TIMEOUT,
            BlockReason::Queued(_) => RETRY_TIMEOUT_AFTER_REFUSAL,
            BlockReason::Silent => RETRY_TIMEOUT_WITHOUT_ANSWER,
        });
        let retry_timeout_without_queue = retry_timeout_without_queue.max().unwrap_or_default();
        if !is_best_host_not_ready {
            self.hosts_last_ready_at = now;
        }
        // A host whose sensor has stopped is settling for ever, and must not be polled at the fast rate.
        let delay = if is_best_host_not_ready && now.since(self.hosts_last_ready_at) < HOST_NOT_READY_TIMEOUT {
            HOST_NOT_READY_POLL_INTERVAL
        } else {
            CLAIM_RETRY_INTERVAL
        };
        let (limit, delay) = match self.wait_limit {
            WaitLimit::None => (retry_timeout_without_queue, HOST_NOT_READY_POLL_INTERVAL),
            // A short wait must not fail where no wait would succeed.
            WaitLimit::For(limit) if is_best_host_not_ready => (limit.max(HOST_NOT_READY_TIMEOUT), delay),
            WaitLimit::For(limit) => (limit, delay),
            WaitLimit::Forever => (Duration::MAX, delay),
        };
        let remaining = limit.saturating_sub(now.since(self.started_at));
        (!remaining.is_zero()).then(|| remaining.min(delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: NodeId = NodeId::from_u64(99);

    fn at_seconds(seconds: i64) -> Timestamp {
        Timestamp::from_micros(seconds * 1_000_000)
    }

    fn waiter(wait_limit: WaitLimit) -> Waiter {
        Waiter::new(at_seconds(0), RequestId { expects_holder: true, waiter: 5, attempt: 0 }, 1, wait_limit)
    }

    #[test]
    fn missing_answer_or_empty_grant_does_not_start_job() {
        for answer in [None, Some(ClaimAnswer::Given(0))] {
            let mut waiter = waiter(WaitLimit::None);
            waiter.build_claim(at_seconds(0), HOST, 1);
            assert_eq!(waiter.interpret_answer(at_seconds(0), HOST, answer), None);
            assert_eq!(
                waiter.interpret_answer(at_seconds(1), HOST, answer),
                Some(ClaimOutcome::Blocked(BlockReason::Silent))
            );
        }
    }

    #[test]
    fn unqueued_request_is_retried_while_gpu_state_is_unknown() {
        for (flags, second, retries) in [(RETRY_SOON_BIT, 10, true), (RETRY_SOON_BIT, 20, false), (0, 1, false)] {
            let mut waiter = waiter(WaitLimit::None);
            waiter.interpret_answer(at_seconds(second), HOST, Some(ClaimAnswer::NotNow(flags)));
            assert_eq!(waiter.end_round(at_seconds(second)).is_some(), retries);
        }
    }

    #[test]
    fn claim_gets_new_request_id_only_after_cancellation() {
        let mut waiter = waiter(WaitLimit::Forever);
        let first = waiter.build_claim(at_seconds(0), HOST, 1);
        assert_eq!(waiter.build_claim(at_seconds(1), HOST, 1), first);
        assert_eq!(waiter.cancel_claims(false, |_| true), [(HOST, first.cancellation())]);
        assert_ne!(waiter.build_claim(at_seconds(2), HOST, 1).request, first.request);
    }

    #[test]
    fn request_stays_queued_when_host_ranking_changes() {
        let mut waiter = waiter(WaitLimit::Forever);
        waiter.build_claim(at_seconds(0), HOST, 1);
        let choose_hosts_to_queue_at = waiter.choose_hosts_to_queue_at((0..100).map(NodeId::from_u64).collect());
        assert!(choose_hosts_to_queue_at.contains(&HOST) && choose_hosts_to_queue_at.len() == QUEUED_HOSTS_MAX);
    }
}
