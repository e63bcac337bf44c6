//! The output of `--dry-run` where a real run would send no update, for example without a name server.
//!
//! A preview has the format of a zone file. It is not an nsupdate script, so `--dry-run | nsupdate` cannot apply it.

use std::net::IpAddr;

use super::DnsUpdateOptions;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::client::HostTable;
use crate::model::HostView;
use crate::scheduler::placement::dns_selection::AddressFamilies;
use crate::scheduler::placement::{ExclusionReason, Ranking};

/// Whether all hosts have only loopback addresses, as in a demo or on a machine without a network.
pub(super) fn is_loopback_network(table: &HostTable) -> bool {
    let is_loopback = |host: &HostView| host.address.is_loopback() && host.addresses.iter().all(IpAddr::is_loopback);
    !table.hosts.is_empty() && table.hosts.iter().all(is_loopback)
}

/// Previews the best hosts of a loopback network, without querying the server.
pub(super) fn run_on_loopback(
    options: &DnsUpdateOptions,
    query: &HostQuery,
    table: &HostTable,
    console: &Console,
) -> Result<Exit, Failure> {
    let selection = &options.host_selection;
    let mut ranking = query.rank(table);
    ranking.exclude(&ExclusionReason::NoPublishableAddress, |host| {
        let is_in_family = match selection.families {
            AddressFamilies::V4 => host.address.is_ipv4(),
            AddressFamilies::V6 => host.address.is_ipv6(),
            AddressFamilies::Both => true,
        };
        !is_in_family || !selection.networks.accepts(host.address)
    });
    selection.reorder(query.policy(), &mut ranking);
    super::explain(query, &ranking, console);
    super::check_enough_hosts(options, query, &ranking, table, console)?;

    console.warn("a real update never publishes loopback addresses, so the name server was not checked");
    let best_hosts = ranking.eligible.iter().take(selection.count);
    let records: Vec<_> = best_hosts.map(|ranked| (ranked.host, ranked.host.address)).collect();
    print(options, &records, &ranking, console)
}

/// Prints `records` to stdout, and the hosts that cannot be published to stderr.
pub(super) fn print(
    options: &DnsUpdateOptions,
    records: &[(&HostView, IpAddr)],
    ranking: &Ranking<'_>,
    console: &Console,
) -> Result<Exit, Failure> {
    for host in ranking.eligible.iter().map(|ranked| ranked.host) {
        if records.iter().any(|(chosen, _)| chosen.id == host.id) {
            continue;
        }
        if let Some((chosen, _)) = records.iter().find(|(_, address)| *address == host.address) {
            report_excluded_host(host, &format!("{} has the same address", chosen.name), console);
        }
    }
    report_ineligible_hosts(ranking, console);

    for (host, address) in records {
        let record_type = if address.is_ipv4() { "A" } else { "AAAA" };
        console.print(&format!("{}. {} IN {record_type} {address} ; {}\n", options.owner, options.ttl, host.name))?;
    }
    Ok(Exit::Success)
}

/// Names each host that cannot be published, with its address and the reason.
pub(super) fn report_ineligible_hosts(ranking: &Ranking<'_>, console: &Console) {
    for (host, reason) in &ranking.excluded {
        report_excluded_host(host, &reason.to_string(), console);
    }
}

fn report_excluded_host(host: &HostView, reason: &str, console: &Console) {
    console.info(format_args!("excluded {} ({}): {reason}", host.name, host.address));
}
