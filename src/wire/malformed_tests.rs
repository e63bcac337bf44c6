//! Tests that the decoders reject malformed input.

use super::datagram::{DecodeError, decode, encode};
use super::limits::PLAINTEXT_LEN_MAX;
use super::samples::{self, decode_hex, id, known_versions_for_ids, record_batch_message};
use crate::model::{Age, Endpoint, HostMetadata, Message, OriginProof, Record, SessionId, Urgency};

#[track_caller]
fn assert_rejected(message: &Message, case: &str) {
    let plaintexts = encode(message, PLAINTEXT_LEN_MAX);
    assert_eq!(plaintexts.len(), 1, "{case}");
    assert_eq!(decode(&plaintexts[0]), Err(DecodeError::OutOfRange), "{case}");
}

#[track_caller]
fn assert_metadata_rejected(case: &str, change: impl Fn(&mut HostMetadata)) {
    let mut metadata = samples::metadata();
    change(&mut metadata);
    metadata.id = metadata.endpoint.id();
    assert_rejected(&record_batch_message(vec![Record::Card(Box::new(metadata))]), case);
}

#[test]
fn out_of_range_values_are_rejected() {
    assert_metadata_rejected("T below 0.2 s", |metadata| metadata.interval = Age::from_hundredths(19));
    assert_metadata_rejected("T above 300 s", |metadata| metadata.interval = Age::from_hundredths(30_001));
    assert_metadata_rejected("port 0", |metadata| metadata.endpoint.port = 0);
    assert_metadata_rejected("port 65535 has no next port", |metadata| metadata.endpoint.port = 65_535);
    assert_metadata_rejected("five keys", |metadata| metadata.key_ids = vec![1; 5]);
    assert_metadata_rejected("unspecified address", |metadata| metadata.endpoint.address = [0, 0, 0, 0].into());
    assert_metadata_rejected("broadcast address", |metadata| metadata.endpoint.address = [255; 4].into());
    assert_metadata_rejected("multicast address", |metadata| metadata.endpoint.address = [224, 0, 0, 1].into());
    assert_metadata_rejected("multicast address, IPv6", |metadata| {
        metadata.more_addresses = vec!["ff02::1".parse().unwrap()]
    });
    assert_metadata_rejected("one address twice", |metadata| metadata.more_addresses.push(metadata.more_addresses[1]));
    assert_metadata_rejected("unsorted addresses", |metadata| metadata.more_addresses.reverse());
    assert_metadata_rejected("the advertised address again", |metadata| {
        metadata.more_addresses = vec![metadata.endpoint.address]
    });
    assert_metadata_rejected("nine addresses", |metadata| {
        metadata.more_addresses = (1..10).map(|i| [10, 0, 0, i].into()).collect()
    });

    let records = Vec::new();
    assert_rejected(&Message::Handover { bits: 49, urgency: Urgency::Routine, records }, "more bits than an id has");
    assert_rejected(&Message::Buckets { hashes: vec![0; 63] }, "63 buckets");
    assert_rejected(&Message::Look { known: known_versions_for_ids([1, 2, 1]) }, "duplicate host in a report request");
    assert_rejected(&Message::WantCards { ids: vec![id(1), id(1)] }, "duplicate host in a metadata request");
    let range_request = |from, to, ids: &[u64]| Message::AskCards {
        from: id(from),
        to: id(to),
        known: known_versions_for_ids(ids.to_vec()),
    };
    assert_rejected(&range_request(2, 1, &[]), "a range that ends before it begins");
    assert_rejected(&range_request(2, 4, &[1]), "a host before the range");
    assert_rejected(&range_request(2, 4, &[5]), "a host after the range");
    assert_rejected(&range_request(2, 4, &[3, 3]), "one host twice in a range");
    assert_rejected(&range_request(2, 4, &[4, 3]), "an unsorted range");
}

#[test]
fn session_not_derived_from_key_is_rejected() {
    let session = SessionId::from_public_key(&[1; 32]);
    let proof = |key| Some(Box::new(OriginProof { key, base: 0, anchor: [0; 7], signature: [0; 64] }));
    for (signed, is_valid) in [(proof([1; 32]), true), (proof([2; 32]), false), (None, false)] {
        let metadata = HostMetadata { session, signed, ..samples::metadata() };
        let message = record_batch_message(vec![Record::Card(Box::new(metadata))]);
        assert_eq!(decode(&encode(&message, PLAINTEXT_LEN_MAX)[0]).is_ok(), is_valid, "{message:?}");
    }
}

#[test]
fn id_not_derived_from_endpoint_is_rejected() {
    let metadata = samples::metadata();
    for endpoint in [
        Endpoint { salt: 1, ..metadata.endpoint },
        Endpoint { port: 1289, ..metadata.endpoint },
        Endpoint { address: [192, 0, 2, 8].into(), ..metadata.endpoint },
    ] {
        let forged = HostMetadata { endpoint, ..metadata.clone() };
        assert_rejected(&record_batch_message(vec![Record::Card(Box::new(forged))]), "another host's id");
    }
}

#[track_caller]
fn assert_decode_error(text: &str, error: DecodeError) {
    assert_eq!(decode(&decode_hex(text)), Err(error), "{text}");
}

#[test]
fn malformed_plaintexts_are_rejected() {
    use DecodeError::{Malformed, OutOfRange, UnknownKind};
    assert_eq!(decode(&decode_hex("82 0b 07")), Ok(Message::Ping { token: 7 }));
    assert_decode_error("", Malformed);
    assert_decode_error("80", Malformed);
    assert_decode_error("82 0b", Malformed); // cut off
    assert_decode_error("82 0b 07 00", Malformed); // trailing bytes
    assert_decode_error("83 0b 07 00", Malformed); // a field too many
    assert_decode_error("81 0b", Malformed); // a field too few
    assert_decode_error("82 0b 18 07", Malformed); // not the shortest integer
    assert_decode_error("9f 0b 07 ff", Malformed); // no definite length
    assert_decode_error("82 0b f9 4700", Malformed); // 7.0
    assert_decode_error("82 0b f9 7e00", Malformed); // NaN
    assert_decode_error("82 0b c0 07", Malformed); // tagged
    assert_decode_error("82 0b f7", Malformed); // undefined
    assert_decode_error("a1 0b 07", Malformed); // a map
    assert_decode_error("82 0b 1b 0000000100000000", OutOfRange); // a token of 33 bits
    assert_decode_error("83 0e 07 02", OutOfRange); // a third verdict
    assert_decode_error("84 00 02 02 80", OutOfRange); // a third urgency
    assert_decode_error("82 10 07", UnknownKind);
    assert_decode_error("85 11 07 03 01 f4", UnknownKind); // a claim without its job
    assert_decode_error("81 1b ffffffffffffffff", UnknownKind);
}

#[test]
fn malformed_records_are_rejected() {
    use DecodeError::{Malformed, OutOfRange};
    // age 0, id 000000000001, version 1.2, metadata sequence 3, load 4, memory 5
    assert!(decode(&decode_hex("82 01 81 4d 00 46000000000001 01 02 03 04 05")).is_ok());
    assert!(decode(&decode_hex("82 01 81 4e 00 46000000000001 01 02 f5 03 04 05")).is_ok()); // refuses work
    assert_decode_error("82 01 81 4e 00 46000000000001 01 02 f4 03 04 05", Malformed); // the flag is written but false
    assert_decode_error("82 01 81 51 00 46000000000001 44 01020304 02 03 04 05", OutOfRange); // a link of 4 bytes
    assert_decode_error("82 01 81 4b 00 46000000000001 01 02 f5", Malformed); // no metadata sequence
    assert_decode_error("82 01 81 82 00 4d 00 46000000000001 01 02 03 04 05", Malformed); // a report with its kind
    assert_decode_error("82 01 81 4c 00 450000000001 01 02 03 04 05", Malformed); // an id of 5 bytes
    assert_decode_error("82 01 81 4d 20 46000000000001 01 02 03 04 05", Malformed); // age -1
    assert_decode_error("82 01 81 51 1b 0000000100000000 46000000000001 01 02", OutOfRange); // an age of 33 bits
    assert_decode_error("82 01 81 4f 00 46000000000001 01 02 03 04 05 00 ff", Malformed); // a body that is not CBOR
    assert_decode_error("82 01 81 50 00 46000000000001 01 02 03 04 05 00 18 17", Malformed); // a non-canonical body
    assert_decode_error("82 01 81 82 04 47 00 45 0000000000", Malformed); // an unknown kind without id and version
    assert_decode_error("82 01 81 83 04 4a 00 46000000000001 01 02 00", Malformed); // an extra element after the record
}

#[test]
fn unsafe_host_names_are_rejected() {
    let metadata = samples::metadata();
    let plaintext =
        encode(&record_batch_message(vec![Record::Card(Box::new(metadata.clone()))]), PLAINTEXT_LEN_MAX).remove(0);
    let name = metadata.name.as_str().as_bytes();
    let offset = plaintext.windows(name.len()).position(|window| window == name).unwrap();
    for unsafe_name in ["-oProxyCommand=x", "a b", "a\n", "a\u{202e}b", "\u{1b}[31m", "a;b"] {
        let mut forged = plaintext.clone();
        // Keep the length, so that nothing else is wrong.
        let padded =
            format!("{unsafe_name:a<width$}", width = name.len() + unsafe_name.chars().count() - unsafe_name.len());
        forged[offset..offset + name.len()].copy_from_slice(padded.as_bytes());
        assert_eq!(decode(&forged), Err(DecodeError::OutOfRange), "{unsafe_name:?}");
    }
}

#[test]
fn oversized_plaintext_is_rejected() {
    let message = record_batch_message(vec![Record::Report(samples::report()); 100]);
    let long = encode(&message, usize::MAX).remove(0);
    assert_eq!((long.len() > PLAINTEXT_LEN_MAX, decode(&long)), (true, Err(DecodeError::OutOfRange)));
}
