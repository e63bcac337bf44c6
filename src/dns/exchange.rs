//! Sends DNS requests and waits for a valid response. Uses UDP, or TCP for large messages.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use domain::base::{Message, Name, Rtype};

use super::error::DnsError;
use super::key::TsigKey;
use super::message::{
    self, ADDRESS_TYPES, AddressChange, AddressRecordSets, DATAGRAM_BYTES_MAX, DnsReply, DnsRequest, EdnsMode,
};
use super::name::OwnerName;
use super::script::nsupdate_script;
use crate::model::SeededRng;
use crate::os::net::resolver::PendingNameLookups;

/// The first retransmission timeout, which then doubles. A server writes an update to disk before it responds.
const INITIAL_RETRY_TIMEOUT: Duration = Duration::from_millis(500);

/// How long to wait for a signed response after an unsigned error, so that a forger cannot win by answering first.
const SIGNED_RESPONSE_WAIT: Duration = Duration::from_millis(200);

/// The pause between queries to a secondary that may be about to receive a change.
const TRANSFER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The largest response that is read. A longer datagram is truncated here and rejected.
const RESPONSE_SIZE_MAX: usize = 65_535;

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
    address_index: usize,
    key: Option<TsigKey>,
    edns: EdnsMode,
    rng: SeededRng,
    deadline: Instant,
    initial_retry_timeout: Duration,
}

impl DnsClient {
    /// Creates a client of `server` that signs with `key`. `timeout` limits the whole exchange, and `entropy` supplies
    /// the message ids.
    pub fn new(server: &Server, key: Option<TsigKey>, timeout: Duration, entropy: u64) -> Result<Self, DnsError> {
        let deadline = Instant::now() + timeout;
        let addresses = match server {
            Server::Address(address) => vec![*address],
            Server::Name(name, port) => resolve(name, *port, timeout)?,
        };
        Ok(Self {
            addresses,
            address_index: 0,
            key,
            edns: EdnsMode::Enabled,
            rng: SeededRng::new(entropy),
            deadline,
            initial_retry_timeout: INITIAL_RETRY_TIMEOUT,
        })
    }

    /// A client for *advisory* queries, without whose answers the update can go on. It gets half of the remaining time,
    /// and repeats a query early enough to survive one lost packet.
    fn advisory_client(&mut self) -> Self {
        let now = Instant::now();
        let timeout = self.deadline.saturating_duration_since(now) / 2;
        Self {
            addresses: self.addresses.clone(),
            key: self.key.clone(),
            rng: SeededRng::new(self.rng.next_u64()),
            deadline: now + timeout,
            initial_retry_timeout: INITIAL_RETRY_TIMEOUT.min(timeout / 2),
            ..*self
        }
    }

    /// The server address in use.
    #[must_use]
    pub fn server(&self) -> SocketAddr {
        self.addresses[self.address_index]
    }

    /// The addresses that `owner` has in its zone.
    pub fn read_addresses(&mut self, owner: &OwnerName) -> Result<AddressRecordSets, DnsError> {
        let mut record_sets = AddressRecordSets::default();
        for rtype in ADDRESS_TYPES {
            let response = self.query_records(&owner.to_wire(), rtype)?;
            match message::read_address_records(&response, owner, self.server(), &mut record_sets) {
                Err(DnsError::Alias { target, .. }) if self.is_wildcard_alias(owner)? => {
                    record_sets.alias = Some(target)
                }
                result => result?,
            }
        }
        Ok(record_sets)
    }

    /// Fails if the server keeps `owner` in another zone than its supposed one.
    pub fn check_zone(&mut self, owner: &OwnerName) -> Result<(), DnsError> {
        let response = self.advisory_client().query_records(&owner.to_wire(), Rtype::SOA)?;
        message::check_zone(&response, owner, self.server())
    }

    /// Whether `owner` is one of its zone's name servers.
    pub fn is_name_server(&mut self, owner: &OwnerName) -> Result<bool, DnsError> {
        let response = self.advisory_client().query_records(&owner.zone().to_wire(), Rtype::NS)?;
        message::lists_name_server(&response, owner, self.server())
    }

    /// Whether `records`, which were returned for `owner`, come from a wildcard. A nonexistent name below it then has
    /// them too.
    pub fn is_wildcard(&mut self, owner: &OwnerName, records: &AddressRecordSets) -> Result<bool, DnsError> {
        let Some(child) = owner.nonexistent_subdomain() else { return Ok(false) };
        match self.read_addresses(&child) {
            Ok(child_records) => Ok(child_records == *records),
            Err(DnsError::Alias { .. } | DnsError::BelowDname { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether the server at `address` answers for `owner` with authority, but with none of the `expected` addresses.
    ///
    /// The queries are unsigned like those of other clients, because a key can select a view. They are repeated while
    /// there is time, because a secondary gets a change a moment after its primary.
    pub fn is_missing_at(&mut self, address: IpAddr, owner: &OwnerName, expected: &BTreeSet<IpAddr>) -> bool {
        let addresses = vec![SocketAddr::new(address, self.server().port())];
        let mut client = Self { addresses, address_index: 0, key: None, ..self.advisory_client() };

        let mut is_missing = false;
        while let Ok(records) = client.read_addresses(owner) {
            if !records.addresses.is_disjoint(expected) {
                return false;
            }
            is_missing = true;
            thread::sleep(TRANSFER_POLL_INTERVAL.min(client.deadline.saturating_duration_since(Instant::now())));
        }
        is_missing
    }

    /// Whether the CNAME returned for `owner` comes from a wildcard. In that case a nonexistent name below it returns a
    /// CNAME too (RFC 4592, 3.3.1), which it would not below an existing name.
    fn is_wildcard_alias(&mut self, owner: &OwnerName) -> Result<bool, DnsError> {
        let Some(child) = owner.nonexistent_subdomain() else { return Ok(false) };
        let response = self.query_records(&child.to_wire(), Rtype::A)?;
        let result = message::read_address_records(&response, &child, self.server(), &mut AddressRecordSets::default());
        Ok(matches!(result, Err(DnsError::Alias { .. })))
    }

    fn query_records(&mut self, name: &Name<Vec<u8>>, rtype: Rtype) -> Result<Message<Vec<u8>>, DnsError> {
        let send_query = |client: &mut Self| {
            let id = client.next_message_id();
            let now = unix_seconds();
            let request = message::build_query(id, (name, rtype), client.edns, client.key.as_ref(), now)?;
            tracing::debug!("asking {} for {name} {rtype}", client.server());
            client.send(&request)
        };

        let response = send_query(self);
        if self.edns == EdnsMode::Enabled && message::is_edns_unsupported(&response) {
            tracing::debug!("asking again without EDNS");
            self.edns = EdnsMode::Disabled;
            return send_query(self);
        }
        response
    }

    /// Applies `change`. Returns `false`, with nothing changed, if the records differ from the prerequisites.
    pub fn apply_address_change(&mut self, change: &AddressChange) -> Result<bool, DnsError> {
        let request = message::build_update(self.next_message_id(), change, self.key.as_ref(), unix_seconds())?;
        tracing::debug!("sending this update:\n{}", nsupdate_script(change, self.server()).trim_end());
        let response = self.send(&request)?;
        tracing::debug!("{} answered {}", self.server(), response.header().rcode());
        message::is_update_applied(&response, change.owner.zone(), self.server())
    }

    fn next_message_id(&mut self) -> u16 {
        self.rng.next_u64() as u16
    }

    /// Sends `request` to the server's addresses in turn until the deadline. Two silent addresses get 0.5 s each, then
    /// 1 s each, and so on. A large request or a truncated response goes over TCP.
    fn send(&mut self, request: &DnsRequest) -> Result<Message<Vec<u8>>, DnsError> {
        if request.bytes.len() > DATAGRAM_BYTES_MAX {
            let server = self.server();
            let bytes = request.bytes.len();
            return self.send_tcp(request).map_err(|failure| match failure {
                TcpFailure::Server(error) => error,
                TcpFailure::Io(reason) => DnsError::TcpFailed { server, bytes, reason },
            });
        }

        let mut retry_timeout = self.initial_retry_timeout;
        let mut consecutive_socket_errors = 0;
        // The last invalid reply, which explains a failure better than a timeout does.
        let mut unverified_response = None;
        // Keep the sockets, so that a response still counts after the request has been retransmitted.
        let mut sockets: Vec<Option<UdpSocket>> = self.addresses.iter().map(|_| None).collect();
        loop {
            let deadline = self.deadline.min(Instant::now() + retry_timeout);
            let reason = match send_udp(&mut sockets[self.address_index], request, self.server(), deadline) {
                Ok(DnsReply::Response(response)) => return Ok(response),
                Ok(DnsReply::Error(error) | DnsReply::Unsigned(error)) => return Err(error),
                Ok(DnsReply::Truncated) => {
                    let server = self.server();
                    return self.send_tcp(request).map_err(|failure| match failure {
                        TcpFailure::Server(error) => error,
                        TcpFailure::Io(reason) => DnsError::Truncated { server, reason },
                    });
                }
                Ok(DnsReply::Invalid(reason)) => {
                    consecutive_socket_errors = 0;
                    unverified_response = Some((self.server(), reason));
                    "timed out".to_owned()
                }
                Err(error) if is_timeout(&error) => {
                    // A server may be listening here; a refusal from another address says nothing about this one.
                    consecutive_socket_errors = 0;
                    "timed out".to_owned()
                }
                Err(error) => {
                    consecutive_socket_errors += 1;
                    error.to_string()
                }
            };
            tracing::debug!("no valid answer from {}: {reason}", self.server());

            // Socket errors, such as a closed port, end the exchange after one pass and one retry, which allows for a
            // server that is restarting.
            let should_give_up = Instant::now() >= self.deadline || consecutive_socket_errors > self.addresses.len();
            match (should_give_up, unverified_response.take()) {
                (true, Some((server, reason))) => return Err(DnsError::UnverifiableReply { server, reason }),
                (true, None) => return Err(DnsError::NoAnswer { server: self.server(), reason }),
                (false, previous) => unverified_response = previous,
            }

            self.address_index = (self.address_index + 1) % self.addresses.len();
            if self.address_index == 0 {
                thread::sleep(deadline.saturating_duration_since(Instant::now()));
                retry_timeout *= 2;
            }
        }
    }

    fn send_tcp(&self, request: &DnsRequest) -> Result<Message<Vec<u8>>, TcpFailure> {
        let server = self.server();
        let time_left = || match self.deadline.saturating_duration_since(Instant::now()) {
            Duration::ZERO => Err(io::Error::from(io::ErrorKind::TimedOut)),
            remaining => Ok(remaining),
        };

        let mut stream = TcpStream::connect_timeout(&server, time_left()?)?;
        let mut framed_request = u16::try_from(request.bytes.len()).map_err(io::Error::other)?.to_be_bytes().to_vec();
        framed_request.extend_from_slice(&request.bytes);
        stream.set_write_timeout(Some(time_left()?))?;
        stream.write_all(&framed_request)?;

        let mut read_exact = |buffer: &mut [u8]| {
            let mut bytes_read = 0;
            while bytes_read < buffer.len() {
                stream.set_read_timeout(Some(time_left()?))?;
                match stream.read(&mut buffer[bytes_read..])? {
                    0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
                    count => bytes_read += count,
                }
            }
            Ok(())
        };
        let mut len = [0; 2];
        read_exact(&mut len)?;
        let mut bytes = vec![0; u16::from_be_bytes(len).into()];
        read_exact(&mut bytes)?;

        match request.classify_response(&bytes, server, unix_seconds()) {
            DnsReply::Response(response) => Ok(response),
            DnsReply::Error(error) | DnsReply::Unsigned(error) => Err(TcpFailure::Server(error)),
            DnsReply::Truncated => Err(TcpFailure::Io("the TCP reply was truncated too".to_owned())),
            DnsReply::Invalid(reason) => Err(TcpFailure::Server(DnsError::UnverifiableReply { server, reason })),
        }
    }
}

/// Sends the request to `server`, and waits until `deadline`. An invalid reply or an unsigned error may be forged, so
/// it is returned only if nothing better arrives.
fn send_udp(
    socket: &mut Option<UdpSocket>,
    request: &DnsRequest,
    server: SocketAddr,
    mut deadline: Instant,
) -> io::Result<DnsReply> {
    let socket = match socket {
        Some(socket) => socket,
        None => {
            let bind_address: IpAddr =
                if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let new_socket = UdpSocket::bind((bind_address, 0))?;
            new_socket.connect(server)?;
            socket.insert(new_socket)
        }
    };
    socket.send(&request.bytes)?;

    let mut buffer = vec![0; RESPONSE_SIZE_MAX];
    let mut fallback_reply = None;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let received = if remaining.is_zero() {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            socket.set_read_timeout(Some(remaining))?;
            socket.recv(&mut buffer)
        };
        match (received, fallback_reply) {
            (Ok(len), previous) => {
                // An unsigned error outranks an invalid reply, and shortens the wait.
                match (request.classify_response(&buffer[..len], server, unix_seconds()), previous) {
                    (DnsReply::Unsigned(error), _) => {
                        deadline = deadline.min(Instant::now() + SIGNED_RESPONSE_WAIT);
                        fallback_reply = Some(DnsReply::Unsigned(error));
                    }
                    (DnsReply::Invalid(_), Some(DnsReply::Unsigned(error))) => {
                        fallback_reply = Some(DnsReply::Unsigned(error))
                    }
                    (DnsReply::Invalid(reason), _) => fallback_reply = Some(DnsReply::Invalid(reason)),
                    (other, _) => return Ok(other),
                }
            }
            (Err(error), Some(previous)) if is_timeout(&error) => return Ok(previous),
            (Err(error), previous) if error.kind() == io::ErrorKind::Interrupted => fallback_reply = previous,
            (Err(error), _) => return Err(error),
        }
    }
}

enum TcpFailure {
    Server(DnsError),
    Io(String),
}

impl From<io::Error> for TcpFailure {
    fn from(error: io::Error) -> Self {
        Self::Io(if is_timeout(&error) { "timed out".to_owned() } else { error.to_string() })
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

fn resolve(name: &str, port: u16, timeout: Duration) -> Result<Vec<SocketAddr>, DnsError> {
    let resolve_error =
        |reason: &str| DnsError::UnresolvedServerName { name: name.to_owned(), reason: reason.to_owned() };
    let (_, result) = PendingNameLookups::start([name])
        .wait_for_answers(timeout)
        .next()
        .ok_or_else(|| resolve_error("the resolver timed out"))?;
    let mut addresses = result.map_err(|error| resolve_error(&error.to_string()))?;
    if addresses.is_empty() {
        return Err(resolve_error("it has no address"));
    }

    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// The Unix time, for signatures.
fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
