//! One daemon's part in the reservation protocol: routes messages between its ledger, its forwarder and other hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use super::forwarder::Forwarder;
use super::ledger::Ledger;
use crate::model::reservation::{RequestId, SETTLING, Topic, WAKE_UP};
use crate::model::{Claim, ClaimAnswer, Message, NodeId, Timestamp};

/// Period of expiry and process checks. The timer runs only while there are claims or reservations.
const TICK_INTERVAL: Duration = Duration::from_millis(500);

/// Minimum time between two requests to the sensor.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Reservation state of one daemon. Call [`Endpoint::flush`] after every change.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The reservations on this host.
    pub ledger: Ledger,
    forwarder: Forwarder,
    outbox: Vec<(NodeId, Message)>,
    events: BTreeSet<Topic>,
    next_tick: Timestamp,
    next_sample: Timestamp,
}

impl Endpoint {
    /// Creates the state of a daemon that starts at `now`.
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        Self {
            ledger: Ledger::new(now),
            forwarder: Forwarder::default(),
            outbox: Vec::new(),
            events: BTreeSet::new(),
            next_tick: now,
            next_sample: now,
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
            (ClaimAnswer::NotNow(flags), Some(id)) if flags & WAKE_UP != 0 => {
                self.events.extend(self.forwarder.has_claim(host, request).then_some(Topic::Waiter(id.waiter)));
            }
            _ => self.forwarder.receive(host, request, answer),
        }
    }

    /// When [`Endpoint::tick`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Timestamp> {
        (!self.ledger.is_idle() || !self.forwarder.is_idle()).then_some(self.next_tick)
    }

    /// Runs the timers if they are due. `is_alive` reports whether a local process still runs.
    pub fn tick(&mut self, now: Timestamp, is_alive: impl Fn(u32) -> bool) {
        if self.next_tick <= now {
            self.next_tick = now.after(TICK_INTERVAL);
            self.ledger.reap(now, &is_alive);
            self.forwarder.tick(now);
            self.forwarder.reap(now, &is_alive);
        }
    }

    /// Returns the messages to send to other hosts.
    pub fn flush(&mut self, now: Timestamp, local_id: NodeId) -> Vec<(NodeId, Message)> {
        self.route_claims(now, local_id);
        for (host, id) in self.ledger.take_wake_ups(now) {
            let (request, answer) = (id.encode(), ClaimAnswer::NotNow(SETTLING | WAKE_UP));
            if host == local_id {
                self.receive_answer(local_id, request, answer);
            } else {
                self.outbox.push((host, Message::Claimed { request, answer }));
            }
        }
        if now < self.next_sample {
            self.next_tick = self.next_tick.min(self.next_sample);
        } else if self.ledger.take_sample_request() {
            self.next_sample = now.after(SAMPLE_INTERVAL_MIN);
            self.events.insert(Topic::Sample);
        }
        std::mem::take(&mut self.outbox)
    }

    /// Whether [`Endpoint::take_events`] would return any.
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Returns the events to send to local subscribers.
    pub fn take_events(&mut self) -> BTreeSet<Topic> {
        std::mem::take(&mut self.events)
    }

    fn route_claims(&mut self, now: Timestamp, local_id: NodeId) {
        for (host, claim) in self.forwarder.take_outbox() {
            if host == local_id {
                self.forwarder.receive(local_id, claim.request, self.ledger.answer_claim(now, local_id, claim));
            } else {
                self.outbox.push((host, Message::Claim(claim)));
            }
        }
    }
}
