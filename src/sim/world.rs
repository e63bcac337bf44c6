//! The state that simulated hosts share: virtual time, the event queue, the network, randomness and true liveness.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::cluster::auth::{SessionKeys, enable_cache};
use crate::cluster::gossip::Event;
use crate::cluster::session::RejectReason;
use crate::model::{BackfillMessage, NodeId, SeededRng, Timestamp};

use super::ages::SampleOrigin;
use super::attacker::Datagram;
use super::neighbours::NeighbourTable;
use super::network::{FRAMING_BYTES, HostTraffic, Network};

/// A scheduled event for a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SimEvent {
    /// A datagram reaches its socket.
    Arrival { from: SocketAddr, to: SocketAddr, bytes: Vec<u8> },
    /// An ICMP error: the port that it sent to is closed.
    PortUnreachable { address: SocketAddr },
    /// Its daemon's deadline expires.
    Deadline,
    /// Its daemon is started.
    Start,
    /// Its load becomes this, in hundredths.
    SetLoad(u32),
    /// Its daemon notices that the wall clock jumped.
    ClockJump,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScheduledEvent {
    time: Timestamp,
    /// The scheduling order, which breaks ties deterministically.
    sequence: u64,
    host: usize,
    event: SimEvent,
}

/// What all hosts share.
#[derive(Clone, Debug)]
pub(super) struct World {
    pub now: Timestamp,
    pub rng: SeededRng,
    pub network: Network,
    /// The hosts at each address. There are several if a machine was cloned with its address.
    pub hosts_by_address: BTreeMap<IpAddr, Vec<usize>>,
    pub traffic: Vec<HostTraffic>,
    /// Each host's neighbour table.
    pub neighbours: Vec<NeighbourTable>,
    /// The number of consecutive hosts per segment. Other hosts are behind a router, which always has a neighbour
    /// entry.
    pub hosts_per_segment: usize,
    /// Datagrams and bytes by kind of message, of all hosts.
    pub traffic_by_kind: BTreeMap<&'static str, (u64, u64)>,
    /// The logged events.
    pub events: Vec<(Timestamp, usize, Event)>,
    /// The rejected datagrams of all hosts, by reason.
    pub rejected_datagram_counts: BTreeMap<RejectReason, u64>,
    /// The samples taken, if they are numbered; see [`super::ages`].
    pub sample_origins: Option<Vec<SampleOrigin>>,
    /// The suspicions raised: time, accuser and suspect.
    pub suspicions: BTreeSet<(Timestamp, usize, NodeId)>,
    /// All datagrams sent, if capturing is enabled.
    pub captured_datagrams: Option<Vec<Datagram>>,
    /// The backfill messages that each host has received, with their senders.
    pub backfill: BTreeMap<usize, Vec<(NodeId, BackfillMessage)>>,
    queue: BinaryHeap<Reverse<ScheduledEvent>>,
    sequence: u64,
    event_hash: u64,
}

impl World {
    pub fn new(seed: u64) -> Self {
        enable_cache();
        Self {
            now: Timestamp::ZERO,
            rng: SeededRng::new(seed),
            network: Network::new(),
            hosts_by_address: BTreeMap::new(),
            traffic: Vec::new(),
            neighbours: Vec::new(),
            hosts_per_segment: usize::MAX,
            traffic_by_kind: BTreeMap::new(),
            events: Vec::new(),
            rejected_datagram_counts: BTreeMap::new(),
            sample_origins: None,
            suspicions: BTreeSet::new(),
            captured_datagrams: None,
            backfill: BTreeMap::new(),
            queue: BinaryHeap::new(),
            sequence: 0,
            event_hash: seed,
        }
    }

    /// Simulates the system entropy for a new session.
    pub fn generate_keys(&mut self, signs_records: bool) -> SessionKeys {
        let mut entropy = [0; 32];
        for chunk in entropy.as_chunks_mut().0 {
            *chunk = self.rng.next_u64().to_be_bytes();
        }
        SessionKeys::generate(entropy, signs_records)
    }

    pub fn schedule(&mut self, time: Timestamp, host: usize, event: SimEvent) {
        self.sequence += 1;
        self.queue.push(Reverse(ScheduledEvent { time, sequence: self.sequence, host, event }));
    }

    /// The next event up to `end`.
    pub fn next_event_until(&mut self, end: Timestamp) -> Option<(usize, SimEvent)> {
        if self.queue.peek().is_none_or(|Reverse(next)| next.time > end) {
            return None;
        }
        let Reverse(next) = self.queue.pop()?;
        self.now = self.now.max(next.time);

        self.update_event_hash(self.now.as_micros() as u64);
        self.update_event_hash(next.host as u64);
        if let SimEvent::Arrival { bytes, .. } = &next.event {
            self.add_bytes_to_event_hash(bytes);
        }
        Some((next.host, next.event))
    }

    /// A host sends one datagram of this kind.
    pub fn send(&mut self, host: usize, kind: &'static str, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        let size = bytes.len() as u64 + FRAMING_BYTES;
        self.traffic[host].sent_datagrams += 1;
        self.traffic[host].sent_bytes += size;
        let (datagrams, total) = self.traffic_by_kind.entry(kind).or_default();
        *datagrams += 1;
        *total += size;
        if let Some(captured_datagrams) = &mut self.captured_datagrams {
            captured_datagrams.push(Datagram { from, to, bytes: bytes.clone() });
        }

        let Some(hosts_at_ip) = self.hosts_by_address.get(&to.ip()) else { return };
        let Some(target) = self.rng.choose(hosts_at_ip).copied() else { return };
        if !self.try_arp_lookup(host, target) || !self.network.firewall_allows((host, target), from, to) {
            return;
        }

        // The network may duplicate the datagram, and lose either copy. Each copy that arrives has a delay.
        let [first, second] = self.network.delivery_delays(&mut self.rng, host, target);
        if let Some(delay) = second {
            self.schedule_arrival(delay, target, from, to, bytes.clone());
        }
        if let Some(delay) = first {
            self.schedule_arrival(delay, target, from, to, bytes);
        }
    }

    /// Whether the sender's neighbour table has room for `target`. A host in another segment is reached through the
    /// router, and needs no entry.
    fn try_arp_lookup(&mut self, host: usize, target: usize) -> bool {
        if host / self.hosts_per_segment != target / self.hosts_per_segment {
            self.neighbours[host].destinations.insert(target);
            return true;
        }
        let Ok([local_table, remote_table]) = self.neighbours.get_disjoint_mut([host, target]) else { return true };
        local_table.resolve_for_send(self.now, host, target, remote_table)
    }

    fn schedule_arrival(&mut self, delay: Duration, host: usize, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        self.schedule(self.now.after(delay), host, SimEvent::Arrival { from, to, bytes });
    }

    /// `host` answers a datagram from `from` with an ICMP error, which says that the port at `address` is closed. The
    /// network may drop the error.
    pub fn send_port_unreachable(&mut self, host: usize, from: SocketAddr, address: SocketAddr) {
        let Some(hosts_at_ip) = self.hosts_by_address.get(&from.ip()) else { return };
        let Some(target) = self.rng.choose(hosts_at_ip).copied() else { return };
        if let [Some(delay), _] = self.network.delivery_delays(&mut self.rng, host, target) {
            self.schedule(self.now.after(delay), target, SimEvent::PortUnreachable { address });
        }
    }

    /// A hash of everything that has happened.
    pub fn event_hash(&self) -> u64 {
        self.event_hash
    }

    fn add_bytes_to_event_hash(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let number = chunk.iter().fold(0u64, |sum, byte| sum << 8 | u64::from(*byte));
            self.update_event_hash(number);
        }
    }

    fn update_event_hash(&mut self, number: u64) {
        self.event_hash = (self.event_hash ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }
}
