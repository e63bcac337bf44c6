//! Decides which addresses may be published without `--only-network`. Hosts report their own addresses, which could
//! point outside the lab.

use crate::cli::console::Console;
use crate::cli::down_hosts::is_down;
use crate::cli::exit::Failure;
use crate::cli::host_query::HostQuery;
use crate::cli::settings::LoadedSettings;
use crate::client::{Client, HostTable};
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::{AllowedFileTypes, valid_ips};
use crate::model::{HostView, NetworkList, is_advertisable};
use crate::os::net::addresses;
use crate::scheduler::placement::dns_selection::DnsSelection;
use crate::scheduler::placement::{ExclusionReason, Ranking};

/// Limits `selection` to the known networks, and excludes the hosts that this rules out.
///
/// A host that advertises an address elsewhere is excluded with all its addresses, because the others may belong to a
/// bridge. A cluster key admits some such hosts, since gossip has then verified their advertised addresses.
pub(super) fn limit_to_lab(
    selection: &mut DnsSelection,
    ranking: &mut Ranking<'_>,
    query: &HostQuery,
    table: &HostTable,
    console: &Console,
) -> Result<(), Failure> {
    let unrestricted = selection.clone();
    selection.networks = known_networks(&query.settings, console);

    if ranking.eligible.iter().any(|ranked| is_outside(ranked.host, &selection.networks)) {
        let status = query.settings.request(&query.daemon, Client::status)?.reply;
        if status.keyed {
            // A host that has changed its address counts only with the new one.
            let mut known_hosts = query.known_hosts(table).hosts;
            known_hosts.retain(|host| host.state.is_available() || is_down(host, table));
            selection.allow_advertised_addresses(ranking, &known_hosts);
        }
        ranking.exclude(&ExclusionReason::OtherNetwork, |host| is_outside(host, &selection.networks));
    }

    ranking.exclude(&ExclusionReason::OtherNetwork, |host| {
        selection.addresses(host).is_empty() && !unrestricted.addresses(host).is_empty()
    });
    Ok(())
}

fn is_outside(host: &HostView, networks: &NetworkList) -> bool {
    is_advertisable(host.address) && !networks.accepts(host.address)
}

/// The *known networks*: those in `valid_ips` and those of this host's interfaces.
fn known_networks(settings: &LoadedSettings, console: &Console) -> NetworkList {
    let default_path = |scope| Some(DaemonPaths::for_scope(scope, &settings.environment)?.valid_ips);
    let user_allowlist_path = default_path(DaemonScope::User).filter(|path| path.exists());
    let path =
        settings.files.gossip.valid_ips.clone().or(user_allowlist_path).or_else(|| default_path(DaemonScope::System));

    let allowed_networks = path.map(|path| valid_ips::read(&path, AllowedFileTypes::Any)).transpose();
    let allowed_networks = allowed_networks.unwrap_or_else(|error| {
        console.warn(format_args!("publishing only hosts on this host's networks: {error}"));
        None
    });
    allowed_networks.map(|(list, _)| list).unwrap_or_default().with_interfaces(addresses::interface_subnets())
}
