//! A name server that misbehaves on request.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use domain::base::iana::{Class, Opcode, Rcode, TsigRcode};
use domain::base::message_builder::AdditionalBuilder;
use domain::base::{Message, MessageBuilder, Name, Rtype, Ttl};
use domain::rdata::tsig::Time48;
use domain::rdata::{A, Ns};
use domain::tsig::{Algorithm, Key, KeyName, ServerTransaction};
use domain::utils::base64;
use socket2::{Domain, Socket, Type};

use super::dns_update::SECRET;

/// A test runs one client at a time.
const LISTEN_BACKLOG: i32 = 8;

/// How the server responds to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A correct response.
    Correct,
    /// A signed response with this code.
    Code(Rcode),
    /// A correct response without a signature.
    Unsigned,
    /// An unsigned response with this code.
    UnsignedCode(Rcode),
    /// An unsigned response with this code, then the correct response.
    UnsignedCodeThenCorrect(Rcode),
    /// An unsigned response with this code if the request uses EDNS, otherwise the correct response.
    NoEdns(Rcode),
    /// A correct response with an invalid signature.
    ForgedSignature,
    /// A correct response signed an hour ago.
    ExpiredSignature,
    /// A response with the wrong message ID.
    WrongId,
    /// A response with the wrong question.
    WrongQuestion,
    /// A message without the response flag.
    NotAResponse,
    /// Only two bytes.
    TooShort,
    /// A response with the wrong message ID, then the correct response.
    ForgedThenCorrect,
    /// A response with the truncation flag.
    Truncated,
    /// A correct response that is not authoritative.
    NotAuthoritative,
    /// No response.
    NoResponse,
}

/// The fake server's configuration.
#[derive(Clone, Debug)]
pub struct Behavior {
    /// The TSIG secret. With `None`, the server does not know the client's key.
    pub secret: Option<&'static str>,
    /// How far the server's clock is ahead, in seconds.
    pub clock_offset: i64,
    /// Actions for successive queries. The last one repeats.
    pub query_actions: Vec<Action>,
    /// Actions for successive updates. The last one repeats.
    pub update_actions: Vec<Action>,
    /// The action for all TCP requests. With `None`, connections are refused.
    pub tcp_action: Option<Action>,
    /// The addresses of every name, except those that start with an underscore. Updates do not change them.
    pub addresses: Vec<Ipv4Addr>,
    /// Their TTL.
    pub ttl: u32,
    /// Whether they come from a wildcard, which covers all names but counts for no prerequisite.
    pub is_wildcard: bool,
}

impl Behavior {
    /// A correct server that has the tests' key.
    pub fn correct() -> Self {
        Self {
            secret: Some(SECRET),
            clock_offset: 0,
            query_actions: vec![Action::Correct],
            update_actions: vec![Action::Correct],
            tcp_action: None,
            // An address that belongs to no known host.
            addresses: vec![[192, 0, 2, 99].into()],
            ttl: 30,
            is_wildcard: false,
        }
    }

    /// The error for an update that is wrong about whether the name has A records.
    fn failed_prerequisite(&self, update: &Message<Vec<u8>>) -> Option<Rcode> {
        let mut prerequisites = update.answer().unwrap().map(Result::unwrap);
        let requires_none = prerequisites.any(|record| record.rtype() == Rtype::A && record.class() == Class::NONE);
        let has_none = self.is_wildcard || self.addresses.is_empty();
        (requires_none != has_none).then_some(if requires_none { Rcode::YXRRSET } else { Rcode::NXRRSET })
    }
}

/// A name server on a loopback port, which stops on drop.
pub struct FakeServer {
    pub address: SocketAddr,
    queries: Arc<AtomicUsize>,
    updates: Arc<AtomicUsize>,
    applied_updates: Arc<AtomicUsize>,
    /// Stays bound even if it does not listen, so that no other test's server gets the port.
    tcp: Socket,
    is_dropped: Arc<AtomicBool>,
}

/// Ends the threads. Leftover threads would slow every fork of the test process.
impl Drop for FakeServer {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(self.address);
        if let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)) {
            let _ = socket.send_to(&[0], self.address);
        }
    }
}

impl FakeServer {
    pub fn start(behavior: Behavior) -> Self {
        let (udp, tcp) = loop {
            let udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let tcp = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            if tcp.bind(&udp.local_addr().unwrap().into()).is_ok() {
                break (udp, tcp);
            }
        };
        let server = Self {
            address: udp.local_addr().unwrap(),
            queries: Arc::default(),
            updates: Arc::default(),
            applied_updates: Arc::default(),
            tcp,
            is_dropped: Arc::default(),
        };
        let tcp_action = behavior.tcp_action;
        let responder = Arc::new(Mutex::new(Responder {
            behavior,
            queries: Arc::clone(&server.queries),
            updates: Arc::clone(&server.updates),
            applied_updates: Arc::clone(&server.applied_updates),
        }));
        if let Some(action) = tcp_action {
            server.tcp.listen(LISTEN_BACKLOG).unwrap();
            let listener = TcpListener::from(server.tcp.try_clone().unwrap());
            let responder = Arc::clone(&responder);
            let is_dropped = Arc::clone(&server.is_dropped);
            thread::spawn(move || {
                while let Ok((mut stream, _)) = listener.accept() {
                    if is_dropped.load(Ordering::SeqCst) {
                        return;
                    }

                    let mut len = [0; 2];
                    stream.read_exact(&mut len).unwrap();
                    let mut message = vec![0; u16::from_be_bytes(len).into()];
                    stream.read_exact(&mut message).unwrap();
                    for response in responder.lock().unwrap().respond(&message, Some(action)) {
                        let _ = stream.write_all(&u16::try_from(response.len()).unwrap().to_be_bytes());
                        let _ = stream.write_all(&response);
                    }
                }
            });
        }
        let is_dropped = Arc::clone(&server.is_dropped);
        thread::spawn(move || {
            let mut buffer = vec![0; 65_535];
            let mut last_request = None;
            let mut responses: Vec<Vec<u8>> = Vec::new();
            while let Ok((len, client_address)) = udp.recv_from(&mut buffer) {
                if is_dropped.load(Ordering::SeqCst) {
                    return;
                }

                // The client repeats a request if this thread is slow. An answered request counts only once.
                let request = Some((client_address, buffer[..len].to_vec()));
                if responses.is_empty() || request != last_request {
                    responses = responder.lock().unwrap().respond(&buffer[..len], None);
                    last_request = request;
                }
                for response in &responses {
                    let _ = udp.send_to(response, client_address);
                }
            }
        });
        server
    }

    /// The numbers of queries and updates received.
    pub fn request_counts(&self) -> (usize, usize) {
        (self.queries.load(Ordering::SeqCst), self.updates.load(Ordering::SeqCst))
    }

    /// The number of updates that a real server would have applied.
    pub fn applied_updates(&self) -> usize {
        self.applied_updates.load(Ordering::SeqCst)
    }
}

struct Responder {
    behavior: Behavior,
    queries: Arc<AtomicUsize>,
    updates: Arc<AtomicUsize>,
    applied_updates: Arc<AtomicUsize>,
}

impl Responder {
    fn respond(&mut self, bytes: &[u8], action: Option<Action>) -> Vec<Vec<u8>> {
        let mut message = Message::from_octets(bytes.to_vec()).unwrap();
        let is_update = message.header().opcode() == Opcode::UPDATE;
        let (count, actions) = if is_update {
            (&self.updates, &self.behavior.update_actions)
        } else {
            (&self.queries, &self.behavior.query_actions)
        };
        let index = count.fetch_add(1, Ordering::SeqCst);
        let action = action.unwrap_or(actions[index.min(actions.len() - 1)]);
        if action == Action::NoResponse {
            return Vec::new();
        }
        let now = |offset_seconds: i64| {
            let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
            Time48::from_u64(seconds.checked_add_signed(offset_seconds).unwrap())
        };
        // Verify the request's signature.
        let server_key =
            key(self.behavior.secret.unwrap_or(SECRET), if self.behavior.secret.is_some() { "k" } else { "other" });
        let transaction = match ServerTransaction::request(&server_key, &mut message, now(self.behavior.clock_offset)) {
            Ok(transaction) => transaction,
            Err(error) => {
                let is_wrong_secret = error.error() == TsigRcode::FORMERR;
                let mut bytes = error.build_message(&message, MessageBuilder::new_vec()).unwrap().finish();
                if is_wrong_secret {
                    // The library reports FORMERR where servers report BADSIG. A zero length follows the code.
                    let offset = bytes.len() - 4;
                    bytes[offset..offset + 2].copy_from_slice(&TsigRcode::BADSIG.to_int().to_be_bytes());
                }
                return vec![bytes];
            }
        };
        let action = match action {
            Action::NoEdns(code) if message.opt().is_some() => Action::UnsignedCode(code),
            Action::NoEdns(_) => Action::Correct,
            Action::Correct if is_update => self.behavior.failed_prerequisite(&message).map_or(action, Action::Code),
            other => other,
        };
        if is_update
            && matches!(action, Action::Correct | Action::ForgedThenCorrect | Action::UnsignedCodeThenCorrect(_))
        {
            self.applied_updates.fetch_add(1, Ordering::SeqCst);
        }
        let mut response = build_response(&self.behavior, &message, action);
        let sign = |mut response: AdditionalBuilder<Vec<u8>>, offset_seconds: i64| {
            if let Some(transaction) = transaction.clone() {
                transaction.answer(&mut response, now(offset_seconds)).unwrap();
            }
            response.finish()
        };
        match action {
            Action::Unsigned | Action::UnsignedCode(_) => vec![response.finish()],
            Action::UnsignedCodeThenCorrect(code) => {
                vec![build_response(&self.behavior, &message, Action::Code(code)).finish(), sign(response, 0)]
            }
            Action::ExpiredSignature => vec![sign(response, -3600)],
            Action::ForgedSignature => {
                let mut bytes = sign(response, 0);
                // Corrupt the MAC, which is followed by the ID, the error and a length of two bytes each.
                let offset = bytes.len() - 10;
                bytes[offset] ^= 1;
                vec![bytes]
            }
            Action::WrongId => {
                let id = response.header().id();
                response.header_mut().set_id(!id);
                vec![response.finish()]
            }
            Action::NotAResponse => {
                response.header_mut().set_qr(false);
                vec![sign(response, 0)]
            }
            Action::TooShort => vec![bytes[..2].to_vec()],
            Action::ForgedThenCorrect => {
                let mut forged = build_response(&self.behavior, &message, action);
                let id = forged.header().id();
                forged.header_mut().set_id(!id);
                vec![forged.finish(), sign(response, 0)]
            }
            Action::Correct
            | Action::Code(_)
            | Action::NoEdns(_)
            | Action::WrongQuestion
            | Action::Truncated
            | Action::NotAuthoritative => {
                vec![sign(response, 0)]
            }
            Action::NoResponse => Vec::new(),
        }
    }
}

/// Builds an unsigned response.
fn build_response(behavior: &Behavior, message: &Message<Vec<u8>>, action: Action) -> AdditionalBuilder<Vec<u8>> {
    let code = if let Action::Code(code) | Action::UnsignedCode(code) = action { code } else { Rcode::NOERROR };
    let mut builder = MessageBuilder::new_vec();
    let header = builder.header_mut();
    header.set_id(message.header().id());
    header.set_qr(true);
    header.set_opcode(message.header().opcode());
    header.set_rcode(code);
    header.set_aa(action != Action::NotAuthoritative);
    header.set_tc(action == Action::Truncated);
    let mut question_builder = builder.question();
    let request_question = message.sole_question().unwrap();
    if action == Action::WrongQuestion {
        question_builder.push((Name::vec_from_str("www.example.org").unwrap(), Rtype::A)).unwrap();
    } else {
        question_builder.push(request_question).unwrap();
    }
    let mut response = question_builder.answer();
    let has_addresses = behavior.is_wildcard || !request_question.qname().to_string().starts_with('_');
    if request_question.qtype() == Rtype::A && code == Rcode::NOERROR && has_addresses {
        for address in &behavior.addresses {
            response.push((request_question.qname(), Ttl::from_secs(behavior.ttl), A::new(*address))).unwrap();
        }
    }
    if request_question.qtype() == Rtype::NS && code == Rcode::NOERROR {
        for name in ["ns.other.test", "Ns.lab.test"] {
            let name_server = Ns::new(Name::vec_from_str(name).unwrap());
            response.push((request_question.qname(), Ttl::from_secs(30), name_server)).unwrap();
        }
    }
    response.additional()
}

fn key(secret: &str, name: &str) -> Key {
    let name: KeyName = name.parse().unwrap();
    let secret: Vec<u8> = base64::decode(secret).unwrap();
    Key::new(Algorithm::Sha256, &secret, name, None, None).unwrap()
}
