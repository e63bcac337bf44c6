//! A host's uptime in seconds when its metadata was created. Readers add the metadata's age.

use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};

pub(super) const UPTIME_FACT: Fact = Fact {
    number: 2,
    kind: FactKind::Metadata,
    fields: &[Field::new("uptime_seconds", "UP", "time since boot", Unit::Seconds, |host| number(host.uptime_seconds))
        .with_detail_row(HostDetailSection::System, "Uptime")
        .may_be_unknown()
        .default_column()],
    encoding: Encoding::Item {
        // The limit is 136 years. A higher value is implausible and could overflow when the age is added.
        write: |out, facts| out.optional_uint(facts.uptime_seconds.and_then(|seconds| u32::try_from(seconds).ok())),
        read: |body, facts| body.optional_uint::<u32>().map(|seconds| facts.uptime_seconds = seconds.map(u64::from)),
    },
    // Readers extrapolate the value, so a change is never urgent.
    is_urgent_change: |_, _| false,
};
