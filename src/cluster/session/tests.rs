//! Tests of the session layer's checks. Each rejected datagram differs from an accepted one in a single respect.

use std::time::Duration;

use super::proptests::{NOW, address, heartbeat, member, member_with_key, message_to, session, signing_session};
use super::*;

const PING: Message = Message::Ping { token: 7 };

fn hello_to(host: u32, sender: &mut Session) -> Vec<u8> {
    sender.hello(NOW, address(host)).datagrams.remove(0)
}

fn welcome_for(hello: &[u8], responder: &mut Session) -> Vec<u8> {
    match responder.decrypt_incoming(NOW, address(1), hello) {
        Ok(DecryptedDatagram::Hello { reply }) => reply,
        other => panic!("{other:?}"),
    }
}

/// Why `host` rejects a datagram from the address of host 2, if it does.
fn rejection(host: &mut Session, datagram: &[u8]) -> Option<RejectReason> {
    host.decrypt_incoming(NOW, address(2), datagram).err()
}

#[test]
fn session_must_match_its_key() {
    let owner = signing_session(2);
    for (key, expected) in [
        (owner.public_key(), None),
        (signing_session(3).public_key(), Some(RejectReason::Malformed)),
        (None, Some(RejectReason::Malformed)),
    ] {
        let mut encryptor = DatagramEncryptor::new("lab", owner.id());
        let cipher = owner.keyring.keys()[0].cluster_cipher();
        let text = [&Challenge::default()[..], &key.unwrap_or_default()].concat();
        let hello = encryptor.encrypt_datagram(&cipher, DatagramKind::Hello, UNKNOWN_RECEIVER, &text).unwrap();
        assert_eq!(rejection(&mut signing_session(1), &hello), expected, "{key:?}");
    }
}

#[test]
fn strangers_cannot_exhaust_key_agreements() {
    let mut host = signing_session(1);
    let mut peer = signing_session(2);
    host.add_member(NOW, member_with_key(2, &peer));
    assert!(host.non_member_agreement_rate_limit.try_take_many(NOW, KEY_AGREEMENT_RATE.burst - 1));

    assert_eq!(rejection(&mut host, &hello_to(1, &mut signing_session(3))), None);
    assert_eq!(rejection(&mut host, &hello_to(1, &mut signing_session(4))), Some(RejectReason::NonMemberRateLimit));
    assert_eq!(rejection(&mut host, &hello_to(1, &mut peer)), None);
}

#[test]
fn allowlist_applies_before_decryption() {
    let mut host = session(1);
    host.set_allowlist(NetworkList::new(vec![address(3).ip().into()]));
    let datagram = heartbeat(&mut session(2), &member(1, host.id()));

    assert_eq!(rejection(&mut host, &datagram), Some(RejectReason::Address));
    assert!(host.decrypt_incoming(NOW, address(3), &datagram).is_ok(), "the rejection consumed no counter");
}

#[test]
fn datagram_is_bound_to_its_context() {
    let mut host = session(1);
    let datagram = heartbeat(&mut session(2), &member(1, host.id()));
    assert_eq!(rejection(&mut session(3), &datagram), Some(RejectReason::DecryptionFailed), "another receiver");

    let mut other_network = session(1);
    other_network.encryptor = DatagramEncryptor::new("other", host.id());
    assert_eq!(rejection(&mut other_network, &datagram), Some(RejectReason::DecryptionFailed));

    let mut other_kind = datagram.clone();
    other_kind[2] = DatagramKind::Welcome as u8;
    assert_eq!(rejection(&mut host, &other_kind), Some(RejectReason::DecryptionFailed));
    assert_eq!(rejection(&mut host, &datagram), None);
}

#[test]
fn replayed_or_reflected_hello_is_rejected() {
    let mut host = session(1);
    let mut peer = session(2);
    let hello = hello_to(1, &mut peer);
    assert_eq!(rejection(&mut host, &hello), None);
    assert_eq!(rejection(&mut host, &hello), Some(RejectReason::Replay));
    assert_eq!(rejection(&mut peer, &hello), Some(RejectReason::OwnSession));
}

#[test]
fn only_the_awaited_welcome_counts() {
    let mut host = session(1);
    let welcome = welcome_for(&hello_to(2, &mut host), &mut session(2));
    let mut receive =
        |millis, from| host.decrypt_incoming(NOW.after(Duration::from_millis(millis)), address(from), &welcome).err();

    assert_eq!(receive(5_000, 3), Some(RejectReason::UnsolicitedWelcome), "another address");
    assert_eq!(receive(5_001, 2), Some(RejectReason::UnsolicitedWelcome), "too late");
    assert_eq!(receive(5_000, 2), None);
    assert_eq!(receive(5_000, 2), Some(RejectReason::UnsolicitedWelcome), "a replay");
}

#[test]
fn welcome_verifies_only_its_address() {
    let mut host = session(1);
    let mut peer = session(2);
    let real = member(2, peer.id());
    let misdirected = member(3, peer.id());
    host.add_member(NOW, real.clone());
    host.add_member(NOW, misdirected.clone());

    let welcome = welcome_for(&hello_to(2, &mut host), &mut peer);
    assert_eq!(rejection(&mut host, &welcome), None);
    assert!(host.is_member_verified(real.id));
    assert!(!host.is_member_verified(misdirected.id));
    let hello_count = (0..100).filter_map(|_| host.build_hellos_for_member(NOW, misdirected.id)).count();
    assert_eq!(hello_count, 4);

    host.add_member(NOW, Member { address: address(3), ..real });
    assert!(!host.is_member_verified(real.id), "the address has changed");
    host.add_member(NOW, Member { session: session(3).id(), ..member(2, peer.id()) });
    assert!(!host.is_member_verified(real.id), "the session has changed");
}

#[test]
fn replies_never_exceed_requests() {
    // The first request is smaller than a ping. The second is as large as several, but is only one datagram.
    let large_request = Message::Buckets { hashes: vec![u32::MAX; Message::BUCKETS] };
    for (request, request_count, expected) in [(Message::Heartbeat, 1, 0), (large_request, 1, 1), (PING, 200, 128)] {
        let mut host = session(1);
        let mut peer = session(2);
        for second in 0..request_count {
            let datagram = message_to(&mut peer, &member(1, host.id()), &request);
            host.decrypt_incoming(NOW.after(Duration::from_secs(second)), address(2), &datagram).unwrap();
        }

        let to = Destination::Stranger { address: address(2), session: peer.id() };
        assert_eq!((0..200).filter_map(|_| host.seal(NOW, &to, &PING)).count(), expected, "{request:?}");
    }
}

#[test]
fn replay_notices_are_limited() {
    // A notice is larger than a heartbeat.
    for (message, expected) in [(Message::Heartbeat, 0), (PING, 1)] {
        let mut host = session(1);
        let datagram = message_to(&mut session(2), &member(1, host.id()), &message);
        assert_eq!(rejection(&mut host, &datagram), None);
        for _ in 0..10 {
            assert_eq!(rejection(&mut host, &datagram), Some(RejectReason::Replay));
        }
        assert_eq!(host.take_replay_notices().len(), expected, "{message:?}");
    }
}

#[test]
fn throttled_stranger_leaves_no_entry() {
    let mut host = session(1);
    let host_member = member(1, host.id());
    let is_accepted = |number: &u64| rejection(&mut host, &heartbeat(&mut session(*number), &host_member)).is_none();
    let accepted_count = (2..200).filter(is_accepted).count();

    let [.., stranger_count, _] = host.senders.table_sizes();
    assert_eq!((accepted_count, stranger_count), (128, 128));
}

#[test]
fn previous_session_expires() {
    let mut host = session(1);
    let old = member(2, session(2).id());
    host.add_member(NOW, old.clone());
    host.add_member(NOW, member(2, session(3).id()));

    let owner_after =
        |seconds| host.senders.session_owner(NOW.after(Duration::from_secs(seconds)), old.session, old.address.ip());
    assert_eq!([owner_after(40), owner_after(41)], [Some(old.id), None]);
}

#[test]
fn counter_never_wraps() {
    let mut host = session(1);
    host.advance_datagram_counter(u32::MAX);
    let peer = member(2, session(2).id());
    host.add_member(NOW, peer.clone());
    assert_eq!((0..3).filter_map(|_| host.seal(NOW, &Destination::Member(peer.id), &PING)).count(), 1);
}

#[test]
fn clone_exhausts_the_session() {
    let mut original = session(2);
    let mut host = session(1);
    host.add_member(NOW, member(2, original.id()));
    let host_member = member(1, host.id());

    let mut clone = original.clone();
    clone.advance_datagram_counter(5_000);
    assert_eq!(rejection(&mut host, &heartbeat(&mut clone, &host_member)), None);
    assert_eq!(rejection(&mut host, &heartbeat(&mut original, &host_member)), Some(RejectReason::Replay));

    let (_, notice) = host.take_replay_notices().remove(0);
    for (receiver, expected) in [(&mut original, true), (&mut clone, false)] {
        assert!(receiver.decrypt_incoming(NOW, address(1), &notice).is_err());
        assert_eq!(receiver.is_counter_exhausted(), expected);
    }
}

#[test]
fn pairwise_key_needs_the_cluster_key() {
    let peer = signing_session(2);
    let secret = signing_session(1).keys.shared_secret(&peer.public_key().unwrap()).unwrap();
    let encrypt = |network| {
        let key = Keyring::for_open_network(network).keys()[0].pairwise_key(&secret, [peer.id(); 2]);
        // The key id is authenticated, and would alone make the results differ.
        let cipher = Cipher { key_id: 0, ..key.cipher() };
        peer.encryptor.clone().encrypt_datagram(&cipher, DatagramKind::Data, 1, b"text")
    };
    assert_ne!(encrypt("lab"), encrypt("other"));
}

#[test]
fn undecryptable_datagrams_earn_one_hello() {
    let mut host = session(1);
    let datagram = heartbeat(&mut session(2), &member(1, session(3).id()));
    let mut earns_hello = || host.should_send_hello_to_stale_peer(NOW, address(2), &datagram);
    assert!(!earns_hello(), "a hello is larger than a heartbeat");
    assert_eq!((0..100).filter(|_| earns_hello()).count(), 1);
}
