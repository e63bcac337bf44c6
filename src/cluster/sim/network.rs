//! The simulated network: delay, loss, duplication, reordering, partitions, one-way links and hosts that receive
//! nothing. It also counts each host's traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::Dice;

/// The Ethernet overhead of a UDP payload: UDP 8, IPv4 20, Ethernet header 14 and check sequence 4. Like interface
/// counters, it excludes the preamble and gap (20 more).
pub const FRAMING: u64 = 46;

/// The maximum extra delay of a reordered datagram.
const REORDERED: Duration = Duration::from_millis(20);

/// One host's traffic counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct HostTraffic {
    /// Datagrams sent.
    pub sent: u64,
    /// Their bytes, [`FRAMING`] included.
    pub sent_bytes: u64,
    /// Datagrams that reached the socket.
    pub received: u64,
    /// Their bytes, [`FRAMING`] included.
    pub received_bytes: u64,
}

impl HostTraffic {
    /// The sum of two counters.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        Self {
            sent: self.sent + other.sent,
            sent_bytes: self.sent_bytes + other.sent_bytes,
            received: self.received + other.received,
            received_bytes: self.received_bytes + other.received_bytes,
        }
    }

    /// The traffic since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            sent: self.sent - earlier.sent,
            sent_bytes: self.sent_bytes - earlier.sent_bytes,
            received: self.received - earlier.received,
            received_bytes: self.received_bytes - earlier.received_bytes,
        }
    }
}

/// The state of the network.
#[derive(Clone, Debug)]
pub(super) struct Network {
    /// The range of the uniformly distributed delay.
    pub delay: (Duration, Duration),
    /// The percentages of lost, duplicated and reordered datagrams.
    pub loss: u32,
    pub duplicates: u32,
    pub reordered: u32,
    /// Additional loss, in percent, for traffic to and from these hosts.
    pub bad_links: BTreeMap<usize, u32>,
    /// Partition numbers. A host reaches only the hosts with the same number.
    pub islands: Vec<u32>,
    /// One-way blocks, from the first host to the second.
    pub blocked: BTreeSet<(usize, usize)>,
    /// Hosts that receive nothing.
    pub deaf: BTreeSet<usize>,
    /// Hosts behind a stateful firewall, which admits only replies.
    pub answers_only: BTreeSet<usize>,
    /// The firewalls' state: pairs of local and remote socket.
    asked: BTreeSet<(SocketAddr, SocketAddr)>,
}

impl Network {
    /// A network without faults.
    pub fn new() -> Self {
        Self {
            delay: (Duration::from_micros(100), Duration::from_micros(500)),
            loss: 0,
            duplicates: 0,
            reordered: 0,
            bad_links: BTreeMap::new(),
            islands: Vec::new(),
            blocked: BTreeSet::new(),
            deaf: BTreeSet::new(),
            answers_only: BTreeSet::new(),
            asked: BTreeSet::new(),
        }
    }

    /// Whether the firewalls pass a datagram from `from` to `to`.
    pub fn passes(&mut self, hosts: (usize, usize), from: SocketAddr, to: SocketAddr) -> bool {
        if self.answers_only.contains(&hosts.0) {
            self.asked.insert((from, to));
        }
        !self.answers_only.contains(&hosts.1) || self.asked.contains(&(to, from))
    }

    /// The delay of each copy of a datagram. Empty if it is lost.
    pub fn carry(&self, dice: &mut Dice, from: usize, to: usize) -> [Option<Duration>; 2] {
        let parted = self.islands.get(from) != self.islands.get(to);
        if parted || self.blocked.contains(&(from, to)) || self.deaf.contains(&to) {
            return [None, None];
        }
        for end in [from, to] {
            if self.bad_links.get(&end).is_some_and(|share| percent(dice, *share)) {
                return [None, None];
            }
        }
        let copies = if percent(dice, self.duplicates) { 2 } else { 1 };
        [0, 1].map(|copy| (copy < copies && !percent(dice, self.loss)).then(|| self.one_delay(dice)))
    }

    fn one_delay(&self, dice: &mut Dice) -> Duration {
        let (least, most) = self.delay;
        let late = if percent(dice, self.reordered) { dice.within(REORDERED) } else { Duration::ZERO };
        least + dice.within(most.saturating_sub(least)) + late
    }
}

/// True with a probability of `share` percent. Zero consumes no random number.
fn percent(dice: &mut Dice, share: u32) -> bool {
    share > 0 && dice.below(100) < share as usize
}
