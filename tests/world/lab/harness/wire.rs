//! Captures packets, and injects them again with their original addresses.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use socket2::{Domain, Protocol, SockAddr, Socket, Type};

use super::namespace::Namespace;

/// `ETH_P_ALL` in network byte order, which selects frames of all protocols.
const ETH_P_ALL: i32 = (3u16.to_be()) as i32;

/// `IPPROTO_RAW`: the caller supplies the IP header.
const IPPROTO_RAW: i32 = 255;

/// Header lengths without options, and the protocol number of UDP.
const ETHERNET_LEN: usize = 14;
const IPV4_LEN: usize = 20;
const UDP_LEN: usize = 8;
const IPPROTO_UDP: u8 = 17;

/// Captures every frame in a network namespace.
#[derive(Debug)]
pub struct Wiretap(Socket);

/// A UDP datagram with its IPv4 header.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Packet(Vec<u8>);

impl Wiretap {
    /// Starts capturing.
    pub fn new(network: &Namespace) -> Self {
        let socket = network.within(|| Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(ETH_P_ALL))));
        let socket = socket.expect("the namespace's owner can open packet sockets");
        socket.set_recv_buffer_size(8 << 20).unwrap();
        socket.set_nonblocking(true).unwrap();
        Self(socket)
    }

    /// The distinct frames captured during `duration`. On a bridge, each frame appears twice.
    pub fn frames(&mut self, duration: Duration) -> BTreeSet<Vec<u8>> {
        let (start, mut frames, mut buffer) = (Instant::now(), BTreeSet::new(), [0; 2_048]);
        while start.elapsed() < duration {
            while let Ok(length) = self.0.read(&mut buffer) {
                frames.insert(buffer[..length].to_vec());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        frames
    }
}

impl Packet {
    /// `None` if the frame is not UDP over IPv4.
    pub fn from_frame(frame: &[u8]) -> Option<Self> {
        let packet = frame.get(ETHERNET_LEN..)?;
        let is_udp = frame[12..14] == [8, 0]
            && packet.len() > IPV4_LEN + UDP_LEN
            && packet[0] == 0x45
            && packet[9] == IPPROTO_UDP;
        is_udp.then(|| Self(packet.to_vec()))
    }

    /// Builds a packet with arbitrary addresses.
    pub fn forged(source: (Ipv4Addr, u16), destination: (Ipv4Addr, u16), payload: &[u8]) -> Self {
        let length =
            |headers: usize| u16::try_from(headers + payload.len()).expect("the length fits in u16").to_be_bytes();
        let mut packet = vec![0x45, 0];
        packet.extend(length(IPV4_LEN + UDP_LEN));
        packet.extend([0, 0, 0, 0, 64, IPPROTO_UDP, 0, 0]);
        packet.extend(source.0.octets().iter().chain(&destination.0.octets()));
        packet.extend([source.1.to_be_bytes(), destination.1.to_be_bytes(), length(UDP_LEN), [0, 0]].concat());
        packet.extend(payload);
        Self(packet)
    }

    pub fn target(&self) -> Ipv4Addr {
        Ipv4Addr::from(<[u8; 4]>::try_from(&self.0[16..20]).unwrap())
    }

    pub fn payload(&self) -> &[u8] {
        &self.0[IPV4_LEN + UDP_LEN..]
    }
}

/// Sends packets with spoofed source addresses.
#[derive(Debug)]
pub struct Spoofer(Socket);

impl Spoofer {
    pub fn new(network: &Namespace) -> Self {
        let socket = network.within(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::from(IPPROTO_RAW))));
        Self(socket.expect("the namespace's owner can open raw sockets"))
    }

    /// Sends `packet` without a UDP checksum. Captured packets may lack a valid one, since virtual links skip it.
    pub fn send(&self, packet: &Packet) {
        let mut bytes = packet.0.clone();
        bytes[IPV4_LEN + 6..IPV4_LEN + UDP_LEN].fill(0);
        let destination: SocketAddr = (packet.target(), 0).into();
        // A full queue drops packets, as a real network does.
        let _ = self.0.send_to(&bytes, &SockAddr::from(destination));
    }
}

/// Sends `per_millisecond` generated datagrams every millisecond for `duration`. Returns the total sent.
pub fn flood(
    socket: &UdpSocket,
    destination: SocketAddr,
    per_millisecond: u32,
    duration: Duration,
    mut make_datagram: impl FnMut(u64) -> Vec<u8>,
) -> u64 {
    let (start, mut sent) = (Instant::now(), 0);
    while start.elapsed() < duration {
        // Catch up if this process was descheduled.
        let due = start.elapsed().as_millis() as u64 * u64::from(per_millisecond);
        while sent < due {
            let _ = socket.send_to(&make_datagram(sent), destination);
            sent += 1;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    sent
}
