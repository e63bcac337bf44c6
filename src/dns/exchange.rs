//! Sends DNS requests and waits for a valid response. Uses UDP, or TCP for large messages.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use domain::base::{Message, Rtype};

use super::error::DnsError;
use super::key::TsigKey;
use super::message::{self, AddressSets, Change, DATAGRAM_MAX, DnsReply, DnsRequest, Extension, TYPES};
use super::name::Owner;
use crate::model::Dice;

/// The first retransmission timeout, which then doubles. A server writes an update to disk before it responds.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// How long to wait for a signed response after an unsigned error, so that a forger cannot win by answering first.
const SIGNED_WAIT: Duration = Duration::from_millis(200);

/// The largest response that is read. A longer datagram is truncated here and rejected.
const ANSWER_MAX: usize = 65_535;

/// The server that receives updates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Server {
    /// An address and port.
    Address(SocketAddr),
    /// A name to resolve, and a port.
    Name(String, u16),
}

/// A session with one server.
#[derive(Debug)]
pub struct DnsClient {
    addresses: Vec<SocketAddr>,
    /// The address to try next: the one that responded last.
    next: usize,
    key: Option<TsigKey>,
    extension: Extension,
    dice: Dice,
    deadline: Instant,
}

impl DnsClient {
    /// Creates a client of `server` that signs with `key`. `patience` limits the whole exchange, and `entropy` supplies
    /// the message ids.
    pub fn new(server: &Server, key: Option<TsigKey>, patience: Duration, entropy: u64) -> Result<Self, DnsError> {
        let deadline = Instant::now() + patience;
        let addresses = match server {
            Server::Address(address) => vec![*address],
            Server::Name(name, port) => resolve(name, *port, patience)?,
        };
        Ok(Self { addresses, next: 0, key, extension: Extension::Edns, dice: Dice::new(entropy), deadline })
    }

    /// The server address in use.
    #[must_use]
    pub fn server(&self) -> SocketAddr {
        self.addresses[self.next]
    }

    /// The addresses that `owner` has in its zone.
    pub fn read(&mut self, owner: &Owner) -> Result<AddressSets, DnsError> {
        let mut sets = AddressSets::default();
        for rtype in TYPES {
            let answer = self.look_up(owner, rtype)?;
            match message::read_set(&answer, owner, self.server(), &mut sets) {
                Err(DnsError::Alias { target, .. }) if self.is_of_a_wildcard(owner)? => sets.alias = Some(target),
                read => read?,
            }
        }
        Ok(sets)
    }

    /// Whether the CNAME returned for `owner` comes from a wildcard. In that case a nonexistent name below it returns a
    /// CNAME too (RFC 4592, 3.3.1), which it would not below an existing name.
    fn is_of_a_wildcard(&mut self, owner: &Owner) -> Result<bool, DnsError> {
        let Some(below) = owner.below() else { return Ok(false) };
        let answer = self.look_up(&below, Rtype::A)?;
        let read = message::read_set(&answer, &below, self.server(), &mut AddressSets::default());
        Ok(matches!(read, Err(DnsError::Alias { .. })))
    }

    fn look_up(&mut self, owner: &Owner, rtype: Rtype) -> Result<Message<Vec<u8>>, DnsError> {
        let ask = |talk: &mut Self| {
            let (number, now) = (talk.number(), wall_seconds());
            let request = message::query(number, (owner, rtype), talk.extension, talk.key.as_ref(), now)?;
            talk.ask(&request)
        };
        let answer = ask(self);
        if self.extension == Extension::Edns && message::is_not_understood(&answer) {
            self.extension = Extension::None;
            return ask(self);
        }
        answer
    }

    /// Applies `change`. Returns `false`, with nothing changed, if the records differ from the prerequisites.
    pub fn update(&mut self, change: &Change) -> Result<bool, DnsError> {
        let request = message::update(self.number(), change, self.key.as_ref(), wall_seconds())?;
        let answer = self.ask(&request)?;
        message::read_update(&answer, change.owner.zone(), self.server())
    }

    fn number(&mut self) -> u16 {
        self.dice.number() as u16
    }

    fn ask(&mut self, request: &DnsRequest) -> Result<Message<Vec<u8>>, DnsError> {
        if request.bytes.len() > DATAGRAM_MAX {
            let (server, bytes) = (self.server(), request.bytes.len());
            return self.ask_by_tcp(request).map_err(|failed| match failed {
                TcpFailure::Error(error) => error,
                TcpFailure::Why(why) => DnsError::NoTcp { server, bytes, why },
            });
        }
        let mut pause = FIRST_PAUSE;
        let mut refusals = 0;
        let mut forged = None;
        // Keep the sockets, so that a response still counts after the request has been retransmitted.
        let mut sockets: Vec<Option<UdpSocket>> = self.addresses.iter().map(|_| None).collect();
        loop {
            let until = self.deadline.min(Instant::now() + pause);
            let why = match ask_by_udp(&mut sockets[self.next], request, self.server(), until) {
                Ok(DnsReply::Answer(answer)) => return Ok(answer),
                Ok(DnsReply::Error(error) | DnsReply::Unsigned(error)) => return Err(error),
                Ok(DnsReply::Truncated) => {
                    let server = self.server();
                    return self.ask_by_tcp(request).map_err(|why| match why {
                        TcpFailure::Error(error) => error,
                        TcpFailure::Why(why) => DnsError::Truncated { server, why },
                    });
                }
                Ok(DnsReply::Foreign(why)) => {
                    refusals = 0;
                    forged = Some((self.server(), why));
                    "timed out".to_owned()
                }
                Err(error) if is_timeout(&error) => {
                    // A server may be listening here; a refusal from another address says nothing about this one.
                    refusals = 0;
                    "timed out".to_owned()
                }
                Err(error) => {
                    refusals += 1;
                    error.to_string()
                }
            };
            // If the port is closed, one retry is enough for a server that is restarting.
            let is_over = Instant::now() >= self.deadline || refusals > self.addresses.len();
            match (is_over, forged.take()) {
                (true, Some((server, why))) => return Err(DnsError::Forged { server, why }),
                (true, None) => return Err(DnsError::NoAnswer { server: self.server(), why }),
                (false, found) => forged = found,
            }
            self.next = (self.next + 1) % self.addresses.len();
            if self.next == 0 {
                thread::sleep(until.saturating_duration_since(Instant::now()));
                pause *= 2;
            }
        }
    }

    fn ask_by_tcp(&self, request: &DnsRequest) -> Result<Message<Vec<u8>>, TcpFailure> {
        let server = self.server();
        let left = || match self.deadline.saturating_duration_since(Instant::now()) {
            Duration::ZERO => Err(io::Error::from(io::ErrorKind::TimedOut)),
            left => Ok(left),
        };
        let mut stream = TcpStream::connect_timeout(&server, left()?)?;
        let mut framed = u16::try_from(request.bytes.len()).map_err(io::Error::other)?.to_be_bytes().to_vec();
        framed.extend_from_slice(&request.bytes);
        stream.set_write_timeout(Some(left()?))?;
        stream.write_all(&framed)?;
        let mut fill = |buffer: &mut [u8]| {
            let mut filled = 0;
            while filled < buffer.len() {
                stream.set_read_timeout(Some(left()?))?;
                match stream.read(&mut buffer[filled..])? {
                    0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
                    read => filled += read,
                }
            }
            Ok(())
        };
        let mut len = [0; 2];
        fill(&mut len)?;
        let mut bytes = vec![0; u16::from_be_bytes(len).into()];
        fill(&mut bytes)?;
        match request.judge(&bytes, server, wall_seconds()) {
            DnsReply::Answer(answer) => Ok(answer),
            DnsReply::Error(error) | DnsReply::Unsigned(error) => Err(TcpFailure::Error(error)),
            DnsReply::Truncated => Err(TcpFailure::Why("the TCP reply was truncated too".to_owned())),
            DnsReply::Foreign(why) => Err(TcpFailure::Error(DnsError::Forged { server, why })),
        }
    }
}

/// Sends the request to `server` and waits until `until`. Unrelated responses are ignored, so that a forger cannot end
/// the wait by guessing.
fn ask_by_udp(
    socket: &mut Option<UdpSocket>,
    request: &DnsRequest,
    server: SocketAddr,
    mut until: Instant,
) -> io::Result<DnsReply> {
    let socket = match socket {
        Some(socket) => socket,
        None => {
            let any: IpAddr =
                if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let fresh = UdpSocket::bind((any, 0))?;
            fresh.connect(server)?;
            socket.insert(fresh)
        }
    };
    socket.send(&request.bytes)?;
    let mut buffer = vec![0; ANSWER_MAX];
    // The error to report if no better response arrives.
    let mut worse = None;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let received = if left.is_zero() {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            socket.set_read_timeout(Some(left))?;
            socket.recv(&mut buffer)
        };
        match (received, worse) {
            (Ok(len), found) => match (request.judge(&buffer[..len], server, wall_seconds()), found) {
                (DnsReply::Unsigned(error), _) => {
                    until = until.min(Instant::now() + SIGNED_WAIT);
                    worse = Some(DnsReply::Unsigned(error));
                }
                (DnsReply::Foreign(_), Some(DnsReply::Unsigned(error))) => worse = Some(DnsReply::Unsigned(error)),
                (DnsReply::Foreign(why), _) => worse = Some(DnsReply::Foreign(why)),
                (other, _) => return Ok(other),
            },
            (Err(error), Some(found)) if is_timeout(&error) => return Ok(found),
            (Err(error), found) if error.kind() == io::ErrorKind::Interrupted => worse = found,
            (Err(error), _) => return Err(error),
        }
    }
}

/// Why the TCP exchange failed.
enum TcpFailure {
    /// An error from the server.
    Error(DnsError),
    /// An I/O error.
    Why(String),
}

impl From<io::Error> for TcpFailure {
    fn from(error: io::Error) -> Self {
        Self::Why(if is_timeout(&error) { "timed out".to_owned() } else { error.to_string() })
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

/// Resolves `name`. The resolver has no configurable timeout, so it runs on a thread that is abandoned if it takes too
/// long.
fn resolve(name: &str, port: u16, patience: Duration) -> Result<Vec<SocketAddr>, DnsError> {
    let failed = |why: String| DnsError::NoSuchServer { name: name.to_owned(), why };
    let (sender, found) = mpsc::channel();
    let host = name.to_owned();
    thread::spawn(move || {
        let addresses = (host.as_str(), port).to_socket_addrs().map(Vec::from_iter);
        // The caller may have stopped waiting.
        let _ = sender.send(addresses);
    });
    let addresses = found.recv_timeout(patience).map_err(|_| failed("the resolver timed out".to_owned()))?;
    match addresses {
        Ok(addresses) if addresses.is_empty() => Err(failed("it has no address".to_owned())),
        Ok(addresses) => Ok(addresses),
        Err(error) => Err(failed(error.to_string())),
    }
}

/// The Unix time, for signatures.
fn wall_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
