//! Pressure stall information (PSI) over the last 10 s: `some` for CPU, and `full` for memory and I/O.
//!
//! If all three are below [`REPORTED_PERCENT_MIN`], the report omits them. A flag in the host metadata distinguishes this from
//! a host without PSI.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};
use super::flags::HostFlags;
use crate::model::HostView;

const FACT_NUMBER: u32 = 17;

/// Lower values are reported as 0.
pub(super) const REPORTED_PERCENT_MIN: u8 = 5;

pub(super) const PRESSURE_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, FIELDS, |bytes| read(bytes).is_some(), |_, _| false);

const FIELDS: &[Field] = &[
    Field::new(
        "pressure_cpu_percent",
        "CPU%",
        "share of the last 10 s in which some task waited for a CPU; 0 if below 5",
        Unit::Count,
        |host| number(Pressure::from_host(host).map(|pressure| pressure.cpu)),
    )
    .with_detail_row(HostDetailSection::Cpu, "Pressure")
    .may_be_unknown(),
    Field::new(
        "pressure_memory_percent",
        "MEM%",
        "share of the last 10 s in which all tasks waited for memory",
        Unit::Count,
        |host| number(Pressure::from_host(host).map(|pressure| pressure.memory)),
    )
    .with_detail_row(HostDetailSection::Memory, "Pressure")
    .may_be_unknown(),
    Field::new(
        "pressure_io_percent",
        "IO%",
        "share of the last 10 s in which all tasks waited for I/O",
        Unit::Count,
        |host| number(Pressure::from_host(host).map(|pressure| pressure.io)),
    )
    .with_detail_row(HostDetailSection::Disks, "All tasks wait")
    .may_be_unknown(),
];

/// Stall times in percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pressure {
    /// Some task waited for a CPU.
    pub cpu: u8,
    /// All tasks waited for memory.
    pub memory: u8,
    /// All tasks waited for I/O.
    pub io: u8,
}

/// The memory stall percentage (PSI `full` over 10 s) at which a host is thrashing.
const THRASHING_PERCENT_MIN: u8 = 20;

impl Pressure {
    /// Whether the host is so short of memory that another job would slow all of them.
    #[must_use]
    pub fn is_thrashing(self) -> bool {
        self.memory >= THRASHING_PERCENT_MIN
    }

    /// The values that `host` reports, or `None` if its kernel lacks PSI.
    #[must_use]
    pub fn from_host(host: &HostView) -> Option<Self> {
        let reported_pressure = host.further.get(FACT_NUMBER).and_then(read);
        reported_pressure.or_else(|| HostFlags::from_host(host).reports_pressure.then(Self::default))
    }

    /// Adds the values to this host's facts unless all are negligible.
    pub fn add_to_facts(self, facts: &mut HostFacts) {
        let pressure_percentages =
            [self.cpu, self.memory, self.io].map(|percent| if percent < REPORTED_PERCENT_MIN { 0 } else { percent });
        let len = pressure_percentages.iter().rposition(|percent| *percent > 0).map_or(0, |last| last + 1);
        if len > 0 {
            facts.report_facts.put(FACT_NUMBER, &pressure_percentages[..len]);
        }
    }
}

/// Trailing zeros are omitted.
fn read(bytes: &[u8]) -> Option<Pressure> {
    let is_valid = (1..=3).contains(&bytes.len()) && bytes.iter().all(|percent| *percent <= 100);
    let percent = |index: usize| bytes.get(index).copied().unwrap_or(0);
    is_valid.then(|| Pressure { cpu: percent(0), memory: percent(1), io: percent(2) })
}
