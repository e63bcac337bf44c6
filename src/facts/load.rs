//! The kernel's 1-minute load average, in hundredths.

use super::body::HostFacts;
use super::fact::{Encoding, Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, Value, number};
use super::recent_load;

/// A change is urgent if the load moved by at least 1.0 and by a quarter of the cores.
const URGENT_LOAD_CHANGE_HUNDREDTHS: u32 = 100;
const URGENT_CHANGE_PERCENT_OF_CORES: u32 = 25;

pub(super) const LOAD_FACT: Fact = Fact {
    number: 0,
    kind: FactKind::Report,
    fields: &[
        Field::new("load1", "LOAD", "1-minute load average", Unit::Jobs, |host| number(host.load1_hundredths))
            .with_detail_row(HostDetailSection::Cpu, "Load (1 min)")
            .may_be_unknown()
            .with_alias("load")
            .default_column(),
        Field::new("pending", "PENDING", "recently placed jobs that the load does not show yet", Unit::Jobs, |host| {
            Value::Number(host.pending_hundredths.into())
        })
        .with_detail_row(HostDetailSection::Cpu, "Pending load")
        .default_column(),
    ],
    encoding: Encoding::Item {
        write: |out, facts| out.optional_uint(facts.load.load1_hundredths),
        read: |body, facts| body.optional_uint().map(|load| facts.load.load1_hundredths = load),
    },
    is_urgent_change,
};

/// Whether the load has changed enough to be reported at once, as when a job starts or ends. If the host also reports
/// `recent_load`, that shows the change sooner and triggers the report instead.
fn is_urgent_change(published: &HostFacts, current: &HostFacts) -> bool {
    if recent_load::from_facts(published).is_some() && recent_load::from_facts(current).is_some() {
        return false;
    }
    let (Some(previous), Some(current_load)) = (published.load.load1_hundredths, current.load.load1_hundredths) else {
        return published.load.load1_hundredths != current.load.load1_hundredths;
    };
    is_significant_change(previous, current_load, current.cores)
}

/// Whether the change is significant for this number of cores.
pub(super) fn is_significant_change(previous: u32, current: u32, cores: Option<u32>) -> bool {
    previous.abs_diff(current)
        >= URGENT_LOAD_CHANGE_HUNDREDTHS.max(cores.unwrap_or(1).saturating_mul(URGENT_CHANGE_PERCENT_OF_CORES))
}
