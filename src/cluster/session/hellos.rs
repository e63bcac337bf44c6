//! Remembers handshakes, with which the session layer learns which daemon runs at an address. A *hello* carries a
//! challenge, which the peer answers in a *welcome*. Sent hellos are kept to check those answers, and received ones to
//! detect replays.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::Timestamp;

/// A challenge that only the receiver of a hello can answer.
pub(super) type Challenge = [u8; 12];

/// A value that uniquely identifies a hello.
pub(super) type HelloTag = [u8; 8];

/// A welcome is accepted for this long after its hello, which allows for a slow network and a busy host but not for a
/// delayed replay.
const HELLO_REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum outstanding hellos: one with each of four keys to a thousand seeds.
pub(super) const OUTSTANDING_HELLOS_MAX: usize = 4_096;

/// Maximum received hellos remembered. The replay of an older hello is answered, which is harmless: the welcome is no
/// larger than the hello, and the original sender accepts only one.
pub(super) const ANSWERED_HELLOS_MAX: usize = 4_096;

#[derive(Clone, Debug, Default)]
pub(super) struct HelloTracker {
    /// Keyed by our counter, which increases over time.
    outstanding_hellos: BTreeMap<u32, SentHello>,
    /// Hellos are identified by the last bytes of their authentication tag, not by their counter, because any key
    /// holder could send a hello with another host's counter first.
    answered_hello_tags: BTreeSet<HelloTag>,
    answered_tags_oldest_first: VecDeque<HelloTag>,
}

#[derive(Clone, Copy, Debug)]
struct SentHello {
    destination: SocketAddr,
    challenge: Challenge,
    sent_at: Timestamp,
}

impl HelloTracker {
    pub fn record_sent(&mut self, now: Timestamp, counter: u32, destination: SocketAddr, challenge: Challenge) {
        while let Some(oldest) = self.outstanding_hellos.first_entry()
            && (now.since(oldest.get().sent_at) > HELLO_REPLY_TIMEOUT
                || self.outstanding_hellos.len() >= OUTSTANDING_HELLOS_MAX)
        {
            self.outstanding_hellos.pop_first();
        }
        self.outstanding_hellos.insert(counter, SentHello { destination, challenge, sent_at: now });
    }

    /// The outstanding challenge for a welcome from `from` to the hello with `counter`, if any.
    pub fn challenge(&self, now: Timestamp, counter: u32, from: SocketAddr) -> Option<Challenge> {
        let hello = self.outstanding_hellos.get(&counter)?;
        let to_canonical_address = |address: SocketAddr| (address.ip().to_canonical(), address.port());
        let is_expected = to_canonical_address(hello.destination) == to_canonical_address(from)
            && now.since(hello.sent_at) <= HELLO_REPLY_TIMEOUT;
        is_expected.then_some(hello.challenge)
    }

    /// Completes the handshake after a correct answer, and returns the hello's destination.
    pub fn complete_handshake(&mut self, counter: u32) -> Option<SocketAddr> {
        self.outstanding_hellos.remove(&counter).map(|hello| hello.destination)
    }

    /// Discards the outstanding hellos after a session change, since their welcomes can no longer be decrypted.
    pub fn clear_outstanding(&mut self) {
        self.outstanding_hellos.clear();
    }

    /// Whether this hello is a replay.
    pub fn has_answered(&self, tag: HelloTag) -> bool {
        self.answered_hello_tags.contains(&tag)
    }

    pub fn record_answered(&mut self, tag: HelloTag) {
        if self.answered_tags_oldest_first.len() >= ANSWERED_HELLOS_MAX
            && let Some(oldest) = self.answered_tags_oldest_first.pop_front()
        {
            self.answered_hello_tags.remove(&oldest);
        }
        if self.answered_hello_tags.insert(tag) {
            self.answered_tags_oldest_first.push_back(tag);
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        assert_eq!(self.answered_hello_tags.len(), self.answered_tags_oldest_first.len());
        self.outstanding_hellos.len() + self.answered_tags_oldest_first.len()
    }
}
