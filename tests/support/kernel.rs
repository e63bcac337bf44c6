//! Skips tests of Linux features that a sandbox's kernel may lack: `if kernel::skip_without(Feature::IcmpErrors) { return; }`
//!
//! The probes use none of peermon's code, so that a bug cannot skip its own test.

use std::io::IoSlice;
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use std::{fs, process};

use nix::libc::{in_addr, in_pktinfo};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, getsockopt, sendmsg, setsockopt, sockopt};
use socket2::{Domain, SockRef, Socket, Type};

use super::skip;

const ANY_PORT: &str = "127.0.0.1:0";

/// How long a packet may take over loopback.
const DELIVERY_TIMEOUT_MS: u16 = 5_000;

#[derive(Clone, Copy, Debug)]
pub enum Feature {
    ControllingTerminal,
    CpuTopology,
    DatagramQueueLimit,
    DropCounters,
    IcmpErrors,
    InterfacesInSysfs,
    ListenQueueLengths,
    PeerCredentials,
    SourceAddressChoice,
}

/// Skips the calling test and returns true if the kernel lacks `feature`.
pub fn skip_without(feature: Feature) -> bool {
    let (is_present, action) = match feature {
        Feature::ControllingTerminal => (opens_controlling_terminal(), "open the controlling terminal as /dev/tty"),
        Feature::CpuTopology => (has_cpu_topology(), "describe the CPUs' topology in /sys"),
        Feature::DatagramQueueLimit => (limits_datagram_queue(), "limit a Unix socket's queue to a few datagrams"),
        Feature::DropCounters => (counts_drops(), "count a socket's dropped datagrams"),
        Feature::IcmpErrors => (reports_icmp_errors(), "report ICMP errors to unconnected sockets"),
        Feature::InterfacesInSysfs => (Path::new("/sys/class/net/lo").exists(), "list interfaces in /sys"),
        Feature::ListenQueueLengths => (reports_listen_queue(), "report the length of a listen queue"),
        Feature::PeerCredentials => (reports_peer_credentials(), "identify the peer of a Unix socket"),
        Feature::SourceAddressChoice => (uses_chosen_source(), "let a sender choose its source address"),
    };
    if !is_present {
        skip::because(&format!("the kernel does not {action}"));
    }
    !is_present
}

fn opens_controlling_terminal() -> bool {
    let mut script = Command::new("script");
    script.args(["-qec", "true >/dev/tty", "/dev/null"]).env("SHELL", "/bin/sh");
    script.output().unwrap().status.success()
}

fn has_cpu_topology() -> bool {
    glob::glob("/sys/devices/system/cpu/cpu*/topology").unwrap().next().is_some()
}

fn limits_datagram_queue() -> bool {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let _receiver = UnixDatagram::bind(&path).unwrap();
    (0..10_000).any(|_| {
        let sender = UnixDatagram::unbound().unwrap();
        sender.set_nonblocking(true).unwrap();
        sender.send_to(b"x", &path).is_err()
    })
}

fn counts_drops() -> bool {
    let socket = UdpSocket::bind(ANY_PORT).unwrap();
    let address = socket.local_addr().unwrap();
    SockRef::from(&socket).set_recv_buffer_size(4_096).unwrap();
    for _ in 0..100 {
        socket.send_to(&[0; 1_000], address).unwrap();
    }
    has_socket_row("udp", address.port(), |row| row.last() != Some(&"0"))
}

fn reports_icmp_errors() -> bool {
    let socket = UdpSocket::bind(ANY_PORT).unwrap();
    setsockopt(&socket, sockopt::Ipv4RecvErr, &true).unwrap();

    // A socket that is connected to itself refuses other senders, and keeps other tests off its port.
    let closed = UdpSocket::bind(ANY_PORT).unwrap();
    let address = closed.local_addr().unwrap();
    closed.connect(address).unwrap();

    socket.send_to(b"x", address).unwrap();
    wait_for_event(&socket)
}

fn reports_listen_queue() -> bool {
    let listener = TcpListener::bind(ANY_PORT).unwrap();
    let address = listener.local_addr().unwrap();
    let _pending = TcpStream::connect(address).unwrap();
    assert!(wait_for_event(&listener));
    has_socket_row("tcp", address.port(), |row| row[4].ends_with(":00000001"))
}

/// An unconnected socket has no peer, so a kernel that names this process describes the caller.
fn reports_peer_credentials() -> bool {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
    !getsockopt(&socket, sockopt::PeerCredentials).is_ok_and(|peer| peer.pid().cast_unsigned() == process::id())
}

fn uses_chosen_source() -> bool {
    let receiver = UdpSocket::bind(ANY_PORT).unwrap();
    let sender = UdpSocket::bind(ANY_PORT).unwrap();
    let source = Ipv4Addr::new(127, 0, 0, 7);
    let info = in_pktinfo {
        ipi_ifindex: 0,
        ipi_spec_dst: in_addr { s_addr: source.to_bits().to_be() },
        ipi_addr: in_addr { s_addr: 0 },
    };

    let control = [ControlMessage::Ipv4PacketInfo(&info)];
    let destination = SockaddrStorage::from(receiver.local_addr().unwrap());
    sendmsg(sender.as_raw_fd(), &[IoSlice::new(b"x")], &control, MsgFlags::empty(), Some(&destination)).unwrap();
    wait_for_event(&receiver) && receiver.recv_from(&mut [0]).unwrap().1.ip() == source
}

fn wait_for_event(socket: &impl AsFd) -> bool {
    poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], DELIVERY_TIMEOUT_MS).unwrap() > 0
}

/// Whether `/proc/net/TABLE` has a row for the local `port` that meets `condition`. One reading can miss a row while other
/// sockets close.
fn has_socket_row(table: &str, port: u16, condition: impl Fn(&[&str]) -> bool) -> bool {
    let suffix = format!(":{port:04X}");
    (0..5).any(|_| {
        let text = fs::read_to_string(format!("/proc/net/{table}")).unwrap();
        let mut rows = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        rows.any(|row| row[1].ends_with(&suffix) && condition(&row))
    })
}
