//! A host's identity, addresses and liveness, which the gossip protocol carries itself.

use super::fact::Fact;
use super::fields::{Field, Section, Unit, Value, text};

/// The fields that precede all others.
pub(super) const FACT: Fact = Fact::header(FIELDS);

const FIELDS: &[Field] = &[
    Field::NAME,
    Field::ADDRESS,
    Field::new("addresses", "ADDRESSES", "all IP addresses, the advertised one first", Unit::TextList, |host| {
        Value::TextList(host.addresses.iter().map(ToString::to_string).collect())
    })
    .with_detail_row(Section::System, "Addresses"),
    Field::new("port", "PORT", "UDP port for gossip", Unit::Count, |host| Value::Number(host.port.into()))
        .with_detail_row(Section::System, "Gossip port"),
    Field::new("state", "STATE", "fresh (up in tables), late, suspect, left or dead", Unit::State, |host| {
        text(host.state.as_str())
    })
    .default_column(),
    Field::new("age_seconds", "AGE", "age of the latest metrics", Unit::Age, |host| Value::Number(host.age_hundredths))
        .default_column(),
];

/// The fields between the metrics and the labels.
pub(super) const COLLECTOR_FACT: Fact = Fact::header(COLLECTOR_FIELD);

const COLLECTOR_FIELD: &[Field] = &[Field::new(
    "collector",
    "COLLECTOR",
    "whether the host only collects data and is never chosen for work",
    Unit::Flag,
    |host| Value::Flag(host.collector),
)];
