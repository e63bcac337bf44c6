//! Tracks outstanding handshakes and the hellos that this host has answered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::Timestamp;

/// What only whoever receives a hello can answer.
pub(super) type Challenge = [u8; 12];

/// Tells one hello from all others.
pub(super) type Tag = [u8; 8];

/// A welcome counts this long after its hello: a slow network and a busy host, and not somebody who kept it.
const WELCOME_WAIT: Duration = Duration::from_secs(5);

/// Hellos that wait for their welcome: one with each of four keys to a thousand seeds.
pub(super) const ASKED_MAX: usize = 4_096;

/// Hellos of others that are remembered, so that copies are refused. Who copies more than that gets answers
/// no longer than the copies, for a session that opens them no more.
pub(super) const ANSWERED_MAX: usize = 4_096;

/// Both lists.
#[derive(Clone, Debug, Default)]
pub(super) struct Hellos {
    /// By our counter, which rises with the time.
    asked: BTreeMap<u32, SentHello>,
    /// By the last bytes of their tags: whoever holds the network's key could say a hello with another's counter before it does.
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
    /// A hello with `counter` leaves.
    pub fn ask(&mut self, now: Timestamp, counter: u32, to: SocketAddr, challenge: Challenge) {
        while let Some(oldest) = self.asked.first_entry()
            && (now.since(oldest.get().at) > WELCOME_WAIT || self.asked.len() >= ASKED_MAX)
        {
            self.asked.pop_first();
        }
        self.asked.insert(counter, SentHello { to, challenge, at: now });
    }

    /// A welcome to the hello with `counter` came from `from`: what was asked there, if it waits.
    pub fn challenge(&self, now: Timestamp, counter: u32, from: SocketAddr) -> Option<Challenge> {
        let asked = self.asked.get(&counter)?;
        let place = |address: SocketAddr| (address.ip().to_canonical(), address.port());
        let is_asked = place(asked.to) == place(from) && now.since(asked.at) <= WELCOME_WAIT;
        is_asked.then_some(asked.challenge)
    }

    /// It is the right answer: where that hello went.
    pub fn take(&mut self, counter: u32) -> Option<SocketAddr> {
        self.asked.remove(&counter).map(|asked| asked.to)
    }

    /// This host has a new session: welcomes to the old one open no more.
    pub fn forget_asked(&mut self) {
        self.asked.clear();
    }

    /// Whether this hello came before.
    pub fn has_answered(&self, tag: Tag) -> bool {
        self.answered.contains(&tag)
    }

    /// A hello opened.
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
