//! Noise by the thousand, and answers to those who are nobody.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use peermon::cluster::session::{DATAGRAM_DEFAULT, Keyring, Opened, Session};
use peermon::model::{
    Destination, Endpoint, Known, Member, Message, NetworkList, NodeId, Record, SessionId, Timestamp, Urgency, Version,
};

use super::harness::{Lab, flood};
use super::resources::resident_kib;
use super::{alone_in_a_lab, in_a_lab};
use crate::forged::lies;

const SECOND: Duration = Duration::from_secs(1);

/// Garbage in a millisecond, and for how long. `cargo bench --bench hostile` does it for 20 s and prints the figures.
const PER_MILLISECOND: u32 = 20;
const SPAN: Duration = Duration::from_secs(4);

/// Ten times what is promised of the slowest query in a hundred.
const QUERY_MAX: Duration = Duration::from_millis(500);

/// So many hosts that know each other, a socket on one more that is no member, and where the first of them listens.
fn beside_a_stranger(members: usize) -> (Lab, UdpSocket, SocketAddr) {
    let mut lab = Lab::seeded(members + 1, 1);
    lab.settle_first(members);
    let socket = lab[members].network.within(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    let to = SocketAddr::new(lab[0].address, 1288);
    (lab, socket, to)
}

/// The `number`th piece of garbage: noise, a header of ours with noise, noise with a key that is known.
fn garbage(number: u64, key_id: u8) -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..40 + number % 400).map(|place| (place * 31 + number * 7) as u8).collect();
    if !number.is_multiple_of(3) {
        bytes[..4].copy_from_slice(&[0xb5, 2, 3, if number % 3 == 1 { key_id } else { !key_id }]);
    }
    bytes
}

#[test]
fn twenty_thousand_garbage_datagrams_a_second_hold_up_neither_the_gossip_nor_clients() {
    alone_in_a_lab(|| {
        let (lab, socket, to) = beside_a_stranger(3);
        let key_id = Keyring::open("default").key_ids()[0];
        let done = AtomicBool::new(false);
        let (sent, slowest) = thread::scope(|scope| {
            let flooding = scope.spawn(|| {
                let sent = flood(&socket, to, PER_MILLISECOND, SPAN, |number| garbage(number, key_id));
                done.store(true, Ordering::Relaxed);
                sent
            });
            let mut slowest = Duration::ZERO;
            while !done.load(Ordering::Relaxed) {
                let asked = Instant::now();
                assert_eq!(lab[0].table().unwrap().hosts.len(), 3);
                slowest = slowest.max(asked.elapsed());
                lab.all_offer(&[0, 1, 2]).unwrap();
                thread::sleep(Duration::from_millis(10));
            }
            (flooding.join().unwrap(), slowest)
        });
        eprintln!("{sent} sent; slowest {slowest:.2?}");
        assert!(sent > 20_000, "{sent}");
        // The kernel tells what it dropped with the next datagram that it does not.
        lab.expect("every datagram is accounted for", SECOND, Instant::now(), |lab| {
            let status = lab[0].status().map_err(|error| error.to_string())?;
            let refused: u64 = status.rejects.iter().map(|reject| reject.count).sum();
            let counted = refused + status.kernel_drops;
            let told = format!("{refused} refused, {} dropped by the kernel, of {sent}", status.kernel_drops);
            eprintln!("{told}");
            if counted + 1_000 > sent { Ok(()) } else { Err(told) }
        });
        for reason in ["not_ours", "unknown_key", "does_not_open"] {
            assert_eq!(lab[0].refused(reason), Some(lab[3].address), "{reason}");
        }
        assert!(slowest < QUERY_MAX, "{slowest:.2?}");
        lab.expect("and all is as before", SECOND, Instant::now(), |lab| lab.all_offer(&[0, 1, 2]));
    });
}

/// Somebody who knows the network's name, and is no member.
struct Stranger {
    socket: UdpSocket,
    session: Session,
    /// Datagrams and bytes.
    sent: [usize; 2],
    received: [usize; 2],
}

impl Stranger {
    fn send(&mut self, datagrams: &[Vec<u8>], to: SocketAddr) {
        for datagram in datagrams {
            self.socket.send_to(datagram, to).unwrap();
            self.sent = [self.sent[0] + 1, self.sent[1] + datagram.len()];
        }
    }

    #[track_caller]
    fn check(&self) {
        let Self { sent, received, .. } = self;
        assert!(received[0] <= sent[0] && received[1] <= sent[1], "{received:?} datagrams and bytes for {sent:?}");
    }

    /// Takes what has come, and returns the session of who answered a hello.
    fn receive(&mut self) -> Option<SessionId> {
        let (mut session, mut bytes) = (None, [0; 2_048]);
        while let Ok((length, from)) = self.socket.recv_from(&mut bytes) {
            self.received = [self.received[0] + 1, self.received[1] + length];
            if let Ok(Opened::Welcome { session: theirs, .. }) =
                self.session.open(Timestamp::ZERO, from, &bytes[..length])
            {
                session = Some(theirs);
            }
        }
        session
    }
}

#[test]
fn a_stranger_is_sent_no_more_bytes_than_came_from_it_whatever_it_asks() {
    in_a_lab(|| {
        let (lab, socket, to) = beside_a_stranger(5);
        let ids: Vec<NodeId> = lab[0].table().unwrap().hosts.iter().map(|host| host.id).collect();
        socket.set_read_timeout(Some(Duration::from_millis(5))).unwrap();
        let key_ids = Keyring::open("default").key_ids();
        let mut stranger = Stranger { socket, session: new_session(99), sent: [0; 2], received: [0; 2] };
        let hello = stranger.session.hello(Timestamp::ZERO, to).datagrams;
        stranger.send(&hello, to);
        thread::sleep(Duration::from_millis(100));
        let theirs = stranger.receive().expect("a hello is answered");
        let there = NodeId::derive(lab[0].address, 1288, 0);
        stranger.session.admit(Timestamp::ZERO, Member { id: there, address: to, session: theirs, key_ids, key: None });
        let questions = [
            Message::Ping { token: 7 },
            Message::CardHash { hash: 7, confirm: true },
            Message::Buckets { hashes: vec![7; Message::BUCKETS] },
            Message::WantCards { ids: ids.clone() },
            Message::Look { known: ids.iter().map(|id| Known { id: *id, version: Version::default() }).collect() },
            Message::AskCards { from: NodeId::from_bytes([0; 6]), to: NodeId::from_bytes([255; 6]), known: Vec::new() },
        ];
        for turn in 0..60 {
            let question = &questions[turn % questions.len()];
            let sealed = stranger.session.seal(Timestamp::ZERO, &Destination::Member(there), question).unwrap();
            stranger.send(&sealed.datagrams, to);
            stranger.receive();
            stranger.check();
            thread::sleep(Duration::from_millis(10));
        }
        // What comes late.
        thread::sleep(SECOND / 2);
        stranger.receive();
        stranger.check();
        let Stranger { sent, received, .. } = stranger;
        assert!(received[1] * 5 > sent[1], "it was answered: {received:?} for {sent:?}");
    });
}

/// Hosts that a member invented, and what they hand over.
const INVENTED: u16 = 400;
const HANDOVERS: u32 = 100_000;

/// What a daemon may take for all that.
const RESIDENT_MAX_KIB: u64 = 16 << 10;

#[test]
fn a_hundred_thousand_handovers_of_invented_members_leave_a_daemon_small() {
    alone_in_a_lab(|| {
        let (mut lab, socket, to) = beside_a_stranger(2);
        let own = Endpoint { address: lab[2].address, port: socket.local_addr().unwrap().port(), salt: 0 };
        let mut liar = new_session(1);
        let mut version = Version { incarnation: unix_seconds(), sequence: 1 };
        socket.send_to(&liar.hello(Timestamp::ZERO, to).datagrams[0], to).unwrap();
        socket.set_read_timeout(Some(SECOND)).unwrap();
        let mut bytes = [0; 2_048];
        let (length, from) = socket.recv_from(&mut bytes).unwrap();
        let Ok(Opened::Welcome { session, .. }) = liar.open(Timestamp::ZERO, from, &bytes[..length]) else {
            panic!("a hello is answered")
        };
        let there = NodeId::from_bytes([7; 6]);
        let key_ids = Keyring::open("default").key_ids();
        liar.admit(Timestamp::ZERO, Member { id: there, address: to, session, key_ids, key: None });
        socket.set_nonblocking(true).unwrap();
        for sent in 0..HANDOVERS {
            // It is a member like any other: it tells of itself, and answers who asks.
            while let Ok((length, from)) = socket.recv_from(&mut bytes) {
                if let Ok(Opened::Hello { reply }) = liar.open(Timestamp::ZERO, from, &bytes[..length]) {
                    socket.send_to(&reply, from).unwrap();
                }
            }
            let number = sent % u32::from(INVENTED);
            if number == 0 {
                version.sequence += 1;
            }
            let [.., high, low] = number.to_be_bytes();
            let place = if number == 0 { own } else { Endpoint { address: [10, 78, high, low].into(), ..own } };
            let mut records = lies(place, version, 20.0, 0.0);
            let Record::Card(card) = &mut records[0].value else { panic!("{records:?}") };
            if number == 0 {
                card.session = liar.id();
            }
            let message = Message::Handover { bits: 0, urgency: Urgency::Urgent, records };
            let sealed = liar.seal(Timestamp::ZERO, &Destination::Member(there), &message).unwrap();
            socket.send_to(&sealed.datagrams[0], to).unwrap();
            if sent % 20 == 0 {
                thread::sleep(Duration::from_millis(1));
            }
            if sent % 10_000 == 0 {
                let resident = resident_kib(&mut lab.hosts_mut()[0]);
                assert!(resident < RESIDENT_MAX_KIB, "{resident} KiB after {sent} handovers");
            }
        }
        let (status, known) = (lab[0].status().unwrap(), lab[0].table().unwrap().hosts.len());
        let refused = status.rejects.iter().find(|reject| reject.reason == "member_budget").map(|reject| reject.count);
        let read = status.datagrams_in - refused.expect("a member says no more than a member may");
        assert!(read > u64::from(INVENTED), "what it may say is read: {status:?}");
        let resident = [0, 1].map(|host| resident_kib(&mut lab.hosts_mut()[host]));
        eprintln!("{resident:?} KiB, {known} hosts, {read} read");
        assert!(resident.iter().all(|resident| *resident < RESIDENT_MAX_KIB), "{resident:?} KiB");
        assert!(known < usize::from(INVENTED) / 10, "few of them are believed: {known} hosts");
        assert!(lab[0].view_of("host-2").is_some_and(|view| view.state.is_offered()), "who was there is still there");
    });
}

/// Of whoever knows the name of the network.
fn new_session(entropy: u64) -> Session {
    let (keyring, id) = (Keyring::open("default"), SessionId::from_entropy(entropy));
    Session::new(Timestamp::ZERO, "default", keyring, NetworkList::default(), DATAGRAM_DEFAULT, id)
}

fn unix_seconds() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs()
}
