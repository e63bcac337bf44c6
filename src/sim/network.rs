//! The simulated network: delay, loss, duplication, reordering, partitions, one-way links and hosts that receive
//! nothing. It also counts each host's traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::SeededRng;

/// The Ethernet overhead of a UDP payload: UDP 8, IPv4 20, Ethernet header 14 and check sequence 4. Like interface
/// counters, it excludes the preamble and gap (20 more).
pub const FRAMING_BYTES: u64 = 46;

/// The maximum extra delay of a reordered datagram.
const REORDER_DELAY_MAX: Duration = Duration::from_millis(20);

/// One host's traffic counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct HostTraffic {
    /// Datagrams sent.
    pub sent_datagrams: u64,
    /// Their bytes, [`FRAMING_BYTES`] included.
    pub sent_bytes: u64,
    /// Datagrams that reached the socket.
    pub received_datagrams: u64,
    /// Their bytes, [`FRAMING_BYTES`] included.
    pub received_bytes: u64,
}

impl HostTraffic {
    /// The sum of two counters.
    #[must_use]
    pub fn sum_with(&self, other: &Self) -> Self {
        Self {
            sent_datagrams: self.sent_datagrams + other.sent_datagrams,
            sent_bytes: self.sent_bytes + other.sent_bytes,
            received_datagrams: self.received_datagrams + other.received_datagrams,
            received_bytes: self.received_bytes + other.received_bytes,
        }
    }

    /// The traffic since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            sent_datagrams: self.sent_datagrams - earlier.sent_datagrams,
            sent_bytes: self.sent_bytes - earlier.sent_bytes,
            received_datagrams: self.received_datagrams - earlier.received_datagrams,
            received_bytes: self.received_bytes - earlier.received_bytes,
        }
    }
}

/// The state of the network.
#[derive(Clone, Debug)]
pub(super) struct Network {
    /// The range of the uniformly distributed delay.
    pub delay_range: (Duration, Duration),
    /// The percentages of lost, duplicated and reordered datagrams.
    pub loss_percent: u32,
    pub duplicate_percent: u32,
    pub reorder_percent: u32,
    /// Additional loss, in percent, for traffic to and from these hosts.
    pub host_loss_percent: BTreeMap<usize, u32>,
    /// Partition numbers. A host reaches only the hosts with the same number.
    pub partition_by_host: Vec<u32>,
    /// One-way blocks, from the first host to the second.
    pub blocked_links: BTreeSet<(usize, usize)>,
    /// Hosts that receive nothing.
    pub hosts_dropping_inbound: BTreeSet<usize>,
    /// Hosts behind a stateful firewall, which admits only replies.
    pub firewalled_hosts: BTreeSet<usize>,
    /// The firewalls' state: pairs of local and remote socket.
    tracked_flows: BTreeSet<(SocketAddr, SocketAddr)>,
}

impl Network {
    /// A network without faults.
    pub fn new() -> Self {
        Self {
            delay_range: (Duration::from_micros(100), Duration::from_micros(500)),
            loss_percent: 0,
            duplicate_percent: 0,
            reorder_percent: 0,
            host_loss_percent: BTreeMap::new(),
            partition_by_host: Vec::new(),
            blocked_links: BTreeSet::new(),
            hosts_dropping_inbound: BTreeSet::new(),
            firewalled_hosts: BTreeSet::new(),
            tracked_flows: BTreeSet::new(),
        }
    }

    /// Whether the firewalls pass a datagram from `from` to `to`.
    pub fn firewall_allows(&mut self, hosts: (usize, usize), from: SocketAddr, to: SocketAddr) -> bool {
        if self.firewalled_hosts.contains(&hosts.0) {
            self.tracked_flows.insert((from, to));
        }
        !self.firewalled_hosts.contains(&hosts.1) || self.tracked_flows.contains(&(to, from))
    }

    /// The delay of each copy of a datagram. Empty if it is lost.
    pub fn delivery_delays(&self, rng: &mut SeededRng, from: usize, to: usize) -> [Option<Duration>; 2] {
        let is_partitioned = self.partition_by_host.get(from) != self.partition_by_host.get(to);
        if is_partitioned || self.blocked_links.contains(&(from, to)) || self.hosts_dropping_inbound.contains(&to) {
            return [None, None];
        }

        for host in [from, to] {
            if self.host_loss_percent.get(&host).is_some_and(|percent| occurs_with_probability(rng, *percent)) {
                return [None, None];
            }
        }

        let copy_count = if occurs_with_probability(rng, self.duplicate_percent) { 2 } else { 1 };
        [0, 1].map(|copy| {
            (copy < copy_count && !occurs_with_probability(rng, self.loss_percent)).then(|| self.random_delay(rng))
        })
    }

    fn random_delay(&self, rng: &mut SeededRng) -> Duration {
        let (min, max) = self.delay_range;
        let reorder_delay = if occurs_with_probability(rng, self.reorder_percent) {
            rng.duration_below(REORDER_DELAY_MAX)
        } else {
            Duration::ZERO
        };
        min + rng.duration_below(max.saturating_sub(min)) + reorder_delay
    }
}

/// True with the given probability. Zero consumes no random number.
fn occurs_with_probability(rng: &mut SeededRng, percent: u32) -> bool {
    percent > 0 && rng.number_below(100) < percent as usize
}
