//! `--dry-run`: prints the update as an nsupdate script.
//!
//! Where a real run would send no update, for example without a name server, it prints the records in the format of a
//! zone file instead, so that `--dry-run | nsupdate` cannot apply them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::args::DnsUpdateArgs;
use super::hints::{OTHER_NETWORKS_HINT, dns_failure, lookup_failure};
use super::{DnsUpdateOptions, Outcome, key, night, reserved_names};
use crate::cli::console::Console;
use crate::cli::exit::Failure;
use crate::cli::host_query::HostQuery;
use crate::client::HostTable;
use crate::dns::{AddressChange, DnsError, nsupdate_script};
use crate::model::HostView;
use crate::scheduler::placement::dns_selection::AddressFamilies;
use crate::scheduler::placement::{ExclusionReason, Policy, Ranking};

/// Shows what a real run would publish.
pub(super) fn run(
    args: &DnsUpdateArgs,
    mut options: DnsUpdateOptions,
    query: &HostQuery,
    console: &Console,
) -> Result<Outcome, Failure> {
    let key = key::load_tsig_key(args, &query.settings)?;
    let table = query.fetch_and_print_warnings(console)?.table;
    if is_loopback_network(&table) {
        return run_on_loopback(&options, query, &table, console);
    }

    let ranking = super::rank_publishable_hosts(&mut options, query, &table, console)?;
    if ranking.eligible.is_empty() && night::have_workers_stopped(query, &table) {
        return Ok(night::keep_records(&options.owner, console));
    }
    check_enough_hosts(&options, query, &ranking, &table, console)?;

    let is_server_configured = options.has_explicit_server || key.is_some();
    let mut dns_client = options.dns_client(key)?;
    let current = match dns_client.read_addresses(&options.owner) {
        Ok(current) => current,
        Err(error) if is_name_server_missing(&error, is_server_configured) => {
            console.warn(format_args!("could not check the zone or its current records: {error}; see --server"));
            let records = choose_records(&options, query.policy(), &ranking, &BTreeSet::new());
            return print_records(&options, &records, &ranking, console);
        }
        Err(error) => return Err(lookup_failure(&error, &options.owner)),
    };
    super::check_zone(&options.owner, &mut dns_client, console)?;

    let records = choose_records(&options, query.policy(), &ranking, &current.addresses);
    if let Err(problem) = super::daemon_health(&table).check_knows_published(&table.hosts, &current.addresses) {
        console.warn(format_args!("hosts may be missing: {problem}"));
        return print_records(&options, &records, &ranking, console);
    }

    // A script that is piped to nsupdate may run from cron, so hosts that are merely down or drained are not named.
    for host in super::hosts_in_other_networks(&ranking) {
        report_excluded_host(host, &ExclusionReason::OtherNetwork.to_string(), console);
    }
    advise_on_other_networks(&ranking, console);

    let new_addresses = records.iter().map(|(_, address)| *address).collect();
    if current.has_addresses_and_ttl(&new_addresses, options.ttl) {
        if console.is_stderr_terminal() {
            console.info(format_args!("{} is up to date; permission to update it was not tested", options.owner));
        }
        return Ok(Outcome::Done);
    }

    reserved_names::check(&options.owner, &current.addresses, &table, &mut dns_client, console)?;

    // A real run learns of a wildcard from the server's reply to its update.
    let is_wildcard = !current.addresses.is_empty()
        && dns_client.is_wildcard(&options.owner, &current).map_err(|error| dns_failure(&error))?;
    if !is_wildcard && !reserved_names::may_replace(&current, options.ttl, query, &table) {
        return Err(reserved_names::in_use_error(&options.owner, &current));
    }

    let old_addresses = if is_wildcard { BTreeSet::new() } else { current.addresses };
    let change = AddressChange { owner: options.owner, old_addresses, new_addresses, ttl: options.ttl };
    console.print(&nsupdate_script(&change, dns_client.server()))?;
    Ok(Outcome::Done)
}

/// Whether the zone seems to have no name server, so that the preview continues without one.
///
/// An error reply counts only if neither a server nor a key is configured. The query then went to this host, where a
/// caching resolver may answer without serving the zone.
fn is_name_server_missing(error: &DnsError, is_server_configured: bool) -> bool {
    match error {
        DnsError::NoAnswer { .. } => true,
        DnsError::NotAuthoritative { .. } | DnsError::Refused { .. } | DnsError::ServerFailed { .. } => {
            !is_server_configured
        }
        _ => false,
    }
}

/// Fails if too few hosts can be published, after naming the others.
fn check_enough_hosts(
    options: &DnsUpdateOptions,
    query: &HostQuery,
    ranking: &Ranking<'_>,
    table: &HostTable,
    console: &Console,
) -> Result<(), Failure> {
    let result = super::check_enough_hosts(options, query, ranking, table);
    if result.is_err() {
        report_ineligible_hosts(ranking, console);
    }
    result
}

/// The addresses that would replace the `published` ones, with their hosts.
fn choose_records<'a>(
    options: &DnsUpdateOptions,
    policy: &Policy,
    ranking: &Ranking<'a>,
    published: &BTreeSet<IpAddr>,
) -> Vec<(&'a HostView, IpAddr)> {
    let mut records = Vec::new();
    for ranked in options.host_selection.choose(policy, &ranking.eligible, published) {
        records.extend(options.host_selection.addresses(ranked.host).into_iter().map(|address| (ranked.host, address)));
    }
    records
}

/// Whether all hosts have only loopback addresses, as in a demo or on a machine without a network.
pub(super) fn is_loopback_network(table: &HostTable) -> bool {
    let is_loopback = |host: &HostView| host.address.is_loopback() && host.addresses.iter().all(IpAddr::is_loopback);
    !table.hosts.is_empty() && table.hosts.iter().all(is_loopback)
}

/// Previews the best hosts of a loopback network, without querying the server.
fn run_on_loopback(
    options: &DnsUpdateOptions,
    query: &HostQuery,
    table: &HostTable,
    console: &Console,
) -> Result<Outcome, Failure> {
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
    let count = selection.reorder(query.policy(), &mut ranking);
    console.print_stderr(&query.dns_explanation(&ranking));
    check_enough_hosts(options, query, &ranking, table, console)?;

    console.warn("a real update never publishes loopback addresses, so the name server was not checked");
    let best_hosts = ranking.eligible.iter().take(count);
    let records: Vec<_> = best_hosts.map(|ranked| (ranked.host, ranked.host.address)).collect();
    print_records(options, &records, &ranking, console)
}

/// Prints `records` to stdout, and the hosts that cannot be published to stderr.
fn print_records(
    options: &DnsUpdateOptions,
    records: &[(&HostView, IpAddr)],
    ranking: &Ranking<'_>,
    console: &Console,
) -> Result<Outcome, Failure> {
    for host in ranking.eligible.iter().map(|ranked| ranked.host) {
        if records.iter().any(|(chosen, _)| chosen.id == host.id) {
            continue;
        }
        if let Some((chosen, _)) = records.iter().find(|(_, address)| *address == host.address) {
            report_excluded_host(host, &format!("{} has the same address", chosen.name), console);
        }
    }
    report_ineligible_hosts(ranking, console);
    advise_on_other_networks(ranking, console);

    for (host, address) in records {
        let record_type = if address.is_ipv4() { "A" } else { "AAAA" };
        console.print(&format!("{}. {} IN {record_type} {address} ; {}\n", options.owner, options.ttl, host.name))?;
    }
    Ok(Outcome::Done)
}

/// Names each host that cannot be published, with its address and the reason.
fn report_ineligible_hosts(ranking: &Ranking<'_>, console: &Console) {
    for (host, reason) in &ranking.excluded {
        report_excluded_host(host, &reason.to_string(), console);
    }
}

fn advise_on_other_networks(ranking: &Ranking<'_>, console: &Console) {
    if !super::hosts_in_other_networks(ranking).is_empty() {
        console.info(OTHER_NETWORKS_HINT);
    }
}

fn report_excluded_host(host: &HostView, reason: &str, console: &Console) {
    console.info(format_args!("excluded {} ({}): {reason}", host.name, host.address));
}
