//! Golden files that every later version must be able to read: version 1 of the client protocol in
//! tests/data/wire/v1, and version 2 of the datagrams in tests/data/wire/v2.
//!
//! `PEERMON_BLESS=1` writes missing files but never overwrites one, because released bytes must not change. To
//! change an unreleased file, delete it first.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use peermon::cluster::auth::SessionKeys;
use peermon::cluster::session::{DecryptedDatagram, Keyring, Session};
use peermon::facts::{HostFacts, Load};
use peermon::model::reservation::RequestId;
use peermon::model::{
    Age, Aged, BackfillMessage, BlockedOperation, Body, ChainLink, Checkup, ConfiguredProperties, DaemonStatus,
    Departure, Destination, Endpoint, FileInUse, HostMetadata, HostName, HostState, HostView, Inquiry, IntervalInUse,
    KnownVersion, Member, Message, NetworkList, NodeId, OptionalFacts, OriginProof, PeerFinding, Reachability, Record,
    RejectCount, Report, SeedFinding, SeedState, Sender, SessionId, StateCounts, Suspicion, Timestamp, UnknownRecord,
    Urgency, Verdict, Version,
};
use peermon::wire::client::{
    FRAME_HEADER_LEN, HostTable, Placement, Reply, Request, decode_reply, decode_request, encode_reply, encode_request,
    reply_len, request_len,
};
use peermon::wire::datagram::{decode, encode};
use peermon::wire::limits::{DATAGRAM_LEN_DEFAULT, PLAINTEXT_LEN_MIN};

#[test]
fn v2_plaintexts_match_golden_files() {
    let mut kinds = BTreeSet::new();
    for (name, message) in messages() {
        let bytes = read_golden(name, &encode(&message, PLAINTEXT_LEN_MIN).concat());
        assert_eq!(decode(&bytes), Ok(message.clone()), "{name}");
        kinds.insert(bytes[1]);
        assert_eq!(encode(&message, PLAINTEXT_LEN_MIN), [bytes], "{name}");
    }
    // Kind 16 is a notice, not a message, and kind 17 is retired.
    assert_eq!(kinds, (0..21).filter(|kind| !matches!(kind, 16 | 17)).collect(), "one of every kind");
}

#[test]
fn v2_encrypted_datagrams_match_golden_files() {
    for (name, sealed) in sealed_datagrams() {
        let bytes = read_golden(name, &sealed.datagram);
        assert_eq!(sealed.datagram, bytes, "{name}: sealed again");
        let (mut receiver, source_address) = (sealed.receiver, host_endpoint(7).socket());
        assert_eq!(receiver.decrypt_incoming(Timestamp::ZERO, source_address, &bytes), Ok(sealed.opened), "{name}");
    }
}

/// Checks that the golden frame `name` decodes to `value` and that `value` encodes to it. Returns the frame's body.
#[track_caller]
fn check_frame<T: Debug + PartialEq, E: Debug + PartialEq>(
    name: &str,
    value: &T,
    encode: fn(&T) -> Vec<u8>,
    body_len: fn([u8; FRAME_HEADER_LEN]) -> Result<usize, E>,
    decode: fn(&[u8]) -> Result<T, E>,
) -> Vec<u8> {
    let frame = read_golden(name, &encode(value));
    let (header, body) = frame.split_first_chunk().unwrap();
    assert_eq!(body_len(*header), Ok(body.len()), "{name}");
    assert_eq!(decode(body).as_ref(), Ok(value), "{name}");
    assert_eq!(encode(value), frame, "{name}");
    body.to_vec()
}

#[test]
fn v1_requests_match_golden_files() {
    let mut kinds = BTreeSet::new();
    for (name, request) in requests() {
        let body = check_frame(name, &request, encode_request, request_len, decode_request);
        kinds.insert(body[2]);
    }
    assert_eq!(kinds, (0..4).collect(), "one of every kind");
}

#[test]
fn v1_replies_match_golden_files() {
    let mut kinds = BTreeSet::new();
    for (name, reply) in replies() {
        let body = check_frame(name, &reply, encode_reply, reply_len, decode_reply);
        // The header of a long CBOR array takes two bytes.
        kinds.insert(body[if body[0] == 0x98 { 3 } else { 2 }]);
    }
    assert_eq!(kinds, (0..5).collect(), "one of every kind");
}

#[test]
fn every_golden_file_has_a_test() {
    let tested = messages().into_iter().map(|(name, _)| name).chain(requests().into_iter().map(|(name, _)| name));
    let tested = tested
        .chain(replies().into_iter().map(|(name, _)| name))
        .chain(sealed_datagrams().into_iter().map(|(name, _)| name));
    let tested: BTreeSet<String> = tested.map(|name| format!("{name}.hex")).collect();
    let files = golden_dirs().into_iter().flat_map(|dir| fs::read_dir(dir).unwrap());
    let files = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(files.collect::<BTreeSet<_>>(), tested);
}

/// Reads a golden file. With `PEERMON_BLESS=1`, a missing file is first created from `current_bytes`.
fn read_golden(name: &str, current_bytes: &[u8]) -> Vec<u8> {
    let path = golden_path(name);
    if std::env::var_os("PEERMON_BLESS").is_some_and(|bless| bless == "1") && !path.exists() {
        let lines = current_bytes
            .chunks(32)
            .map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n");
        fs::write(&path, lines.collect::<String>()).unwrap();
    }
    let text =
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error} (PEERMON_BLESS=1?)", path.display()));
    decode_hex(&text)
}

/// The directories of the golden files, for the client protocol and for datagrams.
pub fn golden_dirs() -> [PathBuf; 2] {
    ["v1", "v2"].map(|version| Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/wire").join(version))
}

/// The path of the golden file `name`.
pub fn golden_path(name: &str) -> PathBuf {
    let is_frame = name.starts_with("request-") || name.starts_with("reply-");
    let [frames, datagrams] = golden_dirs();
    if is_frame { frames } else { datagrams }.join(name).with_extension("hex")
}

/// Decodes hexadecimal digits, ignoring white space.
pub fn decode_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        text.chars().filter(|char| !char.is_whitespace()).map(|digit| digit.to_digit(16).unwrap() as u8).collect();
    assert_eq!(digits.len() % 2, 0, "odd number of hex digits");
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

fn host_endpoint(host: u8) -> Endpoint {
    Endpoint { address: [192, 0, 2, host].into(), port: 1288, salt: 0 }
}

fn host_id(host: u8) -> NodeId {
    host_endpoint(host).id()
}

fn version(sequence: u32) -> Version {
    Version { incarnation: 1_784_000_000, sequence }
}

fn aged_record(hundredths: u32, value: Record) -> Aged<Record> {
    Aged { age: Age::from_hundredths(hundredths), value }
}

fn report(host: u8) -> Report {
    let load = Load { load1_hundredths: Some(152), memory_available_mib: Some(31_000) };
    Report { id: host_id(host), version: version(4_320), card: 2, quick: load.into(), not_offered: false, link: None }
}

fn metadata(host: u8) -> HostMetadata {
    HostMetadata {
        id: host_id(host),
        version: version(2),
        name: "node-7.example.edu".parse().unwrap(),
        endpoint: host_endpoint(host),
        more_addresses: vec!["192.0.2.107".parse().unwrap(), "2001:db8::7".parse().unwrap()],
        session: SessionId::from_entropy(0x0123_4567_89ab_cdef),
        key_ids: vec![0x5c, 0x1f],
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
        labels: vec!["gpu=a100".parse().unwrap(), "rack=7".parse().unwrap()],
        software: "2.0.0".into(),
        ..HostFacts::default()
    }
}

/// A fact that this version does not know.
fn unknown_fact() -> OptionalFacts {
    let mut optional_facts = OptionalFacts::default();
    optional_facts.put(300, &[0x63, b'g', b'p', b'u']);
    optional_facts
}

/// At least one message of every kind, and every kind of record with and without trailing fields.
fn messages() -> Vec<(&'static str, Message)> {
    let report_without_load = Report { quick: Load::default().into(), ..report(8) };
    // Trailing fields that a newer version may add: a number, and an array of a string and null.
    let tail = Body(decode_hex("18 2a 82 63 677075 f6").into());
    let load = Load { load1_hundredths: Some(152), memory_available_mib: Some(31_000) };
    let extended_report = Report {
        not_offered: true,
        link: Some(ChainLink { link: *b"chained", mac: *b"ok" }),
        quick: HostFacts { load, report_facts: unknown_fact(), ..HostFacts::default() }.encode_report(),
        version: Version { incarnation: 0, ..report(9).version },
        ..report(9)
    };
    let extended_metadata = HostMetadata {
        more_addresses: Vec::new(),
        key_ids: vec![0x5c],
        collector: true,
        session: SessionId::from_public_key(&[0x11; 32]),
        signed: Some(Box::new(OriginProof { key: [0x11; 32], base: 1_024, anchor: [0x22; 7], signature: [0x33; 64] })),
        slow: HostFacts { software: "2.0.0".into(), metadata_facts: unknown_fact(), ..HostFacts::default() }
            .encode_metadata(),
        ..metadata(9)
    };
    let departure = |end, tail| Record::Departure(Departure { id: host_id(8), version: version(4_321), end, tail });
    let suspicion = |signature, tail| {
        Record::Suspicion(Suspicion { id: host_id(8), version: version(4_320), by: host_id(7), signature, tail })
    };
    let unknown = |kind, body| Record::Unknown(UnknownRecord { kind, id: host_id(7), version: version(3), body });
    let known = |host, sequence| KnownVersion { id: host_id(host), version: version(sequence) };
    let mut known_versions = vec![known(7, 2), known(8, 1), KnownVersion { id: host_id(9), version: Version::MAX }];
    known_versions.sort_unstable();
    let (range_start, range_end) = (NodeId::from_bytes([0; 6]), NodeId::from_bytes([0xff; 6]));
    vec![
        (
            "handover",
            Message::Handover {
                bits: 4,
                urgency: Urgency::Routine,
                records: vec![aged_record(0, Record::Report(report(7)))],
            },
        ),
        (
            "handover-urgent",
            Message::Handover {
                bits: 48,
                urgency: Urgency::Urgent,
                records: vec![aged_record(12, suspicion(None, Body::default()))],
            },
        ),
        (
            "bundle",
            Message::Bundle {
                records: vec![
                    aged_record(667, Record::Report(report(7))),
                    aged_record(1_300, Record::Report(report_without_load)),
                    aged_record(70_000, departure(None, Body::default())),
                ],
            },
        ),
        (
            "bundle-newer",
            Message::Bundle {
                records: vec![
                    aged_record(5, Record::Report(extended_report)),
                    aged_record(6, departure(Some(*b"the end"), tail.clone())),
                    aged_record(7, suspicion(Some(Box::new([0x44; 64])), tail.clone())),
                    aged_record(8, unknown(4, tail)),
                    aged_record(9, unknown(u32::MAX, Body::default())),
                ],
            },
        ),
        ("found", Message::Found { records: vec![aged_record(30_000, Record::Card(Box::new(metadata(7))))] }),
        ("found-newer", Message::Found { records: vec![aged_record(1, Record::Card(Box::new(extended_metadata)))] }),
        (
            "look",
            Message::Look {
                known: vec![known(9, 4_300), KnownVersion { id: host_id(7), version: Version::default() }],
            },
        ),
        ("card-hash", Message::CardHash { hash: 0xfedc_ba98_7654_3210, confirm: true }),
        ("agree", Message::Agree),
        ("busy", Message::Busy),
        ("buckets", Message::Buckets { hashes: (0..64).map(|bucket| bucket * 0x0101_0101).collect() }),
        ("ask-cards", Message::AskCards { from: range_start, to: range_end, known: known_versions }),
        ("want-cards", Message::WantCards { ids: vec![host_id(9), host_id(7)] }),
        ("heartbeat", Message::Heartbeat),
        ("ping", Message::Ping { token: 7 }),
        ("pong", Message::Pong { token: u32::MAX }),
        ("inquire", Message::Inquire(Inquiry { token: 300, suspect: host_id(8), silence: Age::from_hundredths(350) })),
        ("inquire-ping", Message::RequestPing { token: 300, target: host_id(8) }),
        ("answer", Message::Answer { token: 300, verdict: Verdict::Silent }),
        ("answer-alive", Message::Answer { token: 301, verdict: Verdict::Alive }),
        ("your-version", Message::YourVersion { version: version(4_320) }),
        ("wake-up", Message::WakeUp(RequestId { expects_holder: true, waiter: 5, attempt: 7 })),
        ("ask-past", Message::Past(BackfillMessage::Asked([0x83, 0, 0, 0x82, 0x46, 0, 0, 0, 0, 0, 0, 0].into()))),
        ("tell-past", Message::Past(BackfillMessage::Told([0x84, 0x80, 0xf5, 0x80, 0x80].into()))),
    ]
}

struct SealedDatagram {
    datagram: Vec<u8>,
    receiver: Session,
    opened: DecryptedDatagram,
}

/// Datagrams from host 7 (secret `[7; 32]`) to host 8 (secret `[8; 32]`). In the open network neither has a signing
/// key: host 7 uses session 0x0123456789abcdef and host 8 uses 0x7edcba9876543210.
fn sealed_datagrams() -> Vec<(&'static str, SealedDatagram)> {
    const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
    let now = Timestamp::ZERO;
    let keys = [7, 8].map(|seed| SessionKeys::generate([seed; 32], true));
    let unsigned_keys =
        [0x0123_4567_89ab_cdef, 0x7edc_ba98_7654_3210].map(|session| SessionId::from_entropy(session).into());
    let host = |keyring: &Keyring, keys: &SessionKeys| {
        Session::new(now, "lab", keyring.clone(), NetworkList::default(), DATAGRAM_LEN_DEFAULT, keys.clone())
    };
    let data = |keyring: Keyring, keys: &[SessionKeys; 2]| {
        let (mut sender, mut receiver) = (host(&keyring, &keys[0]), host(&keyring, &keys[1]));
        let member = |number, keys: &SessionKeys| {
            let (id, address) = (host_id(number), host_endpoint(number).socket());
            Member { id, address, session: keys.session(), key_ids: keyring.key_ids(), key: keys.public_key() }
        };
        sender.add_member(now, member(8, &keys[1]));
        receiver.add_member(now, member(7, &keys[0]));
        let sender_session = keys[0].session();
        let message = Message::Ping { token: 7 };
        let datagram = sender.seal(now, &Destination::Member(host_id(8)), &message).unwrap().datagrams.remove(0);
        let sender = Sender { address: host_endpoint(7).socket(), session: sender_session, member: Some(host_id(7)) };
        SealedDatagram { datagram, receiver, opened: DecryptedDatagram::Message { sender, message } }
    };
    let keyring = Keyring::parse(KEY).unwrap();
    let [host7_keys, host8_keys] = &keys;
    let hello = || host(&keyring, host7_keys).hello(now, host_endpoint(8).socket()).datagrams.remove(0);
    let welcome = || match host(&keyring, host8_keys).decrypt_incoming(now, host_endpoint(7).socket(), &hello()) {
        Ok(DecryptedDatagram::Hello { reply }) => reply,
        other => panic!("a hello: {other:?}"),
    };
    // In the opposite direction, host 7 answers the hello of host 8.
    let mut initiator = host(&keyring, host8_keys);
    let initiator_hello = initiator.hello(now, host_endpoint(7).socket()).datagrams.remove(0);
    let Ok(DecryptedDatagram::Hello { reply }) =
        host(&keyring, host7_keys).decrypt_incoming(now, host_endpoint(8).socket(), &initiator_hello)
    else {
        panic!("a hello")
    };
    let expected_welcome = DecryptedDatagram::Welcome {
        address: host_endpoint(7).socket(),
        session: host7_keys.session(),
        verified_members: Vec::new(),
    };
    vec![
        ("sealed-data", data(keyring.clone(), &keys)),
        ("sealed-data-open-network", data(Keyring::for_open_network("lab"), &unsigned_keys)),
        (
            "sealed-hello",
            SealedDatagram {
                datagram: hello(),
                receiver: host(&keyring, host8_keys),
                opened: DecryptedDatagram::Hello { reply: welcome() },
            },
        ),
        ("sealed-welcome", SealedDatagram { datagram: reply, receiver: initiator, opened: expected_welcome }),
    ]
}

fn requests() -> Vec<(&'static str, Request)> {
    let placements = vec![Placement { id: host_id(7), count: 1 }, Placement { id: host_id(8), count: 64 }];
    vec![
        ("request-hosts", Request::Hosts),
        ("request-status", Request::Status),
        ("request-place", Request::Place(placements)),
        ("request-checkup", Request::Checkup),
    ]
}

fn replies() -> Vec<(&'static str, Reply)> {
    vec![
        ("reply-refused", Reply::Refused("one placement request a second per client".to_owned())),
        ("reply-hosts", Reply::Hosts(table())),
        ("reply-status", Reply::Status(Box::new(status()))),
        ("reply-placed", Reply::Placed),
        ("reply-checkup", Reply::Checkup(Box::new(checkup()))),
    ]
}

fn checkup() -> Checkup {
    let file = |path: &str, is_explicit| FileInUse { path: path.as_bytes().into(), named: is_explicit };
    let name: HostName = "node-8".parse().unwrap();
    let seed = |address: &str, state| SeedFinding { machine: address.into(), state };
    Checkup {
        private: false,
        settings: file("/etc/peermon/peermon.toml", false),
        machines: file("/etc/peermon/machines.txt", false),
        valid_ips: file("/etc/peermon/valid_ips.txt", false),
        key: file("/srv/key", true),
        proc_root: b"/proc".as_slice().into(),
        bound: None,
        intervals: vec![IntervalInUse { hundredths: 2_000, hosts: 102, example: name.clone() }],
        examined_hundredths: 31,
        is_over: true,
        peers: vec![PeerFinding { name, address: host_endpoint(8).address, reach: Reachability::Reaches }],
        seeds: vec![seed("192.0.2.8:1288", SeedState::Answers), seed("node-9:1288", SeedState::Unresolved)],
        given: ConfiguredProperties { name: true, ..ConfiguredProperties::default() },
    }
}

fn table() -> HostTable {
    let HostMetadata { name, endpoint, more_addresses, .. } = metadata(7);
    let HostFacts { labels, software, .. } = facts();
    let live_host = HostView {
        id: host_id(7),
        name,
        address: endpoint.address,
        addresses: [vec![endpoint.address], more_addresses].concat(),
        port: endpoint.port,
        state: HostState::Fresh,
        age_hundredths: 1_300,
        load1_hundredths: Some(152),
        pending_hundredths: 100,
        cores: Some(16),
        memory_available_mib: Some(31_000),
        memory_total_mib: Some(64_000),
        uptime_seconds: Some(1_000_013),
        collector: false,
        labels,
        software: software.clone(),
        not_offered: false,
        further: unknown_fact(),
    };
    let dead_host = HostView {
        id: host_id(8),
        name: "node-8".parse().unwrap(),
        address: host_endpoint(8).address,
        addresses: vec![host_endpoint(8).address],
        port: 1288,
        state: HostState::Dead,
        age_hundredths: 90_000,
        load1_hundredths: None,
        pending_hundredths: 0,
        cores: None,
        memory_available_mib: None,
        memory_total_mib: None,
        uptime_seconds: None,
        collector: true,
        labels: Vec::new(),
        software,
        not_offered: true,
        further: OptionalFacts::default(),
    };
    let mut hosts = vec![live_host, dead_host];
    hosts.sort_by_key(|host| host.id);
    HostTable {
        own: host_id(7),
        interval_hundredths: 2_000,
        isolated: false,
        up_seconds: 3_600,
        hosts,
        hanging: hanging(),
    }
}

fn status() -> DaemonStatus {
    let reject = |reason: &str, count, last_sender| RejectCount { reason: reason.to_owned(), count, last_sender };
    DaemonStatus {
        name: "node-7.example.edu".parse().unwrap(),
        software: "2.0.0".into(),
        pid: 4_242,
        up_seconds: 3_600,
        network: "lab".to_owned(),
        keyed: true,
        interval_hundredths: 2_000,
        port: 1288,
        address: [192, 0, 2, 7].into(),
        hosts: StateCounts { fresh: 100, late: 1, suspect: 2, left: 3, dead: 4 },
        last_heard_hundredths: Some(31),
        isolated: false,
        twin: false,
        lacking_first_key: 5,
        datagrams_in: 123_456,
        datagrams_out: 120_000,
        bytes_in: 98_765_432,
        bytes_out: 90_000_000,
        kernel_drops: 0,
        send_errors: 1,
        rejects: vec![reject("replay", 12, Some("2001:db8::9".parse().unwrap())), reject("not-ours", 1, None)],
        core_moved_hundredths: 12,
        hanging: hanging(),
        log_lines_dropped: 3,
        waits_for: None,
        silent_family: Some("IPv4".to_owned()),
    }
}

fn hanging() -> Vec<BlockedOperation> {
    vec![BlockedOperation { what: "reading /proc/loadavg".into(), since_hundredths: 3_500 }]
}
