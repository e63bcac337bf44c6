//! Sealed datagrams between hosts: which ones a receiver accepts and which it rejects.

use std::net::SocketAddr;
use std::time::Duration;

use peermon::cluster::auth::SessionKeys;
use peermon::cluster::session::{
    DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, RejectReason, Session, format_key_file,
};
use peermon::facts::Load;
use peermon::model::{
    Age, Aged, Destination, KnownVersion, Member, Message, NetworkList, NodeId, Record, Report, SessionId, Timestamp,
    Urgency, Version,
};
use peermon::wire::datagram;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

/// Cases per property, also in CI.
const PROPTEST_CASES: u32 = 1_000;

const NOW: Timestamp = Timestamp::ZERO;

/// A host's session, and the member entry that its peers derive from its metadata.
pub struct Host {
    pub session: Session,
    pub member: Member,
}

/// Returns the key file for test key `number`.
fn key_file(number: u8) -> String {
    format_key_file(&std::array::from_fn(|index| number.wrapping_mul(31).wrapping_add(index as u8)))
}

fn test_keyring(keys: &[u8]) -> Keyring {
    Keyring::parse(&keys.iter().map(|number| key_file(*number)).collect::<String>()).expect("keys with different ids")
}

impl Host {
    pub fn new(number: u8, session: u64) -> Self {
        Self::in_network("lab", test_keyring(&[1]), number, session)
    }

    fn in_network(network: &str, keyring: Keyring, number: u8, session: u64) -> Self {
        let address = SocketAddr::from(([192, 0, 2, number], 1288));
        let session = SessionId::new(session).unwrap();
        let id = NodeId::derive(address.ip(), address.port(), 0);
        let member = Member { id, address, session, key_ids: keyring.key_ids(), key: None };
        let allowlist = NetworkList::default();
        Self { session: Session::new(NOW, network, keyring, allowlist, DATAGRAM_LEN_DEFAULT, session), member }
    }

    fn with_peer(mut self, other: &Self) -> Self {
        self.session.add_member(NOW, other.member.clone());
        self
    }

    /// Admits `receiver` and seals one datagram for it.
    pub fn seal_for(&mut self, receiver: &Member, message: &Message) -> Vec<u8> {
        self.session.add_member(NOW, receiver.clone());
        let sealed = self.session.seal(NOW, &Destination::Member(receiver.id), message).unwrap();
        assert_eq!(sealed.to, receiver.address);
        sealed.datagrams.into_iter().next().unwrap()
    }

    fn hello_to(&mut self, receiver: &Member) -> Vec<u8> {
        self.session.hello(NOW, receiver.address).datagrams.remove(0)
    }

    fn receive(&mut self, source: &Member, datagram: &[u8]) -> Result<DecryptedDatagram, RejectReason> {
        self.session.decrypt_incoming(NOW, source.address, datagram)
    }

    fn reply_to_hello(&mut self, source: &Member, hello: &[u8]) -> Vec<u8> {
        match self.receive(source, hello) {
            Ok(DecryptedDatagram::Hello { reply }) => reply,
            other => panic!("no hello: {other:?}"),
        }
    }
}

/// Returns two hosts that have admitted each other.
fn connected_pair() -> (Host, Host) {
    let (a, b) = (Host::new(1, 0xa), Host::new(2, 0xb));
    let b = b.with_peer(&a);
    (a.with_peer(&b), b)
}

fn report(number: u32) -> Aged<Record> {
    let id = NodeId::from_bytes([number as u8; 6]);
    let version = Version { incarnation: 1_790_000_000, sequence: number };
    let load = Load { load1_hundredths: Some(number), memory_available_mib: None };
    let report = Report { id, version, card: 1, quick: load.into(), not_offered: false, link: None };
    Aged { age: Age::from_hundredths(number), value: Record::Report(report) }
}

fn any_message() -> impl Strategy<Value = Message> {
    let reports = |max_count: u32| (0..max_count).prop_map(|count| (0..count).map(report).collect::<Vec<_>>());
    let known = |number: u8| KnownVersion { id: NodeId::from_bytes([number; 6]), version: Version::default() };
    prop_oneof![
        Just(Message::Heartbeat),
        any::<u32>().prop_map(|token| Message::Ping { token }),
        any::<u64>().prop_map(|hash| Message::CardHash { hash, confirm: true }),
        (0u8..40).prop_map(move |count| Message::Look { known: (0..count).map(known).collect() }),
        reports(30).prop_map(|records| Message::Bundle { records }),
        reports(3).prop_map(|records| Message::Handover { bits: 3, urgency: Urgency::Urgent, records }),
    ]
}

#[track_caller]
fn check_message(
    opened: Result<DecryptedDatagram, RejectReason>,
    source: &Member,
    is_member: bool,
    expected: &Message,
) {
    match opened {
        Ok(DecryptedDatagram::Message { sender, message }) => {
            assert_eq!(&message, expected);
            assert_eq!((sender.address, sender.session), (source.address, source.session));
            assert_eq!(sender.member, is_member.then_some(source.id));
        }
        other => panic!("expected {expected:?}, got {other:?}"),
    }
}

#[test]
fn received_datagram_indicates_whether_sender_is_known() {
    let (mut a, mut b) = connected_pair();
    let mut unknown_peer = Host::new(3, 0xc);
    let message = Message::Ping { token: 7 };
    let datagram = a.seal_for(&b.member, &message);
    check_message(b.receive(&a.member, &datagram), &a.member, true, &message);
    let datagram = unknown_peer.seal_for(&b.member, &message);
    check_message(b.receive(&unknown_peer.member, &datagram), &unknown_peer.member, false, &message);
}

#[test]
fn handshake_exchanges_session_id_in_76_byte_datagrams() {
    let (mut a, mut b) = (Host::new(1, 0xa), Host::new(2, 0xb));
    let hello = a.hello_to(&b.member);
    let welcome = b.reply_to_hello(&a.member, &hello);
    assert_eq!((hello.len(), welcome.len()), (76, 76));
    let opened = a.receive(&b.member, &welcome);
    assert_eq!(
        opened,
        Ok(DecryptedDatagram::Welcome {
            address: b.member.address,
            session: b.member.session,
            verified_members: Vec::new()
        })
    );
}

#[test]
fn unsolicited_or_stale_handshake_reply_is_rejected() {
    let (mut a, mut b, c) = (Host::new(1, 0xa), Host::new(2, 0xb), Host::new(3, 0xc));
    let hello = a.hello_to(&b.member);
    let welcome = b.reply_to_hello(&a.member, &hello);
    assert_eq!(a.receive(&c.member, &welcome), Err(RejectReason::UnsolicitedWelcome), "another address");
    assert!(a.receive(&b.member, &welcome).is_ok());
    assert_eq!(a.receive(&b.member, &welcome), Err(RejectReason::UnsolicitedWelcome), "twice");
    a.hello_to(&b.member);
    assert_eq!(
        a.receive(&b.member, &welcome),
        Err(RejectReason::UnsolicitedWelcome),
        "the welcome to an earlier hello"
    );

    let hello = a.hello_to(&b.member);
    let welcome = b.reply_to_hello(&a.member, &hello);
    let after_timeout = NOW.after(Duration::from_secs(6));
    assert_eq!(
        a.session.decrypt_incoming(after_timeout, b.member.address, &welcome),
        Err(RejectReason::UnsolicitedWelcome),
        "long after"
    );
}

#[test]
fn host_rejects_its_own_handshake_request() {
    let mut a = Host::new(1, 0xa);
    let local_member = a.member.clone();
    let hello = a.hello_to(&local_member);
    assert_eq!(a.receive(&local_member, &hello), Err(RejectReason::OwnSession));
}

#[test]
fn every_bit_flip_is_rejected_without_side_effects() {
    let mut runner = TestRunner::deterministic();
    let (mut a, mut b) = connected_pair();
    for number in 0..100 {
        let message = any_message().new_tree(&mut runner).unwrap().current();
        let datagram = match number % 10 {
            0 => a.hello_to(&b.member),
            1 => {
                let hello = b.hello_to(&a.member);
                a.reply_to_hello(&b.member, &hello)
            }
            _ => a.seal_for(&b.member, &message),
        };
        for bit in 0..8 * datagram.len() {
            let mut flipped = datagram.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(b.receive(&a.member, &flipped).is_err(), "bit {bit} of datagram {number}");
        }
        assert!(b.receive(&a.member, &datagram).is_ok(), "datagram {number} itself");
    }
}

#[test]
fn datagram_decrypts_only_for_intended_receiver() {
    let (mut a, b) = connected_pair();
    let data = a.seal_for(&b.member, &Message::Heartbeat);
    let hello = a.hello_to(&b.member);
    let check = |mut other_receiver: Host, data_reason, hello_reason: Option<RejectReason>| {
        other_receiver = other_receiver.with_peer(&a);
        assert_eq!(other_receiver.receive(&a.member, &data), Err(data_reason));
        assert_eq!(other_receiver.receive(&a.member, &hello).err(), hello_reason);
    };
    check(Host::new(3, 0xc), RejectReason::DecryptionFailed, None);
    check(Host::new(2, 0xbb), RejectReason::DecryptionFailed, None);
    check(
        Host::in_network("lob", test_keyring(&[1]), 2, 0xb),
        RejectReason::DecryptionFailed,
        Some(RejectReason::DecryptionFailed),
    );
    check(
        Host::in_network("lab", test_keyring(&[2]), 2, 0xb),
        RejectReason::UnknownKey,
        Some(RejectReason::UnknownKey),
    );
    check(
        Host::in_network("lab", Keyring::for_open_network("lab"), 2, 0xb),
        RejectReason::UnknownKey,
        Some(RejectReason::UnknownKey),
    );
}

#[test]
fn keyed_and_open_networks_reject_each_other() {
    let mut keyed_host = Host::new(1, 0xa);
    let mut open_host = Host::in_network("lab", Keyring::for_open_network("lab"), 2, 0xb);
    for _ in 0..3 {
        let (hello, data) =
            (open_host.hello_to(&keyed_host.member), open_host.seal_for(&keyed_host.member, &Message::Heartbeat));
        assert_eq!(keyed_host.receive(&open_host.member, &hello), Err(RejectReason::UnknownKey));
        assert_eq!(keyed_host.receive(&open_host.member, &data), Err(RejectReason::UnknownKey));
        let (hello, data) =
            (keyed_host.hello_to(&open_host.member), keyed_host.seal_for(&open_host.member, &Message::Heartbeat));
        assert_eq!(open_host.receive(&keyed_host.member, &hello), Err(RejectReason::UnknownKey));
        assert_eq!(open_host.receive(&keyed_host.member, &data), Err(RejectReason::UnknownKey));
    }
    for (host, sender) in [(&keyed_host, &open_host), (&open_host, &keyed_host)] {
        let [reject] = host.session.reject_counts().try_into().unwrap();
        assert_eq!((reject.reason.as_str(), reject.count), ("unknown_key", 6));
        assert_eq!(reject.last_sender, Some(sender.member.address.ip()));
    }
}

#[test]
fn reject_reason_comes_from_first_failing_check() {
    let (mut a, mut b) = connected_pair();
    let datagram = a.seal_for(&b.member, &Message::Heartbeat);
    let with_byte = |index: usize, byte: u8| {
        let mut changed = datagram.clone();
        changed[index] = byte;
        changed
    };
    let receivers_own_session = [&datagram[..4], &0xbu64.to_be_bytes(), &datagram[12..]].concat();
    let zero_session = [&datagram[..4], &[0; 8], &datagram[12..]].concat();
    let oversized = [&datagram[..], &[0; 1_400]].concat();
    let cases = [
        (with_byte(0, b'G'), RejectReason::NotPeermon),
        (with_byte(1, 3), RejectReason::NewerVersion),
        (with_byte(1, 1), RejectReason::OlderVersion),
        (with_byte(1, 0), RejectReason::NotPeermon),
        (with_byte(1, 200), RejectReason::NotPeermon),
        (with_byte(2, 0), RejectReason::NotPeermon),
        (with_byte(2, 4), RejectReason::NotPeermon),
        (zero_session, RejectReason::NotPeermon),
        (datagram[..31].to_vec(), RejectReason::NotPeermon),
        (oversized, RejectReason::NotPeermon),
        (Vec::new(), RejectReason::NotPeermon),
        (with_byte(3, datagram[3] ^ 1), RejectReason::UnknownKey),
        (receivers_own_session, RejectReason::OwnSession),
        (with_byte(20, !datagram[20]), RejectReason::DecryptionFailed),
        (datagram[..32].to_vec(), RejectReason::DecryptionFailed),
    ];
    for (changed, reason) in &cases {
        assert_eq!(b.receive(&a.member, changed), Err(*reason), "{changed:02x?}");
    }
    assert!(b.receive(&a.member, &datagram).is_ok());
    assert_eq!(b.receive(&a.member, &datagram), Err(RejectReason::Replay));
    assert_eq!(
        b.receive(&a.member, &with_byte(20, !datagram[20])),
        Err(RejectReason::Replay),
        "replay is checked before decryption"
    );

    let other_subnet = NetworkList::new(vec![NetworkList::parse_line("198.51.100").unwrap()]);
    b.session.set_allowlist(other_subnet);
    for (changed, _) in cases {
        assert_eq!(b.receive(&a.member, &changed), Err(RejectReason::Address), "the address is checked before parsing");
    }
}

#[test]
fn replayed_traffic_is_never_accepted() {
    let (mut a, mut b) = connected_pair();
    let mut captured = Vec::new();
    for number in 0..3_600 {
        let datagram = a.seal_for(&b.member, &Message::Bundle { records: vec![report(number)] });
        b.session.add_member(NOW, a.member.clone());
        let now = NOW.after(Duration::from_secs(number.into()));
        assert!(b.session.decrypt_incoming(now, a.member.address, &datagram).is_ok());
        captured.push(datagram);
        let hello = a.hello_to(&b.member);
        assert!(b.session.decrypt_incoming(now, a.member.address, &hello).is_ok());
        captured.push(hello);
    }
    let mut other = Host::new(3, 0xc).with_peer(&a);
    let mut restarted = Host::new(2, 0xbb).with_peer(&a);
    let check = |host: &mut Host, hellos_answered: usize| {
        let opened: Vec<DecryptedDatagram> =
            captured.iter().filter_map(|datagram| host.receive(&a.member, datagram).ok()).collect();
        assert!(opened.iter().all(|opened| matches!(opened, DecryptedDatagram::Hello { .. })));
        assert!(opened.len() <= hellos_answered, "{}", opened.len());
    };
    check(&mut b, 0);
    b.session.remove_member(a.member.id);
    check(&mut b, 0);
    b.session.start_session(NOW, SessionId::new(0xbbb).unwrap());
    check(&mut b, 0);
    // A hello is not bound to a receiver. Other hosts answer it once, within their rate limit, which does no harm.
    check(&mut other, 64);
    check(&mut restarted, 64);
    // The replay used none of the member's budget: after answering a hello, it can still send a full burst.
    let hello = other.hello_to(&a.member);
    let welcome = a.reply_to_hello(&other.member, &hello);
    assert!(matches!(other.receive(&a.member, &welcome), Ok(DecryptedDatagram::Welcome { .. })));
    let datagrams: Vec<_> = (0..512).map(|_| a.seal_for(&other.member, &Message::Heartbeat)).collect();
    assert!(datagrams.iter().all(|datagram| other.receive(&a.member, datagram).is_ok()));
}

#[test]
fn restarted_peers_old_session_expires_after_grace_period() {
    let (mut a, mut b) = connected_pair();
    let mut restarted = Host::new(1, 0xaa);
    b.session.add_member(NOW, restarted.member.clone());
    let message = Message::Heartbeat;
    let (old_datagram, new_datagram) = (a.seal_for(&b.member, &message), restarted.seal_for(&b.member, &message));
    check_message(b.receive(&a.member, &old_datagram), &a.member, true, &message);
    check_message(b.receive(&a.member, &new_datagram), &restarted.member, true, &message);
    let later = NOW.after(Duration::from_secs(41));
    let old_datagram = a.seal_for(&b.member, &message);
    check_message(b.session.decrypt_incoming(later, a.member.address, &old_datagram), &a.member, false, &message);
}

#[test]
fn peers_with_same_session_id_are_distinguished_by_address() {
    let (mut a, mut b) = connected_pair();
    let duplicate = Host::new(4, 0xa);
    b.session.add_member(NOW, duplicate.member.clone());
    let message = Message::Heartbeat;
    let datagram = a.seal_for(&b.member, &message);
    check_message(b.receive(&a.member, &datagram), &a.member, true, &message);
    let datagram = a.seal_for(&b.member, &message);
    check_message(b.receive(&duplicate.member, &datagram), &duplicate.member, true, &message);
}

#[test]
fn nonce_counter_never_repeats_and_reports_exhaustion() {
    let mut a = Host::in_network("lab", test_keyring(&[1, 2]), 1, 0xa);
    let receivers = [Host::new(2, 0xb), Host::in_network("lab", test_keyring(&[2]), 3, 0xc)];
    let mut counters = Vec::new();
    let mut record_counter = |datagram: &[u8]| counters.push(datagram[12..16].to_vec());
    for _ in 0..10 {
        receivers.iter().for_each(|receiver| record_counter(&a.seal_for(&receiver.member, &Message::Heartbeat)));
        a.session.hello(NOW, receivers[0].member.address).datagrams.iter().for_each(|hello| record_counter(hello));
    }
    let expected: Vec<Vec<u8>> = (0..40u32).map(|counter| counter.to_be_bytes().to_vec()).collect();
    assert_eq!(counters, expected);

    assert!(!a.session.is_counter_exhausted());
    a.session.advance_datagram_counter(u32::MAX - 1);
    assert!(a.session.is_counter_exhausted());
    let destination = Destination::Member(receivers[0].member.id);
    let seal =
        |a: &mut Host| a.session.seal(NOW, &destination, &Message::Heartbeat).map(|sealed| sealed.datagrams.len());
    assert_eq!([seal(&mut a), seal(&mut a), seal(&mut a)], [Some(1), Some(1), None]);
    assert!(a.session.hello(NOW, receivers[0].member.address).datagrams.is_empty());
    a.session.start_session(NOW, SessionId::new(0xaa).unwrap());
    assert!(!a.session.is_counter_exhausted());
    let mut next = a.seal_for(&receivers[0].member, &Message::Heartbeat);
    assert_eq!(next.split_off(4)[..12], [0, 0, 0, 0, 0, 0, 0, 0xaa, 0, 0, 0, 0]);
}

#[test]
fn replaced_key_is_rejected_despite_equal_id() {
    let mut pairs = (0..=u8::MAX).flat_map(|old| (0..old).map(move |new| (old, new)));
    let (old, new) =
        pairs.find(|(old, new)| test_keyring(&[*old]).key_ids() == test_keyring(&[*new]).key_ids()).unwrap();
    let [mut a, b] = [1, 2].map(|number| {
        let mut host = Host::in_network("lab", test_keyring(&[old]), number, 0xa);
        host.session.start_session(NOW, SessionKeys::generate([number; 32], true));
        host.member.session = host.session.id();
        host.member.key = host.session.public_key();
        host
    });
    let mut b = b.with_peer(&a);
    let is_delivered = |a: &mut Host, b: &mut Host| {
        let datagram = a.seal_for(&b.member, &Message::Heartbeat);
        b.receive(&a.member, &datagram).is_ok()
    };

    assert!(is_delivered(&mut a, &mut b));
    b.session.set_keyring(test_keyring(&[new]));
    assert!(!is_delivered(&mut a, &mut b));
    a.session.set_keyring(test_keyring(&[new]));
    assert!(is_delivered(&mut a, &mut b));
}

#[test]
fn key_rotation_in_any_order_loses_no_datagram() {
    let phases: [&[u8]; 4] = [&[1], &[1, 2], &[2, 1], &[2]];
    let orders: Vec<Vec<usize>> = {
        let candidates = (0..256).map(|number: usize| (0..4).map(|index| (number >> (2 * index)) & 3).collect());
        candidates.filter(|order: &Vec<usize>| (0..4).all(|host| order.contains(&host))).collect()
    };
    assert_eq!(orders.len(), 24);
    for order in orders {
        let mut now = NOW;
        let mut hosts: Vec<Host> =
            (0..4u8).map(|n| Host::in_network("lab", test_keyring(phases[0]), n, 0xa + u64::from(n))).collect();
        for phase in phases {
            for changed in &order {
                now = now.after(Duration::from_secs(1));
                let old_members: Vec<Member> = hosts.iter().map(|host| host.member.clone()).collect();
                hosts[*changed].session.set_keyring(test_keyring(phase));
                hosts[*changed].member.key_ids = test_keyring(phase).key_ids();
                // Every host can reach every other, whether or not it has received the new metadata.
                for (sender_index, receiver_index) in
                    (0..16).map(|n| (n / 4, n % 4)).filter(|(source, receiver)| source != receiver)
                {
                    for member in [old_members[receiver_index].clone(), hosts[receiver_index].member.clone()] {
                        let datagram = hosts[sender_index].seal_for(&member, &Message::Heartbeat);
                        let source = hosts[sender_index].member.clone();
                        assert!(hosts[receiver_index].receive(&source, &datagram).is_ok(), "{order:?} {phase:?}");
                    }
                    assert!(completes_handshake(&mut hosts, now, sender_index, receiver_index), "{order:?} {phase:?}");
                }
            }
        }
        let mut old_key_host = Host::in_network("lab", test_keyring(&[1]), 9, 0xf);
        let datagram = old_key_host.seal_for(&hosts[0].member, &Message::Heartbeat);
        assert_eq!(
            hosts[0].receive(&old_key_host.member, &datagram),
            Err(RejectReason::UnknownKey),
            "the old key has no effect"
        );
    }
}

/// Whether one of the initiator's hellos gets a welcome that the initiator can open.
fn completes_handshake(hosts: &mut [Host], now: Timestamp, initiator: usize, responder: usize) -> bool {
    let (initiator_address, responder_address) = (hosts[initiator].member.address, hosts[responder].member.address);
    let hellos = hosts[initiator].session.hello(now, responder_address).datagrams;
    hellos.iter().any(|hello| match hosts[responder].session.decrypt_incoming(now, initiator_address, hello) {
        Ok(DecryptedDatagram::Hello { reply }) => {
            hosts[initiator].session.decrypt_incoming(now, responder_address, &reply).is_ok()
        }
        Ok(_) | Err(_) => false,
    })
}

#[test]
fn reply_to_unknown_peer_uses_same_key_as_request() {
    let mut host = Host::in_network("lab", test_keyring(&[2, 1]), 1, 0xa);
    let mut joining_host = Host::new(2, 0xb);
    let request = Message::CardHash { hash: 1, confirm: true };
    let datagram = joining_host.seal_for(&host.member, &request);
    check_message(host.receive(&joining_host.member, &datagram), &joining_host.member, false, &request);
    let destination =
        Destination::Stranger { address: joining_host.member.address, session: joining_host.member.session };
    let reply = host.session.seal(NOW, &destination, &Message::Agree).unwrap();
    check_message(joining_host.receive(&host.member, &reply.datagrams[0]), &host.member, true, &Message::Agree);
}

#[test]
fn reply_to_unknown_peer_never_exceeds_request_size() {
    let (mut host, mut initiator) = (Host::new(1, 0xa), Host::new(2, 0xb));
    let large_reply = Message::Found { records: (0..200).map(report).collect() };
    let request = initiator.seal_for(&host.member, &Message::Look { known: Vec::new() });
    assert!(host.receive(&initiator.member, &request).is_ok());
    let destination = Destination::Stranger { address: initiator.member.address, session: initiator.member.session };
    assert_eq!(host.session.seal(NOW, &destination, &large_reply), None);
    assert!(host.session.seal(NOW, &destination, &Message::Agree).is_some());
    assert_eq!(host.session.seal(NOW, &destination, &Message::Agree), None, "the request already has a reply");
    host.session.add_member(NOW, initiator.member.clone());
    let sealed = host.session.seal(NOW, &Destination::Member(initiator.member.id), &large_reply).unwrap();
    assert!(sealed.datagrams.len() > 1);
    assert!(sealed.datagrams.iter().all(|datagram| datagram.len() <= DATAGRAM_LEN_DEFAULT));
    assert!(sealed.datagrams.iter().all(|datagram| initiator.receive(&host.member, datagram).is_ok()));
}

#[test]
fn no_message_is_encrypted_for_removed_member() {
    let (mut a, b) = connected_pair();
    a.session.remove_member(b.member.id);
    assert_eq!(a.session.seal(NOW, &Destination::Member(b.member.id), &Message::Heartbeat), None);
}

#[test]
fn ciphertext_hides_id_load_and_network_name() {
    let (mut a, b) = connected_pair();
    let message = Message::Bundle { records: vec![report(0x5a5a_5a5a)] };
    let plaintext = &datagram::encode(&message, 1_000)[0];
    let sealed = a.seal_for(&b.member, &message);
    let contains = |bytes: &[u8], secret: &[u8]| bytes.windows(secret.len()).any(|part| part == secret);
    for secret in [&[0x5a; 6][..], &[0x1a, 0x5a, 0x5a, 0x5a, 0x5a], &plaintext[..4]] {
        assert!(contains(plaintext, secret) && !contains(&sealed, secret));
    }
    assert!(!contains(&sealed, b"lab"));
}

#[test]
fn version_2_datagram_bytes_are_stable() {
    let bytes: [u8; 32] = std::array::from_fn(|index| index as u8);
    let host =
        |number, session| Host::in_network("lab", Keyring::parse(&format_key_file(&bytes)).unwrap(), number, session);
    let (mut a, mut b) = (host(1, 0x0102_0304_0506_0708), host(2, 0x1112_1314_1516_1718));
    let hello = a.hello_to(&b.member);
    let welcome = b.reply_to_hello(&a.member, &hello);
    let data = a.seal_for(&b.member, &Message::Ping { token: 7 });
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let expected = [
        "b5020161010203040506070800000000a92dd4b9ffa33beac51a6565ce5cda8b3f7e8982360f38c5242bc0c72e2ad6b4e81d\
         10847a42481bf1263caae6ff9731b1ce4c4e3e18e1e8da8cf02c",
        "b5020261111213141516171800000000153da464ed33c118ce9a61415d861048f73f93aa8db8077a8310359cf16894fe1b4c\
         76b260911cf70ac1b90a1070e42d400f1ad808c2594071cd829f",
        "b502036101020304050607080000000122c0181ed171033097d97d29918aae1aba786f",
    ];
    assert_eq!([&hello, &welcome, &data].map(|bytes| hex(bytes)), expected);
}

#[test]
fn every_reject_reason_is_documented() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/man/src/peermon-status.txt");
    let page = std::fs::read_to_string(page).unwrap();
    for reason in RejectReason::ALL {
        assert!(page.contains(&format!("\n{}\n    ", reason.as_str())), "{reason:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(PROPTEST_CASES))]

    #[test]
    fn reordered_or_duplicate_datagrams_are_accepted_once(
        count in 2usize..60,
        start in prop_oneof![0u32..2_000, (u32::MAX - 100)..(u32::MAX - 60)],
        order in proptest::collection::vec((any::<prop::sample::Index>(), 0u32..3), 0..100),
    ) {
        let (mut a, mut b) = connected_pair();
        a.session.advance_datagram_counter(start);
        let datagrams: Vec<Vec<u8>> = (0..count).map(|_| a.seal_for(&b.member, &Message::Heartbeat)).collect();
        let mut opened = vec![0; count];
        let delivery_order = order.iter().map(|(index, _)| index.index(count)).chain(0..count).chain(0..count);
        for position in delivery_order {
            opened[position] += usize::from(b.receive(&a.member, &datagrams[position]).is_ok());
        }
        prop_assert_eq!(opened, vec![1; count]);
    }

    #[test]
    fn encryption_and_decryption_round_trip(message in any_message()) {
        let (mut a, mut b) = connected_pair();
        let datagram = a.seal_for(&b.member, &message);
        match b.receive(&a.member, &datagram) {
            Ok(DecryptedDatagram::Message { message: received, .. }) => prop_assert_eq!(received, message),
            other => prop_assert!(false, "{:?}", other),
        }
    }
}
