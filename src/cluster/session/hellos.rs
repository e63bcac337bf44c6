//! Tracks outstanding handshakes and the hellos that this host has answered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::Timestamp;

/// A challenge that only the receiver of a hello can answer.
pub(super) type Challenge = [u8; 12];

/// A value that uniquely identifies a hello.
pub(super) type Tag = [u8; 8];

/// A welcome is accepted for this long after its hello, which allows for a slow network and a busy host but not for a
/// delayed replay.
const WELCOME_WAIT: Duration = Duration::from_secs(5);

/// Maximum outstanding hellos: one with each of four keys to a thousand seeds.
pub(super) const ASKED_MAX: usize = 4_096;

/// Maximum received hellos remembered for replay detection. An older replay gets only a reply that is no larger than
/// itself, for a session that can no longer decrypt it.
pub(super) const ANSWERED_MAX: usize = 4_096;

/// The sent and the received hellos.
#[derive(Clone, Debug, Default)]
pub(super) struct Hellos {
    /// Keyed by our counter, which increases over time.
    asked: BTreeMap<u32, SentHello>,
    /// Keyed by the last bytes of the tag, because any key holder could send a hello with another host's counter first.
    answered: BTreeSet<Tag>,
    order: VecDeque<Tag>,
}

#[derive(Clone, Copy, Debug)]
struct SentHello {
    to: SocketAddr,
    challenge: Challenge,
    at: Timestamp,
}

impl Hellos {
    /// Records a sent hello with `counter`.
    pub fn ask(&mut self, now: Timestamp, counter: u32, to: SocketAddr, challenge: Challenge) {
        while let Some(oldest) = self.asked.first_entry()
            && (now.since(oldest.get().at) > WELCOME_WAIT || self.asked.len() >= ASKED_MAX)
        {
            self.asked.pop_first();
        }
        self.asked.insert(counter, SentHello { to, challenge, at: now });
    }

    /// The outstanding challenge for a welcome from `from` to the hello with `counter`, if any.
    pub fn challenge(&self, now: Timestamp, counter: u32, from: SocketAddr) -> Option<Challenge> {
        let asked = self.asked.get(&counter)?;
        let place = |address: SocketAddr| (address.ip().to_canonical(), address.port());
        let is_asked = place(asked.to) == place(from) && now.since(asked.at) <= WELCOME_WAIT;
        is_asked.then_some(asked.challenge)
    }

    /// Completes the handshake after a correct answer, and returns the hello's destination.
    pub fn take(&mut self, counter: u32) -> Option<SocketAddr> {
        self.asked.remove(&counter).map(|asked| asked.to)
    }

    /// Discards the outstanding hellos after a session change, since their welcomes can no longer be decrypted.
    pub fn forget_asked(&mut self) {
        self.asked.clear();
    }

    /// Whether this hello is a replay.
    pub fn has_answered(&self, tag: Tag) -> bool {
        self.answered.contains(&tag)
    }

    /// Records a decrypted hello.
    pub fn remember(&mut self, tag: Tag) {
        if self.order.len() >= ANSWERED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.answered.remove(&oldest);
        }
        if self.answered.insert(tag) {
            self.order.push_back(tag);
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        assert_eq!(self.answered.len(), self.order.len());
        self.asked.len() + self.order.len()
    }
}
