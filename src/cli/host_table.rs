//! What a host table shows about its daemon and the names of its hosts.

use super::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::config::closest_match;
use crate::model::HostView;

/// Whether the daemon knows only its own host, which is a collector and so accepts no work.
pub(crate) fn is_lone_collector(table: &HostTable) -> bool {
    matches!(&table.hosts[..], [host] if host.id == table.own && host.collector)
}

/// Whether the daemon knows only its own host, which has no network on which it could have peers.
pub(crate) fn is_loopback_only_host(table: &HostTable) -> bool {
    matches!(&table.hosts[..], [host] if host.id == table.own && host.address.is_loopback())
}

/// The warning about a daemon that should have peers, but hears none.
pub(crate) fn isolation_warning(table: &HostTable) -> Option<&'static str> {
    if !table.isolated || is_loopback_only_host(table) {
        return None;
    }
    Some("the daemon has no contact with any peer, so its metrics may be stale; run 'peermon status'")
}

/// The daemon's own host, which is the default of commands that take one host.
pub(crate) fn local_host(table: &HostTable) -> Result<&HostView, Failure> {
    table.own_host().ok_or_else(|| {
        let message = "this host has no address to advertise yet";
        Failure::new(Exit::NoEligibleHost, message, "run 'peermon status' for details")
    })
}

/// The hint for a host name that is not in `table`.
pub(crate) fn unknown_host_hint(name: &str, table: &HostTable) -> String {
    let names: Vec<&str> = table.hosts.iter().flat_map(|host| [host.name.short(), host.name.as_str()]).collect();
    // Only names with the same number are suggested, because node9 is not a misspelling of node1.
    let host_number =
        |name: &str| name.replace(|char: char| !char.is_ascii_digit(), "").trim_start_matches('0').to_owned();
    let names: Vec<&str> =
        names.into_iter().filter(|known_name| host_number(known_name) == host_number(name)).collect();

    closest_match(name, &names).map_or_else(
        || "run 'peermon query --all' to list the hosts".to_owned(),
        |suggestion| format!("did you mean '{suggestion}'?"),
    )
}
