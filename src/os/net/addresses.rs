//! Lists this host's addresses and chooses the one that its daemon advertises to peers.
//!
//! Unless an address or interface is configured, the choice is the source address that the kernel would use to reach
//! the peers. These include the *seeds*, the hosts that a daemon contacts first.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::{InterfaceFlags, if_nametoindex};

use super::links::{self, LinkState};
use super::routes::{self, Inet6Address};
pub use super::routes::{has_only_loopback, interface_subnets};
use super::sockets::is_address_family_unsupported;
use crate::model::{Family, NETWORK_ADDRESSES_MAX, NetworkList, is_advertisable};

/// The length of the host's part of an IPv6 address (RFC 4291, 2.5.1).
const INTERFACE_ID_BITS: u32 = 64;

/// An address of an interface that is up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalAddress {
    /// The interface's name.
    pub interface: String,
    /// One of its addresses.
    pub address: IpAddr,
    /// Whether the interface leads to other hosts.
    pub link_state: LinkState,
}

impl LocalAddress {
    /// Whether another host could use it.
    fn is_usable(&self) -> bool {
        is_advertisable(self.address) && self.link_state != LinkState::Disconnected
    }
}

/// The configured choice of address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressPreference {
    /// `--advertise`
    Address(IpAddr),
    /// `--interface`
    Interface(String),
    /// Choose automatically.
    Any,
}

/// The requirements for the advertised address.
#[derive(Clone, Debug, Default)]
pub struct AddressRequirements<'a> {
    /// The peers that this host must reach.
    pub peers: &'a [SocketAddr],
    /// Whether some seed names do not resolve yet.
    pub has_unresolved_seeds: bool,
    /// The addresses that peers accept, assuming that they have the same allowlist.
    pub allowlist: NetworkList,
    /// The currently advertised address, which is kept if possible.
    pub current_address: Option<IpAddr>,
    /// An address family that gets no replies while the other one does.
    pub unresponsive_family: Option<Family>,
    /// Whether to advertise the machine's network address even if all peers are on loopback.
    pub may_leave_loopback: bool,
}

/// The addresses to advertise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedAddresses {
    /// The primary address.
    pub address: IpAddr,
    /// The secondary addresses, sorted, as many as fit in the host metadata.
    pub secondary: Vec<IpAddr>,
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
    NoRoute(SocketAddr),
    /// There are several networks, and it is not yet known which one the peers are on.
    #[error("none of the seed host names resolves yet")]
    Unresolved,
}

impl AdvertiseError {
    /// Whether an address may still appear because the network is not fully up yet.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::NoAddress(_) | Self::NoNetwork | Self::NoRoute(_) | Self::Unresolved => true,
            Self::NoSuchAddress(_) | Self::NoSuchInterface(_) => !local_addresses().iter().any(LocalAddress::is_usable),
        }
    }
}

/// All addresses of interfaces that are up, in the kernel's order.
#[must_use]
pub fn local_addresses() -> Vec<LocalAddress> {
    let links = links::list_links();
    let mut addresses = routes::interface_addresses();
    // Each lookup of an index opens a socket.
    addresses.sort_by_cached_key(|(interface, address)| (address.is_ipv6(), if_nametoindex(&**interface).ok()));
    let to_local_address = |(interface, address): (String, IpAddr)| {
        let link_state = links::link_state(&interface, &links);
        LocalAddress { interface, address, link_state }
    };
    addresses.into_iter().map(to_local_address).collect()
}

/// The first address that `matches`, even if no route in the main table reveals its interface.
pub(crate) fn find_local_address(matches: impl Fn(IpAddr) -> bool) -> Option<LocalAddress> {
    let is_match = |local: &LocalAddress| matches(local.address);
    local_addresses().into_iter().find(is_match).or_else(|| netlink_addresses().into_iter().find(is_match))
}

/// The IPv4 addresses of the interfaces that are up, except loopback.
///
/// Unlike [`local_addresses`], this finds a /32 whose routes are in another table, as with Tailscale. Such an address
/// must not be advertised as a secondary one, or logins would use the tunnel.
fn netlink_addresses() -> Vec<LocalAddress> {
    let links = links::list_links();
    let mut addresses = Vec::new();
    for entry in getifaddrs().into_iter().flatten() {
        if entry.flags.contains(InterfaceFlags::IFF_UP)
            && !entry.flags.contains(InterfaceFlags::IFF_LOOPBACK)
            && let Some(address) = entry.address.and_then(|address| Some(address.as_sockaddr_in()?.ip()))
        {
            let link_state = links::link_state(&entry.interface_name, &links);
            addresses.push(LocalAddress { interface: entry.interface_name, address: address.into(), link_state });
        }
    }
    addresses
}

/// Whether `address` is local. This asks the kernel, because all of 127.0.0.0/8 is local but only one address of it is
/// listed.
#[must_use]
pub fn is_local(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let Ok(socket) = UdpSocket::bind((address, 0)) else { return is_bindable(address) };
    let Ok(endpoint) = socket.local_addr() else { return false };

    // With `ip_nonlocal_bind`, every bind succeeds. IPv4 then refuses to connect from a foreign address, but IPv6 does not.
    match address {
        IpAddr::V4(_) => !address.is_unspecified() && socket.connect(endpoint).is_ok(),
        IpAddr::V6(_) => source_address_for(endpoint) == Some(address),
    }
}

/// Whether a server can listen on `address`. With `ip_nonlocal_bind`, that includes a floating address that another host has now.
#[must_use]
pub fn is_bindable(address: IpAddr) -> bool {
    match UdpSocket::bind((address, 0)) {
        Ok(_) => !address.is_unspecified(),
        Err(error) => error.kind() != io::ErrorKind::Unsupported && !is_address_family_unsupported(&error),
    }
}

/// The source address of datagrams to `peer`.
#[must_use]
pub fn source_address_for(peer: SocketAddr) -> Option<IpAddr> {
    let wildcard: IpAddr = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((wildcard, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|address| !address.is_unspecified())
}

/// Chooses the addresses to advertise for a daemon on `port`.
pub fn choose_advertised_addresses(
    preference: &AddressPreference,
    requirements: &AddressRequirements<'_>,
    port: u16,
) -> Result<AdvertisedAddresses, AdvertiseError> {
    let inet6 = routes::inet6_addresses();
    let mut interface_ips = local_addresses();
    // Ignore each short-lived IPv6 address whose interface also has a stable one.
    interface_ips.retain(|local| stable_substitute(local.address, &inet6).is_none());

    let address = match preference {
        AddressPreference::Address(address) if is_bindable(*address) => *address,
        AddressPreference::Address(address) => return Err(AdvertiseError::NoSuchAddress(*address)),
        AddressPreference::Interface(name) => interface_address(&interface_ips, name, requirements.unresponsive_family)
            .or_else(|error| interface_address(&netlink_addresses(), name, None).map_err(|_| error))?,
        AddressPreference::Any => {
            let peers: Vec<SocketAddr> =
                requirements.peers.iter().copied().filter(|peer| !is_own_endpoint(*peer, port)).collect();
            auto_select_address(
                &interface_ips,
                &AddressRequirements { peers: &peers, ..requirements.clone() },
                |peer| source_address_for(peer).map(|source| stable_substitute(source, &inet6).unwrap_or(source)),
            )?
        }
    };

    Ok(AdvertisedAddresses { address, secondary: secondary_addresses(&interface_ips, address) })
}

/// If `address` is short-lived, the most similar stable address of its interface. Connections end when their address
/// expires.
fn stable_substitute(address: IpAddr, inet6: &[Inet6Address]) -> Option<IpAddr> {
    let short_lived = inet6.iter().find(|entry| entry.address == address && entry.is_short_lived())?;
    let stable = inet6.iter().filter(|entry| {
        entry.interface == short_lived.interface && !entry.is_short_lived() && is_advertisable(entry.address.into())
    });

    // Only the subnet counts. The rest of a temporary address is random, and the choice must not change with it.
    let subnet_distance =
        |entry: &Inet6Address| (entry.address.to_bits() ^ short_lived.address.to_bits()) >> INTERFACE_ID_BITS;
    stable
        .min_by_key(|entry| (entry.is_deprecated(), subnet_distance(entry), entry.address))
        .map(|entry| entry.address.into())
}

/// This host's only usable IPv4 address or, if it has none, its only usable IPv6 address. Addresses on host-internal
/// bridges do not count.
#[must_use]
pub fn sole_usable_address() -> Option<IpAddr> {
    let usable_addresses =
        local_addresses().into_iter().filter(|local| local.is_usable() && local.link_state == LinkState::External);
    let addresses_by_family = usable_addresses.partition::<Vec<_>, _>(|local| local.address.is_ipv4());
    match (&addresses_by_family.0[..], &addresses_by_family.1[..]) {
        ([only], _) | ([], [only]) => Some(only.address),
        _ => None,
    }
}

/// Whether a datagram to `peer` would come back to this host's own `port`.
#[must_use]
pub fn is_own_endpoint(peer: SocketAddr, port: u16) -> bool {
    peer.port() == port && is_local(peer.ip())
}

fn interface_address(
    interface_ips: &[LocalAddress],
    name: &str,
    unresponsive_family: Option<Family>,
) -> Result<IpAddr, AdvertiseError> {
    let interface_addresses: Vec<&LocalAddress> =
        interface_ips.iter().filter(|local| local.interface == name).collect();
    if interface_addresses.is_empty() {
        return Err(AdvertiseError::NoSuchInterface(name.to_owned()));
    }

    let mut usable_addresses =
        interface_addresses.iter().filter(|local| is_advertisable(local.address) || local.address.is_loopback());
    let preferred_family = if unresponsive_family == Some(Family::V4) { Family::V6 } else { Family::V4 };
    let first = usable_addresses
        .clone()
        .find(|local| Family::from_address(local.address) == preferred_family)
        .or_else(|| usable_addresses.next());
    first.map(|local| local.address).ok_or_else(|| AdvertiseError::NoAddress(name.to_owned()))
}

/// A documentation address (RFC 5737, RFC 3849), which is on no local network and so reveals the default route.
const DEFAULT_ROUTE_PROBE_ADDRESSES: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// Chooses an address by the first of these rules that applies. `source` gives the source address for a peer.
///
/// 1. If the allowlist is on loopback, or all peers are and no seed is unresolved, use the source address for the first
///    routable peer, or else `127.0.0.1`. With `may_leave_loopback`, prefer the result of `default_address` if the
///    allowlist accepts it.
/// 2. Keep the current address if it is the source for any peer and its family gets replies.
/// 3. Use the source address for the first peer, preferring a family that gets replies, and then an address that the
///    allowlist accepts.
/// 4. Without any peers or unresolved seeds, use `default_address`. Otherwise fail.
///
/// Rules 2 to 4 never choose an address that cannot be advertised or whose link is disconnected.
fn auto_select_address(
    interface_ips: &[LocalAddress],
    requirements: &AddressRequirements<'_>,
    source: impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Result<IpAddr, AdvertiseError> {
    let AddressRequirements { peers, has_unresolved_seeds, allowlist, current_address, unresponsive_family, .. } =
        requirements;
    let is_loopback_only_cluster = allowlist.is_loopback_only()
        || !has_unresolved_seeds
            && !peers.is_empty()
            && peers.iter().all(|peer| peer.ip().to_canonical().is_loopback());
    if is_loopback_only_cluster {
        if requirements.may_leave_loopback
            && let Some(address) = default_address(interface_ips, requirements, &source)
            && allowlist.accepts(address)
        {
            return Ok(address);
        }
        return Ok(peers.iter().find_map(|peer| source(*peer)).unwrap_or(Ipv4Addr::LOCALHOST.into()));
    }

    let link_state_of =
        |address: IpAddr| interface_ips.iter().find(|local| local.address == address).map(|local| local.link_state);
    let is_suitable =
        |address: &IpAddr| is_advertisable(*address) && link_state_of(*address) != Some(LinkState::Disconnected);
    let is_family_responsive = |address: &IpAddr| *unresponsive_family != Some(Family::from_address(*address));

    let mut local_ips_toward_peers: Vec<IpAddr> = Vec::new();
    for address in peers.iter().filter_map(|peer| source(*peer)).filter(is_suitable) {
        if Some(address) == *current_address && is_family_responsive(&address) {
            return Ok(address);
        }
        if !local_ips_toward_peers.contains(&address) {
            local_ips_toward_peers.push(address);
        }
    }

    // Among equals, the first wins.
    local_ips_toward_peers.sort_by_key(|address| (!is_family_responsive(address), !allowlist.accepts(*address)));
    if let Some(address) = local_ips_toward_peers.first() {
        return Ok(*address);
    }

    // Rule 4. Without any usable address, the error names the missing network instead of the seeds.
    let has_network = interface_ips.iter().any(LocalAddress::is_usable);
    match (has_unresolved_seeds, peers.first()) {
        (true, _) if has_network => Err(AdvertiseError::Unresolved),
        (false, Some(peer)) if has_network => Err(AdvertiseError::NoRoute(*peer)),
        (true, _) | (false, Some(_)) => Err(AdvertiseError::NoNetwork),
        (false, None) => default_address(interface_ips, requirements, &source).ok_or(AdvertiseError::NoNetwork),
    }
}

/// The address of the default route, or else the first usable one.
fn default_address(
    interface_ips: &[LocalAddress],
    requirements: &AddressRequirements<'_>,
    source: &impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Option<IpAddr> {
    let usable = interface_ips.iter().filter(|local| local.is_usable());
    let external: Vec<IpAddr> =
        usable.clone().filter(|local| local.link_state == LinkState::External).map(|local| local.address).collect();
    let on_default_route = DEFAULT_ROUTE_PROBE_ADDRESSES.iter().filter_map(|text| source(text.parse().ok()?));

    let mut candidates: Vec<IpAddr> = on_default_route.filter(|address| external.contains(address)).collect();
    candidates.extend(external);
    // The last resort is a host-internal bridge, such as Docker's. A host that already advertises another address does
    // not switch to the bridge, because a lost DHCP lease usually returns.
    let usable_addresses = usable.map(|local| local.address);
    candidates.extend(
        usable_addresses.filter(|address| requirements.current_address.is_none_or(|current| current == *address)),
    );

    candidates.sort_by_key(|address| !requirements.allowlist.accepts(*address));
    candidates.first().copied()
}

fn secondary_addresses(interface_ips: &[LocalAddress], advertised: IpAddr) -> Vec<IpAddr> {
    if advertised.is_loopback() {
        return Vec::new(); // Only that one is bound.
    }

    let usable_addresses = interface_ips.iter().filter(|local| local.is_usable() && local.address != advertised);
    let mut secondary: Vec<IpAddr> = usable_addresses.map(|local| local.address).collect();
    secondary.sort();
    secondary.dedup();
    secondary.truncate(NETWORK_ADDRESSES_MAX);
    secondary
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_local_addresses(addresses: &[(&str, &str)]) -> Vec<LocalAddress> {
        let to_local_address = |(interface, address): &(&str, &str)| LocalAddress {
            interface: (*interface).to_owned(),
            address: address.parse().unwrap(),
            link_state: match *interface {
                "docker0" => LinkState::Disconnected,
                "virbr0" => LinkState::HostInternal,
                _ => LinkState::External,
            },
        };
        addresses.iter().map(to_local_address).collect()
    }

    const LAB_INTERFACES: &[(&str, &str)] =
        &[("lo", "127.0.0.1"), ("eth0", "10.0.0.5"), ("eth0", "fe80::1"), ("eth1", "fd00::5"), ("eth1", "10.1.0.5")];

    fn parse_addresses(addresses: &[&str]) -> Vec<SocketAddr> {
        addresses.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[track_caller]
    fn assert_chosen_address(
        routes: &[(&str, &str)],
        requirements: &AddressRequirements,
        interfaces: &[(&str, &str)],
        expected: Result<&str, AdvertiseError>,
    ) {
        let source = |peer: SocketAddr| {
            let route = routes.iter().find(|(prefix, _)| peer.to_string().starts_with(prefix));
            route.map(|(_, source_address)| source_address.parse().unwrap())
        };
        let expected = expected.map(|address| address.parse::<IpAddr>().unwrap());
        assert_eq!(
            auto_select_address(&parse_local_addresses(interfaces), requirements, source),
            expected,
            "{requirements:?}"
        );
    }

    #[track_caller]
    fn assert_choice_with_peers(
        routes: &[(&str, &str)],
        peers: &[&str],
        interface_ips: &[(&str, &str)],
        expected: Result<&str, AdvertiseError>,
    ) {
        assert_chosen_address(
            routes,
            &AddressRequirements { peers: &parse_addresses(peers), ..AddressRequirements::default() },
            interface_ips,
            expected,
        );
    }

    #[test]
    fn stable_address_replaces_short_lived_ones() {
        let table = [
            // Address, the kernel's flags, interface and the expected substitute.
            ("2001:db8:1::1", "00", "eth0", None),
            ("2001:db8:2::ff", "00", "eth0", None),
            ("2001:db8:2::1", "01", "eth0", Some("2001:db8:2::ff")),
            ("2001:db8::1", "20", "eth0", Some("2001:db8:1::1")),
            ("2001:db8:1::53", "a0", "eth0", None),
            ("2001:db8:2::80", "a0", "eth0", None),
            ("2001:db8:3::1", "01", "eth1", None),
            ("fe80::1", "80", "eth1", None),
        ];
        let inet6 = table.map(|(address, flags, interface, _)| {
            let bits = address.parse::<Ipv6Addr>().unwrap().to_bits();
            Inet6Address::parse(&format!("{bits:032x} 02 40 00 {flags} {interface}")).unwrap()
        });

        for (address, _, _, expected) in table {
            let expected = expected.map(|text| text.parse::<IpAddr>().unwrap());
            assert_eq!(stable_substitute(address.parse().unwrap(), &inet6), expected, "{address}");
        }
    }

    #[test]
    fn prefers_route_to_peer_over_default_route() {
        let routes = [("10.1.", "10.1.0.5"), ("192.0.2.", "10.0.0.5")];
        assert_choice_with_peers(&routes, &["172.16.0.1:1288", "10.1.0.9:1288"], LAB_INTERFACES, Ok("10.1.0.5"));
        assert_choice_with_peers(&routes, &[], LAB_INTERFACES, Ok("10.0.0.5"));
        assert_choice_with_peers(&[], &[], &[("lo", "::1"), ("eth0", "fe80::1"), ("eth0", "fd00::7")], Ok("fd00::7"));
    }

    #[test]
    fn unsuitable_addresses_are_never_advertised() {
        use AdvertiseError::{NoNetwork, NoRoute, Unresolved};
        let peer = "10.77.0.9:1288";
        let no_route = || Err(NoRoute(peer.parse().unwrap()));
        const DOCKER_INTERFACE: (&str, &str) = ("docker0", "172.17.0.1");
        const VIRTUAL_BRIDGE: (&str, &str) = ("virbr0", "192.168.122.1");
        const LOOPBACK_INTERFACE: (&str, &str) = ("lo", "127.0.0.1");
        // Before the network is up; after a lost lease.
        assert_choice_with_peers(&[], &[peer], &[LOOPBACK_INTERFACE], Err(NoNetwork));
        assert_choice_with_peers(&[], &[], &[LOOPBACK_INTERFACE], Err(NoNetwork));
        assert_choice_with_peers(&[], &[peer], &[LOOPBACK_INTERFACE, DOCKER_INTERFACE], Err(NoNetwork));
        assert_choice_with_peers(&[], &[], &[LOOPBACK_INTERFACE, DOCKER_INTERFACE], Err(NoNetwork));
        assert_choice_with_peers(&[("", "127.0.0.1")], &[peer], &[LOOPBACK_INTERFACE], Err(NoNetwork));
        assert_choice_with_peers(
            &[("", "172.17.0.1")],
            &[peer],
            &[LOOPBACK_INTERFACE, DOCKER_INTERFACE],
            Err(NoNetwork),
        );
        assert_choice_with_peers(&[], &[peer], &[LOOPBACK_INTERFACE, VIRTUAL_BRIDGE], no_route());
        assert_choice_with_peers(
            &[],
            &[peer],
            &[LOOPBACK_INTERFACE, ("eth0", "169.254.3.4"), ("eth0", "fe80::1")],
            Err(NoNetwork),
        );
        // Another network is up, but not the peers'.
        assert_choice_with_peers(&[], &[peer], &[LOOPBACK_INTERFACE, ("eth1", "192.168.50.3")], no_route());
        // An interface that routes to a seed host is right, whatever its name.
        assert_choice_with_peers(
            &[("192.168.122.", "192.168.122.1")],
            &["192.168.122.7:1288"],
            &[LOOPBACK_INTERFACE, VIRTUAL_BRIDGE],
            Ok("192.168.122.1"),
        );
        // Bridges come last, and empty ones are never chosen.
        assert_choice_with_peers(
            &[],
            &[],
            &[LOOPBACK_INTERFACE, DOCKER_INTERFACE, VIRTUAL_BRIDGE, ("eth0", "10.0.0.5")],
            Ok("10.0.0.5"),
        );
        assert_choice_with_peers(
            &[("192.0.2.", "192.168.122.1")],
            &[],
            &[LOOPBACK_INTERFACE, VIRTUAL_BRIDGE, ("eth0", "10.0.0.5")],
            Ok("10.0.0.5"),
        );
        assert_choice_with_peers(
            &[],
            &[],
            &[LOOPBACK_INTERFACE, DOCKER_INTERFACE, VIRTUAL_BRIDGE],
            Ok("192.168.122.1"),
        );
        // Names count once they resolve, and are waited for until then.
        let with_seeds = |peers, has_unresolved_seeds| AddressRequirements {
            peers,
            has_unresolved_seeds,
            ..AddressRequirements::default()
        };
        let routes = [("10.77.", "10.77.0.3"), ("192.0.2.", "192.168.50.3")];
        let two_networks: &[(&str, &str)] = &[LOOPBACK_INTERFACE, ("eth1", "192.168.50.3"), ("eth0", "10.77.0.3")];
        assert_chosen_address(&routes, &with_seeds(&[], true), two_networks, Err(Unresolved));
        let (lab_peers, loopback) = (parse_addresses(&[peer]), parse_addresses(&["127.0.0.2:1288"]));
        assert_chosen_address(&routes, &with_seeds(&lab_peers, true), two_networks, Ok("10.77.0.3"));
        assert_chosen_address(&routes, &with_seeds(&loopback, true), two_networks, Err(Unresolved));
        assert_chosen_address(&[], &with_seeds(&[], true), &[LOOPBACK_INTERFACE], Err(NoNetwork));
        // A single-machine network.
        assert_choice_with_peers(
            &[("127.", "127.0.0.1")],
            &["127.0.0.2:1288"],
            &[LOOPBACK_INTERFACE, ("eth0", "10.0.0.5")],
            Ok("127.0.0.1"),
        );
        assert_choice_with_peers(
            &[("127.", "127.0.0.1"), ("10.77.", "10.77.0.3")],
            &["127.0.0.2:1288", peer],
            two_networks,
            Ok("10.77.0.3"),
        );
        let allowlist = NetworkList::new(vec![NetworkList::parse_line("127").unwrap()]);
        assert_chosen_address(
            &[],
            &AddressRequirements { allowlist, ..AddressRequirements::default() },
            LAB_INTERFACES,
            Ok("127.0.0.1"),
        );
    }

    #[test]
    fn keeps_current_address_while_it_has_route_to_peer() {
        let routes = [("10.0.", "10.0.0.5"), ("10.1.", "10.1.0.5"), ("[fd00:", "fd00::5")];
        let peers = parse_addresses(&["10.0.0.9:1288", "10.1.0.9:1288", "[fd00::9]:1288"]);
        let with_current = |address: &str| AddressRequirements {
            current_address: address.parse().ok(),
            peers: &peers,
            ..AddressRequirements::default()
        };
        for address in ["10.0.0.5", "10.1.0.5", "fd00::5"] {
            assert_chosen_address(&routes, &with_current(address), LAB_INTERFACES, Ok(address));
        }
        assert_chosen_address(&routes, &with_current("10.2.0.5"), LAB_INTERFACES, Ok("10.0.0.5"));
        // A lost lease is no reason to switch to a host-internal bridge.
        let without_peers =
            AddressRequirements { current_address: "10.0.0.5".parse().ok(), ..AddressRequirements::default() };
        assert_chosen_address(
            &[],
            &without_peers,
            &[("lo", "127.0.0.1"), ("virbr0", "192.168.122.1")],
            Err(AdvertiseError::NoNetwork),
        );
        // The same holds if the lab's prefixes are known.
        let allowlist = NetworkList::new(vec![NetworkList::parse_line("10.1").unwrap()]);
        assert_chosen_address(
            &routes,
            &AddressRequirements { allowlist: allowlist.clone(), peers: &peers, ..AddressRequirements::default() },
            LAB_INTERFACES,
            Ok("10.1.0.5"),
        );
        assert_chosen_address(
            &[],
            &AddressRequirements { allowlist, ..AddressRequirements::default() },
            LAB_INTERFACES,
            Ok("10.1.0.5"),
        );
    }

    #[test]
    fn switches_address_family_if_current_one_is_unresponsive() {
        let peers = parse_addresses(&["10.0.0.9:1288", "[fd00::9]:1288"]);
        let current_address = "10.0.0.5".parse().ok();
        let with_silent_family = |with_silent_family| AddressRequirements {
            unresponsive_family: with_silent_family,
            current_address,
            peers: &peers,
            ..AddressRequirements::default()
        };
        let dual_stack_routes = [("10.0.", "10.0.0.5"), ("[fd00:", "fd00::5")];
        assert_chosen_address(&dual_stack_routes, &with_silent_family(None), LAB_INTERFACES, Ok("10.0.0.5"));
        assert_chosen_address(
            &dual_stack_routes,
            &with_silent_family(Some(Family::V6)),
            LAB_INTERFACES,
            Ok("10.0.0.5"),
        );
        assert_chosen_address(&dual_stack_routes, &with_silent_family(Some(Family::V4)), LAB_INTERFACES, Ok("fd00::5"));
        assert_chosen_address(
            &dual_stack_routes[..1],
            &with_silent_family(Some(Family::V4)),
            LAB_INTERFACES,
            Ok("10.0.0.5"),
        );
    }

    #[test]
    fn picks_first_usable_address_of_interface() {
        assert_eq!(
            interface_address(&parse_local_addresses(LAB_INTERFACES), "eth1", None),
            Ok("10.1.0.5".parse().unwrap())
        );
        assert_eq!(
            interface_address(&parse_local_addresses(LAB_INTERFACES), "eth1", Some(Family::V4)),
            Ok("fd00::5".parse().unwrap())
        );
        assert_eq!(
            interface_address(&parse_local_addresses(LAB_INTERFACES), "eth7", None),
            Err(AdvertiseError::NoSuchInterface("eth7".into()))
        );
        let link_local = parse_local_addresses(&[("eth0", "fe80::1")]);
        assert_eq!(interface_address(&link_local, "eth0", None), Err(AdvertiseError::NoAddress("eth0".into())));
    }

    #[test]
    fn unusable_addresses_are_not_advertised_as_secondary() {
        let secondary = secondary_addresses(&parse_local_addresses(LAB_INTERFACES), "10.0.0.5".parse().unwrap());
        assert_eq!(secondary, ["10.1.0.5", "fd00::5"].map(|text| text.parse::<IpAddr>().unwrap()));
        assert_eq!(
            secondary_addresses(&parse_local_addresses(LAB_INTERFACES), "127.0.0.3".parse().unwrap()),
            Vec::<IpAddr>::new()
        );
    }

    #[test]
    fn all_loopback_addresses_are_local() {
        for (address, expected) in [("127.0.0.1", true), ("127.9.9.9", true), ("192.0.2.1", false), ("0.0.0.0", false)]
        {
            assert_eq!(is_local(address.parse().unwrap()), expected, "{address}");
        }
        assert!(is_own_endpoint("127.0.0.1:1288".parse().unwrap(), 1288));
        assert!(!is_own_endpoint("127.0.0.1:1288".parse().unwrap(), 1290));
        assert!(local_addresses().iter().any(|local| local.interface == "lo"));
    }
}
