//! One daemon's part in the reservation protocol: routes messages between its ledger, its forwarder and other hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use super::forwarder::ClaimForwarder;
use super::ledger::ReservationLedger;
use super::local_queue::LocalQueue;
use crate::model::reservation::{RETRY_NOW_BIT, RETRY_SOON_BIT, RequestId, SubscriptionTopic};
use crate::model::{Claim, ClaimAnswer, Message, NodeId, Timestamp};

/// Period of expiry and process checks. The timer runs only while there are claims or reservations.
const TICK_INTERVAL: Duration = Duration::from_millis(500);

/// Minimum time between two requests to the sensor.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Reservation state of one daemon. Call [`ReservationEndpoint::take_outgoing_messages`] after every change.
#[derive(Clone, Debug)]
pub struct ReservationEndpoint {
    /// The reservations on this host.
    pub ledger: ReservationLedger,
    /// The jobs that wait on this host.
    pub queue: LocalQueue,
    forwarder: ClaimForwarder,
    outbox: Vec<(NodeId, Message)>,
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
            outbox: Vec::new(),
            events: BTreeSet::new(),
            next_tick_time: now,
            next_sample_time: now,
        }
    }

    /// Handles a local client's claim on `host`. `None` means that no answer has arrived yet.
    pub fn claim(
        &mut self,
        now: Timestamp,
        local_id: NodeId,
        host: NodeId,
        claim: Claim,
        pid: Option<u32>,
    ) -> Option<ClaimAnswer> {
        let answer = self.forwarder.claim(now, host, claim, pid);
        self.route_claims(now, local_id);
        match answer {
            None if host == local_id && claim.count == 0 => Some(ClaimAnswer::Given(0)),
            None if host == local_id => self.forwarder.claim(now, host, claim, pid),
            answer => answer,
        }
    }

    /// Handles an answer or a wake-up from `host`.
    pub fn receive_answer(&mut self, host: NodeId, request: u64, answer: ClaimAnswer) {
        match (answer, RequestId::decode(request)) {
            (ClaimAnswer::NotNow(flags), Some(id)) if flags & RETRY_NOW_BIT != 0 => {
                self.events
                    .extend(self.forwarder.has_claim(host, request).then_some(SubscriptionTopic::Waiter(id.waiter)));
            }
            _ => self.forwarder.receive_answer(host, request, answer),
        }
    }

    /// When [`ReservationEndpoint::tick`] is next due.
    #[must_use]
    pub fn next_tick_deadline(&self) -> Option<Timestamp> {
        (!self.ledger.is_idle() || !self.forwarder.is_idle()).then_some(self.next_tick_time)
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
        self.events.extend(self.queue.take_processes_to_wake().into_iter().map(SubscriptionTopic::Queue));
        for (host, id) in self.ledger.take_waiters_to_wake(now) {
            let (request, answer) = (id.encode(), ClaimAnswer::NotNow(RETRY_SOON_BIT | RETRY_NOW_BIT));
            if host == local_id {
                self.receive_answer(local_id, request, answer);
            } else {
                self.outbox.push((host, Message::Claimed { request, answer }));
            }
        }
        if now < self.next_sample_time {
            self.next_tick_time = self.next_tick_time.min(self.next_sample_time);
        } else if self.ledger.take_gpu_sample_request() {
            self.next_sample_time = now.after(SAMPLE_INTERVAL_MIN);
            self.events.insert(SubscriptionTopic::Sample);
        }
        std::mem::take(&mut self.outbox)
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
        for (host, claim) in self.forwarder.take_outbox() {
            if host == local_id {
                self.forwarder.receive_answer(local_id, claim.request, self.ledger.answer_claim(now, local_id, claim));
            } else {
                self.outbox.push((host, Message::Claim(claim)));
            }
        }
    }
}
