//! Bytes that every later version of this program must read for ever, one file each: those of the client protocol, version 1,
//! in tests/data/wire/v1, those of datagrams, version 2, in tests/data/wire/v2.
//!
//! `PEERMON_BLESS=1` writes files that are missing, never over one that is there: what was released stays as it is. To
//! change one before its release, delete it.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use peermon::cluster::auth::SessionKeys;
use peermon::cluster::session::{Keyring, Opened, Session};
use peermon::facts::{HostFacts, Load};
use peermon::model::{
    Age, Aged, Body, Card, ChainLink, Checkup, Claim, ClaimAnswer, DaemonStatus, Departure, Destination, Endpoint,
    FileInUse, Further, Given, Hanging, HostName, HostState, HostView, Inquiry, IntervalInUse, Known, Member, Message,
    NetworkList, NodeId, PastTalk, PeerFinding, Reach, Record, RejectCount, Report, SeedFinding, SeedState, Sender,
    SessionId, Signed, StateCounts, Suspicion, Timestamp, UnknownRecord, Urgency, Verdict, Version,
};
use peermon::wire::client::{
    FRAME_HEADER_LEN, HostTable, Placement, Reply, Request, decode_reply, decode_request, encode_reply, encode_request,
    reply_len, request_len,
};
use peermon::wire::datagram::{decode, encode};
use peermon::wire::limits::{DATAGRAM_DEFAULT, PLAINTEXT_MIN};

#[test]
fn plaintexts_of_version_2_are_read_for_ever() {
    let mut kinds = BTreeSet::new();
    for (name, message) in messages() {
        let bytes = golden(name, &encode(&message, PLAINTEXT_MIN).concat());
        assert_eq!(decode(&bytes), Ok(message.clone()), "{name}");
        kinds.insert(bytes[1]);
        assert_eq!(encode(&message, PLAINTEXT_MIN), [bytes], "{name}");
    }
    // 16 is a notice, which is no message.
    assert_eq!(kinds, (0..21).filter(|kind| *kind != 16).collect(), "one of every kind");
}

#[test]
fn sealed_datagrams_of_version_2_are_opened_for_ever() {
    for (name, sealed) in sealed() {
        let bytes = golden(name, &sealed.datagram);
        assert_eq!(sealed.datagram, bytes, "{name}: sealed again");
        let (mut receiver, from) = (sealed.receiver, endpoint_of(7).socket());
        assert_eq!(receiver.open(Timestamp::ZERO, from, &bytes), Ok(sealed.opened), "{name}");
    }
}

/// Checks that the golden frame of that name is read as `said`, which is written as that frame. Returns the frame's body.
#[track_caller]
fn check_frame<T: Debug + PartialEq, E: Debug + PartialEq>(
    name: &str,
    said: &T,
    encode: fn(&T) -> Vec<u8>,
    body_len: fn([u8; FRAME_HEADER_LEN]) -> Result<usize, E>,
    decode: fn(&[u8]) -> Result<T, E>,
) -> Vec<u8> {
    let frame = golden(name, &encode(said));
    let (header, body) = frame.split_first_chunk().unwrap();
    assert_eq!(body_len(*header), Ok(body.len()), "{name}");
    assert_eq!(decode(body).as_ref(), Ok(said), "{name}");
    assert_eq!(encode(said), frame, "{name}");
    body.to_vec()
}

#[test]
fn requests_of_version_1_are_read_for_ever() {
    let mut kinds = BTreeSet::new();
    for (name, request) in requests() {
        let body = check_frame(name, &request, encode_request, request_len, decode_request);
        kinds.insert(body[2]);
    }
    assert_eq!(kinds, (0..4).collect(), "one of every kind");
}

#[test]
fn replies_of_version_1_are_read_for_ever() {
    let mut kinds = BTreeSet::new();
    for (name, reply) in replies() {
        let body = check_frame(name, &reply, encode_reply, reply_len, decode_reply);
        // The head of a long array has two bytes.
        kinds.insert(body[if body[0] == 0x98 { 3 } else { 2 }]);
    }
    assert_eq!(kinds, (0..5).collect(), "one of every kind");
}

#[test]
fn every_golden_file_has_a_test() {
    let tested = messages().into_iter().map(|(name, _)| name).chain(requests().into_iter().map(|(name, _)| name));
    let tested =
        tested.chain(replies().into_iter().map(|(name, _)| name)).chain(sealed().into_iter().map(|(name, _)| name));
    let tested: BTreeSet<String> = tested.map(|name| format!("{name}.hex")).collect();
    let files = folders().into_iter().flat_map(|folder| fs::read_dir(folder).unwrap());
    let files = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(files.collect::<BTreeSet<_>>(), tested);
}

/// The bytes of a golden file; written first, where it is missing and that was asked for.
fn golden(name: &str, now: &[u8]) -> Vec<u8> {
    let path = file(name);
    if std::env::var_os("PEERMON_BLESS").is_some_and(|bless| bless == "1") && !path.exists() {
        let lines = now.chunks(32).map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n");
        fs::write(&path, lines.collect::<String>()).unwrap();
    }
    let text =
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error} (PEERMON_BLESS=1?)", path.display()));
    bytes_of(&text)
}

/// Where golden bytes lie: those of the client protocol, and those of datagrams.
pub fn folders() -> [PathBuf; 2] {
    ["v1", "v2"].map(|version| Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/wire").join(version))
}

/// Where those of that name lie.
pub fn file(name: &str) -> PathBuf {
    let is_frame = name.starts_with("request-") || name.starts_with("reply-");
    let [frames, datagrams] = folders();
    if is_frame { frames } else { datagrams }.join(name).with_extension("hex")
}

/// Bytes from hexadecimal digits; white space between them does not count.
pub fn bytes_of(text: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        text.chars().filter(|char| !char.is_whitespace()).map(|digit| digit.to_digit(16).unwrap() as u8).collect();
    assert_eq!(digits.len() % 2, 0, "whole bytes");
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

fn endpoint_of(host: u8) -> Endpoint {
    Endpoint { address: [192, 0, 2, host].into(), port: 1288, salt: 0 }
}

fn id(host: u8) -> NodeId {
    endpoint_of(host).id()
}

fn version(sequence: u32) -> Version {
    Version { incarnation: 1_784_000_000, sequence }
}

fn aged(hundredths: u32, value: Record) -> Aged<Record> {
    Aged { age: Age::from_hundredths(hundredths), value }
}

fn report(host: u8) -> Report {
    let load = Load { load1_hundredths: Some(152), memory_available_mib: Some(31_000) };
    Report { id: id(host), version: version(4_320), card: 2, quick: load.into(), not_offered: false, link: None }
}

fn card(host: u8) -> Card {
    Card {
        id: id(host),
        version: version(2),
        name: "node-7.example.edu".parse().unwrap(),
        endpoint: endpoint_of(host),
        more_addresses: vec!["192.0.2.107".parse().unwrap(), "2001:db8::7".parse().unwrap()],
        session: SessionId::from_entropy(0x0123_4567_89ab_cdef),
        key_ids: vec![0x5c, 0x1f],
        interval: Age::from_hundredths(2_000),
        collector: false,
        signed: None,
        slow: facts().slow(),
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
fn new_fact() -> Further {
    let mut further = Further::default();
    further.put(300, &[0x63, b'g', b'p', b'u']);
    further
}

/// Of every kind of message at least one; of every kind of record, with and without a tail.
fn messages() -> Vec<(&'static str, Message)> {
    let unread = Report { quick: Load::default().into(), ..report(8) };
    // What a newer version may add: a number, and an array of a text and of nothing.
    let tail = Body(bytes_of("18 2a 82 63 677075 f6").into());
    let load = Load { load1_hundredths: Some(152), memory_available_mib: Some(31_000) };
    let newer = Report {
        not_offered: true,
        link: Some(ChainLink { link: *b"chained", mac: *b"ok" }),
        quick: HostFacts { load, more_quick: new_fact(), ..HostFacts::default() }.quick(),
        version: Version { incarnation: 0, ..report(9).version },
        ..report(9)
    };
    let plain_card = Card {
        more_addresses: Vec::new(),
        key_ids: vec![0x5c],
        collector: true,
        session: SessionId::of_key(&[0x11; 32]),
        signed: Some(Box::new(Signed { key: [0x11; 32], base: 1_024, anchor: [0x22; 7], signature: [0x33; 64] })),
        slow: HostFacts { software: "2.0.0".into(), more_slow: new_fact(), ..HostFacts::default() }.slow(),
        ..card(9)
    };
    let departure = |end, tail| Record::Departure(Departure { id: id(8), version: version(4_321), end, tail });
    let suspicion = |signature, tail| {
        Record::Suspicion(Suspicion { id: id(8), version: version(4_320), by: id(7), signature, tail })
    };
    let unknown = |kind, body| Record::Unknown(UnknownRecord { kind, id: id(7), version: version(3), body });
    let known = |host, sequence| Known { id: id(host), version: version(sequence) };
    let mut listed = vec![known(7, 2), known(8, 1), Known { id: id(9), version: Version::MAX }];
    listed.sort_unstable();
    let (from, to) = (NodeId::from_bytes([0; 6]), NodeId::from_bytes([0xff; 6]));
    vec![
        (
            "handover",
            Message::Handover { bits: 4, urgency: Urgency::Routine, records: vec![aged(0, Record::Report(report(7)))] },
        ),
        (
            "handover-urgent",
            Message::Handover {
                bits: 48,
                urgency: Urgency::Urgent,
                records: vec![aged(12, suspicion(None, Body::default()))],
            },
        ),
        (
            "bundle",
            Message::Bundle {
                records: vec![
                    aged(667, Record::Report(report(7))),
                    aged(1_300, Record::Report(unread)),
                    aged(70_000, departure(None, Body::default())),
                ],
            },
        ),
        (
            "bundle-newer",
            Message::Bundle {
                records: vec![
                    aged(5, Record::Report(newer)),
                    aged(6, departure(Some(*b"the end"), tail.clone())),
                    aged(7, suspicion(Some(Box::new([0x44; 64])), tail.clone())),
                    aged(8, unknown(4, tail)),
                    aged(9, unknown(u32::MAX, Body::default())),
                ],
            },
        ),
        ("found", Message::Found { records: vec![aged(30_000, Record::Card(Box::new(card(7))))] }),
        ("found-newer", Message::Found { records: vec![aged(1, Record::Card(Box::new(plain_card)))] }),
        ("look", Message::Look { known: vec![known(9, 4_300), Known { id: id(7), version: Version::default() }] }),
        ("card-hash", Message::CardHash { hash: 0xfedc_ba98_7654_3210, confirm: true }),
        ("agree", Message::Agree),
        ("busy", Message::Busy),
        ("buckets", Message::Buckets { hashes: (0..64).map(|bucket| bucket * 0x0101_0101).collect() }),
        ("ask-cards", Message::AskCards { from, to, known: listed }),
        ("want-cards", Message::WantCards { ids: vec![id(9), id(7)] }),
        ("heartbeat", Message::Heartbeat),
        ("ping", Message::Ping { token: 7 }),
        ("pong", Message::Pong { token: u32::MAX }),
        ("inquire", Message::Inquire(Inquiry { token: 300, suspect: id(8), silence: Age::from_hundredths(350) })),
        ("answer", Message::Answer { token: 300, verdict: Verdict::Silent }),
        ("answer-alive", Message::Answer { token: 301, verdict: Verdict::Alive }),
        ("your-version", Message::YourVersion { version: version(4_320) }),
        ("claim", Message::Claim(Claim { request: 0x0123_4567, fitting: 0b1101, count: 2, waits: true })),
        ("claimed", Message::Claimed { request: 0x0123_4567, answer: ClaimAnswer::Given(0b0101) }),
        ("claimed-not-now", Message::Claimed { request: 7, answer: ClaimAnswer::NotNow(3) }),
        ("claimed-open", Message::Claimed { request: 7, answer: ClaimAnswer::Open }),
        ("ask-past", Message::Past(PastTalk::Asked([0x83, 0, 0, 0x82, 0x46, 0, 0, 0, 0, 0, 0, 0].into()))),
        ("tell-past", Message::Past(PastTalk::Told([0x84, 0x80, 0xf5, 0x80, 0x80].into()))),
    ]
}

struct SealedDatagram {
    datagram: Vec<u8>,
    receiver: Session,
    opened: Opened,
}

/// Host 7, whose secret is 32 times the byte 7, speaks to host 8, whose secret is 32 times 8. In the open network neither proves
/// anything: 7 is in session 0x0123456789abcdef, 8 in session 0x7edcba9876543210.
fn sealed() -> Vec<(&'static str, SealedDatagram)> {
    const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
    let now = Timestamp::ZERO;
    let keys = [7, 8].map(|seed| SessionKeys::draw([seed; 32], true));
    let plain = [0x0123_4567_89ab_cdef, 0x7edc_ba98_7654_3210].map(|session| SessionId::from_entropy(session).into());
    let host = |keyring: &Keyring, keys: &SessionKeys| {
        Session::new(now, "lab", keyring.clone(), NetworkList::default(), DATAGRAM_DEFAULT, keys.clone())
    };
    let data = |keyring: Keyring, keys: &[SessionKeys; 2]| {
        let (mut sender, mut receiver) = (host(&keyring, &keys[0]), host(&keyring, &keys[1]));
        let member = |number, keys: &SessionKeys| {
            let (id, address) = (id(number), endpoint_of(number).socket());
            Member { id, address, session: keys.session(), key_ids: keyring.key_ids(), key: keys.public() }
        };
        sender.admit(now, member(8, &keys[1]));
        receiver.admit(now, member(7, &keys[0]));
        let seven = keys[0].session();
        let message = Message::Ping { token: 7 };
        let datagram = sender.seal(now, &Destination::Member(id(8)), &message).unwrap().datagrams.remove(0);
        let sender = Sender { address: endpoint_of(7).socket(), session: seven, member: Some(id(7)) };
        SealedDatagram { datagram, receiver, opened: Opened::Message { sender, message } }
    };
    let keyed = Keyring::parse(KEY).unwrap();
    let [seven, eight] = &keys;
    let hello = || host(&keyed, seven).hello(now, endpoint_of(8).socket()).datagrams.remove(0);
    let welcome = || match host(&keyed, eight).open(now, endpoint_of(7).socket(), &hello()) {
        Ok(Opened::Hello { reply }) => reply,
        other => panic!("a hello: {other:?}"),
    };
    // The other way round: host 7 answers the hello of host 8.
    let mut asker = host(&keyed, eight);
    let question = asker.hello(now, endpoint_of(7).socket()).datagrams.remove(0);
    let Ok(Opened::Hello { reply }) = host(&keyed, seven).open(now, endpoint_of(8).socket(), &question) else {
        panic!("a hello")
    };
    let welcomed = Opened::Welcome { address: endpoint_of(7).socket(), session: seven.session(), proven: Vec::new() };
    vec![
        ("sealed-data", data(keyed.clone(), &keys)),
        ("sealed-data-open-network", data(Keyring::open("lab"), &plain)),
        (
            "sealed-hello",
            SealedDatagram {
                datagram: hello(),
                receiver: host(&keyed, eight),
                opened: Opened::Hello { reply: welcome() },
            },
        ),
        ("sealed-welcome", SealedDatagram { datagram: reply, receiver: asker, opened: welcomed }),
    ]
}

fn requests() -> Vec<(&'static str, Request)> {
    let placements = vec![Placement { id: id(7), count: 1 }, Placement { id: id(8), count: 64 }];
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
    let file = |path: &str, named| FileInUse { path: path.as_bytes().into(), named };
    let name: HostName = "node-8".parse().unwrap();
    let seed = |machine: &str, state| SeedFinding { machine: machine.into(), state };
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
        peers: vec![PeerFinding { name, address: endpoint_of(8).address, reach: Reach::Reaches }],
        seeds: vec![seed("192.0.2.8:1288", SeedState::Answers), seed("node-9:1288", SeedState::Unresolved)],
        given: Given { name: true, ..Given::default() },
    }
}

fn table() -> HostTable {
    let Card { name, endpoint, more_addresses, .. } = card(7);
    let HostFacts { labels, software, .. } = facts();
    let known = HostView {
        id: id(7),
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
        further: new_fact(),
    };
    let unknown = HostView {
        id: id(8),
        name: "node-8".parse().unwrap(),
        address: endpoint_of(8).address,
        addresses: vec![endpoint_of(8).address],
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
        further: Further::default(),
    };
    let mut hosts = vec![known, unknown];
    hosts.sort_by_key(|host| host.id);
    HostTable { own: id(7), interval_hundredths: 2_000, isolated: false, up_seconds: 3_600, hosts, hanging: hanging() }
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

fn hanging() -> Vec<Hanging> {
    vec![Hanging { what: "reading /proc/loadavg".into(), since_hundredths: 3_500 }]
}
