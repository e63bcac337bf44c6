//! Fault injection: crashes, restarts, shutdowns, suspends, snapshots, clones, clock changes and partitions.
//!
//! A `host` argument is the number of a simulated machine. Each machine has a wall clock, and a *boot clock* that is
//! monotonic and counts suspend.

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::gossip::NodeInput;
use crate::cluster::membership::Membership;
use crate::facts::{Drain, HostFacts};
use crate::model::{
    BackfillMessage, ClaimAnswer, Destination, Label, Message, NetworkList, NodeId, OptionalFacts, Timestamp,
};
use crate::scheduler::reservation::forwarder::OutgoingClaim;

use super::fleet::{Fleet, address_of};
use super::host::{PowerState, SimHost};
use super::world::SimEvent;

/// The time within which a daemon notices a jump of its wall clock.
const CLOCK_JUMP_DETECTION_DELAY: Duration = Duration::from_secs(1);

/// The smallest wall clock change that counts as a jump, in seconds.
const CLOCK_JUMP_MIN_SECONDS: i64 = 10;

/// The memory of a virtual machine at one moment.
#[derive(Clone, Debug)]
pub struct VmSnapshot {
    daemon: Option<Membership>,
    clock: Timestamp,
}

impl Fleet {
    /// Starts a machine's daemon now, killing any that is running.
    pub fn start(&mut self, host: usize) -> &mut Self {
        self.hosts[host].kill_daemon();
        self.hosts[host].start(&mut self.world);
        self
    }

    /// `kill -9`: the process is gone, and the machine reports the port as closed.
    pub fn kill(&mut self, host: usize) -> &mut Self {
        self.hosts[host].kill_daemon();
        self
    }

    /// The machine loses power or its cable. If another machine has the same address, it gets all traffic from now on.
    pub fn crash(&mut self, host: usize) -> &mut Self {
        self.hosts[host].kill_daemon();
        self.hosts[host].power_state = PowerState::Off;
        if let Some(hosts_at_ip) = self.world.hosts_by_address.get_mut(&self.hosts[host].address.ip())
            && hosts_at_ip.len() > 1
        {
            hosts_at_ip.retain(|index| *index != host);
        }
        self
    }

    /// SIGTERM: the daemon announces its departure and exits.
    pub fn leave(&mut self, host: usize) -> &mut Self {
        self.hosts[host].step(&mut self.world, NodeInput::Leave);
        self.hosts[host].kill_daemon();
        self
    }

    /// The machine is suspended; its boot clock goes on.
    pub fn suspend(&mut self, host: usize) -> &mut Self {
        self.hosts[host].power_state = PowerState::Suspended;
        self
    }

    /// SIGSTOP: datagrams wait in the socket.
    pub fn stop_process(&mut self, host: usize) -> &mut Self {
        self.hosts[host].is_process_stopped = true;
        self
    }

    /// The machine wakes, or the process is continued.
    pub fn resume(&mut self, host: usize) -> &mut Self {
        self.hosts[host].power_state = PowerState::On;
        self.hosts[host].resume(&mut self.world);
        self
    }

    /// Takes a snapshot of a machine.
    #[must_use]
    pub fn snapshot(&self, host: usize) -> VmSnapshot {
        let machine = &self.hosts[host];
        VmSnapshot { daemon: machine.daemon.clone(), clock: machine.clock(self.world.now) }
    }

    /// Restores a snapshot, including the boot clock. The wall clock is corrected immediately, and the daemon soon
    /// notices the jump.
    pub fn restore_snapshot(&mut self, host: usize, snapshot: &VmSnapshot) -> &mut Self {
        let clock_before = self.hosts[host].clock(self.world.now);
        let machine = &mut self.hosts[host];
        machine.kill_daemon();
        machine.power_state = PowerState::On;
        machine.daemon = snapshot.daemon.clone();
        machine.boot_clock_offset = snapshot.clock.as_micros() - self.world.now.as_micros();
        let rewind_seconds = (clock_before.as_micros() - snapshot.clock.as_micros()) / 1_000_000;
        machine.resume(&mut self.world);
        self.schedule_clock_jump(host, rewind_seconds)
    }

    /// Clones a running machine, including its memory, at a new address. Its daemon notices the address and any clock
    /// jump. Returns the clone's number.
    pub fn clone_machine(&mut self, host: usize) -> usize {
        let clone_index = self.add_host();
        let machine = self.copy_host_into(host, clone_index);
        let keys = machine.config.keyring();
        let identity = machine.identity(&keys);
        self.hosts[clone_index].step(&mut self.world, NodeInput::AddressChanged(identity));
        clone_index
    }

    /// Clones a running machine at the same address. Each datagram for that address reaches one of the two. Returns the
    /// clone's number.
    pub fn clone_at_same_address(&mut self, host: usize) -> usize {
        let clone_index = self.add_host();
        let address = self.hosts[host].address;
        self.copy_host_into(host, clone_index);
        self.set_address(clone_index, address);
        self.hosts[clone_index].resume(&mut self.world);
        clone_index
    }

    /// Starts a second machine that was given the address of `host` by mistake. Returns its number.
    pub fn start_new_host_at_address_of(&mut self, host: usize) -> usize {
        let other = self.add_host();
        self.set_address(other, self.hosts[host].address);
        self.start(other);
        other
    }

    fn copy_host_into(&mut self, host: usize, clone_index: usize) -> &mut SimHost {
        let machine = self.hosts[host].clone();
        let target = &mut self.hosts[clone_index];
        target.copy_state_from(machine);
        target
    }

    /// The machine moves to a second address of its own, or back to its first, and its daemon notices.
    pub fn change_host_address(&mut self, host: usize) -> &mut Self {
        let old_address = self.hosts[host].address;
        let new_ip = if old_address.ip() == address_of(host) { address_of(host + (1 << 16)) } else { address_of(host) };
        self.set_address(host, SocketAddr::new(new_ip, old_address.port()));

        let keys = self.hosts[host].config.keyring();
        let identity = self.hosts[host].identity(&keys);
        self.hosts[host].step(&mut self.world, NodeInput::AddressChanged(identity));
        self
    }

    fn set_address(&mut self, host: usize, address: SocketAddr) {
        let old_ip = self.hosts[host].address.ip();
        if let Some(hosts_at_ip) = self.world.hosts_by_address.get_mut(&old_ip) {
            hosts_at_ip.retain(|index| *index != host);
        }
        self.world.hosts_by_address.entry(address.ip()).or_default().push(host);
        self.hosts[host].address = address;
    }

    /// Sets the wall clock of a machine; its boot clock goes on.
    pub fn step_wall_clock(&mut self, host: usize, seconds: i64) -> &mut Self {
        self.hosts[host].wall_clock_offset += seconds;
        self.schedule_clock_jump(host, seconds)
    }

    fn schedule_clock_jump(&mut self, host: usize, seconds: i64) -> &mut Self {
        if seconds.abs() > CLOCK_JUMP_MIN_SECONDS {
            self.world.schedule(self.world.now.after(CLOCK_JUMP_DETECTION_DELAY), host, SimEvent::ClockJump);
        }
        self
    }

    /// Sets a machine's load, in hundredths.
    pub fn set_load(&mut self, host: usize, load_hundredths: u32) -> &mut Self {
        self.hosts[host].facts.load.load1_hundredths = Some(load_hundredths);
        self
    }

    /// Sends a message that requests or supplies missed history. Simulated hosts keep no history, so the test does.
    pub fn send_backfill(&mut self, host: usize, to: NodeId, message: BackfillMessage) {
        self.hosts[host].send_raw(&mut self.world, Destination::Member(to), Message::Past(message));
    }

    /// The history messages that `host` has received since the last call, with their senders.
    pub fn take_backfill(&mut self, host: usize) -> Vec<(NodeId, BackfillMessage)> {
        self.world.backfill.remove(&host).unwrap_or_default()
    }

    /// Starts a job on every host at a random time within `duration`, which sets the load to this value in hundredths.
    pub fn start_job_on_all_hosts(&mut self, duration: Duration, load_hundredths: u32) -> &mut Self {
        for host in 0..self.hosts.len() {
            let start_time = self.world.now.after(self.world.rng.duration_below(duration));
            self.world.schedule(start_time, host, SimEvent::SetLoad(load_hundredths));
        }
        self
    }

    /// Sets a machine's core count.
    pub fn set_cores(&mut self, host: usize, cores: Option<u32>) -> &mut Self {
        self.hosts[host].facts.cores = cores;
        self
    }

    /// Sets the facts that a machine reports.
    pub fn set_facts(&mut self, host: usize, facts: HostFacts) -> &mut Self {
        self.hosts[host].facts = facts;
        self
    }

    /// Sets whether a machine accepts work.
    pub fn set_available(&mut self, host: usize, is_available: bool) -> &mut Self {
        self.hosts[host].facts.refuses_new_jobs = !is_available;
        self
    }

    /// Partitions the first `count` hosts from the others.
    pub fn partition(&mut self, count: usize) -> &mut Self {
        for (host, partition) in self.world.network.partition_by_host.iter_mut().enumerate() {
            *partition = u32::from(host >= count);
        }
        self
    }

    /// Moves a host to a partition, where it hears only that partition's hosts. All hosts start in partition 0.
    pub fn move_to_partition(&mut self, host: usize, partition: u32) -> &mut Self {
        self.world.network.partition_by_host[host] = partition;
        self
    }

    /// Removes all partitions, blocks, firewalls and per-host packet loss.
    pub fn heal_network(&mut self) -> &mut Self {
        self.world.network.partition_by_host.iter_mut().for_each(|partition| *partition = 0);
        self.world.network.blocked_links.clear();
        self.world.network.hosts_dropping_inbound.clear();
        self.world.network.firewalled_hosts.clear();
        self.world.network.host_loss_percent.clear();
        self
    }

    /// Blocks traffic from one host to the other, in that direction only.
    pub fn block_one_way(&mut self, from: usize, to: usize) -> &mut Self {
        self.world.network.blocked_links.insert((from, to));
        self
    }

    /// Blocks traffic between these hosts in both directions.
    pub fn cut_link(&mut self, first: usize, second: usize) -> &mut Self {
        self.block_one_way(first, second).block_one_way(second, first)
    }

    /// Puts this host behind a stateful firewall, which admits only replies.
    pub fn add_stateful_firewall(&mut self, host: usize) -> &mut Self {
        self.world.network.firewalled_hosts.insert(host);
        self
    }

    /// Drops all traffic to this host.
    pub fn drop_inbound(&mut self, host: usize) -> &mut Self {
        self.world.network.hosts_dropping_inbound.insert(host);
        self
    }

    /// Sets the packet loss in percent.
    pub fn set_packet_loss(&mut self, percent: u32) -> &mut Self {
        self.world.network.loss_percent = percent;
        self
    }

    /// Sets an additional packet loss, in percent, for traffic to and from this host.
    pub fn set_host_packet_loss(&mut self, host: usize, percent: u32) -> &mut Self {
        self.world.network.host_loss_percent.insert(host, percent);
        self
    }

    /// Reloads a machine's valid_ips.txt.
    pub fn reload_allowed_networks(&mut self, host: usize, allowed_networks: NetworkList) -> &mut Self {
        self.hosts[host].config.allowed_networks = allowed_networks;
        self.hosts[host].reload(&mut self.world);
        self
    }

    /// Drains or undrains a machine.
    pub fn drain(&mut self, host: usize, reason: Option<&str>) -> &mut Self {
        let facts = &mut self.hosts[host].facts;
        *facts = HostFacts { refuses_new_jobs: false, metadata_facts: OptionalFacts::default(), ..facts.clone() };
        if let Some(reason) = reason {
            Drain::new("ada", reason, 0, None).add_to_facts(facts);
        }
        let facts = facts.clone();
        self.broadcast_facts(host, facts)
    }

    /// Sets the facts that a machine reports and broadcasts them immediately.
    pub fn broadcast_facts(&mut self, host: usize, facts: HostFacts) -> &mut Self {
        self.hosts[host].facts = facts;
        self.hosts[host].step(&mut self.world, NodeInput::LocalStateChanged);
        self
    }

    /// Sends a request for a reservation from a client on `host`. Returns the answer if one has arrived.
    pub fn claim(&mut self, host: usize, outgoing: &OutgoingClaim) -> Option<ClaimAnswer> {
        self.hosts[host].claim(&mut self.world, outgoing)
    }

    /// Reloads the machine's labels, as on SIGHUP.
    pub fn reload_labels(&mut self, host: usize, labels: Vec<Label>) -> &mut Self {
        self.hosts[host].labels = labels;
        self.hosts[host].reload(&mut self.world);
        self
    }

    /// Replaces the machine at this address with one of this name, on which nothing runs yet.
    ///
    /// # Panics
    /// If `name` is not a valid host name.
    pub fn replace_machine(&mut self, host: usize, name: &str) -> &mut Self {
        self.hosts[host].kill_daemon();
        self.hosts[host].custom_name = Some(name.parse().expect("a valid host name"));
        self
    }

    /// Sets the seed hosts of a machine for its next start.
    pub fn set_seeds(&mut self, host: usize, seeds: &[usize]) -> &mut Self {
        self.hosts[host].config.seeds = seeds.iter().map(|seed| self.hosts[*seed].address).collect();
        self
    }
}
