//! Simulates a very large network as a few *fully simulated* hosts, which run the real protocol, among cheap traffic
//! *generators*. Host names and traffic counters call the generators "stand-ins".
//!
//! In the real protocol, hosts form *groups* by the first bits of their ids. Once per report interval T, a host sends
//! its report in a *handover* to one *relay* in each group, and the relay passes the reports on to its group in
//! a *bundle*. A host's *watchers* are the next three hosts on the ring of ids. See `docs/internals/gossip.md`.
//!
//! A generator has a real session, metadata and reports, but no host table. It produces the traffic that fully
//! simulated hosts would see:
//!
//! - Every T it sends a report to a fixed relay in each group. A fully simulated relay gets an encrypted datagram; a
//!   generator queues the report and after T / 4 sends a bundle to the fully simulated hosts in its group.
//! - It relays the reports of fully simulated hosts in the same way.
//! - It sends heartbeats to its fully simulated watchers, and answers probes.
//!
//! Traffic between generators and their metadata repair are omitted. There is no packet loss and no host fails.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::gossip::NodeInput;
use crate::cluster::session::{DecryptedDatagram, Keyring, Session};
use crate::facts::{HostFacts, Load};
use crate::model::{
    Age, Aged, Destination, Endpoint, HostMetadata, Inquiry, Member, Message, NodeId, Record, Report, Sender,
    SessionId, Timestamp, Urgency, Verdict, Version,
};

use super::fleet::{Fleet, PORT, address_of};
use super::host::source_address;
use super::measure::HostTableStatistics;
use super::neighbours::NeighbourTable;
use super::network::{HostTraffic, Network};
use super::world::{SimEvent, World};

/// The relay's batching delay, and the heartbeat period at T >= 2.4 s, as in `gossip`.
const ROUTINE_BATCHES_PER_INTERVAL: u32 = 4;
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(2_400);
const WATCHERS_PER_HOST: usize = 3;

/// Metadata records per message when the fully simulated hosts are initialised.
const RECORDS_PER_MESSAGE: usize = 100;

/// Fully simulated hosts and traffic generators. Every host has a *number*, and a generator also has an *index* in
/// `generators`. With 4 fully simulated hosts, numbered 0 to 3, the generator at index 0 has number 4.
#[derive(Debug)]
pub struct HybridFleet {
    fleet: Fleet,
    generators: Vec<TrafficGenerator>,
    topology: ClusterTopology,
}

/// The ids, groups and latest reports of all hosts. The generators share this instead of keeping host tables.
#[derive(Debug)]
struct ClusterTopology {
    interval: Duration,
    prefix_bits: u8,
    /// The groups that have a fully simulated host.
    groups: Vec<PrefixGroup>,
    group_index_by_host: BTreeMap<usize, usize>,
    ids: Vec<NodeId>,
    host_number_by_id: BTreeMap<NodeId, usize>,
    /// The reports of fully simulated hosts, as their relays received them.
    received_reports: BTreeMap<NodeId, (Report, Timestamp)>,
    /// Each generator's latest report and its creation time, in order of host number.
    generated_reports: Vec<(Report, Timestamp)>,
    fully_simulated_count: usize,
}

#[derive(Debug, Default)]
struct PrefixGroup {
    members: Vec<usize>,
    fully_simulated_hosts: Vec<usize>,
}

#[derive(Debug)]
struct TrafficGenerator {
    number: usize,
    address: SocketAddr,
    session: Session,
    /// Its relay in each group that has a fully simulated host.
    relays: Vec<usize>,
    next_report_at: Timestamp,
    next_batch_at: Option<Timestamp>,
    queue: Vec<NodeId>,
    fully_simulated_watchers: Vec<NodeId>,
    next_heartbeat_at: Timestamp,
    /// The earliest scheduled deadline event.
    next_deadline_at: Option<Timestamp>,
}

impl HybridFleet {
    /// Creates `fully_simulated_count` converged hosts and `generator_count` generators. `prefix_bits` is the group
    /// prefix length.
    #[must_use]
    pub fn new(
        seed: u64,
        fully_simulated_count: usize,
        generator_count: usize,
        interval: Duration,
        prefix_bits: u8,
    ) -> Self {
        let mut fleet = Fleet::new(seed).interval(interval).hosts(fully_simulated_count);
        fleet.run(Duration::from_secs(15));

        let ids: Vec<NodeId> = (0..fully_simulated_count + generator_count)
            .map(|number| NodeId::derive(address_of(number), PORT, 0))
            .collect();
        let mut topology = ClusterTopology {
            interval,
            prefix_bits,
            groups: Vec::new(),
            group_index_by_host: BTreeMap::new(),
            received_reports: BTreeMap::new(),
            generated_reports: Vec::new(),
            fully_simulated_count,
            host_number_by_id: ids.iter().enumerate().map(|(number, id)| (*id, number)).collect(),
            ids,
        };
        topology.form_groups();

        let mut hybrid = Self { fleet, generators: Vec::with_capacity(generator_count), topology };
        let members: Vec<Member> = (0..fully_simulated_count).filter_map(|host| hybrid.fleet.member(host)).collect();
        let mut metadata_records = Vec::with_capacity(generator_count);
        for number in fully_simulated_count..fully_simulated_count + generator_count {
            let metadata = hybrid.add_generator(number, &members);
            metadata_records.push(metadata);
        }

        hybrid.preload_tables(&metadata_records);
        hybrid
    }

    fn add_generator(&mut self, number: usize, members: &[Member]) -> HostMetadata {
        let world = &mut self.fleet.world;
        let address = SocketAddr::new(address_of(number), PORT);
        let id = SessionId::from_entropy(world.rng.next_u64());

        let keys = Keyring::for_open_network("peermon");
        let key_ids = keys.key_ids();
        let mut session = Session::new(world.now, "peermon", keys, Default::default(), 1_200, id);
        for member in members {
            session.add_member(world.now, member.clone());
        }

        world.hosts_by_address.entry(address.ip()).or_default().push(number);
        world.traffic.push(HostTraffic::default());
        world.neighbours.push(NeighbourTable::default());
        world.network.partition_by_host.push(0);

        let next_report_at = world.now.after(world.rng.duration_below(self.topology.interval));
        world.schedule(next_report_at, number, SimEvent::Deadline);
        let version = Version { incarnation: 1_800_000_000, sequence: 1 };
        self.topology.generated_reports.push((report(self.topology.ids[number], version), world.now));

        let relays =
            self.topology.groups.iter().map(|group| world.rng.choose(&group.members).copied().unwrap_or(number));
        let generator = TrafficGenerator {
            number,
            address,
            session,
            relays: relays.collect(),
            next_report_at,
            next_batch_at: None,
            queue: Vec::new(),
            fully_simulated_watchers: self.topology.fully_simulated_watchers(number),
            next_heartbeat_at: next_report_at,
            next_deadline_at: Some(next_report_at),
        };
        self.generators.push(generator);

        HostMetadata {
            id: self.topology.ids[number],
            version,
            name: format!("stand-in-{number}").parse().expect("letters, hyphens and digits"),
            endpoint: Endpoint { address: address.ip(), port: PORT, salt: 0 },
            more_addresses: Vec::new(),
            session: id,
            key_ids,
            interval: Age::from_duration(self.topology.interval),
            collector: false,
            signed: None,
            slow: HostFacts {
                cores: Some(8),
                memory_total_mib: Some(15_900),
                uptime_seconds: Some(86_400),
                software: "2.0.0".into(),
                ..HostFacts::default()
            }
            .encode_metadata(),
        }
    }

    /// Gives all metadata records and first reports to the fully simulated hosts. It also fakes each generator's
    /// *welcome*, the handshake reply that verifies its address.
    fn preload_tables(&mut self, metadata_records: &[HostMetadata]) {
        let Some(first) = metadata_records.first() else { return };
        let sender = Sender { address: first.endpoint.socket(), session: first.session, member: None };
        let now = self.fleet.world.now;

        for host in 0..self.topology.fully_simulated_count {
            for batch in metadata_records.chunks(RECORDS_PER_MESSAGE) {
                let mut records = Vec::with_capacity(2 * batch.len());
                for metadata in batch {
                    let version = metadata.version;
                    records.push(Aged::new(now, now, Record::Card(Box::new(metadata.clone()))));
                    records.push(Aged::new(now, now, Record::Report(report(metadata.id, version))));
                }
                let input =
                    NodeInput::Received { sender, queue_delay: Duration::ZERO, message: Message::Found { records } };
                self.fleet.hosts[host].step(&mut self.fleet.world, input);

                for metadata in batch {
                    let welcome =
                        NodeInput::WelcomeReceived { address: metadata.endpoint.socket(), session: metadata.session };
                    self.fleet.hosts[host].step(&mut self.fleet.world, welcome);
                }
            }
        }
    }

    /// Advances time by `duration`.
    pub fn run(&mut self, duration: Duration) {
        let end = self.fleet.world.now.after(duration);
        while let Some((host, event)) = self.fleet.world.next_event_until(end) {
            match host.checked_sub(self.topology.fully_simulated_count) {
                None => self.fleet.hosts[host].handle_event(&mut self.fleet.world, event),
                Some(index) => self.handle_event(index, event),
            }
        }
        self.fleet.world.now = end;
    }

    /// Samples the ages, in T, of all entries in the tables of the fully simulated hosts.
    pub fn sample_report_ages(&self, statistics: &mut HostTableStatistics) {
        // `false`: no host is monitor-only.
        let live_ids = self.topology.ids.iter().copied().map(|id| (id, false)).collect();
        statistics.sample_host_pairs(&self.fleet, self.topology.interval, &live_ids, self.fleet.live_hosts());
    }

    /// The total traffic of the fully simulated hosts.
    #[must_use]
    pub fn traffic(&self) -> HostTraffic {
        (0..self.topology.fully_simulated_count)
            .map(|host| self.fleet.traffic(host))
            .fold(HostTraffic::default(), |sum, traffic| sum.sum_with(&traffic))
    }

    pub(super) fn network_mut(&mut self) -> &mut Network {
        &mut self.fleet.world.network
    }

    /// As [`Fleet::reset_counters`].
    pub fn reset_counters(&mut self) {
        self.fleet.reset_counters();
    }

    /// The fully simulated hosts.
    #[must_use]
    pub fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    fn handle_event(&mut self, index: usize, event: SimEvent) {
        let generators = &mut self.generators;
        let world = &mut self.fleet.world;
        let topology = &mut self.topology;

        match event {
            SimEvent::Arrival { from, to, bytes } => {
                let generator = &mut generators[index];
                match generator.session.decrypt_incoming(world.now, from, &bytes) {
                    Ok(DecryptedDatagram::Message { sender, message }) => {
                        generator.handle_message(world, topology, &sender, message)
                    }
                    Ok(DecryptedDatagram::Hello { reply }) => world.send(generator.number, "welcome", to, from, reply),
                    Ok(DecryptedDatagram::Welcome { .. }) | Err(_) => {}
                }
            }
            SimEvent::Deadline => {
                if generators[index].next_deadline_at.is_some_and(|deadline| deadline <= world.now) {
                    generators[index].next_deadline_at = None;
                }
                if generators[index].next_report_at <= world.now {
                    publish_report(generators, index, world, topology);
                }
                generators[index].run(world, topology);
            }
            SimEvent::PortUnreachable { .. } | SimEvent::Start | SimEvent::ClockJump | SimEvent::SetLoad(_) => {}
        }
    }
}

/// Makes a generator's next report, and passes it to one relay in each group.
fn publish_report(
    generators: &mut [TrafficGenerator],
    index: usize,
    world: &mut World,
    topology: &mut ClusterTopology,
) {
    let number = generators[index].number;
    let (latest, created_at) = &mut topology.generated_reports[index];
    *latest = Report { version: latest.version.next().unwrap_or_default(), ..latest.clone() };
    *created_at = world.now;
    let id = latest.id;
    let record = Aged { age: Age::default(), value: Record::Report(latest.clone()) };
    generators[index].next_report_at = world.now.after(world.rng.jitter(topology.interval, 5));

    // A generator is its own relay in its group. The subtraction turns a number into an index, and gives `None` for a
    // fully simulated relay.
    let local_group = topology.group_index_by_host.get(&number).copied();
    for group in 0..topology.groups.len() {
        let relay = if local_group == Some(group) { number } else { generators[index].relays[group] };
        match relay.checked_sub(topology.fully_simulated_count) {
            Some(relay) => generators[relay].queue_report_for_relay(world, topology, id),
            None => {
                let message = Message::Handover {
                    bits: topology.prefix_bits,
                    urgency: Urgency::Routine,
                    records: vec![record.clone()],
                };
                generators[index].send(world, Destination::Member(topology.ids[relay]), &message);
            }
        }
    }
}

impl TrafficGenerator {
    fn queue_report_for_relay(&mut self, world: &mut World, topology: &ClusterTopology, id: NodeId) {
        self.queue.push(id);
        if self.next_batch_at.is_none() {
            self.next_batch_at = Some(world.now.after(topology.interval / ROUTINE_BATCHES_PER_INTERVAL));
            self.schedule(world);
        }
    }

    /// Sends the bundle and the heartbeats that are due. A bundle includes this generator's own report.
    fn run(&mut self, world: &mut World, topology: &ClusterTopology) {
        if self.next_batch_at.is_some_and(|deadline| deadline <= world.now) {
            self.next_batch_at = None;
            let mut ids = std::mem::take(&mut self.queue);
            ids.push(topology.ids[self.number]);
            ids.sort_unstable();
            ids.dedup();
            let records: Vec<Aged<Record>> =
                ids.iter().filter_map(|id| topology.latest_report(world.now, *id)).collect();

            let fully_simulated_hosts = topology
                .group_index_by_host
                .get(&self.number)
                .map(|group| topology.groups[*group].fully_simulated_hosts.clone());
            for host in fully_simulated_hosts.unwrap_or_default() {
                self.send(
                    world,
                    Destination::Member(topology.ids[host]),
                    &Message::Bundle { records: records.clone() },
                );
            }
        }

        if self.next_heartbeat_at <= world.now && !self.fully_simulated_watchers.is_empty() {
            self.next_heartbeat_at = world.now.after(HEARTBEAT_PERIOD);
            for watcher in self.fully_simulated_watchers.clone() {
                self.send(world, Destination::Member(watcher), &Message::Heartbeat);
            }
        }

        self.schedule(world);
    }

    fn schedule(&mut self, world: &mut World) {
        let heartbeat_deadline = (!self.fully_simulated_watchers.is_empty()).then_some(self.next_heartbeat_at);
        let deadline =
            [self.next_batch_at, heartbeat_deadline].into_iter().flatten().fold(self.next_report_at, Timestamp::min);
        let deadline = deadline.max(world.now);
        if self.next_deadline_at.is_none_or(|next_deadline_at| deadline < next_deadline_at) {
            self.next_deadline_at = Some(deadline);
            world.schedule(deadline, self.number, SimEvent::Deadline);
        }
    }

    fn handle_message(&mut self, world: &mut World, topology: &mut ClusterTopology, sender: &Sender, message: Message) {
        let Some(id) = sender.member else { return };
        let to = Destination::Member(id);

        match message {
            Message::Handover { records, .. } => {
                for Aged { age, value } in records {
                    if let Record::Report(report) = value
                        && report.id == id
                    {
                        let created_at = world.now.before(age.as_duration());
                        topology.received_reports.insert(id, (report, created_at));
                        self.queue_report_for_relay(world, topology, id);
                    }
                }
            }
            Message::Ping { token } => self.send(world, to, &Message::Pong { token }),
            Message::Inquire(Inquiry { token, .. }) | Message::RequestPing { token, .. } => {
                let reply = Message::Answer { token, verdict: Verdict::Alive };
                self.send(world, to, &reply);
            }
            Message::Look { known } => {
                // The sender lists the versions that it has, and asks for newer reports.
                let newer_reports = known.iter().filter_map(|known| {
                    let latest_report = topology.latest_report(world.now, known.id)?;
                    // Offer only reports that are older than T / 2. A real peer might not have received a younger one
                    // yet.
                    let has_reached_all_hosts = latest_report.age.as_duration() > topology.interval / 2;
                    (latest_report.value.version() > known.version && has_reached_all_hosts).then_some(latest_report)
                });
                let records: Vec<Aged<Record>> = newer_reports.collect();
                if !records.is_empty() {
                    self.send(world, to, &Message::Found { records });
                }
            }
            Message::Bundle { .. }
            | Message::Found { .. }
            | Message::CardHash { .. }
            | Message::Agree
            | Message::Busy
            | Message::Buckets { .. }
            | Message::AskCards { .. }
            | Message::WantCards { .. }
            | Message::Heartbeat
            | Message::Pong { .. }
            | Message::Answer { .. }
            | Message::YourVersion { .. }
            | Message::WakeUp(_)
            | Message::DetailedClaims(_)
            | Message::DetailedAnswers(_)
            | Message::JobList(_)
            | Message::Past(_) => {}
        }
    }

    fn send(&mut self, world: &mut World, to: Destination, message: &Message) {
        let Some(sealed) = self.session.seal(world.now, &to, message) else { return };
        let from = source_address(self.address, message.is_reply());
        for bytes in sealed.datagrams {
            world.send(self.number, "of stand-ins", from, sealed.to, bytes);
        }
    }
}

impl ClusterTopology {
    fn form_groups(&mut self) {
        let mut groups_by_prefix: BTreeMap<u64, PrefixGroup> = BTreeMap::new();
        for (number, id) in self.ids.iter().enumerate() {
            // An id has 48 bits.
            let group = groups_by_prefix.entry(id.as_u64() >> (48 - self.prefix_bits)).or_default();
            group.members.push(number);
            if number < self.fully_simulated_count {
                group.fully_simulated_hosts.push(number);
            }
        }

        self.groups = groups_by_prefix.into_values().filter(|group| !group.fully_simulated_hosts.is_empty()).collect();
        for (index, group) in self.groups.iter().enumerate() {
            self.group_index_by_host.extend(group.members.iter().map(|member| (*member, index)));
        }
    }

    /// The fully simulated hosts among the next three on the ring.
    fn fully_simulated_watchers(&self, number: usize) -> Vec<NodeId> {
        let distance = |id: NodeId| id.as_u64().wrapping_sub(self.ids[number].as_u64()) & ((1 << 48) - 1);
        let mut nearest_successors: Vec<(u64, usize)> = self
            .ids
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != number)
            .map(|(other, id)| (distance(*id), other))
            .collect();

        nearest_successors.select_nth_unstable(WATCHERS_PER_HOST);
        nearest_successors.truncate(WATCHERS_PER_HOST);
        nearest_successors
            .into_iter()
            .filter(|(_, other)| *other < self.fully_simulated_count)
            .map(|(_, other)| self.ids[other])
            .collect()
    }

    fn latest_report(&self, now: Timestamp, id: NodeId) -> Option<Aged<Record>> {
        let (report, created_at) = match self.received_reports.get(&id) {
            Some(received) => received,
            None => {
                self.generated_reports.get(self.host_number_by_id.get(&id)?.checked_sub(self.fully_simulated_count)?)?
            }
        };
        Some(Aged::new(now, *created_at, Record::Report(report.clone())))
    }
}

fn report(id: NodeId, version: Version) -> Report {
    let load = Load { load1_hundredths: Some(50), memory_available_mib: Some(12_000) };
    Report { id, version, card: 1, not_offered: false, link: None, quick: load.into() }
}
