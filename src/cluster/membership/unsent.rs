//! Queues messages for a member until a handshake has verified its advertised address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Message, NodeId, Timestamp};

/// The time before a hello is repeated, which allows for a round trip.
const HELLO_PAUSE: Duration = Duration::from_millis(150);

/// Messages that have waited longer are stale and are dropped.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Memory limit of the queue in bytes, enough for a relay's bundles in the largest network. Overflow is dropped and
/// recovered by repair.
const WAITING_MAX: usize = 1 << 20;

/// The queued messages by recipient.
#[derive(Clone, Debug, Default)]
pub(super) struct UnsentMessages {
    hosts: BTreeMap<NodeId, HostQueue>,
    size: usize,
    /// The earliest time at which a hello is due.
    due: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct HostQueue {
    messages: Vec<QueuedMessage>,
    hello_due: Timestamp,
}

/// A message and, for a reply, the local address that received the request.
#[derive(Clone, Debug)]
struct QueuedMessage {
    since: Timestamp,
    asked: Option<IpAddr>,
    message: Message,
}

impl UnsentMessages {
    /// Queues a message. Returns whether to send `id` a hello now.
    pub fn push(&mut self, now: Timestamp, id: NodeId, asked: Option<IpAddr>, message: Message) -> bool {
        let size = message.memory();
        if self.size + size > WAITING_MAX {
            return false;
        }
        self.size += size;
        let is_first = !self.hosts.contains_key(&id);
        let hello_due = now.after(HELLO_PAUSE);
        self.due = Some(self.due.map_or(hello_due, |due| due.min(hello_due)));
        let host = self.hosts.entry(id).or_insert(HostQueue { messages: Vec::new(), hello_due });
        host.messages.push(QueuedMessage { since: now, asked, message });
        is_first
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Returns the members that need another hello, and drops expired messages.
    pub fn take_due(&mut self, now: Timestamp) -> Vec<NodeId> {
        let mut due = Vec::new();
        if self.due.is_none_or(|due| due > now) {
            return due;
        }
        let mut size = 0;
        self.hosts.retain(|id, host| {
            host.messages.retain(|waiting| now.since(waiting.since) < WAIT_MAX);
            size += host.messages.iter().map(|waiting| waiting.message.memory()).sum::<usize>();
            if host.hello_due <= now && !host.messages.is_empty() {
                host.hello_due = now.after(HELLO_PAUSE);
                due.push(*id);
            }
            !host.messages.is_empty()
        });
        self.size = size;
        self.due = self.hosts.values().map(|host| host.hello_due).min();
        due
    }

    /// Returns the messages for `id`, which has now responded, with their ages updated.
    pub fn take(&mut self, now: Timestamp, id: NodeId) -> Vec<(Option<IpAddr>, Message)> {
        let waiting = self.hosts.remove(&id).map(|host| host.messages).unwrap_or_default();
        self.size -= waiting.iter().map(|waiting| waiting.message.memory()).sum::<usize>();
        waiting.into_iter().map(|waiting| (waiting.asked, waiting.message.grown_older(now, waiting.since))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PING: Message = Message::Ping { token: 7 };

    fn at(millis: u64) -> Timestamp {
        Timestamp::ZERO.after(Duration::from_millis(millis))
    }

    #[test]
    fn who_does_not_answer_is_greeted_again_as_long_as_something_waits() {
        let mut held = UnsentMessages::default();
        let id = NodeId::from_bytes([1; 6]);
        assert!(held.push(at(0), id, None, PING));
        assert!(!held.push(at(10), id, None, PING), "one hello is on its way");
        let greeted: Vec<u64> =
            (0..2_000).step_by(10).filter(|millis| !held.take_due(at(*millis)).is_empty()).collect();
        assert_eq!(greeted, [150, 300, 450, 600, 750, 900]);
        assert_eq!((held.due(), held.size, held.take(at(2_000), id).len()), (None, 0, 0), "old news is dropped");
    }

    #[test]
    fn what_waits_leaves_when_its_host_answers_and_has_a_bound() {
        let mut held = UnsentMessages::default();
        let [one, other] = [1, 2].map(|id| NodeId::from_bytes([id; 6]));
        held.push(at(0), other, None, PING);
        while held.size + PING.memory() <= WAITING_MAX {
            held.push(at(0), one, None, PING);
        }
        assert!(!held.push(at(0), NodeId::from_bytes([3; 6]), None, PING), "there is no room");
        assert_eq!(held.take(at(1), other), [(None, PING)]);
        assert!(held.take(at(1), one).len() > 1_000);
        assert_eq!(held.size, 0);
    }
}
