//! Property tests of both protocols.

use ciborium::Value;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::client;
use super::datagram::{decode, encode};
use super::limits::{PLAINTEXT_LEN_MAX, PLAINTEXT_LEN_MIN, REPORT_LEN_MAX, REQUEST_LEN_MAX};
use super::samples::*;
use crate::facts::HostFacts;
use crate::model::{
    Aged, Body, ChainLink, HostMetadata, KnownVersion, LABELS_MAX, Message, NETWORK_ADDRESSES_MAX, NodeId, OriginProof,
    Record, Report, UnknownRecord, Urgency, Version,
};

/// Cases per property.
const PROPTEST_CASE_COUNT: u32 = if cfg!(feature = "full-tests") { 1_000 } else { 50 };

/// Reassembles a message from its pieces.
fn reassemble(pieces: Vec<Message>) -> Message {
    let mut pieces = pieces.into_iter();
    let mut message = pieces.next().unwrap();
    for piece in pieces {
        match (&mut message, piece) {
            (
                Message::Handover { bits, urgency, records },
                Message::Handover { bits: piece_bits, urgency: piece_urgency, records: more },
            ) if (*bits, *urgency) == (piece_bits, piece_urgency) => {
                records.extend(more);
            }
            (Message::Bundle { records }, Message::Bundle { records: more })
            | (Message::Found { records }, Message::Found { records: more }) => records.extend(more),
            (Message::Look { known }, Message::Look { known: more }) => known.extend(more),
            (Message::WantCards { ids }, Message::WantCards { ids: more }) => ids.extend(more),
            (Message::AskCards { to, known, .. }, Message::AskCards { from, to: end, known: more }) => {
                assert_eq!(from.as_u64(), to.as_u64() + 1, "ranges must be adjacent");
                *to = end;
                known.extend(more);
            }
            (message, piece) => panic!("{piece:?} does not continue {message:?}"),
        }
    }
    message
}

/// Corruption in transit or by an attacker.
#[derive(Clone, Debug)]
enum Corruption {
    Replace(Index, u8),
    Flip(Index, u8),
    Insert(Index, u8),
    Remove(Index),
    Truncate(Index),
}

fn corruptions() -> impl Strategy<Value = Vec<Corruption>> {
    // Small numbers are types, heads and lengths, so they exercise more code than random bytes.
    let byte = || prop_oneof![any::<u8>(), 0u8..32, 0x80u8..0xa0];
    let corruption = prop_oneof![
        4 => (any::<Index>(), byte()).prop_map(|(position, byte)| Corruption::Replace(position, byte)),
        4 => (any::<Index>(), 0u8..8).prop_map(|(position, bit)| Corruption::Flip(position, bit)),
        1 => (any::<Index>(), byte()).prop_map(|(position, byte)| Corruption::Insert(position, byte)),
        1 => any::<Index>().prop_map(Corruption::Remove),
        1 => any::<Index>().prop_map(Corruption::Truncate),
    ];
    vec(corruption, 1..4)
}

fn corrupt(mut bytes: Vec<u8>, corruptions: Vec<Corruption>) -> Vec<u8> {
    for corruption in corruptions {
        if bytes.is_empty() {
            break;
        }
        let len = bytes.len();
        match corruption {
            Corruption::Replace(position, byte) => bytes[position.index(len)] = byte,
            Corruption::Flip(position, bit) => bytes[position.index(len)] ^= 1 << bit,
            Corruption::Insert(position, byte) => bytes.insert(position.index(len), byte),
            Corruption::Remove(position) => drop(bytes.remove(position.index(len))),
            Corruption::Truncate(position) => bytes.truncate(position.index(len)),
        }
    }
    bytes
}

/// The memory that a message uses, including its own size and 16 bytes per allocation.
fn memory_usage(message: &Message) -> usize {
    let allocation_size = |capacity: usize| if capacity == 0 { 0 } else { capacity + 16 };
    // It stores two reference counts besides the bytes.
    let body_size = |body: &Body| allocation_size(16 + body.0.len());
    let metadata_size = |metadata: &HostMetadata| {
        allocation_size(size_of::<HostMetadata>())
            + allocation_size(metadata.name.as_str().len())
            + allocation_size(metadata.more_addresses.capacity() * size_of::<std::net::IpAddr>())
            + allocation_size(metadata.key_ids.capacity())
            + allocation_size(metadata.signed.as_ref().map_or(0, |_| size_of::<OriginProof>()))
            + body_size(&metadata.slow)
    };
    let record_size = |record: &Aged<Record>| match &record.value {
        Record::Report(report) => body_size(&report.quick),
        Record::Card(metadata) => metadata_size(metadata),
        Record::Departure(departure) => body_size(&departure.tail),
        Record::Suspicion(suspicion) => body_size(&suspicion.tail),
        Record::Unknown(unknown) => body_size(&unknown.body),
    };
    size_of::<Message>()
        + match message {
            Message::Handover { records, .. } | Message::Bundle { records } | Message::Found { records } => {
                allocation_size(records.capacity() * size_of::<Aged<Record>>())
                    + records.iter().map(record_size).sum::<usize>()
            }
            Message::Look { known } | Message::AskCards { known, .. } => {
                allocation_size(known.capacity() * size_of::<KnownVersion>())
            }
            Message::WantCards { ids } => allocation_size(ids.capacity() * size_of::<NodeId>()),
            Message::DetailedClaims(claims) => {
                allocation_size(claims.capacity() * size_of::<crate::model::job::DetailedClaim>())
                    + claims.iter().map(|claim| allocation_size(claim.details.user.capacity())).sum::<usize>()
            }
            Message::DetailedAnswers(answers) => {
                allocation_size(answers.capacity() * size_of::<crate::model::job::DetailedAnswer>())
            }
            Message::Buckets { hashes } => allocation_size(hashes.capacity() * size_of::<u32>()),
            Message::CardHash { .. }
            | Message::Agree
            | Message::Busy
            | Message::Heartbeat
            | Message::Ping { .. }
            | Message::Pong { .. }
            | Message::Inquire(_)
            | Message::RequestPing { .. }
            | Message::Answer { .. }
            | Message::YourVersion { .. }
            | Message::WakeUp(_)
            | Message::JobList(_)
            | Message::Past(_) => 0,
        }
}

/// `decode` does not check these messages by encoding them again.
#[test]
fn heartbeats_and_reports_have_one_valid_encoding() {
    let link = Some(ChainLink { link: [1; 7], mac: [2; 2] });
    let reports = [report(), Report { not_offered: true, ..report() }, Report { not_offered: true, link, ..report() }];
    let Message::Bundle { records } = record_batch_message(reports.map(Record::Report).into()) else { unreachable!() };
    let relay_message = Message::Handover { bits: 2, urgency: Urgency::Routine, records: records.clone() };
    for message in [Message::Heartbeat, Message::Bundle { records }, relay_message] {
        let original = encode(&message, PLAINTEXT_LEN_MAX).remove(0);
        for (position, byte) in (0..original.len()).flat_map(|position| (0..=u8::MAX).map(move |byte| (position, byte)))
        {
            for replaced in [0, 1] {
                let bytes = [&original[..position], &[byte], &original[position + replaced..]].concat();
                if let Ok(decoded) = decode(&bytes) {
                    assert_eq!(encode(&decoded, PLAINTEXT_LEN_MAX), [bytes]);
                }
            }
        }
    }
}

#[test]
fn decoded_datagram_uses_at_most_64_kib() {
    let report = Record::Report(Report { version: Version::default(), quick: Body::default(), card: 0, ..report() });
    let empty = |host| UnknownRecord { kind: 4, id: id(host), version: Version::default(), body: Body::default() };
    let mut small = metadata();
    small.name = "a".parse().unwrap();
    let labels = (0..LABELS_MAX).map(|key| format!("{key}=").parse().unwrap()).collect();
    small.slow = HostFacts { labels, ..HostFacts::default() }.encode_metadata();
    small.more_addresses = (1..=NETWORK_ADDRESSES_MAX as u8).map(|host| [10, 0, 0, host].into()).collect();
    for message in [
        record_batch_message(vec![report; 200]),
        record_batch_message((0..200).map(|host| Record::Unknown(empty(host))).collect()),
        record_batch_message(vec![Record::Card(Box::new(small)); 50]),
        Message::Look {
            known: (0..200).map(|host| KnownVersion { id: id(host), version: Version::default() }).collect(),
        },
        Message::WantCards { ids: (0..300).map(id).collect() },
    ] {
        let plaintext = encode(&message, PLAINTEXT_LEN_MAX).remove(0);
        assert!(plaintext.len() > PLAINTEXT_LEN_MAX - 150, "the plaintext must be nearly full");
        let bytes = memory_usage(&decode(&plaintext).unwrap());
        assert!(bytes <= 65_536, "{bytes} bytes");
    }
}

/// Decodes one item with an independent codec.
fn decode_value(bytes: &[u8]) -> Value {
    ciborium::from_reader(bytes).unwrap()
}

fn as_array_mut(value: &mut Value) -> &mut Vec<Value> {
    value.as_array_mut().unwrap()
}

/// The frame's body with `added` appended to each array of fields.
fn with_added_fields(body: &[u8], added: &[Value]) -> Vec<u8> {
    let mut value = decode_value(body);
    let fields = as_array_mut(&mut value);
    fields.iter_mut().for_each(|field| add_map_members(field, added));
    for field in fields.iter_mut().filter_map(Value::as_array_mut) {
        // Rows: hosts, placements.
        if let Some(Value::Array(_)) = field.first() {
            field.iter_mut().for_each(|row| as_array_mut(row).extend_from_slice(added));
        }
    }
    fields.extend_from_slice(added);
    encode_items(&[value])
}

/// Add one member to each map.
fn add_map_members(value: &mut Value, added: &[Value]) {
    match value {
        Value::Map(members) => {
            members.iter_mut().for_each(|(_, member)| add_map_members(member, added));
            members.push(("of a newer version".into(), Value::Array(added.to_vec())));
        }
        Value::Array(values) => values.iter_mut().for_each(|value| add_map_members(value, added)),
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: PROPTEST_CASE_COUNT, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn messages_round_trip(message in messages(), max in PLAINTEXT_LEN_MIN..=PLAINTEXT_LEN_MAX) {
        let plaintexts = encode(&message, max);
        prop_assert!(plaintexts.iter().all(|plaintext| plaintext.len() <= max));
        let pieces = plaintexts.iter().map(|plaintext| decode(plaintext)).collect::<Result<Vec<_>, _>>();
        prop_assert_eq!(pieces.map(reassemble), Ok(message));
    }

    #[test]
    fn decoded_message_reencodes_to_same_bytes(message in messages(), piece in any::<Index>(), corruptions in corruptions()) {
        let plaintexts = encode(&message, PLAINTEXT_LEN_MAX);
        let bytes = corrupt(plaintexts[piece.index(plaintexts.len())].clone(), corruptions);
        if let Ok(message) = decode(&bytes) {
            prop_assert_eq!(encode(&message, PLAINTEXT_LEN_MAX), vec![bytes]);
            prop_assert!(memory_usage(&message) <= 65_536, "{} bytes", memory_usage(&message));
        }
    }

    #[test]
    fn decoders_never_panic(noise in vec(any::<u8>(), 0..1_500), reply in replies(), corruptions in corruptions()) {
        let frame = corrupt(client::encode_reply(&reply), corruptions);
        for bytes in [&noise[..], &frame[frame.len().min(4)..]] {
            let _ = decode(bytes);
            let _ = client::decode_request(bytes);
            let _ = client::decode_reply(bytes);
        }
    }

    #[test]
    fn encoding_matches_independent_cbor_codec(message in messages()) {
        for plaintext in encode(&message, PLAINTEXT_LEN_MAX) {
            prop_assert_eq!(encode_items(&[decode_value(&plaintext)]), plaintext);
        }
    }

    #[test]
    fn unknown_records_round_trip(
        (kind, id, version, age) in (4u32.., ids(), versions(), arbitrary_age()),
        items in vec(items(), 0..5),
        is_report in any::<bool>(),
    ) {
        let head = [Value::from(age.as_hundredths()), Value::Bytes(id.as_bytes().to_vec())];
        let version = [Value::from(version.incarnation), Value::from(version.sequence)];
        // A report from a newer version: the metadata sequence, followed by arbitrary fields.
        let known = if is_report { vec![Value::from(1)] } else { vec![] };
        let mut items = items;
        let content = loop {
            let content = encode_items(&[&head[..], &version, &known, &items].concat());
            match content.len() {
                ..=REPORT_LEN_MAX => break content,
                _ => items.truncate(items.len() - 1),
            }
        };
        let record = match is_report {
            true => Value::Bytes(content),
            false => Value::Array(vec![Value::from(kind), Value::Bytes(content)]),
        };
        let bytes = encode_items(&[Value::Array(vec![Value::from(1), Value::Array(vec![record])])]);
        let message = decode(&bytes);
        prop_assert_eq!(message.map(|message| encode(&message, PLAINTEXT_LEN_MAX)), Ok(vec![bytes]));
    }

    #[test]
    fn unknown_frame_fields_are_skipped(
        request in requests(),
        reply in replies(),
        added in vec(items(), 1..4),
    ) {
        let body = with_added_fields(&client::encode_reply(&reply)[4..], &added);
        prop_assert_eq!(client::decode_reply(&body), Ok(reply));
        let body = with_added_fields(&client::encode_request(&request)[4..], &added);
        if body.len() <= REQUEST_LEN_MAX {
            prop_assert_eq!(client::decode_request(&body), Ok(request));
        }
    }

    #[test]
    fn requests_round_trip(request in requests()) {
        let frame = client::encode_request(&request);
        let len = client::request_len(frame[..4].try_into().unwrap());
        prop_assert_eq!(len, Ok(frame.len() - 4));
        prop_assert!(frame.len() - 4 <= REQUEST_LEN_MAX);
        prop_assert_eq!(client::decode_request(&frame[4..]), Ok(request));
    }

    #[test]
    fn replies_round_trip(reply in replies()) {
        let frame = client::encode_reply(&reply);
        let len = client::reply_len(frame[..4].try_into().unwrap());
        prop_assert_eq!(len, Ok(frame.len() - 4));
        prop_assert_eq!(client::decode_reply(&frame[4..]), Ok(reply));
    }
}
