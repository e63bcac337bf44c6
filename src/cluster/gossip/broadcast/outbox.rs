//! Send pacing. Queued messages leave in small bursts, urgent ones first, so that a relay does not overflow the queue
//! of a switch or receiver.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{Destination, Message, Timestamp, Urgency};

/// Burst length and spacing: 12 full datagrams are 15 kB, and the rate is 240 messages a second.
const BURST_MESSAGES_MAX: usize = 12;
const BURST_INTERVAL: Duration = Duration::from_millis(50);

/// Memory limit of each queue, in bytes. A relay among 10,000 hosts needs a fifth of it. Overflow is dropped and
/// recovered by repair.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// A burst also ends once its messages occupy this much memory, as twelve full responses do. This limits messages that
/// are much larger than one datagram.
const BURST_BYTES_MAX: usize = 192 << 10;

/// A queued message and its enqueue time.
#[derive(Clone, Debug)]
struct QueuedMessage {
    enqueued_at: Timestamp,
    destination: Destination,
    message: Message,
}

/// A FIFO queue that tracks its memory use.
#[derive(Clone, Debug, Default)]
struct MessageQueue {
    messages: VecDeque<QueuedMessage>,
    size_bytes: usize,
}

impl MessageQueue {
    fn push(&mut self, queued_message: QueuedMessage) {
        let size = queued_message.message.memory_usage();
        if self.size_bytes + size <= QUEUE_BYTES_MAX {
            self.size_bytes += size;
            self.messages.push_back(queued_message);
        }
    }

    fn pop(&mut self) -> Option<(usize, QueuedMessage)> {
        let queued_message = self.messages.pop_front()?;
        let size = queued_message.message.memory_usage();
        self.size_bytes = self.size_bytes.saturating_sub(size);
        Some((size, queued_message))
    }
}

impl QueuedMessage {
    fn into_outgoing(self, now: Timestamp) -> (Destination, Message) {
        (self.destination, self.message.with_added_age(now, self.enqueued_at))
    }
}

/// Messages waiting for the next burst.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    urgent_queue: MessageQueue,
    routine_queue: MessageQueue,
    /// Earliest time of the next burst.
    next_burst_at: Timestamp,
    first_enqueued_at: Timestamp,
}

impl Outbox {
    pub fn push(&mut self, now: Timestamp, urgency: Urgency, destination: Destination, message: Message) {
        if self.is_empty() {
            self.first_enqueued_at = now;
        }
        let queued_message = QueuedMessage { enqueued_at: now, destination, message };
        match urgency {
            Urgency::Urgent => self.urgent_queue.push(queued_message),
            Urgency::Routine => self.routine_queue.push(queued_message),
        }
    }

    /// Whether the queue is over 90% full.
    pub fn is_full(&self, urgency: Urgency) -> bool {
        let queue = match urgency {
            Urgency::Urgent => &self.urgent_queue,
            Urgency::Routine => &self.routine_queue,
        };
        queue.size_bytes > QUEUE_BYTES_MAX * 9 / 10
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        (!self.is_empty()).then(|| self.first_enqueued_at.max(self.next_burst_at))
    }

    /// Returns the next burst if it is due.
    pub fn take_due_messages(&mut self, now: Timestamp) -> Vec<(Destination, Message)> {
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return Vec::new();
        }

        self.next_burst_at = now.after(BURST_INTERVAL);
        let mut burst = Vec::new();
        let mut size = 0;
        while burst.len() < BURST_MESSAGES_MAX && size < BURST_BYTES_MAX {
            let Some((message_size, queued_message)) = self.urgent_queue.pop().or_else(|| self.routine_queue.pop())
            else {
                break;
            };
            size += message_size;
            burst.push(queued_message.into_outgoing(now));
        }
        burst
    }

    /// Flushes both queues at shutdown.
    pub fn take_all(&mut self, now: Timestamp) -> Vec<(Destination, Message)> {
        let Self { urgent_queue, routine_queue, .. } = std::mem::take(self);
        urgent_queue
            .messages
            .into_iter()
            .chain(routine_queue.messages)
            .map(|queued_message| queued_message.into_outgoing(now))
            .collect()
    }

    fn is_empty(&self) -> bool {
        self.urgent_queue.messages.is_empty() && self.routine_queue.messages.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Age, Aged, Body, Departure, NodeId, Record, Version};

    #[test]
    fn queueing_delay_is_added_to_record_age() {
        let departure =
            Departure { id: NodeId::from_bytes([1; 6]), version: Version::default(), end: None, tail: Body::default() };
        let value = Record::Departure(departure);
        let records = vec![Aged { age: Age::from_hundredths(30), value }];
        let (mut outbox, now) = (Outbox::default(), Timestamp::ZERO);
        for _ in 0..2 * BURST_MESSAGES_MAX {
            let destination = Destination::Member(NodeId::from_bytes([2; 6]));
            outbox.push(now, Urgency::Routine, destination, Message::Bundle { records: records.clone() });
        }
        for (delay, age) in [(Duration::ZERO, 30), (BURST_INTERVAL, 35)] {
            let burst = outbox.take_due_messages(now.after(delay));
            assert_eq!(burst.len(), BURST_MESSAGES_MAX);
            for (_, message) in burst {
                let Message::Bundle { records } = message else { panic!("{message:?}") };
                assert_eq!(records[0].age.as_hundredths(), age);
            }
        }
    }

    #[test]
    fn overflow_is_dropped() {
        let message = Message::Ping { token: 7 };
        let capacity = QUEUE_BYTES_MAX / message.memory_usage();
        let mut outbox = Outbox::default();
        for _ in 0..=capacity {
            outbox.push(Timestamp::ZERO, Urgency::Urgent, Destination::Member(NodeId::from_u64(2)), message.clone());
        }
        assert_eq!(outbox.take_all(Timestamp::ZERO).len(), capacity);
    }
}
