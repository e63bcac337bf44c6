//! Pacing: what can wait a moment leaves in small bursts, so that a relay of a large network never fills a
//! switch's or a receiver's queue. Urgent news goes first.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::{Destination, Message, Timestamp, Urgency};

/// Messages in one burst, and the pause between bursts: 12 full datagrams are 15 kB, 240 datagrams a second.
const BURST: usize = 12;
const PAUSE: Duration = Duration::from_millis(50);

/// Most that waits of what is urgent, and of what is not, in bytes of memory: a relay among 10,000 hosts has a fifth of it to
/// say at once. What comes when it is full is dropped, and asked for later.
const WAITING_MAX: usize = 1 << 20;

/// Most that leaves in one burst, in bytes of memory, but for a message that alone is more: twelve full answers.
const BURST_SIZE_MAX: usize = 192 << 10;

/// A message, and since when it waits.
#[derive(Clone, Debug)]
struct Waiting {
    since: Timestamp,
    to: Destination,
    message: Message,
}

/// Messages in order, and how much memory they take.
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

/// Messages that wait for their burst.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    urgent: Queue,
    routine: Queue,
    /// Before this no burst leaves.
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

    /// Hardly anything more finds room.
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

    /// The next burst, where its time has come.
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

    /// Everything at once: this host is leaving.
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
