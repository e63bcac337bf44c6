//! Builds and runs a simulated fleet. [`super::faults`] injects faults, and [`super::measure`] observes the results.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::model::Timestamp;

use super::host::{HostConfig, SimHost};
use super::world::{SimEvent, World};

/// The port of all hosts.
pub(super) const PORT: u16 = 1288;

/// The maximum offset between two machines' boot clocks, which exposes any code that compares them.
const BOOT_OFFSET_MAX: Duration = Duration::from_secs(30 * 86_400);

/// Hosts in virtual time, and the network between them.
///
/// Hosts are numbered from 0 in the order in which they were added. Settings for new hosts ([`Fleet::interval`],
/// [`Fleet::seeds`], …) must precede [`Fleet::hosts`].
#[derive(Clone, Debug)]
pub struct Fleet {
    pub(super) world: World,
    pub(super) hosts: Vec<SimHost>,
    pub(super) new_host_config: HostConfig,
    pub(super) seed_count: usize,
    start_time_spread: Duration,
    seed: u64,
}

impl Fleet {
    /// A fleet without hosts; all its randomness comes from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            world: World::new(seed),
            hosts: Vec::new(),
            new_host_config: HostConfig::new(),
            seed_count: 3,
            start_time_spread: Duration::from_secs(1),
            seed,
        }
    }

    /// Sets the report interval T of new hosts. The default is 20 s.
    #[must_use]
    pub fn interval(mut self, interval: Duration) -> Self {
        self.new_host_config.interval = interval;
        self
    }

    /// Makes this many of the first hosts the seed hosts, which a starting daemon contacts. The default is 3.
    #[must_use]
    pub fn seeds(mut self, count: usize) -> Self {
        self.seed_count = count;
        self
    }

    /// Starts new hosts at random times within `duration`. The default is one second.
    #[must_use]
    pub fn start_time_spread(mut self, duration: Duration) -> Self {
        self.start_time_spread = duration;
        self
    }

    /// Puts this many consecutive hosts on each network segment, with routers between segments. By default all share
    /// one.
    #[must_use]
    pub fn hosts_per_segment(mut self, hosts: usize) -> Self {
        self.world.hosts_per_segment = hosts;
        self
    }

    /// Sets the network name of new hosts.
    #[must_use]
    pub fn network(mut self, name: &str) -> Self {
        name.clone_into(&mut self.new_host_config.network);
        self
    }

    /// Disables record signing on new hosts.
    #[must_use]
    pub fn without_record_signing(mut self) -> Self {
        self.new_host_config.signs_records = false;
        self
    }

    /// Adds hosts and starts them.
    #[must_use]
    pub fn hosts(mut self, count: usize) -> Self {
        for _ in 0..count {
            let index = self.add_host();
            let start_time = self.world.now.after(self.world.rng.duration_below(self.start_time_spread));
            self.world.schedule(start_time, index, SimEvent::Start);
        }
        self
    }

    /// Adds and starts hosts that only monitor the others and accept no work.
    #[must_use]
    pub fn with_monitor_only_hosts(mut self, count: usize) -> Self {
        self.new_host_config.is_monitor_only = true;
        self = self.hosts(count);
        self.new_host_config.is_monitor_only = false;
        self
    }

    /// Adds hosts of a newer version, which send data that the others do not understand.
    #[must_use]
    pub fn with_newer_version_hosts(mut self, count: usize) -> Self {
        self.new_host_config.is_newer_version = true;
        self = self.hosts(count);
        self.new_host_config.is_newer_version = false;
        self
    }

    /// Sets the packet loss in percent.
    #[must_use]
    pub fn packet_loss_percent(mut self, percent: u32) -> Self {
        self.world.network.loss_percent = percent;
        self
    }

    /// Sets the range of network delays. The default is 0.1 to 0.5 ms.
    #[must_use]
    pub fn delay(mut self, min: Duration, max: Duration) -> Self {
        self.world.network.delay_range = (min, max);
        self
    }

    /// Sets the percentage of duplicated datagrams.
    #[must_use]
    pub fn duplicate_percent(mut self, percent: u32) -> Self {
        self.world.network.duplicate_percent = percent;
        self
    }

    /// Sets the percentage of reordered datagrams.
    #[must_use]
    pub fn reorder_percent(mut self, percent: u32) -> Self {
        self.world.network.reorder_percent = percent;
        self
    }

    /// Adds a machine on which nothing runs yet, and returns its number.
    pub fn add_host(&mut self) -> usize {
        let index = self.hosts.len();
        let address = SocketAddr::new(address_of(index), PORT);
        let boot_offset = self.world.rng.duration_below(BOOT_OFFSET_MAX).as_micros() as i64;
        let mut new_host_config = self.new_host_config.clone();
        new_host_config.seeds = (0..self.seed_count).map(|seed| SocketAddr::new(address_of(seed), PORT)).collect();

        self.hosts.push(SimHost::new(index, address, new_host_config, boot_offset));
        self.world.traffic.push(Default::default());
        self.world.neighbours.push(Default::default());
        self.world.network.partition_by_host.push(0);
        self.world.hosts_by_address.entry(address.ip()).or_default().push(index);
        index
    }

    /// Advances time by `duration`.
    pub fn run(&mut self, duration: Duration) -> &mut Self {
        let end = self.world.now.after(duration);
        while let Some((host, event)) = self.world.next_event_until(end) {
            self.hosts[host].handle_event(&mut self.world, event);
        }
        self.world.now = end;
        self
    }

    /// Advances time by this many intervals, using the T that was set last.
    pub fn run_rounds(&mut self, rounds: u32) -> &mut Self {
        self.run(self.new_host_config.interval * rounds)
    }

    /// T of the hosts that were added last.
    #[must_use]
    pub fn round_length(&self) -> Duration {
        self.new_host_config.interval
    }

    /// Virtual time since the beginning.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.world.now.since(Timestamp::ZERO)
    }

    /// The seed of this run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// A hash of every datagram's bytes and time. Identical runs have the same value.
    #[must_use]
    pub fn simulation_fingerprint(&self) -> u64 {
        self.world.event_hash()
    }
}

/// The address of a machine, counting from 10.0.0.1.
pub(super) fn address_of(index: usize) -> IpAddr {
    let number = u32::try_from(index + 1).unwrap_or(u32::MAX);
    IpAddr::V4(Ipv4Addr::from(0x0a00_0000 | number))
}
