//! Seconds since a host started, when its card was made: who shows it adds the card's age.

use super::fact::{Bytes, Fact, Kind};
use super::fields::{Field, Section, Unit, number};

pub(super) const FACT: Fact = Fact {
    number: 2,
    kind: Kind::Slow,
    fields: &[Field::new("uptime_seconds", "UP", "time since boot", Unit::Span, |host| number(host.uptime_seconds))
        .shown_in(Section::System, "Uptime")
        .may_be_unknown()
        .usual()],
    bytes: Bytes::Item {
        // 136 years: more is odd, and would be the end of counting for who adds the time since then.
        write: |out, facts| out.optional(facts.uptime_seconds.and_then(|seconds| u32::try_from(seconds).ok())),
        read: |body, facts| body.optional::<u32>().map(|seconds| facts.uptime_seconds = seconds.map(u64::from)),
    },
    // It goes on by itself.
    is_news: |_, _| false,
};
