//! Connects a daemon's clients with the hosts on which they want to reserve GPUs, CPUs or memory. The daemon passes
//! every reservation request (a *claim*) and every answer through here.
//!
//! This host's ledger answers a claim on this host at once. A claim on another host is queued for sending, and the
//! client repeats its call until the answer has arrived.

use std::collections::BTreeSet;
use std::time::Duration;

use super::forwarder::{ClaimForwarder, OutgoingClaim};
use super::ledger::ReservationLedger;
use super::local_queue::LocalQueue;
use super::outbox::ClaimOutbox;
use crate::model::job::{AnswerDetails, DetailedAnswer, DetailedClaim};
use crate::model::reservation::{RequestId, SubscriptionTopic};
use crate::model::{ClaimAnswer, Message, NodeId, Timestamp};

/// Period of expiry and process checks. The timer runs only while there are claims or reservations.
const TICK_INTERVAL: Duration = Duration::from_millis(500);

/// Minimum time between two requests for a new GPU sample.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Reservation state of one daemon. Call [`ReservationEndpoint::take_outgoing_messages`] after every change.
#[derive(Clone, Debug)]
pub struct ReservationEndpoint {
    /// The reservations on this host.
    pub ledger: ReservationLedger,
    /// The waiting jobs that were submitted on this host.
    pub queue: LocalQueue,
    /// Tracks the local clients' claims, and keeps each answer for its client to collect.
    forwarder: ClaimForwarder,
    outbox: ClaimOutbox,
    events: BTreeSet<SubscriptionTopic>,
    next_tick_time: Timestamp,
    next_sample_time: Timestamp,
}

impl ReservationEndpoint {
    /// Creates the state of a daemon that starts at `now`.
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        Self {
            ledger: ReservationLedger::new(now),
            queue: LocalQueue::default(),
            forwarder: ClaimForwarder::default(),
            outbox: ClaimOutbox::default(),
            events: BTreeSet::new(),
            next_tick_time: now,
            next_sample_time: now,
        }
    }

    /// Handles a local client's claim. `None` means that no answer has arrived yet.
    ///
    /// `pid` is the client's process. If it dies, `tick` cancels its claims. A grant that the client has collected is
    /// first left for its minimum lifetime.
    pub fn forward_claim(
        &mut self,
        now: Timestamp,
        local_id: NodeId,
        outgoing: &OutgoingClaim,
        pid: Option<u32>,
    ) -> Option<(ClaimAnswer, AnswerDetails)> {
        let answer = self.forwarder.claim(now, outgoing, pid);
        self.route_claims(now, local_id);
        // The forwarder's first call only queues a new claim. If the claim is for this host, the ledger has answered it
        // by now, and a second call collects the answer. A cancellation leaves no answer to collect,
        // so it is acknowledged here.
        match answer {
            None if outgoing.host == local_id && outgoing.claim.is_cancellation() => {
                Some((ClaimAnswer::Cancelled, AnswerDetails::default()))
            }
            None if outgoing.host == local_id => self.forwarder.claim(now, outgoing, pid),
            answer => answer,
        }
    }

    /// Handles a message from host `sender`, and returns the reply. Messages that do not concern reservations are ignored.
    pub fn receive_message(&mut self, now: Timestamp, sender: NodeId, message: &Message) -> Option<Message> {
        match message {
            Message::DetailedClaims(claims) => {
                let answer = |DetailedClaim { claim, details }: &DetailedClaim| {
                    let (answer, details) = self.ledger.answer_claim(now, sender, *claim, details);
                    DetailedAnswer { request: claim.request, answer, details }
                };
                return Some(Message::DetailedAnswers(claims.iter().map(answer).collect()));
            }
            Message::WakeUp(id) => self.receive_wake_up(sender, *id),
            Message::DetailedAnswers(answers) => {
                for DetailedAnswer { request, answer, details } in answers {
                    self.forwarder.receive_answer(sender, *request, *answer, *details);
                }
            }
            _ => {}
        }
        None
    }

    /// Handles a *wake-up*, which `host` sends unasked to tell a refused client to ask again now.
    fn receive_wake_up(&mut self, host: NodeId, id: RequestId) {
        if self.forwarder.receive_wake_up(host, id) {
            self.events.insert(SubscriptionTopic::Waiter(id.waiter));
        }
    }

    /// When [`ReservationEndpoint::tick`] and [`ReservationEndpoint::take_outgoing_messages`] are next due.
    #[must_use]
    pub fn next_tick_deadline(&self) -> Option<Timestamp> {
        let next_tick = (!self.ledger.is_idle() || !self.forwarder.is_idle()).then_some(self.next_tick_time);
        next_tick.into_iter().chain(self.outbox.deadline()).min()
    }

    /// Runs the timers if they are due. `is_alive` reports whether a local process still runs.
    pub fn tick(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        if self.next_tick_time <= now {
            self.next_tick_time = now.after(TICK_INTERVAL);
            self.ledger.end_dead_reservations(now, &is_alive);
            self.forwarder.tick(now);
            self.forwarder.cancel_dead_client_claims(now, &is_alive);
        }
    }

    /// Returns the messages to send to other hosts.
    pub fn take_outgoing_messages(&mut self, now: Timestamp, local_id: NodeId) -> Vec<(NodeId, Message)> {
        self.route_claims(now, local_id);
        let mut messages = Vec::new();
        self.outbox.take_messages(now, &mut messages);

        self.events.extend(self.queue.take_processes_to_wake().into_iter().map(SubscriptionTopic::Queue));
        for (host, id) in self.ledger.take_waiters_to_wake(now) {
            if host == local_id {
                self.receive_wake_up(local_id, id);
            } else {
                messages.push((host, Message::WakeUp(id)));
            }
        }

        // Pass on the ledger's request for a GPU sample. If the last one was too recent, tick when the next is allowed.
        if now < self.next_sample_time {
            self.next_tick_time = self.next_tick_time.min(self.next_sample_time);
        } else if self.ledger.take_gpu_sample_request() {
            self.next_sample_time = now.after(SAMPLE_INTERVAL_MIN);
            self.events.insert(SubscriptionTopic::Sample);
        }
        messages
    }

    /// Whether [`ReservationEndpoint::take_events`] would return any.
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Returns the events to send to local subscribers.
    pub fn take_events(&mut self) -> BTreeSet<SubscriptionTopic> {
        std::mem::take(&mut self.events)
    }

    fn route_claims(&mut self, now: Timestamp, local_id: NodeId) {
        for outgoing in self.forwarder.take_outbox() {
            if outgoing.host != local_id {
                self.outbox.push(outgoing);
                continue;
            }

            let (answer, details) = self.ledger.answer_claim(now, local_id, outgoing.claim, &outgoing.details);
            self.forwarder.receive_answer(local_id, outgoing.claim.request, answer, details);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::forwarder::tests::{HOST, NOW, claim_of_waiter, details, message_with};
    use super::super::ledger::ReservationOwner;
    use super::*;
    use crate::model::job::{JobId, default_hosted_job};
    use crate::model::reservation::HoldReservationRequest;

    const LOCAL: NodeId = NodeId::from_u64(0);

    #[test]
    fn ticks_cancel_a_dead_waiter() {
        let mut endpoint = ReservationEndpoint::new(NOW);
        let claim = claim_of_waiter(1);
        endpoint.forward_claim(NOW, LOCAL, &OutgoingClaim { host: HOST, claim, details: details() }, Some(9));
        assert_eq!(endpoint.take_outgoing_messages(NOW, LOCAL), [(HOST, message_with(claim))]);

        for now in [NOW, NOW.after(TICK_INTERVAL)] {
            endpoint.tick(now, |_| false);
            assert_eq!(endpoint.take_outgoing_messages(now, LOCAL), [(HOST, message_with(claim.cancellation()))]);
        }
    }

    #[test]
    fn tick_releases_a_dead_holder() {
        let mut endpoint = ReservationEndpoint::new(NOW);
        let hold = HoldReservationRequest {
            host: LOCAL,
            request: 7,
            acceptable_gpus: 1,
            count: 1,
            active_gpu_mask: 1,
            age_seconds: 0,
        };
        let owner = ReservationOwner { uid: 1000, pid: Some(9), name: None };
        endpoint.ledger.hold(NOW, hold, owner, default_hosted_job(JobId::from_random(1)));
        assert_eq!(endpoint.ledger.reserved_gpus(), 1);

        endpoint.tick(NOW, |_| false);
        assert_eq!(endpoint.ledger.reserved_gpus(), 0);
    }
}
