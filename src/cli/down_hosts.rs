//! Down hosts that have expired from the gossip table but are still in the history.
//!
//! Only listings and metrics add them. Placement and DNS use the daemon's table unchanged.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::Ipv4Addr;

use super::host_query::HostQuery;
use super::settings::LoadedSettings;
use crate::client::{DaemonSelector, HostTable};
use crate::model::{HistoryQuery, HostHistory, HostName, HostState, HostView, NodeId};

/// Appends the expired hosts to `table`.
pub(crate) fn append_expired_hosts(query: &HostQuery, table: &mut HostTable) {
    merge_expired_hosts(table, &fetch_expired_hosts(&query.settings, &query.daemon).unwrap_or_default());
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

/// A row for each host that the history records as down. `None` if the daemon keeps no history.
pub(crate) fn fetch_expired_hosts(settings: &LoadedSettings, daemon: &DaemonSelector) -> Option<Vec<HostView>> {
    let (mut client, mut history, _) =
        settings.request(daemon, |client| client.history(&HistoryQuery::Then(0))).ok()?;
    history.hosts.retain(|host| matches!(&*host.state, "dead" | "left" | "suspected"));
    if history.hosts.is_empty() {
        return Some(Vec::new());
    }

    let events = client.history(&HistoryQuery::Events).ok()?.events;
    let to_host_view = |host: &HostHistory| {
        let last_event = events.iter().rfind(|event| event.name == host.name);
        HostView {
            // History replies have no ids, but a selection needs one that is stable.
            id: NodeId::from_u64(BuildHasherDefault::<DefaultHasher>::default().hash_one(host.name.as_str())),
            addresses: Vec::new(),
            state: if host.state == "left" { HostState::Left } else { HostState::Dead },
            age_hundredths: last_event.map_or(history.since_seconds, |event| event.ago_seconds).saturating_mul(100),
            labels: last_event
                .iter()
                .filter(|event| event.reason.starts_with("seat="))
                .filter_map(|event| event.reason.parse().ok())
                .collect(),
            not_offered: true,
            ..HostView::without_metrics(host.name.clone(), Ipv4Addr::UNSPECIFIED.into(), 0)
        }
    };

    // An older daemon keeps no readings.
    let last_rows = client.down_hosts().map(|table| table.hosts).unwrap_or_default();
    Some(history.hosts.iter().map(|host| with_last_readings(to_host_view(host), &last_rows)).collect())
}

fn with_last_readings(host: HostView, last_rows: &[HostView]) -> HostView {
    match last_rows.iter().filter(|row| row.name == host.name).min_by_key(|row| row.age_hundredths) {
        Some(row) => HostView { state: host.state, not_offered: true, ..row.clone() },
        None => host,
    }
}
