//! Records and settings of numbered hosts, shared by the unit tests.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::settings::{Identity, Settings};
use crate::model::{Age, Body, Endpoint, HostMetadata, NetworkList, Report, SessionId, Version};

pub(crate) fn endpoint(host: u8) -> Endpoint {
    Endpoint { address: IpAddr::V4(Ipv4Addr::new(192, 0, 2, host)), port: 1288, salt: 0 }
}

pub(crate) fn session(host: u8) -> SessionId {
    SessionId::from_entropy(u64::from(host) + 1)
}

pub(crate) fn identity(host: u8) -> Identity {
    Identity {
        name: format!("h{host}").parse().unwrap(),
        endpoint: endpoint(host),
        extra_addresses: Vec::new(),
        encoded_metadata: Body::default(),
        key_ids: vec![7],
    }
}

pub(crate) fn metadata(host: u8, version: Version, tail: Body) -> HostMetadata {
    HostMetadata {
        id: endpoint(host).id(),
        version,
        name: identity(host).name,
        endpoint: endpoint(host),
        more_addresses: Vec::new(),
        session: session(host),
        key_ids: vec![7],
        interval: Age::from_hundredths(2_000),
        collector: false,
        signed: None,
        slow: tail,
    }
}

pub(crate) fn report(host: u8, version: Version, content: u8, tail: Body) -> Report {
    let tail = Body([&[content], &*tail.0].concat().into());
    Report { id: endpoint(host).id(), version, card: 1, not_offered: false, link: None, quick: tail }
}

pub(crate) fn settings(hosts_max: usize) -> Settings {
    Settings {
        interval: Duration::from_secs(20),
        is_monitor_only: false,
        allowed_networks: NetworkList::default(),
        hosts_max,
        max_datagram_bytes: 1200,
    }
}
