//! Decides how to write a host in a host file, so that a *launcher* such as `mpirun` reaches it. The name is preferred.
//! The address is used if the launcher might reject the name, or reach another machine or none. peermon-mpigen(1) has
//! the rules for each launcher.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use super::hostfile::HostfileFormat;
use super::names::HostNamingMode;
use crate::model::{HostView, NodeId};

/// This machine's view of host names.
#[derive(Clone, Debug, Default)]
pub struct NameResolutionContext {
    /// Its own name. Every launcher treats that name as local, whatever the name service returns.
    pub local_name: String,
    /// The hosts that are this machine.
    pub local_ids: BTreeSet<NodeId>,
    /// The addresses of each name. Lookups that timed out are missing.
    pub addresses_by_name: BTreeMap<String, Vec<IpAddr>>,
    /// The names for which ssh's configuration has a `HostName`, so that they need not resolve.
    pub mapped_names: BTreeSet<String>,
}

/// Why a launcher might not reach a host by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostNameProblem {
    /// The launcher rejects the name or gives it another meaning.
    Unsupported,
    /// The launcher cannot distinguish the name from that of another chosen host.
    Ambiguous,
    /// The name means the local host everywhere, or is the name of the launcher's machine.
    RefersToLocalHost,
    /// The name resolves to a different address.
    ResolvesElsewhere,
    /// The name does not resolve.
    Unresolved,
    /// The name service did not answer in time.
    LookupTimedOut,
}

impl fmt::Display for HostNameProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unsupported => "the launcher does not accept this name",
            Self::Ambiguous => "the launcher would confuse the name with another chosen host",
            Self::RefersToLocalHost => "the launcher treats this name as the local host",
            Self::ResolvesElsewhere => "the name resolves to a different address",
            Self::Unresolved => "the name does not resolve",
            Self::LookupTimedOut => "the name service does not answer",
        })
    }
}

/// A host as it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostfileEntry {
    /// The text for the file, or `None` if the format cannot express any address of the host.
    pub text: Option<String>,
    /// Why the plain name is not used.
    pub problem: Option<HostNameProblem>,
}

/// Names that launchers always treat as the local host.
const LOOPBACK_NAMES: [&str; 5] = ["localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"];

/// Keywords of Open MPI's host files, which it rejects as names or reads as numbers (orte/util/hostfile; tested with
/// 4.1.4).
const OPEN_MPI_KEYWORDS: [&str; 16] = [
    "boards",
    "core",
    "cores",
    "cores_per_socket",
    "count",
    "cpu",
    "max-slots",
    "max_slots",
    "port",
    "rank",
    "slot",
    "slots",
    "sockets",
    "sockets_per_board",
    "user-name",
    "username",
];

/// The form to which a launcher normalises `name`.
#[must_use]
pub fn normalized_name(name: &str, format: HostfileFormat) -> &str {
    // Open MPI drops the domain unless the name is an address (orte_keep_fqdn_hostnames).
    if format.is_for_open_mpi() && name.parse::<IpAddr>().is_err() { short_name(name) } else { name }
}

fn short_name(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

fn name_without_trailing_dot(host: &HostView) -> &str {
    let name = host.name.as_str();
    name.trim_suffix('.')
}

/// The names that must resolve to their host for a launcher to find it.
#[must_use]
pub fn names_to_look_up(chosen_hosts: &[&HostView], format: HostfileFormat) -> BTreeSet<String> {
    let names = chosen_hosts.iter().map(|host| name_without_trailing_dot(host));
    names.flat_map(|name| [name, normalized_name(name, format)]).map(str::to_owned).collect()
}

/// How to write each of `chosen_hosts`, given all `known_hosts`.
#[must_use]
pub fn host_entries(
    chosen_hosts: &[&HostView],
    known_hosts: &[HostView],
    format: HostfileFormat,
    naming: HostNamingMode,
    context: &NameResolutionContext,
) -> Vec<HostfileEntry> {
    let mut name_counts: BTreeMap<String, u32> = BTreeMap::new();
    for host in chosen_hosts {
        *name_counts
            .entry(normalized_name(name_without_trailing_dot(host), format).to_ascii_lowercase())
            .or_default() += 1;
    }
    let has_duplicate_name = |host: &HostView| {
        name_counts[&normalized_name(name_without_trailing_dot(host), format).to_ascii_lowercase()] > 1
    };

    let to_entry = |host: &&HostView| {
        let problem = match naming {
            HostNamingMode::Addresses => None,
            HostNamingMode::Names if has_duplicate_name(host) => {
                find_name_syntax_problem(host, format).or(Some(HostNameProblem::Ambiguous))
            }
            HostNamingMode::Names => find_name_syntax_problem(host, format)
                .or_else(|| find_name_resolution_problem(host, known_hosts, format, context)),
        };

        let should_use_host_name = problem.is_none() || format.traits().needs_node_names;
        let text = match naming {
            HostNamingMode::Names if should_use_host_name => Some(name_without_trailing_dot(host).to_owned()),
            HostNamingMode::Names => best_address_for(host, format),
            HostNamingMode::Addresses => advertised_address_for(host, format),
        };
        HostfileEntry { text, problem }
    };
    chosen_hosts.iter().map(to_entry).collect()
}

fn find_name_syntax_problem(host: &HostView, format: HostfileFormat) -> Option<HostNameProblem> {
    let normalized_host_name = normalized_name(name_without_trailing_dot(host), format);
    // Open MPI's node list encoding (regx) does not support underscores.
    let is_unsupported = format.is_for_open_mpi()
        && (OPEN_MPI_KEYWORDS.contains(&name_without_trailing_dot(host)) || normalized_host_name.contains('_'));
    is_unsupported.then_some(HostNameProblem::Unsupported)
}

/// Why the name might lead the launcher to another machine, or to none. The first matching rule decides:
///
/// 1. A name such as `localhost` is wrong for a host that does not advertise loopback.
/// 2. This machine's name is right for this machine, and wrong for any other.
/// 3. A name that ssh maps is right.
/// 4. Any other name must resolve to `host`, and not also to loopback or another known host. If `host` is this machine,
///    loopback is right too.
fn find_name_resolution_problem(
    host: &HostView,
    known_hosts: &[HostView],
    format: HostfileFormat,
    context: &NameResolutionContext,
) -> Option<HostNameProblem> {
    let name = name_without_trailing_dot(host);
    let is_same_name = |a: &str, b: &str| a.eq_ignore_ascii_case(b);
    let is_local_host = context.local_ids.contains(&host.id);
    let is_loopback_name = LOOPBACK_NAMES.iter().any(|local| is_same_name(short_name(name), local))
        || name.to_ascii_lowercase().ends_with(".localhost");
    if is_loopback_name && !host.address.is_loopback() {
        return Some(HostNameProblem::RefersToLocalHost);
    }
    if is_same_name(short_name(name), short_name(&context.local_name)) {
        return (!is_local_host).then_some(HostNameProblem::RefersToLocalHost);
    }

    if context.mapped_names.contains(normalized_name(name, format)) {
        return None;
    }

    let is_host_address = |address: &IpAddr| host.address == *address || host.addresses.contains(address);
    let belongs_to_other_host = |address: &IpAddr| {
        known_hosts
            .iter()
            .any(|other| other.id != host.id && (other.address == *address || other.addresses.contains(address)))
    };

    let check_resolution = |name: &str| match context.addresses_by_name.get(name).map(Vec::as_slice) {
        None => Some(HostNameProblem::LookupTimedOut),
        Some([]) => Some(HostNameProblem::Unresolved),
        Some(addresses)
            if is_local_host && addresses.iter().all(|address| is_host_address(address) || address.is_loopback()) =>
        {
            None
        }
        Some(addresses) => {
            let has_foreign_address = addresses
                .iter()
                .any(|address| !is_host_address(address) && (address.is_loopback() || belongs_to_other_host(address)));
            (has_foreign_address || !addresses.iter().any(is_host_address))
                .then_some(HostNameProblem::ResolvesElsewhere)
        }
    };
    check_resolution(name).or_else(|| check_resolution(normalized_name(name, format)))
}

/// The advertised address of `host`, if `format` can express it.
fn advertised_address_for(host: &HostView, format: HostfileFormat) -> Option<String> {
    (host.address.is_ipv4() || !format.traits().uses_colon_separator).then(|| host.address.to_string())
}

/// The best address of `host` that `format` can express: the advertised one, or else one of the other family.
fn best_address_for(host: &HostView, format: HostfileFormat) -> Option<String> {
    let ipv4_address = std::iter::once(&host.address).chain(&host.addresses).find(|address| address.is_ipv4());
    let address = if format.traits().uses_colon_separator {
        ipv4_address
    } else if format.is_for_open_mpi() {
        ipv4_address.or(Some(&host.address))
    } else {
        Some(&host.address)
    };
    address.map(IpAddr::to_string)
}
