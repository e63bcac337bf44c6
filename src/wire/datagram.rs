//! Encodes gossip messages, `[kind, fields…]`, which form the plaintext of an encrypted datagram.

use crate::model::{Age, Aged, Inquiry, Known, Message, NodeId, PastTalk, Record, Urgency, Verdict};

use super::limits::{GROUP_BITS_MAX, PLAINTEXT_MAX};
use super::split::{Elements, split};
use super::{claim, record};
use crate::model::cbor::check_unique;
use crate::model::cbor::{Fault, Reader, Writer};

pub use super::record::{CardError, check_card};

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

impl From<Fault> for DecodeError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Malformed => Self::Malformed,
            Fault::OutOfRange => Self::OutOfRange,
        }
    }
}

/// The wire codes of the message types. They are never reused.
mod kind {
    pub const HANDOVER: u64 = 0;
    pub const BUNDLE: u64 = 1;
    pub const FOUND: u64 = 2;
    pub const LOOK: u64 = 3;
    pub const CARD_HASH: u64 = 4;
    pub const AGREE: u64 = 5;
    pub const BUSY: u64 = 6;
    pub const BUCKETS: u64 = 7;
    pub const ASK_CARDS: u64 = 8;
    pub const WANT_CARDS: u64 = 9;
    pub const HEARTBEAT: u64 = 10;
    pub const PING: u64 = 11;
    pub const PONG: u64 = 12;
    pub const INQUIRE: u64 = 13;
    pub const ANSWER: u64 = 14;
    pub const YOUR_VERSION: u64 = 15;
    /// [`super::super::notice`]
    pub const NOTICE: u64 = 16;
    pub const CLAIM: u64 = 17;
    pub const CLAIMED: u64 = 18;
    pub const ASK_PAST: u64 = 19;
    pub const TELL_PAST: u64 = 20;
}

/// Encodes `message` as one or more plaintexts of at most `max` bytes each. Long lists are split, in order, over
/// several messages of the same type; a message without records becomes exactly one. Adjacent records of one host stay
/// together if they fit.
///
/// Records that every receiver would reject are omitted: those above their size limit or with a non-canonical body. So
/// is a single record longer than `max`, which cannot happen if `max` is at least [`super::limits::PLAINTEXT_MIN`].
#[must_use]
pub fn encode(message: &Message, max: usize) -> Vec<Vec<u8>> {
    match message {
        Message::Handover { bits, urgency, records } => {
            let head = message_of(3, kind::HANDOVER, |out| {
                out.uint(*bits);
                out.uint(urgency_number(*urgency));
            });
            listed(head, max, records, RECORDS)
        }
        Message::Bundle { records } => listed(message_of(1, kind::BUNDLE, |_| {}), max, records, RECORDS),
        Message::Found { records } => listed(message_of(1, kind::FOUND, |_| {}), max, records, RECORDS),
        Message::Look { known } => listed(message_of(1, kind::LOOK, |_| {}), max, known, KNOWN),
        Message::WantCards { ids } => listed(message_of(1, kind::WANT_CARDS, |_| {}), max, ids, IDS),
        Message::AskCards { from, to, known } => ask_cards(*from, *to, known, max),
        Message::CardHash { hash, confirm } => single(2, kind::CARD_HASH, |out| {
            out.uint(*hash);
            out.bool(*confirm);
        }),
        Message::Agree => single(0, kind::AGREE, |_| {}),
        Message::Busy => single(0, kind::BUSY, |_| {}),
        Message::Buckets { hashes } => single(1, kind::BUCKETS, |out| {
            let bytes: Vec<u8> = hashes.iter().flat_map(|hash| hash.to_be_bytes()).collect();
            out.bytes(&bytes);
        }),
        Message::Heartbeat => single(0, kind::HEARTBEAT, |_| {}),
        Message::Ping { token } => single(1, kind::PING, |out| out.uint(*token)),
        Message::Pong { token } => single(1, kind::PONG, |out| out.uint(*token)),
        Message::Inquire(inquiry) => single(3, kind::INQUIRE, |out| {
            out.uint(inquiry.token);
            out.id(inquiry.suspect);
            out.uint(inquiry.silence.as_hundredths());
        }),
        Message::Answer { token, verdict } => single(2, kind::ANSWER, |out| {
            out.uint(*token);
            out.uint(verdict_number(*verdict));
        }),
        Message::YourVersion { version } => single(2, kind::YOUR_VERSION, |out| out.version(*version)),
        Message::Claim(wanted) => single(4, kind::CLAIM, |out| claim::write(out, wanted)),
        Message::Claimed { request, answer } => single(3, kind::CLAIMED, |out| {
            out.uint(*request);
            claim::write_answer(out, Some(*answer));
        }),
        Message::Past(PastTalk::Asked(bytes)) => single(1, kind::ASK_PAST, |out| out.bytes(bytes)),
        Message::Past(PastTalk::Told(bytes)) => single(1, kind::TELL_PAST, |out| out.bytes(bytes)),
    }
}

/// Decodes one plaintext. All of `bytes` is consumed, and encoding the result gives the same bytes.
pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
    if bytes.len() > PLAINTEXT_MAX {
        return Err(DecodeError::OutOfRange);
    }
    let mut reader = Reader::new(bytes);
    let fields = reader.array()?.checked_sub(1).ok_or(DecodeError::Malformed)?;
    let kind: u64 = reader.uint()?;
    let reader = &mut reader;
    let message = match (kind, fields) {
        (kind::HANDOVER, 3) => Message::Handover {
            bits: read_bits(reader)?,
            urgency: read_urgency(reader)?,
            records: read_records(reader)?,
        },
        (kind::BUNDLE, 1) => Message::Bundle { records: read_records(reader)? },
        (kind::FOUND, 1) => Message::Found { records: read_records(reader)? },
        (kind::LOOK, 1) => Message::Look { known: read_known_set(reader)? },
        (kind::CARD_HASH, 2) => Message::CardHash { hash: reader.uint()?, confirm: reader.bool()? },
        (kind::AGREE, 0) => Message::Agree,
        (kind::BUSY, 0) => Message::Busy,
        (kind::BUCKETS, 1) => Message::Buckets { hashes: read_buckets(reader)? },
        (kind::ASK_CARDS, 3) => read_stretch(reader)?,
        (kind::WANT_CARDS, 1) => Message::WantCards { ids: read_ids(reader)? },
        (kind::HEARTBEAT, 0) => Message::Heartbeat,
        (kind::PING, 1) => Message::Ping { token: reader.uint()? },
        (kind::PONG, 1) => Message::Pong { token: reader.uint()? },
        (kind::INQUIRE, 3) => {
            let (token, suspect) = (reader.uint()?, reader.id()?);
            Message::Inquire(Inquiry { token, suspect, silence: Age::from_hundredths(reader.uint()?) })
        }
        (kind::ANSWER, 2) => Message::Answer { token: reader.uint()?, verdict: read_verdict(reader)? },
        (kind::YOUR_VERSION, 2) => Message::YourVersion { version: reader.version()? },
        (kind::CLAIM, 4) => Message::Claim(claim::read(reader)?),
        (kind::CLAIMED, 3) => {
            let request = reader.uint()?;
            Message::Claimed { request, answer: claim::read_answer(reader)?.ok_or(Fault::OutOfRange)? }
        }
        (kind::ASK_PAST, 1) => Message::Past(PastTalk::Asked(reader.bytes()?.into())),
        (kind::TELL_PAST, 1) => Message::Past(PastTalk::Told(reader.bytes()?.into())),
        (kind, _) if kind == kind::NOTICE || kind > kind::TELL_PAST => return Err(DecodeError::UnknownKind),
        _ => return Err(DecodeError::Malformed),
    };
    if !reader.is_empty() {
        return Err(DecodeError::Malformed);
    }
    if is_routine(&message) {
        return Ok(message);
    }
    // This catches any other value that has two encodings.
    match encode(&message, PLAINTEXT_MAX).as_slice() {
        [again] if again == bytes => Ok(message),
        _ => Err(DecodeError::Malformed),
    }
}

/// Whether `message` is a heartbeat or consists of reports, as nearly all do. Their readers accept only one encoding.
fn is_routine(message: &Message) -> bool {
    if let Message::Handover { records, .. } | Message::Bundle { records } = message {
        return records.iter().all(|record| matches!(record.value, Record::Report(_)));
    }
    matches!(message, Message::Heartbeat)
}

/// Writes the head of a message with `fields` fields, followed by those that `write` writes.
fn message_of(fields: usize, kind: u64, write: impl FnOnce(&mut Writer)) -> Writer {
    let mut out = Writer::with_room(super::split::UNIT_CAPACITY);
    out.array(1 + fields);
    out.uint(kind);
    write(&mut out);
    out
}

fn single(fields: usize, kind: u64, write: impl FnOnce(&mut Writer)) -> Vec<Vec<u8>> {
    vec![message_of(fields, kind, write).into_bytes()]
}

/// Writes `head` and a list of `items`, split over as many messages as necessary.
fn listed<T>(head: Writer, max: usize, items: &[T], elements: Elements<T>) -> Vec<Vec<u8>> {
    let parts = split(items, max.saturating_sub(head.len()), elements);
    parts.into_iter().map(|part| [head.as_bytes(), &part.array].concat()).collect()
}

/// One request per ring range that fits. Each is self-contained, and the next starts at the following id.
fn ask_cards(from: NodeId, to: NodeId, known: &[Known], max: usize) -> Vec<Vec<u8>> {
    let head = |from: NodeId, to: NodeId| {
        message_of(3, kind::ASK_CARDS, |out| {
            out.id(from);
            out.id(to);
        })
    };
    let parts = split(known, max.saturating_sub(head(from, to).len()), KNOWN);
    let mut start = from;
    let mut questions = Vec::with_capacity(parts.len());
    for part in parts {
        let end = if part.end == known.len() { to } else { known[part.end - 1].id };
        questions.push([head(start, end).as_bytes(), &part.array].concat());
        start = id_behind(end);
    }
    questions
}

/// Keep a host's records together: its card may be old, and only the accompanying report shows that the host is alive.
const RECORDS: Elements<Aged<Record>> =
    Elements { write: record::write, belongs: |one, next| one.value.id() == next.value.id() };

const KNOWN: Elements<Known> = Elements { write: write_known, belongs: |_, _| false };

const IDS: Elements<NodeId> = Elements { write: |out, id| out.id(*id), belongs: |_, _| false };

/// The next id on the ring, if this is not the last.
fn id_behind(id: NodeId) -> NodeId {
    let next = (id.as_u64() + 1).min((1 << 48) - 1).to_be_bytes();
    let mut bytes = [0; 6];
    bytes.copy_from_slice(&next[2..]);
    NodeId::from_bytes(bytes)
}

fn write_known(out: &mut Writer, known: &Known) {
    out.array(3);
    out.id(known.id);
    out.version(known.version);
}

fn read_known(reader: &mut Reader<'_>) -> Result<Known, Fault> {
    reader.array_of(3)?;
    let id = reader.id()?;
    Ok(Known { id, version: reader.version()? })
}

// No list needs a limit of its own: each element is at least a byte, and PLAINTEXT_MAX bounds those.

fn read_records(reader: &mut Reader<'_>) -> Result<Vec<Aged<Record>>, Fault> {
    reader.list(PLAINTEXT_MAX, record::read)
}

fn read_known_set(reader: &mut Reader<'_>) -> Result<Vec<Known>, Fault> {
    let known = reader.list(PLAINTEXT_MAX, read_known)?;
    check_unique(known.iter().map(|known| known.id))?;
    Ok(known)
}

fn read_ids(reader: &mut Reader<'_>) -> Result<Vec<NodeId>, Fault> {
    let ids = reader.list(PLAINTEXT_MAX, Reader::id)?;
    check_unique(ids.iter().copied())?;
    Ok(ids)
}

fn read_stretch(reader: &mut Reader<'_>) -> Result<Message, Fault> {
    let (from, to) = (reader.id()?, reader.id()?);
    let known = reader.list(PLAINTEXT_MAX, read_known)?;
    let ascends = known.windows(2).all(|pair| pair[0].id < pair[1].id);
    let is_inside = known.iter().all(|known| (from..=to).contains(&known.id));
    if from <= to && ascends && is_inside { Ok(Message::AskCards { from, to, known }) } else { Err(Fault::OutOfRange) }
}

fn read_bits(reader: &mut Reader<'_>) -> Result<u8, Fault> {
    let bits = reader.uint()?;
    if bits <= GROUP_BITS_MAX { Ok(bits) } else { Err(Fault::OutOfRange) }
}

fn read_buckets(reader: &mut Reader<'_>) -> Result<Vec<u32>, Fault> {
    let bytes = reader.bytes()?;
    if bytes.len() != 4 * Message::BUCKETS {
        return Err(Fault::OutOfRange);
    }
    let number = |hash: &[u8]| hash.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte));
    Ok(bytes.chunks_exact(4).map(number).collect())
}

fn urgency_number(urgency: Urgency) -> u8 {
    match urgency {
        Urgency::Routine => 0,
        Urgency::Urgent => 1,
    }
}

fn read_urgency(reader: &mut Reader<'_>) -> Result<Urgency, Fault> {
    match reader.uint::<u64>()? {
        0 => Ok(Urgency::Routine),
        1 => Ok(Urgency::Urgent),
        _ => Err(Fault::OutOfRange),
    }
}

fn verdict_number(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Alive => 0,
        Verdict::Silent => 1,
    }
}

fn read_verdict(reader: &mut Reader<'_>) -> Result<Verdict, Fault> {
    match reader.uint::<u64>()? {
        0 => Ok(Verdict::Alive),
        1 => Ok(Verdict::Silent),
        _ => Err(Fault::OutOfRange),
    }
}

#[cfg(test)]
mod tests {
    use super::super::limits::{CARD_MAX, DATAGRAM_MIN, PLAINTEXT_MIN, REPORT_MAX, SAID_MAX, SEAL_OVERHEAD};
    use super::super::samples::{self, bundle, id, known_ids};
    use super::*;
    use crate::facts::{HostFacts, Load};
    use crate::model::{Body, Card, ChainLink, Endpoint, Further, Report, SessionId, Signed, UnknownRecord, Version};

    #[test]
    fn a_message_without_records_becomes_exactly_one() {
        for message in [bundle(Vec::new()), Message::Look { known: Vec::new() }, Message::WantCards { ids: Vec::new() }]
        {
            let plaintexts = encode(&message, PLAINTEXT_MIN);
            assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));
        }
        // This holds even if all its records are omitted.
        let invalid = Report { quick: Body([0xff].into()), ..samples::report() };
        let plaintexts = encode(&bundle(vec![Record::Report(invalid)]), PLAINTEXT_MIN);
        assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(bundle(Vec::new()))));
    }

    #[test]
    fn a_list_is_split_no_more_than_it_must_be() {
        let ids: Vec<NodeId> = (0..400).map(id).collect();
        let plaintexts = encode(&Message::WantCards { ids }, PLAINTEXT_MIN);
        // [9, list] takes 2 bytes, the list's own head 2, and each id 7.
        let most = (PLAINTEXT_MIN - 4) / 7;
        let counts: Vec<usize> = plaintexts.iter().map(|plaintext| (plaintext.len() - 4) / 7).collect();
        assert_eq!(counts, [most, most, 400 - 2 * most]);
    }

    #[test]
    fn a_card_and_the_report_behind_it_travel_together() {
        let both = |host: u8| {
            let endpoint = Endpoint { address: [192, 0, 2, host].into(), ..samples::card().endpoint };
            let card = Card { id: endpoint.id(), endpoint, ..samples::card() };
            [Record::Card(Box::new(card)), Record::Report(Report { id: endpoint.id(), ..samples::report() })]
        };
        let message = bundle((1..=40).flat_map(both).collect());
        let plaintexts = encode(&message, PLAINTEXT_MIN);
        for plaintext in &plaintexts {
            let Ok(Message::Bundle { records }) = decode(plaintext) else { panic!("a bundle") };
            assert!(records.chunks(2).all(|pair| pair.len() == 2 && pair[0].value.id() == pair[1].value.id()));
        }
        // Six hosts of 150 bytes and a little fit 968.
        assert_eq!(plaintexts.len(), 40usize.div_ceil(6));
    }

    #[test]
    fn what_one_host_said_is_parted_where_it_must_be() {
        let unknown = |kind| UnknownRecord { kind, id: id(1), version: Version::MAX, body: Body(vec![0; 500].into()) };
        let message = bundle((4..7).map(|kind| Record::Unknown(unknown(kind))).collect());
        let plaintexts = encode(&message, PLAINTEXT_MIN);
        assert_eq!(plaintexts.len(), 3);
    }

    #[test]
    fn the_smallest_datagram_holds_the_largest_record_the_buckets_and_what_is_asked_at_once() {
        // Id and version take 7 + 9 + 5 bytes of it.
        let body = Body(vec![0; CARD_MAX - 21].into());
        let largest = Record::Unknown(UnknownRecord { kind: u32::MAX, id: id(1), version: Version::MAX, body });
        let records = vec![Aged { age: Age::from_hundredths(u32::MAX), value: largest }];
        let message = Message::Handover { bits: 48, urgency: Urgency::Urgent, records };
        let plaintexts = encode(&message, PLAINTEXT_MIN);
        assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));

        let singles = [
            Message::Buckets { hashes: vec![u32::MAX; Message::BUCKETS] },
            Message::CardHash { hash: u64::MAX, confirm: true },
            Message::Inquire(Inquiry { token: u32::MAX, suspect: id(1), silence: Age::from_hundredths(u32::MAX) }),
            Message::AskCards { from: id(0), to: id(99), known: known_ids(0..Message::ASKED_MAX as u64) },
        ];
        for message in singles {
            let plaintexts = encode(&message, PLAINTEXT_MIN);
            assert!(plaintexts.len() == 1 && plaintexts[0].len() <= PLAINTEXT_MIN, "{message:?}");
        }
    }

    /// Whatever later versions add, a new host's card and report fit one datagram of the smallest size.
    #[test]
    fn the_largest_card_and_the_largest_report_are_900_bytes_with_all_heads() {
        let full = |mut record: Record, len: usize| {
            let more = |record: &mut Record, bytes: &[u8]| {
                let mut further = Further::default();
                further.put(u32::MAX, bytes);
                match record {
                    Record::Report(report) => {
                        let load = Load { load1_hundredths: Some(u32::MAX), memory_available_mib: Some(u32::MAX) };
                        report.quick = HostFacts { load, more_quick: further, ..HostFacts::default() }.quick();
                    }
                    Record::Card(card) => card.slow = HostFacts { more_slow: further, ..samples::slow() }.slow(),
                    _ => unreachable!("neither"),
                }
            };
            let content = |record: &Record| {
                let aged = Aged { age: Age::default(), value: record.clone() };
                let plaintext = encode(&Message::Bundle { records: vec![aged] }, PLAINTEXT_MAX).remove(0);
                let mut reader = Reader::new(&plaintext);
                (reader.array(), reader.uint::<u8>(), reader.array()).0.unwrap();
                if !reader.is_bytes() {
                    (reader.array(), reader.uint::<u8>()).0.unwrap();
                }
                reader.bytes().unwrap().len() - 1
            };
            // Its length field has as many bytes as that of the whole message.
            let some = len / 2 - 20;
            more(&mut record, &vec![0; some]);
            let bytes = vec![0; some + len - content(&record)];
            more(&mut record, &bytes);
            assert_eq!(content(&record), len);
            Aged { age: Age::from_hundredths(u32::MAX), value: record }
        };
        let signed = Some(Box::new(Signed { key: [1; 32], base: u32::MAX, anchor: [2; 7], signature: [3; 64] }));
        let link = Some(ChainLink { link: [4; 7], mac: [5; 2] });
        let card = Record::Card(Box::new(Card { signed, session: SessionId::of_key(&[1; 32]), ..samples::card() }));
        let report = Record::Report(Report {
            link,
            not_offered: true,
            version: Version { incarnation: 0, sequence: u32::MAX },
            ..samples::report()
        });
        let records = vec![full(card, CARD_MAX), full(report, REPORT_MAX)];
        let message = Message::Handover { bits: 48, urgency: Urgency::Urgent, records };
        let plaintexts = encode(&message, PLAINTEXT_MIN);
        assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));
        let sealed = plaintexts[0].len() + SEAL_OVERHEAD;
        assert!(sealed <= SAID_MAX && SAID_MAX < DATAGRAM_MIN, "{sealed} bytes");
    }

    #[test]
    fn a_stretch_that_is_too_long_is_asked_for_in_stretches_that_touch() {
        let (from, to) = (id(10), NodeId::from_bytes([0xff; 6]));
        let all = known_ids((0..100).map(|number| 2 * number + 10));
        let questions = encode(&Message::AskCards { from, to, known: all.clone() }, PLAINTEXT_MIN);
        let mut next = from;
        let mut listed = Vec::new();
        for question in &questions {
            let Ok(Message::AskCards { from, to, known }) = decode(question) else { panic!("a question") };
            assert_eq!(from, next);
            next = id_behind(to);
            listed.extend(known);
        }
        assert_eq!((questions.len() > 1, next, listed), (true, to, all));
    }
}
