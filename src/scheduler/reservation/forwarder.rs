//! Tracks the claims of this daemon's clients: caches answers, repeats cancellations and cleans up after dead clients.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ledger::{JOB_START_TIMEOUT, UNUSED_GRANT_LIFETIME};
use crate::model::reservation::{RequestId, expects_holder};
use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// Enough for 500 commands that each wait at 16 hosts.
const CLAIMS_MAX: usize = 8_192;

/// A claim is forgotten this long after it was last sent.
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);

/// Minimum time between two transmissions of an unanswered claim.
const RESEND_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// An answer that no client collected in this time is outdated. It exceeds the time between two rounds of a waiter, so that
/// a host on a slow link is heard in the next round.
const ANSWER_LIFETIME: Duration = Duration::from_secs(3);

/// The same for a refusal sent to an older client, which never collects the answers to its empty claims.
const OLD_CLIENT_REFUSAL_LIFETIME: Duration = Duration::from_millis(500);

/// Claims in progress, by target host and request number.
#[derive(Clone, Debug, Default)]
pub struct ClaimForwarder {
    claims: BTreeMap<(NodeId, u64), ForwardedClaim>,
    outbox: Vec<(NodeId, Claim)>,
}

#[derive(Clone, Copy, Debug)]
struct ForwardedClaim {
    claim: Claim,
    pid: Option<u32>,
    sent_at: Timestamp,
    state: ClaimState,
    /// Whether the host has ever granted this request.
    was_granted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClaimState {
    Sent,
    Answered(ClaimAnswer),
    /// The client has collected a refusal.
    Refused,
    /// The client has collected a grant.
    Granted,
}

impl ClaimForwarder {
    /// Returns the answer to `claim` if one has arrived. Otherwise queues the claim for sending.
    pub fn claim(&mut self, now: Timestamp, host: NodeId, claim: Claim, pid: Option<u32>) -> Option<ClaimAnswer> {
        let is_full = self.claims.len() >= CLAIMS_MAX;
        match self.claims.get_mut(&(host, claim.request)) {
            Some(tracked) if tracked.claim == claim => {
                let age = now.since(tracked.sent_at);
                let is_old_client = RequestId::decode(claim.request).is_none();
                match tracked.state {
                    ClaimState::Answered(ClaimAnswer::NotNow(_))
                        if is_old_client && age > OLD_CLIENT_REFUSAL_LIFETIME => {}
                    ClaimState::Answered(answer) if age <= ANSWER_LIFETIME => {
                        let is_grant = matches!(answer, ClaimAnswer::Given(_));
                        tracked.state = if is_grant { ClaimState::Granted } else { ClaimState::Refused };
                        return Some(answer);
                    }
                    ClaimState::Sent if age < RESEND_INTERVAL_MIN => return None,
                    ClaimState::Sent | ClaimState::Answered(_) | ClaimState::Refused | ClaimState::Granted => {}
                }
            }
            None if is_full => {
                self.outbox.extend((claim.count == 0).then_some((host, claim)));
                return Some(ClaimAnswer::NotNow(0));
            }
            Some(_) | None => {}
        }
        let was_granted = self.claims.get(&(host, claim.request)).is_some_and(|tracked| tracked.was_granted);
        let tracked = ForwardedClaim { claim, pid, sent_at: now, state: ClaimState::Sent, was_granted };
        self.claims.insert((host, claim.request), tracked);
        self.outbox.push((host, claim));
        None
    }

    /// Records an answer from `host`. `Given(0)` acknowledges a cancellation and is never passed to a client.
    pub fn receive_answer(&mut self, host: NodeId, request: u64, answer: ClaimAnswer) {
        let Some(tracked) = self.claims.get_mut(&(host, request)) else { return };
        tracked.was_granted |= matches!(answer, ClaimAnswer::Given(1..));
        match (tracked.claim.count == 0, answer == ClaimAnswer::Given(0)) {
            (true, true) => drop(self.claims.remove(&(host, request))),
            (false, false) if tracked.state == ClaimState::Sent => tracked.state = ClaimState::Answered(answer),
            _ => {}
        }
    }

    /// Whether a local client has this claim at `host`.
    #[must_use]
    pub fn has_claim(&self, host: NodeId, request: u64) -> bool {
        self.claims.contains_key(&(host, request))
    }

    /// Forgets old claims and repeats unacknowledged cancellations. That of a grant is repeated for as long as the grant can
    /// last, so that it arrives when a partition ends.
    pub fn tick(&mut self, now: Timestamp) {
        self.claims.retain(|(_, request), tracked| {
            let awaits_job_takeover = tracked.state == ClaimState::Granted && expects_holder(*request);
            let is_releasing_grant = tracked.was_granted && tracked.claim.count == 0;
            now.since(tracked.sent_at)
                <= if awaits_job_takeover || is_releasing_grant { JOB_START_TIMEOUT } else { CLAIM_LIFETIME }
        });
        let cancelled = self.claims.iter().filter(|(_, tracked)| tracked.claim.count == 0);
        self.outbox.extend(cancelled.map(|((host, _), tracked)| (*host, tracked.claim)));
    }

    /// Cancels the claims of dead clients. A grant is first left for its minimum lifetime, because the client may have
    /// started a background job without a holder.
    pub fn cancel_dead_client_claims(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        let mut checked = BTreeMap::new();
        for ((host, _), tracked) in &mut self.claims {
            let is_recent_grant =
                tracked.state == ClaimState::Granted && now.since(tracked.sent_at) < UNUSED_GRANT_LIFETIME;
            let Some(pid) = tracked.pid.filter(|_| tracked.claim.count > 0 && !is_recent_grant) else { continue };
            // An older client starts its job after 200 ms of silence, without collecting the grant.
            if RequestId::decode(tracked.claim.request).is_some()
                && !*checked.entry(pid).or_insert_with(|| is_alive(pid))
            {
                let claim = tracked.claim.cancellation();
                *tracked = ForwardedClaim { claim, pid: None, sent_at: now, state: ClaimState::Sent, ..*tracked };
                self.outbox.push((*host, tracked.claim));
            }
        }
    }

    /// Returns the claims to send.
    pub fn take_outbox(&mut self) -> Vec<(NodeId, Claim)> {
        std::mem::take(&mut self.outbox)
    }

    /// Whether no timer is needed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.claims.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: NodeId = NodeId::from_u64(1);
    const NOW: Timestamp = Timestamp::from_micros(1);
    const CLAIM: Claim = Claim { request: 7, fitting: 1, count: 1, waits: true };

    #[test]
    fn cancellation_ack_is_not_returned_as_gpu_grant() {
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, HOST, CLAIM.cancellation(), None);
        for _ in 0..2 {
            forwarder.receive_answer(HOST, 7, ClaimAnswer::Given(0));
            assert_eq!(forwarder.claim(NOW, HOST, CLAIM, None), None);
        }
    }

    #[test]
    fn cancellation_is_sent_until_acknowledged() {
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, HOST, CLAIM, None);
        forwarder.receive_answer(HOST, 7, ClaimAnswer::NotNow(0));
        forwarder.claim(NOW, HOST, CLAIM.cancellation(), None);
        forwarder.tick(NOW);
        assert_eq!(
            forwarder.take_outbox(),
            [CLAIM, CLAIM.cancellation(), CLAIM.cancellation()].map(|claim| (HOST, claim))
        );
        forwarder.receive_answer(HOST, 7, ClaimAnswer::Given(0));
        assert!(forwarder.is_idle());
    }

    #[test]
    fn claims_beyond_the_limit_are_refused() {
        let mut forwarder = ClaimForwarder::default();
        for request in 100..100 + CLAIMS_MAX as u64 {
            forwarder.claim(NOW, HOST, Claim { request, ..CLAIM }, None);
        }
        assert_eq!(forwarder.claim(NOW, HOST, CLAIM, None), Some(ClaimAnswer::NotNow(0)));
    }

    #[test]
    fn dead_client_loses_its_reservation_after_30_seconds() {
        let claim = Claim { request: RequestId { expects_holder: true, waiter: 1, attempt: 0 }.encode(), ..CLAIM };
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, HOST, claim, Some(9));
        forwarder.receive_answer(HOST, claim.request, ClaimAnswer::Given(1));
        assert_eq!(forwarder.claim(NOW, HOST, claim, Some(9)), Some(ClaimAnswer::Given(1)));
        forwarder.cancel_dead_client_claims(NOW, |_| false);
        forwarder.cancel_dead_client_claims(NOW.after(UNUSED_GRANT_LIFETIME), |_| true);
        assert_eq!(forwarder.take_outbox(), [(HOST, claim)]);
        forwarder.cancel_dead_client_claims(NOW.after(UNUSED_GRANT_LIFETIME), |_| false);
        assert_eq!(forwarder.take_outbox(), [(HOST, claim.cancellation())]);
    }

    #[test]
    fn reservation_is_released_after_a_network_partition() {
        let claim = Claim { request: RequestId { expects_holder: true, waiter: 1, attempt: 0 }.encode(), ..CLAIM };
        let is_cancellation_resent = |answer, cancel: &dyn Fn(&mut ClaimForwarder, Timestamp)| {
            let mut forwarder = ClaimForwarder::default();
            forwarder.claim(NOW, HOST, claim, Some(9));
            forwarder.receive_answer(HOST, claim.request, answer);
            forwarder.claim(NOW, HOST, claim, Some(9));
            let cancelled_at = NOW.after(UNUSED_GRANT_LIFETIME);
            cancel(&mut forwarder, cancelled_at);
            [Duration::from_secs(40), 2 * JOB_START_TIMEOUT].map(|partition| {
                forwarder.take_outbox();
                forwarder.tick(cancelled_at.after(partition));
                forwarder.take_outbox() == [(HOST, claim.cancellation())]
            })
        };
        let cancel_by_client = |forwarder: &mut ClaimForwarder, now: Timestamp| {
            forwarder.claim(now, HOST, claim.cancellation(), Some(9));
        };
        assert_eq!(is_cancellation_resent(ClaimAnswer::Given(1), &cancel_by_client), [true, false]);
        assert_eq!(
            is_cancellation_resent(ClaimAnswer::Given(1), &|forwarder, now| forwarder
                .cancel_dead_client_claims(now, |_| false)),
            [true, false]
        );
        assert_eq!(is_cancellation_resent(ClaimAnswer::NotNow(0), &cancel_by_client), [false, false]);
    }
}
