//! Decrypted datagrams, decoded and delivered to a host that has peers.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use peermon::cluster::gossip::{Node, NodeInput, NodeOutput, Settings};
use peermon::facts::HostFacts;
use peermon::model::{
    Age, Aged, Body, Departure, HostState, Message, NetworkList, NodeId, Record, Sender, SessionId, Suspicion,
    Timestamp, UnknownRecord, Urgency, Version,
};
use peermon::wire::datagram;
use peermon::wire::limits::{DATAGRAM_LEN_DEFAULT, ENCRYPTION_OVERHEAD, PLAINTEXT_LEN_MAX};

use super::cbor::check_canonical;
use super::lab;
use super::script::Script;

/// The maximum number of outputs of one step: the replies to one datagram, a burst, and the hosts that it adds.
const OUTPUTS_MAX: usize = 400;

/// More steps per second than this indicate a busy loop. It allows for three hosts pinged every 0.12 s, pull
/// requests, bundles and urgent records.
const STEPS_PER_SECOND_MAX: u64 = 200;

/// The table limit. It is only slightly above the initial host count, so that inputs reach it.
const HOSTS_MAX: usize = lab::PEER_COUNT as usize + 10;

/// The maximum number of actions in one input: enough to reach many states, yet quick to run.
const ACTIONS_MAX: usize = 30;

/// A wait is this unit times the square of a byte: usually short, at most 26 s. The longest input takes 13 minutes,
/// after which a silent host is dead but not yet forgotten.
const WAIT_UNIT: Duration = Duration::from_micros(400);

/// Fuzzes the plaintext of one datagram.
///
/// Decoding must consume all input and accept only the canonical form. The host must keep working after it receives
/// the message from a member and from an unknown peer; see [`FuzzedHost`].
pub fn opened(bytes: &[u8]) -> bool {
    let Ok(message) = datagram::decode(bytes) else { return false };
    assert_eq!(datagram::encode(&message, PLAINTEXT_LEN_MAX), [bytes]);
    check_canonical(bytes);
    let mut fuzzed_host = FuzzedHost::new();
    fuzzed_host.receive(Some(1), message.clone());
    fuzzed_host.receive(None, message);
    fuzzed_host.advance(Duration::from_secs(8));
    fuzzed_host.check_invariants();
    true
}

/// Fuzzes a sequence of events at one host: plaintexts, records of every kind about known and unknown hosts, refused
/// ports and clock jumps.
pub fn conversation(bytes: &[u8]) -> bool {
    let mut script = Script::new(bytes);
    let mut fuzzed_host = FuzzedHost::new();
    let mut has_received = false;
    for _ in 0..ACTIONS_MAX {
        if script.is_empty() {
            break;
        }
        has_received |= fuzzed_host.run_action(&mut script);
        fuzzed_host.advance(WAIT_UNIT * u32::from(script.read_u8()).pow(2));
    }
    fuzzed_host.advance(Duration::from_secs(1));
    fuzzed_host.check_invariants();
    has_received
}

/// A host with [`lab::PEER_COUNT`] peers and its clock. It checks invariants that must hold for any input.
#[derive(Clone)]
struct FuzzedHost {
    node: Node,
    now: Timestamp,
    admitted: BTreeSet<NodeId>,
    session_count: u64,
}

impl FuzzedHost {
    fn new() -> Self {
        static INITIAL_STATE: LazyLock<FuzzedHost> = LazyLock::new(FuzzedHost::with_known_peers);
        INITIAL_STATE.clone()
    }

    fn with_known_peers() -> Self {
        let settings = Settings {
            interval: Duration::from_secs(20),
            is_monitor_only: false,
            allowed_networks: NetworkList::default(),
            hosts_max: HOSTS_MAX,
            max_datagram_bytes: DATAGRAM_LEN_DEFAULT,
        };
        let (session, now) = (lab::session(lab::LOCAL_HOST), lab::START_TIME);
        let node = Node::new(now, settings, lab::identity(lab::LOCAL_HOST), session.into(), 3, 1);
        let mut fuzzed_host = Self { node, now, admitted: BTreeSet::new(), session_count: 0 };
        fuzzed_host.step(NodeInput::Tick);
        let version = Version { incarnation: 4, sequence: 1 };
        for host in 1..=lab::PEER_COUNT {
            let records = vec![
                Aged { age: Age::default(), value: Record::Card(Box::new(lab::metadata(host, version))) },
                Aged { age: Age::default(), value: Record::Report(lab::report(host, version)) },
            ];
            fuzzed_host.receive(Some(host), Message::Bundle { records });
        }
        fuzzed_host.advance(Duration::from_millis(500));
        fuzzed_host
    }

    /// Runs the next action of the script. Returns whether it delivered a message.
    fn run_action(&mut self, script: &mut Script<'_>) -> bool {
        let opcode = script.read_u8() % 16;
        let host = script.read_u8() % (lab::PEER_COUNT + 20);
        let member = (host > 0).then_some(host);
        match opcode {
            0..=5 => {
                let Ok(message) = datagram::decode(script.read_bytes()) else { return false };
                self.receive(member, message);
                return true;
            }
            6..=10 => {
                let records = (0..=script.read_u8() % 8).map(|_| read_record(script)).collect();
                let message = match opcode {
                    6 => Message::Handover { bits: script.read_u8() % 49, urgency: Urgency::Routine, records },
                    7 => Message::Handover { bits: script.read_u8() % 49, urgency: Urgency::Urgent, records },
                    8 => Message::Found { records },
                    _ => Message::Bundle { records },
                };
                self.receive(member, message);
                return true;
            }
            11 => self.step(NodeInput::PortUnreachable { address: lab::endpoint(host).socket() }),
            12 => self
                .step(NodeInput::WelcomeReceived { address: lab::unknown_peer_address(), session: lab::session(host) }),
            13 => self.step(NodeInput::ClockJumped { unix_seconds: u64::from(script.read_u16()) }),
            14 => self.step(NodeInput::SessionExhausted),
            _ => {
                self.step(NodeInput::Seeds(vec![lab::endpoint(host).socket(), lab::unknown_peer_address()]));
                self.step(NodeInput::StartConnectivityTest);
            }
        }
        false
    }

    /// Delivers `message` from `host`, or from an unknown peer if `host` is `None`.
    fn receive(&mut self, host: Option<u8>, message: Message) {
        let sender = match host {
            Some(host) => {
                let endpoint = lab::endpoint(host);
                Sender { address: endpoint.socket(), session: lab::session(host), member: Some(endpoint.id()) }
            }
            None => Sender { address: lab::unknown_peer_address(), session: lab::session(0), member: None },
        };
        self.step(NodeInput::Received { sender, queue_delay: Duration::from_micros(50), message });
    }

    fn step(&mut self, input: NodeInput) {
        let mut outputs = Vec::new();
        self.node.step(self.now, input, &mut outputs);
        assert!(outputs.len() <= OUTPUTS_MAX, "{} outputs of one step", outputs.len());
        for output in outputs {
            match output {
                NodeOutput::Send { message, .. } => check_sent(&message),
                NodeOutput::TakeSample => {
                    self.step(NodeInput::SampleTaken(lab::facts().to_sample(&HostFacts::default())))
                }
                NodeOutput::GenerateSession => {
                    self.session_count += 1;
                    self.step(NodeInput::SessionGenerated(SessionId::from_entropy(self.session_count).into()));
                }
                NodeOutput::AddMember(member) => {
                    self.admitted.insert(member.id);
                }
                NodeOutput::RemoveMember(id) => {
                    self.admitted.remove(&id);
                }
                NodeOutput::Hello { to: destination } => {
                    // Existing hosts reply.
                    if let Some(host) = (1..=lab::PEER_COUNT).find(|host| lab::endpoint(*host).socket() == destination)
                    {
                        self.step(NodeInput::WelcomeReceived { address: destination, session: lab::session(host) });
                    }
                }
                NodeOutput::Event(_) | NodeOutput::ReportForgery(_) => {}
            }
        }
        assert!(self.admitted.len() <= HOSTS_MAX, "{} members", self.admitted.len());
    }

    /// Advances the clock by `duration`.
    fn advance(&mut self, duration: Duration) {
        let end = self.now.after(duration);
        let steps_max = STEPS_PER_SECOND_MAX * (duration.as_secs() + 1);
        let mut steps = 0;
        while self.node.next_deadline() <= end {
            self.now = self.now.max(self.node.next_deadline());
            self.step(NodeInput::Tick);
            steps += 1;
            assert!(steps <= steps_max, "{steps} steps in {duration:?}");
        }
        self.now = end;
    }

    /// Checks that the host still reports its own load, has forgotten no peer, and keeps its table bounded.
    fn check_invariants(&self) {
        let hosts = self.node.host_table_rows(self.now, &[]);
        assert!(hosts.len() <= HOSTS_MAX, "{} hosts", hosts.len());
        let local_row = hosts.iter().find(|row| row.card.id == self.node.id());
        assert_eq!(local_row.map(|row| row.state), Some(HostState::Fresh), "the local entry");
        for id in lab::ids(1..=lab::PEER_COUNT) {
            let is_known = hosts.iter().any(|row| row.card.id == id);
            assert!(is_known, "{id} was forgotten");
        }
    }
}

/// Checks that peers can decode a message that the host sends.
fn check_sent(message: &Message) {
    let max_len = DATAGRAM_LEN_DEFAULT - ENCRYPTION_OVERHEAD;
    let plaintexts = datagram::encode(message, max_len);
    assert!(!plaintexts.is_empty(), "nothing is left of {message:?}");
    for plaintext in plaintexts {
        assert!(plaintext.len() <= max_len, "{} bytes of {message:?}", plaintext.len());
        if let Err(error) = datagram::decode(&plaintext) {
            panic!("{error}: {message:?}");
        }
    }
}

/// Reads a record about a peer, an unknown host or the fuzzed host itself.
fn read_record(script: &mut Script<'_>) -> Aged<Record> {
    let (kind, host) = (script.read_u8(), script.read_u8() % (lab::PEER_COUNT + 30));
    let host = if host == 0 { lab::LOCAL_HOST } else { host };
    let id = lab::endpoint(host).id();
    let version = read_version(script);
    let value = match kind % 5 {
        0 => Record::Report(lab::report(host, version)),
        1 => Record::Card(Box::new(lab::metadata(host, version))),
        2 => Record::Departure(Departure { id, version, end: None, tail: Body::default() }),
        3 => {
            let accuser = lab::endpoint(script.read_u8() % lab::PEER_COUNT).id();
            Record::Suspicion(Suspicion { id, version, by: accuser, signature: None, tail: Body::default() })
        }
        _ => Record::Unknown(UnknownRecord { kind: 9, id, version, body: Body([kind % 24].into()) }),
    };
    // Most ages are small, because old records are rarely accepted.
    let age = match script.read_u8() {
        shift_byte @ 250.. => u32::MAX >> (255 - shift_byte),
        hundredths => u32::from(hundredths),
    };
    Aged { age: Age::from_hundredths(age), value }
}

/// Reads one of a few versions, so that they collide, including the maximum values.
fn read_version(script: &mut Script<'_>) -> Version {
    match script.read_u8() {
        255 => Version::MAX,
        254 => Version { incarnation: u64::MAX, sequence: 0 },
        253 => Version { incarnation: 4, sequence: u32::MAX },
        byte => Version { incarnation: u64::from(byte >> 4), sequence: u32::from(byte & 15) },
    }
}
