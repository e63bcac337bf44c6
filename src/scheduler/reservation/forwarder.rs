//! Relays the *claims* (reservation requests) of this daemon's clients to their target hosts.
//!
//! A client polls: its first call queues the claim for sending, and a later call collects the answer. A cancellation is
//! a claim with a count of zero. A *wake-up* is a host's unsolicited message that a refused claim can be served.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ledger::{JOB_START_TIMEOUT, UNUSED_GRANT_LIFETIME};
use crate::model::job::{AnswerDetails, ClaimDetails, ClaimIntent};
use crate::model::reservation::RequestId;
use crate::model::{Claim, ClaimAnswer, NodeId, Timestamp};

/// Enough for 500 commands that each wait at 16 hosts.
const CLAIMS_MAX: usize = 8_192;

/// A claim is forgotten this long after it was last sent.
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);

/// Minimum time between two transmissions of an unanswered claim.
const RESEND_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// An answer that no client collected in this time is outdated. It exceeds the time between two rounds of a waiting
/// client, so that a host on a slow link is heard in the next round.
///
/// A grant that awaits a holder is exempt. The host keeps it for [`JOB_START_TIMEOUT`], so a client with slower rounds
/// would block resources that it never learns of.
const ANSWER_LIFETIME: Duration = Duration::from_secs(3);

/// How long a refusal may be repeated to a client without asking the host again. It is well below the 10 s after which
/// a host skips a silent client.
const REFUSAL_LIFETIME: Duration = Duration::from_millis(2_500);

/// Claims in progress, by target host and id.
#[derive(Clone, Debug, Default)]
pub struct ClaimForwarder {
    claims: BTreeMap<(NodeId, RequestId), ForwardedClaim>,
    outbox: Vec<OutgoingClaim>,
}

/// A claim on its way to a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingClaim {
    /// The target.
    pub host: NodeId,
    /// The claim.
    pub claim: Claim,
    /// The job.
    pub details: ClaimDetails,
}

#[derive(Clone, Debug)]
struct ForwardedClaim {
    outgoing: OutgoingClaim,
    pid: Option<u32>,
    sent_at: Timestamp,
    state: ClaimState,
    /// Whether the host has ever granted this request.
    was_granted: bool,
    /// Whether a wake-up has arrived since the claim was sent.
    has_received_wake_up: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClaimState {
    Sent,
    Answered(ClaimAnswer, AnswerDetails),
    /// The client has collected a refusal.
    Refused(ClaimAnswer, AnswerDetails),
    /// The client has collected a grant.
    Granted,
}

impl ForwardedClaim {
    /// Whether the answer is a grant that a *holder*, the job's process on the target, takes over. The holder finds out
    /// whether the grant is still valid.
    fn is_awaiting_holder(&self) -> bool {
        let is_grant = matches!(self.state, ClaimState::Answered(ClaimAnswer::Given(_), _) | ClaimState::Granted);
        is_grant && self.outgoing.claim.request.expects_holder
    }
}

impl OutgoingClaim {
    /// Whether an answer to one claim also answers the other.
    fn is_same_request_as(&self, other: &Self) -> bool {
        self.claim == other.claim && self.details.intent == other.details.intent
    }

    /// Whether this refusal may be repeated to the client without asking the host, which will send a wake-up.
    ///
    /// That needs a claim that waits in the host's queue. A claim with an empty `fitting` mask only keeps
    /// its position there, and does not qualify. The host must not be settling, or have said that it could grant the
    /// request (a shortfall of zero).
    fn is_cacheable_refusal(&self, answer: ClaimAnswer, details: AnswerDetails) -> bool {
        let is_queued = self.claim.waits && self.claim.fitting != 0;
        is_queued && details.shortfall != Some(0) && matches!(answer, ClaimAnswer::NotNow(_))
    }
}

impl ClaimForwarder {
    /// Returns the answer to a claim if one has arrived. Otherwise queues the claim for sending.
    pub fn claim(
        &mut self,
        now: Timestamp,
        outgoing: &OutgoingClaim,
        pid: Option<u32>,
    ) -> Option<(ClaimAnswer, AnswerDetails)> {
        let key = (outgoing.host, outgoing.claim.request);
        let is_full = self.claims.len() >= CLAIMS_MAX;
        match self.claims.get_mut(&key) {
            Some(tracked_claim) if tracked_claim.outgoing.is_same_request_as(outgoing) => {
                let age = now.since(tracked_claim.sent_at);
                // Unless an arm returns, the claim is sent again.
                match tracked_claim.state {
                    ClaimState::Answered(answer, details)
                        if age <= ANSWER_LIFETIME || tracked_claim.is_awaiting_holder() =>
                    {
                        let is_grant = matches!(answer, ClaimAnswer::Given(_));
                        tracked_claim.state =
                            if is_grant { ClaimState::Granted } else { ClaimState::Refused(answer, details) };
                        return Some((answer, details));
                    }
                    // An unchanged claim gets its recent refusal again, unless the host has sent a wake-up.
                    ClaimState::Refused(answer, details)
                        if age < REFUSAL_LIFETIME
                            && !tracked_claim.has_received_wake_up
                            && tracked_claim.outgoing == *outgoing
                            && outgoing.is_cacheable_refusal(answer, details) =>
                    {
                        return Some((answer, details));
                    }
                    ClaimState::Sent if age < RESEND_INTERVAL_MIN => return None,
                    ClaimState::Sent | ClaimState::Answered(..) | ClaimState::Refused(..) | ClaimState::Granted => {}
                }
            }
            // Without room to track it, a new claim is refused here. A cancellation is still sent, but only once.
            None if is_full => {
                if outgoing.claim.is_cancellation() {
                    self.outbox.push(outgoing.clone());
                }
                return Some((ClaimAnswer::NotNow(0), AnswerDetails::default()));
            }
            Some(_) | None => {}
        }

        let was_granted = self.claims.get(&key).is_some_and(|tracked_claim| tracked_claim.was_granted);
        let tracked_claim = ForwardedClaim {
            outgoing: outgoing.clone(),
            pid,
            sent_at: now,
            state: ClaimState::Sent,
            was_granted,
            has_received_wake_up: false,
        };
        self.claims.insert(key, tracked_claim);
        self.outbox.push(outgoing.clone());
        None
    }

    /// Records an answer from `host`. The acknowledgement of a cancellation is never passed to a client.
    pub fn receive_answer(&mut self, host: NodeId, request: RequestId, answer: ClaimAnswer, details: AnswerDetails) {
        let Some(tracked_claim) = self.claims.get_mut(&(host, request)) else { return };
        let is_grant = matches!(answer, ClaimAnswer::Given(_));
        tracked_claim.was_granted |= is_grant;

        // The pair says whether a cancellation was sent, and whether this answer acknowledges one.
        match (tracked_claim.outgoing.claim.is_cancellation(), answer == ClaimAnswer::Cancelled) {
            (true, true) => {
                self.claims.remove(&(host, request));
            }
            (false, false) if tracked_claim.state == ClaimState::Sent => {
                tracked_claim.state = ClaimState::Answered(answer, details)
            }
            // A repeated claim may be granted after the first was refused. That grant acts as a wake-up.
            _ => tracked_claim.has_received_wake_up |= is_grant,
        }
    }

    /// Records a wake-up from `host`. Returns whether a local client has this claim there.
    pub fn receive_wake_up(&mut self, host: NodeId, request: RequestId) -> bool {
        let Some(tracked_claim) = self.claims.get_mut(&(host, request)) else { return false };
        tracked_claim.has_received_wake_up = true;
        true
    }

    /// Forgets old claims and repeats unacknowledged cancellations. The cancellation of a grant is repeated for as long
    /// as the grant can last, so that it arrives when a partition ends.
    pub fn tick(&mut self, now: Timestamp) {
        self.claims.retain(|_, tracked_claim| {
            // A grant is remembered while its holder may still arrive, so that a slow client can collect it, and it can
            // be cancelled if the client dies first.
            let is_awaiting_holder = tracked_claim.is_awaiting_holder();
            let is_releasing_grant = tracked_claim.was_granted && tracked_claim.outgoing.claim.is_cancellation();
            let lifetime = if is_awaiting_holder || is_releasing_grant { JOB_START_TIMEOUT } else { CLAIM_LIFETIME };
            now.since(tracked_claim.sent_at) <= lifetime
        });

        let cancelled = self.claims.values().filter(|tracked_claim| tracked_claim.outgoing.claim.is_cancellation());
        self.outbox.extend(cancelled.map(|tracked_claim| tracked_claim.outgoing.clone()));
    }

    /// Cancels the claims of dead clients. A grant is first left for its minimum lifetime, because the client may have
    /// started a background job that has no holder process to take the grant over.
    pub fn cancel_dead_client_claims(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        let mut liveness_by_pid = BTreeMap::new();
        for tracked_claim in self.claims.values_mut() {
            let is_recent_grant =
                tracked_claim.state == ClaimState::Granted && now.since(tracked_claim.sent_at) < UNUSED_GRANT_LIFETIME;
            if tracked_claim.outgoing.claim.is_cancellation() || is_recent_grant {
                continue;
            }
            let Some(pid) = tracked_claim.pid else { continue };

            if !*liveness_by_pid.entry(pid).or_insert_with(|| is_alive(pid)) {
                tracked_claim.outgoing.claim = tracked_claim.outgoing.claim.cancellation();
                tracked_claim.outgoing.details.intent = ClaimIntent::default();
                tracked_claim.pid = None;
                tracked_claim.sent_at = now;
                tracked_claim.state = ClaimState::Sent;
                self.outbox.push(tracked_claim.outgoing.clone());
            }
        }
    }

    /// Returns the claims to send.
    pub fn take_outbox(&mut self) -> Vec<OutgoingClaim> {
        std::mem::take(&mut self.outbox)
    }

    /// Whether no timer is needed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.claims.is_empty()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::model::job::{DetailedClaim, JobId};
    use crate::model::{ClaimOrder, Message};

    pub const HOST: NodeId = NodeId::from_u64(1);
    pub const NOW: Timestamp = Timestamp::from_micros(1);
    const REQUEST: RequestId = RequestId { expects_holder: false, waiter: 7, attempt: 0 };
    const CLAIM: Claim = Claim { request: REQUEST, fitting: 1, count: 1, waits: true };
    const NO_DETAILS: AnswerDetails = AnswerDetails { reason: None, shortfall: None };

    pub fn claim_of_waiter(waiter: u32) -> Claim {
        Claim { request: RequestId { expects_holder: true, waiter, attempt: 0 }, ..CLAIM }
    }

    pub fn details() -> ClaimDetails {
        ClaimDetails {
            user: "ada".to_owned(),
            job: JobId::from_random(1),
            cpus: 0,
            memory_mib: 0,
            min_free_memory_mib: 0,
            hosts: 1,
            time_limit_seconds: None,
            submitted_unix_micros: 0,
            order: ClaimOrder::SingleHost { date_unix_seconds: 0 },
            followers: 0,
            intent: ClaimIntent::default(),
            gpu_share_mib: 0,
        }
    }

    pub fn message_with(claim: Claim) -> Message {
        Message::DetailedClaims(vec![DetailedClaim { claim, details: details() }])
    }

    fn to_host(claim: Claim) -> OutgoingClaim {
        OutgoingClaim { host: HOST, claim, details: details() }
    }

    fn detailed(details: ClaimDetails) -> OutgoingClaim {
        OutgoingClaim { host: HOST, claim: claim_of_waiter(1), details }
    }

    /// A forwarder whose client has collected this refusal of `outgoing`.
    fn refused(outgoing: &OutgoingClaim, refusal: ClaimAnswer) -> ClaimForwarder {
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, outgoing, Some(9));
        forwarder.receive_answer(HOST, outgoing.claim.request, refusal, NO_DETAILS);
        assert!(forwarder.claim(NOW, outgoing, Some(9)).is_some());
        forwarder.take_outbox();
        forwarder
    }

    #[test]
    fn unchanged_claim_is_resent_only_after_cached_refusal_expires() {
        let (outgoing, next_round) = (detailed(details()), NOW.after(Duration::from_secs(1)));
        let mut forwarder = refused(&outgoing, ClaimAnswer::NotNow(4));
        assert_eq!(forwarder.claim(next_round, &outgoing, None), Some((ClaimAnswer::NotNow(4), NO_DETAILS)));
        assert_eq!(forwarder.take_outbox(), []);
        assert_eq!(forwarder.claim(NOW.after(REFUSAL_LIFETIME), &outgoing, None), None);
        assert_eq!(forwarder.take_outbox(), [outgoing]);
    }

    #[test]
    fn refused_claim_is_resent_immediately_if_changed_or_woken() {
        let outgoing = detailed(details());
        let intent = ClaimIntent { set_aside: true, is_probe: false };
        for changed in [ClaimDetails { intent, ..details() }, ClaimDetails { followers: 7, ..details() }] {
            assert_eq!(refused(&outgoing, ClaimAnswer::NotNow(0)).claim(NOW, &detailed(changed), None), None);
        }
        let mut woken = refused(&outgoing, ClaimAnswer::NotNow(0));
        assert!(woken.receive_wake_up(HOST, outgoing.claim.request));
        assert_eq!(woken.claim(NOW, &outgoing, None), None);
        assert_eq!(refused(&outgoing, ClaimAnswer::Settling(0)).claim(NOW, &outgoing, None), None);
    }

    /// What a client collects if it returns `pause` after its claim.
    fn collect_after(pause: Duration, claim: Claim, answer: ClaimAnswer) -> Option<ClaimAnswer> {
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, &to_host(claim), Some(9));
        forwarder.receive_answer(HOST, claim.request, answer, NO_DETAILS);
        forwarder.tick(NOW.after(pause));
        forwarder.claim(NOW.after(pause), &to_host(claim), Some(9)).map(|(answer, _)| answer)
    }

    #[test]
    fn slow_client_collects_its_grant() {
        let grant = ClaimAnswer::Given(1);
        assert_eq!(collect_after(2 * ANSWER_LIFETIME, claim_of_waiter(1), grant), Some(grant));
        assert_eq!(collect_after(2 * CLAIM_LIFETIME, claim_of_waiter(1), grant), Some(grant));
        assert_eq!(collect_after(2 * JOB_START_TIMEOUT, claim_of_waiter(1), grant), None);
    }

    #[test]
    fn other_stale_answers_are_discarded() {
        for (claim, answer) in [(claim_of_waiter(1), ClaimAnswer::NotNow(0)), (CLAIM, ClaimAnswer::Given(1))] {
            assert_eq!(collect_after(2 * ANSWER_LIFETIME, claim, answer), None, "{claim:?} {answer:?}");
        }
    }

    #[test]
    fn set_aside_claim_is_cancelled_when_client_dies() {
        let intent = ClaimIntent { set_aside: true, is_probe: true };
        let mut forwarder = refused(&detailed(ClaimDetails { intent, ..details() }), ClaimAnswer::NotNow(0));
        forwarder.cancel_dead_client_claims(NOW, |_| false);
        assert_eq!(
            forwarder.take_outbox(),
            [OutgoingClaim { claim: claim_of_waiter(1).cancellation(), ..detailed(details()) }]
        );
    }

    #[test]
    fn cancellation_ack_is_not_mistaken_for_gpu_grant() {
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, &to_host(CLAIM.cancellation()), None);
        for _ in 0..2 {
            forwarder.receive_answer(HOST, REQUEST, ClaimAnswer::Cancelled, NO_DETAILS);
            assert_eq!(forwarder.claim(NOW, &to_host(CLAIM), None), None);
        }
    }

    #[test]
    fn cancellation_is_sent_until_acknowledged() {
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, &to_host(CLAIM), None);
        forwarder.receive_answer(HOST, REQUEST, ClaimAnswer::NotNow(0), NO_DETAILS);
        forwarder.claim(NOW, &to_host(CLAIM.cancellation()), None);
        forwarder.tick(NOW);
        assert_eq!(forwarder.take_outbox(), [CLAIM, CLAIM.cancellation(), CLAIM.cancellation()].map(to_host));
        forwarder.receive_answer(HOST, REQUEST, ClaimAnswer::Cancelled, NO_DETAILS);
        assert!(forwarder.is_idle());
    }

    #[test]
    fn claims_beyond_the_limit_are_refused() {
        let mut forwarder = ClaimForwarder::default();
        for waiter in 100..100 + CLAIMS_MAX as u32 {
            forwarder.claim(NOW, &to_host(claim_of_waiter(waiter)), None);
        }
        assert_eq!(forwarder.claim(NOW, &to_host(CLAIM), None), Some((ClaimAnswer::NotNow(0), NO_DETAILS)));

        forwarder.take_outbox();
        forwarder.claim(NOW, &to_host(CLAIM.cancellation()), None);
        assert_eq!(forwarder.take_outbox(), [to_host(CLAIM.cancellation())]);
    }

    #[test]
    fn dead_client_loses_its_reservation_after_30_seconds() {
        let claim = claim_of_waiter(1);
        let mut forwarder = ClaimForwarder::default();
        forwarder.claim(NOW, &to_host(claim), Some(9));
        forwarder.receive_answer(HOST, claim.request, ClaimAnswer::Given(1), NO_DETAILS);
        assert_eq!(forwarder.claim(NOW, &to_host(claim), Some(9)), Some((ClaimAnswer::Given(1), NO_DETAILS)));
        forwarder.cancel_dead_client_claims(NOW, |_| false);
        forwarder.tick(NOW.after(UNUSED_GRANT_LIFETIME));
        forwarder.cancel_dead_client_claims(NOW.after(UNUSED_GRANT_LIFETIME), |_| true);
        assert_eq!(forwarder.take_outbox(), [to_host(claim)]);
        forwarder.cancel_dead_client_claims(NOW.after(UNUSED_GRANT_LIFETIME), |_| false);
        assert_eq!(forwarder.take_outbox(), [to_host(claim.cancellation())]);
    }

    #[test]
    fn reservation_is_released_after_a_network_partition() {
        let claim = claim_of_waiter(1);
        let is_cancellation_resent = |answer, cancel: &dyn Fn(&mut ClaimForwarder, Timestamp)| {
            let mut forwarder = ClaimForwarder::default();
            forwarder.claim(NOW, &to_host(claim), Some(9));
            forwarder.receive_answer(HOST, claim.request, answer, NO_DETAILS);
            forwarder.claim(NOW, &to_host(claim), Some(9));
            let cancelled_at = NOW.after(UNUSED_GRANT_LIFETIME);
            cancel(&mut forwarder, cancelled_at);
            [Duration::from_secs(40), 2 * JOB_START_TIMEOUT].map(|partition| {
                forwarder.take_outbox();
                forwarder.tick(cancelled_at.after(partition));
                forwarder.take_outbox() == [to_host(claim.cancellation())]
            })
        };
        let cancel_by_client = |forwarder: &mut ClaimForwarder, now: Timestamp| {
            forwarder.claim(now, &to_host(claim.cancellation()), Some(9));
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
