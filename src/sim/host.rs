//! A simulated host: its clocks, its socket and an event loop around the daemon's [`Membership`].

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::facts::{HostFacts, Load};
use crate::gossip::{HOSTS_MAX, Identity, Input, Omission, Settings};
use crate::member::{Action, Content, Life, Membership, Receipt, Source, Transmit};
use crate::model::{
    Age, Aged, Body, Claim, ClaimAnswer, Destination, Endpoint, HostName, Label, Message, NetworkList, NodeId, Record,
    Timestamp, UnknownRecord, Version,
};
use crate::session::{DATAGRAM_DEFAULT, Keyring, Opened};

use super::manner::Manner;
use super::world::{Happening, World};

/// Datagrams that a socket holds while its process is stopped: Linux's default buffer of 208 KiB, at what a
/// small datagram is charged there.
const SOCKET_MAX: usize = 256;

/// Wall clocks begin here, in seconds since 1970.
const WALL_START: i64 = 1_800_000_000;

/// What a newer version of peermon says besides: a quick fact of this number, a slow one of the next, and a record
/// of this kind.
pub(super) const NEWER: u32 = 77;
/// Canonical CBOR: an array of one text.
pub(super) const NEWER_BYTES: &[u8] = &[0x81, 0x63, b'n', b'e', b'w'];

/// What a machine does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Power {
    /// It runs.
    On,
    /// It is suspended: its clock goes on, datagrams are lost.
    Asleep,
    /// It is gone: what is sent there is lost, and no ICMP comes back.
    Off,
}

/// How a daemon is started.
#[derive(Clone, Debug)]
pub(super) struct HostPlan {
    pub interval: Duration,
    pub collector: bool,
    /// Says things that this version does not understand.
    pub newer: bool,
    pub seeds: Vec<SocketAddr>,
    pub valid: NetworkList,
    pub network: String,
    /// `None`: those of an open network.
    pub keys: Option<Keyring>,
    pub max_datagram: usize,
    pub without: Option<Omission>,
    /// It proves that what it says is its own.
    pub authentic: bool,
    pub manner: Manner,
}

/// What a newer host read of the newer things of another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Newer {
    /// Of its report, as it came through somebody else: version and unknown fact.
    pub report: Option<(Version, Body)>,
    /// The record of the unknown kind, likewise.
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
    /// A HUP came while it was stopped or asleep.
    is_hup_pending: bool,
    pub figures: HostFacts,
    /// What people call it, where that is not its number, and what is said of it.
    pub called: Option<HostName>,
    pub labels: Vec<Label>,
    /// This machine's clocks against the virtual time.
    pub boot_offset: i64,
    pub wall_offset: i64,
    /// What it read of newer hosts, where it is one.
    pub newer: BTreeMap<NodeId, Newer>,
    socket: VecDeque<(Timestamp, SocketAddr, SocketAddr, Vec<u8>)>,
    /// The earliest deadline event that is on its way.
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

    /// Memory, settings and clocks of another machine; number and address stay.
    pub fn become_copy_of(&mut self, machine: Self) {
        *self = Self { index: self.index, address: self.address, socket: VecDeque::new(), scheduled: None, ..machine };
    }

    /// Whether its daemon runs and could speak.
    pub fn is_up(&self) -> bool {
        self.daemon.is_some() && self.power == Power::On && !self.stopped
    }

    /// This machine's clock.
    pub fn clock(&self, now: Timestamp) -> Timestamp {
        Timestamp::from_micros(now.as_micros() + self.boot_offset)
    }

    /// This machine's wall clock, in seconds since 1970.
    pub fn wall_seconds(&self, now: Timestamp) -> u64 {
        u64::try_from(WALL_START + now.as_micros() / 1_000_000 + self.wall_offset).unwrap_or(0)
    }

    /// What people call it.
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

    /// Starts a daemon: a new life, a new session.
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

    /// Something happens to it.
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

    /// Asks another host for somebody here.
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

    /// The process goes on: it reads its socket empty before it looks at its timers.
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

    /// Something happens to its daemon.
    pub fn step(&mut self, world: &mut World, input: Input) {
        let now = self.clock(world.now);
        if let Some(daemon) = &mut self.daemon {
            daemon.step(now, input);
        }
        self.carry_out(world);
    }

    /// Its daemon says something of which its rules know nothing.
    pub fn speak(&mut self, world: &mut World, to: Destination, message: Message) {
        self.daemon.iter_mut().for_each(|daemon| daemon.speak(to, message.clone()));
        self.carry_out(world);
    }

    /// HUP: keys, accepted addresses and labels are read again, as soon as the process runs.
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

    /// Does all that its daemon wants done.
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

    /// What a newer version would make of what only it understands; only what came through others counts.
    fn read_newer(&mut self, now: Timestamp, from: SocketAddr, bytes: &[u8]) {
        // With a copy of the sealing: what opened once opens no more.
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

/// The port that a datagram leaves from: an answer's is the one that was asked, all others' the one above.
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

/// Keeps account of the suspicions that `host` raises itself.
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

/// What a newer version says beside its reports.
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
