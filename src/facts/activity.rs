//! CPU utilisation, disk and network throughput, and the time in which some task waited for I/O.
//!
//! These travel in every report as a sequence of CBOR integers, with null for an unknown value. Trailing zeros are
//! omitted, so an idle host sends an empty fact.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};
use super::pressure::REPORTED_PERCENT_MIN;
use crate::model::HostView;
use crate::model::cbor::{Reader, Writer};

const FACT_NUMBER: u32 = 49;

/// Lower rates are reported as 0, so that logs and gossip do not enlarge the reports of an idle host.
const REPORTED_KIB_PER_SECOND_MIN: u64 = 64;

pub(super) const ACTIVITY_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, FIELDS, |bytes| read(bytes).is_some(), |_, _| false);

const FIELDS: &[Field] = &[
    Field::new("cpu_used_percent", "BUSY%", "utilisation of all CPUs over 20 s", Unit::Count, |host| {
        number(Activity::from_host(host).cpu_percent)
    })
    .with_detail_row(HostDetailSection::Cpu, "Utilisation")
    .may_be_unknown(),
    Field::new(
        "io_waiting_percent",
        "IOWAIT%",
        "share of the last 10 s in which some task waited for I/O",
        Unit::Count,
        |host| number(Activity::from_host(host).io_waiting_percent),
    )
    .with_detail_row(HostDetailSection::Disks, "Some tasks wait")
    .may_be_unknown(),
    Field::new(
        "disk_read_bytes",
        "READ",
        "bytes read from disks per second; 0 if below 64 KiB",
        Unit::ByteRate,
        |host| number(Activity::from_host(host).disk_read),
    )
    .with_detail_row(HostDetailSection::Disks, "Reading")
    .may_be_unknown(),
    Field::new("disk_write_bytes", "WRITE", "bytes written to disks per second", Unit::ByteRate, |host| {
        number(Activity::from_host(host).disk_write)
    })
    .with_detail_row(HostDetailSection::Disks, "Writing")
    .may_be_unknown(),
    Field::new("net_receive_bytes", "RECEIVE", "bytes received from the network per second", Unit::ByteRate, |host| {
        number(Activity::from_host(host).net_receive)
    })
    .with_detail_row(HostDetailSection::Network, "Receiving")
    .may_be_unknown(),
    Field::new("net_send_bytes", "SEND", "bytes sent to the network per second", Unit::ByteRate, |host| {
        number(Activity::from_host(host).net_send)
    })
    .with_detail_row(HostDetailSection::Network, "Sending")
    .may_be_unknown(),
];

/// What a host is doing. Rates are in bytes per second, and `None` means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The utilisation of all CPUs together.
    pub cpu_percent: Option<u8>,
    /// The kernel's `some` pressure for I/O. Unlike `full`, it does not fall when other tasks keep the CPUs busy.
    pub io_waiting_percent: Option<u8>,
    /// The rate of reads from disks.
    pub disk_read: Option<u64>,
    /// The rate of writes to disks.
    pub disk_write: Option<u64>,
    /// The rate of incoming traffic.
    pub net_receive: Option<u64>,
    /// The rate of outgoing traffic.
    pub net_send: Option<u64>,
}

impl Activity {
    /// The values that `host` reports.
    #[must_use]
    pub fn from_host(host: &HostView) -> Self {
        host.further.get(FACT_NUMBER).and_then(read).unwrap_or_default()
    }

    /// Adds the values to this host's facts.
    pub fn add_to_facts(self, facts: &mut HostFacts) {
        let zero_below = |min: u64, value: u64| if value < min { 0 } else { u32::try_from(value).unwrap_or(u32::MAX) };
        let to_kib = |rate: u64| zero_below(REPORTED_KIB_PER_SECOND_MIN, rate >> 10);
        let numbers = [
            self.cpu_percent.map(u32::from),
            self.io_waiting_percent.map(|percent| zero_below(REPORTED_PERCENT_MIN.into(), percent.into())),
            self.disk_write.map(to_kib),
            self.disk_read.map(to_kib),
            self.net_receive.map(to_kib),
            self.net_send.map(to_kib),
        ];

        let count = numbers.iter().rposition(|number| *number != Some(0)).map_or(0, |last| last + 1);
        let mut out = Writer::default();
        for number in &numbers[..count] {
            out.optional_uint(*number);
        }
        facts.report_facts.put(FACT_NUMBER, &out.into_bytes());
    }
}

fn read(bytes: &[u8]) -> Option<Activity> {
    let mut reader = Reader::new(bytes);
    let mut next = || if reader.is_empty() { Some(Some(0)) } else { reader.optional_uint::<u32>().ok() };
    let to_percent = |number: u32| number.min(100) as u8;
    let to_bytes = |kib: u32| u64::from(kib) << 10;

    Some(Activity {
        cpu_percent: next()?.map(to_percent),
        io_waiting_percent: next()?.map(to_percent),
        disk_write: next()?.map(to_bytes),
        disk_read: next()?.map(to_bytes),
        net_receive: next()?.map(to_bytes),
        net_send: next()?.map(to_bytes),
    })
}
