//! Encodes gossip messages, `[kind, fields…]`, which form the plaintext of an encrypted datagram.

use crate::model::{Age, Aged, BackfillMessage, Inquiry, KnownVersion, Message, NodeId, Record, Urgency, Verdict};

use super::limits::{GROUP_BITS_MAX, PLAINTEXT_LEN_MAX};
use super::split::{ListFormat, split};
use super::{claim, job_list, record};
use crate::model::cbor::check_unique;
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::job_list::JobListMessage;

pub use super::record::{MetadataError, check_metadata};

/// Why a message cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// It is not canonical CBOR of the expected shape, or has trailing bytes.
    #[error("malformed message")]
    Malformed,
    /// A value is outside its range, or a list is longer than its limit.
    #[error("a value is out of range")]
    OutOfRange,
    /// A message kind that this version does not know.
    #[error("unknown message type from a newer version")]
    UnknownKind,
}

impl From<CborError> for DecodeError {
    fn from(error: CborError) -> Self {
        match error {
            CborError::Malformed => Self::Malformed,
            CborError::OutOfRange => Self::OutOfRange,
        }
    }
}

/// The wire codes of the message types. They are never reused.
mod kind {
    pub const RECORDS_TO_RELAY_CODE: u64 = 0;
    pub const RECORD_BATCH_CODE: u64 = 1;
    pub const REQUESTED_RECORDS_CODE: u64 = 2;
    pub const REQUEST_REPORTS_CODE: u64 = 3;
    pub const METADATA_HASH_CODE: u64 = 4;
    pub const DIGESTS_MATCH_CODE: u64 = 5;
    pub const BUSY_CODE: u64 = 6;
    pub const BUCKET_HASHES_CODE: u64 = 7;
    pub const REQUEST_METADATA_RANGE_CODE: u64 = 8;
    pub const REQUEST_METADATA_CODE: u64 = 9;
    pub const HEARTBEAT_CODE: u64 = 10;
    pub const PING_CODE: u64 = 11;
    pub const PONG_CODE: u64 = 12;
    pub const INDIRECT_PROBE_REQUEST_CODE: u64 = 13;
    pub const INDIRECT_PROBE_RESULT_CODE: u64 = 14;
    pub const RECEIVER_RECORD_VERSION_CODE: u64 = 15;
    /// [`super::super::notice`]
    pub const HIGHEST_COUNTER_NOTICE_CODE: u64 = 16;
    /// A claim without its job, which no release since 4.0.0 sends.
    pub const RETIRED_CLAIM_CODE: u64 = 17;
    pub const WAKE_UP_CODE: u64 = 18;
    pub const BACKFILL_REQUEST_CODE: u64 = 19;
    pub const BACKFILL_REPLY_CODE: u64 = 20;
    pub const DETAILED_CLAIMS_CODE: u64 = 21;
    pub const DETAILED_ANSWERS_CODE: u64 = 22;
    pub const JOB_LIST_REQUEST_CODE: u64 = 23;
    pub const JOB_LIST_CHUNK_CODE: u64 = 24;
    /// The highest code that this version knows.
    pub const HIGHEST_KNOWN_CODE: u64 = JOB_LIST_CHUNK_CODE;
}

/// Encodes `message` as one or more plaintexts of at most `max` bytes each. Long lists are split, in order, over
/// several messages of the same type; a message without records becomes exactly one. Adjacent records of one host stay
/// together if they fit.
///
/// Records that every receiver would reject are omitted: those above their size limit or with a non-canonical body. So
/// is a single record longer than `max`, which cannot happen if `max` is at least [`super::limits::PLAINTEXT_LEN_MIN`].
#[must_use]
pub fn encode(message: &Message, max: usize) -> Vec<Vec<u8>> {
    match message {
        Message::Handover { bits, urgency, records } => {
            let head = start_message(3, kind::RECORDS_TO_RELAY_CODE, |out| {
                out.uint(*bits);
                out.uint(urgency_code(*urgency));
            });
            encode_list(head, max, records, RECORD_LIST_FORMAT)
        }
        Message::Bundle { records } => {
            encode_list(start_message(1, kind::RECORD_BATCH_CODE, |_| {}), max, records, RECORD_LIST_FORMAT)
        }
        Message::Found { records } => {
            encode_list(start_message(1, kind::REQUESTED_RECORDS_CODE, |_| {}), max, records, RECORD_LIST_FORMAT)
        }
        Message::Look { known } => {
            encode_list(start_message(1, kind::REQUEST_REPORTS_CODE, |_| {}), max, known, VERSION_LIST_FORMAT)
        }
        Message::WantCards { ids } => {
            encode_list(start_message(1, kind::REQUEST_METADATA_CODE, |_| {}), max, ids, ID_LIST_FORMAT)
        }
        Message::AskCards { from, to, known } => encode_range_requests(*from, *to, known, max),
        Message::CardHash { hash, confirm } => encode_as_single_datagram(2, kind::METADATA_HASH_CODE, |out| {
            out.uint(*hash);
            out.bool(*confirm);
        }),
        Message::Agree => encode_as_single_datagram(0, kind::DIGESTS_MATCH_CODE, |_| {}),
        Message::Busy => encode_as_single_datagram(0, kind::BUSY_CODE, |_| {}),
        Message::Buckets { hashes } => encode_as_single_datagram(1, kind::BUCKET_HASHES_CODE, |out| {
            let bytes: Vec<u8> = hashes.iter().flat_map(|hash| hash.to_be_bytes()).collect();
            out.bytes(&bytes);
        }),
        Message::Heartbeat => encode_as_single_datagram(0, kind::HEARTBEAT_CODE, |_| {}),
        Message::Ping { token } => encode_as_single_datagram(1, kind::PING_CODE, |out| out.uint(*token)),
        Message::Pong { token } => encode_as_single_datagram(1, kind::PONG_CODE, |out| out.uint(*token)),
        Message::Inquire(Inquiry { token, suspect, silence }) => encode_probe_request(*token, *suspect, *silence),
        Message::RequestPing { token, target } => encode_probe_request(*token, *target, Age::default()),
        Message::Answer { token, verdict: probe_result } => {
            encode_as_single_datagram(2, kind::INDIRECT_PROBE_RESULT_CODE, |out| {
                out.uint(*token);
                out.uint(probe_result_code(*probe_result));
            })
        }
        Message::YourVersion { version } => {
            encode_as_single_datagram(2, kind::RECEIVER_RECORD_VERSION_CODE, |out| out.version(*version))
        }
        Message::WakeUp(id) => encode_as_single_datagram(3, kind::WAKE_UP_CODE, |out| claim::write_wake_up(out, *id)),
        Message::DetailedClaims(claims) => {
            encode_list(start_message(1, kind::DETAILED_CLAIMS_CODE, |_| {}), max, claims, claim::CLAIM_LIST_FORMAT)
        }
        Message::DetailedAnswers(answers) => {
            encode_list(start_message(1, kind::DETAILED_ANSWERS_CODE, |_| {}), max, answers, claim::ANSWER_LIST_FORMAT)
        }
        Message::JobList(JobListMessage::Request(request)) => {
            encode_as_single_datagram(job_list::REQUEST_FIELD_COUNT, kind::JOB_LIST_REQUEST_CODE, |out| {
                job_list::write_request(out, request)
            })
        }
        Message::JobList(JobListMessage::Reply(chunk)) => {
            encode_as_single_datagram(job_list::CHUNK_FIELD_COUNT, kind::JOB_LIST_CHUNK_CODE, |out| {
                job_list::write_chunk(out, chunk)
            })
        }
        Message::Past(BackfillMessage::Asked(bytes)) => {
            encode_as_single_datagram(1, kind::BACKFILL_REQUEST_CODE, |out| out.bytes(bytes))
        }
        Message::Past(BackfillMessage::Told(bytes)) => {
            encode_as_single_datagram(1, kind::BACKFILL_REPLY_CODE, |out| out.bytes(bytes))
        }
    }
}

/// Decodes one plaintext. All of `bytes` is consumed, and encoding the result gives the same bytes.
pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
    if bytes.len() > PLAINTEXT_LEN_MAX {
        return Err(DecodeError::OutOfRange);
    }

    let mut reader = Reader::new(bytes);
    let fields = reader.array_header()?.checked_sub(1).ok_or(DecodeError::Malformed)?;
    let kind: u64 = reader.uint()?;

    let reader = &mut reader;
    let message = match (kind, fields) {
        (kind::RECORDS_TO_RELAY_CODE, 3) => Message::Handover {
            bits: read_group_prefix_bits(reader)?,
            urgency: read_urgency(reader)?,
            records: read_records(reader)?,
        },
        (kind::RECORD_BATCH_CODE, 1) => Message::Bundle { records: read_records(reader)? },
        (kind::REQUESTED_RECORDS_CODE, 1) => Message::Found { records: read_records(reader)? },
        (kind::REQUEST_REPORTS_CODE, 1) => Message::Look { known: read_known_version_set(reader)? },
        (kind::METADATA_HASH_CODE, 2) => Message::CardHash { hash: reader.uint()?, confirm: reader.bool()? },
        (kind::DIGESTS_MATCH_CODE, 0) => Message::Agree,
        (kind::BUSY_CODE, 0) => Message::Busy,
        (kind::BUCKET_HASHES_CODE, 1) => Message::Buckets { hashes: read_bucket_hashes(reader)? },
        (kind::REQUEST_METADATA_RANGE_CODE, 3) => read_range_request(reader)?,
        (kind::REQUEST_METADATA_CODE, 1) => Message::WantCards { ids: read_ids(reader)? },
        (kind::HEARTBEAT_CODE, 0) => Message::Heartbeat,
        (kind::PING_CODE, 1) => Message::Ping { token: reader.uint()? },
        (kind::PONG_CODE, 1) => Message::Pong { token: reader.uint()? },
        (kind::INDIRECT_PROBE_REQUEST_CODE, 3) => read_probe_request(reader)?,
        (kind::INDIRECT_PROBE_RESULT_CODE, 2) => {
            Message::Answer { token: reader.uint()?, verdict: read_probe_result(reader)? }
        }
        (kind::RECEIVER_RECORD_VERSION_CODE, 2) => Message::YourVersion { version: reader.version()? },
        (kind::WAKE_UP_CODE, 3) => Message::WakeUp(claim::read_wake_up(reader)?),
        (kind::DETAILED_CLAIMS_CODE, 1) => {
            Message::DetailedClaims(reader.bounded_list(PLAINTEXT_LEN_MAX, claim::read_detailed_claim)?)
        }
        (kind::DETAILED_ANSWERS_CODE, 1) => {
            Message::DetailedAnswers(reader.bounded_list(PLAINTEXT_LEN_MAX, claim::read_detailed_answer)?)
        }
        (kind::JOB_LIST_REQUEST_CODE, job_list::REQUEST_FIELD_COUNT) => {
            Message::JobList(JobListMessage::Request(job_list::read_request(reader)?))
        }
        (kind::JOB_LIST_CHUNK_CODE, job_list::CHUNK_FIELD_COUNT) => {
            Message::JobList(JobListMessage::Reply(job_list::read_chunk(reader)?))
        }
        (kind::BACKFILL_REQUEST_CODE, 1) => Message::Past(BackfillMessage::Asked(reader.bytes()?.into())),
        (kind::BACKFILL_REPLY_CODE, 1) => Message::Past(BackfillMessage::Told(reader.bytes()?.into())),
        // A replay notice is not a `Message`; `wire::notice` decodes it.
        (kind::HIGHEST_COUNTER_NOTICE_CODE | kind::RETIRED_CLAIM_CODE, _) => return Err(DecodeError::UnknownKind),
        (kind, _) if kind > kind::HIGHEST_KNOWN_CODE => return Err(DecodeError::UnknownKind),
        _ => return Err(DecodeError::Malformed),
    };

    if !reader.is_empty() {
        return Err(DecodeError::Malformed);
    }
    if has_unique_encoding(&message) {
        return Ok(message);
    }

    // Re-encode and compare, which rejects any other non-canonical encoding.
    match encode(&message, PLAINTEXT_LEN_MAX).as_slice() {
        [reencoded] if reencoded == bytes => Ok(message),
        _ => Err(DecodeError::Malformed),
    }
}

/// Whether `decode` can skip re-encoding `message` to check it. That holds for heartbeats and lists of reports, which
/// are nearly all traffic, because their readers accept only one encoding.
fn has_unique_encoding(message: &Message) -> bool {
    if let Message::Handover { records, .. } | Message::Bundle { records } = message {
        return records.iter().all(|record| matches!(record.value, Record::Report(_)));
    }
    matches!(message, Message::Heartbeat)
}

/// Writes the head of a message with `fields` fields, followed by those that `write` writes.
fn start_message(fields: usize, kind: u64, write: impl FnOnce(&mut Writer)) -> Writer {
    let mut out = Writer::with_capacity(super::split::RECORD_BUFFER_BYTES);
    out.array_header(1 + fields);
    out.uint(kind);
    write(&mut out);
    out
}

fn encode_as_single_datagram(fields: usize, kind: u64, write: impl FnOnce(&mut Writer)) -> Vec<Vec<u8>> {
    vec![start_message(fields, kind, write).into_bytes()]
}

fn encode_probe_request(token: u32, host: NodeId, silence: Age) -> Vec<Vec<u8>> {
    encode_as_single_datagram(3, kind::INDIRECT_PROBE_REQUEST_CODE, |out| {
        out.uint(token);
        out.id(host);
        out.uint(silence.as_hundredths());
    })
}

/// A request for a ping has the form of an inquiry with a silence of zero.
fn read_probe_request(reader: &mut Reader<'_>) -> Result<Message, CborError> {
    let token = reader.uint()?;
    let host = reader.id()?;
    Ok(match reader.uint()? {
        0 => Message::RequestPing { token, target: host },
        hundredths => Message::Inquire(Inquiry { token, suspect: host, silence: Age::from_hundredths(hundredths) }),
    })
}

/// Writes `head` and a list of `items`, split over as many messages as necessary.
fn encode_list<T>(head: Writer, max: usize, items: &[T], list_format: ListFormat<T>) -> Vec<Vec<u8>> {
    let parts = split(items, max.saturating_sub(head.len()), list_format);
    parts.into_iter().map(|part| [head.as_bytes(), &part.encoded_array].concat()).collect()
}

/// Splits a request for the ids `from..=to` into requests for consecutive subranges, each of which fits `max` bytes and
/// lists its own part of `known`.
fn encode_range_requests(from: NodeId, to: NodeId, known: &[KnownVersion], max: usize) -> Vec<Vec<u8>> {
    let head = |from: NodeId, to: NodeId| {
        start_message(3, kind::REQUEST_METADATA_RANGE_CODE, |out| {
            out.id(from);
            out.id(to);
        })
    };
    let parts = split(known, max.saturating_sub(head(from, to).len()), VERSION_LIST_FORMAT);

    let mut start = from;
    let mut requests = Vec::with_capacity(parts.len());
    for part in parts {
        let end = if part.end == known.len() { to } else { known[part.end - 1].id };
        requests.push([head(start, end).as_bytes(), &part.encoded_array].concat());
        start = next_id(end);
    }
    requests
}

/// Keep a host's records together: its metadata may be old, and only the accompanying report shows that the host is alive.
const RECORD_LIST_FORMAT: ListFormat<Aged<Record>> =
    ListFormat { write: record::write, keep_together: |previous, next| previous.value.id() == next.value.id() };

const VERSION_LIST_FORMAT: ListFormat<KnownVersion> =
    ListFormat { write: write_known_version, keep_together: |_, _| false };

const ID_LIST_FORMAT: ListFormat<NodeId> = ListFormat { write: |out, id| out.id(*id), keep_together: |_, _| false };

/// The id after `id`. The highest id is returned unchanged.
fn next_id(id: NodeId) -> NodeId {
    let next = (id.as_u64() + 1).min((1 << 48) - 1).to_be_bytes();
    let mut bytes = [0; 6];
    bytes.copy_from_slice(&next[2..]);
    NodeId::from_bytes(bytes)
}

fn write_known_version(out: &mut Writer, known: &KnownVersion) {
    out.array_header(3);
    out.id(known.id);
    out.version(known.version);
}

fn read_known_version(reader: &mut Reader<'_>) -> Result<KnownVersion, CborError> {
    reader.expect_array(3)?;
    let id = reader.id()?;
    Ok(KnownVersion { id, version: reader.version()? })
}

// No list needs a limit of its own: each element is at least a byte, and PLAINTEXT_LEN_MAX bounds those.

fn read_records(reader: &mut Reader<'_>) -> Result<Vec<Aged<Record>>, CborError> {
    reader.bounded_list(PLAINTEXT_LEN_MAX, record::read)
}

fn read_known_version_set(reader: &mut Reader<'_>) -> Result<Vec<KnownVersion>, CborError> {
    let known = reader.bounded_list(PLAINTEXT_LEN_MAX, read_known_version)?;
    check_unique(known.iter().map(|known| known.id))?;
    Ok(known)
}

fn read_ids(reader: &mut Reader<'_>) -> Result<Vec<NodeId>, CborError> {
    let ids = reader.bounded_list(PLAINTEXT_LEN_MAX, Reader::id)?;
    check_unique(ids.iter().copied())?;
    Ok(ids)
}

fn read_range_request(reader: &mut Reader<'_>) -> Result<Message, CborError> {
    let from = reader.id()?;
    let to = reader.id()?;
    let known = reader.bounded_list(PLAINTEXT_LEN_MAX, read_known_version)?;

    let is_ascending = known.array_windows().all(|[entry, next]| entry.id < next.id);
    let are_ids_in_range = known.iter().all(|known| (from..=to).contains(&known.id));
    if from <= to && is_ascending && are_ids_in_range {
        Ok(Message::AskCards { from, to, known })
    } else {
        Err(CborError::OutOfRange)
    }
}

fn read_group_prefix_bits(reader: &mut Reader<'_>) -> Result<u8, CborError> {
    let bits = reader.uint()?;
    if bits <= GROUP_BITS_MAX { Ok(bits) } else { Err(CborError::OutOfRange) }
}

fn read_bucket_hashes(reader: &mut Reader<'_>) -> Result<Vec<u32>, CborError> {
    let bytes = reader.bytes()?;
    if bytes.len() != 4 * Message::BUCKETS {
        return Err(CborError::OutOfRange);
    }
    Ok(bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect())
}

fn urgency_code(urgency: Urgency) -> u8 {
    match urgency {
        Urgency::Routine => 0,
        Urgency::Urgent => 1,
    }
}

fn read_urgency(reader: &mut Reader<'_>) -> Result<Urgency, CborError> {
    match reader.uint::<u64>()? {
        0 => Ok(Urgency::Routine),
        1 => Ok(Urgency::Urgent),
        _ => Err(CborError::OutOfRange),
    }
}

fn probe_result_code(probe_result: Verdict) -> u8 {
    match probe_result {
        Verdict::Alive => 0,
        Verdict::Silent => 1,
    }
}

fn read_probe_result(reader: &mut Reader<'_>) -> Result<Verdict, CborError> {
    match reader.uint::<u64>()? {
        0 => Ok(Verdict::Alive),
        1 => Ok(Verdict::Silent),
        _ => Err(CborError::OutOfRange),
    }
}

#[cfg(test)]
mod tests {
    use super::super::limits::{
        ANNOUNCEMENT_LEN_MAX, DATAGRAM_LEN_MIN, ENCRYPTION_OVERHEAD, METADATA_LEN_MAX, PLAINTEXT_LEN_MIN,
        REPORT_LEN_MAX,
    };
    use super::super::samples::{self, id, known_versions_for_ids, record_batch_message};
    use super::*;
    use crate::facts::{HostFacts, Load};
    use crate::model::{
        Body, ChainLink, Endpoint, HostMetadata, OptionalFacts, OriginProof, Report, SessionId, UnknownRecord, Version,
    };

    #[test]
    fn empty_message_encodes_to_one_datagram() {
        for message in [
            record_batch_message(Vec::new()),
            Message::Look { known: Vec::new() },
            Message::WantCards { ids: Vec::new() },
        ] {
            let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
            assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));
        }
        // This holds even if all its records are omitted.
        let invalid = Report { quick: Body([0xff].into()), ..samples::report() };
        let plaintexts = encode(&record_batch_message(vec![Record::Report(invalid)]), PLAINTEXT_LEN_MIN);
        assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(record_batch_message(Vec::new()))));
    }

    #[test]
    fn long_id_list_splits_into_fewest_datagrams() {
        let ids: Vec<NodeId> = (0..400).map(id).collect();
        let plaintexts = encode(&Message::WantCards { ids }, PLAINTEXT_LEN_MIN);
        // [9, list] takes 2 bytes, the list's own head 2, and each id 7.
        let ids_per_plaintext = (PLAINTEXT_LEN_MIN - 4) / 7;
        let counts: Vec<usize> = plaintexts.iter().map(|plaintext| (plaintext.len() - 4) / 7).collect();
        assert_eq!(counts, [ids_per_plaintext, ids_per_plaintext, 400 - 2 * ids_per_plaintext]);
    }

    #[test]
    fn metadata_and_report_share_a_datagram() {
        let host_records = |host: u8| {
            let endpoint = Endpoint { address: [192, 0, 2, host].into(), ..samples::metadata().endpoint };
            let metadata = HostMetadata { id: endpoint.id(), endpoint, ..samples::metadata() };
            [Record::Card(Box::new(metadata)), Record::Report(Report { id: endpoint.id(), ..samples::report() })]
        };
        let message = record_batch_message((1..=40).flat_map(host_records).collect());
        let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
        for plaintext in &plaintexts {
            let Ok(Message::Bundle { records }) = decode(plaintext) else { panic!("expected a bundle") };
            assert!(records.chunks(2).all(|pair| pair.len() == 2 && pair[0].value.id() == pair[1].value.id()));
        }
        // Six hosts of just over 150 bytes each fit in 968 bytes.
        assert_eq!(plaintexts.len(), 40usize.div_ceil(6));
    }

    #[test]
    fn oversized_record_batch_splits_into_several_datagrams() {
        let unknown = |kind| UnknownRecord { kind, id: id(1), version: Version::MAX, body: Body(vec![0; 500].into()) };
        let message = record_batch_message((4..7).map(|kind| Record::Unknown(unknown(kind))).collect());
        let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
        assert_eq!(plaintexts.len(), 3);
    }

    #[test]
    fn unsplittable_messages_fit_smallest_datagram() {
        // Id and version take 7 + 9 + 5 bytes of it.
        let body = Body(vec![0; METADATA_LEN_MAX - 21].into());
        let largest = Record::Unknown(UnknownRecord { kind: u32::MAX, id: id(1), version: Version::MAX, body });
        let records = vec![Aged { age: Age::from_hundredths(u32::MAX), value: largest }];
        let message = Message::Handover { bits: 48, urgency: Urgency::Urgent, records };
        let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
        assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));

        let unsplittable = [
            Message::Buckets { hashes: vec![u32::MAX; Message::BUCKETS] },
            Message::CardHash { hash: u64::MAX, confirm: true },
            Message::Inquire(Inquiry { token: u32::MAX, suspect: id(1), silence: Age::from_hundredths(u32::MAX) }),
            Message::AskCards {
                from: id(0),
                to: id(99),
                known: known_versions_for_ids(0..Message::REQUESTED_HOSTS_MAX as u64),
            },
        ];
        for message in unsplittable {
            let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
            assert!(plaintexts.len() == 1 && plaintexts[0].len() <= PLAINTEXT_LEN_MIN, "{message:?}");
        }
    }

    /// Whatever later versions add, a new host's metadata and report fit one datagram of the smallest size.
    #[test]
    fn largest_metadata_and_report_fit_in_900_bytes() {
        let padded_record = |mut record: Record, len: usize| {
            let set_padding = |record: &mut Record, bytes: &[u8]| {
                let mut optional = OptionalFacts::default();
                optional.put(u32::MAX, bytes);
                match record {
                    Record::Report(report) => {
                        let load = Load { load1_hundredths: Some(u32::MAX), memory_available_mib: Some(u32::MAX) };
                        report.quick =
                            HostFacts { load, report_facts: optional, ..HostFacts::default() }.encode_report();
                    }
                    Record::Card(metadata) => {
                        metadata.slow =
                            HostFacts { metadata_facts: optional, ..samples::metadata_facts() }.encode_metadata()
                    }
                    _ => unreachable!("expected a report or metadata"),
                }
            };
            let content_len = |record: &Record| {
                let aged = Aged { age: Age::default(), value: record.clone() };
                let plaintext = encode(&Message::Bundle { records: vec![aged] }, PLAINTEXT_LEN_MAX).remove(0);
                let mut reader = Reader::new(&plaintext);
                (reader.array_header(), reader.uint::<u8>(), reader.array_header()).0.unwrap();
                if !reader.is_bytes() {
                    (reader.array_header(), reader.uint::<u8>()).0.unwrap();
                }
                reader.bytes().unwrap().len() - 1
            };
            // Its length field has as many bytes as that of the whole message.
            let initial_padding = len / 2 - 20;
            set_padding(&mut record, &vec![0; initial_padding]);
            let bytes = vec![0; initial_padding + len - content_len(&record)];
            set_padding(&mut record, &bytes);
            assert_eq!(content_len(&record), len);
            Aged { age: Age::from_hundredths(u32::MAX), value: record }
        };
        let signed = Some(Box::new(OriginProof { key: [1; 32], base: u32::MAX, anchor: [2; 7], signature: [3; 64] }));
        let link = Some(ChainLink { link: [4; 7], mac: [5; 2] });
        let metadata = Record::Card(Box::new(HostMetadata {
            signed,
            session: SessionId::from_public_key(&[1; 32]),
            ..samples::metadata()
        }));
        let report = Record::Report(Report {
            link,
            not_offered: true,
            version: Version { incarnation: 0, sequence: u32::MAX },
            ..samples::report()
        });
        let records = vec![padded_record(metadata, METADATA_LEN_MAX), padded_record(report, REPORT_LEN_MAX)];
        let message = Message::Handover { bits: 48, urgency: Urgency::Urgent, records };
        let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
        assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));
        let encrypted_len = plaintexts[0].len() + ENCRYPTION_OVERHEAD;
        assert!(
            encrypted_len <= ANNOUNCEMENT_LEN_MAX && ANNOUNCEMENT_LEN_MAX < DATAGRAM_LEN_MIN,
            "{encrypted_len} bytes"
        );
    }

    #[test]
    fn long_id_range_splits_into_adjacent_ranges() {
        let (from, to) = (id(10), NodeId::from_bytes([0xff; 6]));
        let all_known = known_versions_for_ids((0..100).map(|number| 2 * number + 10));
        let requests = encode(&Message::AskCards { from, to, known: all_known.clone() }, PLAINTEXT_LEN_MIN);
        let mut next = from;
        let mut requested = Vec::new();
        for request in &requests {
            let Ok(Message::AskCards { from, to, known }) = decode(request) else { panic!("expected a range request") };
            assert_eq!(from, next);
            next = next_id(to);
            requested.extend(known);
        }
        assert_eq!((requests.len() > 1, next, requested), (true, to, all_known));
    }
}
