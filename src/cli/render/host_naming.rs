//! Decides how to write a host in a host file so that the launcher reaches it: by name if the name resolves to that
//! host alone, otherwise by address. `docs/reference.md` has the table of names and launchers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use super::hostfile::HostfileFormat;
use super::names::Naming;
use crate::model::{HostView, NodeId};

/// This machine's view of host names.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// Its own name. Every launcher treats that name as local, whatever the name service returns.
    pub own_name: String,
    /// The hosts that are this machine.
    pub here: BTreeSet<NodeId>,
    /// The addresses of each name. Lookups that timed out are missing.
    pub leads: BTreeMap<String, Vec<IpAddr>>,
}

/// Why a launcher might not reach a host by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameDoubt {
    /// The launcher rejects the name or gives it another meaning.
    Unreadable,
    /// The launcher cannot distinguish the name from that of another chosen host.
    Shared,
    /// The name means the local host everywhere, or is the name of the launcher's machine.
    Caller,
    /// The name resolves to a different address.
    LeadsElsewhere,
    /// The name does not resolve.
    LeadsNowhere,
    /// The name service did not answer in time.
    NoAnswer,
}

impl fmt::Display for NameDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreadable => "the launcher does not accept this name",
            Self::Shared => "the launcher would confuse the name with another chosen host",
            Self::Caller => "the launcher treats this name as the local host",
            Self::LeadsElsewhere => "the name resolves to a different address",
            Self::LeadsNowhere => "the name does not resolve",
            Self::NoAnswer => "the name service does not answer",
        })
    }
}

/// A host as it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spelling {
    /// The text for the file, or `None` if the format cannot express any address of the host.
    pub text: Option<String>,
    /// Why the plain name is not used.
    pub doubt: Option<NameDoubt>,
}

/// Names that launchers always treat as the local host.
const LOCAL_NAMES: [&str; 5] = ["localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"];

/// Keywords of Open MPI's host files, which it rejects as names or reads as numbers (orte/util/hostfile; tested with
/// 4.1.4).
const OPEN_MPI_WORDS: [&str; 16] = [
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
fn as_read(name: &str, format: HostfileFormat) -> &str {
    match format {
        // The domain is dropped unless the name is an address (orte_keep_fqdn_hostnames).
        HostfileFormat::OpenMpi if name.parse::<IpAddr>().is_err() => before_dot(name),
        _ => name,
    }
}

fn before_dot(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

/// The name without a trailing dot.
fn name_of(host: &HostView) -> &str {
    let name = host.name.as_str();
    name.strip_suffix('.').unwrap_or(name)
}

/// The names that must resolve to their host for a launcher to find it.
#[must_use]
pub fn names_to_look_up(chosen: &[&HostView], format: HostfileFormat) -> BTreeSet<String> {
    let names = chosen.iter().map(|host| name_of(host));
    names.flat_map(|name| [name, as_read(name, format)]).map(str::to_owned).collect()
}

/// How to write each of `chosen`, given all `known` hosts.
#[must_use]
pub fn spell(
    chosen: &[&HostView],
    known: &[HostView],
    format: HostfileFormat,
    naming: Naming,
    surroundings: &Surroundings,
) -> Vec<Spelling> {
    let mut read: BTreeMap<String, u32> = BTreeMap::new();
    for host in chosen {
        *read.entry(as_read(name_of(host), format).to_ascii_lowercase()).or_default() += 1;
    }
    let is_shared = |host: &HostView| read[&as_read(name_of(host), format).to_ascii_lowercase()] > 1;
    let spell = |host: &&HostView| {
        let doubt = match naming {
            Naming::Addresses => None,
            Naming::Names if is_shared(host) => doubt_of_word(host, format).or(Some(NameDoubt::Shared)),
            Naming::Names => doubt_of_word(host, format).or_else(|| doubt_of_way(host, known, format, surroundings)),
        };
        let by_name = doubt.is_none() || format == HostfileFormat::Slurm;
        let text = match naming {
            Naming::Names if by_name => Some(name_of(host).to_owned()),
            Naming::Names => address_in(host, format),
            Naming::Addresses => told_in(host, format),
        };
        Spelling { text, doubt }
    };
    chosen.iter().map(spell).collect()
}

fn doubt_of_word(host: &HostView, format: HostfileFormat) -> Option<NameDoubt> {
    let read = as_read(name_of(host), format);
    // Open MPI's node list encoding (regx) does not support underscores.
    let is_unreadable =
        format == HostfileFormat::OpenMpi && (OPEN_MPI_WORDS.contains(&name_of(host)) || read.contains('_'));
    is_unreadable.then_some(NameDoubt::Unreadable)
}

fn doubt_of_way(
    host: &HostView,
    known: &[HostView],
    format: HostfileFormat,
    surroundings: &Surroundings,
) -> Option<NameDoubt> {
    let name = name_of(host);
    let is = |a: &str, b: &str| a.eq_ignore_ascii_case(b);
    let is_here = surroundings.here.contains(&host.id);
    let is_local = LOCAL_NAMES.iter().any(|local| is(before_dot(name), local))
        || name.to_ascii_lowercase().ends_with(".localhost");
    if is_local && !host.address.is_loopback() {
        return Some(NameDoubt::Caller);
    }
    if is(before_dot(name), before_dot(&surroundings.own_name)) {
        return (!is_here).then_some(NameDoubt::Caller);
    }
    let own = |address: &IpAddr| host.address == *address || host.addresses.contains(address);
    let is_anothers = |address: &IpAddr| {
        known
            .iter()
            .any(|other| other.id != host.id && (other.address == *address || other.addresses.contains(address)))
    };
    let leads = |name: &str| match surroundings.leads.get(name).map(Vec::as_slice) {
        None => Some(NameDoubt::NoAnswer),
        Some([]) => Some(NameDoubt::LeadsNowhere),
        Some(addresses) if is_here && addresses.iter().all(|address| own(address) || address.is_loopback()) => None,
        Some(addresses) => {
            let strays =
                addresses.iter().any(|address| !own(address) && (address.is_loopback() || is_anothers(address)));
            (strays || !addresses.iter().any(own)).then_some(NameDoubt::LeadsElsewhere)
        }
    };
    leads(name).or_else(|| leads(as_read(name, format)))
}

/// The advertised address of `host`, if `format` can express it.
fn told_in(host: &HostView, format: HostfileFormat) -> Option<String> {
    let has_colons = matches!(format, HostfileFormat::Mpich | HostfileFormat::Intel);
    (host.address.is_ipv4() || !has_colons).then(|| host.address.to_string())
}

/// The best address of `host` that `format` can express: the advertised one, or else one of the other family.
fn address_in(host: &HostView, format: HostfileFormat) -> Option<String> {
    let mut all = std::iter::once(&host.address).chain(&host.addresses);
    let v4 = || std::iter::once(&host.address).chain(&host.addresses).find(|address| address.is_ipv4());
    let address = match format {
        HostfileFormat::Mpich | HostfileFormat::Intel => v4(),
        HostfileFormat::OpenMpi => v4().or_else(|| all.next()),
        _ => all.next(),
    };
    address.map(IpAddr::to_string)
}
