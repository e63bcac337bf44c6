//! Chooses the name or address with which the launcher will reach each host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use nix::unistd::gethostname;

use super::{LOOKUP_TIMEOUT, list_names};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::host_naming::{self, HostNameProblem, NameResolutionContext};
use crate::cli::render::hostfile::HostfileFormat;
use crate::cli::render::names::HostNamingMode;
use crate::client::HostTable;
use crate::launch::ssh::command::LoginSettings;
use crate::launch::ssh::plain_logins::{PlainLogins, Substitute};
use crate::model::HostView;
use crate::os::net::addresses::is_local;
use crate::os::net::resolver;

/// The name or address to write for each host. Warns about those that a launcher may mishandle.
pub(super) fn hostfile_entries(
    hosts: &[&HostView],
    table: &HostTable,
    format: HostfileFormat,
    naming: HostNamingMode,
    explains_addresses: bool,
    logins: &mut PlainLogins<'_>,
    console: &Console,
) -> Result<Vec<String>, Failure> {
    let name_resolution_context = resolve_host_names(hosts, format, naming, logins);
    let entries = host_naming::host_entries(hosts, &table.hosts, format, naming, &name_resolution_context);

    let mut hosts_by_problem: BTreeMap<HostNameProblem, Vec<&HostView>> = BTreeMap::new();
    let mut unsupported_hosts = Vec::new();
    let mut hosts_by_entry: BTreeMap<&str, Vec<&HostView>> = BTreeMap::new();
    for (host, entry) in hosts.iter().zip(&entries) {
        tracing::debug!("chose {} at {}", host.name, host.address);
        if let Some(problem) = entry.problem {
            tracing::debug!("{}: {problem}", host.name);
            hosts_by_problem.entry(problem).or_default().push(host);
        }
        match &entry.text {
            Some(text) => hosts_by_entry.entry(text).or_default().push(host),
            None => unsupported_hosts.push(*host),
        }
    }

    // Fail if a host needs an IPv6 address that the format cannot hold. The error cites one name problem of any chosen
    // host. It takes the last in sort order, to prefer a failed lookup.
    if !unsupported_hosts.is_empty() {
        return Err(unsupported_address_error(
            &unsupported_hosts,
            format,
            hosts_by_problem.keys().next_back().copied(),
        ));
    }

    for (problem, hosts) in &hosts_by_problem {
        let names = list_names(hosts);
        if format.traits().needs_node_names {
            console.warn(format_args!(
                "check that {names} matches a NodeName in slurm.conf (scontrol show nodes), or use --exclude: {problem}"
            ));
        } else if *problem == HostNameProblem::LookupTimedOut {
            console
                .warn(format_args!("{problem} within {} ms: using addresses for {names}", LOOKUP_TIMEOUT.as_millis()));
        } else if explains_addresses {
            console.info(format_args!("using addresses for {names} ({problem})"));
        }
    }

    if format.traits().needs_node_names && naming == HostNamingMode::Addresses {
        console.warn("Slurm needs node names, not addresses; omit -I");
    }
    if format.is_for_open_mpi()
        && let Some(address) = hosts_by_entry.keys().find(|text| text.contains(':'))
    {
        console.warn(format_args!(
            "Open MPI 4 cannot launch on IPv6 addresses like {address} unless you run mpirun --mca regx naive"
        ));
    }

    for (text, hosts) in hosts_by_entry.iter().filter(|(_, hosts)| hosts.len() > 1) {
        let names = list_names(hosts);
        console.warn(format_args!(
            "{names} are all written as {text}, which a launcher treats as one host; --exclude all but one"
        ));
    }
    Ok(entries.into_iter().filter_map(|entry| entry.text).collect())
}

/// Those of `hosts` whose key the launcher's ssh would ask about or reject. A key counts if it is recorded under the
/// host's name, or under the form in which the host would be written.
pub(super) fn hosts_with_unknown_keys<'a>(
    hosts: Vec<&'a HostView>,
    table: &HostTable,
    format: HostfileFormat,
    naming: HostNamingMode,
    login: &LoginSettings,
) -> Vec<&'a HostView> {
    let mut logins = PlainLogins::new(login);
    let mut hosts = logins.hosts_with_unknown_keys(hosts);

    let context = resolve_host_names(&hosts, format, naming, &mut logins);
    let mut entries = host_naming::host_entries(&hosts, &table.hosts, format, naming, &context).into_iter();
    hosts.retain(|host| {
        let substitute = entries.next().and_then(|entry| substitute(host, &entry.text?, format));
        substitute.is_none_or(|substitute| logins.lacks_key(&substitute.destination))
    });
    hosts
}

fn resolve_host_names(
    hosts: &[&HostView],
    format: HostfileFormat,
    naming: HostNamingMode,
    logins: &mut PlainLogins<'_>,
) -> NameResolutionContext {
    if naming == HostNamingMode::Addresses {
        return NameResolutionContext::default();
    }
    let addresses_by_name = resolver::resolve_all(host_naming::names_to_look_up(hosts, format), LOOKUP_TIMEOUT);

    // A name that does not resolve to its host is still usable if the launcher passes it to ssh, and ssh's
    // configuration maps it.
    let mut mapped_names = BTreeSet::new();
    for host in hosts {
        let name = host_naming::normalized_name(host.name.as_str(), format);
        let resolves = addresses_by_name.get(name).is_some_and(|addresses| addresses.contains(&host.address));
        if !resolves && format.traits().passes_names_to_ssh && logins.is_mapped(name) {
            mapped_names.insert(name.to_owned());
        }
    }

    NameResolutionContext {
        local_name: gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default(),
        local_ids: hosts.iter().filter(|host| is_local(host.address)).map(|host| host.id).collect(),
        addresses_by_name,
        mapped_names,
    }
}

fn unsupported_address_error(hosts: &[&HostView], format: HostfileFormat, problem: Option<HostNameProblem>) -> Failure {
    let message = format!("{format} host files cannot hold the IPv6 address of {}", list_names(hosts));
    match problem {
        None => Failure::new(Exit::Usage, message, "omit -I, or choose another --format"),
        Some(problem) => Failure::new(
            Exit::Usage,
            format_args!("{message}, and {problem}"),
            "add these names to DNS or /etc/hosts, --exclude the hosts, or choose another --format",
        ),
    }
}

/// Lets the launcher's ssh verify the hosts that are written as `entries`, and warns if its logins may still fail.
pub(super) fn prepare_logins(
    hosts: &[&HostView],
    entries: &[String],
    format: HostfileFormat,
    logins: &mut PlainLogins<'_>,
    console: &Console,
) {
    let substitutes: Vec<_> =
        hosts.iter().zip(entries).filter_map(|(host, entry)| substitute(host, entry, format)).collect();
    if let Some(home) = dirs::home_dir()
        && let Err(failure) = logins.share_keys(&substitutes, &home, console)
    {
        console.warn(format_args!("the launcher's logins may fail: {}; {}", failure.message, failure.hint));
    }
    logins.warn_about_differences(&substitutes, console);
}

/// Records the known ssh keys of `hosts` under the addresses or short names that a later host file would use for them.
pub(in crate::commands) fn share_host_keys(
    hosts: &[&HostView],
    table: &HostTable,
    login: &LoginSettings,
    console: &Console,
) -> Result<(), Failure> {
    let format = HostfileFormat::default();
    let mut logins = PlainLogins::new(login);
    let context = resolve_host_names(hosts, format, HostNamingMode::Names, &mut logins);
    let entries = host_naming::host_entries(hosts, &table.hosts, format, HostNamingMode::Names, &context);

    let substitutes = hosts.iter().zip(entries).filter_map(|(host, entry)| substitute(host, &entry.text?, format));
    // `share_keys` changes only files below the given directory. The empty path allows every file.
    logins.share_keys(&substitutes.collect::<Vec<_>>(), Path::new(""), console)
}

/// Pairs the host's name with the address or short name that the launcher passes to ssh instead, which needs the same
/// host key. Returns `None` if the name itself is used, or if the host has a loopback address, which means a
/// different machine on each host that shares `known_hosts`.
fn substitute<'a>(host: &'a HostView, entry: &str, format: HostfileFormat) -> Option<Substitute<'a>> {
    let destination = host_naming::normalized_name(entry, format);
    if destination == host.name.as_str() || host.address.is_loopback() {
        return None;
    }
    Some(Substitute { name: host.name.as_str(), destination: destination.to_owned() })
}
