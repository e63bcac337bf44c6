//! Finds out why a host died. Its event does not say, but the history has the start and end of each problem.

use std::collections::BTreeMap;

use super::exit::Failure;
use super::host_query::HostQuery;
use super::render::history::displayed_reason;
use crate::model::{HistoryPeriod, HostName, LabEvent};

/// Whether the host stopped responding. A host that reboots quickly is only suspected.
pub(crate) fn is_death(event: &LabEvent) -> bool {
    matches!(&*event.what, "suspected" | "dead")
}

/// The name of the problem that an event is about, or `None` for the state of the host.
pub(crate) fn problem_name(event: &LabEvent) -> Option<&str> {
    let name = event.reason.split_once(": ").map_or(event.reason.as_str(), |(name, _)| name);
    matches!(&*event.what, "warning" | "failing" | "recovered").then_some(name)
}

/// Adds to the reason of each death the problems that its host then had. `events` are those of the host `name`, or of all.
///
/// The result is only for people to read. Programs get the stored reason, which they may take for a seat label.
pub(crate) fn add_problems(query: &HostQuery, name: Option<&HostName>, events: &mut [LabEvent]) -> Result<(), Failure> {
    if !events.iter().any(is_death) {
        return Ok(());
    }

    // A problem may have begun long before the first of `events`.
    let log = query.fetch_period(name.cloned(), HistoryPeriod::last(HistoryPeriod::MONTH_SECONDS))?.events;
    let mut logs_by_host: BTreeMap<&HostName, Vec<&LabEvent>> = BTreeMap::new();
    for event in &log {
        logs_by_host.entry(&event.name).or_default().push(event);
    }

    for death in events.iter_mut().filter(|event| is_death(event)) {
        let host_log = logs_by_host.get(&death.name).map(Vec::as_slice).unwrap_or_default();
        let mut reasons = vec![displayed_reason(death)];
        reasons.extend(open_problems(host_log, death.ago_seconds));
        reasons.retain(|reason| !reason.is_empty());
        death.reason = reasons.join("; ");
    }
    Ok(())
}

/// The problems in one host's `log` that had begun and not ended `ago_seconds` ago.
fn open_problems<'a>(log: &[&'a LabEvent], ago_seconds: u64) -> impl Iterator<Item = &'a str> {
    let earlier_events = log.iter().copied().filter(|event| event.ago_seconds >= ago_seconds);
    let latest_events: BTreeMap<&str, &LabEvent> =
        earlier_events.filter_map(|event| Some((problem_name(event)?, event))).collect();
    latest_events.into_values().filter(|event| event.what != "recovered").map(|event| event.reason.as_str())
}
