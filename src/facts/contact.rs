//! The output fields for a host's identity, addresses and liveness. The gossip protocol carries these values itself, so
//! their facts have no encoding, and only give the fields their place in JSON and CSV.

use super::fact::Fact;
use super::fields::{Field, HostDetailSection, Unit, Value, text};

/// The fields that precede all others.
pub(super) const HOST_IDENTITY_FACT: Fact = Fact::in_protocol_header(FIELDS);

const FIELDS: &[Field] = &[
    Field::NAME,
    Field::ADDRESS,
    Field::new("addresses", "ADDRESSES", "all IP addresses, the advertised one first", Unit::TextList, |host| {
        Value::TextList(host.addresses.iter().map(ToString::to_string).collect())
    })
    .with_detail_row(HostDetailSection::System, "Addresses"),
    Field::new("port", "PORT", "UDP port for gossip", Unit::Count, |host| Value::Number(host.port.into()))
        .with_detail_row(HostDetailSection::System, "Gossip port"),
    Field::new("state", "STATE", "fresh (up in tables), late, suspect, left or dead", Unit::State, |host| {
        text(host.state.as_str())
    })
    .default_column(),
    Field::new("age_seconds", "AGE", "age of the latest metrics", Unit::Age, |host| Value::Number(host.age_hundredths))
        .default_column(),
];

/// The fields between the metrics and the labels.
pub(super) const MONITOR_ONLY_FACT: Fact = Fact::in_protocol_header(MONITOR_ONLY_FIELDS);

const MONITOR_ONLY_FIELDS: &[Field] = &[Field::new(
    "collector",
    "COLLECTOR",
    "whether the host only collects data and is never chosen for work",
    Unit::Flag,
    |host| Value::Flag(host.collector),
)];
