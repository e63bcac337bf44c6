//! The mean number of running and runnable tasks over the last 10 s, in hundredths.
//!
//! It adds two bytes to each report of an idle host and four to that of a busy one. The 1-minute load shows the same
//! change about a minute later.

use super::body::HostFacts;
use super::fact::{Fact, Kind};
use super::fields::{Field, Section, Unit, number};
use super::load::is_another_job;
use super::varint;
use crate::model::HostView;

const NUMBER: u32 = 16;

pub(super) const FACT: Fact =
    Fact::further(NUMBER, Kind::Quick, FIELDS, |bytes| varint::read(bytes).is_some(), is_news);

const FIELDS: &[Field] =
    &[Field::new("recent_load", "RECENT", "runnable tasks, averaged over the last 10 s", Unit::Jobs, |host| {
        number(of(host))
    })
    .shown_in(Section::Cpu, "Load (10 s)")
    .may_be_unknown()];

/// The value that `host` reports.
#[must_use]
pub fn of(host: &HostView) -> Option<u32> {
    host.further.get(NUMBER).and_then(varint::read)
}

/// Explains a load average that running tasks do not account for. Linux also counts tasks in uninterruptible sleep.
#[must_use]
pub fn explanation(host: &HostView) -> Option<&'static str> {
    let (load, running) = (host.load1_hundredths?, of(host)?);
    (running <= load / 4 && is_another_job(load, running, host.cores))
        .then_some("few tasks are running: the load comes from blocked tasks (state D) or from jobs that just ended")
}

/// Adds the value to this host's facts.
pub fn tell(facts: &mut HostFacts, hundredths: u32) {
    varint::write(hundredths, |bytes| facts.more_quick.put(NUMBER, bytes));
}

pub(super) fn said(facts: &HostFacts) -> Option<u32> {
    facts.more_quick.get(NUMBER).and_then(varint::read)
}

fn is_news(told: &HostFacts, now: &HostFacts) -> bool {
    said(told).zip(said(now)).is_some_and(|(before, read)| is_another_job(before, read, now.cores))
}
