//! Available memory as the kernel reports it, in MiB.

use super::fact::{Bytes, Fact, Kind};
use super::fields::{Field, Section, Unit, bytes, number};

/// The name of the field.
pub const NAME: &str = "memory_available_bytes";

pub(super) const FACT: Fact = Fact {
    number: 1,
    kind: Kind::Quick,
    fields: &[Field::new(
        NAME,
        "FREE",
        "memory available to new jobs, including reclaimable caches",
        Unit::Bytes,
        |host| number(host.memory_available_mib.map(bytes)),
    )
    .shown_in(Section::Memory, "Available")
    .may_be_unknown()
    .called("mem")
    .usual()],
    bytes: Bytes::Item {
        write: |out, facts| out.optional(facts.load.memory_available_mib),
        read: |body, facts| body.optional().map(|mib| facts.load.memory_available_mib = mib),
    },
    // It changes constantly, so a change is never urgent.
    is_news: |_, _| false,
};
