//! The data that the dashboard polls. It is not a stable interface; `assets/api.js` declares the matching types.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::assets;
use super::seats::Room;
use crate::cli::attention;
use crate::cli::host_table::is_loopback_only_host;
use crate::cli::render::gpus::{self, GpuRow};
use crate::cli::render::host_details::note;
use crate::cli::search::{self, GpuSearch, state_label};
use crate::client::HostTable;
use crate::facts::{Problem, QueueState, UserPresence, disk_used};
use crate::model::NodeId;
use crate::scheduler::placement::Ranking;

#[derive(Serialize)]
struct Overview<'a> {
    /// An open page reloads when this changes.
    assets: &'a str,
    isolated: bool,
    /// Whether the hosts are those of `peermon demo`.
    simulated: bool,
    lists_jobs: bool,
    filter_error: Option<&'a String>,
    /// The hosts whose jobs and events match the filter.
    named_hosts: BTreeSet<String>,
    rooms: &'a [Room],
    hosts: Vec<HostSummary<'a>>,
}

#[derive(Serialize)]
struct HostSummary<'a> {
    name: &'a str,
    status: &'static str,
    state: &'static str,
    matches: bool,
    /// The position among the eligible hosts, starting at 1.
    rank: Option<usize>,
    age_seconds: u64,
    load: Option<f64>,
    cores: Option<u32>,
    memory_free: Option<u64>,
    memory_total: Option<u64>,
    disk_used_percent: Option<u8>,
    /// What is neither in use, reserved nor set aside.
    core_hundredths_unclaimed: u64,
    memory_unclaimed: u64,
    users: Option<u64>,
    console: bool,
    /// `warning` or `failing` if the host has problems.
    severity: Option<&'static str>,
    needs_attention: bool,
    /// The drain reason and the problems.
    note: Option<String>,
    labels: BTreeMap<&'a str, &'a str>,
    gpus: Vec<GpuSummary>,
}

#[derive(Serialize)]
struct GpuSummary {
    #[serde(flatten)]
    row: GpuRow,
    matches: bool,
}

/// A JSON summary of every host. If `filter` is invalid, all hosts match and the error is included.
pub(super) fn overview_json(
    table: &HostTable,
    ranking: &Ranking<'_>,
    filter: &str,
    rooms: &[Room],
    show_users: bool,
    simulated: bool,
) -> String {
    let search_matches = search::match_hosts_to_search(filter, table, show_users);
    let gpu_search = GpuSearch::new(filter, table, show_users).unwrap_or_default();
    let ranks: BTreeMap<NodeId, usize> = ranking.eligible.iter().map(|ranked| ranked.host.id).zip(1..).collect();

    let hosts = table.hosts.iter().enumerate().map(|(index, host)| {
        // The last metrics of a host that is down would look current.
        let is_up = host.state.is_available();
        let presence = if show_users && is_up { UserPresence::from_host(host) } else { None };
        let mib_to_bytes = |mib: u32| u64::from(mib) << 20;
        let problems = Problem::list(host);
        let gpus = gpus::rows(host).into_iter().map(|row| GpuSummary { matches: gpu_search.matches(index, &row), row });

        HostSummary {
            name: host.name.as_str(),
            status: state_label(host),
            state: host.state.as_str(),
            matches: search_matches.as_ref().map_or(true, |search_matches| search_matches[index]),
            rank: ranks.get(&host.id).copied(),
            age_seconds: host.age_hundredths / 100,
            load: if is_up { host.load1_hundredths.map(|load| f64::from(load) / 100.0) } else { None },
            cores: host.cores,
            memory_free: if is_up { host.memory_available_mib.map(mib_to_bytes) } else { None },
            core_hundredths_unclaimed: QueueState::unclaimed_core_hundredths(host).unwrap_or(0),
            memory_unclaimed: QueueState::unclaimed_memory_mib(host).map_or(0, mib_to_bytes),
            memory_total: host.memory_total_mib.map(mib_to_bytes),
            disk_used_percent: if is_up { disk_used::from_host(host) } else { None },
            users: presence.as_ref().map(|presence| presence.users.into()),
            console: presence.is_some_and(|presence| presence.console),
            severity: problems.first().map(|problem| problem.severity.as_str()),
            needs_attention: !attention::reasons(host, table).is_empty(),
            note: note(host, &problems),
            labels: host.labels.iter().map(|label| (label.key(), label.value())).collect(),
            gpus: gpus.collect(),
        }
    });

    let overview = Overview {
        assets: &assets::ASSETS_HASH,
        isolated: table.isolated && !is_loopback_only_host(table),
        simulated,
        lists_jobs: table.hosts.iter().any(|host| host.state.is_available()),
        filter_error: search_matches.as_ref().err(),
        named_hosts: search::named_hosts(filter, table, show_users),
        rooms,
        hosts: hosts.collect(),
    };
    serde_json::to_string(&overview).expect("plain data serialises")
}
