//! Down hosts that have expired from the gossip table but are still in the history.
//!
//! Only listings add them. Placement, metrics and DNS use the daemon's table unchanged.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::Ipv4Addr;

use super::host_query::Question;
use super::settings::LoadedSettings;
use crate::client::{Daemon, HostTable};
use crate::model::{Further, HostName, HostPast, HostState, HostView, NodeId, PastQuestion};

/// Appends the expired hosts to `table`.
pub(crate) fn add(question: &Question, table: &mut HostTable) {
    merge(table, &fetch(&question.settings, &question.daemon).unwrap_or_default());
}

/// Appends the hosts in `down` whose names are not in `table`.
pub(crate) fn merge(table: &mut HostTable, down: &[HostView]) {
    let mut names: BTreeSet<HostName> = table.hosts.iter().map(|host| host.name.clone()).collect();
    table.hosts.extend(down.iter().filter(|host| names.insert(host.name.clone())).cloned());
}

/// A row without metrics for each host that the history records as down. `None` if the daemon keeps no history.
pub(crate) fn fetch(settings: &LoadedSettings, daemon: &Daemon) -> Option<Vec<HostView>> {
    let (mut client, mut past, _) = settings.ask(daemon, |client| client.past(&PastQuestion::Then(0))).ok()?;
    past.hosts.retain(|host| matches!(&*host.state, "dead" | "left" | "suspected"));
    if past.hosts.is_empty() {
        return Some(Vec::new());
    }
    let events = client.past(&PastQuestion::Events).ok()?.events;
    let row = |host: &HostPast| {
        let went_down = events.iter().rfind(|event| event.name == host.name);
        HostView {
            // History replies have no ids, but a selection needs one that is stable.
            id: NodeId::from_u64(BuildHasherDefault::<DefaultHasher>::default().hash_one(host.name.as_str())),
            name: host.name.clone(),
            address: Ipv4Addr::UNSPECIFIED.into(),
            addresses: Vec::new(),
            port: 0,
            state: if host.state == "left" { HostState::Left } else { HostState::Dead },
            age_hundredths: went_down.map_or(past.since_seconds, |event| event.ago_seconds).saturating_mul(100),
            load1_hundredths: None,
            pending_hundredths: 0,
            cores: None,
            memory_available_mib: None,
            memory_total_mib: None,
            uptime_seconds: None,
            collector: false,
            labels: Vec::new(),
            software: "".into(),
            not_offered: true,
            further: Further::default(),
        }
    };
    Some(past.hosts.iter().map(row).collect())
}
