//! Available memory as the kernel reports it, in MiB.

use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, mib_to_bytes, number};

/// The name of the field.
pub const FIELD_NAME: &str = "memory_available_bytes";

pub(super) const MEMORY_AVAILABLE_FACT: Fact = Fact {
    number: 1,
    kind: FactKind::Report,
    fields: &[Field::new(
        FIELD_NAME,
        "FREE",
        "memory available to new jobs, including reclaimable caches",
        Unit::Bytes,
        |host| number(host.memory_available_mib.map(mib_to_bytes)),
    )
    .with_detail_row(HostDetailSection::Memory, "Available")
    .may_be_unknown()
    .with_alias("mem")
    .default_column()],
    encoding: Encoding::Item {
        write: |out, facts| out.optional_uint(facts.load.memory_available_mib),
        read: |body, facts| body.optional_uint().map(|mib| facts.load.memory_available_mib = mib),
    },
    // It changes constantly, so a change is never urgent.
    is_urgent_change: |_, _| false,
};
