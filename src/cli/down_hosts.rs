//! Keeps a host in listings when it has been down for long. Gossip forgets such a host, which is then *expired*. The
//! history keeps it for four days, so its row is rebuilt from there.
//!
//! Commands that list hosts always add these rows. Commands that choose hosts add them only before they complain about
//! a name or a request.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::Ipv4Addr;

use super::attention;
use super::host_query::HostQuery;
use super::render::fold::CommonDomain;
use super::render::jobs;
use super::settings::LoadedSettings;
use crate::client::{Client, ClientError, DaemonSelector, HostTable};
use crate::facts::Gpus;
use crate::model::job::JobList;
use crate::model::{
    EventDetail, HistoryPeriod, HistoryQuery, HostHistory, HostName, HostState, HostView, LabEvent, Label, NodeId,
    PastState,
};

/// `table`, followed by the expired hosts.
pub(crate) fn with_expired_hosts(
    settings: &LoadedSettings,
    daemon: &DaemonSelector,
    mut table: HostTable,
) -> HostTable {
    merge_expired_hosts(&mut table, &fetch_expired_hosts(settings, daemon));
    table
}

pub(crate) fn append_expired_hosts(query: &HostQuery, table: &mut HostTable) {
    merge_expired_hosts(table, &fetch_expired_hosts(&query.settings, &query.daemon));
}

/// Appends the hosts in `expired_hosts` whose names are not in `table`.
pub(crate) fn merge_expired_hosts(table: &mut HostTable, expired_hosts: &[HostView]) {
    let mut names: BTreeSet<HostName> = table.hosts.iter().map(|host| host.name.clone()).collect();
    for host in expired_hosts {
        if names.insert(host.name.clone()) {
            table.hosts.push(host.clone());
        }
    }
}

/// Whether `host` is down. The old row of a host that has changed its address does not count.
pub(crate) fn is_down(host: &HostView, table: &HostTable) -> bool {
    !host.state.is_available() && !table.hosts.iter().any(|other| other.state.is_available() && other.name == host.name)
}

/// Names those of `hosts` that are down and have GPUs, or may have some because their readings are lost.
pub(crate) fn gpu_notice<'a>(hosts: impl IntoIterator<Item = &'a HostView>, table: &HostTable) -> Option<String> {
    // A suspect host is not named, because its GPUs are still listed.
    let down_hosts = hosts.into_iter().filter(|host| host.state != HostState::Suspect && is_down(host, table));
    let gpu_hosts = down_hosts
        .filter(|host| host.lacks_readings() || Gpus::from_host(host).is_some_and(|gpus| !gpus.list.is_empty()));

    let names = CommonDomain::of(&table.hosts).fold(gpu_hosts.map(|host| host.name.as_str()));
    (!names.is_empty()).then(|| format!("down, so any GPUs are not listed: {names}"))
}

/// Says what is missing from `list`. Unlike the daemon, this also names the dead hosts of `table` that have expired.
pub(crate) fn job_notices(list: &JobList, table: &HostTable) -> Vec<String> {
    let dead_hosts = table.hosts.iter().filter(|host| attention::is_missing(host, table));
    let silent_hosts = list.silent_hosts.iter().chain(dead_hosts.map(|host| &host.name)).cloned().collect();
    let omissions = JobList {
        silent_hosts,
        older_hosts: list.older_hosts.clone(),
        hides_names: list.hides_names,
        omitted_jobs: list.omitted_jobs,
        ..JobList::default()
    };
    jobs::notices(&omissions, CommonDomain::of(&table.hosts))
}

/// Like [`request_expired_hosts`], but empty if the daemon keeps no history.
pub(crate) fn fetch_expired_hosts(settings: &LoadedSettings, daemon: &DaemonSelector) -> Vec<HostView> {
    settings.request(daemon, request_expired_hosts).map(|answer| answer.reply).unwrap_or_default()
}

/// A row for each host that the history records as down.
///
/// Its age is that of its last sample. It keeps its last readings if the daemon has them.
pub(crate) fn request_expired_hosts(client: &mut Client) -> Result<Vec<HostView>, ClientError> {
    // `Then(0)` asks for the present state, which includes the hosts that went down in the last four days.
    let mut history = client.history(&HistoryQuery::Then(0))?;
    history.hosts.retain(|host| matches!(host.past_state(), PastState::Dead | PastState::Left | PastState::Suspected));
    if history.hosts.is_empty() {
        return Ok(Vec::new());
    }

    let events = client.history_of_period(None, HistoryPeriod::last(HistoryPeriod::DOWN_HOST_SECONDS))?.events;
    // The rows are useful even without readings.
    let last_rows = client.down_hosts().map(|table| table.hosts).unwrap_or_default();

    let mut hosts = Vec::new();
    for host in &history.hosts {
        let last_event = events.iter().rfind(|event| event.name == host.name);
        hosts.push(with_last_readings(row_without_readings(host, last_event), &last_rows));
    }
    Ok(hosts)
}

/// A row made from the history alone. Its only label is `seat`, the host's place in a room.
fn row_without_readings(host: &HostHistory, last_event: Option<&LabEvent>) -> HostView {
    HostView {
        // History replies have no ids, but a selection needs one that is stable.
        id: NodeId::from_u64(BuildHasherDefault::<DefaultHasher>::default().hash_one(host.name.as_str())),
        addresses: Vec::new(),
        state: if host.past_state() == PastState::Left { HostState::Left } else { HostState::Dead },
        age_hundredths: host.recent.ended_seconds.saturating_mul(100),
        labels: last_event.and_then(seat_label).into_iter().collect(),
        not_offered: true,
        ..HostView::without_metrics(host.name.clone(), Ipv4Addr::UNSPECIFIED.into(), 0)
    }
}

fn seat_label(event: &LabEvent) -> Option<Label> {
    match event.detail() {
        EventDetail::SeatLabel(label) => label.parse().ok(),
        EventDetail::Reason(_) => None,
    }
}

fn with_last_readings(host: HostView, last_rows: &[HostView]) -> HostView {
    match last_rows.iter().filter(|row| row.name == host.name).min_by_key(|row| row.age_hundredths) {
        Some(row) => HostView { state: host.state, not_offered: true, ..row.clone() },
        None => host,
    }
}
