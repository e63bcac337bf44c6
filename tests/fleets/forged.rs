//! Records that a malicious member sends: forgeries for real hosts, and invented hosts. Shared with
//! `cargo bench --bench overload`.

use std::net::Ipv4Addr;
use std::time::Duration;

use peermon::facts::{HostFacts, Load};
use peermon::model::{Age, Aged, Endpoint, HostMetadata, NodeId, Record, Report, SessionId, Version};

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

fn forged_metadata(endpoint: Endpoint, version: Version, interval: f64) -> HostMetadata {
    HostMetadata {
        id: endpoint.id(),
        version,
        name: "forged".parse().unwrap(),
        endpoint,
        more_addresses: Vec::new(),
        session: SessionId::new(0xf0f0).unwrap(),
        key_ids: vec![7],
        interval: Age::from_duration(seconds(interval)),
        collector: false,
        signed: None,
        slow: HostFacts {
            cores: Some(1_000),
            memory_total_mib: Some(1 << 20),
            uptime_seconds: Some(1),
            labels: Vec::new(),
            software: "2".into(),
            ..HostFacts::default()
        }
        .encode_metadata(),
    }
}

fn forged_report(id: NodeId, version: Version) -> Report {
    let load = Load { load1_hundredths: Some(0), memory_available_mib: Some(1 << 20) };
    Report { id, version, card: version.sequence, quick: load.into(), not_offered: false, link: None }
}

/// The metadata and report of a host that claims to be idle.
pub fn forged_records(endpoint: Endpoint, version: Version, interval: f64, age: f64) -> Vec<Aged<Record>> {
    let age = Age::from_duration(seconds(age));
    let metadata = Record::Card(Box::new(forged_metadata(endpoint, version, interval)));
    [metadata, Record::Report(forged_report(endpoint.id(), version))].map(|value| Aged { age, value }).to_vec()
}

/// Records of `count` invented hosts, numbered from `first`, for one datagram.
pub fn invented_records(first: u32, count: u32, per_address: u32, interval: f64) -> Vec<Aged<Record>> {
    let version = Version { incarnation: 1_800_000_000, sequence: 1 };
    let hosts = first..first + count;
    hosts
        .flat_map(|host| {
            let address = Ipv4Addr::from(0x0b00_0000 + host / per_address);
            let port = 2_000 + 2 * (host % per_address) as u16;
            forged_records(Endpoint { address: address.into(), port, salt: 0 }, version, interval, 0.0)
        })
        .collect()
}
