//! Feeds on which other systems act: Prometheus service discovery and HAProxy agent checks.

use hyper::StatusCode;
use serde_json::{Map, Value, json};

use super::http::Reply;
use crate::client::HostTable;
use crate::facts::drain_of;
use crate::model::{HostState, HostView};
use crate::scheduler::placement::find_hosts_by_name;

/// The default port of node_exporter.
const NODE_EXPORTER_PORT: u16 = 9100;

/// False if this host may be on the small side of a partition. Hosts that shut down cleanly are no sign of one.
fn is_in_majority_partition(table: &HostTable) -> bool {
    let live_host_count = table.hosts.iter().filter(|host| host.state.is_available()).count();
    let expected_host_count = table.hosts.iter().filter(|host| host.state != HostState::Left).count();
    !table.isolated && live_host_count * 2 >= expected_host_count
}

/// The target list for `http_sd`. After an error, Prometheus keeps its previous list.
pub(super) fn prometheus_targets_reply(table: &HostTable, port: Option<&str>, state: Option<&str>) -> Reply {
    if !is_in_majority_partition(table) {
        return Reply::unavailable("fewer than half of the known hosts are reachable");
    }
    let Ok(port) = port.map_or(Ok(NODE_EXPORTER_PORT), str::parse) else {
        return Reply::error(StatusCode::BAD_REQUEST, "port must be a number up to 65535");
    };
    let state_names = HostState::ALL.map(HostState::as_str);
    if state.is_some_and(|state| !state_names.contains(&state)) {
        return Reply::error(StatusCode::BAD_REQUEST, &format!("state must be one of {}", state_names.join(", ")));
    }

    let to_scrape_target = |host: &HostView| {
        let mut labels = Map::new();
        labels.insert("__meta_peermon_state".to_owned(), json!(host.state.as_str()));
        labels.insert("__meta_peermon_address".to_owned(), json!(host.address.to_string()));
        for label in &host.labels {
            let key = label.key().replace(|char: char| !char.is_ascii_alphanumeric(), "_");
            labels.insert(format!("__meta_peermon_label_{key}"), json!(label.value()));
        }
        json!({ "targets": [format!("{}:{port}", host.name)], "labels": labels })
    };

    let hosts = table.hosts.iter().filter(|host| state.is_none_or(|state| host.state.as_str() == state));
    Reply::json(hosts.map(to_scrape_target).collect::<Value>().to_string())
}

/// The agent check reply for `name`. Without a reply, HAProxy keeps the server's previous state.
///
/// The weight is the idle share of the cores, but at least 1%: a load of 2 on 8 cores gives `up 75%`. A drained host
/// gets weight 0 instead of HAProxy's state `drain`, because undoing that needs `ready`, which also cancels an
/// operator's maintenance.
pub(super) fn haproxy_agent_reply(table: &HostTable, name: &str) -> Option<String> {
    if !is_in_majority_partition(table) {
        return None;
    }

    // A host that changed its address is listed twice for a while.
    let matching_hosts = find_hosts_by_name(&table.hosts, name).into_iter();
    let host = matching_hosts.min_by_key(|host| host.age_hundredths)?;

    if !host.state.is_available() {
        return Some(format!("down #{}\n", host.state.as_str()));
    }
    if let Some(drain) = drain_of(host) {
        return Some(format!("up 0% #{}\n", drain.reason));
    }
    // The host is alive, but is a collector, declines work, or has not reported its load and cores.
    if !host.is_available() {
        return Some("up 0% #not accepting work\n".to_owned());
    }

    let load = (f64::from(host.load1_hundredths?) + f64::from(host.pending_hundredths)) / 100.0;
    let idle_percent = 100.0 * (1.0 - load / f64::from(host.cores?.max(1)));
    Some(format!("up {}%\n", idle_percent.clamp(1.0, 100.0).round()))
}
