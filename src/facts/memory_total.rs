//! Total usable memory, in MiB.

use super::fact::{Encoding, Fact, Kind};
use super::fields::{Field, Section, Unit, mib_to_bytes, number};

/// The name of the field.
pub const NAME: &str = "memory_total_bytes";

pub(super) const FACT: Fact = Fact {
    number: 1,
    kind: Kind::Metadata,
    fields: &[Field::new(NAME, "MEMORY", "total usable memory", Unit::Bytes, |host| {
        number(host.memory_total_mib.map(mib_to_bytes))
    })
    .shown_in(Section::Memory, "Total")
    .may_be_unknown()
    .default_column()],
    encoding: Encoding::Item {
        write: |out, facts| out.optional(facts.memory_total_mib),
        read: |body, facts| body.optional().map(|mib| facts.memory_total_mib = mib),
    },
    is_urgent_change: |published, current| published.memory_total_mib != current.memory_total_mib,
};
