//! The used percentage of the fullest local file system. It is host metadata, so a steady disk causes no traffic.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};
use crate::model::HostView;

const FACT_NUMBER: u32 = 54;

/// From here on, views highlight a disk and its value is kept more precise.
pub const NEARLY_FULL_PERCENT: u8 = 90;

/// The changes, in percentage points, that trigger a metadata update. Smaller ones wait for the next update, because
/// each update goes to every host.
const URGENT_CHANGE_PERCENT: u8 = 5;
const NEARLY_FULL_URGENT_CHANGE_PERCENT: u8 = 2;

/// A change of the percentage triggers no update within this time of the last metadata update, because an update costs
/// as much as five seconds of all gossip. A disk's warning is sent at once, and brings the current value with it.
const UPDATE_PERIOD_MIN_SECONDS: u64 = 600;

pub(super) const DISK_USED_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Metadata, FIELDS, |bytes| read(bytes).is_some(), is_urgent_change);

const FIELDS: &[Field] =
    &[Field::new("disk_used_percent", "DISK%", "used share of the fullest local file system", Unit::Count, |host| {
        number(from_host(host))
    })
    .with_detail_row(HostDetailSection::Disks, "Fullest disk")
    .may_be_unknown()];

/// The percentage that `host` reports.
#[must_use]
pub fn from_host(host: &HostView) -> Option<u8> {
    read(host.further.get(FACT_NUMBER)?)
}

/// Adds the percentage to this host's facts.
pub fn add_to_facts(facts: &mut HostFacts, percent: u8) {
    facts.metadata_facts.put(FACT_NUMBER, &[percent]);
}

fn read(bytes: &[u8]) -> Option<u8> {
    match bytes {
        [percent @ 0..=100] => Some(*percent),
        _ => None,
    }
}

fn is_urgent_change(published: &HostFacts, current: &HostFacts) -> bool {
    let percentages = [published, current].map(|facts| facts.metadata_facts.get(FACT_NUMBER).and_then(read));
    let [Some(old), Some(new)] = percentages else { return percentages[0] != percentages[1] };

    if let Some((published_at, now)) = published.uptime_seconds.zip(current.uptime_seconds)
        && now.abs_diff(published_at) < UPDATE_PERIOD_MIN_SECONDS
    {
        return false;
    }
    let is_nearly_full = old.max(new) >= NEARLY_FULL_PERCENT;
    old.abs_diff(new) >= if is_nearly_full { NEARLY_FULL_URGENT_CHANGE_PERCENT } else { URGENT_CHANGE_PERCENT }
}
