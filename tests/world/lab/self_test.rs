//! Tests of the lab harness, on which all other lab tests depend.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use super::harness::{AddressFamily, Lab, Packet, Spoofer, TIMEOUT, retry_on_eintr};
use super::{in_lab, in_lab_with_nft};

/// A socket on each host, and its address.
fn bind_sockets(lab: &Lab) -> Vec<(UdpSocket, SocketAddr)> {
    let bind = |host: &super::harness::Host| {
        let socket = host.network.within(|| UdpSocket::bind((host.address, 7))).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    };
    lab.hosts().iter().map(bind).collect()
}

/// Sends `count` datagrams and returns how many arrive.
fn count_delivered(sender: &(UdpSocket, SocketAddr), receiver: &(UdpSocket, SocketAddr), count: usize) -> usize {
    for _ in 0..count {
        sender.0.send_to(&[0; 100], receiver.1).unwrap();
    }
    let mut arrived = 0;
    loop {
        match retry_on_eintr(|| receiver.0.recv_from(&mut [0; 100])) {
            Ok(_) => arrived += 1,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return arrived,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Whether any of ten datagrams arrives.
fn can_reach(sender: &(UdpSocket, SocketAddr), receiver: &(UdpSocket, SocketAddr)) -> bool {
    (0..10).any(|_| count_delivered(sender, receiver, 1) > 0)
}

#[test]
fn partition_blocks_traffic_until_healed() {
    in_lab(|| {
        for families in [AddressFamily::V4, AddressFamily::V6] {
            let lab = Lab::with_family(4, families);
            let sockets = bind_sockets(&lab);
            assert!(can_reach(&sockets[0], &sockets[3]));
            lab.partition(&[&[0, 1], &[2]]);
            assert!(can_reach(&sockets[0], &sockets[1]));
            assert_eq!(count_delivered(&sockets[0], &sockets[3], 3), 0);
            assert_eq!(count_delivered(&sockets[2], &sockets[3], 3), 0);
            lab.heal_partition(2);
            assert!(can_reach(&sockets[0], &sockets[3]));
        }
    });
}

#[test]
fn simulated_packet_loss_and_traffic_counts_are_accurate() {
    in_lab_with_nft(|| {
        let lab = Lab::new(2);
        let sockets = bind_sockets(&lab);
        // The first datagram waits for ARP.
        assert!(can_reach(&sockets[0], &sockets[1]));
        let before = lab.traffic()[0];
        assert_eq!(count_delivered(&sockets[0], &sockets[1], 200), 200);
        let sent = lab.traffic()[0];
        let (bytes, packets) = (sent.bytes - before.bytes, sent.packets - before.packets);
        // Each frame has 100 bytes of payload and 42 of UDP, IPv4 and Ethernet headers. ARP may add frames.
        assert!((28_400..29_000).contains(&bytes), "{bytes}");
        assert!((200..210).contains(&packets), "{packets}");
        lab.set_packet_loss(20);
        let arrived = (0..5).map(|_| count_delivered(&sockets[0], &sockets[1], 200)).sum::<usize>();
        assert!((700..900).contains(&arrived), "{arrived}");
        assert_eq!(lab.counted_packets() as usize, 1_000 - arrived);
    });
}

#[test]
fn spoofed_packet_is_delivered_and_captured() {
    in_lab(|| {
        let lab = Lab::new(3);
        let address = |index: usize| match lab[index].address {
            IpAddr::V4(address) => address,
            IpAddr::V6(_) => unreachable!("the lab uses IPv4"),
        };
        let mut tap = lab.wiretap();
        let socket = lab[1].network.within(|| UdpSocket::bind(("0.0.0.0", 4_002))).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let forged = Packet::forged((address(2), 99), (address(1), 4_002), b"who am I?");
        Spoofer::new(&lab[0].network).send(&forged);
        let mut bytes = [0; 100];
        let (length, source) = retry_on_eintr(|| socket.recv_from(&mut bytes)).unwrap();
        assert_eq!((&bytes[..length], source.ip(), source.port()), (&b"who am I?"[..], lab[2].address, 99));
        let frames = tap.frames(Duration::from_millis(50));
        assert!(
            frames.iter().filter_map(|frame| Packet::from_frame(frame)).any(|packet| packet.payload() == b"who am I?")
        );
    });
}
