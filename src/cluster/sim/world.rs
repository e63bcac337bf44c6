//! The state that simulated hosts share: virtual time, the event queue, the network, randomness and true liveness.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::cluster::auth::{SessionKeys, compute_once};
use crate::cluster::gossip::Event;
use crate::cluster::session::Reject;
use crate::model::{Dice, NodeId, Timestamp};

use super::ages::Measured;
use super::attacker::Datagram;
use super::neighbours::Neighbours;
use super::network::{FRAMING, HostTraffic, Network};

/// A scheduled event for a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Happening {
    /// A datagram reaches its socket.
    Arrival { from: SocketAddr, to: SocketAddr, bytes: Vec<u8> },
    /// An ICMP error: the port that it sent to is closed.
    Refusal { by: SocketAddr },
    /// Its daemon's deadline expires.
    Deadline,
    /// Its daemon is started.
    Start,
    /// Its load becomes this, in hundredths.
    Load(u32),
    /// Its daemon notices that the wall clock jumped.
    ClockJump,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Scheduled {
    at: Timestamp,
    /// The scheduling order, which breaks ties deterministically.
    sequence: u64,
    host: usize,
    what: Happening,
}

/// What all hosts share.
#[derive(Clone, Debug)]
pub(super) struct World {
    pub now: Timestamp,
    pub dice: Dice,
    pub network: Network,
    /// The hosts at each address. There are several if a machine was cloned with its address.
    pub addresses: BTreeMap<IpAddr, Vec<usize>>,
    pub traffic: Vec<HostTraffic>,
    /// Each host's neighbour table.
    pub neighbours: Vec<Neighbours>,
    /// The number of consecutive hosts per segment. Other hosts are behind a router, which always has a neighbour
    /// entry.
    pub segment: usize,
    /// Datagrams and bytes by kind of message, of all hosts.
    pub by_kind: BTreeMap<&'static str, (u64, u64)>,
    /// The logged events.
    pub events: Vec<(Timestamp, usize, Event)>,
    /// The rejected datagrams of all hosts, by reason.
    pub rejects: BTreeMap<Reject, u64>,
    /// The samples taken, if they are numbered; see [`super::ages`].
    pub measured: Option<Vec<Measured>>,
    /// The suspicions raised: time, accuser and suspect.
    pub suspicions: BTreeSet<(Timestamp, usize, NodeId)>,
    /// All datagrams sent, if capturing is enabled.
    pub captured: Option<Vec<Datagram>>,
    queue: BinaryHeap<Reverse<Scheduled>>,
    sequence: u64,
    fingerprint: u64,
}

impl World {
    pub fn new(seed: u64) -> Self {
        compute_once();
        Self {
            now: Timestamp::ZERO,
            dice: Dice::new(seed),
            network: Network::new(),
            addresses: BTreeMap::new(),
            traffic: Vec::new(),
            neighbours: Vec::new(),
            segment: usize::MAX,
            by_kind: BTreeMap::new(),
            events: Vec::new(),
            rejects: BTreeMap::new(),
            measured: None,
            suspicions: BTreeSet::new(),
            captured: None,
            queue: BinaryHeap::new(),
            sequence: 0,
            fingerprint: seed,
        }
    }

    /// Simulates the system entropy for a new session.
    pub fn draw_keys(&mut self, is_authentic: bool) -> SessionKeys {
        let mut entropy = [0; 32];
        entropy.chunks_exact_mut(8).for_each(|part| part.copy_from_slice(&self.dice.number().to_be_bytes()));
        SessionKeys::draw(entropy, is_authentic)
    }

    pub fn schedule(&mut self, at: Timestamp, host: usize, what: Happening) {
        self.sequence += 1;
        self.queue.push(Reverse(Scheduled { at, sequence: self.sequence, host, what }));
    }

    /// The next event up to `end`.
    pub fn next_until(&mut self, end: Timestamp) -> Option<(usize, Happening)> {
        if self.queue.peek().is_none_or(|Reverse(next)| next.at > end) {
            return None;
        }
        let Reverse(next) = self.queue.pop()?;
        self.now = self.now.max(next.at);
        self.mix(self.now.as_micros() as u64);
        self.mix(next.host as u64);
        if let Happening::Arrival { bytes, .. } = &next.what {
            self.mix_bytes(bytes);
        }
        Some((next.host, next.what))
    }

    /// A host sends one datagram of this kind.
    pub fn send(&mut self, host: usize, kind: &'static str, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        let size = bytes.len() as u64 + FRAMING;
        self.traffic[host].sent += 1;
        self.traffic[host].sent_bytes += size;
        let (datagrams, total) = self.by_kind.entry(kind).or_default();
        (*datagrams, *total) = (*datagrams + 1, *total + size);
        if let Some(captured) = &mut self.captured {
            captured.push(Datagram { from, to, bytes: bytes.clone() });
        }
        let Some(there) = self.addresses.get(&to.ip()) else { return };
        let Some(target) = self.dice.pick(there).copied() else { return };
        if !self.knows_the_way(host, target) || !self.network.passes((host, target), from, to) {
            return;
        }
        let [first, second] = self.network.carry(&mut self.dice, host, target);
        if let Some(delay) = second {
            self.arrive(delay, target, from, to, bytes.clone());
        }
        if let Some(delay) = first {
            self.arrive(delay, target, from, to, bytes);
        }
    }

    /// Whether the sender's neighbour table has room for that address.
    fn knows_the_way(&mut self, host: usize, target: usize) -> bool {
        if host / self.segment != target / self.segment {
            self.neighbours[host].told.insert(target);
            return true;
        }
        let Ok([own, there]) = self.neighbours.get_disjoint_mut([host, target]) else { return true };
        own.send(self.now, host, target, there)
    }

    fn arrive(&mut self, delay: Duration, host: usize, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        self.schedule(self.now.after(delay), host, Happening::Arrival { from, to, bytes });
    }

    /// Sends an ICMP port unreachable error for `to`, which the sender receives unless the network drops it.
    pub fn refuse(&mut self, host: usize, from: SocketAddr, by: SocketAddr) {
        let Some(there) = self.addresses.get(&from.ip()) else { return };
        let Some(target) = self.dice.pick(there).copied() else { return };
        if let [Some(delay), _] = self.network.carry(&mut self.dice, host, target) {
            self.schedule(self.now.after(delay), target, Happening::Refusal { by });
        }
    }

    /// A hash of everything that has happened.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    fn mix_bytes(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let number = chunk.iter().fold(0u64, |sum, byte| sum << 8 | u64::from(*byte));
            self.mix(number);
        }
    }

    fn mix(&mut self, number: u64) {
        self.fingerprint = (self.fingerprint ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }
}
