//! Sealed datagrams: arbitrary bytes sent to the port, and member traffic that an attacker replays and corrupts.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, Session};
use peermon::model::{Destination, Member, Message, NetworkList, SessionId, Timestamp};
use peermon::wire::datagram;
use peermon::wire::limits::ENCRYPTION_OVERHEAD;

use super::lab;
use super::script::Script;

/// The number of positions at which each valid datagram is corrupted.
const CORRUPTED_POSITIONS: usize = 40;

/// The number of members in an exchange. One further host is not a member.
const MEMBER_COUNT: u8 = 3;
const UNKNOWN_PEER: u8 = MEMBER_COUNT + 1;

/// The maximum number of actions in one exchange.
const ACTIONS_MAX: usize = 100;

/// The key that all hosts have.
const KEY: &str = "3f1c0d5f2a77b0e19c64d8e2a1b35c7f00918273645546372819a0b1c2d3e4f5";

/// The key that replaces `KEY` in a rotation.
const NEXT_KEY: &str = "a94a8fe5ccb19ba61c4c0873d391e987982fbbd3e8a7c1e5b0d2f4968776655a";

/// Parses a key file with these lines.
fn keyring(keys: &[&str]) -> Keyring {
    Keyring::parse(&keys.join("\n")).expect("a key file")
}

/// Returns the initial session of `host`.
fn new_session(host: u8) -> Session {
    let (keys, allowlist) = (keyring(&[KEY, NEXT_KEY]), NetworkList::default());
    Session::new(lab::START_TIME, "fuzz", keys, allowlist, DATAGRAM_LEN_DEFAULT, lab::session(host))
}

fn member(host: u8, session: SessionId) -> Member {
    Member { session, ..lab::member(host, keyring(&[KEY, NEXT_KEY]).key_ids()) }
}

/// Returns the host that receives the input, which knows the members, and the hellos that it sent to the first one.
pub fn receiver() -> (Session, Vec<Vec<u8>>) {
    let mut receiver = new_session(lab::LOCAL_HOST);
    (1..=MEMBER_COUNT).for_each(|host| receiver.add_member(lab::START_TIME, member(host, lab::session(host))));
    let hello = receiver.hello(lab::START_TIME, lab::endpoint(1).socket());
    (receiver, hello.datagrams)
}

/// Returns the session of `host`, which knows the receiver.
pub fn sender(host: u8) -> Session {
    let mut sender = new_session(host);
    sender.add_member(lab::START_TIME, member(lab::LOCAL_HOST, lab::session(lab::LOCAL_HOST)));
    sender
}

/// Fuzzes one datagram from a member's address.
///
/// A rejection must be counted and change nothing else. A valid datagram must open once, and never if corrupted.
pub fn sealed(bytes: &[u8]) -> bool {
    let (mut session, _) = receiver();
    let source = lab::endpoint(1).socket();
    match session.decrypt_incoming(lab::START_TIME, source, bytes) {
        Ok(DecryptedDatagram::Hello { reply }) => {
            assert!(reply.len() <= bytes.len(), "{} bytes in the reply", reply.len())
        }
        Ok(DecryptedDatagram::Welcome { address, .. }) => assert_eq!(address, source),
        Ok(DecryptedDatagram::Message { sender, message }) => {
            assert_eq!(sender.address, source);
            assert!(!datagram::encode(&message, DATAGRAM_LEN_DEFAULT).is_empty());
        }
        Err(_) => {
            let counts: Vec<_> =
                session.reject_counts().iter().map(|reject| (reject.count, reject.last_sender)).collect();
            assert_eq!(counts, [(1, Some(source.ip()))]);
            return false;
        }
    }
    session.decrypt_incoming(lab::START_TIME, source, bytes).expect_err("a replay must be rejected");
    let (mut fresh_receiver, _) = receiver();
    for position in 0..CORRUPTED_POSITIONS {
        let mut damaged = bytes.to_vec();
        damaged[position * bytes.len() / CORRUPTED_POSITIONS] ^= 1 << (position % 8);
        fresh_receiver
            .decrypt_incoming(lab::START_TIME, source, &damaged)
            .expect_err("a corrupted datagram must be rejected");
    }
    fresh_receiver
        .decrypt_incoming(lab::START_TIME, source, bytes)
        .expect("rejected datagrams must not change the state");
    true
}

/// Fuzzes an exchange between members, an unknown peer and a receiver. Datagrams arrive late, repeated, from other
/// addresses, corrupted, or after the receiver has changed its session or keys.
pub fn exchange(bytes: &[u8]) -> bool {
    let mut script = Script::new(bytes);
    let mut exchange = Exchange::new();
    for _ in 0..ACTIONS_MAX {
        if script.is_empty() {
            break;
        }
        exchange.run_action(&mut script);
    }
    exchange.sent.iter().any(|sent| sent.is_opened)
}

/// A datagram on its way to the receiver.
struct InFlight {
    source: SocketAddr,
    bytes: Vec<u8>,
    payload: Payload,
    /// Whether the receiver has already opened it.
    is_opened: bool,
}

/// What a datagram contains, and the receiver session that it was sealed for.
enum Payload {
    Message(Box<Message>, SessionId),
    Hello,
    Welcome(SessionId),
}

struct Exchange {
    now: Timestamp,
    receiver: Session,
    /// How often the receiver has started a new session.
    restarts: u64,
    /// Hosts 1, 2, and so on. The last one is the unknown peer.
    peers: Vec<Session>,
    /// The receiver's session as each peer knows it.
    known_sessions: Vec<SessionId>,
    admitted: BTreeSet<u8>,
    sent: Vec<InFlight>,
    reject_count: u64,
    /// Bytes received from and sent to the unknown peer.
    bytes_in: usize,
    bytes_out: usize,
}

impl Exchange {
    fn new() -> Self {
        Self {
            now: lab::START_TIME,
            receiver: receiver().0,
            restarts: 0,
            peers: (1..=UNKNOWN_PEER).map(sender).collect(),
            known_sessions: vec![lab::session(lab::LOCAL_HOST); usize::from(UNKNOWN_PEER)],
            admitted: (1..=MEMBER_COUNT).collect(),
            sent: Vec::new(),
            reject_count: 0,
            bytes_in: 0,
            bytes_out: 0,
        }
    }

    fn receiver_session(&self) -> SessionId {
        match self.restarts {
            0 => lab::session(lab::LOCAL_HOST),
            restart_count => SessionId::from_entropy(restart_count),
        }
    }

    fn run_action(&mut self, script: &mut Script<'_>) {
        let opcode = script.read_u8() % 16;
        let host = 1 + script.read_u8() % UNKNOWN_PEER;
        let peer = usize::from(host - 1);
        match opcode {
            0..=2 => {
                let message = datagram::decode(script.read_bytes()).unwrap_or(Message::Heartbeat);
                self.send(host, &message);
            }
            3 => {
                let hello = self.peers[peer].hello(self.now, lab::endpoint(lab::LOCAL_HOST).socket());
                let source = lab::endpoint(host).socket();
                let in_flight_hello = |bytes| InFlight { source, bytes, payload: Payload::Hello, is_opened: false };
                self.sent.extend(hello.datagrams.into_iter().map(in_flight_hello));
            }
            4 if host <= MEMBER_COUNT => self.request_welcome(host),
            5..=7 => self.deliver(script, None),
            8 => self.deliver(script, Some(lab::endpoint(host).socket())),
            9 => self.deliver_corrupted(script),
            10 => self.now = self.now.after(Duration::from_millis(u64::from(script.read_u16()))),
            11 if host <= MEMBER_COUNT => {
                self.receiver.add_member(self.now, member(host, lab::session(host)));
                self.admitted.insert(host);
            }
            12 => {
                self.receiver.remove_member(lab::endpoint(host).id());
                self.admitted.remove(&host);
            }
            13 => {
                self.restarts += 1;
                self.receiver.start_session(self.now, SessionId::from_entropy(self.restarts));
            }
            14 => {
                self.known_sessions[peer] = self.receiver_session();
                self.peers[peer].add_member(self.now, member(lab::LOCAL_HOST, self.known_sessions[peer]));
            }
            _ => match script.read_u8() % 4 {
                0 => self.receiver.set_keyring(keyring(&[KEY])),
                1 => self.receiver.set_keyring(keyring(&[NEXT_KEY, KEY])),
                2 => self.reply_to_unknown_peer(),
                _ => self.open(lab::endpoint(host).socket(), script.read_bytes()).map(drop).unwrap_or(()),
            },
        }
    }

    /// Seals `message` from `host` to the receiver.
    fn send(&mut self, host: u8, message: &Message) {
        let peer = usize::from(host - 1);
        let destination = Destination::Member(lab::endpoint(lab::LOCAL_HOST).id());
        let Some(sealed) = self.peers[peer].seal(self.now, &destination, message) else { return };
        let plaintexts = datagram::encode(message, DATAGRAM_LEN_DEFAULT - ENCRYPTION_OVERHEAD);
        assert_eq!(sealed.datagrams.len(), plaintexts.len());
        for (bytes, plaintext) in sealed.datagrams.into_iter().zip(plaintexts) {
            assert!(bytes.len() <= DATAGRAM_LEN_DEFAULT);
            let fragment = datagram::decode(&plaintext).expect("an encoded message must decode");
            let payload = Payload::Message(Box::new(fragment), self.known_sessions[peer]);
            self.sent.push(InFlight { source: lab::endpoint(host).socket(), bytes, payload, is_opened: false });
        }
    }

    /// Sends a hello from the receiver to `host` and queues the welcome.
    fn request_welcome(&mut self, host: u8) {
        let (source, receiver_address) = (lab::endpoint(host).socket(), lab::endpoint(lab::LOCAL_HOST).socket());
        for hello in self.receiver.hello(self.now, source).datagrams {
            if let Ok(DecryptedDatagram::Hello { reply }) =
                self.peers[usize::from(host - 1)].decrypt_incoming(self.now, receiver_address, &hello)
            {
                assert!(reply.len() <= hello.len());
                let payload = Payload::Welcome(self.receiver_session());
                self.sent.push(InFlight { source, bytes: reply, payload, is_opened: false });
            }
        }
    }

    /// Delivers one datagram, optionally from a different source address.
    fn deliver(&mut self, script: &mut Script<'_>, spoofed_source: Option<SocketAddr>) {
        let Some(index) = usize::from(script.read_u8()).checked_rem(self.sent.len()) else { return };
        let bytes = self.sent[index].bytes.clone();
        let source = spoofed_source.unwrap_or(self.sent[index].source);
        let Ok(opened) = self.open(source, &bytes) else { return };
        let session = self.receiver_session();
        let sent = &mut self.sent[index];
        assert!(!sent.is_opened, "opened twice: {opened:?}");
        sent.is_opened = true;
        match (opened, &sent.payload) {
            (DecryptedDatagram::Message { sender, message }, Payload::Message(expected, sealed_for)) => {
                assert_eq!((&message, sealed_for, sender.address), (&**expected, &session, source));
                let author = (1..=UNKNOWN_PEER).find(|host| lab::session(*host) == sender.session);
                let author = author.expect("the sender is one of the peers");
                if let Some(member) = sender.member {
                    assert!(self.admitted.contains(&author));
                    assert_eq!(member, lab::endpoint(author).id());
                }
            }
            (DecryptedDatagram::Hello { reply }, Payload::Hello) => {
                assert!(reply.len() <= bytes.len());
                if source == lab::endpoint(UNKNOWN_PEER).socket() {
                    self.bytes_out += reply.len();
                    assert!(self.bytes_out <= self.bytes_in);
                }
            }
            (DecryptedDatagram::Welcome { .. }, Payload::Welcome(sealed_for)) => assert_eq!(*sealed_for, session),
            (opened, _) => panic!("not what was sealed: {opened:?}"),
        }
    }

    /// Delivers a corrupted copy of one datagram.
    fn deliver_corrupted(&mut self, script: &mut Script<'_>) {
        let Some(index) = usize::from(script.read_u8()).checked_rem(self.sent.len()) else { return };
        let sent = &self.sent[index];
        let (source, mut bytes) = (sent.source, sent.bytes.clone());
        let position = usize::from(script.read_u16());
        match script.read_u8() {
            0 => bytes.truncate(position % bytes.len()),
            1 => bytes.extend_from_slice(script.read_bytes()),
            xor_mask => {
                let position = position % bytes.len();
                bytes[position] ^= xor_mask;
            }
        }
        if bytes != self.sent[index].bytes {
            self.open(source, &bytes).expect_err("a corrupted datagram must be rejected");
        }
    }

    /// Replies to the unknown peer if the amplification limit allows it.
    fn reply_to_unknown_peer(&mut self) {
        let address = lab::endpoint(UNKNOWN_PEER).socket();
        let destination = Destination::Stranger { address, session: lab::session(UNKNOWN_PEER) };
        if let Some(sealed) = self.receiver.seal(self.now, &destination, &Message::Pong { token: 1 }) {
            self.bytes_out += sealed.datagrams.iter().map(Vec::len).sum::<usize>();
            assert!(self.bytes_out <= self.bytes_in, "{} bytes for {}", self.bytes_out, self.bytes_in);
        }
    }

    /// Delivers `bytes` and checks that a rejection is counted exactly once.
    fn open(&mut self, source: SocketAddr, bytes: &[u8]) -> Result<DecryptedDatagram, ()> {
        if source == lab::endpoint(UNKNOWN_PEER).socket() {
            self.bytes_in += bytes.len();
        }
        let opened = self.receiver.decrypt_incoming(self.now, source, bytes);
        self.reject_count += u64::from(opened.is_err());
        let counted: u64 = self.receiver.reject_counts().iter().map(|reject| reject.count).sum();
        assert_eq!(counted, self.reject_count);
        opened.map_err(drop)
    }
}
