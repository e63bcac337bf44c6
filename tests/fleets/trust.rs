//! Attackers that capture, replay and forge datagrams, with and without the key.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use peermon::cluster::gossip::HOSTS_MAX;
use peermon::cluster::session::{Keyring, RejectReason, Session, format_key_file};
use peermon::model::{Destination, Endpoint, KnownVersion, Message, NodeId, Timestamp, Version};
use peermon::sim::{Datagram, Fleet};

use super::rng::TestRng;
use super::{POLL_INTERVAL, converge, converged_fleet, seconds, unsigned_fleet};
use crate::fleet_ext::FleetExt;
use crate::forged::{forged_records, invented_records};

pub(super) fn keyring(numbers: &[u8]) -> Keyring {
    let key = |number: &u8| format_key_file(&std::array::from_fn(|offset| number.wrapping_mul(29) ^ offset as u8));
    Keyring::parse(&numbers.iter().map(key).collect::<String>()).expect("keys with different ids")
}

/// A malicious member: it has the key, knows every host's address, and can use any source address.
struct Forger {
    session: Session,
    source_index: u32,
}

impl Forger {
    fn new(fleet: &mut Fleet) -> Self {
        let mut forger = Self { session: fleet.attacker_session(), source_index: 0 };
        forger.admit_members(fleet);
        forger
    }

    fn now(fleet: &Fleet) -> Timestamp {
        Timestamp::ZERO.after(fleet.elapsed())
    }

    fn admit_members(&mut self, fleet: &Fleet) {
        for member in fleet.live_hosts().filter_map(|host| fleet.member(host)) {
            self.session.add_member(Self::now(fleet), member);
        }
    }

    /// Sends `message` to a host. Each datagram has a new source address, to avoid the per-address rate limits.
    fn send(&mut self, fleet: &mut Fleet, host: usize, message: &Message) {
        let id = fleet.member(host).expect("the host is running").id;
        let Some(sealed) = self.session.seal(Self::now(fleet), &Destination::Member(id), message) else {
            panic!("the forger does not know host {host}");
        };
        for bytes in sealed.datagrams {
            self.source_index = (self.source_index + 1) % 4_000;
            let source = SocketAddr::from((Ipv4Addr::from(0x0ac8_0000 + self.source_index), 1289));
            fleet.inject_datagram(Datagram { from: source, to: sealed.to, bytes });
        }
    }

    fn send_to_all(&mut self, fleet: &mut Fleet, message: &Message) {
        self.admit_members(fleet);
        for host in fleet.live_hosts().collect::<Vec<_>>() {
            self.send(fleet, host, message);
        }
    }
}

/// Whether every host shows the real data of `host`, and lists nothing else at its address as available.
fn has_correct_row(fleet: &Fleet, host: usize, load: u32) -> bool {
    let (id, address) = (fleet.id(host), fleet.member(host).expect("the host is running").address.ip());
    fleet.live_hosts().all(|observer| {
        let available: Vec<_> =
            fleet.table(observer).into_iter().filter(|view| view.address == address && view.is_available()).collect();
        let is_correct = |view: &peermon::model::HostView| view.id == id && view.load1_hundredths == Some(load);
        available.len() == 1 && available.iter().all(|view| is_correct(view) && view.cores == Some(8))
    })
}

#[test]
fn key_rotation_causes_no_outage_and_retires_old_key() {
    let mut fleet = Fleet::new(81).interval(seconds(5.0)).keys(keyring(&[1])).hosts(50);
    converge(&mut fleet);
    let mut old_key_session = fleet.attacker_session();
    let mut rng = TestRng::new(81);
    // Add the new key on all hosts, then make it the first key, then remove the old one.
    for key_numbers in [[1, 2].as_slice(), &[2, 1], &[2]] {
        let mut order: Vec<usize> = (0..50).collect();
        rng.shuffle(&mut order);
        for host in order {
            fleet.reload_keys(host, keyring(key_numbers));
            fleet.run(seconds(0.2));
            assert_eq!(fleet.missing_pairs(), 0, "{key_numbers:?}, after host {host}");
        }
        let survey = fleet.survey(seconds(10.0), seconds(0.5));
        assert_eq!((survey.unavailable_pair_count, survey.dead_pair_count), (0, 0), "{key_numbers:?}");
        assert!((0..50).all(|host| {
            fleet.membership_summary(host).is_some_and(|summary| summary.members_without_preferred_key == 0)
        }));
    }
    assert_eq!(fleet.suspicions_since(Duration::ZERO).count(), 0);
    let unknown_key_count =
        |fleet: &Fleet| fleet.rejected_datagram_counts().get(&RejectReason::UnknownKey).copied().unwrap_or(0);
    assert_eq!(unknown_key_count(&fleet), 0, "no datagram may be rejected during the rotation");

    let source = SocketAddr::from(([10, 0, 9, 9], 1289));
    let member = fleet.member(3).unwrap();
    old_key_session
        .add_member(Timestamp::ZERO, peermon::model::Member { key_ids: keyring(&[1]).key_ids(), ..member.clone() });
    let sealed = old_key_session.seal(Timestamp::ZERO, &Destination::Member(member.id), &Message::Heartbeat).unwrap();
    let hello = old_key_session.hello(Timestamp::ZERO, member.address);
    fleet.start_packet_capture();
    for bytes in sealed.datagrams.into_iter().chain(hello.datagrams) {
        fleet.inject_datagram(Datagram { from: source, to: member.address, bytes });
    }
    fleet.run(seconds(1.0));
    assert_eq!(unknown_key_count(&fleet), 2);

    let mut replies = fleet.take_captured_datagrams();
    replies.retain(|datagram| datagram.to.ip() == source.ip());
    let [refusal] = &replies[..] else { panic!("only the hello gets a reply: {replies:?}") };
    let opened = old_key_session.decrypt_incoming(Timestamp::ZERO, refusal.from, &refusal.bytes);
    assert_eq!(opened.err(), Some(RejectReason::UnknownKey), "the old key must get only a refusal");
}

/// The number of datagrams rejected for a reason that satisfies `predicate`.
fn count_rejects(fleet: &Fleet, predicate: impl Fn(RejectReason) -> bool) -> u64 {
    fleet.rejected_datagram_counts().iter().filter(|(reason, _)| predicate(**reason)).map(|(_, count)| count).sum()
}

fn is_rate_limit(reason: RejectReason) -> bool {
    matches!(
        reason,
        RejectReason::MemberRateLimit
            | RejectReason::NonMemberRateLimit
            | RejectReason::HelloRateLimit
            | RejectReason::SessionTableFull
    )
}

/// Replays `captured`. At most its hellos get a reply. Everything else is rejected, and no rate limit is reached.
#[track_caller]
fn check_replay(fleet: &mut Fleet, captured: &[Datagram], case: &str) {
    let welcomes = |fleet: &Fleet| fleet.traffic_by_kind().get("welcome").map_or(0, |(count, _)| *count);
    let tables: Vec<Vec<NodeId>> = (0..fleet.len()).map(|observer| table_ids(fleet, observer)).collect();
    let (before, welcomes_before) = (count_rejects(fleet, |_| true), welcomes(fleet));
    for datagram in captured {
        fleet.inject_datagram(datagram.clone());
    }
    // Longer than the transit time, but short enough that nothing else is rejected meanwhile.
    fleet.run(seconds(0.01));
    let (rejections, replies) = (count_rejects(fleet, |_| true) - before, welcomes(fleet) - welcomes_before);
    assert!(rejections + replies >= captured.len() as u64, "{case}: {rejections} refused, {replies} hellos answered");
    assert_eq!(count_rejects(fleet, is_rate_limit), 0, "{case}");
    assert_eq!(
        (0..fleet.len()).map(|observer| table_ids(fleet, observer)).collect::<Vec<_>>(),
        tables,
        "{case}: the tables must not change"
    );
    fleet.run_rounds(3);
}

/// The IDs in a host's table, in any state.
fn table_ids(fleet: &Fleet, observer: usize) -> Vec<NodeId> {
    fleet.table(observer).into_iter().map(|view| view.id).collect()
}

#[test]
fn replayed_traffic_is_rejected_without_side_effects() {
    let mut fleet = Fleet::new(82).interval(seconds(20.0)).keys(keyring(&[1])).hosts(8);
    fleet.start_packet_capture();
    converge(&mut fleet);
    fleet.kill(5).run(seconds(30.0)).start(5);
    fleet.run(seconds(3_600.0));
    let captured = fleet.take_captured_datagrams();
    assert!(captured.len() > 10_000, "{} datagrams", captured.len());
    fleet.assert_converged();

    check_replay(&mut fleet, &captured, "to the original receivers");

    let redirected: Vec<Datagram> = captured
        .iter()
        .filter(|datagram| datagram.bytes[2] != 1)
        .map(|datagram| {
            let IpAddr::V4(address) = datagram.to.ip() else { unreachable!("the fleet has IPv4") };
            let [.., last] = address.octets();
            let destination = SocketAddr::from(([10, 0, 0, last % 8 + 1], datagram.to.port()));
            Datagram { to: destination, ..datagram.clone() }
        })
        .collect();
    check_replay(&mut fleet, &redirected, "to others");

    fleet.kill(2).run(seconds(1.0)).start(2);
    fleet.run_rounds(2);
    let to_restarted: Vec<Datagram> =
        captured.iter().filter(|datagram| datagram.to.ip() == IpAddr::from([10, 0, 0, 3])).cloned().collect();
    check_replay(&mut fleet, &to_restarted, "to a restarted host");

    // The sender is dead and forgotten.
    let forgotten_id = fleet.id(7);
    fleet.crash(7).run(seconds(70.0 * 20.0));
    assert!((0..7).all(|observer| fleet.host_as_seen_by(observer, forgotten_id).is_none()));
    let from_forgotten_host: Vec<Datagram> =
        captured.iter().filter(|datagram| datagram.from.ip() == IpAddr::from([10, 0, 0, 8])).cloned().collect();
    check_replay(&mut fleet, &from_forgotten_host, "from a forgotten host");
    assert!(
        (0..7).all(|observer| fleet.host_as_seen_by(observer, forgotten_id).is_none()),
        "the host must stay forgotten"
    );

    // A replay must not reduce the age of a host that is dead but not yet forgotten.
    let dead_id = fleet.id(6);
    fleet.crash(6).run(seconds(200.0));
    let before: Vec<_> =
        (0..6).map(|observer| fleet.host_as_seen_by(observer, dead_id).map(|view| view.age_hundredths)).collect();
    let receivers: Vec<IpAddr> =
        fleet.live_hosts().filter_map(|host| fleet.member(host)).map(|member| member.address.ip()).collect();
    let from_dead_host: Vec<Datagram> = captured
        .iter()
        .filter(|datagram| datagram.from.ip() == IpAddr::from([10, 0, 0, 7]) && receivers.contains(&datagram.to.ip()))
        .cloned()
        .collect();
    check_replay(&mut fleet, &from_dead_host, "from a dead host");
    let after: Vec<_> =
        (0..6).map(|observer| fleet.host_as_seen_by(observer, dead_id).map(|view| view.age_hundredths)).collect();
    for (before, after) in before.into_iter().zip(after) {
        assert!(after > before, "{before:?} {after:?}");
    }
}

#[test]
fn forged_records_are_corrected_within_10_rounds() {
    let plausible = Version { incarnation: 1_800_000_000, sequence: 40 };
    let far_future = Version { incarnation: 1 << 60, sequence: 1 };
    let near_max = Version { incarnation: u64::MAX - 1, sequence: u32::MAX };
    for version in [plausible, far_future, near_max, Version::MAX] {
        for (interval, age) in [(5.0, 0.0), (0.2, 0.0), (300.0, 0.0), (5.0, 14.0), (5.0, 29.0), (5.0, 4_000.0)] {
            let case = format!("version {version:?}, T = {interval} s, {age} s old");
            let mut fleet = unsigned_fleet(83, 20, 5.0);
            fleet.set_load(7, 321).run_rounds(2);
            let endpoint = Endpoint { address: IpAddr::from([10, 0, 0, 8]), port: 1288, salt: 0 };
            assert_eq!(endpoint.id(), fleet.id(7));
            let mut forger = Forger::new(&mut fleet);
            let records = forged_records(endpoint, version, interval, age);
            forger.send_to_all(&mut fleet, &Message::Bundle { records });
            fleet.run(seconds(0.001));
            // Hosts reject an incarnation more than a year in the future, and a report older than its predecessor.
            let is_accepted = age == 0.0 && version == plausible;
            assert!(!is_accepted || !has_correct_row(&fleet, 7, 321), "{case}: the forgery must be accepted at first");
            let elapsed = fleet.run_until(seconds(50.0), POLL_INTERVAL, |fleet| has_correct_row(fleet, 7, 321));
            assert!(elapsed.is_some(), "{case}: {:?}", fleet.table(0));
            fleet.run_rounds(3);
            assert!(has_correct_row(&fleet, 7, 321), "{case}: after three more rounds");
            assert!(
                (0..20)
                    .filter(|host| *host != 7)
                    .all(|host| fleet.count_observers_seeing_available(fleet.id(host)) == 20),
                "{case}"
            );
        }
    }
}

/// Supersedes all of a host's records with forged ones for `rounds` consecutive rounds.
#[track_caller]
fn check_recovers_from_forgery(rounds: u32, interval: f64, version: impl Fn(u32) -> Version) {
    let mut fleet = converged_fleet(87, 20, 5.0, 0);
    fleet.set_load(7, 321).run_rounds(2);
    let mut forger = Forger::new(&mut fleet);
    let address = fleet.member(7).unwrap().address;
    for round in 0..rounds {
        let salt = (0..100)
            .find(|salt| Endpoint { address: address.ip(), port: address.port(), salt: *salt }.id() == fleet.id(7))
            .expect("the salt is below 100");
        let endpoint = Endpoint { address: address.ip(), port: address.port(), salt };
        forger.send_to_all(
            &mut fleet,
            &Message::Bundle { records: forged_records(endpoint, version(round), interval, 0.0) },
        );
        fleet.run_rounds(1);
    }
    let elapsed = fleet.run_until(seconds(50.0), POLL_INTERVAL, |fleet| has_correct_row(fleet, 7, 321));
    let case = format!("for {rounds} rounds, T = {interval} s");
    let rows = fleet.table(0).into_iter().filter(|view| view.address == address.ip()).collect::<Vec<_>>();
    assert!(elapsed.is_some(), "{case}: {rows:?}");
    fleet.run_rounds(3);
    assert!(has_correct_row(&fleet, 7, 321), "{case}: after three more rounds");
    assert!(
        (0..20).filter(|host| *host != 7).all(|host| fleet.count_observers_seeing_available(fleet.id(host)) == 20),
        "{case}"
    );
}

#[test]
fn host_recovers_after_repeated_forgery() {
    for interval in [5.0, 300.0] {
        check_recovers_from_forgery(20, interval, |round| Version {
            incarnation: (1 << 50) << round.min(12),
            sequence: 1,
        });
        check_recovers_from_forgery(20, interval, |_| Version::MAX);
    }
}

#[track_caller]
fn check_bounded(fleet: &Fleet, hosts: usize) {
    for observer in 0..hosts {
        assert!(fleet.table_size(observer) <= HOSTS_MAX, "{}", fleet.table_size(observer));
        let mut rows_per_address: BTreeMap<IpAddr, u32> = BTreeMap::new();
        for member in fleet.stored_members(observer) {
            *rows_per_address.entry(member.address.ip()).or_default() += 1;
        }
        assert!(rows_per_address.values().all(|count| *count <= 8));
    }
}

#[test]
fn forged_host_flood_does_not_evict_real_hosts() {
    let mut fleet = converged_fleet(84, 3, 20.0, 0);
    let mut forger = Forger::new(&mut fleet);
    for datagram in 0..6_000u32 {
        let records = invented_records(datagram * 4, 4, if datagram < 100 { 1_000 } else { 3 }, 20.0);
        forger.send(&mut fleet, 0, &Message::Bundle { records });
        if datagram % 100 == 99 {
            fleet.run(seconds(0.05));
            check_bounded(&fleet, 1);
            assert!((0..3).all(|peer| fleet.lists_as_available(0, fleet.id(peer))), "after {datagram} datagrams");
        }
    }
    assert_eq!(fleet.table_size(0), HOSTS_MAX, "the table must be full");
    fleet.run(seconds(1.0));
    check_bounded(&fleet, 3);
    // Invented hosts expire once they are no longer announced.
    for _ in 0..30 {
        fleet.run_rounds(1);
        check_bounded(&fleet, 3);
        for observer in 0..3 {
            assert!(
                (0..3).all(|peer| fleet.host_as_seen_by(observer, fleet.id(peer)).is_some()),
                "a real host was evicted"
            );
        }
    }
    fleet.assert_converged();
}

#[test]
fn forged_report_intervals_do_not_exclude_live_hosts() {
    for interval in [0.2, 300.0] {
        let mut fleet = converged_fleet(85, 20, 5.0, 0);
        let mut forger = Forger::new(&mut fleet);
        for round in 0..10 {
            forger.send_to_all(&mut fleet, &Message::Bundle { records: invented_records(round * 4, 4, 1, interval) });
            let survey = fleet.survey(seconds(2.0), seconds(0.5));
            assert_eq!(
                (survey.unavailable_pair_count, survey.dead_pair_count),
                (0, 0),
                "T = {interval} s, round {round}"
            );
        }
        // Forty of sixty hosts claim another T, which becomes the median. Live hosts are judged by the larger T.
        let survey = fleet.survey(seconds(60.0), seconds(1.0));
        assert_eq!((survey.unavailable_pair_count, survey.dead_pair_count), (0, 0), "T = {interval} s");
    }
}

/// A random request about known hosts, of a kind that can cause a large reply.
fn random_request(rng: &mut TestRng, ids: &[NodeId]) -> Message {
    let known = |id: &NodeId| KnownVersion { id: *id, version: Version::default() };
    match rng.number_below(8) {
        0 => Message::Ping { token: rng.next_u64() as u32 },
        1 => Message::CardHash { hash: rng.next_u64(), confirm: true },
        2 => Message::Buckets { hashes: (0..Message::BUCKETS).map(|_| rng.next_u64() as u32).collect() },
        3 => Message::Look { known: ids.iter().map(known).collect() },
        4 => Message::WantCards { ids: ids.to_vec() },
        5 => {
            Message::AskCards { from: NodeId::from_bytes([0; 6]), to: NodeId::from_bytes([255; 6]), known: Vec::new() }
        }
        6 => Message::YourVersion { version: Version { incarnation: 5, sequence: 5 } },
        _ => Message::Heartbeat,
    }
}

#[test]
fn replies_to_unverified_addresses_are_not_amplified() {
    let mut fleet = converged_fleet(86, 6, 20.0, 0);
    let ids: Vec<NodeId> = (0..6).map(|host| fleet.id(host)).collect();
    let mut forger = fleet.attacker_session();
    let mut rng = TestRng::new(86);
    // Count both datagrams and payload bytes, so that the bound holds for any header size.
    let (mut inbound, mut outbound): (BTreeMap<IpAddr, [u64; 2]>, BTreeMap<IpAddr, [u64; 2]>) = Default::default();
    let count = |totals: &mut BTreeMap<IpAddr, [u64; 2]>, address: IpAddr, bytes: &[u8]| {
        let [datagrams, total] = totals.entry(address).or_default();
        (*datagrams, *total) = (*datagrams + 1, *total + bytes.len() as u64);
    };
    fleet.start_packet_capture();
    for exchange in 0..100_000u32 {
        let now = Timestamp::ZERO.after(fleet.elapsed());
        let member = fleet.member(rng.number_below(6)).unwrap();
        let datagrams = if rng.number_below(5) == 0 {
            forger.hello(now, member.address).datagrams
        } else {
            forger.add_member(now, member.clone());
            let request = random_request(&mut rng, &ids);
            forger.seal(now, &Destination::Member(member.id), &request).unwrap().datagrams
        };
        let source = SocketAddr::from(([10, 200, 0, rng.number_below(250) as u8], 1289));
        for bytes in datagrams {
            count(&mut inbound, source.ip(), &bytes);
            fleet.inject_datagram(Datagram { from: source, to: member.address, bytes });
        }
        fleet.run(Duration::from_micros(rng.number_below(2_000) as u64));
        for datagram in fleet.take_captured_datagrams() {
            count(&mut outbound, datagram.to.ip(), &datagram.bytes);
        }
        let (inbound, outbound) = (inbound[&source.ip()], outbound.get(&source.ip()).copied().unwrap_or_default());
        assert!(
            outbound[0] <= inbound[0] && outbound[1] <= inbound[1],
            "exchange {exchange}: {outbound:?} for {inbound:?}"
        );
    }
    let reply_bytes: u64 =
        outbound.iter().filter(|(address, _)| inbound.contains_key(address)).map(|(_, [_, bytes])| bytes).sum();
    let inbound: u64 = inbound.values().map(|[_, bytes]| bytes).sum();
    assert!(reply_bytes * 5 > inbound, "too few replies: {reply_bytes} of {inbound} bytes");
}
