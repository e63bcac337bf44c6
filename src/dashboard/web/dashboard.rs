//! The data that the dashboard polls. It is not a stable interface; `assets/api.js` declares the matching types.

use std::collections::BTreeMap;

use serde::Serialize;

use super::assets;
use super::seats::Room;
use crate::cli::host_table::is_loopback_only_host;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::gpus::{self, GpuRow};
use crate::cli::render::host_details::note;
use crate::cli::search::{Condition, Search, availability, is_console_in_use, is_console_locked};
use crate::cli::{attention, down_hosts};
use crate::facts::{GpuRequest, QueueState, Severity, UserPresence, disk_used};
use crate::model::{HistoryReply, LabEvent, NodeId};
use crate::scheduler::placement::Ranking;

#[derive(Serialize)]
struct Overview<'a> {
    /// An open page reloads when this changes.
    assets: &'a str,
    isolated: bool,
    /// Whether the hosts are those of `peermon demo`.
    simulated: bool,
    lists_jobs: bool,
    shows_users: bool,
    filter_error: Option<&'a String>,
    gpu_filter_error: Option<&'a String>,
    /// A host list that selects the GPUs of the matching hosts.
    gpu_hosts: String,
    gpu_notice: Option<String>,
    rooms: &'a [Room],
    hosts: Vec<HostSummary<'a>>,
}

#[derive(Serialize)]
struct HostSummary<'a> {
    name: &'a str,
    status: &'static str,
    state: &'static str,
    availability: &'static str,
    matches: bool,
    /// Whether the filter matches its name and labels alone.
    is_named: bool,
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
    /// Whether a user is logged in at the console, even if that session is locked.
    console: bool,
    console_locked: bool,
    /// `warning` or `failing` if the host has problems.
    severity: Option<&'static str>,
    needs_attention: bool,
    /// The drain reason and the problems. A dead host has those of its last report.
    note: Option<String>,
    labels: BTreeMap<&'a str, &'a str>,
    gpus: Vec<GpuSummary>,
}

#[derive(Serialize)]
struct GpuSummary {
    #[serde(flatten)]
    row: GpuRow,
    matches: bool,
    /// Whether it is shared, and would take a further share now.
    has_room: bool,
}

#[derive(Serialize)]
pub(super) struct EventLog {
    since_seconds: u64,
    /// The matching events, oldest first.
    events: Vec<LabEvent>,
    total: usize,
    filter_error: Option<String>,
}

/// A JSON summary of every host. If the filter is invalid, all hosts match and the error is included.
pub(super) fn overview_json(search: &Search<'_>, ranking: &Ranking<'_>, rooms: &[Room], simulated: bool) -> String {
    let Search { table, show_users, .. } = *search;
    let host_matches = search.hosts();
    let matching_gpus = search.gpus();
    let named_hosts = search.named_hosts();
    let ranks: BTreeMap<NodeId, usize> = ranking.eligible.iter().map(|ranked| ranked.host.id).zip(1..).collect();

    let hosts = table.hosts.iter().enumerate().map(|(index, host)| {
        // The last metrics of a host that is down would look current.
        let is_up = host.state.is_available();
        let presence = if show_users && is_up { UserPresence::from_host(host) } else { None };
        let mib_to_bytes = |mib: u32| u64::from(mib) << 20;
        let is_match = |row: &GpuRow| matching_gpus.as_ref().map_or(true, |gpus| gpus[index].contains(row));
        let open_to_shares = gpus::available_rows(host, &GpuRequest::smallest_share());
        let gpus = gpus::rows(host).into_iter().map(|row| GpuSummary {
            matches: is_match(&row),
            has_room: row.share_left_bytes.is_some() && open_to_shares.contains(&row),
            row,
        });

        HostSummary {
            name: host.name.as_str(),
            status: Condition::of(host).as_str(),
            state: host.state.as_str(),
            availability: availability(host, show_users),
            matches: host_matches.as_ref().map_or(true, |matches| matches[index]),
            is_named: named_hosts[index],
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
            console: is_console_in_use(host, show_users) == Some(true),
            console_locked: is_console_locked(host, show_users),
            severity: Severity::worst_on_host(host).map(Severity::as_str),
            needs_attention: !attention::reasons(host, table).is_empty(),
            note: note(host),
            labels: host.labels.iter().map(|label| (label.key(), label.value())).collect(),
            gpus: gpus.collect(),
        }
    });

    let hosts: Vec<_> = hosts.collect();
    let gpu_hosts = hosts.iter().filter(|host| host.matches && !host.gpus.is_empty()).map(|host| host.name);

    let overview = Overview {
        assets: &assets::ASSETS_HASH,
        isolated: table.isolated && !is_loopback_only_host(table),
        simulated,
        lists_jobs: table.hosts.iter().any(|host| host.state.is_available()),
        shows_users: show_users,
        filter_error: host_matches.as_ref().err(),
        gpu_filter_error: matching_gpus.as_ref().err(),
        gpu_hosts: CommonDomain::of(&table.hosts).fold(gpu_hosts),
        gpu_notice: down_hosts::gpu_notice(&table.hosts, table),
        rooms,
        hosts,
    };
    serde_json::to_string(&overview).expect("plain data serialises")
}

/// The data of the events view. If the filter is invalid, all events are listed and the error is included.
pub(super) fn event_log(history: HistoryReply, search: &Search<'_>) -> EventLog {
    let HistoryReply { since_seconds, mut events, .. } = history;
    let total = events.len();

    let matches = search.events(&events);
    if let Ok(matches) = &matches {
        let mut matches = matches.iter();
        events.retain(|_| matches.next() == Some(&true));
    }
    EventLog { since_seconds, events, total, filter_error: matches.err() }
}
