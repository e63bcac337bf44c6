//! Pressure stall information (PSI) over the last 10 s: `some` for CPU, and `full` for memory and I/O.
//!
//! If all three are below [`CALM_PERCENT`], the report omits them. A flag in the host metadata distinguishes this from
//! a host without PSI.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use super::fields::{Field, Section, Unit, number};
use super::flags::Traits;
use crate::model::HostView;

const NUMBER: u32 = 17;

/// Lower values are reported as 0.
const CALM_PERCENT: u8 = 5;

pub(super) const FACT: Fact = Fact::further(NUMBER, Kind::Quick, FIELDS, |bytes| read(bytes).is_some(), |_, _| false);

const FIELDS: &[Field] = &[
    Field::new(
        "pressure_cpu_percent",
        "CPU%",
        "share of the last 10 s in which some task waited for a CPU; 0 if below 5",
        Unit::Count,
        |host| number(Pressure::of(host).map(|pressure| pressure.cpu)),
    )
    .shown_in(Section::Cpu, "Pressure")
    .may_be_unknown(),
    Field::new(
        "pressure_memory_percent",
        "MEM%",
        "share of the last 10 s in which all tasks waited for memory",
        Unit::Count,
        |host| number(Pressure::of(host).map(|pressure| pressure.memory)),
    )
    .shown_in(Section::Memory, "Pressure")
    .may_be_unknown(),
    Field::new(
        "pressure_io_percent",
        "IO%",
        "share of the last 10 s in which all tasks waited for I/O",
        Unit::Count,
        |host| number(Pressure::of(host).map(|pressure| pressure.io)),
    )
    .shown_in(Section::Disks, "I/O pressure")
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

impl Pressure {
    /// The values that `host` reports, or `None` if its kernel lacks PSI.
    #[must_use]
    pub fn of(host: &HostView) -> Option<Self> {
        let said = host.further.get(NUMBER).and_then(read);
        said.or_else(|| Traits::of(host).tells_pressure.then(Self::default))
    }

    /// Adds the values to this host's facts unless all are negligible.
    pub fn tell(self, facts: &mut HostFacts) {
        let counted = [self.cpu, self.memory, self.io].map(|percent| if percent < CALM_PERCENT { 0 } else { percent });
        let len = counted.iter().rposition(|percent| *percent > 0).map_or(0, |last| last + 1);
        if len > 0 {
            facts.more_quick.put(NUMBER, &counted[..len]);
        }
    }
}

/// Trailing zeros are omitted.
fn read(bytes: &[u8]) -> Option<Pressure> {
    let is_right = (1..=3).contains(&bytes.len()) && bytes.iter().all(|percent| *percent <= 100);
    let percent = |place: usize| bytes.get(place).copied().unwrap_or(0);
    is_right.then(|| Pressure { cpu: percent(0), memory: percent(1), io: percent(2) })
}
