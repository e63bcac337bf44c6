//! Drives hosts that `hosts.bash` creates from Rust: their daemons, and a bridge that can partition or drop traffic.
//!
//! No cleanup is needed: the namespaces disappear with their file descriptors, and the daemons die with the thread
//! that started them.

mod daemon;
mod host;
mod namespace;
mod wire;

use std::array;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::{Index, IndexMut};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use peermon::cluster::session::format_key_file;
use tempfile::TempDir;

pub use host::{Host, Metrics, binary};
pub use namespace::Namespace;
pub use wire::{Packet, Spoofer, Wiretap, flood};

/// The timeout if speed is not under test. It is shorter than the daemon's slow retries, which could hide a fault.
pub const TIMEOUT: Duration = Duration::from_secs(21);

/// The polling interval of [`Lab::wait_until`].
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The polling interval of [`Lab::assert_holds_for`].
const INVARIANT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout as a multiple of the target time. All hosts and all other tests may share two noisy cores.
const TIMEOUT_FACTOR: u32 = 3;

/// With more hosts, the kernel's neighbor table (1,024 entries, shared by all namespaces) would overflow. Static
/// entries do not count toward that limit.
const MAX_DYNAMIC_NEIGHBORS: usize = 20;

/// The address family of a lab's hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressFamily {
    V4,
    V6,
}

/// A host's outgoing traffic.
#[derive(Clone, Copy, Debug)]
pub struct TrafficCounters {
    pub bytes: u64,
    pub packets: u64,
}

/// Hosts, and the network between them.
#[derive(Debug)]
pub struct Lab {
    hosts: Vec<Host>,
    bridge: Namespace,
    _dir: TempDir,
}

impl Lab {
    /// Creates `count` hosts with IPv4 addresses. No daemon is started.
    pub fn new(count: usize) -> Self {
        Self::with_family(count, AddressFamily::V4)
    }

    /// Creates `count` hosts with addresses of this family. No daemon is started.
    pub fn with_family(count: usize, family: AddressFamily) -> Self {
        let dir = tempfile::Builder::new().prefix("lab").tempdir().expect("a temporary directory can be created");
        let script = topology_script(count, family);
        let (bridge, networks) = Namespace::from_hosts_script(&script, count, &dir.path().join("namespaces"));
        let hosts = networks.into_iter().enumerate();
        let hosts = hosts.map(|(index, network)| Self::create_host(index, family, network, &dir)).collect();
        let lab = Self { hosts, bridge, _dir: dir };
        if count > MAX_DYNAMIC_NEIGHBORS {
            lab.add_static_neighbors();
        }
        lab
    }

    /// Creates `count` hosts that use the first `seeds` of them as seeds. No daemon is started.
    pub fn seeded(count: usize, seeds: usize) -> Self {
        let lab = Self::new(count);
        lab.set_seeds(seeds);
        lab
    }

    /// Like [`Self::seeded`], but also starts the daemons and waits until they converge.
    #[track_caller]
    pub fn converged(count: usize, seeds: usize) -> Self {
        let mut lab = Self::seeded(count, seeds);
        lab.converge();
        lab
    }

    fn create_host(index: usize, family: AddressFamily, network: Namespace, dir: &TempDir) -> Host {
        let number = u16::try_from(index + 1).expect("the host count fits in u16");
        let metrics = Metrics {
            load: f64::from(number) * 0.25,
            cores: 4 << (number % 4),
            memory_total_mib: 16_384,
            memory_available_mib: 1_024 + 100 * u32::from(number),
            uptime_seconds: 1_000 * u64::from(number),
        };
        let name = format!("host-{number}");
        let host_dir = dir.path().join(&name);
        Host::new(name, host_address(index, family), network, host_dir, metrics)
    }

    fn add_static_neighbors(&self) {
        for host in &self.hosts {
            let mut commands = String::new();
            for (index, other) in self.hosts.iter().enumerate().filter(|(_, other)| other.name != host.name) {
                let (address, mac) = (other.address, mac_address(index));
                writeln!(commands, "neigh add {address} lladdr {mac} dev eth0 nud permanent").unwrap();
            }
            host.network.ip(&commands);
        }
    }

    /// Makes the first `count` hosts the seeds of all hosts.
    pub fn set_seeds(&self, count: usize) {
        let seed_list: String = self.hosts[..count].iter().map(|host| format!("{}\n", host.address)).collect();
        for host in &self.hosts {
            host.write_config("machines.txt", &seed_list);
        }
    }

    /// Adds an interface `eth1` with this address to host `index`, on the same bridge.
    pub fn add_interface(&self, index: usize, address: &str) {
        let peer = self[index].network.path();
        self.bridge
            .ip(&format!("link add q{index} type veth peer name eth1 netns {peer}\nlink set q{index} master br0 up\n"));
        self[index].network.ip(&format!("address add {address} dev eth1\nlink set eth1 up\n"));
    }

    /// Sets the MTU of all links.
    pub fn set_mtu(&self, bytes: u32) {
        for (index, host) in self.hosts.iter().enumerate() {
            self.bridge.ip(&format!("link set cable{index} mtu {bytes}\n"));
            host.network.ip(&format!("link set eth0 mtu {bytes}\n"));
        }
    }

    /// Captures all traffic between the hosts.
    pub fn wiretap(&self) -> Wiretap {
        Wiretap::new(&self.bridge)
    }

    /// The hosts.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// The hosts, mutably.
    pub fn hosts_mut(&mut self) -> &mut [Host] {
        &mut self.hosts
    }

    /// Starts all daemons. Returns the time at which the last one was started.
    pub fn start(&mut self) -> Instant {
        self.hosts.iter_mut().for_each(Host::start);
        Instant::now()
    }

    /// Starts all daemons and waits until they converge. Returns the time at which the last one was started.
    #[track_caller]
    pub fn converge(&mut self) -> Instant {
        self.converge_first(self.hosts.len())
    }

    /// Like [`Self::converge`], but starts only the first `count` daemons.
    #[track_caller]
    pub fn converge_first(&mut self, count: usize) -> Instant {
        self.hosts[..count].iter_mut().for_each(Host::start);
        let (started, all_hosts) = (Instant::now(), (0..count).collect::<Vec<_>>());
        self.wait_for("the hosts converge", |lab| lab.all_see_available(&all_hosts));
        started
    }

    /// Partitions the network into these groups. Hosts that are in no group stay connected to each other.
    pub fn partition(&self, groups: &[&[usize]]) {
        let mut commands = String::new();
        for (number, group) in (1..).zip(groups) {
            writeln!(commands, "link add br{number} type bridge mcast_snooping 0\nlink set br{number} up").unwrap();
            for index in *group {
                writeln!(commands, "link set cable{index} master br{number}").unwrap();
            }
        }
        self.bridge.ip(&commands);
    }

    /// Heals a partition into `groups` groups.
    pub fn heal_partition(&self, groups: usize) {
        let mut commands = String::new();
        for index in 0..self.hosts.len() {
            writeln!(commands, "link set cable{index} master br0").unwrap();
        }
        for number in 1..=groups {
            writeln!(commands, "link del br{number}").unwrap();
        }
        self.bridge.ip(&commands);
    }

    /// Drops this percentage of all packets.
    pub fn set_packet_loss(&self, percent: u8) {
        self.add_nft_rule(&format!("meta protocol {{ ip, ip6 }} numgen random mod 100 < {percent} counter drop"));
    }

    /// Adds an `nft` rule for traffic that crosses the bridge.
    pub fn add_nft_rule(&self, rule: &str) {
        let commands = format!(
            "add table bridge lab\n\
             add chain bridge lab passing {{ type filter hook forward priority 0; policy accept; }}\n\
             add rule bridge lab passing {rule}\n"
        );
        self.bridge.run_with_input("nft", &["-f", "-"], &commands);
    }

    /// Removes all rules added by [`Lab::add_nft_rule`].
    pub fn clear_nft_rules(&self) {
        self.bridge.run_with_input("nft", &["-f", "-"], "flush chain bridge lab passing\n");
    }

    /// The total packet count of all rules with a counter.
    pub fn counted_packets(&self) -> u64 {
        let listing = self.bridge.within(|| Command::new("nft").args(["list", "ruleset"]).output()).unwrap();
        let listing = String::from_utf8(listing.stdout).unwrap();
        let counts = listing.split("counter packets ").skip(1).map(|rest| rest.split(' ').next().unwrap());
        counts.map(|count| count.parse::<u64>().unwrap()).sum()
    }

    /// What each host has sent so far, ARP and Ethernet headers included.
    pub fn traffic(&self) -> Vec<TrafficCounters> {
        let listing = self.bridge.within(|| fs::read_to_string("/proc/thread-self/net/dev")).unwrap();
        let received = |index: usize| {
            let port = format!("cable{index}:");
            let line = listing.lines().find_map(|line| line.trim_start().strip_prefix(&port))?;
            let mut counters = line.split_whitespace().map_while(|counter| counter.parse().ok());
            Some(TrafficCounters { bytes: counters.next()?, packets: counters.next()? })
        };
        (0..self.hosts.len()).map(|index| received(index).expect("each host has a port")).collect()
    }

    /// Waits until `condition` holds, for at most [`TIMEOUT`].
    #[track_caller]
    pub fn wait_for(&self, description: &str, condition: impl FnMut(&Self) -> Result<(), String>) {
        self.wait_until(description, TIMEOUT / TIMEOUT_FACTOR, Instant::now(), condition);
    }

    /// Waits until host `index` has logged `text`, and returns its log. A daemon can answer before it has written a line.
    #[track_caller]
    pub fn wait_for_log(&self, index: usize, text: &str) -> String {
        self.wait_for("the line is logged", |lab| lab[index].has_logged(text));
        self[index].log()
    }

    /// Waits until `condition` holds, and returns the time elapsed since `since`.
    ///
    /// # Panics
    /// If that takes more than three times `target_time`.
    #[track_caller]
    pub fn wait_until(
        &self,
        description: &str,
        target_time: Duration,
        since: Instant,
        mut condition: impl FnMut(&Self) -> Result<(), String>,
    ) -> Duration {
        loop {
            // Read the clock first, because polling fifty hosts takes time too.
            let (elapsed, result) = (since.elapsed(), condition(self));
            match result {
                Ok(()) => {
                    eprintln!("{description}: after {elapsed:.2?}, target {target_time:.2?}");
                    return elapsed;
                }
                Err(error) if elapsed > target_time * TIMEOUT_FACTOR => {
                    panic!("{description}: timed out after {elapsed:.2?}, target {target_time:.2?}: {error}")
                }
                Err(_) => thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Polls `condition` for `duration`, and panics if it ever fails.
    #[track_caller]
    pub fn assert_holds_for(&self, duration: Duration, mut condition: impl FnMut(&Self) -> Result<(), String>) {
        let start = Instant::now();
        while start.elapsed() < duration {
            if let Err(error) = condition(self) {
                panic!("after {:.2?}: {error}", start.elapsed());
            }
            thread::sleep(INVARIANT_POLL_INTERVAL);
        }
    }

    /// Checks `condition` on every host whose daemon is running.
    pub fn check_each(&self, condition: impl Fn(&Host) -> Result<(), String>) -> Result<(), String> {
        let mut running = self.hosts.iter().filter(|host| host.is_running());
        running.try_for_each(|host| condition(host).map_err(|error| format!("{}: {error}", host.name)))
    }

    /// Checks that every running daemon currently lists exactly these hosts as available.
    pub fn all_see_available(&self, indices: &[usize]) -> Result<(), String> {
        let expected: BTreeSet<String> = indices.iter().map(|index| self[*index].name.clone()).collect();
        self.check_each(|host| {
            let available = host.available_hosts().map_err(|error| error.to_string())?;
            let missing: Vec<_> = expected.difference(&available).collect();
            let surplus: Vec<_> = available.difference(&expected).collect();
            if available == expected { Ok(()) } else { Err(format!("missing {missing:?}, unexpected {surplus:?}")) }
        })
    }
}

impl Index<usize> for Lab {
    type Output = Host;

    fn index(&self, index: usize) -> &Host {
        &self.hosts[index]
    }
}

impl IndexMut<usize> for Lab {
    fn index_mut(&mut self, index: usize) -> &mut Host {
        &mut self.hosts[index]
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if thread::panicking() {
            for host in &self.hosts {
                eprintln!("--- log of {}:\n{}", host.name, host.log());
            }
        }
    }
}

impl Namespace {
    /// Runs these `ip` commands in the namespace.
    #[track_caller]
    pub fn ip(&self, commands: &str) {
        self.run_with_input("ip", &["-batch", "-"], commands);
    }

    #[track_caller]
    fn run_with_input(&self, program: &str, args: &[&str], input: &str) {
        let mut command = Command::new(program);
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.within(|| command.spawn()).expect("the program is installed");
        child.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the program reads its input");
        let output = child.wait_with_output().expect("the program exits");
        assert!(output.status.success(), "{program}: {}\n{input}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Retries `operation` if a signal interrupts it.
pub fn retry_on_eintr<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match operation() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// The text of a key file, derived from `seed`.
pub fn key_file_text(seed: u8) -> String {
    let byte = |offset: usize| (offset as u8).wrapping_mul(37).wrapping_add(seed);
    format_key_file(&array::from_fn(byte))
}

/// Creates `count` hosts on the bridge `br0`, which is in the script's own namespace.
fn topology_script(count: usize, family: AddressFamily) -> String {
    let mut script = "create_bridge switch br0\n".to_owned();
    for index in 0..count {
        writeln!(script, "create_namespaces {index} host &").unwrap();
    }
    script.push_str("wait\n");
    for index in 0..count {
        let prefix_length = match family {
            AddressFamily::V4 => {
                // Avoid router and neighbor discovery, which would keep 50 hosts busy for a second.
                let switch = "/proc/sys/net/ipv6/conf/all/disable_ipv6";
                writeln!(script, "[ ! -w {switch} ] || run_on {index} sh -c 'echo 1 >{switch}'").unwrap();
                16
            }
            AddressFamily::V6 => 64,
        };
        let (address, mac) = (host_address(index, family), mac_address(index));
        writeln!(script, "connect_host {index} eth0 {address}/{prefix_length} switch br0 {mac}").unwrap();
    }
    script
}

fn host_address(index: usize, family: AddressFamily) -> IpAddr {
    let number = u16::try_from(index + 1).expect("the host count fits in u16");
    match family {
        AddressFamily::V4 => {
            let [high, low] = number.to_be_bytes();
            Ipv4Addr::new(10, 77, high, low).into()
        }
        AddressFamily::V6 => Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, number).into(),
    }
}

fn mac_address(index: usize) -> String {
    format!("02:77:00:00:{:02x}:{:02x}", index >> 8, index & 0xff)
}
