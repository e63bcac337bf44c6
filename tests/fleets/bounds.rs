//! Limits on the harm that one malicious member can do, whatever it sends, in any session and from any address.

use std::net::SocketAddr;

use peermon::cluster::session::{Keyring, RejectReason, Session};
use peermon::model::{
    Aged, Destination, Endpoint, Message, NetworkList, Record, SessionId, Timestamp, Urgency, Version,
};
use peermon::sim::{Datagram, Fleet};

use super::{POLL_INTERVAL, converged_fleet, seconds, unsigned_fleet};
use crate::fleet_ext::FleetExt;
use crate::forged::forged_records;

/// The last counter of a session.
const LAST_COUNTER: u32 = u32::MAX;

/// An attacker that has the network key and can use any session and source address.
struct Attacker {
    session: Session,
    source: SocketAddr,
}

impl Attacker {
    fn now(fleet: &Fleet) -> Timestamp {
        Timestamp::ZERO.after(fleet.elapsed())
    }

    /// An attacker that sends to all members in `session`, with this source address.
    fn in_session(fleet: &Fleet, session: SessionId, source: SocketAddr) -> Self {
        let keys = Keyring::for_open_network("peermon");
        let mut session = Session::new(Self::now(fleet), "peermon", keys, NetworkList::default(), 1_200, session);
        for member in fleet.live_hosts().filter_map(|host| fleet.member(host)) {
            session.add_member(Self::now(fleet), member);
        }
        Self { session, source }
    }

    /// Sends a message, and returns the number of bytes sent.
    fn send(&mut self, fleet: &mut Fleet, receiver: usize, message: &Message) -> usize {
        let member = fleet.member(receiver).expect("the host is running");
        self.session.add_member(Self::now(fleet), member.clone());
        let sealed = self
            .session
            .seal(Self::now(fleet), &Destination::Member(member.id), message)
            .expect("the member is admitted");
        let sent_bytes = sealed.datagrams.iter().map(Vec::len).sum();
        for bytes in sealed.datagrams {
            fleet.inject_datagram(Datagram { from: self.source, to: member.address, bytes });
        }
        sent_bytes
    }
}

/// Exhausts the session counters of `victim_host` at `receiver`.
fn exhaust_counters(fleet: &mut Fleet, victim_host: usize, receiver: usize) {
    let victim = fleet.member(victim_host).expect("the host is running");
    let mut attacker = Attacker::in_session(fleet, victim.session, SocketAddr::from(([10, 200, 0, 1], 1289)));
    attacker.session.advance_datagram_counter(LAST_COUNTER);
    attacker.send(fleet, receiver, &Message::Heartbeat);
}

/// Uses up the next counters of `victim_host` at `receiver`, within the replay window.
fn consume_next_counters(fleet: &mut Fleet, victim_host: usize, receiver: usize) {
    let victim = fleet.member(victim_host).expect("the host is running");
    let mut attacker = Attacker::in_session(fleet, victim.session, SocketAddr::from(([10, 200, 0, 1], 1289)));
    for _ in 0..1_000 {
        attacker.send(fleet, receiver, &Message::Heartbeat);
    }
}

#[track_caller]
fn check_recovers_from_exhaustion(hosts: usize, interval: f64, label: &str, attack: impl FnOnce(&mut Fleet)) {
    let mut fleet = unsigned_fleet(301, hosts, interval);
    attack(&mut fleet);
    let case = format!("{label}, {hosts} hosts, T = {interval} s");
    fleet.run(seconds(10.0));
    let survey = fleet.survey(seconds(60.0_f64.max(8.0 * interval)), seconds(0.5));
    assert_eq!(
        (survey.unavailable_pair_count, survey.dead_pair_count),
        (0, 0),
        "{case}: of {} samples",
        survey.sampled_pair_count
    );
    let before = fleet.rejected_datagram_counts().get(&RejectReason::Replay).copied().unwrap_or_default();
    fleet.run_rounds(2);
    let rejected = fleet.rejected_datagram_counts().get(&RejectReason::Replay).copied().unwrap_or_default() - before;
    assert_eq!(rejected, 0, "{case}: datagrams are still rejected as replays");
}

#[test]
fn host_recovers_from_nonce_exhaustion_in_10_seconds() {
    for interval in [0.5, 5.0, 20.0] {
        let others = |fleet: &Fleet| (0..fleet.len()).filter(|receiver| *receiver != 3).collect::<Vec<_>>();
        check_recovers_from_exhaustion(10, interval, "one host", |fleet| {
            others(fleet).into_iter().for_each(|receiver| exhaust_counters(fleet, 3, receiver))
        });
        check_recovers_from_exhaustion(10, interval, "all pairs", |fleet| {
            for (victim_host, receiver) in (0..10)
                .flat_map(|victim_host| (0..10).map(move |receiver| (victim_host, receiver)))
                .filter(|(victim_host, receiver)| victim_host != receiver)
            {
                exhaust_counters(fleet, victim_host, receiver);
            }
        });
    }
    check_recovers_from_exhaustion(30, 5.0, "one host", |fleet| {
        (0..30).filter(|receiver| *receiver != 3).for_each(|receiver| exhaust_counters(fleet, 3, receiver))
    });
    check_recovers_from_exhaustion(10, 5.0, "one pair", |fleet| exhaust_counters(fleet, 3, 4));
    check_recovers_from_exhaustion(10, 5.0, "the next thousand", |fleet| {
        (0..10).filter(|receiver| *receiver != 3).for_each(|receiver| consume_next_counters(fleet, 3, receiver));
    });
}

#[test]
fn session_renewal_is_rate_limited_under_attack() {
    let mut fleet = unsigned_fleet(302, 10, 5.0);
    let mut sessions = vec![fleet.member(3).unwrap().session];
    for _ in 0..60 {
        (0..10).filter(|receiver| *receiver != 3).for_each(|receiver| exhaust_counters(&mut fleet, 3, receiver));
        fleet.run(seconds(1.0));
        sessions.extend(fleet.member(3).map(|member| member.session));
    }
    sessions.dedup();
    assert!((4..=13).contains(&sessions.len()), "{} sessions in a minute", sessions.len());
    let notifications =
        fleet.rejected_datagram_counts().get(&RejectReason::SessionUsedElsewhere).copied().unwrap_or_default();
    assert!(notifications >= 10, "notified {notifications} times");
}

#[test]
fn replayed_datagrams_cause_no_session_renewal() {
    let mut fleet = converged_fleet(303, 10, 0.2, 0);
    fleet.start_packet_capture();
    fleet.run(seconds(2.0));
    let captured = fleet.take_captured_datagrams();
    let before: Vec<_> = (0..10).map(|host| fleet.member(host).unwrap().session).collect();
    // Wait until the captured counters have fallen below the replay windows.
    fleet.run(seconds(200.0));
    for datagram in captured.iter().cycle().take(3 * captured.len()) {
        fleet.inject_datagram(datagram.clone());
        fleet.run(seconds(0.001));
    }
    fleet.run(seconds(10.0));
    assert!((0..10).all(|host| fleet.member(host).unwrap().session == before[host]));
    assert_eq!(fleet.rejected_datagram_counts().get(&RejectReason::SessionUsedElsewhere), None);
    fleet.assert_converged();
}

/// The endpoint that a host advertises.
fn endpoint_of(fleet: &Fleet, host: usize) -> Endpoint {
    let address = fleet.member(host).expect("the host is running").address;
    Endpoint { address: address.ip(), port: address.port(), salt: 0 }
}

/// An incarnation later than any that a host of the fleet has really started.
fn next_incarnation(fleet: &Fleet) -> Version {
    Version { incarnation: 1_800_001_000 + fleet.elapsed().as_secs(), sequence: 1 }
}

/// Metadata for `victim_host` with a different name and 1,000 cores.
fn forged_metadata(fleet: &Fleet, victim_host: usize, session: SessionId) -> Aged<Record> {
    let [metadata, _] = forged_records(endpoint_of(fleet, victim_host), next_incarnation(fleet), 5.0, 0.0)
        .try_into()
        .expect("a metadata record and a report");
    let Aged { age, value: Record::Card(mut metadata) } = metadata else { panic!("{metadata:?}") };
    metadata.session = session;
    Aged { age, value: Record::Card(metadata) }
}

/// Whether every host lists every other as available, with its real metadata.
fn all_metadata_is_genuine(fleet: &Fleet) -> bool {
    fleet.live_hosts().all(|observer| {
        let table = fleet.table(observer);
        table.len() == fleet.len() && table.iter().all(|view| view.is_available() && view.cores == Some(8))
    })
}

/// Sends forged metadata of every host to all other hosts at once.
#[track_caller]
fn check_forged_metadata(
    interval: f64,
    label: &str,
    session_and_source: impl Fn(&Fleet, usize) -> (SessionId, SocketAddr),
) {
    const HOSTS: usize = 30;
    let mut fleet = converged_fleet(304, HOSTS, interval, 0);
    for (victim_host, receiver) in (0..HOSTS)
        .flat_map(|victim_host| (0..HOSTS).map(move |receiver| (victim_host, receiver)))
        .filter(|(victim_host, receiver)| victim_host != receiver)
    {
        let (session, source) = session_and_source(&fleet, victim_host);
        let records = vec![forged_metadata(&fleet, victim_host, session)];
        let attacker_session = SessionId::new(0xbad0 + receiver as u64).unwrap();
        let mut attacker = Attacker::in_session(&fleet, attacker_session, source);
        attacker.session.advance_datagram_counter(victim_host as u32);
        attacker.send(&mut fleet, receiver, &Message::Bundle { records });
    }
    let case = format!("{label}, T = {interval} s");
    fleet.run(seconds(2.0));
    assert!(all_metadata_is_genuine(&fleet), "{case}: after 2 s");
    let decrypt_failures = |fleet: &Fleet| {
        fleet.rejected_datagram_counts().get(&RejectReason::DecryptionFailed).copied().unwrap_or_default()
    };
    let before = decrypt_failures(&fleet);
    let survey = fleet.survey(seconds(60.0), seconds(1.0));
    assert_eq!((survey.unavailable_pair_count, survey.dead_pair_count), (0, 0), "{case}");
    assert_eq!(decrypt_failures(&fleet) - before, 0, "{case}: datagrams still fail to decrypt");
    assert!(all_metadata_is_genuine(&fleet), "{case}: after another minute");
}

#[test]
fn forged_metadata_is_corrected_within_2_seconds() {
    let outside_address = SocketAddr::from(([10, 200, 0, 1], 1289));
    for interval in [1.0, 5.0, 300.0] {
        check_forged_metadata(interval, "another session", |_, victim_host| {
            (SessionId::new(0xe0 + victim_host as u64).unwrap(), outside_address)
        });
        check_forged_metadata(interval, "their own sessions", |fleet, victim_host| {
            (fleet.member(victim_host).unwrap().session, outside_address)
        });
    }
    check_forged_metadata(5.0, "from their own addresses", |fleet, victim_host| {
        (SessionId::new(0xbad0 + (victim_host as u64 + 1) % 30).unwrap(), fleet.member(victim_host).unwrap().address)
    });
}

/// Eight invented hosts at this address, and one with a different ID at the very same endpoint.
fn invented_hosts_at(endpoint: Endpoint, version: Version) -> Vec<Aged<Record>> {
    let others = (0..8).map(|nth| Endpoint { port: 2_000 + 2 * nth, ..endpoint });
    let others = others.chain([Endpoint { salt: 1, ..endpoint }]);
    others.flat_map(|endpoint| forged_records(endpoint, version, 5.0, 0.0)).collect()
}

#[test]
fn host_rejoins_despite_forged_records_for_its_address() {
    for attack_continues in [false, true] {
        let mut fleet = converged_fleet(305, 10, 5.0, 0);
        let (endpoint, id) = (endpoint_of(&fleet, 7), fleet.id(7));
        fleet.crash(7).run(seconds(400.0));
        let invent = |fleet: &mut Fleet| {
            let records = invented_hosts_at(endpoint, next_incarnation(fleet));
            let session = SessionId::new(0xbad + fleet.elapsed().as_secs()).unwrap();
            let mut attacker = Attacker::in_session(fleet, session, SocketAddr::from(([10, 200, 0, 1], 1289)));
            for host in fleet.live_hosts().collect::<Vec<_>>() {
                attacker.send(fleet, host, &Message::Bundle { records: records.clone() });
            }
        };
        for _ in 0..20 {
            invent(&mut fleet);
            fleet.run(seconds(1.0));
        }
        fleet.start(7);
        let is_available = |fleet: &Fleet| (0..10).all(|observer| fleet.lists_as_available(observer, id));
        let elapsed = fleet.run_until(seconds(2.0), POLL_INTERVAL, is_available);
        assert!(elapsed.is_some(), "{attack_continues}: {:?}", fleet.table(0));
        for _ in 0..30 {
            if attack_continues {
                invent(&mut fleet);
            }
            fleet.run(seconds(1.0));
            assert!(is_available(&fleet), "{attack_continues}: the host must stay available");
            let rows_at_address =
                |observer| fleet.table(observer).iter().filter(|view| view.address == endpoint.address).count();
            assert!(
                (0..10).all(|observer| rows_at_address(observer) <= 8 + usize::from(observer == 7)),
                "{attack_continues}"
            );
        }
    }
}

#[test]
fn forged_record_version_never_duplicates_a_host_entry() {
    let year = 365 * 86_400;
    for incarnation in [u64::MAX, 1_800_000_000 + 2 * year, 1_800_000_000 + year, 1_800_000_000 + year / 2] {
        let mut fleet = converged_fleet(306, 20, 5.0, 0);
        let endpoint = endpoint_of(&fleet, 3);
        for second in 0..40 {
            let mut attacker = Attacker::in_session(
                &fleet,
                SessionId::new(0xbad + second).unwrap(),
                SocketAddr::from(([10, 200, 0, 1], 1289)),
            );
            attacker.send(
                &mut fleet,
                3,
                &Message::YourVersion { version: Version { incarnation, sequence: u32::MAX } },
            );
            fleet.run(seconds(1.0));
            for observer in 0..20 {
                let rows = fleet.table(observer).iter().filter(|view| view.address == endpoint.address).count();
                assert_eq!(
                    rows,
                    1,
                    "incarnation {incarnation}, second {second}, at {observer}: {:?}",
                    fleet.table(observer)
                );
            }
        }
        fleet.assert_converged();
    }
}

#[test]
fn relayed_traffic_per_member_is_capped() {
    let mut fleet = converged_fleet(308, 30, 20.0, 0);
    let bytes = |fleet: &Fleet| (0..30).map(|host| fleet.traffic(host).sent_bytes).sum::<u64>();
    let quiet_bytes = {
        let before = bytes(&fleet);
        fleet.run(seconds(60.0));
        bytes(&fleet) - before
    };
    let endpoint = Endpoint { address: [10, 200, 9, 9].into(), port: 1288, salt: 0 };
    let session = SessionId::new(0xbad).unwrap();
    let mut attacker = Attacker::in_session(&fleet, session, SocketAddr::from(([10, 200, 9, 9], 1289)));
    let (mut version, before) = (next_incarnation(&fleet), bytes(&fleet));
    for _ in 0..12_000 {
        version.sequence += 1;
        let mut records = forged_records(endpoint, version, 20.0, 0.0);
        let Record::Card(metadata) = &mut records[0].value else { panic!("{records:?}") };
        metadata.session = session;
        attacker.send(&mut fleet, 0, &Message::Handover { bits: 0, urgency: Urgency::Urgent, records });
        fleet.run(seconds(0.005));
    }
    // Allow for the initial burst. Metadata that differs is also compared and requested at a limited rate, which adds
    // no more than a quiet network's traffic.
    let limit = 2 * quiet_bytes + 32 * 1_024 + 60 * 2_048;
    let sent_bytes = bytes(&fleet) - before;
    assert!(sent_bytes <= limit, "{sent_bytes} bytes in a minute, {quiet_bytes} without it");
}

#[test]
fn traffic_to_unverified_address_is_not_amplified() {
    for interval in [1.0, 20.0] {
        let mut fleet = converged_fleet(309, 10, interval, 0);
        let victim = SocketAddr::from(([10, 200, 9, 9], 1288));
        let endpoint = Endpoint { address: victim.ip(), port: victim.port(), salt: 0 };
        // The forged metadata claims that the requesting session is at the victim's address.
        let session = SessionId::new(0xbad).unwrap();
        let mut attacker = Attacker::in_session(&fleet, session, SocketAddr::from(([10, 200, 0, 1], 1289)));
        let ids: Vec<_> = (0..10).map(|host| fleet.id(host)).collect();
        let (mut version, mut attacker_bytes) = (next_incarnation(&fleet), 0);
        fleet.start_packet_capture();
        for _ in 0..500 {
            version.sequence += 1;
            let mut records = forged_records(endpoint, version, interval, 0.0);
            let Record::Card(metadata) = &mut records[0].value else { panic!("{records:?}") };
            metadata.session = session;
            for host in 0..10 {
                attacker_bytes += attacker.send(&mut fleet, host, &Message::Bundle { records: records.clone() });
                attacker_bytes += attacker.send(&mut fleet, host, &Message::WantCards { ids: ids.clone() });
            }
            fleet.run(seconds(0.02));
        }
        fleet.run(seconds(60.0));
        let captured = fleet.take_captured_datagrams();
        let victim_bytes: usize = captured.iter().filter(|sent| sent.to == victim).map(|sent| sent.bytes.len()).sum();
        assert!(victim_bytes <= attacker_bytes, "T = {interval} s: {victim_bytes} bytes for {attacker_bytes}");
    }
}
