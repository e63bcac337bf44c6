//! The number of physical cores. The `cores` field counts hardware threads.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};
use super::varint;
use crate::model::HostView;

const FACT_NUMBER: u32 = 40;

pub(super) const PHYSICAL_CORES_FACT: Fact = Fact::optional(
    FACT_NUMBER,
    FactKind::Metadata,
    &[Field::new(
        "physical_cores",
        "PHYSICAL",
        "usable CPU cores, not counting extra hardware threads",
        Unit::Count,
        |host| number(from_host(host)),
    )
    .with_detail_row(HostDetailSection::Cpu, "Physical cores")
    .may_be_unknown()],
    |bytes| varint::read(bytes).is_some_and(|cores| cores > 0),
    |published, current| published.metadata_facts.get(FACT_NUMBER) != current.metadata_facts.get(FACT_NUMBER),
);

/// The physical cores of `host`, capped by its usable CPUs. `None` if it does not report its topology.
#[must_use]
pub fn from_host(host: &HostView) -> Option<u32> {
    Some(host.further.get(FACT_NUMBER).and_then(varint::read)?.min(host.cores?))
}

/// Adds the count to this host's facts.
pub fn add_to_facts(facts: &mut HostFacts, cores: u32) {
    varint::write(cores, |bytes| facts.metadata_facts.put(FACT_NUMBER, bytes));
}
