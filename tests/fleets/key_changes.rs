//! A host that missed a key change finds out, and the refusals that tell it are harmless. `PEERMON_SEEDS` runs more seeds.

use std::net::SocketAddr;

use peermon::cluster::session::{Keyring, format_key_file};
use peermon::model::{NetworkList, Timestamp};
use peermon::sim::{Datagram, Fleet};

use super::{converge, seconds, seeds};
use crate::fleet_ext::FleetExt;
use crate::rng::TestRng;

/// The offset of a datagram's kind, and the kinds of a handshake.
const KIND: usize = 2;
const HELLO: u8 = 1;
const WELCOME: u8 = 2;

const STRANGER: ([u8; 4], u16) = ([203, 0, 113, 7], 1289);

fn random_key(seed: u64) -> Keyring {
    let mut rng = TestRng::new(seed);
    Keyring::parse(&format_key_file(&std::array::from_fn(|_| rng.next_u64() as u8))).unwrap()
}

/// Four hosts, of which only host 0 is a seed.
fn lab(seed: u64) -> Fleet {
    let interval = [1.0, 20.0][seed as usize % 2];
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).seeds(1).keys(random_key(seed)).hosts(4);
    converge(&mut fleet);
    fleet.run_rounds(2);
    fleet
}

/// A lab in which all hosts but the last have shut down.
fn lab_at_night(seed: u64) -> Fleet {
    let mut fleet = lab(seed);
    for host in 0..3 {
        fleet.leave(host).run(seconds(2.0));
    }
    fleet
}

fn start_with_new_key(fleet: &mut Fleet, host: usize) {
    fleet.reload_keys(host, random_key(!fleet.seed())).start(host);
}

fn is_isolated(fleet: &Fleet, host: usize) -> bool {
    fleet.membership_summary(host).unwrap().isolated
}

#[track_caller]
fn assert_isolation_stays(fleet: &mut Fleet, host: usize, expected: bool) {
    let changed_after = fleet.run_until(seconds(200.0), seconds(1.0), |fleet| is_isolated(fleet, host) != expected);
    assert_eq!(changed_after, None, "seed {}", fleet.seed());
}

fn address(fleet: &Fleet, host: usize) -> SocketAddr {
    fleet.member(host).unwrap().address
}

/// A hello with a key that no host has.
fn foreign_hello(seed: u64, to: SocketAddr) -> Vec<u8> {
    let mut session = Fleet::new(seed).keys(random_key(!seed)).attacker_session();
    session.hello(Timestamp::ZERO, to).datagrams.remove(0)
}

#[test]
fn host_is_isolated_while_its_seed_refuses_it() {
    for seed in seeds(1..=4) {
        let mut fleet = lab_at_night(seed);
        assert_isolation_stays(&mut fleet, 3, false);

        (0..3).for_each(|host| start_with_new_key(&mut fleet, host));
        fleet.run(seconds(25.0));
        assert_isolation_stays(&mut fleet, 3, true);
        assert!((0..3).all(|host| !is_isolated(&fleet, host)), "seed {seed}");

        for host in 0..3 {
            fleet.leave(host);
        }
        fleet.run(seconds(90.0));
        assert_isolation_stays(&mut fleet, 3, false);
        assert!(!peermon::facts::is_isolated(&fleet.host_as_seen_by(3, fleet.id(3)).unwrap()), "seed {seed}");
    }
}

#[test]
fn stall_does_not_hide_missed_key() {
    for seed in seeds(1..=4) {
        for has_rebooted in [false, true] {
            let mut fleet = lab_at_night(seed);
            (0..3).for_each(|host| start_with_new_key(&mut fleet, host));
            if has_rebooted {
                fleet.kill(3).run(seconds(1.0)).start(3);
            }

            fleet.run(seconds(25.0)).stop_process(3).run(seconds(12.0)).resume(3);
            let changed_after = fleet.run_until(seconds(20.0), seconds(0.5), |fleet| !is_isolated(fleet, 3));
            assert_eq!(changed_after, None, "seed {seed}, rebooted: {has_rebooted}");
        }
    }
}

#[test]
fn former_peer_in_another_network_raises_no_alarm() {
    for seed in seeds(1..=4) {
        let mut fleet = lab_at_night(seed);
        start_with_new_key(&mut fleet, 1);
        assert_isolation_stays(&mut fleet, 3, false);
    }
}

#[test]
fn alarm_ends_with_former_peers_hellos() {
    for seed in seeds(1..=4) {
        let mut fleet = lab_at_night(seed);
        fleet.run(seconds(15.0)).set_seeds(1, &[3]);
        start_with_new_key(&mut fleet, 1);
        fleet.run(seconds(1.0)).kill(1).run(seconds(11.0));
        assert!(is_isolated(&fleet, 3), "seed {seed}");

        fleet.run(seconds(80.0));
        assert_isolation_stays(&mut fleet, 3, false);
    }
}

#[test]
fn hosts_with_different_keys_answer_only_hellos() {
    for seed in seeds(1..=4) {
        let mut fleet = Fleet::new(seed).seeds(2).keys(random_key(seed)).hosts(1).keys(random_key(!seed)).hosts(1);
        fleet.set_seeds(0, &[1]).set_seeds(1, &[0]).run(seconds(100.0));
        fleet.start_packet_capture().run(seconds(100.0));

        // Each host sends a hello every 10 s, and another in each interval of 20 s.
        let datagrams = fleet.take_captured_datagrams();
        let count = |kind| datagrams.iter().filter(|datagram| datagram.bytes[KIND] == kind).count();
        assert!((20..=34).contains(&count(HELLO)), "seed {seed}: {}", count(HELLO));
        assert!((10..=count(HELLO)).contains(&count(WELCOME)), "seed {seed}: {}", count(WELCOME));
        assert_eq!(count(HELLO) + count(WELCOME), datagrams.len(), "seed {seed}");
    }
}

#[test]
fn stranger_gets_few_and_small_replies() {
    for seed in seeds(1..=4) {
        let mut fleet = lab(seed);
        let mut rng = TestRng::new(seed);
        let from = SocketAddr::from(STRANGER);
        let to = address(&fleet, 0);
        let hello = foreign_hello(seed, to);
        fleet.start_packet_capture();

        let mut reply_count = 0;
        for _ in 0..500 {
            let mut bytes = hello.clone();
            bytes[KIND] = [HELLO, WELCOME][rng.number_below(2)];
            bytes[KIND + 1] = rng.next_u64() as u8;
            bytes.resize(KIND + 2 + rng.number_below(100), 0);
            fleet.inject_datagram(Datagram { from, to, bytes: bytes.clone() }).run(seconds(0.02));

            for reply in fleet.take_captured_datagrams().iter().filter(|datagram| datagram.to == from) {
                assert!(bytes[KIND] == HELLO && reply.bytes[KIND] == WELCOME, "seed {seed}");
                assert!(reply.bytes.len() <= bytes.len(), "seed {seed}");
                reply_count += 1;
            }
        }
        assert!((5..=11).contains(&reply_count), "seed {seed}: {reply_count} in 10 s");
    }
}

#[test]
fn address_outside_valid_ips_gets_no_reply() {
    let mut fleet = lab(1);
    let from = SocketAddr::from(STRANGER);
    let to = address(&fleet, 0);
    let allowed = NetworkList::new(vec![NetworkList::parse_line(&format!("{}/32", to.ip())).unwrap()]);
    fleet.reload_allowed_networks(0, allowed).start_packet_capture();

    fleet.inject_datagram(Datagram { from, to, bytes: foreign_hello(1, to) }).run(seconds(1.0));
    assert!(fleet.take_captured_datagrams().iter().all(|datagram| datagram.to != from));
}

#[test]
fn forged_refusals_do_not_isolate_connected_host() {
    for seed in seeds(1..=4) {
        let mut fleet = lab(seed);
        let from = address(&fleet, 0);
        let to = address(&fleet, 3);
        let mut bytes = foreign_hello(seed, to);
        for kind in [HELLO, WELCOME].repeat(60) {
            bytes[KIND] = kind;
            fleet.inject_datagram(Datagram { from, to, bytes: bytes.clone() }).run(seconds(0.5));
            assert!(!is_isolated(&fleet, 3), "seed {seed}");
        }
        fleet.assert_converged();
    }
}
