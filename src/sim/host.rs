//! A simulated host: its clocks, its socket and an event loop around the daemon's [`Membership`].
//!
//! `Membership` is the real protocol state machine, which does no I/O. A `SimHost` feeds it the events that the shared
//! `World` schedules, and performs its actions on the simulated network.
//!
//! A host can also imitate a *newer version*. It then sends metrics and records that this version does not know, so
//! that tests can check that other hosts relay them unchanged.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::gossip::{HOSTS_MAX, Identity, NodeInput, Settings};
use crate::cluster::membership::{
    IoAction, Membership, ReceiveOutcome, StartParams, Transmission, TransmitContent, TransmitSource,
};
use crate::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring};
use crate::facts::{HostFacts, Load};
use crate::model::{
    Age, Aged, Body, ClaimAnswer, Destination, Endpoint, HostName, Label, Message, NetworkList, NodeId, Record,
    Timestamp, UnknownRecord, Version,
};
use crate::scheduler::reservation::forwarder::OutgoingClaim;

use super::byzantine::RelayBehaviour;
use super::world::{SimEvent, World};

/// The datagrams that a socket holds while its process is stopped: Linux's default buffer of 208 KiB, divided by the
/// charge for a small datagram.
const SOCKET_QUEUE_MAX: usize = 256;

/// The initial Unix time of the wall clocks.
const WALL_CLOCK_START_SECONDS: i64 = 1_800_000_000;

/// The extra data of a newer version: a report fact with this number, a metadata fact with the next, and a record of
/// this kind.
pub(super) const NEWER_VERSION_EXTENSION_ID: u32 = 77;
/// Canonical CBOR: an array of one text.
pub(super) const NEWER_VERSION_PAYLOAD: &[u8] = &[0x81, 0x63, b'n', b'e', b'w'];

/// A machine's power state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PowerState {
    On,
    /// It is suspended: its clock goes on, datagrams are lost.
    Suspended,
    /// It is off: datagrams sent to it are lost, without an ICMP error.
    Off,
}

/// How a daemon is started.
#[derive(Clone, Debug)]
pub(super) struct HostConfig {
    pub interval: Duration,
    pub is_monitor_only: bool,
    /// Whether it sends data that this version does not understand.
    pub is_newer_version: bool,
    pub seeds: Vec<SocketAddr>,
    pub allowed_networks: NetworkList,
    pub network: String,
    /// The cluster keys, or `None` for an open network.
    pub keys: Option<Keyring>,
    pub max_datagram: usize,
    /// Whether it signs its records.
    pub signs_records: bool,
    pub relay_behaviour: RelayBehaviour,
}

/// The extra data that one newer host has received from another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NewerVersionData {
    /// The version and the unknown fact of its relayed report.
    pub report: Option<(Version, Body)>,
    /// The same for its relayed record of the unknown kind.
    pub unknown_kind_record: Option<(Version, Body)>,
    /// How many records of the unknown kind came from that host itself.
    pub direct_unknown_record_count: u32,
}

/// One machine.
#[derive(Clone, Debug)]
pub(super) struct SimHost {
    pub index: usize,
    pub address: SocketAddr,
    pub config: HostConfig,
    pub daemon: Option<Membership>,
    pub power_state: PowerState,
    /// Its process is stopped (SIGSTOP): datagrams wait in the socket.
    pub is_process_stopped: bool,
    /// A SIGHUP arrived while it was stopped or suspended.
    is_sighup_pending: bool,
    pub facts: HostFacts,
    /// Its name, if that is not derived from its number, and its labels.
    pub custom_name: Option<HostName>,
    pub labels: Vec<Label>,
    /// The offsets of this machine's clocks from virtual time.
    pub boot_clock_offset: i64,
    pub wall_clock_offset: i64,
    /// The extra data received from newer hosts, if this is one.
    pub newer_version_data: BTreeMap<NodeId, NewerVersionData>,
    socket_queue: VecDeque<(Timestamp, SocketAddr, SocketAddr, Vec<u8>)>,
    /// The earliest scheduled deadline event.
    next_deadline_at: Option<Timestamp>,
}

impl SimHost {
    pub fn new(index: usize, address: SocketAddr, config: HostConfig, boot_clock_offset: i64) -> Self {
        let mut facts = HostFacts {
            load: Load { load1_hundredths: Some(50), memory_available_mib: Some(12_000) },
            cores: Some(8),
            memory_total_mib: Some(15_900),
            uptime_seconds: Some(86_400),
            ..HostFacts::default()
        };
        if config.is_newer_version {
            facts.report_facts.put(NEWER_VERSION_EXTENSION_ID, NEWER_VERSION_PAYLOAD);
            facts.metadata_facts.put(NEWER_VERSION_EXTENSION_ID + 1, NEWER_VERSION_PAYLOAD);
        }

        Self {
            index,
            address,
            config,
            daemon: None,
            power_state: PowerState::On,
            is_process_stopped: false,
            is_sighup_pending: false,
            facts,
            custom_name: None,
            labels: Vec::new(),
            boot_clock_offset,
            wall_clock_offset: 0,
            newer_version_data: BTreeMap::new(),
            socket_queue: VecDeque::new(),
            next_deadline_at: None,
        }
    }

    /// Copies the memory, settings and clocks of another machine, keeping the number and address.
    pub fn copy_state_from(&mut self, machine: Self) {
        *self = Self {
            index: self.index,
            address: self.address,
            socket_queue: VecDeque::new(),
            next_deadline_at: None,
            ..machine
        };
    }

    /// Whether its daemon is running and able to send.
    pub fn is_up(&self) -> bool {
        self.daemon.is_some() && self.power_state == PowerState::On && !self.is_process_stopped
    }

    /// This machine's clock.
    pub fn clock(&self, now: Timestamp) -> Timestamp {
        Timestamp::from_micros(now.as_micros() + self.boot_clock_offset)
    }

    /// This machine's wall clock as Unix time.
    pub fn wall_seconds(&self, now: Timestamp) -> u64 {
        u64::try_from(WALL_CLOCK_START_SECONDS + now.as_micros() / 1_000_000 + self.wall_clock_offset).unwrap_or(0)
    }

    pub fn name(&self) -> HostName {
        let default_name = || format!("host-{}", self.index).parse().expect("letters, a hyphen and digits");
        self.custom_name.clone().unwrap_or_else(default_name)
    }

    pub fn identity(&self, keys: &Keyring) -> Identity {
        Identity {
            name: self.name(),
            endpoint: Endpoint { address: self.address.ip(), port: self.address.port(), salt: 0 },
            extra_addresses: Vec::new(),
            encoded_metadata: HostFacts {
                labels: self.labels.clone(),
                software: "2.0.0".into(),
                ..HostFacts::default()
            }
            .encode_metadata(),
            key_ids: keys.key_ids(),
        }
    }

    /// Starts a daemon with a new incarnation and session.
    pub fn start(&mut self, world: &mut World) {
        let now = self.clock(world.now);
        let session = world.generate_keys(self.config.signs_records);
        let keys = self.config.keyring();
        let settings = Settings {
            interval: self.config.interval,
            is_monitor_only: self.config.is_monitor_only,
            allowed_networks: self.config.allowed_networks.clone(),
            hosts_max: HOSTS_MAX,
            max_datagram_bytes: self.config.max_datagram,
        };
        let identity = self.identity(&keys);
        let start_params =
            StartParams { keys: session, wall_seconds: self.wall_seconds(world.now), seed: world.rng.next_u64() };

        self.power_state = PowerState::On;
        self.is_process_stopped = false;
        self.daemon = Some(Membership::new(now, settings, identity, &self.config.network, keys, start_params));

        let seeds = self.config.seeds.iter().copied().filter(|seed| *seed != self.address).collect();
        self.step(world, NodeInput::Seeds(seeds));
        self.step(world, NodeInput::Tick);
    }

    pub fn kill_daemon(&mut self) {
        self.daemon = None;
        self.socket_queue.clear();
        self.is_process_stopped = false;
    }

    pub fn handle_event(&mut self, world: &mut World, event: SimEvent) {
        match event {
            SimEvent::Arrival { from, to, bytes } => self.handle_arrival(world, from, to, bytes),
            SimEvent::PortUnreachable { address } => {
                if self.is_up() {
                    self.step(world, NodeInput::PortUnreachable { address });
                }
            }
            SimEvent::Deadline => self.handle_deadline(world),
            SimEvent::Start => {
                if self.daemon.is_none() {
                    self.start(world);
                }
            }
            SimEvent::ClockJump => {
                if self.is_up() {
                    let wall_seconds = self.wall_seconds(world.now);
                    self.step(world, NodeInput::ClockJumped { unix_seconds: wall_seconds });
                }
            }
            SimEvent::SetLoad(hundredths) => self.facts.load.load1_hundredths = Some(hundredths),
        }
    }

    /// Sends a local client's claim to another host.
    pub fn claim(&mut self, world: &mut World, outgoing: &OutgoingClaim) -> Option<ClaimAnswer> {
        let now = self.clock(world.now);
        let answer = self.daemon.as_mut()?.claim(now, outgoing);
        self.step(world, NodeInput::Tick);
        answer
    }

    fn handle_deadline(&mut self, world: &mut World) {
        if self.next_deadline_at.is_some_and(|deadline| deadline <= world.now) {
            self.next_deadline_at = None;
        }
        if !self.is_up() {
            return;
        }

        let now = self.clock(world.now);
        // Events cannot be cancelled, so the daemon's deadline may have moved since this one was scheduled.
        if self.daemon.as_ref().is_some_and(|daemon| daemon.deadline() <= now) {
            self.step(world, NodeInput::Tick);
        } else {
            self.schedule_next_tick(world);
        }
    }

    fn handle_arrival(&mut self, world: &mut World, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        if self.power_state != PowerState::On || to.ip() != self.address.ip() {
            return;
        }
        if self.daemon.is_none() {
            return world.send_port_unreachable(self.index, from, to);
        }

        let traffic = &mut world.traffic[self.index];
        traffic.received_datagrams += 1;
        traffic.received_bytes += bytes.len() as u64 + super::network::FRAMING_BYTES;

        if !self.is_process_stopped {
            self.deliver_datagram(world, from, to, &bytes, Duration::ZERO);
        } else if self.socket_queue.len() < SOCKET_QUEUE_MAX {
            self.socket_queue.push_back((world.now, from, to, bytes));
        }
    }

    /// Resumes the process, which drains its socket before it checks its timers.
    pub fn resume(&mut self, world: &mut World) {
        self.is_process_stopped = false;
        if self.is_sighup_pending {
            self.reload(world);
        }

        for (arrived_at, from, to, bytes) in std::mem::take(&mut self.socket_queue) {
            self.deliver_datagram(world, from, to, &bytes, world.now.since(arrived_at));
        }
        if self.is_up() {
            self.step(world, NodeInput::Tick);
        }
    }

    fn deliver_datagram(
        &mut self,
        world: &mut World,
        from: SocketAddr,
        to: SocketAddr,
        bytes: &[u8],
        queue_delay: Duration,
    ) {
        let now = self.clock(world.now);
        if self.config.is_newer_version {
            self.record_newer_version_data(now, from, bytes);
        }

        let Some(daemon) = &mut self.daemon else { return };
        if let ReceiveOutcome::Rejected(reason) = daemon.receive_datagram(now, from, Some(to.ip()), queue_delay, bytes)
        {
            *world.rejected_datagram_counts.entry(reason).or_default() += 1;
        }
        self.run_actions(world);
    }

    pub fn step(&mut self, world: &mut World, input: NodeInput) {
        let now = self.clock(world.now);
        if let Some(daemon) = &mut self.daemon {
            daemon.handle_input(now, input);
        }
        self.run_actions(world);
    }

    /// Makes its daemon send a message outside the protocol's rules.
    pub fn send_raw(&mut self, world: &mut World, to: Destination, message: Message) {
        if let Some(daemon) = &mut self.daemon {
            daemon.send(to, message.clone());
        }
        self.run_actions(world);
    }

    /// SIGHUP: reloads keys, allowed addresses and labels as soon as the process runs.
    pub fn reload(&mut self, world: &mut World) {
        self.is_sighup_pending = !self.is_up();
        if self.is_sighup_pending {
            return;
        }

        let now = self.clock(world.now);
        let keys = self.config.keyring();
        let metadata_facts = self.identity(&keys).encoded_metadata;
        if let Some(daemon) = &mut self.daemon {
            daemon.reload(now, keys, self.config.allowed_networks.clone(), metadata_facts);
        }
        self.run_actions(world);
    }

    fn run_actions(&mut self, world: &mut World) {
        let now = self.clock(world.now);
        let transform_message = match &self.config {
            HostConfig { is_newer_version: true, .. } => add_newer_version_data,
            HostConfig { relay_behaviour, .. } => relay_behaviour.message_transform(),
        };

        while let Some(action) =
            self.daemon.as_mut().and_then(|daemon| daemon.poll_with_message_transform(now, transform_message))
        {
            match action {
                IoAction::Transmission(transmit) => self.send(world, transmit),
                IoAction::Backfill(sender, message) => {
                    world.backfill.entry(self.index).or_default().push((sender, message))
                }
                IoAction::JobList(..) => {}
                IoAction::SampleMetrics => {
                    let facts = world.assign_sample_id(self.facts.clone(), self);
                    if let Some(daemon) = &mut self.daemon {
                        daemon.handle_gpu_sample(now, &facts, Vec::new());
                        daemon.publish_metrics(now, &facts);
                    }
                }
                IoAction::GenerateSession => {
                    let keys = world.generate_keys(self.config.signs_records);
                    if let Some(daemon) = &mut self.daemon {
                        daemon.start_session(now, keys);
                    }
                }
                IoAction::Event(event) => world.events.push((world.now, self.index, event)),
            }
        }
        self.schedule_next_tick(world);
    }

    fn send(&self, world: &mut World, transmit: Transmission) {
        let Transmission { source: source_kind, to, datagrams, content } = transmit;
        let kind = match &content {
            TransmitContent::Message(message) => {
                let local_id = self.daemon.as_ref().map(|daemon| daemon.node().id());
                record_suspicions(world, self.index, local_id, message);
                message_kind_name(message)
            }
            TransmitContent::Hello => "hello",
            TransmitContent::Welcome => "welcome",
            TransmitContent::ReplayNotice => "notice",
        };

        let from = source_address(self.address, matches!(source_kind, TransmitSource::Reply(_)));
        for bytes in datagrams {
            world.send(self.index, kind, from, to, bytes);
        }
    }

    fn schedule_next_tick(&mut self, world: &mut World) {
        let Some(daemon) = &self.daemon else { return };
        let deadline = Timestamp::from_micros(daemon.deadline().as_micros().saturating_sub(self.boot_clock_offset));
        let deadline = deadline.max(world.now);
        if self.next_deadline_at.is_none_or(|next_deadline_at| deadline < next_deadline_at) {
            self.next_deadline_at = Some(deadline);
            world.schedule(deadline, self.index, SimEvent::Deadline);
        }
    }

    /// Stores the extra data that arrives through relays, so that tests can check that it is unchanged. Records of the
    /// unknown kind that come directly from their own host are only counted.
    fn record_newer_version_data(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) {
        // Use a copy of the session state, because a datagram can be decrypted only once.
        let Some(mut session) = self.daemon.as_ref().map(|daemon| daemon.session().clone()) else { return };
        let Ok(DecryptedDatagram::Message { sender, message }) = session.decrypt_incoming(now, from, bytes) else {
            return;
        };

        for Aged { value, .. } in message.records() {
            if sender.member == Some(value.id()) {
                if matches!(value, Record::Unknown(_)) {
                    self.newer_version_data.entry(value.id()).or_default().direct_unknown_record_count += 1;
                }
                continue;
            }

            match value {
                Record::Report(report) => {
                    let (facts, _) = HostFacts::decode(Some(&report.quick), &Body::default());
                    if let Some(bytes) = facts.report_facts.get(NEWER_VERSION_EXTENSION_ID) {
                        self.newer_version_data.entry(report.id).or_default().report =
                            Some((report.version, Body(bytes.into())));
                    }
                }
                Record::Unknown(unknown_kind_record) if unknown_kind_record.kind == NEWER_VERSION_EXTENSION_ID => {
                    self.newer_version_data.entry(unknown_kind_record.id).or_default().unknown_kind_record =
                        Some((unknown_kind_record.version, unknown_kind_record.body.clone()));
                }
                Record::Unknown(_) | Record::Card(_) | Record::Departure(_) | Record::Suspicion(_) => {}
            }
        }
    }
}

/// The source port of a datagram: the gossip port for replies, and the next port for everything else.
pub(super) fn source_address(address: SocketAddr, is_reply: bool) -> SocketAddr {
    SocketAddr::new(address.ip(), if is_reply { address.port() } else { address.port() + 1 })
}

/// The name under which a message is counted.
fn message_kind_name(message: &Message) -> &'static str {
    match message {
        Message::Handover { urgency: crate::model::Urgency::Routine, .. } => "handover",
        Message::Handover { urgency: crate::model::Urgency::Urgent, .. } => "urgent handover",
        Message::Bundle { .. } => "bundle",
        Message::Found { .. } => "found",
        Message::Look { .. } => "look",
        Message::CardHash { .. } => "card hash",
        Message::Agree => "agree",
        Message::Busy => "busy",
        Message::Buckets { .. } => "buckets",
        Message::AskCards { .. } => "ask cards",
        Message::WantCards { .. } => "want cards",
        Message::Heartbeat => "heartbeat",
        Message::Ping { .. } => "ping",
        Message::Pong { .. } => "pong",
        Message::Inquire(_) => "inquire",
        Message::RequestPing { .. } => "request ping",
        Message::Answer { .. } => "answer",
        Message::YourVersion { .. } => "your version",
        Message::WakeUp(_) => "wake-up",
        Message::DetailedClaims(_) => "detailed claims",
        Message::DetailedAnswers(_) => "detailed answers",
        Message::JobList(_) => "job list",
        Message::Past(_) => "past",
    }
}

/// Records the suspicions that `host` raises. One with an age above zero is only being repeated.
fn record_suspicions(world: &mut World, host: usize, local_id: Option<NodeId>, message: &Message) {
    for Aged { age, value } in message.records() {
        if let Record::Suspicion(suspicion) = value
            && Some(suspicion.by) == local_id
            && *age == Age::default()
        {
            world.suspicions.insert((world.now, host, suspicion.id));
        }
    }
}

/// Adds a record of the unknown kind to `message` for each of this host's own reports in it.
fn add_newer_version_data(local_id: NodeId, mut message: Message) -> Message {
    let Some(records) = message.records_mut() else { return message };
    let reports =
        records.iter().filter(|record| record.value.id() == local_id && matches!(record.value, Record::Report(_)));
    let unknown = |report: &Aged<Record>| {
        let body = Body(NEWER_VERSION_PAYLOAD.into());
        let value = Record::Unknown(UnknownRecord {
            kind: NEWER_VERSION_EXTENSION_ID,
            id: local_id,
            version: report.value.version(),
            body,
        });
        Aged { age: report.age, value }
    };
    let extra_records: Vec<Aged<Record>> = reports.map(unknown).collect();
    records.extend(extra_records);
    message
}

impl HostConfig {
    pub fn new() -> Self {
        Self {
            interval: Duration::from_secs(20),
            is_monitor_only: false,
            is_newer_version: false,
            seeds: Vec::new(),
            allowed_networks: NetworkList::default(),
            network: "peermon".to_owned(),
            keys: None,
            max_datagram: DATAGRAM_LEN_DEFAULT,
            signs_records: true,
            relay_behaviour: RelayBehaviour::Honest,
        }
    }

    pub fn keyring(&self) -> Keyring {
        self.keys.clone().unwrap_or_else(|| Keyring::for_open_network(&self.network))
    }
}
