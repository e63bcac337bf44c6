//! Floods of garbage datagrams, and replies to unknown peers.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, Session};
use peermon::model::{
    Destination, Endpoint, KnownVersion, Member, Message, NetworkList, NodeId, Record, SessionId, Timestamp, Urgency,
    Version,
};

use super::harness::{Lab, flood};
use super::resources::resident_data_kib;
use super::{in_exclusive_lab, in_lab};
use crate::forged::forged_records;

const SECOND: Duration = Duration::from_secs(1);

/// The flood's rate and duration. `cargo bench --bench overload` floods for 20 s and prints the measurements.
const DATAGRAMS_PER_MILLISECOND: u32 = 20;
const FLOOD_DURATION: Duration = Duration::from_secs(4);

/// Ten times the target for the 99th percentile of query time.
const MAX_QUERY_TIME: Duration = Duration::from_millis(500);

/// A converged lab of `members` hosts, a socket on an extra host without a daemon, and the first host's address.
fn lab_with_outside_socket(members: usize) -> (Lab, UdpSocket, SocketAddr) {
    let mut lab = Lab::seeded(members + 1, 1);
    lab.converge_first(members);
    let socket = lab[members].network.within(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    let target = SocketAddr::new(lab[0].address, 1288);
    (lab, socket, target)
}

/// Garbage datagram `number`: plain noise, or noise behind a valid header with a known or an unknown key ID.
fn garbage(number: u64, key_id: u8) -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..40 + number % 400).map(|offset| (offset * 31 + number * 7) as u8).collect();
    if !number.is_multiple_of(3) {
        bytes[..4].copy_from_slice(&[0xb5, 2, 3, if number % 3 == 1 { key_id } else { !key_id }]);
    }
    bytes
}

#[test]
fn garbage_flood_blocks_neither_gossip_nor_clients() {
    in_exclusive_lab(|| {
        let (lab, socket, target) = lab_with_outside_socket(3);
        let key_id = Keyring::for_open_network("default").key_ids()[0];
        let done = AtomicBool::new(false);
        let (sent, slowest) = thread::scope(|scope| {
            let flood_thread = scope.spawn(|| {
                let sent =
                    flood(&socket, target, DATAGRAMS_PER_MILLISECOND, FLOOD_DURATION, |number| garbage(number, key_id));
                done.store(true, Ordering::Relaxed);
                sent
            });
            let mut slowest = Duration::ZERO;
            while !done.load(Ordering::Relaxed) {
                let query_start = Instant::now();
                assert_eq!(lab[0].table().unwrap().hosts.len(), 3);
                slowest = slowest.max(query_start.elapsed());
                lab.all_see_available(&[0, 1, 2]).unwrap();
                thread::sleep(Duration::from_millis(10));
            }
            (flood_thread.join().unwrap(), slowest)
        });
        eprintln!("{sent} sent; slowest {slowest:.2?}");
        assert!(sent > 20_000, "{sent}");
        // The kernel reports its drop count with the next datagram that it delivers.
        lab.wait_until("every datagram is accounted for", SECOND, Instant::now(), |lab| {
            let status = lab[0].status().map_err(|error| error.to_string())?;
            let rejected: u64 = status.rejects.iter().map(|reject| reject.count).sum();
            let counted = rejected + status.kernel_drops;
            let summary = format!("{rejected} refused, {} dropped by the kernel, of {sent}", status.kernel_drops);
            eprintln!("{summary}");
            if counted + 1_000 > sent { Ok(()) } else { Err(summary) }
        });
        for reason in ["not_ours", "unknown_key", "does_not_open"] {
            assert_eq!(lab[0].last_rejected_sender(reason), Some(lab[3].address), "{reason}");
        }
        assert!(slowest < MAX_QUERY_TIME, "{slowest:.2?}");
        lab.wait_until("all hosts are still available", SECOND, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1, 2])
        });
    });
}

/// A peer that knows the network's name but is not a member.
struct UnknownPeer {
    socket: UdpSocket,
    session: Session,
    /// Counts of datagrams and bytes.
    sent: [usize; 2],
    received: [usize; 2],
}

impl UnknownPeer {
    fn send(&mut self, datagrams: &[Vec<u8>], target: SocketAddr) {
        for datagram in datagrams {
            self.socket.send_to(datagram, target).unwrap();
            self.sent = [self.sent[0] + 1, self.sent[1] + datagram.len()];
        }
    }

    #[track_caller]
    fn assert_no_amplification(&self) {
        let Self { sent, received, .. } = self;
        assert!(received[0] <= sent[0] && received[1] <= sent[1], "{received:?} datagrams and bytes for {sent:?}");
    }

    /// Reads all pending datagrams. Returns the remote session ID if one of them was a welcome.
    fn receive(&mut self) -> Option<SessionId> {
        let (mut session, mut bytes) = (None, [0; 2_048]);
        while let Ok((length, source)) = self.socket.recv_from(&mut bytes) {
            self.received = [self.received[0] + 1, self.received[1] + length];
            if let Ok(DecryptedDatagram::Welcome { session: remote_session, .. }) =
                self.session.decrypt_incoming(Timestamp::ZERO, source, &bytes[..length])
            {
                session = Some(remote_session);
            }
        }
        session
    }
}

#[test]
fn unknown_peers_cannot_cause_traffic_amplification() {
    in_lab(|| {
        let (lab, socket, target) = lab_with_outside_socket(5);
        let ids: Vec<NodeId> = lab[0].table().unwrap().hosts.iter().map(|host| host.id).collect();
        socket.set_read_timeout(Some(Duration::from_millis(5))).unwrap();
        let key_ids = Keyring::for_open_network("default").key_ids();
        let mut peer = UnknownPeer { socket, session: new_session(99), sent: [0; 2], received: [0; 2] };
        let hello = peer.session.hello(Timestamp::ZERO, target).datagrams;
        peer.send(&hello, target);
        thread::sleep(Duration::from_millis(100));
        let remote_session = peer.receive().expect("the hello got no welcome");
        let target_id = NodeId::derive(lab[0].address, 1288, 0);
        peer.session.add_member(
            Timestamp::ZERO,
            Member { id: target_id, address: target, session: remote_session, key_ids, key: None },
        );
        let requests = [
            Message::Ping { token: 7 },
            Message::CardHash { hash: 7, confirm: true },
            Message::Buckets { hashes: vec![7; Message::BUCKETS] },
            Message::WantCards { ids: ids.clone() },
            Message::Look {
                known: ids.iter().map(|id| KnownVersion { id: *id, version: Version::default() }).collect(),
            },
            Message::AskCards { from: NodeId::from_bytes([0; 6]), to: NodeId::from_bytes([255; 6]), known: Vec::new() },
        ];
        for round in 0..60 {
            let request = &requests[round % requests.len()];
            let sealed = peer.session.seal(Timestamp::ZERO, &Destination::Member(target_id), request).unwrap();
            peer.send(&sealed.datagrams, target);
            peer.receive();
            peer.assert_no_amplification();
            thread::sleep(Duration::from_millis(10));
        }
        // Collect late replies.
        thread::sleep(SECOND / 2);
        peer.receive();
        peer.assert_no_amplification();
        let UnknownPeer { sent, received, .. } = peer;
        assert!(received[1] * 5 > sent[1], "too few replies: {received:?} for {sent:?}");
    });
}

/// The numbers of hosts that a member invents and of handovers that it sends for them.
const INVENTED_HOSTS: u16 = 400;
const HANDOVERS: u32 = 100_000;

/// The limit on the daemon's data under that load.
const MAX_RESIDENT_KIB: u64 = 3_500;

#[test]
fn memory_stays_bounded_under_forged_gossip_messages() {
    in_exclusive_lab(|| {
        let (mut lab, socket, target) = lab_with_outside_socket(2);
        let local = Endpoint { address: lab[2].address, port: socket.local_addr().unwrap().port(), salt: 0 };
        let mut forger = new_session(1);
        let mut version = Version { incarnation: unix_seconds(), sequence: 1 };
        socket.send_to(&forger.hello(Timestamp::ZERO, target).datagrams[0], target).unwrap();
        socket.set_read_timeout(Some(SECOND)).unwrap();
        let mut bytes = [0; 2_048];
        let (length, source) = socket.recv_from(&mut bytes).unwrap();
        let Ok(DecryptedDatagram::Welcome { session, .. }) =
            forger.decrypt_incoming(Timestamp::ZERO, source, &bytes[..length])
        else {
            panic!("the hello got no welcome")
        };
        let target_id = NodeId::from_bytes([7; 6]);
        let key_ids = Keyring::for_open_network("default").key_ids();
        forger.add_member(Timestamp::ZERO, Member { id: target_id, address: target, session, key_ids, key: None });
        socket.set_nonblocking(true).unwrap();
        for sent in 0..HANDOVERS {
            // Behave like a normal member: report the local host and reply to hellos.
            while let Ok((length, source)) = socket.recv_from(&mut bytes) {
                if let Ok(DecryptedDatagram::Hello { reply }) =
                    forger.decrypt_incoming(Timestamp::ZERO, source, &bytes[..length])
                {
                    socket.send_to(&reply, source).unwrap();
                }
            }
            let number = sent % u32::from(INVENTED_HOSTS);
            if number == 0 {
                version.sequence += 1;
            }
            let [.., high, low] = number.to_be_bytes();
            let endpoint = if number == 0 { local } else { Endpoint { address: [10, 78, high, low].into(), ..local } };
            let mut records = forged_records(endpoint, version, 20.0, 0.0);
            let Record::Card(metadata) = &mut records[0].value else { panic!("{records:?}") };
            if number == 0 {
                metadata.session = forger.id();
            }
            let message = Message::Handover { bits: 0, urgency: Urgency::Urgent, records };
            let sealed = forger.seal(Timestamp::ZERO, &Destination::Member(target_id), &message).unwrap();
            socket.send_to(&sealed.datagrams[0], target).unwrap();
            if sent % 20 == 0 {
                thread::sleep(Duration::from_millis(1));
            }
            if sent % 10_000 == 0 {
                let resident = resident_data_kib(&mut lab.hosts_mut()[0]);
                assert!(resident < MAX_RESIDENT_KIB, "{resident} KiB after {sent} handovers");
            }
        }
        let (status, known_hosts) = (lab[0].status().unwrap(), lab[0].table().unwrap().hosts.len());
        let rejected = status.rejects.iter().find(|reject| reject.reason == "member_budget").map(|reject| reject.count);
        let processed = status.datagrams_in - rejected.expect("the member's rate limit was never reached");
        assert!(processed > u64::from(INVENTED_HOSTS), "datagrams within the rate limit must be processed: {status:?}");
        let resident = [0, 1].map(|host| resident_data_kib(&mut lab.hosts_mut()[host]));
        eprintln!("{resident:?} KiB, {known_hosts} hosts, {processed} read");
        assert!(resident.iter().all(|resident| *resident < MAX_RESIDENT_KIB), "{resident:?} KiB");
        assert!(
            known_hosts < usize::from(INVENTED_HOSTS) / 10,
            "too many invented hosts were accepted: {known_hosts} hosts"
        );
        assert!(
            lab[0].view_of("host-2").is_some_and(|view| view.state.is_available()),
            "the real peer must remain available"
        );
    });
}

/// A session for the default network, which needs no key.
fn new_session(entropy: u64) -> Session {
    let (keyring, id) = (Keyring::for_open_network("default"), SessionId::from_entropy(entropy));
    Session::new(Timestamp::ZERO, "default", keyring, NetworkList::default(), DATAGRAM_LEN_DEFAULT, id)
}

fn unix_seconds() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs()
}
