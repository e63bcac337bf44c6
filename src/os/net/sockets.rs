//! The gossip UDP sockets: PORT and PORT+1 for each address family.
//!
//! Each family has its own sockets, so IPv4 addresses never appear as IPv4-mapped. The kernel tags each datagram with
//! its arrival time, its destination address and the number of earlier drops. ICMP port unreachable errors arrive
//! through the socket's error queue.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use socket2::{Domain, Protocol, Socket, Type};

use crate::os::clock::wall_clock_micros;

/// The receive buffer, which covers a brief stall of this process: half a second at 2,000 datagrams.
const RECEIVE_BUFFER_SIZE: usize = 1 << 20;

/// The send buffer. Hellos to powered-off hosts stay in it for seconds, and other traffic must still fit.
/// `net.core.wmem_max` may limit it, usually to 416 KiB.
const SEND_BUFFER_SIZE: usize = 1 << 20;

/// Attempts to bind a port, and the pause between them. A daemon that was just killed may still hold it.
const BIND_RETRY_PAUSE: Duration = Duration::from_millis(20);
const BIND_ATTEMPTS_MAX: u32 = 25;

/// The receive size. A longer datagram is not peermon's; it is truncated and fails to decrypt.
const DATAGRAM_BUFFER_SIZE: usize = 2048;

/// A datagram that was queued for less than this shows that there is no backlog, so another read would probably find
/// nothing.
const BACKLOG_DELAY_THRESHOLD: Duration = Duration::from_millis(1);

/// Where to listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    /// At all addresses of both families.
    All,
    /// At this address only.
    Only(IpAddr),
}

/// Why a port cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on UDP port {port}: {error}")]
pub struct BindError {
    /// Which of the two ports.
    pub port: u16,
    /// The I/O error.
    pub error: io::Error,
}

impl BindError {
    /// Whether another program has the port.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        self.error.kind() == io::ErrorKind::AddrInUse
    }
}

/// An event read from a socket.
#[derive(Debug, PartialEq, Eq)]
pub enum SocketEvent<'a> {
    /// A datagram.
    Datagram {
        /// The source address.
        from: SocketAddr,
        /// The local destination address.
        to: Option<IpAddr>,
        /// How long it was queued in the socket.
        queue_delay: Duration,
        /// Its bytes.
        bytes: &'a [u8],
    },
    /// An ICMP port unreachable error for one of our datagrams. It may be spoofed.
    Refused {
        /// The datagram's destination.
        address: SocketAddr,
        /// The quoted start of the datagram, which may be empty.
        original_payload: &'a [u8],
    },
}

/// Both ports.
#[derive(Debug)]
pub struct GossipSockets {
    /// PORT, which receives requests and sends replies.
    request_sockets: Vec<GossipSocket>,
    /// PORT+1, which sends everything else.
    outgoing_sockets: Vec<GossipSocket>,
}

#[derive(Debug)]
struct GossipSocket {
    socket: Socket,
    is_v6: bool,
    /// The socket options that the kernel does not support.
    unsupported_options: Vec<&'static str>,
    /// The kernel's count of datagrams that found the socket full.
    dropped_datagrams: AtomicU32,
}

/// A receive buffer. Each receiving thread has its own.
#[derive(Debug)]
pub struct ReceiveBuffer {
    bytes: Box<[u8; DATAGRAM_BUFFER_SIZE]>,
    control: Vec<u8>,
}

impl Default for ReceiveBuffer {
    fn default() -> Self {
        Self {
            bytes: Box::new([0; DATAGRAM_BUFFER_SIZE]),
            control: nix::cmsg_space!(
                libc::timespec,
                u32,
                libc::in6_pktinfo,
                libc::sock_extended_err,
                libc::sockaddr_in6
            ),
        }
    }
}

impl GossipSockets {
    /// Binds `port` and `port + 1`. If one address family is unavailable, the other is used alone.
    pub fn bind(listen: ListenAddress, port: u16) -> Result<Self, BindError> {
        let bind = |port| Self::bind_port(listen, port).map_err(|error| BindError { port, error });
        Ok(Self { request_sockets: bind(port)?, outgoing_sockets: bind(port + 1)? })
    }

    fn bind_port(listen: ListenAddress, port: u16) -> io::Result<Vec<GossipSocket>> {
        let wildcards: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
        let addresses = match listen {
            ListenAddress::Only(address) => vec![address],
            ListenAddress::All => wildcards.to_vec(),
        };

        let mut sockets = Vec::new();
        let mut unsupported_family_error = None;
        for address in addresses {
            match GossipSocket::bind((address, port).into()) {
                Ok(socket) => sockets.push(socket),
                Err(error) if is_address_family_unsupported(&error) => unsupported_family_error = Some(error),
                Err(error) => return Err(error),
            }
        }

        match unsupported_family_error {
            Some(error) if sockets.is_empty() => Err(error),
            Some(_) | None => Ok(sockets),
        }
    }

    fn all_sockets(&self) -> impl Iterator<Item = &GossipSocket> {
        self.request_sockets.iter().chain(&self.outgoing_sockets)
    }

    /// The descriptors to poll.
    pub fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.all_sockets().map(|socket| socket.socket.as_fd())
    }

    /// Passes up to `limit` datagrams from each ready socket to `on_event`, without blocking. `is_ready` indexes
    /// [`Self::descriptors`]. Datagrams that arrived within the last millisecond may be left for the next call.
    pub fn receive_datagrams(
        &self,
        buffer: &mut ReceiveBuffer,
        limit: usize,
        is_ready: impl Fn(usize) -> bool,
        mut on_event: impl FnMut(SocketEvent<'_>),
    ) {
        for (_, socket) in self.all_sockets().enumerate().filter(|(index, _)| is_ready(*index)) {
            socket.receive_datagrams(buffer, limit, &mut on_event);
        }
    }

    /// Passes up to `limit` errors from each socket's error queue to `on_event`. Call this if `poll` reports `POLLERR`,
    /// which it does until they are read. A failing `recvmsg` also signals them, unless another thread's `sendmsg` got
    /// the error first.
    pub fn receive_errors(&self, buffer: &mut ReceiveBuffer, limit: usize, mut on_event: impl FnMut(SocketEvent<'_>)) {
        self.all_sockets().for_each(|socket| socket.read_error_queue(buffer, limit, &mut on_event));
    }

    /// Sends a reply from the gossip port, and from `source` if that is known.
    pub fn send_reply(&self, source: Option<IpAddr>, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        GossipSocket::find_by_address_family(&self.request_sockets, to)?.send(source, to, bytes)
    }

    /// Sends an unsolicited datagram from the next port up.
    pub fn send(&self, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        GossipSocket::find_by_address_family(&self.outgoing_sockets, to)?.send(None, to, bytes)
    }

    /// The socket options that this kernel rejects, as old kernels and emulators (gVisor, qemu-user) do. Without them,
    /// queueing delay and drops are unknown, routing chooses a reply's source address, and a closed port is detected
    /// only by timeout.
    #[must_use]
    pub fn unsupported_options(&self) -> Vec<&'static str> {
        let mut names: Vec<_> =
            self.all_sockets().flat_map(|socket| socket.unsupported_options.iter().copied()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// The number of datagrams dropped since startup because a socket was full.
    #[must_use]
    pub fn kernel_drops(&self) -> u64 {
        self.all_sockets().map(|socket| u64::from(socket.dropped_datagrams.load(Ordering::Relaxed))).sum()
    }
}

pub(super) fn is_address_family_unsupported(error: &io::Error) -> bool {
    let error_codes = [libc::EAFNOSUPPORT, libc::EADDRNOTAVAIL, libc::EPFNOSUPPORT];
    error.raw_os_error().is_some_and(|number| error_codes.contains(&number))
}

impl GossipSocket {
    fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM.nonblocking(), Some(Protocol::UDP))?;
        let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER_SIZE);
        let _ = socket.set_send_buffer_size(SEND_BUFFER_SIZE);

        let mut options = vec![
            ("SO_TIMESTAMPNS", setsockopt(&socket, sockopt::ReceiveTimestampns, &true)),
            ("SO_RXQ_OVFL", setsockopt(&socket, sockopt::RxqOvfl, &1)),
        ];
        if address.is_ipv6() {
            // A socket that cannot exclude IPv4 is unusable as the IPv6 socket.
            socket.set_only_v6(true).map_err(|_| io::Error::from_raw_os_error(libc::EAFNOSUPPORT))?;
            options.push(("IPV6_RECVPKTINFO", setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)));
            options.push(("IPV6_RECVERR", setsockopt(&socket, sockopt::Ipv6RecvErr, &true)));
        } else {
            options.push(("IP_PKTINFO", setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)));
            options.push(("IP_RECVERR", setsockopt(&socket, sockopt::Ipv4RecvErr, &true)));
        }
        let unsupported_options =
            options.into_iter().filter(|(_, result)| result.is_err()).map(|(name, _)| name).collect();

        let mut tries = 1;
        while let Err(error) = socket.bind(&address.into()) {
            if error.kind() != io::ErrorKind::AddrInUse || tries == BIND_ATTEMPTS_MAX {
                return Err(error);
            }
            tries += 1;
            thread::sleep(BIND_RETRY_PAUSE);
        }

        Ok(Self { socket, is_v6: address.is_ipv6(), unsupported_options, dropped_datagrams: AtomicU32::new(0) })
    }

    fn find_by_address_family(sockets: &[Self], to: SocketAddr) -> io::Result<&Self> {
        let family = sockets.iter().find(|socket| socket.is_v6 == to.is_ipv6());
        family.ok_or_else(|| io::Error::from_raw_os_error(libc::EAFNOSUPPORT))
    }

    fn receive_datagrams(&self, buffer: &mut ReceiveBuffer, limit: usize, on_event: &mut impl FnMut(SocketEvent<'_>)) {
        for _ in 0..limit {
            match self.receive_one_datagram(buffer, on_event) {
                Ok(Some(queue_delay)) if queue_delay < BACKLOG_DELAY_THRESHOLD => return,
                Err(Errno::EAGAIN) => return,
                // Other errors are interruptions, or concern an earlier send and are also in the error queue.
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Returns how long the datagram was queued, if that is known.
    fn receive_one_datagram(
        &self,
        buffer: &mut ReceiveBuffer,
        on_event: &mut impl FnMut(SocketEvent<'_>),
    ) -> nix::Result<Option<Duration>> {
        let mut io_slices = [IoSliceMut::new(&mut buffer.bytes[..])];
        let message = recvmsg::<SockaddrStorage>(
            self.socket.as_raw_fd(),
            &mut io_slices,
            Some(&mut buffer.control),
            MsgFlags::MSG_DONTWAIT,
        )?;

        let mut to = None;
        let mut queue_delay = None;
        for control in message.cmsgs()? {
            match control {
                ControlMessageOwned::ScmTimestampns(stamp) => {
                    let arrival_micros = stamp.tv_sec() * 1_000_000 + stamp.tv_nsec() / 1000;
                    queue_delay = u64::try_from(wall_clock_micros() - arrival_micros).ok().map(Duration::from_micros);
                }
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    to = Some(IpAddr::from(Ipv4Addr::from(info.ipi_addr.s_addr.to_ne_bytes())));
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => {
                    to = Some(IpAddr::from(Ipv6Addr::from(info.ipi6_addr.s6_addr)));
                }
                ControlMessageOwned::RxqOvfl(dropped_datagrams) => {
                    self.dropped_datagrams.store(dropped_datagrams, Ordering::Relaxed)
                }
                _ => {}
            }
        }

        let Some(from) = message.address.as_ref().and_then(socket_address) else { return Ok(queue_delay) };
        let length = message.bytes;
        on_event(SocketEvent::Datagram {
            from,
            to,
            queue_delay: queue_delay.unwrap_or_default(),
            bytes: &buffer.bytes[..length],
        });
        Ok(queue_delay)
    }

    fn read_error_queue(&self, buffer: &mut ReceiveBuffer, limit: usize, on_event: &mut impl FnMut(SocketEvent<'_>)) {
        for _ in 0..limit {
            let mut io_slices = [IoSliceMut::new(&mut buffer.bytes[..])];
            let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
            let Ok(message) =
                recvmsg::<SockaddrStorage>(self.socket.as_raw_fd(), &mut io_slices, Some(&mut buffer.control), flags)
            else {
                return;
            };

            let is_refused = message.cmsgs().is_ok_and(|mut controls| {
                controls.any(|control| match control {
                    ControlMessageOwned::Ipv4RecvErr(error, _) | ControlMessageOwned::Ipv6RecvErr(error, _) => {
                        i32::try_from(error.ee_errno) == Ok(libc::ECONNREFUSED)
                            && matches!(error.ee_origin, libc::SO_EE_ORIGIN_ICMP | libc::SO_EE_ORIGIN_ICMP6)
                    }
                    _ => false,
                })
            });

            let address = message.address.as_ref().and_then(socket_address);
            let length = message.bytes;
            if is_refused && let Some(address) = address {
                on_event(SocketEvent::Refused { address, original_payload: &buffer.bytes[..length] });
            }
        }
    }

    fn send(&self, source: Option<IpAddr>, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        match self.send_once(source, to, bytes) {
            // Try once more. The kernel reports an earlier datagram's ICMP error by failing the next send.
            Err(Errno::ECONNREFUSED | Errno::EHOSTUNREACH | Errno::ENETUNREACH | Errno::EINTR) => {
                Ok(self.send_once(source, to, bytes)?)
            }
            sent => Ok(sent?),
        }
    }

    fn send_once(&self, source: Option<IpAddr>, to: SocketAddr, bytes: &[u8]) -> nix::Result<()> {
        let (v4, v6);
        let control = match source {
            Some(IpAddr::V4(source)) if !self.is_v6 => {
                v4 = libc::in_pktinfo {
                    ipi_ifindex: 0,
                    ipi_spec_dst: libc::in_addr { s_addr: u32::from_ne_bytes(source.octets()) },
                    ipi_addr: libc::in_addr { s_addr: 0 },
                };
                Some(ControlMessage::Ipv4PacketInfo(&v4))
            }
            Some(IpAddr::V6(source)) if self.is_v6 => {
                v6 = libc::in6_pktinfo { ipi6_addr: libc::in6_addr { s6_addr: source.octets() }, ipi6_ifindex: 0 };
                Some(ControlMessage::Ipv6PacketInfo(&v6))
            }
            Some(_) | None => None,
        };

        let to = SockaddrStorage::from(to);
        let descriptor = self.socket.as_raw_fd();
        sendmsg(descriptor, &[IoSlice::new(bytes)], control.as_slice(), MsgFlags::MSG_DONTWAIT, Some(&to)).map(drop)
    }
}

fn socket_address(storage: &SockaddrStorage) -> Option<SocketAddr> {
    if let Some(v4) = storage.as_sockaddr_in() {
        return Some(SocketAddrV4::from(*v4).into());
    }
    Some(SocketAddrV6::from(*storage.as_sockaddr_in6()?).into())
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    use super::*;
    use crate::support::kernel::{self, Feature};

    /// Two consecutive free ports.
    fn bind_free_ports(listen: ListenAddress) -> (GossipSockets, u16) {
        for _ in 0..50 {
            let port = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            if let Ok(sockets) = GossipSockets::bind(listen, port.min(65534)) {
                return (sockets, port.min(65534));
            }
        }
        panic!("no two free ports");
    }

    fn wait_for_input(sockets: &GossipSockets) {
        let mut poll_fds: Vec<PollFd> = sockets.descriptors().map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        assert_ne!(poll(&mut poll_fds, PollTimeout::from(5000u16)).unwrap(), 0, "no input within 5 s");
    }

    fn localhost(port: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, port).into()
    }

    #[test]
    fn reply_source_address_matches_request_destination() {
        if kernel::skip_without(Feature::SourceAddressChoice) {
            return;
        }
        let (sockets, port) = bind_free_ports(ListenAddress::All);
        let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
        peer.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let destination: SocketAddr = ([127, 0, 0, 7], port).into();
        peer.send_to(b"hello", destination).unwrap();
        wait_for_input(&sockets);
        let mut received = Vec::new();
        sockets.receive_datagrams(
            &mut ReceiveBuffer::default(),
            10,
            |_| true,
            |event| {
                let SocketEvent::Datagram { from, to, queue_delay, bytes } = event else { panic!("{event:?}") };
                assert!(queue_delay < Duration::from_secs(5), "{queue_delay:?}");
                received.push((from, to, bytes.to_vec()));
            },
        );
        assert_eq!(received, [(peer.local_addr().unwrap(), Some(destination.ip()), b"hello".to_vec())]);
        sockets.send_reply(Some(destination.ip()), peer.local_addr().unwrap(), b"answer").unwrap();
        sockets.send(peer.local_addr().unwrap(), b"news").unwrap();
        let mut buffer = [0; 100];
        assert_eq!(peer.recv_from(&mut buffer).unwrap(), (6, destination));
        assert_eq!(peer.recv_from(&mut buffer).unwrap(), (4, localhost(port + 1)));
    }

    /// The unreachable addresses reported to `sockets`, with the quoted bytes.
    fn read_port_unreachable_errors(sockets: &GossipSockets) -> Vec<(SocketAddr, Vec<u8>)> {
        let (mut buffer, mut refusals) = (ReceiveBuffer::default(), Vec::new());
        sockets.receive_datagrams(&mut buffer, 10, |_| true, |event| panic!("{event:?}"));
        sockets.receive_errors(&mut buffer, 10, |event| match event {
            SocketEvent::Refused { address, original_payload } => refusals.push((address, original_payload.to_vec())),
            SocketEvent::Datagram { .. } => panic!("{event:?}"),
        });
        refusals
    }

    #[test]
    fn port_unreachable_error_is_reported_without_breaking_socket() {
        if kernel::skip_without(Feature::IcmpErrors) {
            return;
        }
        let (sockets, _) = bind_free_ports(ListenAddress::Only(Ipv4Addr::LOCALHOST.into()));
        let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        sockets.send(closed, b"anybody?").unwrap();
        wait_for_input(&sockets);
        assert_eq!(read_port_unreachable_errors(&sockets), [(closed, b"anybody?".to_vec())]);
        let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
        sockets.send(peer.local_addr().unwrap(), b"still there").unwrap();
    }

    #[test]
    fn socket_error_seen_while_sending_causes_no_busy_loop() {
        if kernel::skip_without(Feature::IcmpErrors) {
            return;
        }
        let (sockets, _) = bind_free_ports(ListenAddress::Only(Ipv4Addr::LOCALHOST.into()));
        let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
        sockets.send(closed, b"anybody?").unwrap();
        wait_for_input(&sockets);
        sockets.send(peer.local_addr().unwrap(), b"takes the error").unwrap();
        wait_for_input(&sockets);
        assert_eq!(read_port_unreachable_errors(&sockets), [(closed, b"anybody?".to_vec())]);
        let mut poll_fds: Vec<PollFd> = sockets.descriptors().map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        assert_eq!(poll(&mut poll_fds, PollTimeout::ZERO).unwrap(), 0, "{poll_fds:?}");
    }

    #[test]
    fn bind_fails_if_either_port_is_in_use() {
        let (_sockets, port) = bind_free_ports(ListenAddress::All);
        let error = GossipSockets::bind(ListenAddress::All, port).expect_err("the port is in use");
        assert!(error.is_in_use() && error.port == port, "{error}");
        let error = GossipSockets::bind(ListenAddress::All, port - 1).expect_err("the port is in use");
        assert!(error.is_in_use(), "{error}");
    }
}
