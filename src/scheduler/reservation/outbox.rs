//! Paces and batches the *claims* (reservation requests) that this daemon sends to other hosts.
//!
//! A host rejects what one peer sends beyond 256 datagrams a second.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::forwarder::OutgoingClaim;
use crate::model::job::{CLAIMS_PER_DATAGRAM, DetailedClaim};
use crate::model::{Message, NodeId, Timestamp};

/// The sustained rate per host. The rest of the allowance is for gossip and for answers to that host's claims.
const SEND_INTERVAL: Duration = Duration::from_millis(10);

/// Sending may run ahead of that rate by this much, so claims are delayed and batched only under load.
const BURST_DURATION: Duration = Duration::from_secs(1);

/// The claims that have not been sent yet.
#[derive(Clone, Debug, Default)]
pub(super) struct ClaimOutbox {
    backlogs: BTreeMap<NodeId, Backlog>,
}

#[derive(Clone, Debug, Default)]
struct Backlog {
    claims: VecDeque<OutgoingClaim>,
    /// When the datagrams so far would have been sent at the sustained rate. Sending pauses while this is more than
    /// `BURST_DURATION` ahead, so after a quiet time about 100 datagrams leave at once, and then one every 10 ms.
    virtual_finish_time: Timestamp,
}

impl ClaimOutbox {
    /// Adds a claim, which replaces an unsent one of the same request.
    pub fn push(&mut self, outgoing: OutgoingClaim) {
        let claims = &mut self.backlogs.entry(outgoing.host).or_default().claims;
        match claims.iter_mut().find(|unsent| unsent.claim.request == outgoing.claim.request) {
            Some(unsent) => *unsent = outgoing,
            None => claims.push_back(outgoing),
        }
    }

    /// Appends the messages that may be sent now to `messages`.
    pub fn take_messages(&mut self, now: Timestamp, messages: &mut Vec<(NodeId, Message)>) {
        self.backlogs.retain(|host, backlog| {
            while backlog.next_send_time() <= now
                && let Some(message) = backlog.take_message()
            {
                backlog.virtual_finish_time = backlog.virtual_finish_time.max(now).after(SEND_INTERVAL);
                messages.push((*host, message));
            }
            // Keep an empty backlog until its finish time, or the host would get a whole new burst too early.
            !backlog.claims.is_empty() || now < backlog.virtual_finish_time
        });
    }

    /// When the next delayed claim may be sent.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.backlogs.values().filter(|backlog| !backlog.claims.is_empty()).map(Backlog::next_send_time).min()
    }
}

impl Backlog {
    fn next_send_time(&self) -> Timestamp {
        self.virtual_finish_time.before(BURST_DURATION)
    }

    /// Takes as many claims as fit in one datagram.
    fn take_message(&mut self) -> Option<Message> {
        if self.claims.is_empty() {
            return None;
        }

        let count = self.claims.len().min(CLAIMS_PER_DATAGRAM);
        let claims =
            self.claims.drain(..count).map(|OutgoingClaim { claim, details, .. }| DetailedClaim { claim, details });
        Some(Message::DetailedClaims(claims.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::forwarder::tests::{HOST, NOW, claim_of_waiter, details, message_with};
    use super::*;
    use crate::model::Claim;

    /// Sends everything, and returns the messages with the time that this took.
    fn drain(outbox: &mut ClaimOutbox) -> (Vec<(NodeId, Message)>, Duration) {
        let (mut messages, mut now) = (Vec::new(), NOW);
        outbox.take_messages(now, &mut messages);
        while let Some(deadline) = outbox.deadline() {
            now = deadline;
            outbox.take_messages(now, &mut messages);
        }
        (messages, now.since(NOW))
    }

    #[test]
    fn claims_are_batched_in_order() {
        let mut outbox = ClaimOutbox::default();
        (0..1_000).for_each(|waiter| {
            outbox.push(OutgoingClaim { host: HOST, claim: claim_of_waiter(waiter), details: details() })
        });
        let (messages, _) = drain(&mut outbox);
        assert_eq!(messages.len(), 1_000_usize.div_ceil(CLAIMS_PER_DATAGRAM));
        let sent = messages.into_iter().flat_map(|(_, message)| match message {
            Message::DetailedClaims(claims) => claims,
            other => panic!("unexpected {other:?}"),
        });
        assert!(sent.map(|detailed| detailed.claim).eq((0..1_000).map(claim_of_waiter)));
    }

    #[test]
    fn datagrams_are_rate_limited() {
        let mut outbox = ClaimOutbox::default();
        for waiter in 0..201 * CLAIMS_PER_DATAGRAM as u32 {
            outbox.push(OutgoingClaim { host: HOST, claim: claim_of_waiter(waiter), details: details() });
        }
        let (messages, duration) = drain(&mut outbox);
        assert_eq!((messages.len(), duration), (201, Duration::from_secs(1)));
    }

    #[test]
    fn cancellation_replaces_an_unsent_claim() {
        let mut outbox = ClaimOutbox::default();
        let claims: [Claim; 2] = [claim_of_waiter(1), claim_of_waiter(1).cancellation()];
        claims.into_iter().for_each(|claim| outbox.push(OutgoingClaim { host: HOST, claim, details: details() }));
        assert_eq!(drain(&mut outbox).0, [(HOST, message_with(claims[1]))]);
    }

    #[test]
    fn empty_backlog_allows_no_new_burst() {
        let mut outbox = ClaimOutbox::default();
        let mut messages = Vec::new();
        for waiter in 0..300 {
            outbox.push(OutgoingClaim { host: HOST, claim: claim_of_waiter(waiter), details: details() });
            outbox.take_messages(NOW, &mut messages);
        }
        assert_eq!(messages.len(), 101);
    }
}
