//! A simulated host: its clocks, its socket and an event loop around the daemon's [`Membership`].

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::gossip::{HOSTS_MAX, Identity, Input, Omission, Settings};
use crate::cluster::membership::{Action, Content, Life, Membership, Receipt, Source, Transmit};
use crate::cluster::session::{DATAGRAM_DEFAULT, Keyring, Opened};
use crate::facts::{HostFacts, Load};
use crate::model::{
    Age, Aged, Body, Claim, ClaimAnswer, Destination, Endpoint, HostName, Label, Message, NetworkList, NodeId, Record,
    Timestamp, UnknownRecord, Version,
};

use super::byzantine::Manner;
use super::world::{Happening, World};

/// The datagrams that a socket holds while its process is stopped: Linux's default buffer of 208 KiB, divided by the
/// charge for a small datagram.
const SOCKET_MAX: usize = 256;

/// The initial Unix time of the wall clocks.
const WALL_START: i64 = 1_800_000_000;

/// The extra data of a newer version: a quick fact with this number, a slow fact with the next, and a record of this
/// kind.
pub(super) const NEWER: u32 = 77;
/// Canonical CBOR: an array of one text.
pub(super) const NEWER_BYTES: &[u8] = &[0x81, 0x63, b'n', b'e', b'w'];

/// A machine's power state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Power {
    /// It runs.
    On,
    /// It is suspended: its clock goes on, datagrams are lost.
    Asleep,
    /// It is off: datagrams sent to it are lost, without an ICMP error.
    Off,
}

/// How a daemon is started.
#[derive(Clone, Debug)]
pub(super) struct HostPlan {
    pub interval: Duration,
    pub collector: bool,
    /// Whether it sends data that this version does not understand.
    pub newer: bool,
    pub seeds: Vec<SocketAddr>,
    pub valid: NetworkList,
    pub network: String,
    /// The cluster keys, or `None` for an open network.
    pub keys: Option<Keyring>,
    pub max_datagram: usize,
    pub without: Option<Omission>,
    /// Whether it signs its records.
    pub authentic: bool,
    pub manner: Manner,
}

/// The extra data that one newer host has received from another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Newer {
    /// The version and the unknown fact of its relayed report.
    pub report: Option<(Version, Body)>,
    /// The same for its relayed record of the unknown kind.
    pub unknown: Option<(Version, Body)>,
    /// How many records of the unknown kind came from that host itself.
    pub direct: u32,
}

/// One machine.
#[derive(Clone, Debug)]
pub(super) struct SimHost {
    pub index: usize,
    pub address: SocketAddr,
    pub plan: HostPlan,
    pub daemon: Option<Membership>,
    pub power: Power,
    /// Its process is stopped (SIGSTOP): datagrams wait in the socket.
    pub stopped: bool,
    /// A SIGHUP arrived while it was stopped or suspended.
    is_hup_pending: bool,
    pub figures: HostFacts,
    /// Its name, if that is not derived from its number, and its labels.
    pub called: Option<HostName>,
    pub labels: Vec<Label>,
    /// The offsets of this machine's clocks from virtual time.
    pub boot_offset: i64,
    pub wall_offset: i64,
    /// The extra data received from newer hosts, if this is one.
    pub newer: BTreeMap<NodeId, Newer>,
    socket: VecDeque<(Timestamp, SocketAddr, SocketAddr, Vec<u8>)>,
    /// The earliest scheduled deadline event.
    scheduled: Option<Timestamp>,
}

impl SimHost {
    pub fn new(index: usize, address: SocketAddr, plan: HostPlan, boot_offset: i64) -> Self {
        let mut figures = HostFacts {
            load: Load { load1_hundredths: Some(50), memory_available_mib: Some(12_000) },
            cores: Some(8),
            memory_total_mib: Some(15_900),
            uptime_seconds: Some(86_400),
            ..HostFacts::default()
        };
        if plan.newer {
            figures.more_quick.put(NEWER, NEWER_BYTES);
            figures.more_slow.put(NEWER + 1, NEWER_BYTES);
        }
        Self {
            index,
            address,
            plan,
            daemon: None,
            power: Power::On,
            stopped: false,
            is_hup_pending: false,
            figures,
            called: None,
            labels: Vec::new(),
            boot_offset,
            wall_offset: 0,
            newer: BTreeMap::new(),
            socket: VecDeque::new(),
            scheduled: None,
        }
    }

    /// Copies the memory, settings and clocks of another machine, keeping the number and address.
    pub fn become_copy_of(&mut self, machine: Self) {
        *self = Self { index: self.index, address: self.address, socket: VecDeque::new(), scheduled: None, ..machine };
    }

    /// Whether its daemon is running and able to send.
    pub fn is_up(&self) -> bool {
        self.daemon.is_some() && self.power == Power::On && !self.stopped
    }

    /// This machine's clock.
    pub fn clock(&self, now: Timestamp) -> Timestamp {
        Timestamp::from_micros(now.as_micros() + self.boot_offset)
    }

    /// This machine's wall clock as Unix time.
    pub fn wall_seconds(&self, now: Timestamp) -> u64 {
        u64::try_from(WALL_START + now.as_micros() / 1_000_000 + self.wall_offset).unwrap_or(0)
    }

    /// The host name.
    pub fn name(&self) -> HostName {
        let number = || format!("host-{}", self.index).parse().expect("letters, a hyphen and digits");
        self.called.clone().unwrap_or_else(number)
    }

    pub fn identity(&self, keys: &Keyring) -> Identity {
        Identity {
            name: self.name(),
            endpoint: Endpoint { address: self.address.ip(), port: self.address.port(), salt: 0 },
            more_addresses: Vec::new(),
            slow: HostFacts { labels: self.labels.clone(), software: "2.0.0".into(), ..HostFacts::default() }.slow(),
            key_ids: keys.key_ids(),
        }
    }

    /// Starts a daemon with a new incarnation and session.
    pub fn start(&mut self, world: &mut World) {
        let now = self.clock(world.now);
        let session = world.draw_keys(self.plan.authentic);
        let keys = self.plan.keyring();
        let settings = Settings {
            interval: self.plan.interval,
            collector: self.plan.collector,
            valid: self.plan.valid.clone(),
            hosts_max: HOSTS_MAX,
            without: self.plan.without,
            max_datagram: self.plan.max_datagram,
        };
        let identity = self.identity(&keys);
        let life = Life { keys: session, wall_seconds: self.wall_seconds(world.now), seed: world.dice.number() };
        self.power = Power::On;
        self.stopped = false;
        self.daemon = Some(Membership::new(now, settings, identity, &self.plan.network, keys, life));
        let seeds = self.plan.seeds.iter().copied().filter(|seed| *seed != self.address).collect();
        self.step(world, Input::Seeds(seeds));
        self.step(world, Input::Tick);
    }

    /// The process is gone.
    pub fn end(&mut self) {
        self.daemon = None;
        self.socket.clear();
        self.stopped = false;
    }

    /// Handles an event.
    pub fn happen(&mut self, world: &mut World, what: Happening) {
        match what {
            Happening::Arrival { from, to, bytes } => self.arrive(world, from, to, bytes),
            Happening::Refusal { by } => {
                if self.is_up() {
                    self.step(world, Input::Refused { address: by });
                }
            }
            Happening::Deadline => self.wake(world),
            Happening::Start => {
                if self.daemon.is_none() {
                    self.start(world);
                }
            }
            Happening::ClockJump => {
                if self.is_up() {
                    let wall_seconds = self.wall_seconds(world.now);
                    self.step(world, Input::ClockJumped { wall_seconds });
                }
            }
            Happening::Load(hundredths) => self.figures.load.load1_hundredths = Some(hundredths),
        }
    }

    /// Sends a local client's claim to another host.
    pub fn claim(&mut self, world: &mut World, to: NodeId, claim: Claim) -> Option<ClaimAnswer> {
        let now = self.clock(world.now);
        let answer = self.daemon.as_mut()?.claim(now, to, claim);
        self.step(world, Input::Tick);
        answer
    }

    fn wake(&mut self, world: &mut World) {
        if self.scheduled.is_some_and(|due| due <= world.now) {
            self.scheduled = None;
        }
        if !self.is_up() {
            return;
        }
        let now = self.clock(world.now);
        if self.daemon.as_ref().is_some_and(|daemon| daemon.deadline() <= now) {
            self.step(world, Input::Tick);
        } else {
            self.schedule(world);
        }
    }

    fn arrive(&mut self, world: &mut World, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        if self.power != Power::On || to.ip() != self.address.ip() {
            return;
        }
        if self.daemon.is_none() {
            return world.refuse(self.index, from, to);
        }
        let traffic = &mut world.traffic[self.index];
        traffic.received += 1;
        traffic.received_bytes += bytes.len() as u64 + super::network::FRAMING;
        if !self.stopped {
            self.open(world, from, to, &bytes, Duration::ZERO);
        } else if self.socket.len() < SOCKET_MAX {
            self.socket.push_back((world.now, from, to, bytes));
        }
    }

    /// Resumes the process, which drains its socket before it checks its timers.
    pub fn go_on(&mut self, world: &mut World) {
        self.stopped = false;
        if self.is_hup_pending {
            self.reload(world);
        }
        for (arrived, from, to, bytes) in std::mem::take(&mut self.socket) {
            self.open(world, from, to, &bytes, world.now.since(arrived));
        }
        if self.is_up() {
            self.step(world, Input::Tick);
        }
    }

    fn open(&mut self, world: &mut World, from: SocketAddr, to: SocketAddr, bytes: &[u8], lag: Duration) {
        let now = self.clock(world.now);
        if self.plan.newer {
            self.read_newer(now, from, bytes);
        }
        let Some(daemon) = &mut self.daemon else { return };
        if let Receipt::Refused(reason) = daemon.receive(now, from, Some(to.ip()), lag, bytes) {
            *world.rejects.entry(reason).or_default() += 1;
        }
        self.carry_out(world);
    }

    /// Delivers an input to its daemon.
    pub fn step(&mut self, world: &mut World, input: Input) {
        let now = self.clock(world.now);
        if let Some(daemon) = &mut self.daemon {
            daemon.step(now, input);
        }
        self.carry_out(world);
    }

    /// Makes its daemon send a message outside the protocol's rules.
    pub fn speak(&mut self, world: &mut World, to: Destination, message: Message) {
        self.daemon.iter_mut().for_each(|daemon| daemon.speak(to, message.clone()));
        self.carry_out(world);
    }

    /// SIGHUP: reloads keys, allowed addresses and labels as soon as the process runs.
    pub fn reload(&mut self, world: &mut World) {
        self.is_hup_pending = !self.is_up();
        if self.is_hup_pending {
            return;
        }
        let now = self.clock(world.now);
        let keys = self.plan.keyring();
        let slow = self.identity(&keys).slow;
        if let Some(daemon) = &mut self.daemon {
            daemon.reload(now, keys, self.plan.valid.clone(), slow);
        }
        self.carry_out(world);
    }

    /// Performs all pending actions of its daemon.
    fn carry_out(&mut self, world: &mut World) {
        let now = self.clock(world.now);
        let say = match &self.plan {
            HostPlan { newer: true, .. } => say_more,
            HostPlan { manner, .. } => manner.says(),
        };
        while let Some(action) = self.daemon.as_mut().and_then(|daemon| daemon.poll_saying(now, say)) {
            match action {
                Action::Transmit(transmit) => self.send(world, transmit),
                Action::Past(..) => {}
                Action::Measure => {
                    let figures = world.number(self.figures.clone(), self);
                    if let Some(daemon) = &mut self.daemon {
                        daemon.observe_gpus(now, &figures);
                        daemon.publish(now, &figures);
                    }
                }
                Action::DrawSession => {
                    let keys = world.draw_keys(self.plan.authentic);
                    if let Some(daemon) = &mut self.daemon {
                        daemon.begin(now, keys);
                    }
                }
                Action::Event(event) => world.events.push((world.now, self.index, event)),
            }
        }
        self.schedule(world);
    }

    fn send(&self, world: &mut World, transmit: Transmit) {
        let Transmit { source: leaving, to, datagrams, content } = transmit;
        let kind = match &content {
            Content::Message(message) => {
                let own = self.daemon.as_ref().map(|daemon| daemon.node().id());
                note_suspicions(world, self.index, own, message);
                kind_of(message)
            }
            Content::Hello => "hello",
            Content::Welcome => "welcome",
            Content::Notice => "notice",
        };
        let from = source(self.address, matches!(leaving, Source::Asked(_)));
        for bytes in datagrams {
            world.send(self.index, kind, from, to, bytes);
        }
    }

    fn schedule(&mut self, world: &mut World) {
        let Some(daemon) = &self.daemon else { return };
        let due = Timestamp::from_micros(daemon.deadline().as_micros().saturating_sub(self.boot_offset));
        let due = due.max(world.now);
        if self.scheduled.is_none_or(|scheduled| due < scheduled) {
            self.scheduled = Some(due);
            world.schedule(due, self.index, Happening::Deadline);
        }
    }

    /// Decodes the extra data as a newer version would. Only relayed records count.
    fn read_newer(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) {
        // Use a copy of the session state, because a datagram can be decrypted only once.
        let Some(mut session) = self.daemon.as_ref().map(|daemon| daemon.session().clone()) else { return };
        let Ok(Opened::Message { sender, message }) = session.open(now, from, bytes) else { return };
        for Aged { value, .. } in message.records() {
            if sender.member == Some(value.id()) {
                if matches!(value, Record::Unknown(_)) {
                    self.newer.entry(value.id()).or_default().direct += 1;
                }
                continue;
            }
            match value {
                Record::Report(report) => {
                    let (facts, _) = HostFacts::heard(Some(&report.quick), &Body::default());
                    if let Some(bytes) = facts.more_quick.get(NEWER) {
                        self.newer.entry(report.id).or_default().report = Some((report.version, Body(bytes.into())));
                    }
                }
                Record::Unknown(unknown) if unknown.kind == NEWER => {
                    self.newer.entry(unknown.id).or_default().unknown = Some((unknown.version, unknown.body.clone()));
                }
                Record::Unknown(_) | Record::Card(_) | Record::Departure(_) | Record::Suspicion(_) => {}
            }
        }
    }
}

/// The source port of a datagram: the gossip port for replies, and the next port for everything else.
pub(super) fn source(address: SocketAddr, answer: bool) -> SocketAddr {
    SocketAddr::new(address.ip(), if answer { address.port() } else { address.port() + 1 })
}

/// The name under which a message is counted.
fn kind_of(message: &Message) -> &'static str {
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
        Message::Answer { .. } => "answer",
        Message::YourVersion { .. } => "your version",
        Message::Claim(_) => "claim",
        Message::Claimed { .. } => "claimed",
        Message::Past(_) => "past",
    }
}

/// Records the suspicions that `host` raises.
fn note_suspicions(world: &mut World, host: usize, own: Option<NodeId>, message: &Message) {
    for Aged { age, value } in message.records() {
        if let Record::Suspicion(suspicion) = value
            && Some(suspicion.by) == own
            && *age == Age::default()
        {
            world.suspicions.insert((world.now, host, suspicion.id));
        }
    }
}

/// Adds a newer version's extra data to its reports.
fn say_more(own: NodeId, mut message: Message) -> Message {
    let Some(records) = message.records_mut() else { return message };
    let reports = records.iter().filter(|record| record.value.id() == own && matches!(record.value, Record::Report(_)));
    let unknown = |report: &Aged<Record>| {
        let body = Body(NEWER_BYTES.into());
        let value = Record::Unknown(UnknownRecord { kind: NEWER, id: own, version: report.value.version(), body });
        Aged { age: report.age, value }
    };
    let more: Vec<Aged<Record>> = reports.map(unknown).collect();
    records.extend(more);
    message
}

impl HostPlan {
    pub fn new() -> Self {
        Self {
            interval: Duration::from_secs(20),
            collector: false,
            newer: false,
            seeds: Vec::new(),
            valid: NetworkList::default(),
            network: "peermon".to_owned(),
            keys: None,
            max_datagram: DATAGRAM_DEFAULT,
            without: None,
            authentic: true,
            manner: Manner::Honest,
        }
    }

    pub fn keyring(&self) -> Keyring {
        self.keys.clone().unwrap_or_else(|| Keyring::open(&self.network))
    }
}
