//! A forged source address cannot make a host send more than it receives.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use peermon::cluster::session::DecryptedDatagram;
use peermon::model::{
    Age, Aged, Body, Destination, KnownVersion, Message, NodeId, Record, Suspicion, Timestamp, Version,
};

use crate::rng::TestRng;
use crate::sealing::Host;

/// Requests and replies of many lengths.
fn any_message(rng: &mut TestRng) -> Message {
    let known = |rng: &mut TestRng| KnownVersion { id: node_id(rng), version: Version::default() };
    match rng.number_below(7) {
        0 => Message::Heartbeat,
        1 => Message::Ping { token: rng.next_u64() as u32 },
        2 => Message::CardHash { hash: rng.next_u64(), confirm: true },
        3 => Message::Buckets { hashes: (0..Message::BUCKETS).map(|_| rng.next_u64() as u32).collect() },
        4 => Message::Look { known: (0..rng.number_below(200)).map(|_| known(rng)).collect() },
        5 => Message::WantCards { ids: (0..rng.number_below(64)).map(|_| node_id(rng)).collect() },
        _ => Message::Found { records: (0..rng.number_below(200)).map(|_| any_record(rng)).collect() },
    }
}

fn any_record(rng: &mut TestRng) -> Aged<Record> {
    let (id, accuser) = (node_id(rng), node_id(rng));
    let value = Record::Suspicion(Suspicion {
        id,
        version: Version::default(),
        by: accuser,
        signature: None,
        tail: Body::default(),
    });
    Aged { age: Age::default(), value }
}

fn node_id(rng: &mut TestRng) -> NodeId {
    let mut bytes = [0; 6];
    bytes.copy_from_slice(&rng.next_u64().to_be_bytes()[..6]);
    NodeId::from_bytes(bytes)
}

#[test]
fn unverified_address_gets_no_more_bytes_than_it_sent() {
    let mut rng = TestRng::new(1);
    let Host { session: mut host, member: host_member } = Host::new(1, 1);
    let mut requesters: Vec<Host> = (2..40).map(|number| Host::new(number, number.into())).collect();
    let mut now = Timestamp::ZERO;
    let (mut received_bytes, mut sent_bytes): (BTreeMap<IpAddr, usize>, BTreeMap<IpAddr, usize>) = Default::default();
    for _ in 0..100_000 {
        now = now.after(Duration::from_micros(rng.number_below(2_000) as u64));
        let requester = &mut requesters[rng.number_below(38)];
        let from = SocketAddr::from(([192, 0, 2, 100 + rng.number_below(10) as u8], 1288));
        let request = match rng.number_below(4) {
            0 => requester.session.hello(now, host_member.address).datagrams.remove(0),
            _ => requester.seal_for(&host_member, &any_message(&mut rng)),
        };
        *received_bytes.entry(from.ip()).or_default() += request.len();
        match host.decrypt_incoming(now, from, &request) {
            Ok(DecryptedDatagram::Hello { reply }) => *sent_bytes.entry(from.ip()).or_default() += reply.len(),
            Ok(DecryptedDatagram::Message { sender, .. }) => {
                let to = Destination::Stranger { address: sender.address, session: sender.session };
                for _ in 0..rng.number_below(4) {
                    let reply = host.seal(now, &to, &any_message(&mut rng));
                    let bytes: usize = reply.iter().flat_map(|sealed| &sealed.datagrams).map(Vec::len).sum();
                    *sent_bytes.entry(from.ip()).or_default() += bytes;
                }
            }
            Ok(DecryptedDatagram::Welcome { .. }) => unreachable!("no hello was sent"),
            Err(_) => {}
        }
        assert!(sent_bytes.get(&from.ip()).unwrap_or(&0) <= &received_bytes[&from.ip()]);
    }
    let (received_bytes, sent_bytes): (usize, usize) = (received_bytes.values().sum(), sent_bytes.values().sum());
    assert!(sent_bytes * 4 > received_bytes, "too few replies: {sent_bytes} of {received_bytes} bytes");
}
