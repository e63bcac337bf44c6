//! Encodes gossip records. Each is wrapped in a byte string, so that a decoder can skip unknown kinds and extra fields.
//! A report, the most frequent kind, is the bare byte string; other kinds are `[kind, byte string]`.
//!
//! The byte string is a CBOR sequence (RFC 8742) of age, id, version, the kind's fields and a body. The body holds a
//! host's metrics or the fields of newer versions, and is relayed unchanged.

use crate::model::{
    Age, Aged, Body, Card, ChainLink, Departure, Endpoint, NETWORK_ADDRESSES_MAX, NodeId, Record, RecordKind, Report,
    SessionId, Signed, Suspicion, UnknownRecord, Version,
};

use super::limits::{
    CARD_MAX, INTERVAL_MAX_HUNDREDTHS, INTERVAL_MIN_HUNDREDTHS, KEY_IDS_MAX, REPORT_MAX, SLOW_FIGURES_MAX,
};
use crate::model::cbor::{Fault, Reader, Writer};

const REPORT: u32 = RecordKind::Report as u32;
const CARD: u32 = RecordKind::Card as u32;
const DEPARTURE: u32 = RecordKind::Departure as u32;
const SUSPICION: u32 = RecordKind::Suspicion as u32;

/// The maximum size of such a record, excluding its age.
fn len_max(kind: u32) -> usize {
    match kind {
        REPORT | DEPARTURE | SUSPICION => REPORT_MAX,
        CARD.. => CARD_MAX,
    }
}

/// Writes one element of a record list. Writes nothing for a record that every receiver would reject: one that is too
/// long, has a non-canonical body, or is "unknown" with the code of a known kind.
pub(super) fn write(out: &mut Writer, aged: &Aged<Record>) {
    let record = &aged.value;
    let kind = record.kind();
    let mut content = Writer::with_room(super::split::UNIT_CAPACITY);
    content.uint(aged.age.as_hundredths());
    let age_len = content.len();
    content.id(record.id());
    let tail = match record {
        Record::Report(report) => write_report(&mut content, report),
        Record::Card(card) => write_card(&mut content, card),
        Record::Departure(departure) => {
            content.version(departure.version);
            content.bytes(departure.end.as_ref().map_or(&[], |end| &end[..]));
            &departure.tail
        }
        Record::Suspicion(suspicion) => {
            content.version(suspicion.version);
            content.id(suspicion.by);
            content.bytes(suspicion.signature.as_ref().map_or(&[], |signature| &signature[..]));
            &suspicion.tail
        }
        Record::Unknown(unknown) if unknown.kind <= SUSPICION => return,
        Record::Unknown(unknown) => {
            content.version(unknown.version);
            &unknown.body
        }
    };
    content.raw(&tail.0);
    if content.len() - age_len > len_max(kind) || Reader::new(&tail.0).remainder().is_err() {
        return;
    }
    if kind != REPORT {
        out.array(2);
        out.uint(kind);
    }
    out.bytes(content.as_bytes());
}

fn write_report<'a>(out: &mut Writer, report: &'a Report) -> &'a Body {
    // The first byte distinguishes the two forms, because a number and a byte string have different CBOR types.
    match &report.link {
        Some(ChainLink { link, mac }) => out.bytes(&[&link[..], mac].concat()),
        None => out.uint(report.version.incarnation),
    }
    out.uint(report.version.sequence);
    // This is also recognised by its type, so it costs nothing in the reports that omit it.
    if report.not_offered {
        out.bool(true);
    }
    out.uint(report.card);
    &report.quick
}

fn write_card<'a>(out: &mut Writer, card: &'a Card) -> &'a Body {
    out.version(card.version);
    // This is also recognised by its type, since a name is not a byte string.
    if let Some(signed) = &card.signed {
        out.bytes(&[&signed.key[..], &signed.base.to_be_bytes(), &signed.anchor, &signed.signature].concat());
    }
    out.text(card.name.as_str());
    out.address(card.endpoint.address);
    out.uint(card.endpoint.port);
    out.uint(card.endpoint.salt);
    out.uint(card.session.get());
    out.bytes(&card.key_ids);
    out.uint(card.interval.as_hundredths());
    out.bool(card.collector);
    out.array(card.more_addresses.len());
    card.more_addresses.iter().for_each(|address| out.address(*address));
    &card.slow
}

/// Why peers would reject a card.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CardError {
    /// The name, labels and addresses are too large together.
    #[error("the host's name, labels and addresses are too large ({0} bytes; maximum {CARD_MAX})")]
    TooLong(usize),
    /// A value is outside its range, or a list is not sorted.
    #[error("a value in the host metadata is out of range")]
    OutOfRange,
}

/// Checks that peers will accept `card` with a signature and with the largest possible versions, session, salt and
/// metrics. Returns the spare bytes. A host checks this at startup, because later an oversized card would silently not
/// be sent.
pub fn check_card(card: &Card) -> Result<usize, CardError> {
    let signed = Signed { key: [0; 32], base: u32::MAX, anchor: [0; 7], signature: [0; 64] };
    let session = SessionId::of_key(&signed.key);
    let mut largest = Card { version: Version::MAX, session, signed: Some(Box::new(signed)), ..card.clone() };
    largest.endpoint.salt = u32::MAX;
    largest.id = largest.endpoint.id();
    let mut content = Writer::default();
    content.id(largest.id);
    let slow = write_card(&mut content, &largest);
    let len = content.len() + slow.0.len() + SLOW_FIGURES_MAX;
    if len > CARD_MAX {
        return Err(CardError::TooLong(len));
    }
    let mut list = Writer::default();
    write(&mut list, &Aged { age: Age::default(), value: Record::Card(Box::new(largest)) });
    read(&mut Reader::new(list.as_bytes())).map(|_| CARD_MAX - len).map_err(|_| CardError::OutOfRange)
}

/// Reads one element of a list of records.
pub(super) fn read(list: &mut Reader<'_>) -> Result<Aged<Record>, Fault> {
    let kind = if list.is_bytes() {
        REPORT
    } else {
        list.array_of(2)?;
        match list.uint()? {
            REPORT => return Err(Fault::Malformed),
            kind => kind,
        }
    };
    let mut content = Reader::new(list.bytes()?);
    let age: u32 = content.uint()?;
    if content.len() > len_max(kind) {
        return Err(Fault::OutOfRange);
    }
    let id = content.id()?;
    let value = match kind {
        REPORT => {
            let link = if content.is_bytes() { Some(read_link(&mut content)?) } else { None };
            let incarnation = if link.is_none() { content.uint()? } else { 0 };
            let version = Version { incarnation, sequence: content.uint()? };
            // The flag is omitted unless it is set.
            let not_offered = content.is_bool();
            if not_offered && !content.bool()? {
                return Err(Fault::Malformed);
            }
            let card = content.uint()?;
            Record::Report(Report { id, version, card, not_offered, link, quick: read_body(content)? })
        }
        CARD => Record::Card(Box::new(read_card(id, content)?)),
        DEPARTURE => {
            let (version, end) = (content.version()?, read_optional(&mut content)?);
            Record::Departure(Departure { id, version, end, tail: read_body(content)? })
        }
        SUSPICION => {
            let (version, by) = (content.version()?, content.id()?);
            let signature = read_optional(&mut content)?.map(Box::new);
            Record::Suspicion(Suspicion { id, version, by, signature, tail: read_body(content)? })
        }
        kind => Record::Unknown(UnknownRecord { kind, id, version: content.version()?, body: read_body(content)? }),
    };
    Ok(Aged { age: Age::from_hundredths(age), value })
}

/// Reads exactly this many bytes, or nothing.
fn read_optional<const N: usize>(content: &mut Reader<'_>) -> Result<Option<[u8; N]>, Fault> {
    match content.bytes()? {
        [] => Ok(None),
        bytes => bytes.try_into().map(Some).map_err(|_| Fault::OutOfRange),
    }
}

fn read_link(content: &mut Reader<'_>) -> Result<ChainLink, Fault> {
    let bytes: &[u8; 9] = content.bytes()?.try_into().map_err(|_| Fault::OutOfRange)?;
    let (link, mac) = bytes.split_first_chunk().ok_or(Fault::OutOfRange)?;
    Ok(ChainLink { link: *link, mac: mac.try_into().map_err(|_| Fault::OutOfRange)? })
}

fn read_signed(content: &mut Reader<'_>) -> Result<Signed, Fault> {
    let bytes: &[u8; 107] = content.bytes()?.try_into().map_err(|_| Fault::OutOfRange)?;
    let mut signed = Signed { key: [0; 32], base: 0, anchor: [0; 7], signature: [0; 64] };
    signed.key.copy_from_slice(&bytes[..32]);
    signed.base = bytes[32..36].iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte));
    signed.anchor.copy_from_slice(&bytes[36..43]);
    signed.signature.copy_from_slice(&bytes[43..]);
    Ok(signed)
}

fn read_card(id: NodeId, mut content: Reader<'_>) -> Result<Card, Fault> {
    let version = content.version()?;
    let signed = if content.is_bytes() { Some(Box::new(read_signed(&mut content)?)) } else { None };
    let name = content.name()?;
    let endpoint = Endpoint { address: content.address()?, port: content.port()?, salt: content.uint()? };
    let session = SessionId::new(content.uint()?).ok_or(Fault::OutOfRange)?;
    // A session that is derived from a key must come with that key.
    let is_its_own = match &signed {
        Some(signed) => session == SessionId::of_key(&signed.key),
        None => !session.has_key(),
    };
    let key_ids = content.bytes()?.to_vec();
    let interval: u32 = content.uint()?;
    let collector = content.bool()?;
    let more_addresses = content.set(NETWORK_ADDRESSES_MAX, Reader::address)?;
    let is_interval = (INTERVAL_MIN_HUNDREDTHS..=INTERVAL_MAX_HUNDREDTHS).contains(&interval);
    let is_twice = more_addresses.contains(&endpoint.address);
    if id != endpoint.id() || key_ids.len() > KEY_IDS_MAX || !is_interval || is_twice || !is_its_own {
        return Err(Fault::OutOfRange);
    }
    let interval = Age::from_hundredths(interval);
    let slow = read_body(content)?;
    Ok(Card { id, version, name, endpoint, more_addresses, session, key_ids, interval, collector, signed, slow })
}

fn read_body(mut content: Reader<'_>) -> Result<Body, Fault> {
    content.remainder().map(|bytes| Body(bytes.into()))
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
    fn a_report_takes_24_bytes_and_27_on_a_busy_host() {
        let mut report = samples::report();
        assert_eq!(encoded(1_300, Record::Report(report.clone())).len(), 24);
        report.quick = Load { load1_hundredths: Some(1_600), memory_available_mib: Some(31_000) }.into();
        assert_eq!(encoded(1_300, Record::Report(report)).len(), 27);
    }

    #[test]
    fn what_most_reports_and_cards_do_not_have_costs_them_nothing() {
        let (report, card) = (samples::report(), samples::card());
        let len = |record: Record| encoded(0, record).len();
        let plain = len(Record::Report(report.clone()));
        assert_eq!(len(Record::Report(Report { not_offered: true, ..report.clone() })), plain + 1);
        // The proof replaces the incarnation, and the report's length needs one more byte once it exceeds 23.
        let link = Some(ChainLink { link: [7; 7], mac: [9; 2] });
        assert_eq!(len(Record::Report(Report { link, ..report })), plain + 10 - 5 + 1);
        let signed = Some(Box::new(Signed { key: [1; 32], base: 1, anchor: [2; 7], signature: [3; 64] }));
        let plain = len(Record::Card(Box::new(card.clone())));
        assert_eq!(len(Record::Card(Box::new(Card { signed, ..card }))), plain + 109);
    }

    /// A record of `kind` that is `len` bytes long, excluding its age.
    fn record_of(kind: u32, len: usize) -> Record {
        let (report, card) = (samples::report(), samples::card());
        let (id, version, by) = (report.id, report.version, card.id);
        let with = |tail: Body| match kind {
            REPORT => Record::Report(Report { quick: tail, ..report.clone() }),
            CARD => Record::Card(Box::new(Card { slow: tail, ..card.clone() })),
            DEPARTURE => Record::Departure(Departure { id, version, end: None, tail }),
            SUSPICION => Record::Suspicion(Suspicion { id, version, by, signature: None, tail }),
            kind => Record::Unknown(UnknownRecord { kind, id, version, body: tail }),
        };
        // Measure it with a one-byte tail, then pad the tail.
        let shortest = content_len(&with(Body([0].into())));
        with(Body(vec![0; 1 + len - shortest].into()))
    }

    fn content_len(record: &Record) -> usize {
        let bytes = encoded(0, record.clone());
        let mut list = Reader::new(&bytes);
        if !list.is_bytes() {
            list.array_of(2).unwrap();
            list.uint::<u32>().unwrap();
        }
        list.bytes().unwrap().len() - 1
    }

    #[track_caller]
    fn check_longest(kind: u32, max: usize) {
        for age in [0, u32::MAX] {
            let bytes = encoded(age, record_of(kind, max));
            assert!(!bytes.is_empty(), "kind {kind}: {max} bytes are sent");
            read(&mut Reader::new(&bytes)).unwrap();
        }
        assert!(encoded(0, record_of(kind, max + 1)).is_empty(), "kind {kind}: more are not sent");
        // The same record from an encoder that ignores the limit.
        let bytes = encoded(0, record_of(kind, max));
        let mut list = Reader::new(&bytes);
        let mut longer = Writer::default();
        if kind != REPORT {
            list.array_of(2).unwrap();
            longer.array(2);
            longer.uint(list.uint::<u32>().unwrap());
        }
        longer.bytes(&[list.bytes().unwrap(), &[0]].concat());
        assert_eq!(read(&mut Reader::new(longer.as_bytes())), Err(Fault::OutOfRange), "kind {kind}: nor taken");
    }

    #[test]
    fn a_report_has_240_bytes_and_a_card_600_however_old_they_grow() {
        for kind in [REPORT, DEPARTURE, SUSPICION] {
            check_longest(kind, 240);
        }
        for kind in [CARD, 4, u32::MAX] {
            check_longest(kind, 600);
        }
    }

    #[test]
    fn what_no_receiver_would_take_is_not_sent() {
        let report = samples::report();
        let (id, version) = (report.id, report.version);
        for tail in [vec![0xff], vec![0x18, 0x01], vec![0xf9, 0x7e, 0x00], vec![0x82, 0x01]] {
            let quick = Body(tail.into());
            assert!(encoded(0, Record::Report(Report { quick, ..report.clone() })).is_empty());
        }
        for kind in REPORT..=SUSPICION {
            assert!(encoded(0, Record::Unknown(UnknownRecord { kind, id, version, body: Body::default() })).is_empty());
        }
    }

    #[test]
    fn a_host_learns_before_it_starts_that_its_card_would_not_travel() {
        assert!(check_card(&samples::card()).is_ok_and(|room| room > 0));
        let long = Card { name: "n".repeat(253).parse().unwrap(), ..samples::card() };
        assert!(check_card(&long).is_ok());
        let labels = (0..8).map(|key| format!("{key}={}", "v".repeat(20)).parse().unwrap()).collect();
        let too_long = Card { slow: HostFacts { labels, ..samples::slow() }.slow(), ..long };
        assert!(matches!(check_card(&too_long), Err(CardError::TooLong(len)) if len > CARD_MAX));
        let mut unsorted = samples::card();
        unsorted.more_addresses.reverse();
        assert_eq!(check_card(&unsorted), Err(CardError::OutOfRange));
    }
}
