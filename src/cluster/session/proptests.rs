//! Tests that table sizes and rates stay bounded for any input. Tests of exchanges between hosts are in
//! tests/fleets/sealing.rs and amplification.rs.

use std::net::Ipv4Addr;
use std::time::Duration;

use proptest::prelude::*;

use super::addresses::TRACKED_ADDRESSES_MAX;
use super::hellos::{ANSWERED_HELLOS_MAX, OUTSTANDING_HELLOS_MAX};
use super::senders::{EVICTED_SESSIONS_MAX, NON_MEMBER_SESSIONS_MAX};
use super::*;
use crate::wire::limits::HOSTS_MAX;

/// Cases per property.
const PROPTEST_CASES: u32 = if cfg!(feature = "full-tests") { 1_000 } else { 50 };

pub(super) const NOW: Timestamp = Timestamp::ZERO;

/// Host number `number`, with no peers.
pub(super) fn session(number: u64) -> Session {
    let keyring = Keyring::for_open_network("lab");
    Session::new(NOW, "lab", keyring, NetworkList::default(), DATAGRAM_LEN_DEFAULT, SessionId::from_entropy(number))
}

pub(super) fn address(number: u32) -> SocketAddr {
    (Ipv4Addr::from(0x0a00_0000 + number), 1288).into()
}

/// The member described by the metadata of host `number`.
pub(super) fn member(number: u32, session: SessionId) -> Member {
    let key_ids = Keyring::for_open_network("lab").key_ids();
    Member { id: NodeId::derive(address(number).ip(), 1288, 0), address: address(number), session, key_ids, key: None }
}

/// A heartbeat datagram for a member.
pub(super) fn heartbeat(sender: &mut Session, receiver: &Member) -> Vec<u8> {
    message_to(sender, receiver, &Message::Heartbeat)
}

pub(super) fn message_to(sender: &mut Session, receiver: &Member, message: &Message) -> Vec<u8> {
    sender.add_member(NOW, receiver.clone());
    let sealed = sender.seal(NOW, &Destination::Member(receiver.id), message).unwrap();
    sealed.datagrams.into_iter().next().unwrap()
}

impl Session {
    /// The usage of each table, excluding the remaining budgets.
    fn table_sizes(&self) -> [usize; 7] {
        let [members, claims, claimed, strangers, aside] = self.senders.table_sizes();
        [members, claims, claimed, strangers, aside, self.hellos.len(), self.addresses.len()]
    }

    #[track_caller]
    fn assert_tables_bounded(&self) {
        let members = self.table_sizes()[0];
        let limits = [HOSTS_MAX, 2 * members, 2 * members, NON_MEMBER_SESSIONS_MAX.get(), EVICTED_SESSIONS_MAX];
        let limits =
            limits.into_iter().chain([OUTSTANDING_HELLOS_MAX + ANSWERED_HELLOS_MAX, TRACKED_ADDRESSES_MAX.get()]);
        for (index, (size, limit)) in self.table_sizes().into_iter().zip(limits).enumerate() {
            assert!(size <= limit, "table {index} has {size} of {limit}");
        }
    }
}

#[cfg(feature = "full-tests")]
#[test]
fn session_flood_keeps_tables_bounded_and_rejects_replays() {
    let mut host = session(1);
    let host_member = member(1, host.id());
    let (mut peer, mut forger) = (session(2), session(3));
    host.add_member(NOW, member(2, peer.id()));
    let mut early_datagrams = Vec::new();
    for number in 0..100_000u32 {
        forger.start_session(NOW, SessionId::from_entropy(1_000 + u64::from(number)));
        let datagram = heartbeat(&mut forger, &host_member);
        let opened = host.decrypt_incoming(NOW, address(1_000 + number), &datagram);
        let expected = if (number as usize) < EVICTED_SESSIONS_MAX + NON_MEMBER_SESSIONS_MAX.get() {
            Ok(())
        } else {
            Err(RejectReason::SessionTableFull)
        };
        assert_eq!(opened.map(|_| ()), expected, "{number}");
        if number < 3_000 {
            early_datagrams.push(datagram);
        }
    }
    host.assert_tables_bounded();
    for datagram in &early_datagrams {
        assert_eq!(host.decrypt_incoming(NOW, address(5), datagram), Err(RejectReason::Replay));
    }
    assert!(host.is_counter_exhausted());
    let from_peer = heartbeat(&mut peer, &host_member);
    assert!(host.decrypt_incoming(NOW, address(2), &from_peer).is_ok(), "members are still accepted");

    host.start_session(NOW, SessionId::from_entropy(99));
    assert!(!host.is_counter_exhausted());
    let restarted = member(1, host.id());
    assert!(host.decrypt_incoming(NOW, address(3), &heartbeat(&mut forger, &restarted)).is_ok());
    assert!(host.decrypt_incoming(NOW, address(2), &heartbeat(&mut peer, &restarted)).is_ok());
    for datagram in early_datagrams.iter().chain([&from_peer]) {
        assert_eq!(host.decrypt_incoming(NOW, address(5), datagram), Err(RejectReason::DecryptionFailed));
    }
}

#[cfg(feature = "full-tests")]
#[test]
fn session_tables_stay_bounded_under_member_churn() {
    let mut host = session(1);
    let host_member = member(1, host.id());
    let mut peer_session = session(2);
    for number in 0..60_000u32 {
        peer_session.start_session(NOW, SessionId::from_entropy(1_000 + u64::from(number)));
        // More hosts join than the limit allows, then a few restart repeatedly, and every third one leaves.
        let host_number = if number < 30_000 { number } else { number % 500 };
        host.add_member(NOW, member(host_number, peer_session.id()));
        let datagram = heartbeat(&mut peer_session, &host_member);
        let opened = host.decrypt_incoming(NOW, address(host_number), &datagram);
        assert!(opened.is_ok() || opened == Err(RejectReason::SessionTableFull), "{opened:?}");
        assert!(host.decrypt_incoming(NOW, address(7), &datagram).is_err());
        if number.is_multiple_of(3) {
            host.remove_member(member(host_number, peer_session.id()).id);
            assert!(host.decrypt_incoming(NOW, address(7), &datagram).is_err());
        }
    }
    assert_eq!(host.table_sizes()[0], HOSTS_MAX);
    host.assert_tables_bounded();
}

#[test]
fn returning_members_are_accepted_but_replays_are_not() {
    let mut host = session(1);
    let host_member = member(1, host.id());
    let mut absent_peers: Vec<Session> = (2..2_002).map(session).collect();
    let mut datagrams = Vec::new();
    for (number, peer_session) in (2u32..).zip(&mut absent_peers) {
        host.add_member(NOW, member(number, peer_session.id()));
        datagrams.push(heartbeat(peer_session, &host_member));
        assert!(host.decrypt_incoming(NOW, address(number), datagrams.last().unwrap()).is_ok());
    }
    for (number, peer_session) in (2u32..).zip(&absent_peers) {
        host.remove_member(member(number, peer_session.id()).id);
    }
    for (number, datagram) in (2u32..).zip(&datagrams) {
        assert_eq!(host.decrypt_incoming(NOW, address(number), datagram), Err(RejectReason::Replay));
    }
    for (number, peer_session) in (2u32..).zip(&mut absent_peers) {
        assert!(
            host.decrypt_incoming(NOW, address(number), &heartbeat(peer_session, &host_member)).is_ok(),
            "as an unknown peer"
        );
        host.add_member(NOW, member(number, peer_session.id()));
        assert!(
            host.decrypt_incoming(NOW, address(number), &heartbeat(peer_session, &host_member)).is_ok(),
            "as a member"
        );
    }
    for datagram in &datagrams {
        assert_eq!(host.decrypt_incoming(NOW, address(9), datagram), Err(RejectReason::Replay));
    }
    host.assert_tables_bounded();
}

#[cfg(feature = "full-tests")]
#[test]
fn hello_flood_is_limited_to_32_replies_per_second() {
    let (mut host, mut flooder) = (session(1), session(2));
    let mut replies = 0;
    for millisecond in 0..10_000u64 {
        let now = NOW.after(Duration::from_millis(millisecond));
        for _ in 0..10 {
            let hello = flooder.hello(now, address(1)).datagrams.remove(0);
            match host.decrypt_incoming(now, address(2), &hello) {
                Ok(DecryptedDatagram::Hello { reply }) => {
                    assert!(reply.len() <= hello.len());
                    replies += 1;
                }
                other => assert_eq!(other, Err(RejectReason::HelloRateLimit)),
            }
        }
    }
    assert!((64 + 319..=64 + 320).contains(&replies), "{replies}");
    host.assert_tables_bounded();
    let other_hello = session(3).hello(NOW, address(1)).datagrams.remove(0);
    assert!(host.decrypt_incoming(NOW, address(3), &other_hello).is_ok(), "other addresses are not affected");
}

#[cfg(feature = "full-tests")]
#[test]
fn session_tables_stay_bounded_under_spoofed_hellos() {
    let (mut host, mut flooder) = (session(1), session(2));
    for number in 0..20_000 {
        let hello = flooder.hello(NOW, address(number)).datagrams.remove(0);
        assert!(host.decrypt_incoming(NOW, address(number), &hello).is_ok());
    }
    host.assert_tables_bounded();
    flooder.assert_tables_bounded();
}

#[cfg(feature = "full-tests")]
#[test]
fn member_is_limited_to_256_datagrams_per_second() {
    let (mut host, mut faulty) = (session(1), session(2));
    let host_member = member(1, host.id());
    host.add_member(NOW, member(2, faulty.id()));
    assert_eq!(host.senders.mark_verified(address(2), faulty.id()).len(), 1);
    let mut accepted = 0;
    for millisecond in 0..10_000u64 {
        let now = NOW.after(Duration::from_millis(millisecond));
        for _ in 0..5 {
            match host.decrypt_incoming(now, address(2), &heartbeat(&mut faulty, &host_member)) {
                Ok(_) => accepted += 1,
                Err(reason) => assert_eq!(reason, RejectReason::MemberRateLimit),
            }
        }
    }
    assert!((512 + 2_555..=512 + 2_561).contains(&accepted), "{accepted}");
}

#[test]
fn unverified_members_at_one_address_share_rate_limit() {
    let mut host = session(1);
    let host_member = member(1, host.id());
    let mut forged_members: Vec<Session> = (2..42).map(session).collect();
    for (number, sender) in (2..).zip(&forged_members) {
        host.add_member(NOW, member(number, sender.id()));
    }
    let mut accepted = 0;
    for millisecond in 0..10_000u64 {
        let now = NOW.after(Duration::from_millis(millisecond));
        let sender = &mut forged_members[millisecond as usize % 40];
        match host.decrypt_incoming(now, address(2), &heartbeat(sender, &host_member)) {
            Ok(_) => accepted += 1,
            Err(reason) => assert_eq!(reason, RejectReason::NonMemberRateLimit),
        }
    }
    assert!((128 + 639..=128 + 641).contains(&accepted), "{accepted}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(PROPTEST_CASES))]

    #[test]
    fn random_bytes_are_rejected_without_state_change(
        bytes in proptest::collection::vec(any::<u8>(), 0..1_500),
        header in proptest::option::weighted(0.7, (1u8..4, any::<bool>(), 0u64..4, any::<u32>())),
        from in any::<[u8; 16]>(),
    ) {
        let mut host = session(1);
        host.add_member(NOW, member(2, SessionId::from_entropy(2)));
        host.hello(NOW, address(3));
        let before = host.table_sizes();
        let mut bytes = bytes;
        if let Some((kind, uses_known_key, session, counter)) = header
            && bytes.len() >= 16
        {
            bytes[..3].copy_from_slice(&[0xb5, 1, kind]);
            bytes[3] = if uses_known_key { host.keyring.key_ids()[0] } else { bytes[3] };
            bytes[4..12].copy_from_slice(&session.to_be_bytes());
            bytes[12..16].copy_from_slice(&counter.to_be_bytes());
        }
        let from = SocketAddr::from((from, 1288));
        prop_assert!(host.decrypt_incoming(NOW, from, &bytes).is_err());
        prop_assert_eq!(host.table_sizes(), before);
        prop_assert_eq!(host.reject_counts().len(), 1);
        prop_assert_eq!(host.reject_counts()[0].last_sender, Some(from.ip()));
    }

    #[test]
    fn malformed_plaintext_is_rejected_but_updates_replay_window(
        text in proptest::collection::vec(any::<u8>(), 0..200),
    ) {
        prop_assume!(datagram::decode(&text).is_err());
        let (mut host, mut faulty) = (session(1), session(2));
        host.add_member(NOW, member(2, faulty.id()));
        let cipher = faulty.keyring.keys()[0].cluster_cipher();
        let bytes = faulty.encryptor.encrypt_datagram(&cipher, DatagramKind::Data, host.id().get(), &text).unwrap();
        let result = host.decrypt_incoming(NOW, address(2), &bytes);
        prop_assert!(matches!(result, Err(RejectReason::Malformed | RejectReason::UnknownMessageType)), "{:?}", result);
        prop_assert_eq!(host.decrypt_incoming(NOW, address(2), &bytes), Err(RejectReason::Replay));
    }
}

/// A host that signs its records.
pub(super) fn signing_session(seed: u8) -> Session {
    let keys = SessionKeys::generate([seed; 32], true);
    Session::new(NOW, "lab", Keyring::for_open_network("lab"), NetworkList::default(), DATAGRAM_LEN_DEFAULT, keys)
}

pub(super) fn member_with_key(number: u32, session: &Session) -> Member {
    Member { key: session.public_key(), ..member(number, session.id()) }
}

#[test]
fn hello_reply_is_unforgeable_and_same_size_as_hello() {
    for (mut requester, mut responder) in
        [(signing_session(1), signing_session(2)), (session(1), signing_session(2)), (signing_session(1), session(2))]
    {
        let hello = requester.hello(NOW, address(2)).datagrams.remove(0);
        let Ok(DecryptedDatagram::Hello { reply }) = responder.decrypt_incoming(NOW, address(1), &hello) else {
            panic!("expected a hello")
        };
        assert_eq!(reply.len(), hello.len());
        let opened = requester.decrypt_incoming(NOW, address(2), &reply);
        assert!(
            matches!(opened, Ok(DecryptedDatagram::Welcome { session, .. }) if session == responder.id()),
            "{opened:?}"
        );
    }
    // An attacker who received the hello answers in another host's session, whose public key is known to all.
    let (mut requester, mut attacker, victim) = (signing_session(1), signing_session(3), signing_session(2));
    let hello = requester.hello(NOW, address(2)).datagrams.remove(0);
    let header = Header::read(&hello).unwrap();
    let (cipher, text) = attacker.decrypt_datagram(&header, None, UNKNOWN_RECEIVER, &hello).unwrap();
    let challenge = attacker.store_peer_key(header.session, &text).unwrap();
    let answer = challenge_response(attacker.shared_secret_with(NOW, header.session).unwrap(), challenge);
    let welcome = [&header.counter.to_be_bytes()[..], &answer, &victim.public_key().unwrap()].concat();
    attacker.encryptor.start_session(victim.id());
    let forged =
        attacker.encryptor.encrypt_datagram(&cipher, DatagramKind::Welcome, header.session.get(), &welcome).unwrap();
    assert_eq!(requester.decrypt_incoming(NOW, address(2), &forged), Err(RejectReason::UnsolicitedWelcome));
    // The real host's welcome is still accepted.
    let mut victim = victim;
    let Ok(DecryptedDatagram::Hello { reply }) = victim.decrypt_incoming(NOW, address(1), &hello) else {
        panic!("expected a hello")
    };
    assert!(matches!(requester.decrypt_incoming(NOW, address(2), &reply), Ok(DecryptedDatagram::Welcome { .. })));
}

#[test]
fn cluster_key_holder_cannot_impersonate_or_eavesdrop() {
    let (mut host, mut peer, mut attacker) = (signing_session(1), signing_session(2), signing_session(3));
    let host_member = member_with_key(1, &host);
    host.add_member(NOW, member_with_key(2, &peer));
    let genuine = heartbeat(&mut peer, &host_member);
    attacker.encryptor.start_session(peer.id());
    let forged = heartbeat(&mut attacker, &host_member);
    assert_eq!(host.decrypt_incoming(NOW, address(2), &forged), Err(RejectReason::DecryptionFailed));
    assert!(host.decrypt_incoming(NOW, address(2), &genuine).is_ok());
    // The forgery does not use up that session's counters either.
    assert!(
        host.decrypt_incoming(NOW, address(2), &heartbeat(&mut peer, &host_member)).is_ok()
            && !host.is_counter_exhausted()
    );
    attacker.add_member(NOW, member_with_key(2, &peer));
    let header = Header::read(&genuine).unwrap();
    let secret = attacker.keys.shared_secret(&peer.public_key().unwrap());
    assert_eq!(
        attacker.decrypt_datagram(&header, secret, host.id().get(), &genuine).map(|_| ()),
        Err(RejectReason::DecryptionFailed)
    );
}
