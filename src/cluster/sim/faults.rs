//! Fault injection: crashes, restarts, shutdowns, suspends, snapshots, clones, clock changes and partitions.

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::gossip::Input;
use crate::cluster::membership::Membership;
use crate::facts::{Drain, HostFacts};
use crate::model::{Claim, ClaimAnswer, Further, Label, NetworkList, Timestamp};

use super::fleet::{Fleet, address_of};
use super::host::{Power, SimHost};
use super::world::Happening;

/// The time within which a daemon notices a jump of its wall clock.
const JUMP_NOTICED: Duration = Duration::from_secs(1);

/// The smallest wall clock change that counts as a jump, in seconds.
const JUMP_MIN: i64 = 10;

/// The memory of a virtual machine at one moment.
#[derive(Clone, Debug)]
pub struct VmSnapshot {
    daemon: Option<Membership>,
    clock: Timestamp,
}

impl Fleet {
    /// Starts a machine's daemon now, killing any that is running.
    pub fn start(&mut self, host: usize) -> &mut Self {
        self.hosts[host].end();
        self.hosts[host].start(&mut self.world);
        self
    }

    /// Starts a machine's daemon after `span`, unless one is running then.
    pub fn start_after(&mut self, host: usize, span: Duration) -> &mut Self {
        self.world.schedule(self.world.now.after(span), host, Happening::Start);
        self
    }

    /// `kill -9`: the process is gone, and the machine reports the port as closed.
    pub fn kill(&mut self, host: usize) -> &mut Self {
        self.hosts[host].end();
        self
    }

    /// The machine loses power or its cable. If another machine has the same address, it gets all traffic from now on.
    pub fn crash(&mut self, host: usize) -> &mut Self {
        self.hosts[host].end();
        self.hosts[host].power = Power::Off;
        if let Some(there) = self.world.addresses.get_mut(&self.hosts[host].address.ip())
            && there.len() > 1
        {
            there.retain(|index| *index != host);
        }
        self
    }

    /// SIGTERM: the daemon announces its departure and exits.
    pub fn leave(&mut self, host: usize) -> &mut Self {
        self.hosts[host].step(&mut self.world, Input::Leave);
        self.hosts[host].end();
        self
    }

    /// The machine is suspended; its boot clock goes on.
    pub fn suspend(&mut self, host: usize) -> &mut Self {
        self.hosts[host].power = Power::Asleep;
        self
    }

    /// SIGSTOP: datagrams wait in the socket.
    pub fn stop(&mut self, host: usize) -> &mut Self {
        self.hosts[host].stopped = true;
        self
    }

    /// The machine wakes, or the process is continued.
    pub fn go_on(&mut self, host: usize) -> &mut Self {
        self.hosts[host].power = Power::On;
        self.hosts[host].go_on(&mut self.world);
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
    pub fn restore(&mut self, host: usize, snapshot: &VmSnapshot) -> &mut Self {
        let before = self.hosts[host].clock(self.world.now);
        let machine = &mut self.hosts[host];
        machine.end();
        machine.power = Power::On;
        machine.daemon = snapshot.daemon.clone();
        machine.boot_offset = snapshot.clock.as_micros() - self.world.now.as_micros();
        let behind = (before.as_micros() - snapshot.clock.as_micros()) / 1_000_000;
        machine.go_on(&mut self.world);
        self.notice_jump(host, behind)
    }

    /// Clones a running machine, including its memory, at a new address. Its daemon notices the address and any clock
    /// jump. Returns the clone's number.
    pub fn clone_machine(&mut self, host: usize) -> usize {
        let copy = self.add_host();
        let machine = self.copy_into(host, copy);
        let keys = machine.plan.keyring();
        let identity = machine.identity(&keys);
        self.hosts[copy].step(&mut self.world, Input::Moved(identity));
        copy
    }

    /// Clones a running machine at the same address. Each datagram for that address reaches one of the two. Returns the
    /// clone's number.
    pub fn clone_machine_with_address(&mut self, host: usize) -> usize {
        let copy = self.add_host();
        let address = self.hosts[host].address;
        self.copy_into(host, copy);
        self.set_address(copy, address);
        self.hosts[copy].go_on(&mut self.world);
        copy
    }

    /// Starts a second machine that was given the address of `host` by mistake. Returns its number.
    pub fn start_with_address_of(&mut self, host: usize) -> usize {
        let other = self.add_host();
        self.set_address(other, self.hosts[host].address);
        self.start(other);
        other
    }

    fn copy_into(&mut self, host: usize, copy: usize) -> &mut SimHost {
        let machine = self.hosts[host].clone();
        let there = &mut self.hosts[copy];
        there.become_copy_of(machine);
        there
    }

    /// The machine gets another address (DHCP), and its daemon notices.
    pub fn move_host(&mut self, host: usize) -> &mut Self {
        let spare = SocketAddr::new(address_of(self.hosts.len() + (1 << 16)), self.hosts[host].address.port());
        self.set_address(host, spare);
        let keys = self.hosts[host].plan.keyring();
        let identity = self.hosts[host].identity(&keys);
        self.hosts[host].step(&mut self.world, Input::Moved(identity));
        self
    }

    fn set_address(&mut self, host: usize, address: SocketAddr) {
        let before = self.hosts[host].address.ip();
        if let Some(there) = self.world.addresses.get_mut(&before) {
            there.retain(|index| *index != host);
        }
        self.world.addresses.entry(address.ip()).or_default().push(host);
        self.hosts[host].address = address;
    }

    /// Sets the wall clock of a machine; its boot clock goes on.
    pub fn step_wall_clock(&mut self, host: usize, seconds: i64) -> &mut Self {
        self.hosts[host].wall_offset += seconds;
        self.notice_jump(host, seconds)
    }

    fn notice_jump(&mut self, host: usize, seconds: i64) -> &mut Self {
        if seconds.abs() > JUMP_MIN {
            self.world.schedule(self.world.now.after(JUMP_NOTICED), host, Happening::ClockJump);
        }
        self
    }

    /// Sets a machine's load, in hundredths.
    pub fn set_load(&mut self, host: usize, hundredths: u32) -> &mut Self {
        self.hosts[host].figures.load.load1_hundredths = Some(hundredths);
        self
    }

    /// Starts a job on every host at a random time within `span`, which sets the load to this value in hundredths.
    pub fn start_job_everywhere(&mut self, span: Duration, hundredths: u32) -> &mut Self {
        for host in 0..self.hosts.len() {
            let at = self.world.now.after(self.world.dice.within(span));
            self.world.schedule(at, host, Happening::Load(hundredths));
        }
        self
    }

    /// Sets a machine's core count.
    pub fn set_cores(&mut self, host: usize, cores: Option<u32>) -> &mut Self {
        self.hosts[host].figures.cores = cores;
        self
    }

    /// Sets the facts that a machine reports.
    pub fn set_facts(&mut self, host: usize, facts: HostFacts) -> &mut Self {
        self.hosts[host].figures = facts;
        self
    }

    /// Sets whether a machine accepts work.
    pub fn set_offered(&mut self, host: usize, is_offered: bool) -> &mut Self {
        self.hosts[host].figures.not_offered = !is_offered;
        self
    }

    /// Partitions the first `count` hosts from the others.
    pub fn split(&mut self, count: usize) -> &mut Self {
        for (host, island) in self.world.network.islands.iter_mut().enumerate() {
            *island = u32::from(host >= count);
        }
        self
    }

    /// Moves a host to a partition, where it hears only that partition's hosts. All hosts start in partition 0.
    pub fn put_on_island(&mut self, host: usize, island: u32) -> &mut Self {
        self.world.network.islands[host] = island;
        self
    }

    /// Removes all partitions.
    pub fn heal(&mut self) -> &mut Self {
        self.world.network.islands.iter_mut().for_each(|island| *island = 0);
        self.world.network.blocked.clear();
        self.world.network.deaf.clear();
        self.world.network.answers_only.clear();
        self.world.network.bad_links.clear();
        self
    }

    /// Blocks traffic from one host to the other, in that direction only.
    pub fn block(&mut self, from: usize, to: usize) -> &mut Self {
        self.world.network.blocked.insert((from, to));
        self
    }

    /// Blocks traffic between these hosts in both directions.
    pub fn cut(&mut self, one: usize, other: usize) -> &mut Self {
        self.block(one, other).block(other, one)
    }

    /// Puts this host behind a stateful firewall, which admits only replies.
    pub fn close_to_questions(&mut self, host: usize) -> &mut Self {
        self.world.network.answers_only.insert(host);
        self
    }

    /// Drops all traffic to this host.
    pub fn deafen(&mut self, host: usize) -> &mut Self {
        self.world.network.deaf.insert(host);
        self
    }

    /// Sets the packet loss in percent.
    pub fn lose(&mut self, percent: u32) -> &mut Self {
        self.world.network.loss = percent;
        self
    }

    /// Sets an additional packet loss, in percent, for traffic to and from this host.
    pub fn lose_at(&mut self, host: usize, percent: u32) -> &mut Self {
        self.world.network.bad_links.insert(host, percent);
        self
    }

    /// Reloads a machine's valid_ips.txt.
    pub fn reload_valid(&mut self, host: usize, valid: NetworkList) -> &mut Self {
        self.hosts[host].plan.valid = valid;
        self.hosts[host].reload(&mut self.world);
        self
    }

    /// Drains or undrains a machine.
    pub fn drain(&mut self, host: usize, reason: Option<&str>) -> &mut Self {
        let figures = &mut self.hosts[host].figures;
        *figures = HostFacts { not_offered: false, more_slow: Further::default(), ..figures.clone() };
        reason.into_iter().for_each(|reason| Drain::new("ada", reason, 0, None).tell(figures));
        let figures = figures.clone();
        self.restate(host, figures)
    }

    /// Sets the facts that a machine reports and broadcasts them immediately.
    pub fn restate(&mut self, host: usize, facts: HostFacts) -> &mut Self {
        self.hosts[host].figures = facts;
        self.hosts[host].step(&mut self.world, Input::Restate);
        self
    }

    /// Sends `claim` from a client on `host` to `target`. Returns the answer if one has arrived.
    pub fn claim(&mut self, host: usize, target: usize, claim: Claim) -> Option<ClaimAnswer> {
        let to = self.id(target);
        self.hosts[host].claim(&mut self.world, to, claim)
    }

    /// Reloads the machine's labels, as on SIGHUP.
    pub fn relabel(&mut self, host: usize, labels: Vec<Label>) -> &mut Self {
        self.hosts[host].labels = labels;
        self.hosts[host].reload(&mut self.world);
        self
    }

    /// Another machine, of this name, has the address from now on: nothing runs on it yet.
    ///
    /// # Panics
    /// Where `name` is no name of a host.
    pub fn replace_machine(&mut self, host: usize, name: &str) -> &mut Self {
        self.hosts[host].end();
        self.hosts[host].called = Some(name.parse().expect("the test names a host"));
        self
    }

    /// Sets the seed hosts of a machine for its next start.
    pub fn set_seeds(&mut self, host: usize, seeds: &[usize]) -> &mut Self {
        self.hosts[host].plan.seeds = seeds.iter().map(|seed| self.hosts[*seed].address).collect();
        self
    }
}
