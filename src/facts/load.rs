//! The kernel's 1-minute load average, in hundredths.

use super::body::HostFacts;
use super::fact::{Bytes, Fact, Kind};
use super::fields::{Field, Section, Unit, Value, number};
use super::recent_load;

/// A change is urgent if the load moved by at least 1.0 and by a quarter of the cores.
const URGENT_HUNDREDTHS: u32 = 100;
const URGENT_CORES_PERCENT: u32 = 25;

pub(super) const FACT: Fact = Fact {
    number: 0,
    kind: Kind::Quick,
    fields: &[
        Field::new("load1", "LOAD", "1-minute load average", Unit::Jobs, |host| number(host.load1_hundredths))
            .shown_in(Section::Cpu, "Load (1 min)")
            .may_be_unknown()
            .called("load")
            .usual(),
        Field::new("pending", "PENDING", "recently placed jobs that the load does not show yet", Unit::Jobs, |host| {
            Value::Number(host.pending_hundredths.into())
        })
        .shown_in(Section::Cpu, "Pending jobs")
        .usual(),
    ],
    bytes: Bytes::Item {
        write: |out, facts| out.optional(facts.load.load1_hundredths),
        read: |body, facts| body.optional().map(|load| facts.load.load1_hundredths = load),
    },
    is_news,
};

/// A job started or ended. If the run queue is known, it shows this first, and one early report is enough.
fn is_news(told: &HostFacts, now: &HostFacts) -> bool {
    if recent_load::said(told).is_some() && recent_load::said(now).is_some() {
        return false;
    }
    let (Some(before), Some(read)) = (told.load.load1_hundredths, now.load.load1_hundredths) else {
        return told.load.load1_hundredths != now.load.load1_hundredths;
    };
    is_another_job(before, read, now.cores)
}

/// Whether the change is significant for this number of cores.
pub(super) fn is_another_job(before: u32, now: u32, cores: Option<u32>) -> bool {
    before.abs_diff(now) >= URGENT_HUNDREDTHS.max(cores.unwrap_or(1).saturating_mul(URGENT_CORES_PERCENT))
}
