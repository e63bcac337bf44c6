//! Queues messages for a member until a handshake has verified its advertised address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::model::{Message, NodeId, Timestamp};

/// The time before a hello is repeated, which allows for a round trip.
const HELLO_RETRY_INTERVAL: Duration = Duration::from_millis(150);

/// Messages that have waited longer are stale and are dropped.
const MESSAGE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Memory limit of the queue in bytes, enough for a relay's bundles in the largest network. Overflow is dropped and
/// recovered by repair.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// The queued messages by recipient.
#[derive(Clone, Debug, Default)]
pub(super) struct UnsentMessages {
    hosts: BTreeMap<NodeId, HostQueue>,
    queued_bytes: usize,
    /// The earliest time at which a hello is due.
    hello_deadline: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct HostQueue {
    messages: Vec<QueuedMessage>,
    next_hello_time: Timestamp,
}

/// A message and, for a reply, the local address that received the request.
#[derive(Clone, Debug)]
struct QueuedMessage {
    queued_at: Timestamp,
    local_address: Option<IpAddr>,
    message: Message,
}

impl UnsentMessages {
    /// Queues a message. Returns whether to send `id` a hello now.
    pub fn push(&mut self, now: Timestamp, id: NodeId, local_address: Option<IpAddr>, message: Message) -> bool {
        let queued_bytes = message.memory_usage();
        if self.queued_bytes + queued_bytes > QUEUE_BYTES_MAX {
            return false;
        }
        self.queued_bytes += queued_bytes;

        let is_first_message = !self.hosts.contains_key(&id);
        let next_hello_time = now.after(HELLO_RETRY_INTERVAL);
        self.hello_deadline =
            Some(self.hello_deadline.map_or(next_hello_time, |hello_deadline| hello_deadline.min(next_hello_time)));

        let host = self.hosts.entry(id).or_insert(HostQueue { messages: Vec::new(), next_hello_time });
        host.messages.push(QueuedMessage { queued_at: now, local_address, message });
        is_first_message
    }

    pub fn hello_deadline(&self) -> Option<Timestamp> {
        self.hello_deadline
    }

    /// Returns the members that need another hello, and drops expired messages.
    pub fn take_hosts_needing_hello(&mut self, now: Timestamp) -> Vec<NodeId> {
        let mut due_hosts = Vec::new();
        if self.hello_deadline.is_none_or(|hello_deadline| hello_deadline > now) {
            return due_hosts;
        }

        let mut queued_bytes = 0;
        self.hosts.retain(|id, host| {
            host.messages.retain(|queued| now.since(queued.queued_at) < MESSAGE_WAIT_MAX);
            queued_bytes += host.messages.iter().map(|queued| queued.message.memory_usage()).sum::<usize>();
            if host.next_hello_time <= now && !host.messages.is_empty() {
                host.next_hello_time = now.after(HELLO_RETRY_INTERVAL);
                due_hosts.push(*id);
            }
            !host.messages.is_empty()
        });

        self.queued_bytes = queued_bytes;
        self.hello_deadline = self.hosts.values().map(|host| host.next_hello_time).min();
        due_hosts
    }

    /// Returns the messages for `id`, which has now responded, with their ages updated.
    pub fn take_messages_for(&mut self, now: Timestamp, id: NodeId) -> Vec<(Option<IpAddr>, Message)> {
        let queued = self.hosts.remove(&id).map(|host| host.messages).unwrap_or_default();
        self.queued_bytes -= queued.iter().map(|queued| queued.message.memory_usage()).sum::<usize>();
        queued
            .into_iter()
            .map(|queued| (queued.local_address, queued.message.with_added_age(now, queued.queued_at)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PING: Message = Message::Ping { token: 7 };

    fn at_millis(millis: u64) -> Timestamp {
        Timestamp::ZERO.after(Duration::from_millis(millis))
    }

    #[test]
    fn handshake_is_retried_until_queued_messages_expire() {
        let mut unsent = UnsentMessages::default();
        let id = NodeId::from_bytes([1; 6]);
        assert!(unsent.push(at_millis(0), id, None, PING));
        assert!(!unsent.push(at_millis(10), id, None, PING), "one hello is on its way");
        let hello_times: Vec<u64> = (0..2_000)
            .step_by(10)
            .filter(|millis| !unsent.take_hosts_needing_hello(at_millis(*millis)).is_empty())
            .collect();
        assert_eq!(hello_times, [150, 300, 450, 600, 750, 900]);
        assert_eq!(
            (unsent.hello_deadline(), unsent.queued_bytes, unsent.take_messages_for(at_millis(2_000), id).len()),
            (None, 0, 0),
            "expired messages are dropped"
        );
    }

    #[test]
    fn unsent_queue_is_bounded_and_drained_per_host() {
        let mut unsent = UnsentMessages::default();
        let [first_id, second_id] = [1, 2].map(|id| NodeId::from_bytes([id; 6]));
        unsent.push(at_millis(0), second_id, None, PING);
        while unsent.queued_bytes + PING.memory_usage() <= QUEUE_BYTES_MAX {
            unsent.push(at_millis(0), first_id, None, PING);
        }
        assert!(!unsent.push(at_millis(0), NodeId::from_bytes([3; 6]), None, PING), "there is no room");
        assert_eq!(unsent.take_messages_for(at_millis(1), second_id), [(None, PING)]);
        assert!(unsent.take_messages_for(at_millis(1), first_id).len() > 1_000);
        assert_eq!(unsent.queued_bytes, 0);
    }
}
