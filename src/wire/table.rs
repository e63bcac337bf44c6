//! Encodes the host table for clients. Many clients poll it every second, so it avoids serde, which takes several times
//! as long (`cargo bench --bench wire`).

use crate::model::{Further, Hanging, HostState, HostView, LABELS_MAX, NETWORK_ADDRESSES_MAX};

use super::client::HostTable;
use super::limits::{FURTHER_MAX, HANGING_MAX, HANGING_WHAT_MAX, HOSTS_MAX};
use crate::model::cbor::check_unique;
use crate::model::cbor::{Fault, Reader, Writer};

/// Fields of the reply.
pub(super) const FIELDS: usize = 6;

/// The field counts of a row and of a blocked operation.
const ROW_FIELDS: usize = 17;
const HANGING_FIELDS: usize = 2;

/// The first release (e0050a6) sends a prefix of the reply's fields and of each row's.
pub(super) const FIRST_RELEASE_FIELDS: usize = 5;
const FIRST_RELEASE_ROW_FIELDS: usize = 15;

pub(super) fn write<H>(out: &mut Writer, table: &HostTable<H>, write_row: impl Fn(&mut Writer, &H)) {
    out.id(table.own);
    out.uint(table.interval_hundredths);
    out.bool(table.isolated);
    out.uint(table.up_seconds);
    out.array(table.hosts.len());
    table.hosts.iter().for_each(|host| write_row(out, host));
    write_hanging(out, &table.hanging);
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<HostTable, Fault> {
    let table = read_hosts(reader, |reader| reader.row(ROW_FIELDS, read_row))?;
    Ok(HostTable { hanging: read_hanging(reader)?, ..table })
}

pub(super) fn read_first_release(reader: &mut Reader<'_>) -> Result<HostTable, Fault> {
    read_hosts(reader, |reader| reader.row(FIRST_RELEASE_ROW_FIELDS, read_base_row))
}

fn read_hosts<'a>(
    reader: &mut Reader<'a>,
    read_host: impl FnMut(&mut Reader<'a>) -> Result<HostView, Fault>,
) -> Result<HostTable, Fault> {
    let own = reader.id()?;
    let interval_hundredths = reader.uint()?;
    let isolated = reader.bool()?;
    let up_seconds = reader.uint()?;
    let hosts = reader.list(HOSTS_MAX, read_host)?;
    if hosts.windows(2).any(|pair| pair[0].id >= pair[1].id) {
        return Err(Fault::OutOfRange);
    }
    Ok(HostTable { own, interval_hundredths, isolated, up_seconds, hosts, hanging: Vec::new() })
}

fn write_hanging(out: &mut Writer, hanging: &[Hanging]) {
    let hanging = &hanging[..hanging.len().min(HANGING_MAX)];
    out.array(hanging.len());
    for one in hanging {
        out.array(HANGING_FIELDS);
        out.plain_text(&one.what, HANGING_WHAT_MAX);
        out.uint(one.since_hundredths);
    }
}

fn read_hanging(reader: &mut Reader<'_>) -> Result<Vec<Hanging>, Fault> {
    let read = |reader: &mut Reader<'_>| {
        Ok(Hanging { what: reader.plain_text(HANGING_WHAT_MAX)?.to_owned(), since_hundredths: reader.uint()? })
    };
    reader.list(HANGING_MAX, |reader| reader.row(HANGING_FIELDS, read))
}

/// A host's encoded row without its time-dependent values. It is encoded once and copied for each client.
#[derive(Clone, Debug)]
pub struct WrittenRow {
    bytes: Box<[u8]>,
    /// The offsets at which the age, the pending load and the uptime are inserted.
    gaps: [usize; 3],
}

/// A row with its current values.
#[derive(Clone, Copy, Debug)]
pub struct PresentRow<'a> {
    /// The values that do not depend on time.
    pub written: &'a WrittenRow,
    /// As in [`HostView::age_hundredths`].
    pub age_hundredths: u64,
    /// As in [`HostView::pending_hundredths`].
    pub pending_hundredths: u32,
    /// As in [`HostView::uptime_seconds`].
    pub uptime_seconds: Option<u64>,
}

impl WrittenRow {
    /// Encodes `host`, ignoring its age and uptime.
    #[must_use]
    pub fn new(host: &HostView) -> Self {
        let mut out = Writer::default();
        out.array(ROW_FIELDS);
        out.id(host.id);
        out.text(host.name.as_str());
        let more = host.addresses.iter().filter(|address| **address != host.address);
        out.array(1 + more.clone().count());
        out.address(host.address);
        more.for_each(|address| out.address(*address));
        out.uint(host.port);
        out.uint(state_number(host.state));
        let age = out.len();
        out.optional(host.load1_hundredths);
        let pending = out.len();
        out.cores(host.cores);
        out.optional(host.memory_available_mib);
        out.optional(host.memory_total_mib);
        let uptime = out.len();
        out.bool(host.collector);
        out.labels(&host.labels);
        out.text(&host.software);
        out.bool(host.not_offered);
        // Omit the array around each entry, so that a row is no longer than the card and report.
        write_further(&mut out, &host.further);
        Self { bytes: out.into_bytes().into(), gaps: [age, pending, uptime] }
    }
}

#[cfg(test)]
impl WrittenRow {
    /// The buffer's address, which is unchanged unless the row was encoded again.
    pub fn as_ptr(&self) -> *const u8 {
        self.bytes.as_ptr()
    }
}

impl PresentRow<'_> {
    /// An upper bound on the length, including the three inserted numbers.
    pub(super) fn len_max(&self) -> usize {
        self.written.bytes.len() + 3 * 9
    }

    pub(super) fn write(&self, out: &mut Writer) {
        let WrittenRow { bytes, gaps: [age, pending, uptime] } = self.written;
        out.raw(&bytes[..*age]);
        out.uint(self.age_hundredths);
        out.raw(&bytes[*age..*pending]);
        out.uint(self.pending_hundredths);
        out.raw(&bytes[*pending..*uptime]);
        out.optional(self.uptime_seconds);
        out.raw(&bytes[*uptime..]);
    }
}

pub(super) fn write_row(out: &mut Writer, host: &HostView) {
    let HostView { age_hundredths, pending_hundredths, uptime_seconds, .. } = *host;
    PresentRow { written: &WrittenRow::new(host), age_hundredths, pending_hundredths, uptime_seconds }.write(out);
}

fn read_row(reader: &mut Reader<'_>) -> Result<HostView, Fault> {
    let base = read_base_row(reader)?;
    Ok(HostView { not_offered: reader.bool()?, further: read_further(reader)?, ..base })
}

/// Reads the fields that every release sends.
fn read_base_row(reader: &mut Reader<'_>) -> Result<HostView, Fault> {
    let id = reader.id()?;
    let name = reader.name()?;
    let addresses = reader.list(1 + NETWORK_ADDRESSES_MAX, Reader::address)?;
    let address = *addresses.first().ok_or(Fault::Malformed)?;
    check_unique(addresses.iter())?;
    Ok(HostView {
        id,
        name,
        address,
        addresses,
        port: reader.port()?,
        state: read_state(reader)?,
        age_hundredths: reader.uint()?,
        load1_hundredths: reader.optional()?,
        pending_hundredths: reader.uint()?,
        cores: reader.cores()?,
        memory_available_mib: reader.optional()?,
        memory_total_mib: reader.optional()?,
        uptime_seconds: reader.optional()?,
        collector: reader.bool()?,
        labels: reader.list(LABELS_MAX, Reader::label)?,
        software: reader.software()?,
        not_offered: false,
        further: Further::default(),
    })
}

pub(super) fn write_further(out: &mut Writer, further: &Further) {
    out.array(2 * further.iter().len());
    for (number, bytes) in further.iter() {
        out.uint(number);
        out.bytes(bytes);
    }
}

pub(super) fn read_further(reader: &mut Reader<'_>) -> Result<Further, Fault> {
    let count = reader.array()?;
    if count % 2 == 1 {
        return Err(Fault::Malformed);
    }
    let mut further = Further::default();
    let mut last = None;
    for _ in 0..count / 2 {
        let number: u32 = reader.uint()?;
        if last.replace(number) >= Some(number) || further.iter().len() == FURTHER_MAX {
            return Err(Fault::OutOfRange);
        }
        further.put(number, reader.bytes()?);
    }
    Ok(further)
}

fn state_number(state: HostState) -> u8 {
    match state {
        HostState::Fresh => 0,
        HostState::Late => 1,
        HostState::Suspect => 2,
        HostState::Left => 3,
        HostState::Dead => 4,
    }
}

fn read_state(reader: &mut Reader<'_>) -> Result<HostState, Fault> {
    match reader.uint::<u64>()? {
        0 => Ok(HostState::Fresh),
        1 => Ok(HostState::Late),
        2 => Ok(HostState::Suspect),
        3 => Ok(HostState::Left),
        4 => Ok(HostState::Dead),
        _ => Err(Fault::OutOfRange),
    }
}
