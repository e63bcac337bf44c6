//! Send pacing. Queued messages leave in small bursts, urgent ones first, so that a relay does not overflow the queue
//! of a switch or receiver.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{Destination, Message, Timestamp, Urgency};

/// Burst length and spacing: 12 full datagrams are 15 kB, and the rate is 240 messages a second.
const BURST: usize = 12;
const PAUSE: Duration = Duration::from_millis(50);

/// Memory limit of each queue, in bytes. A relay among 10,000 hosts needs a fifth of it. Overflow is dropped and
/// recovered by repair.
const WAITING_MAX: usize = 1 << 20;

/// A burst ends once it reaches this many bytes of memory: twelve full responses.
const BURST_SIZE_MAX: usize = 192 << 10;

/// A queued message and its enqueue time.
#[derive(Clone, Debug)]
struct Waiting {
    since: Timestamp,
    to: Destination,
    message: Message,
}

/// A FIFO queue that tracks its memory use.
#[derive(Clone, Debug, Default)]
struct Queue {
    messages: VecDeque<Waiting>,
    size: usize,
}

impl Queue {
    fn push(&mut self, waiting: Waiting) {
        let size = waiting.message.memory();
        if self.size + size <= WAITING_MAX {
            self.size += size;
            self.messages.push_back(waiting);
        }
    }

    fn pop(&mut self) -> Option<(usize, Waiting)> {
        let waiting = self.messages.pop_front()?;
        let size = waiting.message.memory();
        self.size = self.size.saturating_sub(size);
        Some((size, waiting))
    }
}

impl Waiting {
    fn leave(self, now: Timestamp) -> (Destination, Message) {
        (self.to, self.message.grown_older(now, self.since))
    }
}

/// Messages waiting for the next burst.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    urgent: Queue,
    routine: Queue,
    /// Earliest time of the next burst.
    pause_until: Timestamp,
    first: Timestamp,
}

impl Outbox {
    pub fn push(&mut self, now: Timestamp, urgency: Urgency, to: Destination, message: Message) {
        if self.is_empty() {
            self.first = now;
        }
        let waiting = Waiting { since: now, to, message };
        match urgency {
            Urgency::Urgent => self.urgent.push(waiting),
            Urgency::Routine => self.routine.push(waiting),
        }
    }

    /// Whether the queue is over 90% full.
    pub fn is_full(&self, urgency: Urgency) -> bool {
        let queue = match urgency {
            Urgency::Urgent => &self.urgent,
            Urgency::Routine => &self.routine,
        };
        queue.size > WAITING_MAX * 9 / 10
    }

    pub fn due(&self) -> Option<Timestamp> {
        (!self.is_empty()).then(|| self.first.max(self.pause_until))
    }

    /// Returns the next burst if it is due.
    pub fn take_due(&mut self, now: Timestamp) -> Vec<(Destination, Message)> {
        if self.due().is_none_or(|due| due > now) {
            return Vec::new();
        }
        self.pause_until = now.after(PAUSE);
        let (mut leaving, mut size) = (Vec::new(), 0);
        while leaving.len() < BURST && size < BURST_SIZE_MAX {
            let Some((more, waiting)) = self.urgent.pop().or_else(|| self.routine.pop()) else { break };
            size += more;
            leaving.push(waiting.leave(now));
        }
        leaving
    }

    /// Flushes both queues at shutdown.
    pub fn take_all(&mut self, now: Timestamp) -> Vec<(Destination, Message)> {
        let Self { urgent, routine, .. } = std::mem::take(self);
        urgent.messages.into_iter().chain(routine.messages).map(|waiting| waiting.leave(now)).collect()
    }

    fn is_empty(&self) -> bool {
        self.urgent.messages.is_empty() && self.routine.messages.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Age, Aged, Body, Departure, NodeId, Record, Version};

    #[test]
    fn what_waits_for_its_burst_leaves_as_old_as_it_has_grown() {
        let departure =
            Departure { id: NodeId::from_bytes([1; 6]), version: Version::default(), end: None, tail: Body::default() };
        let value = Record::Departure(departure);
        let records = vec![Aged { age: Age::from_hundredths(30), value }];
        let (mut outbox, now) = (Outbox::default(), Timestamp::ZERO);
        for _ in 0..2 * BURST {
            let to = Destination::Member(NodeId::from_bytes([2; 6]));
            outbox.push(now, Urgency::Routine, to, Message::Bundle { records: records.clone() });
        }
        for (after, age) in [(Duration::ZERO, 30), (PAUSE, 35)] {
            let burst = outbox.take_due(now.after(after));
            assert_eq!(burst.len(), BURST);
            for (_, message) in burst {
                let Message::Bundle { records } = message else { panic!("{message:?}") };
                assert_eq!(records[0].age.as_hundredths(), age);
            }
        }
    }
}
