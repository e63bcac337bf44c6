//! Finds out why a host died. Its event does not say, but the history has the start and end of each problem, and the
//! daemon keeps the host's last row, with its heaviest consumers.

use std::collections::{BTreeMap, BTreeSet};

use super::exit::Failure;
use super::host_query::HostQuery;
use super::render::history::displayed_reason;
use super::render::host_details::Death;
use crate::model::{HistoryPeriod, HostName, HostState, HostView, LabEvent};

/// A row belongs to a death if they are at most this far apart. A host is dead six report intervals after its last report.
const ROW_TOLERANCE_SECONDS: u64 = 15 * 60;

/// Up to this many hosts, asking for each one's month is faster than asking for the lab's.
const SINGLE_REQUESTS_MAX: usize = 20;

/// Whether the host stopped responding. A host that reboots quickly is only suspected.
pub(crate) fn is_death(event: &LabEvent) -> bool {
    matches!(&*event.what, "suspected" | "dead")
}

/// The name of the problem that an event is about, or `None` for the state of the host.
pub(crate) fn problem_name(event: &LabEvent) -> Option<&str> {
    let name = event.reason.split_once(": ").map_or(event.reason.as_str(), |(name, _)| name);
    matches!(&*event.what, "warning" | "failing" | "recovered").then_some(name)
}

/// The last death of `host` within four days. `None` if `host` is itself the row with which it died, or if the daemon keeps
/// no history.
pub(crate) fn fetch_last_death(query: &HostQuery, host: &HostView) -> Option<Death> {
    if matches!(host.state, HostState::Suspect | HostState::Dead) && !host.lacks_readings() {
        return None;
    }
    let period = HistoryPeriod::last(HistoryPeriod::DOWN_HOST_SECONDS);
    let mut deaths = query.fetch_period(Some(host.name.clone()), period).ok()?.events;
    deaths.retain(is_death);
    if deaths.is_empty() {
        return None;
    }
    add_problems(query, &mut deaths).ok()?;

    // The time and the problems are useful even without a row.
    let rows = query.settings.request(&query.daemon, |client| client.deaths(&host.name));
    let rows = rows.map(|answer| answer.reply.hosts).unwrap_or_default();
    let row_of = |death: &LabEvent| {
        rows.iter().find(|row| death.ago_seconds.abs_diff(row.age_hundredths / 100) <= ROW_TOLERANCE_SECONDS)
    };

    // The daemon's row decides, because only the daemon can tell a crash from a false suspicion.
    let death_with_row = deaths.iter().rfind(|death| row_of(death).is_some());
    let death = death_with_row.or_else(|| deaths.iter().rfind(|death| death.what == "dead"))?;
    Some(Death { ago_seconds: death.ago_seconds, problems: death.reason.clone(), last_row: row_of(death).cloned() })
}

/// Adds to the reason of each death the problems that its host then had.
///
/// The result is only for people to read. Programs get the stored reason, which they may take for a seat label.
pub(crate) fn add_problems(query: &HostQuery, events: &mut [LabEvent]) -> Result<(), Failure> {
    // A problem may have begun long before the first of `events`.
    let log = fetch_month(query, events.iter().filter(|event| is_death(event)).map(|death| &death.name).collect())?;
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

/// The last month's events of `hosts`, and possibly of other hosts.
fn fetch_month(query: &HostQuery, hosts: BTreeSet<&HostName>) -> Result<Vec<LabEvent>, Failure> {
    let month = HistoryPeriod::last(HistoryPeriod::MONTH_SECONDS);
    if hosts.len() > SINGLE_REQUESTS_MAX {
        return Ok(query.fetch_period(None, month)?.events);
    }

    let mut events = Vec::new();
    for host in hosts {
        events.extend(query.fetch_period(Some(host.clone()), month)?.events);
    }
    Ok(events)
}

/// The problems in one host's `log` that had begun and not ended `ago_seconds` ago.
fn open_problems<'a>(log: &[&'a LabEvent], ago_seconds: u64) -> impl Iterator<Item = &'a str> {
    let earlier_events = log.iter().copied().filter(|event| event.ago_seconds >= ago_seconds);
    let latest_events: BTreeMap<&str, &LabEvent> =
        earlier_events.filter_map(|event| Some((problem_name(event)?, event))).collect();
    latest_events.into_values().filter(|event| event.what != "recovered").map(|event| event.reason.as_str())
}
