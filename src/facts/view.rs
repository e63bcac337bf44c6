//! Decodes a row of the daemon's host table into the `HostView` that clients receive.
//!
//! In a row, `card` is the host's metadata, `slow` the facts encoded in that metadata, and `quick` those of its latest
//! report.

use super::body::HostFacts;
use crate::model::{Age, HostView, Row, Timestamp};

/// The client's view of the row at `now`. `pending_hundredths` is zero; the daemon fills it in.
#[must_use]
pub fn host_view_from_row(row: &Row, now: Timestamp) -> HostView {
    let metadata = &row.card;
    let (facts, _) = HostFacts::decode(row.quick.as_ref(), &metadata.slow);
    let mut addresses = vec![metadata.endpoint.address];
    addresses.extend(&metadata.more_addresses);
    let mut optional_facts = facts.metadata_facts;
    for (number, bytes) in facts.report_facts.iter() {
        optional_facts.put(number, bytes);
    }

    HostView {
        id: metadata.id,
        name: metadata.name.clone(),
        address: metadata.endpoint.address,
        addresses,
        port: metadata.endpoint.port,
        state: row.state,
        age_hundredths: u64::from(Age::between(now, row.measured).as_hundredths()),
        load1_hundredths: facts.load.load1_hundredths,
        pending_hundredths: 0,
        cores: facts.cores,
        memory_available_mib: facts.load.memory_available_mib,
        memory_total_mib: facts.memory_total_mib,
        uptime_seconds: facts.uptime_seconds.map(|uptime| uptime + now.since(row.introduced).as_secs()),
        collector: metadata.collector,
        labels: facts.labels,
        software: facts.software,
        not_offered: row.not_offered,
        further: optional_facts,
    }
}

/// The number of the host's facts that cannot be decoded and are therefore unknown.
#[must_use]
pub fn unreadable_fact_count(row: &Row) -> u32 {
    HostFacts::decode(row.quick.as_ref(), &row.card.slow).1
}
