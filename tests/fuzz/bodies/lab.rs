//! The few hosts that all inputs refer to, so that records from different seeds collide.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use peermon::cluster::gossip::Identity;
use peermon::facts::{HostFacts, Load};
use peermon::model::{
    Age, Endpoint, HostMetadata, HostState, HostView, Member, NodeId, Report, SessionId, Timestamp, Version,
};

/// The number of peers that are known when an input starts: enough to form groups and relays.
pub const PEER_COUNT: u8 = 30;

/// The host that receives the input.
pub const LOCAL_HOST: u8 = 200;

/// The time at which an input starts.
pub const START_TIME: Timestamp = Timestamp::from_micros(1_000_000_000);

/// The endpoint of `host`.
pub fn endpoint(host: u8) -> Endpoint {
    Endpoint { address: IpAddr::V4(Ipv4Addr::new(192, 0, 2, host)), port: 1288, salt: 0 }
}

/// The address of a sender that is not a member.
pub fn unknown_peer_address() -> SocketAddr {
    SocketAddr::from(([198, 51, 100, 7], 4000))
}

/// The first session of `host`.
pub fn session(host: u8) -> SessionId {
    SessionId::from_entropy(0x0101_0101_0101_0100 | u64::from(host))
}

/// The local identity of `host`.
pub fn identity(host: u8) -> Identity {
    Identity {
        name: format!("node{host}.lab.test").parse().expect("a host name"),
        endpoint: endpoint(host),
        extra_addresses: Vec::new(),
        encoded_metadata: HostFacts { cores: None, memory_total_mib: None, uptime_seconds: None, ..facts() }
            .encode_metadata(),
        key_ids: vec![7],
    }
}

/// The facts that every host reports.
pub fn facts() -> HostFacts {
    HostFacts {
        load: Load { load1_hundredths: Some(150), memory_available_mib: Some(8_192) },
        cores: Some(8),
        memory_total_mib: Some(16_384),
        uptime_seconds: Some(86_400),
        labels: vec!["rack=7".parse().expect("a label")],
        software: "2.0.0".into(),
        ..HostFacts::default()
    }
}

/// The member entry that peers hold for `host`.
pub fn member(host: u8, key_ids: Vec<u8>) -> Member {
    Member { id: endpoint(host).id(), address: endpoint(host).socket(), session: session(host), key_ids, key: None }
}

/// The metadata of `host`.
pub fn metadata(host: u8, version: Version) -> HostMetadata {
    let Identity { name, endpoint, key_ids, .. } = identity(host);
    HostMetadata {
        id: endpoint.id(),
        version,
        name,
        endpoint,
        more_addresses: Vec::new(),
        session: session(host),
        key_ids,
        interval: Age::from_hundredths(2_000),
        collector: false,
        signed: None,
        slow: facts().encode_metadata(),
    }
}

/// A report of `host`.
pub fn report(host: u8, version: Version) -> Report {
    Report { id: endpoint(host).id(), version, card: 1, quick: facts().encode_report(), not_offered: false, link: None }
}

/// `host`, as a client sees it.
pub fn view(host: u8) -> HostView {
    let HostMetadata { id, name, endpoint, .. } = metadata(host, Version::default());
    let HostFacts { load, cores, memory_total_mib, labels, software, uptime_seconds, .. } = facts();
    HostView {
        id,
        name,
        address: endpoint.address,
        addresses: vec![endpoint.address],
        port: endpoint.port,
        state: HostState::Fresh,
        age_hundredths: 700,
        load1_hundredths: load.load1_hundredths,
        pending_hundredths: 0,
        cores,
        memory_available_mib: load.memory_available_mib,
        memory_total_mib,
        uptime_seconds,
        collector: false,
        labels,
        software,
        not_offered: false,
        further: Default::default(),
    }
}

/// The sorted ids of `hosts`.
pub fn ids(hosts: impl IntoIterator<Item = u8>) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = hosts.into_iter().map(|host| endpoint(host).id()).collect();
    ids.sort();
    ids
}
