//! Example values and proptest strategies.

use std::net::IpAddr;

use ciborium::Value;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::client::{HostTable, Placement, Reply, Request};
use super::limits::{
    CORES_MAX, INTERVAL_MAX_HUNDREDTHS, INTERVAL_MIN_HUNDREDTHS, METADATA_LEN_MAX, PLACEMENTS_MAX, PORT_MAX,
};
use crate::facts::{HostFacts, Load};
pub(super) use crate::model::cbor::decode_hex;
use crate::model::job_list::{CHUNK_BYTES_MAX, Chunk, ChunkRequest, JobListMessage, JobScope, Viewer};
use crate::model::reservation::RequestId;
use crate::model::{
    Age, Aged, BackfillMessage, BlockedOperation, Body, ChainLink, Checkup, ConfiguredProperties, DaemonStatus,
    Departure, Endpoint, FileInUse, HistoryQuery, HostMetadata, HostName, HostState, HostView, Inquiry, IntervalInUse,
    KnownVersion, LABELS_MAX, Label, Message, NETWORK_ADDRESSES_MAX, NodeId, OptionalFacts, OriginProof, PeerFinding,
    Reachability, Record, RejectCount, Report, SeedFinding, SeedState, SessionId, Signature, StateCounts, Suspicion,
    UnknownRecord, Urgency, Verdict, Version,
};

/// The size of a body that fits the longest report.
pub const BODY_BYTES_MAX: usize = 20;

/// A typical report after a day of uptime.
pub fn report() -> Report {
    let load = Load { load1_hundredths: Some(5), memory_available_mib: Some(31_000) };
    Report { id: endpoint().id(), version: version(), card: 2, not_offered: false, link: None, quick: load.into() }
}

/// Typical host metadata.
pub fn metadata() -> HostMetadata {
    HostMetadata {
        id: endpoint().id(),
        version: version(),
        name: "node-7.cs.example.edu".parse().unwrap(),
        endpoint: endpoint(),
        more_addresses: vec!["192.0.2.107".parse().unwrap(), "2001:db8::7".parse().unwrap()],
        session: SessionId::from_entropy(0x0123_4567_89ab_cdef),
        key_ids: vec![0x5c],
        interval: Age::from_hundredths(2_000),
        collector: false,
        signed: None,
        slow: metadata_facts().encode_metadata(),
    }
}

/// The facts in that metadata.
pub fn metadata_facts() -> HostFacts {
    HostFacts {
        cores: Some(16),
        memory_total_mib: Some(64_000),
        uptime_seconds: Some(1_000_000),
        labels: vec!["gpu=a100".parse().unwrap(), "rack=7".parse().unwrap()],
        software: "2.0.0".into(),
        ..HostFacts::default()
    }
}

/// The same host as a client sees it.
pub fn host_view() -> HostView {
    let (metadata, facts) = (metadata(), metadata_facts());
    HostView {
        id: metadata.id,
        name: metadata.name,
        address: metadata.endpoint.address,
        addresses: [vec![metadata.endpoint.address], metadata.more_addresses].concat(),
        port: metadata.endpoint.port,
        state: HostState::Fresh,
        age_hundredths: 1_300,
        load1_hundredths: Some(5),
        pending_hundredths: 0,
        cores: facts.cores,
        memory_available_mib: Some(31_000),
        memory_total_mib: facts.memory_total_mib,
        uptime_seconds: facts.uptime_seconds,
        collector: metadata.collector,
        labels: facts.labels,
        software: facts.software,
        not_offered: false,
        further: OptionalFacts::default(),
    }
}

fn endpoint() -> Endpoint {
    Endpoint { address: [192, 0, 2, 7].into(), port: 1288, salt: 0 }
}

fn version() -> Version {
    Version { incarnation: 1_784_000_000, sequence: 4_320 }
}

/// Numbers of every length on the wire.
pub fn arbitrary_u32() -> impl Strategy<Value = u32> {
    (any::<u32>(), 0u32..32).prop_map(|(number, shift)| number >> shift)
}

pub fn arbitrary_u64() -> impl Strategy<Value = u64> {
    (any::<u64>(), 0u32..64).prop_map(|(number, shift)| number >> shift)
}

fn arbitrary_option<T: std::fmt::Debug>(strategy: impl Strategy<Value = T>) -> impl Strategy<Value = Option<T>> {
    prop::option::weighted(0.8, strategy)
}

pub fn ids() -> impl Strategy<Value = NodeId> {
    any::<[u8; 6]>().prop_map(NodeId::from_bytes)
}

pub fn arbitrary_age() -> impl Strategy<Value = Age> {
    arbitrary_u32().prop_map(Age::from_hundredths)
}

pub fn versions() -> impl Strategy<Value = Version> {
    (arbitrary_u64(), arbitrary_u32()).prop_map(|(incarnation, sequence)| Version { incarnation, sequence })
}

pub fn addresses() -> impl Strategy<Value = IpAddr> {
    let v4 = any::<[u8; 4]>().prop_map(IpAddr::from);
    let v6 = any::<[u8; 16]>().prop_map(IpAddr::from);
    prop_oneof![v4, v6].prop_map(|address| match address.to_canonical() {
        IpAddr::V4(v4) if v4.is_unspecified() || v4.is_multicast() || v4.is_broadcast() => [192, 0, 2, 1].into(),
        IpAddr::V6(v6) if v6.is_unspecified() || v6.is_multicast() => IpAddr::from([0x20; 16]),
        address => address,
    })
}

fn names() -> impl Strategy<Value = HostName> {
    "[a-zA-Z0-9_][a-zA-Z0-9_.-]{0,40}".prop_map(|name| name.parse().unwrap())
}

fn labels() -> impl Strategy<Value = Vec<Label>> {
    let label = "[a-z0-9_.-]{1,6}=[a-zA-Z0-9_./:+@%-]{0,6}".prop_map(|text| text.parse().unwrap());
    btree_set(label, 0..=LABELS_MAX).prop_map(|labels| labels.into_iter().collect())
}

/// An item that a later version might add, written by an independent codec.
pub fn items() -> impl Strategy<Value = Value> {
    let leaf_strategy = prop_oneof![
        arbitrary_u64().prop_map(Value::from),
        i64::arbitrary().prop_map(Value::from),
        vec(any::<u8>(), 0..6).prop_map(Value::Bytes),
        "\\PC{0,4}".prop_map(Value::Text),
        any::<bool>().prop_map(Value::Bool),
        Just(Value::Null),
    ];
    // Three levels here, which is one below the limit in total.
    leaf_strategy.prop_recursive(3, 12, 4, |inner| vec(inner, 0..4).prop_map(Value::Array))
}

pub fn encode_items(items: &[Value]) -> Vec<u8> {
    let mut bytes = Vec::new();
    items.iter().for_each(|item| ciborium::into_writer(item, &mut bytes).unwrap());
    bytes
}

pub fn arbitrary_body(max: usize) -> impl Strategy<Value = Body> {
    let non_empty = vec(items(), 1..4).prop_map(move |mut items| {
        while encode_items(&items).len() > max {
            items.pop();
        }
        Body(encode_items(&items).into())
    });
    prop_oneof![Just(Body::default()), non_empty]
}

/// Arbitrary metadata facts.
fn arbitrary_metadata_facts() -> impl Strategy<Value = HostFacts> {
    (
        arbitrary_option(0..=CORES_MAX),
        arbitrary_option(arbitrary_u32()),
        arbitrary_option(arbitrary_u32().prop_map(u64::from)),
        labels(),
        "[!-~]{0,12}",
    )
        .prop_map(|(cores, memory_total_mib, uptime_seconds, labels, software)| HostFacts {
            cores,
            memory_total_mib,
            uptime_seconds,
            labels,
            software: software.into(),
            ..HostFacts::default()
        })
}

pub fn metadata_records() -> impl Strategy<Value = HostMetadata> {
    let identity = (names(), addresses(), 1..=PORT_MAX, arbitrary_u32(), arbitrary_u64(), vec(any::<u8>(), 0..=4));
    let signed = (any::<([u8; 32], u32, [u8; 7])>(), signatures())
        .prop_map(|((key, base, anchor), signature)| Box::new(OriginProof { key, base, anchor, signature }));
    // Arbitrary facts of this or a later version.
    let body = prop_oneof![3 => arbitrary_metadata_facts().prop_map(|facts| facts.encode_metadata()), 1 => arbitrary_body(BODY_BYTES_MAX)];
    let interval = INTERVAL_MIN_HUNDREDTHS..=INTERVAL_MAX_HUNDREDTHS;
    let extra_addresses = btree_set(addresses(), 0..=NETWORK_ADDRESSES_MAX);
    (versions(), identity, any::<bool>(), interval, extra_addresses, prop::option::weighted(0.2, signed), body)
        .prop_map(
            |(
                version,
                (name, address, port, salt, session, key_ids),
                collector,
                interval,
                extra_addresses,
                signed,
                body,
            )| {
                let endpoint = Endpoint { address, port, salt };
                HostMetadata {
                    id: endpoint.id(),
                    version,
                    name,
                    endpoint,
                    more_addresses: extra_addresses.into_iter().filter(|other| *other != address).collect(),
                    session: signed.as_ref().map_or_else(
                        || SessionId::from_entropy(session),
                        |signed| SessionId::from_public_key(&signed.key),
                    ),
                    key_ids,
                    interval: Age::from_hundredths(interval),
                    collector,
                    signed,
                    slow: body,
                }
            },
        )
}

fn arbitrary_load() -> impl Strategy<Value = Load> {
    (arbitrary_option(arbitrary_u32()), arbitrary_option(arbitrary_u32()))
        .prop_map(|(load1_hundredths, memory_available_mib)| Load { load1_hundredths, memory_available_mib })
}

fn optional_facts() -> impl Strategy<Value = OptionalFacts> {
    prop::collection::btree_map(arbitrary_u32(), vec(any::<u8>(), 0..9), 0..4).prop_map(|facts| {
        let mut optional = OptionalFacts::default();
        facts.iter().for_each(|(number, bytes)| optional.put(*number, bytes));
        optional
    })
}

fn signatures() -> impl Strategy<Value = Signature> {
    any::<[[u8; 32]; 2]>().prop_map(|halves| std::array::from_fn(|index| halves[index / 32][index % 32]))
}

pub fn records() -> impl Strategy<Value = Record> {
    let link = any::<([u8; 7], [u8; 2])>().prop_map(|(link, mac)| ChainLink { link, mac });
    let body = prop_oneof![3 => arbitrary_load().prop_map(Body::from), 1 => arbitrary_body(BODY_BYTES_MAX)];
    let report = (ids(), versions(), arbitrary_u32(), any::<bool>(), prop::option::of(link), body).prop_map(
        |(id, mut version, metadata_sequence, is_unavailable, link, body)| {
            if link.is_some() {
                version.incarnation = 0;
            }
            Record::Report(Report {
                id,
                version,
                card: metadata_sequence,
                not_offered: is_unavailable,
                link,
                quick: body,
            })
        },
    );
    let departure = (ids(), versions(), prop::option::of(any::<[u8; 7]>()), arbitrary_body(BODY_BYTES_MAX))
        .prop_map(|(id, version, end, tail)| Record::Departure(Departure { id, version, end, tail }));
    let signature = prop::option::of(signatures().prop_map(Box::new));
    let suspicion = (ids(), versions(), ids(), signature, arbitrary_body(BODY_BYTES_MAX)).prop_map(
        |(id, version, accuser, signature, tail)| {
            Record::Suspicion(Suspicion { id, version, by: accuser, signature, tail })
        },
    );
    let unknown = (4..u32::MAX, ids(), versions(), arbitrary_body(METADATA_LEN_MAX / 2))
        .prop_map(|(kind, id, version, body)| Record::Unknown(UnknownRecord { kind, id, version, body }));
    let metadata = metadata_records().prop_map(|metadata| Record::Card(Box::new(metadata)));
    prop_oneof![4 => report, 2 => metadata, 1 => departure, 1 => suspicion, 2 => unknown]
}

fn aged_records() -> impl Strategy<Value = Vec<Aged<Record>>> {
    vec((arbitrary_age(), records()).prop_map(|(age, value)| Aged { age, value }), 0..30)
}

pub fn known_versions() -> impl Strategy<Value = Vec<KnownVersion>> {
    prop::collection::btree_map(ids(), versions(), 0..150)
        .prop_map(|known| known.into_iter().map(|(id, version)| KnownVersion { id, version }).collect())
}

fn range_requests() -> impl Strategy<Value = Message> {
    (ids(), ids(), known_versions()).prop_map(|(from, to, mut known)| {
        let (from, to) = (from.min(to), from.max(to));
        known.retain(|known| (from..=to).contains(&known.id));
        Message::AskCards { from, to, known }
    })
}

fn inquiries() -> impl Strategy<Value = Inquiry> {
    let silences = arbitrary_u32().prop_map(|hundredths| Age::from_hundredths(hundredths.max(1)));
    (arbitrary_u32(), ids(), silences).prop_map(|(token, suspect, silence)| Inquiry { token, suspect, silence })
}

fn request_ids() -> impl Strategy<Value = RequestId> {
    let fields = (any::<bool>(), arbitrary_u32(), 0..4_096u16);
    fields.prop_map(|(expects_holder, waiter, attempt)| RequestId { expects_holder, waiter, attempt })
}

pub fn messages() -> impl Strategy<Value = Message> {
    let relay_messages = (0u8..=48, any::<bool>(), aged_records()).prop_map(|(bits, urgent, records)| {
        let urgency = if urgent { Urgency::Urgent } else { Urgency::Routine };
        Message::Handover { bits, urgency, records }
    });
    let list_messages = prop_oneof![
        aged_records().prop_map(|records| Message::Bundle { records }),
        aged_records().prop_map(|records| Message::Found { records }),
        known_versions().prop_shuffle().prop_map(|known| Message::Look { known }),
        btree_set(ids(), 0..300).prop_map(|ids| Message::WantCards { ids: ids.into_iter().rev().collect() }),
        range_requests(),
    ];
    let anti_entropy_messages = prop_oneof![
        (arbitrary_u64(), any::<bool>()).prop_map(|(hash, confirm)| Message::CardHash { hash, confirm }),
        Just(Message::Agree),
        Just(Message::Busy),
        vec(any::<u32>(), Message::BUCKETS).prop_map(|hashes| Message::Buckets { hashes }),
    ];
    let probe_result = prop_oneof![Just(Verdict::Alive), Just(Verdict::Silent)];
    let control_messages = prop_oneof![
        Just(Message::Heartbeat),
        arbitrary_u32().prop_map(|token| Message::Ping { token }),
        arbitrary_u32().prop_map(|token| Message::Pong { token }),
        inquiries().prop_map(Message::Inquire),
        (arbitrary_u32(), ids()).prop_map(|(token, target)| Message::RequestPing { token, target }),
        (arbitrary_u32(), probe_result)
            .prop_map(|(token, probe_result)| Message::Answer { token, verdict: probe_result }),
        versions().prop_map(|version| Message::YourVersion { version }),
        request_ids().prop_map(Message::WakeUp),
        (any::<bool>(), vec(any::<u8>(), 0..900)).prop_map(|(is_request, bytes)| {
            let bytes = bytes.into();
            Message::Past(if is_request { BackfillMessage::Asked(bytes) } else { BackfillMessage::Told(bytes) })
        }),
        arbitrary_job_list_message().prop_map(Message::JobList),
    ];
    prop_oneof![2 => relay_messages, 5 => list_messages, 2 => anti_entropy_messages, 3 => control_messages]
}

fn arbitrary_job_list_message() -> impl Strategy<Value = JobListMessage> {
    let bytes = vec(any::<u8>(), 0..=usize::from(CHUNK_BYTES_MAX));
    (0..3, arbitrary_u64(), arbitrary_u32(), bytes).prop_map(|(kind, query, offset, bytes)| {
        let viewer = Viewer { name: Some("ada".to_owned()), scope: JobScope::ALL[bytes.len() % JobScope::ALL.len()] };
        match kind {
            0 => JobListMessage::Request(ChunkRequest { query, viewer: Some(viewer), offset: 0, length: 256 }),
            1 => JobListMessage::Request(ChunkRequest { query, viewer: None, offset, length: bytes.len() as u16 }),
            _ => JobListMessage::Reply(Chunk { query, serial: !offset, total: offset / 2, offset, bytes }),
        }
    })
}

fn arbitrary_host_view() -> impl Strategy<Value = HostView> {
    let states = [HostState::Fresh, HostState::Late, HostState::Suspect, HostState::Left, HostState::Dead];
    let state = prop::sample::select(states.to_vec());
    let host_field_strategies =
        (metadata_records(), arbitrary_metadata_facts(), arbitrary_load(), any::<bool>(), optional_facts());
    (host_field_strategies, state, arbitrary_u64(), arbitrary_u32()).prop_map(
        |((metadata, facts, load, is_unavailable, optional), state, age_hundredths, pending_hundredths)| HostView {
            id: metadata.id,
            name: metadata.name,
            address: metadata.endpoint.address,
            addresses: std::iter::once(metadata.endpoint.address).chain(metadata.more_addresses).collect(),
            port: metadata.endpoint.port,
            state,
            age_hundredths,
            load1_hundredths: load.load1_hundredths,
            pending_hundredths,
            cores: facts.cores,
            memory_available_mib: load.memory_available_mib,
            memory_total_mib: facts.memory_total_mib,
            uptime_seconds: facts.uptime_seconds,
            collector: metadata.collector,
            labels: facts.labels,
            software: facts.software,
            not_offered: is_unavailable,
            further: optional,
        },
    )
}

fn arbitrary_status() -> impl Strategy<Value = DaemonStatus> {
    let reject = ("[ -~]{0,20}", arbitrary_u64(), arbitrary_option(addresses()))
        .prop_map(|(reason, count, last_sender)| RejectCount { reason, count, last_sender });
    let counts = any::<[u32; 5]>().prop_map(|[fresh, late, suspect, left, dead]| StateCounts {
        fresh,
        late,
        suspect,
        left,
        dead,
    });
    let numbers = (
        any::<[u32; 3]>(),
        any::<[u64; 8]>(),
        [arbitrary_option(arbitrary_duration_hundredths()), arbitrary_option(arbitrary_duration_hundredths())],
        any::<[bool; 3]>(),
    );
    (
        metadata_records(),
        "[!-~]{1,64}",
        numbers,
        counts,
        vec(reject, 0..9),
        vec(blocked_operations(), 0..4),
        arbitrary_option("[ -~]{0,40}"),
    )
        .prop_map(
            |(
                metadata,
                network,
                (small, large, [last_heard_hundredths, gossip_idle], flags),
                hosts,
                rejects,
                blocked,
                text,
            )| {
                DaemonStatus {
                    name: metadata.name,
                    software: "2.0.0".into(),
                    pid: small[0],
                    up_seconds: large[0],
                    network,
                    keyed: flags[0],
                    interval_hundredths: small[1],
                    port: metadata.endpoint.port,
                    address: metadata.endpoint.address,
                    hosts,
                    last_heard_hundredths,
                    isolated: flags[1],
                    twin: flags[2],
                    lacking_first_key: small[2],
                    datagrams_in: large[1],
                    datagrams_out: large[2],
                    bytes_in: large[3],
                    bytes_out: large[4],
                    kernel_drops: large[5],
                    send_errors: large[6],
                    rejects,
                    core_moved_hundredths: gossip_idle.unwrap_or_default(),
                    hanging: blocked,
                    log_lines_dropped: large[7],
                    waits_for: text.clone(),
                    silent_family: text,
                }
            },
        )
}

/// Hundredths of a second that survive conversion to seconds, covering any daemon's lifetime.
fn arbitrary_duration_hundredths() -> impl Strategy<Value = u64> {
    prop_oneof![0..100u64, 0..=1_u64 << 50]
}

fn blocked_operations() -> impl Strategy<Value = BlockedOperation> {
    ("[ -~]{0,40}", arbitrary_duration_hundredths())
        .prop_map(|(description, since_hundredths)| BlockedOperation { what: description, since_hundredths })
}

pub fn requests() -> impl Strategy<Value = Request> {
    let placements = btree_set(ids(), 0..=PLACEMENTS_MAX).prop_flat_map(|ids| {
        let count = ids.len();
        (Just(ids), vec(arbitrary_u32(), count))
    });
    prop_oneof![
        1 => Just(Request::Hosts),
        1 => Just(Request::Status),
        1 => Just(Request::Checkup),
        1 => prop_oneof![Just(HistoryQuery::Events), arbitrary_u32().prop_map(HistoryQuery::Then), "[a-z]{1,9}".prop_map(|name| HistoryQuery::Host(name.parse().expect("a valid host name")))].prop_map(Request::History),
        2 => placements.prop_map(|(ids, counts)| {
            Request::Place(ids.into_iter().zip(counts).map(|(id, count)| Placement { id, count }).collect())
        }),
    ]
}

pub fn replies() -> impl Strategy<Value = Reply> {
    let hosts = (
        ids(),
        arbitrary_u32(),
        any::<bool>(),
        arbitrary_u64(),
        vec(arbitrary_host_view(), 0..12),
        vec(blocked_operations(), 0..4),
    )
        .prop_map(|(local_id, interval_hundredths, isolated, up_seconds, mut hosts, blocked)| {
            hosts.sort_by_key(|host| host.id);
            Reply::Hosts(HostTable {
                own: local_id,
                interval_hundredths,
                isolated,
                up_seconds,
                hosts,
                hanging: blocked,
            })
        });
    prop_oneof![
        2 => hosts,
        1 => arbitrary_status().prop_map(|status| Reply::Status(Box::new(status))),
        1 => Just(Reply::Placed),
        1 => arbitrary_diagnostics().prop_map(|checkup| Reply::Checkup(Box::new(checkup))),
        1 => "[ -~]{0,80}".prop_map(Reply::Refused),
    ]
}

pub fn arbitrary_diagnostics() -> impl Strategy<Value = Checkup> {
    let file = || (vec(any::<u8>(), 0..40), any::<bool>());
    let files = (file(), file(), file(), file(), vec(any::<u8>(), 0..9), any::<bool>(), any::<bool>());
    let reach =
        || prop_oneof![Just(Reachability::Reaches), Just(Reachability::OnlyAnswers), Just(Reachability::Silent)];
    let state = || {
        use SeedState::{Answers, NotAsked, Own, Refuses, Silent, Unresolved};
        prop::sample::select(&[Answers, Own, NotAsked, Refuses, Silent, Unresolved][..])
    };
    let findings = (
        vec((arbitrary_u32(), arbitrary_u32()), 0..3),
        vec(reach(), 0..4),
        vec(("[ -~]{0,260}", state()), 0..4),
        arbitrary_duration_hundredths(),
        prop::option::of(metadata_records().prop_map(|metadata| metadata.endpoint.address)),
    );
    (files, findings, metadata_records()).prop_map(
        |(files, (intervals, peers, seeds, examined_hundredths, bound), metadata)| {
            let file = |(path, is_explicit): (Vec<u8>, bool)| FileInUse { path: path.into(), named: is_explicit };
            let (settings, seed_file, valid_ips, key, proc_root, private, is_over) = files;
            let interval = |(hundredths, hosts)| IntervalInUse { hundredths, hosts, example: metadata.name.clone() };
            let peer = |reach| PeerFinding { name: metadata.name.clone(), address: metadata.endpoint.address, reach };
            Checkup {
                private,
                settings: file(settings),
                machines: file(seed_file),
                valid_ips: file(valid_ips),
                key: file(key),
                proc_root: proc_root.into(),
                bound,
                intervals: intervals.into_iter().map(interval).collect(),
                examined_hundredths,
                is_over,
                peers: peers.into_iter().map(peer).collect(),
                seeds: seeds.into_iter().map(|(entry, state)| SeedFinding { machine: entry, state }).collect(),
                given: ConfiguredProperties { name: private, cores: is_over, memory: private && is_over },
            }
        },
    )
}

/// A bundle of fresh records.
pub fn record_batch_message(values: Vec<Record>) -> Message {
    Message::Bundle { records: values.into_iter().map(|value| Aged { age: Age::default(), value }).collect() }
}

/// The id with this number.
pub fn id(number: u64) -> NodeId {
    let mut bytes = [0; 6];
    bytes.copy_from_slice(&number.to_be_bytes()[2..]);
    NodeId::from_bytes(bytes)
}

/// Hosts with these ids and the highest versions.
pub fn known_versions_for_ids(ids: impl IntoIterator<Item = u64>) -> Vec<KnownVersion> {
    ids.into_iter().map(|number| KnownVersion { id: id(number), version: Version::MAX }).collect()
}
