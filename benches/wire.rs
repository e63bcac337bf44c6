//! Measures encoding and decoding times: `cargo bench --bench wire`.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_macros, reason = "a benchmark")]

#[path = "shared/plaintexts.rs"]
mod plaintexts;

use std::hint::black_box;
use std::time::{Duration, Instant};

use peermon::facts::{HostFacts, Load};
use peermon::model::{
    Age, Aged, Body, Endpoint, HostMetadata, HostState, HostView, KnownVersion, Message, NodeId, Record, Report,
    SessionId, UnknownRecord, Version,
};
use peermon::wire::client::{self, HostTable, Reply};
use peermon::wire::datagram::{decode, encode};
use peermon::wire::limits::{DATAGRAM_LEN_DEFAULT, ENCRYPTION_OVERHEAD};

/// The goals for decoding a full datagram of the default size and for encoding a table of 2,000 hosts.
const DECODE_GOAL: Duration = Duration::from_micros(100);
const TABLE_GOAL: Duration = Duration::from_millis(2);

fn main() {
    println!("{:<46} {:>8} {:>10} {:>10}", "", "bytes", "time", "goal");
    for (label, message) in messages() {
        let plaintext = first_datagram(&message);
        let time = median_time(|| drop(black_box(encode(black_box(&decode(&plaintext).unwrap()), 1_168))));
        print_row(&format!("decode and encode, {label}"), plaintext.len(), time, None);
        let time = median_time(|| drop(black_box(decode(black_box(&plaintext)))));
        print_row(&format!("decode, {label}"), plaintext.len(), time, Some(DECODE_GOAL));
    }
    for (label, plaintext) in plaintexts::hostile() {
        let time = median_time(|| drop(black_box(decode(black_box(&plaintext)))));
        print_row(&format!("decode, {label}"), plaintext.len(), time, Some(DECODE_GOAL));
    }
    let reply = Reply::Hosts(table(2_000));
    let frame = client::encode_reply(&reply);
    print_row(
        "encode a table of 2,000 hosts",
        frame.len(),
        median_time(|| drop(black_box(client::encode_reply(&reply)))),
        Some(TABLE_GOAL),
    );
    print_row("decode it", frame.len(), median_time(|| drop(black_box(client::decode_reply(&frame[4..])))), None);
    let Reply::Hosts(HostTable { hosts, .. }) = &reply else { return };
    let encode = || {
        let mut bytes = Vec::new();
        ciborium::into_writer(&hosts.iter().map(SerdeRow::from_view).collect::<Vec<_>>(), &mut bytes).unwrap();
        bytes
    };
    let bytes = encode();
    print_row("encode its rows with serde", bytes.len(), median_time(|| drop(black_box(encode()))), None);
    let decode = || ciborium::from_reader::<Vec<SerdeRow>, _>(black_box(&bytes[..])).unwrap();
    print_row("decode them", bytes.len(), median_time(|| drop(black_box(decode()))), None);
}

/// A table row with derived serde code, for comparison. It omits validation and the additional metrics.
#[derive(serde::Serialize, serde::Deserialize)]
struct SerdeRow {
    #[serde(with = "serde_bytes")]
    id: Vec<u8>,
    name: String,
    addresses: Vec<String>,
    port: u16,
    state: String,
    age: f64,
    load1: Option<f64>,
    pending: f64,
    cores: Option<u32>,
    memory_available_mib: Option<u32>,
    memory_total_mib: Option<u32>,
    uptime_seconds: Option<u64>,
    collector: bool,
    labels: Vec<String>,
    software: String,
    not_offered: bool,
}

impl SerdeRow {
    fn from_view(host: &HostView) -> Self {
        Self {
            id: host.id.as_bytes().to_vec(),
            name: host.name.to_string(),
            addresses: host.addresses.iter().map(ToString::to_string).collect(),
            port: host.port,
            state: host.state.as_str().to_owned(),
            age: host.age_hundredths as f64 / 100.0,
            load1: host.load1_hundredths.map(|load| f64::from(load) / 100.0),
            pending: f64::from(host.pending_hundredths) / 100.0,
            cores: host.cores,
            memory_available_mib: host.memory_available_mib,
            memory_total_mib: host.memory_total_mib,
            uptime_seconds: host.uptime_seconds,
            collector: host.collector,
            labels: host.labels.iter().map(ToString::to_string).collect(),
            software: host.software.to_string(),
            not_offered: host.not_offered,
        }
    }
}

fn print_row(label: &str, bytes: usize, time: Duration, goal: Option<Duration>) {
    let goal = goal.map(|goal| format!("{goal:?}")).unwrap_or_default();
    println!("{label:<46} {bytes:>8} {:>10} {goal:>10}", format!("{time:.1?}"));
}

/// Returns the median time of 501 runs, after 50 warm-up runs.
fn median_time(mut work: impl FnMut()) -> Duration {
    (0..50).for_each(|_| work());
    let mut times: Vec<Duration> = (0..501)
        .map(|_| {
            let start = Instant::now();
            work();
            start.elapsed()
        })
        .collect();
    times.sort_unstable();
    times[times.len() / 2]
}

/// Encodes `message` into datagrams of the default size and returns the first.
fn first_datagram(message: &Message) -> Vec<u8> {
    encode(message, DATAGRAM_LEN_DEFAULT - ENCRYPTION_OVERHEAD).swap_remove(0)
}

fn messages() -> Vec<(&'static str, Message)> {
    let bundle = |record: fn(u32) -> Record| {
        let records = (0..100).map(|host| Aged { age: Age::from_hundredths(700 + host), value: record(host) });
        Message::Bundle { records: records.collect() }
    };
    let known = (0..100).map(|host| KnownVersion { id: endpoint(host).id(), version: version(host) }).collect();
    vec![
        ("reports", bundle(|host| Record::Report(report(host)))),
        ("host metadata", bundle(|host| Record::Card(Box::new(metadata(host))))),
        ("unknown kinds", bundle(unknown_record)),
        ("a version list", Message::Look { known }),
        ("buckets", Message::Buckets { hashes: vec![0x1234_5678; Message::BUCKETS] }),
    ]
}

fn endpoint(host: u32) -> Endpoint {
    let [_, _, high, low] = host.to_be_bytes();
    Endpoint { address: [10, 1, high, low].into(), port: 1288, salt: 0 }
}

fn version(host: u32) -> Version {
    Version { incarnation: 1_784_000_000 + u64::from(host), sequence: 4_000 }
}

fn report(host: u32) -> Report {
    let load = Load { load1_hundredths: Some(300 + host), memory_available_mib: Some(31_000) };
    Report {
        id: endpoint(host).id(),
        version: version(host),
        card: 2,
        quick: load.into(),
        not_offered: false,
        link: None,
    }
}

fn metadata(host: u32) -> HostMetadata {
    HostMetadata {
        id: endpoint(host).id(),
        version: version(host),
        name: format!("node-{host}.cs.example.edu").parse().unwrap(),
        endpoint: endpoint(host),
        more_addresses: vec!["fe80::1".parse().unwrap()],
        session: SessionId::from_entropy(0x0123_4567_89ab_cdef),
        key_ids: vec![7],
        interval: Age::from_hundredths(2_000),
        collector: false,
        signed: None,
        slow: facts().encode_metadata(),
    }
}

fn facts() -> HostFacts {
    HostFacts {
        cores: Some(16),
        memory_total_mib: Some(64_000),
        uptime_seconds: Some(1_000_000),
        labels: vec!["rack=7".parse().unwrap()],
        software: "2.0.0".into(),
        ..HostFacts::default()
    }
}

fn unknown_record(host: u32) -> Record {
    let body = Body([[0x18, 0x64]; 40].concat().into());
    Record::Unknown(UnknownRecord { kind: 9, id: endpoint(host).id(), version: version(host), body })
}

fn table(hosts: u32) -> HostTable {
    let mut hosts: Vec<HostView> = (0..hosts)
        .map(|host| {
            let (metadata, host_facts) = (metadata(host), facts());
            HostView {
                id: metadata.id,
                name: metadata.name,
                address: metadata.endpoint.address,
                addresses: vec![metadata.endpoint.address, metadata.more_addresses[0]],
                port: metadata.endpoint.port,
                state: HostState::Fresh,
                age_hundredths: 1_300,
                load1_hundredths: Some(300),
                pending_hundredths: 0,
                cores: host_facts.cores,
                memory_available_mib: Some(31_000),
                memory_total_mib: host_facts.memory_total_mib,
                uptime_seconds: host_facts.uptime_seconds,
                collector: false,
                labels: host_facts.labels,
                software: host_facts.software,
                not_offered: false,
                further: Default::default(),
            }
        })
        .collect();
    hosts.sort_by_key(|host| host.id);
    let local_id: NodeId = hosts[0].id;
    HostTable {
        own: local_id,
        interval_hundredths: 2_000,
        isolated: false,
        up_seconds: 100,
        hosts,
        hanging: Vec::new(),
    }
}
