//! Converts a table row to the view that clients receive.

use super::body::HostFacts;
use crate::model::{Age, HostView, Row, Timestamp};

/// The client's view of the row at `now`. `pending_hundredths` is zero; the daemon fills it in.
#[must_use]
pub fn view(row: &Row, now: Timestamp) -> HostView {
    let card = &row.card;
    let (facts, _) = HostFacts::heard(row.quick.as_ref(), &card.slow);
    let mut addresses = vec![card.endpoint.address];
    addresses.extend(&card.more_addresses);
    let mut further = facts.more_slow;
    facts.more_quick.iter().for_each(|(number, bytes)| further.put(number, bytes));
    HostView {
        id: card.id,
        name: card.name.clone(),
        address: card.endpoint.address,
        addresses,
        port: card.endpoint.port,
        state: row.state,
        age_hundredths: u64::from(Age::at(now, row.measured).as_hundredths()),
        load1_hundredths: facts.load.load1_hundredths,
        pending_hundredths: 0,
        cores: facts.cores,
        memory_available_mib: facts.load.memory_available_mib,
        memory_total_mib: facts.memory_total_mib,
        uptime_seconds: facts.uptime_seconds.map(|uptime| uptime + now.since(row.introduced).as_secs()),
        collector: card.collector,
        labels: facts.labels,
        software: facts.software,
        not_offered: row.not_offered,
        further,
    }
}

/// The number of the host's facts that cannot be decoded and are therefore unknown.
#[must_use]
pub fn unreadable(row: &Row) -> u32 {
    HostFacts::heard(row.quick.as_ref(), &row.card.slow).1
}
