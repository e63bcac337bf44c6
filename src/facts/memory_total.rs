//! Total usable memory, in MiB.

use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, mib_to_bytes, number};

/// The name of the field.
pub const FIELD_NAME: &str = "memory_total_bytes";

pub(super) const MEMORY_TOTAL_FACT: Fact = Fact {
    number: 1,
    kind: FactKind::Metadata,
    fields: &[Field::new(FIELD_NAME, "MEMORY", "total usable memory", Unit::Bytes, |host| {
        number(host.memory_total_mib.map(mib_to_bytes))
    })
    .with_detail_row(HostDetailSection::Memory, "Total")
    .may_be_unknown()
    .default_column()],
    encoding: Encoding::Item {
        write: |out, facts| out.optional_uint(facts.memory_total_mib),
        read: |body, facts| body.optional_uint().map(|mib| facts.memory_total_mib = mib),
    },
    is_urgent_change: |published, current| published.memory_total_mib != current.memory_total_mib,
};
