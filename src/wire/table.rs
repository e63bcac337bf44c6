//! Encodes the host table for clients. Many clients poll it every second, so it avoids serde, which takes several times
//! as long.

use crate::model::{BlockedOperation, HostState, HostView, LABELS_MAX, NETWORK_ADDRESSES_MAX, OptionalFacts};

use super::client::HostTable;
use super::limits::{BLOCKED_DESCRIPTION_LEN_MAX, BLOCKED_OPERATIONS_MAX, HOSTS_MAX, OPTIONAL_FACTS_MAX};
use crate::model::cbor::check_unique;
use crate::model::cbor::{CborError, Reader, Writer};

/// Fields of the reply.
pub(super) const TABLE_FIELD_COUNT: usize = 6;

/// The field counts of a row and of a blocked operation.
const ROW_FIELD_COUNT: usize = 17;
const BLOCKED_OPERATION_FIELD_COUNT: usize = 2;

pub(super) fn write<H>(out: &mut Writer, table: &HostTable<H>, write_row: impl Fn(&mut Writer, &H)) {
    out.id(table.own);
    out.uint(table.interval_hundredths);
    out.bool(table.isolated);
    out.uint(table.up_seconds);
    out.array_header(table.hosts.len());
    table.hosts.iter().for_each(|host| write_row(out, host));
    write_blocked_operations(out, &table.hanging);
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<HostTable, CborError> {
    let local_id = reader.id()?;
    let interval_hundredths = reader.uint()?;
    let isolated = reader.bool()?;
    let up_seconds = reader.uint()?;
    let hosts = reader.bounded_list(HOSTS_MAX, |reader| reader.read_extensible_array(ROW_FIELD_COUNT, read_row))?;

    if hosts.array_windows().any(|[host, next]| host.id >= next.id) {
        return Err(CborError::OutOfRange);
    }

    let hanging = read_blocked_operations(reader)?;
    Ok(HostTable { own: local_id, interval_hundredths, isolated, up_seconds, hosts, hanging })
}

fn write_blocked_operations(out: &mut Writer, operations: &[BlockedOperation]) {
    let operations = &operations[..operations.len().min(BLOCKED_OPERATIONS_MAX)];
    out.array_header(operations.len());
    for operation in operations {
        out.array_header(BLOCKED_OPERATION_FIELD_COUNT);
        out.printable_ascii_text(&operation.what, BLOCKED_DESCRIPTION_LEN_MAX);
        out.uint(operation.since_hundredths);
    }
}

fn read_blocked_operations(reader: &mut Reader<'_>) -> Result<Vec<BlockedOperation>, CborError> {
    let read = |reader: &mut Reader<'_>| {
        Ok(BlockedOperation {
            what: reader.printable_ascii_text(BLOCKED_DESCRIPTION_LEN_MAX)?.to_owned(),
            since_hundredths: reader.uint()?,
        })
    };
    reader.bounded_list(BLOCKED_OPERATIONS_MAX, |reader| {
        reader.read_extensible_array(BLOCKED_OPERATION_FIELD_COUNT, read)
    })
}

/// A host's encoded row without its time-dependent values. It is encoded once and copied for each client.
#[derive(Clone, Debug)]
pub struct EncodedRow {
    bytes: Box<[u8]>,
    /// The offsets at which the age, the pending load and the uptime are inserted.
    changing_field_offsets: [usize; 3],
}

/// A row with its current values.
#[derive(Clone, Copy, Debug)]
pub struct TimeAdjustedRow<'a> {
    /// The values that do not depend on time.
    pub encoded: &'a EncodedRow,
    /// As in [`HostView::age_hundredths`].
    pub age_hundredths: u64,
    /// As in [`HostView::pending_hundredths`].
    pub pending_hundredths: u32,
    /// As in [`HostView::uptime_seconds`].
    pub uptime_seconds: Option<u64>,
}

impl EncodedRow {
    /// Encodes `host`, except for its age, pending load and uptime.
    #[must_use]
    pub fn new(host: &HostView) -> Self {
        let mut out = Writer::default();
        out.array_header(ROW_FIELD_COUNT);
        out.id(host.id);
        out.text(host.name.as_str());

        let extra_addresses = host.addresses.iter().filter(|address| **address != host.address);
        out.array_header(1 + extra_addresses.clone().count());
        out.address(host.address);
        for address in extra_addresses {
            out.address(*address);
        }
        out.uint(host.port);
        out.uint(state_code(host.state));

        let age_offset = out.len();
        out.optional_uint(host.load1_hundredths);
        let pending_load_offset = out.len();
        out.cores(host.cores);
        out.optional_uint(host.memory_available_mib);
        out.optional_uint(host.memory_total_mib);
        let uptime_offset = out.len();
        out.bool(host.collector);
        out.labels(&host.labels);
        out.text(&host.software);
        out.bool(host.not_offered);

        // Optional facts alternate number and value in one array, so that a row is no longer than the metadata and
        // report.
        write_optional_facts(&mut out, &host.further);
        Self {
            bytes: out.into_bytes().into(),
            changing_field_offsets: [age_offset, pending_load_offset, uptime_offset],
        }
    }
}

#[cfg(test)]
impl EncodedRow {
    /// The buffer's address, which is unchanged unless the row was encoded again.
    pub fn as_ptr(&self) -> *const u8 {
        self.bytes.as_ptr()
    }
}

impl TimeAdjustedRow<'_> {
    /// An upper bound on the length, including the three inserted numbers, each of at most 9 bytes in CBOR.
    pub(super) fn max_len(&self) -> usize {
        self.encoded.bytes.len() + 3 * 9
    }

    pub(super) fn write(&self, out: &mut Writer) {
        let EncodedRow { bytes, changing_field_offsets: [age_offset, pending_load_offset, uptime_offset] } =
            self.encoded;
        out.append_raw_bytes(&bytes[..*age_offset]);
        out.uint(self.age_hundredths);
        out.append_raw_bytes(&bytes[*age_offset..*pending_load_offset]);
        out.uint(self.pending_hundredths);
        out.append_raw_bytes(&bytes[*pending_load_offset..*uptime_offset]);
        out.optional_uint(self.uptime_seconds);
        out.append_raw_bytes(&bytes[*uptime_offset..]);
    }
}

pub(super) fn write_row(out: &mut Writer, host: &HostView) {
    let HostView { age_hundredths, pending_hundredths, uptime_seconds, .. } = *host;
    TimeAdjustedRow { encoded: &EncodedRow::new(host), age_hundredths, pending_hundredths, uptime_seconds }.write(out);
}

fn read_row(reader: &mut Reader<'_>) -> Result<HostView, CborError> {
    let id = reader.id()?;
    let name = reader.name()?;
    let addresses = reader.bounded_list(1 + NETWORK_ADDRESSES_MAX, Reader::address)?;
    let address = *addresses.first().ok_or(CborError::Malformed)?;
    check_unique(addresses.iter())?;

    Ok(HostView {
        id,
        name,
        address,
        addresses,
        port: reader.port()?,
        state: read_state(reader)?,
        age_hundredths: reader.uint()?,
        load1_hundredths: reader.optional_uint()?,
        pending_hundredths: reader.uint()?,
        cores: reader.cores()?,
        memory_available_mib: reader.optional_uint()?,
        memory_total_mib: reader.optional_uint()?,
        uptime_seconds: reader.optional_uint()?,
        collector: reader.bool()?,
        labels: reader.bounded_list(LABELS_MAX, Reader::label)?,
        software: reader.software_version()?,
        not_offered: reader.bool()?,
        further: read_optional_facts(reader)?,
    })
}

pub(super) fn write_optional_facts(out: &mut Writer, facts: &OptionalFacts) {
    out.array_header(2 * facts.iter().len());
    for (number, bytes) in facts.iter() {
        out.uint(number);
        out.bytes(bytes);
    }
}

pub(super) fn read_optional_facts(reader: &mut Reader<'_>) -> Result<OptionalFacts, CborError> {
    let count = reader.array_header()?;
    if count % 2 == 1 {
        return Err(CborError::Malformed);
    }

    let mut facts = OptionalFacts::default();
    let mut previous_fact_number = None;
    for _ in 0..count / 2 {
        let number: u32 = reader.uint()?;
        // The numbers must increase strictly. The first always passes, because `None` is less than any `Some`.
        if previous_fact_number.replace(number) >= Some(number) || facts.iter().len() == OPTIONAL_FACTS_MAX {
            return Err(CborError::OutOfRange);
        }
        facts.put(number, reader.bytes()?);
    }
    Ok(facts)
}

fn state_code(state: HostState) -> u8 {
    match state {
        HostState::Fresh => 0,
        HostState::Late => 1,
        HostState::Suspect => 2,
        HostState::Left => 3,
        HostState::Dead => 4,
    }
}

fn read_state(reader: &mut Reader<'_>) -> Result<HostState, CborError> {
    match reader.uint::<u64>()? {
        0 => Ok(HostState::Fresh),
        1 => Ok(HostState::Late),
        2 => Ok(HostState::Suspect),
        3 => Ok(HostState::Left),
        4 => Ok(HostState::Dead),
        _ => Err(CborError::OutOfRange),
    }
}
