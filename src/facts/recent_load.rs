//! The mean number of running and runnable tasks over the last 10 s, in hundredths. The 1-minute load shows the same
//! change about a minute later. The mean adds two bytes to each report of an idle host and four to that of a busy one.
//!
//! While the mean still includes tasks that have ended, the report also carries the *peak*: the longest run queue of
//! the last 5 s. If eight tasks ended 6 s ago, the mean is still about 3, but the peak is 0.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use super::fields::{Field, HostDetailSection, Unit, number};
use super::load::is_significant_change;
use super::varint;
use crate::model::HostView;

const FACT_NUMBER: u32 = 16;
const PEAK_FACT_NUMBER: u32 = 56;

/// How far the peak must be below the mean to be sent. A smaller difference is noise, and would lengthen the reports of
/// idle hosts.
const ENDED_HUNDREDTHS_MIN: u32 = 50;

pub(super) const RECENT_LOAD_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, FIELDS, |bytes| varint::read(bytes).is_some(), is_urgent_change);

pub(super) const PEAK_FACT: Fact =
    Fact::optional(PEAK_FACT_NUMBER, FactKind::Report, &[], |bytes| varint::read(bytes).is_some(), |_, _| false);

const FIELDS: &[Field] =
    &[Field::new("recent_load", "RECENT", "runnable tasks, averaged over the last 10 s", Unit::Jobs, |host| {
        number(from_host(host))
    })
    .with_detail_row(HostDetailSection::Cpu, "Load (10 s)")
    .may_be_unknown()];

/// The value that `host` reports.
#[must_use]
pub fn from_host(host: &HostView) -> Option<u32> {
    host.further.get(FACT_NUMBER).and_then(varint::read)
}

/// The value without the tasks that have just ended.
#[must_use]
pub fn still_running(host: &HostView) -> Option<u32> {
    host.further.get(PEAK_FACT_NUMBER).and_then(varint::read).or_else(|| from_host(host))
}

/// Explains a load average that running tasks do not account for. Linux also counts tasks in uninterruptible sleep.
#[must_use]
pub fn high_load_explanation(host: &HostView) -> Option<&'static str> {
    let load = host.load1_hundredths?;
    let running = from_host(host)?;
    (running <= load / 4 && is_significant_change(load, running, host.cores))
        .then_some("few tasks are running: the load comes from blocked tasks (state D) or from jobs that just ended")
}

/// Adds the value to this host's facts.
pub fn add_to_facts(facts: &mut HostFacts, hundredths: u32) {
    varint::write(hundredths, |bytes| facts.report_facts.put(FACT_NUMBER, bytes));
}

/// Adds the latest peak, if it is clearly below the mean in `facts`.
pub fn add_peak_to_facts(facts: &mut HostFacts, hundredths: u32) {
    if from_facts(facts).is_some_and(|mean| mean.saturating_sub(hundredths) >= ENDED_HUNDREDTHS_MIN) {
        varint::write(hundredths, |bytes| facts.report_facts.put(PEAK_FACT_NUMBER, bytes));
    }
}

pub(super) fn from_facts(facts: &HostFacts) -> Option<u32> {
    facts.report_facts.get(FACT_NUMBER).and_then(varint::read)
}

fn is_urgent_change(published: &HostFacts, current: &HostFacts) -> bool {
    from_facts(published)
        .zip(from_facts(current))
        .is_some_and(|(previous, current_load)| is_significant_change(previous, current_load, current.cores))
}
