//! The socket layer over IPv6. These are not unit tests because they must report a skip on a host without IPv6.

use std::net::{Ipv6Addr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use peermon::os::net::socket_owner::peer_uid;
use peermon::os::net::sockets::{GossipSockets, ListenAddress, ReceiveBuffer, SocketEvent};

use crate::skip;
use crate::support::wait::{ensure, eventually, eventually_within};

#[test]
fn receives_ipv6_datagrams() {
    let bind_free_ports = |_| {
        let port = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port().min(65_534);
        Some((GossipSockets::bind(ListenAddress::All, port).ok()?, port))
    };
    let (sockets, port) = (0..50).find_map(bind_free_ports).expect("no two free ports");
    let mut poll_fds: Vec<PollFd> = sockets.descriptors().map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    assert!(!poll_fds.is_empty(), "a host without IPv6 must still listen");
    let Ok(peer) = UdpSocket::bind("[::1]:0") else { return skip::because("this host has no IPv6") };

    peer.send_to(b"six", (Ipv6Addr::LOCALHOST, port)).unwrap();
    assert_ne!(poll(&mut poll_fds, PollTimeout::from(30_000_u16)).unwrap(), 0, "no datagram arrived");
    let mut received = Vec::new();
    sockets.receive_datagrams(
        &mut ReceiveBuffer::default(),
        10,
        |_| true,
        |event| {
            let SocketEvent::Datagram { from, to, .. } = event else { panic!("{event:?}") };
            received.push((from, to));
        },
    );
    assert_eq!(received, [(peer.local_addr().unwrap(), Some(Ipv6Addr::LOCALHOST.into()))]);
    sockets.send_reply(Some(Ipv6Addr::LOCALHOST.into()), peer.local_addr().unwrap(), b"six").unwrap();
}

#[test]
fn finds_owner_of_ipv6_connection() {
    let Ok(listener) = TcpListener::bind("[::1]:0") else { return skip::because("this host has no IPv6") };
    let local = listener.local_addr().unwrap();
    let client = TcpStream::connect(local).unwrap();
    let (_server, peer) = listener.accept().unwrap();

    // One reading of the table can miss a row, and another test's child holds the socket from its fork to its exec.
    // The wait must be shorter than the minute for which an orphaned socket is listed.
    let has_owner = |owner| ensure(peer_uid(peer, local) == owner, format!("the owner is not {owner:?}"));
    eventually(|| has_owner(Some(nix::unistd::geteuid().as_raw())));
    drop(client);
    eventually_within(Duration::from_secs(20), || has_owner(None));
}
