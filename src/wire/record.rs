//! Encodes gossip records. Each is wrapped in a byte string, so that a decoder can skip unknown kinds and extra fields.
//! A report, the most frequent kind, is the bare byte string; other kinds are `[kind, byte string]`.
//!
//! The byte string is a CBOR sequence (RFC 8742) of age, id, version, the kind's fields and a body. The body holds a
//! host's metrics or the fields of newer versions, and is relayed unchanged.

use crate::model::{
    Age, Aged, Body, ChainLink, Departure, Endpoint, HostMetadata, NETWORK_ADDRESSES_MAX, NodeId, OriginProof, Record,
    RecordKind, Report, SessionId, Suspicion, UnknownRecord, Version,
};

use super::limits::{
    INTERVAL_MAX_HUNDREDTHS, INTERVAL_MIN_HUNDREDTHS, KEY_IDS_MAX, METADATA_GROWTH_BYTES_MAX, METADATA_LEN_MAX,
    REPORT_LEN_MAX,
};
use crate::model::cbor::{CborError, Reader, Writer};

const REPORT_KIND: u32 = RecordKind::Report as u32;
const METADATA_KIND: u32 = RecordKind::Card as u32;
const DEPARTURE_KIND: u32 = RecordKind::Departure as u32;
const SUSPICION_KIND: u32 = RecordKind::Suspicion as u32;

/// The maximum size of a record of this kind, excluding its age.
fn max_len(kind: u32) -> usize {
    match kind {
        REPORT_KIND | DEPARTURE_KIND | SUSPICION_KIND => REPORT_LEN_MAX,
        // The remaining codes are metadata and all kinds that this version does not know.
        METADATA_KIND.. => METADATA_LEN_MAX,
    }
}

/// Writes one element of a record list. Writes nothing for a record that every receiver would reject: one that is too
/// long, has a non-canonical body, or is "unknown" with the code of a known kind.
pub(super) fn write(out: &mut Writer, aged: &Aged<Record>) {
    let record = &aged.value;
    let kind = record.kind();

    let mut content = Writer::with_capacity(super::split::RECORD_BUFFER_BYTES);
    content.uint(aged.age.as_hundredths());
    let age_field_len = content.len();
    content.id(record.id());
    let tail = match record {
        Record::Report(report) => write_report(&mut content, report),
        Record::Card(metadata) => write_metadata(&mut content, metadata),
        Record::Departure(departure) => {
            content.version(departure.version);
            // `end` is the last link of the host's hash chain, which proves the origin. An empty string means none.
            content.bytes(departure.end.as_ref().map_or(&[], |end| &end[..]));
            &departure.tail
        }
        Record::Suspicion(suspicion) => {
            content.version(suspicion.version);
            content.id(suspicion.by);
            content.bytes(suspicion.signature.as_ref().map_or(&[], |signature| &signature[..]));
            &suspicion.tail
        }
        Record::Unknown(unknown) if unknown.kind <= SUSPICION_KIND => return,
        Record::Unknown(unknown) => {
            content.version(unknown.version);
            &unknown.body
        }
    };
    content.append_raw_bytes(&tail.0);

    if content.len() - age_field_len > max_len(kind) || Reader::new(&tail.0).remaining_items().is_err() {
        return;
    }

    if kind != REPORT_KIND {
        out.array_header(2);
        out.uint(kind);
    }
    out.bytes(content.as_bytes());
}

fn write_report<'a>(out: &mut Writer, report: &'a Report) -> &'a Body {
    // An authenticated report carries a hash chain link in place of its incarnation. The reader tells them apart by
    // their CBOR types.
    match &report.link {
        Some(ChainLink { link, mac }) => out.bytes(&[&link[..], mac].concat()),
        None => out.uint(report.version.incarnation),
    }
    out.uint(report.version.sequence);

    // The flag is written only if it is set. The reader recognises it as the only boolean here.
    if report.not_offered {
        out.bool(true);
    }
    out.uint(report.card);
    &report.quick
}

fn write_metadata<'a>(out: &mut Writer, metadata: &'a HostMetadata) -> &'a Body {
    out.version(metadata.version);
    // The signature block is optional. The reader recognises it as a byte string, since the name that follows is text.
    if let Some(signed) = &metadata.signed {
        out.bytes(&[&signed.key[..], &signed.base.to_be_bytes(), &signed.anchor, &signed.signature].concat());
    }

    out.text(metadata.name.as_str());
    out.address(metadata.endpoint.address);
    out.uint(metadata.endpoint.port);
    out.uint(metadata.endpoint.salt);
    out.uint(metadata.session.get());
    out.bytes(&metadata.key_ids);
    out.uint(metadata.interval.as_hundredths());
    out.bool(metadata.collector);

    out.array_header(metadata.more_addresses.len());
    for address in &metadata.more_addresses {
        out.address(*address);
    }
    &metadata.slow
}

/// Why peers would reject a metadata record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// The name, labels and addresses are too large together.
    #[error("the host's name, labels and addresses are too large ({0} bytes; maximum {METADATA_LEN_MAX})")]
    TooLong(usize),
    /// A value is outside its range, or a list is not sorted.
    #[error("a value in the host metadata is out of range")]
    OutOfRange,
}

/// Checks that peers will accept `metadata` with a signature and with the largest possible versions, session, salt and
/// metrics. Returns the spare bytes. A host checks this at startup, because later oversized metadata would silently not
/// be sent.
pub fn check_metadata(metadata: &HostMetadata) -> Result<usize, MetadataError> {
    let signed = OriginProof { key: [0; 32], base: u32::MAX, anchor: [0; 7], signature: [0; 64] };
    let session = SessionId::from_public_key(&signed.key);
    let mut largest_metadata =
        HostMetadata { version: Version::MAX, session, signed: Some(Box::new(signed)), ..metadata.clone() };
    largest_metadata.endpoint.salt = u32::MAX;
    largest_metadata.id = largest_metadata.endpoint.id();

    let mut content = Writer::default();
    content.id(largest_metadata.id);
    let body = write_metadata(&mut content, &largest_metadata);
    let len = content.len() + body.0.len() + METADATA_GROWTH_BYTES_MAX;
    if len > METADATA_LEN_MAX {
        return Err(MetadataError::TooLong(len));
    }

    let mut list = Writer::default();
    write(&mut list, &Aged { age: Age::default(), value: Record::Card(Box::new(largest_metadata)) });
    read(&mut Reader::new(list.as_bytes())).map(|_| METADATA_LEN_MAX - len).map_err(|_| MetadataError::OutOfRange)
}

/// Reads one element of a list of records.
pub(super) fn read(list: &mut Reader<'_>) -> Result<Aged<Record>, CborError> {
    let kind = if list.is_bytes() {
        REPORT_KIND
    } else {
        list.expect_array(2)?;
        match list.uint()? {
            // A report is always a bare byte string, so that each record has only one encoding.
            REPORT_KIND => return Err(CborError::Malformed),
            kind => kind,
        }
    };

    let mut content = Reader::new(list.bytes()?);
    let age: u32 = content.uint()?;
    if content.len() > max_len(kind) {
        return Err(CborError::OutOfRange);
    }

    let id = content.id()?;
    let value = match kind {
        REPORT_KIND => {
            let link = if content.is_bytes() { Some(read_hash_chain_link(&mut content)?) } else { None };
            // A report with a link carries no incarnation, so 0 stands in until the link is verified.
            let incarnation = if link.is_none() { content.uint()? } else { 0 };
            let version = Version { incarnation, sequence: content.uint()? };

            // The flag is omitted unless it is set.
            let is_unavailable = content.is_bool();
            if is_unavailable && !content.bool()? {
                return Err(CborError::Malformed);
            }

            let metadata_sequence = content.uint()?;
            Record::Report(Report {
                id,
                version,
                card: metadata_sequence,
                not_offered: is_unavailable,
                link,
                quick: read_body(content)?,
            })
        }
        METADATA_KIND => Record::Card(Box::new(read_metadata(id, content)?)),
        DEPARTURE_KIND => {
            let version = content.version()?;
            let end = read_optional_bytes(&mut content)?;
            Record::Departure(Departure { id, version, end, tail: read_body(content)? })
        }
        SUSPICION_KIND => {
            let version = content.version()?;
            let accuser = content.id()?;
            let signature = read_optional_bytes(&mut content)?.map(Box::new);
            Record::Suspicion(Suspicion { id, version, by: accuser, signature, tail: read_body(content)? })
        }
        kind => Record::Unknown(UnknownRecord { kind, id, version: content.version()?, body: read_body(content)? }),
    };
    Ok(Aged { age: Age::from_hundredths(age), value })
}

/// Reads exactly this many bytes, or nothing.
fn read_optional_bytes<const N: usize>(content: &mut Reader<'_>) -> Result<Option<[u8; N]>, CborError> {
    match content.bytes()? {
        [] => Ok(None),
        bytes => bytes.try_into().map(Some).map_err(|_| CborError::OutOfRange),
    }
}

/// Reads the link (7 bytes) and the MAC (2) with which a report proves its origin.
fn read_hash_chain_link(content: &mut Reader<'_>) -> Result<ChainLink, CborError> {
    let bytes: &[u8; 9] = content.bytes()?.try_into().map_err(|_| CborError::OutOfRange)?;
    let (link, mac) = bytes.split_first_chunk().ok_or(CborError::OutOfRange)?;
    Ok(ChainLink { link: *link, mac: mac.try_into().map_err(|_| CborError::OutOfRange)? })
}

/// Reads the key (32 bytes), the hash chain's first sequence number (4) and first link (7), and the signature (64).
fn read_host_key_and_signature(content: &mut Reader<'_>) -> Result<OriginProof, CborError> {
    let bytes: &[u8; 107] = content.bytes()?.try_into().map_err(|_| CborError::OutOfRange)?;
    let mut signed = OriginProof { key: [0; 32], base: 0, anchor: [0; 7], signature: [0; 64] };
    signed.key.copy_from_slice(&bytes[..32]);
    signed.base = bytes[32..36].iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte));
    signed.anchor.copy_from_slice(&bytes[36..43]);
    signed.signature.copy_from_slice(&bytes[43..]);
    Ok(signed)
}

fn read_metadata(id: NodeId, mut content: Reader<'_>) -> Result<HostMetadata, CborError> {
    let version = content.version()?;
    let signed = if content.is_bytes() { Some(Box::new(read_host_key_and_signature(&mut content)?)) } else { None };
    let name = content.name()?;
    let endpoint = Endpoint { address: content.address()?, port: content.port()?, salt: content.uint()? };
    let session = SessionId::new(content.uint()?).ok_or(CborError::OutOfRange)?;
    // A session that is derived from a key must come with that key.
    let session_matches_key = match &signed {
        Some(signed) => session == SessionId::from_public_key(&signed.key),
        None => !session.has_key(),
    };
    let key_ids = content.bytes()?.to_vec();
    let interval: u32 = content.uint()?;
    let collector = content.bool()?;
    let more_addresses = content.sorted_set(NETWORK_ADDRESSES_MAX, Reader::address)?;

    let is_valid_interval = (INTERVAL_MIN_HUNDREDTHS..=INTERVAL_MAX_HUNDREDTHS).contains(&interval);
    let has_duplicate_address = more_addresses.contains(&endpoint.address);
    if id != endpoint.id()
        || key_ids.len() > KEY_IDS_MAX
        || !is_valid_interval
        || has_duplicate_address
        || !session_matches_key
    {
        return Err(CborError::OutOfRange);
    }

    let interval = Age::from_hundredths(interval);
    let body = read_body(content)?;
    Ok(HostMetadata {
        id,
        version,
        name,
        endpoint,
        more_addresses,
        session,
        key_ids,
        interval,
        collector,
        signed,
        slow: body,
    })
}

fn read_body(mut content: Reader<'_>) -> Result<Body, CborError> {
    content.remaining_items().map(|bytes| Body(bytes.into()))
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::facts::{HostFacts, Load};

    fn encoded(age: u32, value: Record) -> Vec<u8> {
        let mut out = Writer::default();
        write(&mut out, &Aged { age: Age::from_hundredths(age), value });
        out.into_bytes()
    }

    #[test]
    fn encoded_report_has_expected_size() {
        let mut report = samples::report();
        assert_eq!(encoded(1_300, Record::Report(report.clone())).len(), 24);
        report.quick = Load { load1_hundredths: Some(1_600), memory_available_mib: Some(31_000) }.into();
        assert_eq!(encoded(1_300, Record::Report(report)).len(), 27);
    }

    #[test]
    fn absent_optional_fields_take_no_space() {
        let (report, metadata) = (samples::report(), samples::metadata());
        let len = |record: Record| encoded(0, record).len();
        let base_len = len(Record::Report(report.clone()));
        assert_eq!(len(Record::Report(Report { not_offered: true, ..report.clone() })), base_len + 1);
        // The proof replaces the incarnation, and the report's length needs one more byte once it exceeds 23.
        let link = Some(ChainLink { link: [7; 7], mac: [9; 2] });
        assert_eq!(len(Record::Report(Report { link, ..report })), base_len + 10 - 5 + 1);
        let signed = Some(Box::new(OriginProof { key: [1; 32], base: 1, anchor: [2; 7], signature: [3; 64] }));
        let base_len = len(Record::Card(Box::new(metadata.clone())));
        assert_eq!(len(Record::Card(Box::new(HostMetadata { signed, ..metadata }))), base_len + 109);
    }

    /// A record of `kind` that is `len` bytes long, excluding its age.
    fn record_with_len(kind: u32, len: usize) -> Record {
        let (report, metadata) = (samples::report(), samples::metadata());
        let (id, version, accuser) = (report.id, report.version, metadata.id);
        let record_with_body = |tail: Body| match kind {
            REPORT_KIND => Record::Report(Report { quick: tail, ..report.clone() }),
            METADATA_KIND => Record::Card(Box::new(HostMetadata { slow: tail, ..metadata.clone() })),
            DEPARTURE_KIND => Record::Departure(Departure { id, version, end: None, tail }),
            SUSPICION_KIND => Record::Suspicion(Suspicion { id, version, by: accuser, signature: None, tail }),
            kind => Record::Unknown(UnknownRecord { kind, id, version, body: tail }),
        };
        // Measure it with a one-byte tail, then pad the tail.
        let shortest = content_len(&record_with_body(Body([0].into())));
        record_with_body(Body(vec![0; 1 + len - shortest].into()))
    }

    fn content_len(record: &Record) -> usize {
        let bytes = encoded(0, record.clone());
        let mut list = Reader::new(&bytes);
        if !list.is_bytes() {
            list.expect_array(2).unwrap();
            list.uint::<u32>().unwrap();
        }
        list.bytes().unwrap().len() - 1
    }

    #[track_caller]
    fn assert_size_limit(kind: u32, max: usize) {
        for age in [0, u32::MAX] {
            let bytes = encoded(age, record_with_len(kind, max));
            assert!(!bytes.is_empty(), "kind {kind}: {max} bytes are sent");
            read(&mut Reader::new(&bytes)).unwrap();
        }
        assert!(encoded(0, record_with_len(kind, max + 1)).is_empty(), "kind {kind}: longer records are not sent");
        // The same record from an encoder that ignores the limit.
        let bytes = encoded(0, record_with_len(kind, max));
        let mut list = Reader::new(&bytes);
        let mut longer = Writer::default();
        if kind != REPORT_KIND {
            list.expect_array(2).unwrap();
            longer.array_header(2);
            longer.uint(list.uint::<u32>().unwrap());
        }
        longer.bytes(&[list.bytes().unwrap(), &[0]].concat());
        assert_eq!(read(&mut Reader::new(longer.as_bytes())), Err(CborError::OutOfRange), "kind {kind}: too long");
    }

    #[test]
    fn age_field_does_not_count_toward_record_size_limit() {
        for kind in [REPORT_KIND, DEPARTURE_KIND, SUSPICION_KIND] {
            assert_size_limit(kind, 240);
        }
        for kind in [METADATA_KIND, 4, u32::MAX] {
            assert_size_limit(kind, 600);
        }
    }

    #[test]
    fn invalid_records_are_not_encoded() {
        let report = samples::report();
        let (id, version) = (report.id, report.version);
        for tail in [vec![0xff], vec![0x18, 0x01], vec![0xf9, 0x7e, 0x00], vec![0x82, 0x01]] {
            let body = Body(tail.into());
            assert!(encoded(0, Record::Report(Report { quick: body, ..report.clone() })).is_empty());
        }
        for kind in REPORT_KIND..=SUSPICION_KIND {
            assert!(encoded(0, Record::Unknown(UnknownRecord { kind, id, version, body: Body::default() })).is_empty());
        }
    }

    #[test]
    fn metadata_check_rejects_oversized_or_unsorted_data() {
        assert!(check_metadata(&samples::metadata()).is_ok_and(|spare| spare > 0));
        let long = HostMetadata { name: "n".repeat(253).parse().unwrap(), ..samples::metadata() };
        assert!(check_metadata(&long).is_ok());
        let labels = (0..8).map(|key| format!("{key}={}", "v".repeat(20)).parse().unwrap()).collect();
        let too_long =
            HostMetadata { slow: HostFacts { labels, ..samples::metadata_facts() }.encode_metadata(), ..long };
        assert!(matches!(check_metadata(&too_long), Err(MetadataError::TooLong(len)) if len > METADATA_LEN_MAX));
        let mut unsorted = samples::metadata();
        unsorted.more_addresses.reverse();
        assert_eq!(check_metadata(&unsorted), Err(MetadataError::OutOfRange));
    }
}
