//! Total usable memory, in MiB.

use super::fact::{Bytes, Fact, Kind};
use super::fields::{Field, Section, Unit, bytes, number};

/// The name of the field.
pub const NAME: &str = "memory_total_bytes";

pub(super) const FACT: Fact = Fact {
    number: 1,
    kind: Kind::Slow,
    fields: &[Field::new(NAME, "MEMORY", "total usable memory", Unit::Bytes, |host| {
        number(host.memory_total_mib.map(bytes))
    })
    .shown_in(Section::Memory, "Total")
    .may_be_unknown()
    .usual()],
    bytes: Bytes::Item {
        write: |out, facts| out.optional(facts.memory_total_mib),
        read: |body, facts| body.optional().map(|mib| facts.memory_total_mib = mib),
    },
    is_news: |told, now| told.memory_total_mib != now.memory_total_mib,
};
