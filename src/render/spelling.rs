//! How a chosen host stands in a host file, so that the launcher that reads it goes there: by its name where that leads
//! there and to nobody else, else by an address. `docs/reference.md` has the table of names and launchers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use super::hostfile::HostfileFormat;
use super::names::Naming;
use crate::model::{HostView, NodeId};

/// What this machine knows of names.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// Its own name. What is called so is started here by every launcher, whatever the name service says.
    pub own_name: String,
    /// The hosts that are this machine.
    pub here: BTreeSet<NodeId>,
    /// Where each name leads; those that were not answered in time are missing.
    pub leads: BTreeMap<String, Vec<IpAddr>>,
}

/// Why a launcher that reads a host's name might go elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameDoubt {
    /// The launcher has another use for such a name, or refuses it.
    Unreadable,
    /// To the launcher another chosen host has the same name.
    Shared,
    /// Every machine means itself by it, or the launcher's machine has it too.
    Caller,
    /// The name service has another address for it.
    LeadsElsewhere,
    /// The name service has none.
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
    /// What the file has; `None`: the format can hold nothing that leads there.
    pub text: Option<String>,
    /// Why it is not simply the name.
    pub doubt: Option<NameDoubt>,
}

/// What launchers take for the machine that they run on, wherever that is.
const LOCAL_NAMES: [&str; 5] = ["localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"];

/// Words of Open MPI's host files, at which it stops or which it reads as a number (orte/util/hostfile; 4.1.4 tried).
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

/// The name that a launcher makes of `name`.
fn as_read(name: &str, format: HostfileFormat) -> &str {
    match format {
        // What follows the first dot is dropped, unless it is an address (orte_keep_fqdn_hostnames).
        HostfileFormat::OpenMpi if name.parse::<IpAddr>().is_err() => before_dot(name),
        _ => name,
    }
}

fn before_dot(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

/// The name without the dot at its end, which is none of it.
fn name_of(host: &HostView) -> &str {
    let name = host.name.as_str();
    name.strip_suffix('.').unwrap_or(name)
}

/// The names that must lead to their host for a launcher to find it.
#[must_use]
pub fn names_to_look_up(chosen: &[&HostView], format: HostfileFormat) -> BTreeSet<String> {
    let names = chosen.iter().map(|host| name_of(host));
    names.flat_map(|name| [name, as_read(name, format)]).map(str::to_owned).collect()
}

/// How each of `chosen` is written, where `known` are all hosts there are.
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
    // Open MPI's own table of nodes (regx) has no underscore.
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

/// The address that `host` tells others, where `format` can hold it.
fn told_in(host: &HostView, format: HostfileFormat) -> Option<String> {
    let has_colons = matches!(format, HostfileFormat::Mpich | HostfileFormat::Intel);
    (host.address.is_ipv4() || !has_colons).then(|| host.address.to_string())
}

/// The best address of `host` that `format` can hold: the one that it tells others, or else one of the other family.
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
