//! Lists this host's addresses and chooses the one to advertise.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::net::if_::if_nametoindex;

use super::links::{self, LinkState};
use super::routes;
pub use super::routes::{is_without_network, networks};
use crate::model::{Family, NETWORK_ADDRESSES_MAX, NetworkList, can_be_told};

/// An address of an interface that is up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalAddress {
    /// The interface's name.
    pub interface: String,
    /// One of its addresses.
    pub address: IpAddr,
    /// Whether the interface leads to other hosts.
    pub standing: LinkState,
}

impl LocalAddress {
    /// Whether another host could use it.
    fn is_usable(&self) -> bool {
        can_be_told(self.address) && self.standing != LinkState::Idle
    }
}

/// The configured choice of address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wish {
    /// `--advertise`
    Address(IpAddr),
    /// `--interface`
    Interface(String),
    /// Choose automatically.
    Any,
}

/// The requirements for the advertised address.
#[derive(Clone, Debug, Default)]
pub struct AddressNeeds<'a> {
    /// The peers that this host must reach.
    pub peers: &'a [SocketAddr],
    /// Whether some seed names do not resolve yet.
    pub is_unresolved: bool,
    /// The addresses that peers accept, assuming that they have the same allowlist.
    pub valid: NetworkList,
    /// The currently advertised address, which is kept if possible.
    pub told: Option<IpAddr>,
    /// An address family that gets no replies while the other one does.
    pub silent: Option<Family>,
}

/// The addresses to advertise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertised {
    /// The primary address.
    pub address: IpAddr,
    /// The secondary addresses, sorted, as many as fit in a card.
    pub more: Vec<IpAddr>,
}

/// Why there is no address to advertise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdvertiseError {
    /// `--advertise`
    #[error("no interface has the address {0}")]
    NoSuchAddress(IpAddr),
    /// `--interface`
    #[error("interface '{0}' does not exist or is down")]
    NoSuchInterface(String),
    /// `--interface`
    #[error("interface '{0}' has no address that peers can reach")]
    NoAddress(String),
    /// There are only loopback, link-local and host-internal bridge addresses.
    #[error("no interface has an address that peers can reach")]
    NoNetwork,
    /// There is a network, but no route to the peers.
    #[error("no route to any seed host, such as {0}")]
    NoWay(SocketAddr),
    /// There are several networks, and it is not yet known which one the peers are on.
    #[error("none of the seed host names resolves yet")]
    Unresolved,
}

impl AdvertiseError {
    /// Whether an address may still appear because the network is not fully up yet.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        match self {
            Self::NoAddress(_) | Self::NoNetwork | Self::NoWay(_) | Self::Unresolved => true,
            Self::NoSuchAddress(_) | Self::NoSuchInterface(_) => !local().iter().any(LocalAddress::is_usable),
        }
    }
}

/// All addresses of interfaces that are up, in the kernel's order.
#[must_use]
pub fn local() -> Vec<LocalAddress> {
    let links = links::links();
    let mut found = routes::addresses();
    found.sort_by_key(|(interface, address)| (address.is_ipv6(), if_nametoindex(&**interface).ok()));
    let standing = |(interface, address): (String, IpAddr)| {
        let standing = links::standing(&interface, &links);
        LocalAddress { interface, address, standing }
    };
    found.into_iter().map(standing).collect()
}

/// Whether `address` is local. This asks the kernel, because all of 127.0.0.0/8 is local but only one address of it is
/// listed.
#[must_use]
pub fn is_here(address: IpAddr) -> bool {
    match UdpSocket::bind((address, 0)) {
        Ok(_) => !address.is_unspecified(),
        Err(error) => !matches!(error.kind(), io::ErrorKind::AddrNotAvailable | io::ErrorKind::Unsupported),
    }
}

/// The source address of datagrams to `peer`.
#[must_use]
pub fn source_towards(peer: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|address| !address.is_unspecified())
}

/// Chooses the addresses to advertise for a daemon on `port`.
pub fn choose(wish: &Wish, purpose: &AddressNeeds<'_>, port: u16) -> Result<Advertised, AdvertiseError> {
    let locals = local();
    let address = match wish {
        Wish::Address(address) if is_here(*address) => *address,
        Wish::Address(address) => return Err(AdvertiseError::NoSuchAddress(*address)),
        Wish::Interface(name) => of_interface(&locals, name, purpose.silent)?,
        Wish::Any => {
            let peers: Vec<SocketAddr> = purpose.peers.iter().copied().filter(|peer| !is_me(*peer, port)).collect();
            any(&locals, &AddressNeeds { peers: &peers, ..purpose.clone() }, source_towards)?
        }
    };
    Ok(Advertised { address, more: others(&locals, address) })
}

/// This host's usable address, if it has exactly one.
#[must_use]
pub fn only_one() -> Option<IpAddr> {
    let usable = local().into_iter().filter(|local| local.is_usable() && local.standing == LinkState::Outward);
    let of_families = usable.partition::<Vec<_>, _>(|local| local.address.is_ipv4());
    match (&of_families.0[..], &of_families.1[..]) {
        ([one], _) | ([], [one]) => Some(one.address),
        _ => None,
    }
}

/// Whether a datagram to `peer` would come back to this host's own `port`.
#[must_use]
pub fn is_me(peer: SocketAddr, port: u16) -> bool {
    peer.port() == port && is_here(peer.ip())
}

fn of_interface(locals: &[LocalAddress], name: &str, silent: Option<Family>) -> Result<IpAddr, AdvertiseError> {
    let own: Vec<&LocalAddress> = locals.iter().filter(|local| local.interface == name).collect();
    if own.is_empty() {
        return Err(AdvertiseError::NoSuchInterface(name.to_owned()));
    }
    let mut usable = own.iter().filter(|local| can_be_told(local.address) || local.address.is_loopback());
    let preferred = if silent == Some(Family::V4) { Family::V6 } else { Family::V4 };
    let first = usable.clone().find(|local| Family::of(local.address) == preferred).or_else(|| usable.next());
    first.map(|local| local.address).ok_or_else(|| AdvertiseError::NoAddress(name.to_owned()))
}

/// A documentation address (RFC 5737, RFC 3849), which is on no local network and so reveals the default route.
const FAR_AWAY: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// The source address for the first peer, or the current address if it routes to any peer. Without peers, the address
/// of the default route. Unsuitable addresses are never chosen, even if no other exists.
fn any(
    locals: &[LocalAddress],
    purpose: &AddressNeeds<'_>,
    source: impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Result<IpAddr, AdvertiseError> {
    let AddressNeeds { peers, is_unresolved, valid, told, silent } = purpose;
    let one_machine = valid.is_one_machine()
        || !is_unresolved && !peers.is_empty() && peers.iter().all(|peer| peer.ip().to_canonical().is_loopback());
    if one_machine {
        return Ok(peers.iter().find_map(|peer| source(*peer)).unwrap_or(Ipv4Addr::LOCALHOST.into()));
    }
    let standing = |address: IpAddr| locals.iter().find(|local| local.address == address).map(|local| local.standing);
    let is_good = |address: &IpAddr| can_be_told(*address) && standing(*address) != Some(LinkState::Idle);
    let speaks = |address: &IpAddr| *silent != Some(Family::of(*address));
    let mut leading: Vec<IpAddr> = Vec::new();
    for address in peers.iter().filter_map(|peer| source(*peer)).filter(is_good) {
        if Some(address) == *told && speaks(&address) {
            return Ok(address);
        }
        if !leading.contains(&address) {
            leading.push(address);
        }
    }
    // Among equals, the first wins.
    leading.sort_by_key(|address| (!speaks(address), !valid.accepts(*address)));
    if let Some(address) = leading.first() {
        return Ok(*address);
    }
    let usable = || locals.iter().filter(|local| local.is_usable());
    match (is_unresolved, peers.first()) {
        (true, _) if usable().next().is_some() => return Err(AdvertiseError::Unresolved),
        (false, Some(peer)) if usable().next().is_some() => return Err(AdvertiseError::NoWay(*peer)),
        (true, _) | (false, Some(_)) => return Err(AdvertiseError::NoNetwork),
        (false, None) => {}
    }
    let far_away = FAR_AWAY.iter().filter_map(|text| source(text.parse().ok()?)).filter(is_good);
    let routed = far_away.filter(|address| standing(*address) == Some(LinkState::Outward));
    let outward = usable().filter(|local| local.standing == LinkState::Outward).map(|local| local.address);
    let mut candidates: Vec<IpAddr> = routed.chain(outward).collect();
    // A host that had a better address waits for it, since a lost lease usually returns.
    if told.is_none() {
        candidates.extend(usable().map(|local| local.address));
    }
    candidates.sort_by_key(|address| !valid.accepts(*address));
    candidates.first().copied().ok_or(AdvertiseError::NoNetwork)
}

fn others(locals: &[LocalAddress], advertised: IpAddr) -> Vec<IpAddr> {
    if advertised.is_loopback() {
        return Vec::new(); // Only that one is bound.
    }
    let usable = locals.iter().filter(|local| local.is_usable() && local.address != advertised);
    let mut more: Vec<IpAddr> = usable.map(|local| local.address).collect();
    more.sort();
    more.dedup();
    more.truncate(NETWORK_ADDRESSES_MAX);
    more
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locals(addresses: &[(&str, &str)]) -> Vec<LocalAddress> {
        let local = |(interface, address): &(&str, &str)| LocalAddress {
            interface: (*interface).to_owned(),
            address: address.parse().unwrap(),
            standing: match *interface {
                "docker0" => LinkState::Idle,
                "virbr0" => LinkState::Inward,
                _ => LinkState::Outward,
            },
        };
        addresses.iter().map(local).collect()
    }

    const LAB: &[(&str, &str)] =
        &[("lo", "127.0.0.1"), ("eth0", "10.0.0.5"), ("eth0", "fe80::1"), ("eth1", "fd00::5"), ("eth1", "10.1.0.5")];

    fn parsed(addresses: &[&str]) -> Vec<SocketAddr> {
        addresses.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[track_caller]
    fn check(
        routes: &[(&str, &str)],
        purpose: &AddressNeeds,
        locals_: &[(&str, &str)],
        expected: Result<&str, AdvertiseError>,
    ) {
        let source = |peer: SocketAddr| {
            let route = routes.iter().find(|(to, _)| peer.to_string().starts_with(to));
            route.map(|(_, from)| from.parse().unwrap())
        };
        let expected = expected.map(|address| address.parse::<IpAddr>().unwrap());
        assert_eq!(any(&locals(locals_), purpose, source), expected, "{purpose:?}");
    }

    #[track_caller]
    fn check_any(
        routes: &[(&str, &str)],
        peers: &[&str],
        locals: &[(&str, &str)],
        expected: Result<&str, AdvertiseError>,
    ) {
        check(routes, &AddressNeeds { peers: &parsed(peers), ..AddressNeeds::default() }, locals, expected);
    }

    #[test]
    fn others_are_told_the_address_that_reaches_the_first_peer_then_the_one_of_the_default_route() {
        let routes = [("10.1.", "10.1.0.5"), ("192.0.2.", "10.0.0.5")];
        check_any(&routes, &["172.16.0.1:1288", "10.1.0.9:1288"], LAB, Ok("10.1.0.5"));
        check_any(&routes, &[], LAB, Ok("10.0.0.5"));
        check_any(&[], &[], &[("lo", "::1"), ("eth0", "fe80::1"), ("eth0", "fd00::7")], Ok("fd00::7"));
    }

    #[test]
    fn an_address_that_cannot_be_meant_is_told_by_nobody() {
        use AdvertiseError::{NoNetwork, NoWay, Unresolved};
        let peer = "10.77.0.9:1288";
        let no_way = || Err(NoWay(peer.parse().unwrap()));
        const DOCKER: (&str, &str) = ("docker0", "172.17.0.1");
        const VIRTUAL: (&str, &str) = ("virbr0", "192.168.122.1");
        const LO: (&str, &str) = ("lo", "127.0.0.1");
        // Before the network is up; after a lost lease.
        check_any(&[], &[peer], &[LO], Err(NoNetwork));
        check_any(&[], &[], &[LO], Err(NoNetwork));
        check_any(&[], &[peer], &[LO, DOCKER], Err(NoNetwork));
        check_any(&[], &[], &[LO, DOCKER], Err(NoNetwork));
        check_any(&[("", "127.0.0.1")], &[peer], &[LO], Err(NoNetwork));
        check_any(&[("", "172.17.0.1")], &[peer], &[LO, DOCKER], Err(NoNetwork));
        check_any(&[], &[peer], &[LO, VIRTUAL], no_way());
        check_any(&[], &[peer], &[LO, ("eth0", "169.254.3.4"), ("eth0", "fe80::1")], Err(NoNetwork));
        // Another network is up, but not the peers'.
        check_any(&[], &[peer], &[LO, ("eth1", "192.168.50.3")], no_way());
        // An interface that routes to a seed host is right, whatever its name.
        check_any(&[("192.168.122.", "192.168.122.1")], &["192.168.122.7:1288"], &[LO, VIRTUAL], Ok("192.168.122.1"));
        // Bridges come last, and empty ones are never chosen.
        check_any(&[], &[], &[LO, DOCKER, VIRTUAL, ("eth0", "10.0.0.5")], Ok("10.0.0.5"));
        check_any(&[("192.0.2.", "192.168.122.1")], &[], &[LO, VIRTUAL, ("eth0", "10.0.0.5")], Ok("10.0.0.5"));
        check_any(&[], &[], &[LO, DOCKER, VIRTUAL], Ok("192.168.122.1"));
        // Names count once they resolve, and are waited for until then.
        let named = |peers, is_unresolved| AddressNeeds { peers, is_unresolved, ..AddressNeeds::default() };
        let routes = [("10.77.", "10.77.0.3"), ("192.0.2.", "192.168.50.3")];
        let two: &[(&str, &str)] = &[LO, ("eth1", "192.168.50.3"), ("eth0", "10.77.0.3")];
        check(&routes, &named(&[], true), two, Err(Unresolved));
        let (meant, loopback) = (parsed(&[peer]), parsed(&["127.0.0.2:1288"]));
        check(&routes, &named(&meant, true), two, Ok("10.77.0.3"));
        check(&routes, &named(&loopback, true), two, Err(Unresolved));
        check(&[], &named(&[], true), &[LO], Err(NoNetwork));
        // A single-machine network.
        check_any(&[("127.", "127.0.0.1")], &["127.0.0.2:1288"], &[LO, ("eth0", "10.0.0.5")], Ok("127.0.0.1"));
        check_any(&[("127.", "127.0.0.1"), ("10.77.", "10.77.0.3")], &["127.0.0.2:1288", peer], two, Ok("10.77.0.3"));
        let valid = NetworkList::new(vec![NetworkList::parse_line("127").unwrap()]);
        check(&[], &AddressNeeds { valid, ..AddressNeeds::default() }, LAB, Ok("127.0.0.1"));
    }

    #[test]
    fn what_is_told_changes_only_where_it_leads_nowhere_any_more() {
        let routes = [("10.0.", "10.0.0.5"), ("10.1.", "10.1.0.5"), ("[fd00:", "fd00::5")];
        let peers = parsed(&["10.0.0.9:1288", "10.1.0.9:1288", "[fd00::9]:1288"]);
        let told =
            |address: &str| AddressNeeds { told: address.parse().ok(), peers: &peers, ..AddressNeeds::default() };
        for address in ["10.0.0.5", "10.1.0.5", "fd00::5"] {
            check(&routes, &told(address), LAB, Ok(address));
        }
        check(&routes, &told("10.2.0.5"), LAB, Ok("10.0.0.5"));
        // A lost lease is no reason to switch to a host-internal bridge.
        let lonely = AddressNeeds { told: "10.0.0.5".parse().ok(), ..AddressNeeds::default() };
        check(&[], &lonely, &[("lo", "127.0.0.1"), ("virbr0", "192.168.122.1")], Err(AdvertiseError::NoNetwork));
        // The same holds if the lab's prefixes are known.
        let valid = NetworkList::new(vec![NetworkList::parse_line("10.1").unwrap()]);
        check(
            &routes,
            &AddressNeeds { valid: valid.clone(), peers: &peers, ..AddressNeeds::default() },
            LAB,
            Ok("10.1.0.5"),
        );
        check(&[], &AddressNeeds { valid, ..AddressNeeds::default() }, LAB, Ok("10.1.0.5"));
    }

    #[test]
    fn a_family_that_brings_no_answer_gives_way_where_the_other_one_leads_to_a_machine() {
        let peers = parsed(&["10.0.0.9:1288", "[fd00::9]:1288"]);
        let told = "10.0.0.5".parse().ok();
        let silent = |silent| AddressNeeds { silent, told, peers: &peers, ..AddressNeeds::default() };
        let both = [("10.0.", "10.0.0.5"), ("[fd00:", "fd00::5")];
        check(&both, &silent(None), LAB, Ok("10.0.0.5"));
        check(&both, &silent(Some(Family::V6)), LAB, Ok("10.0.0.5"));
        check(&both, &silent(Some(Family::V4)), LAB, Ok("fd00::5"));
        check(&both[..1], &silent(Some(Family::V4)), LAB, Ok("10.0.0.5"));
    }

    #[test]
    fn an_interface_is_known_by_the_first_address_that_others_can_use() {
        assert_eq!(of_interface(&locals(LAB), "eth1", None), Ok("10.1.0.5".parse().unwrap()));
        assert_eq!(of_interface(&locals(LAB), "eth1", Some(Family::V4)), Ok("fd00::5".parse().unwrap()));
        assert_eq!(of_interface(&locals(LAB), "eth7", None), Err(AdvertiseError::NoSuchInterface("eth7".into())));
        let link_local = locals(&[("eth0", "fe80::1")]);
        assert_eq!(of_interface(&link_local, "eth0", None), Err(AdvertiseError::NoAddress("eth0".into())));
    }

    #[test]
    fn other_addresses_are_told_too_but_not_those_that_nobody_can_use() {
        let more = others(&locals(LAB), "10.0.0.5".parse().unwrap());
        assert_eq!(more, ["10.1.0.5", "fd00::5"].map(|text| text.parse::<IpAddr>().unwrap()));
        assert_eq!(others(&locals(LAB), "127.0.0.3".parse().unwrap()), Vec::<IpAddr>::new());
    }

    #[test]
    fn all_of_the_loopback_network_is_here_and_an_address_of_the_documentation_is_not() {
        for (address, here) in [("127.0.0.1", true), ("127.9.9.9", true), ("192.0.2.1", false), ("0.0.0.0", false)] {
            assert_eq!(is_here(address.parse().unwrap()), here, "{address}");
        }
        assert!(is_me("127.0.0.1:1288".parse().unwrap(), 1288));
        assert!(!is_me("127.0.0.1:1288".parse().unwrap(), 1290));
        assert!(local().iter().any(|local| local.interface == "lo"));
    }
}
