//! The percentage of memory in use. This test-only fact shows everything that a new fact needs.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, Unit, number};

/// Real facts are numbered from the other end of the range.
const FACT_NUMBER: u32 = u32::MAX;

pub(super) const MEMORY_USED_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, FIELDS, |bytes| read(bytes).is_some(), |_, _| false);

const FIELDS: &[Field] = &[Field::new("memory_used_percent", "USED", "share of memory in use", Unit::Count, |host| {
    number(host.further.get(FACT_NUMBER).and_then(read))
})
.may_be_unknown()];

fn read(bytes: &[u8]) -> Option<u32> {
    let [percent] = bytes else { return None };
    (*percent <= 100).then_some((*percent).into())
}

/// Adds the fact, derived from the sampled metrics.
#[must_use]
pub fn with_memory_used(mut facts: HostFacts) -> HostFacts {
    if let (Some(total), Some(available)) = (facts.memory_total_mib, facts.load.memory_available_mib) {
        let used = 100 * u64::from(total.saturating_sub(available)) / u64::from(total.max(1));
        facts.report_facts.put(FACT_NUMBER, &[used.try_into().unwrap_or(100)]);
    }
    facts
}
