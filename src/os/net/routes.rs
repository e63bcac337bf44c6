//! Reads the interfaces' addresses and subnets from /proc. Unlike getifaddrs(3), this works in a service that may not
//! use netlink.
//!
//! `/proc` lists the IPv6 addresses with their interfaces, but the IPv4 addresses without them. The interface and
//! subnet of an IPv4 address are therefore inferred from the routing table.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::libc;
use socket2::{Domain, Socket, Type};

use super::links::LOOPBACK_INTERFACE_NAME;

/// No interface's subnet is larger. A VPN's route for half of the internet would otherwise look like one.
const PREFIX_LENGTH_MIN: u32 = 8;

/// A line of `/proc/net/route`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Route {
    interface: String,
    network: Ipv4Addr,
    gateway: Ipv4Addr,
    mask: Ipv4Addr,
}

impl Route {
    /// The numbers are in native byte order.
    fn parse(line: &str) -> Option<Self> {
        let columns: Vec<&str> = line.split_ascii_whitespace().take(8).collect();
        let [interface, network, gateway, _, _, _, _, mask] = columns[..] else { return None };
        let address = |text| Some(Ipv4Addr::from(u32::from_str_radix(text, 16).ok()?.to_ne_bytes()));
        Some(Self {
            interface: interface.to_owned(),
            network: address(network)?,
            gateway: address(gateway)?,
            mask: address(mask)?,
        })
    }

    fn prefix_length(&self) -> u32 {
        self.mask.to_bits().count_ones()
    }

    /// Whether the route is for a directly attached subnet, without a gateway.
    fn is_directly_connected(&self) -> bool {
        self.gateway.is_unspecified() && self.prefix_length() >= PREFIX_LENGTH_MIN
    }

    fn is_directly_connected_to(&self, address: Ipv4Addr) -> bool {
        self.is_directly_connected() && address & self.mask == self.network
    }

    /// The source address that this host uses on the route. Connecting a UDP socket reveals it without sending
    /// anything.
    fn source_address(&self) -> Option<Ipv4Addr> {
        let first_host_address =
            if self.mask.is_broadcast() { self.network.to_bits() } else { self.network.to_bits() + 1 };
        let probe_destination = if self.gateway.is_unspecified() { first_host_address.into() } else { self.gateway };

        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).ok()?;
        // Before Linux 5.7 only root may do this. Without it, two interfaces in one subnet are treated as one.
        let _ = socket.bind_device(Some(self.interface.as_bytes()));
        socket.connect(&SocketAddr::from((probe_destination, 9)).into()).ok()?;
        Some(*socket.local_addr().ok()?.as_socket_ipv4()?.ip())
    }
}

/// A line of `/proc/net/if_inet6`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Inet6Address {
    pub interface: String,
    pub address: Ipv6Addr,
    prefix_length: u8,
    flags: u32,
}

impl Inet6Address {
    pub fn parse(line: &str) -> Option<Self> {
        let columns: Vec<&str> = line.split_ascii_whitespace().collect();
        let [address, _, prefix_length, _, flags, interface] = columns[..] else { return None };
        Some(Self {
            interface: interface.to_owned(),
            address: Ipv6Addr::from_bits(u128::from_str_radix(address, 16).ok()?),
            prefix_length: u8::from_str_radix(prefix_length, 16).ok()?,
            flags: u32::from_str_radix(flags, 16).ok()?,
        })
    }

    /// Whether it is a temporary address (RFC 8981), or deprecated and due to expire. A permanent address may be
    /// deprecated only to keep it from being a source address.
    pub fn is_short_lived(&self) -> bool {
        self.has_flag(libc::IFA_F_TEMPORARY) || self.is_deprecated() && !self.has_flag(libc::IFA_F_PERMANENT)
    }

    pub fn is_deprecated(&self) -> bool {
        self.has_flag(libc::IFA_F_DEPRECATED)
    }

    fn has_flag(&self, flag: u32) -> bool {
        self.flags & flag != 0
    }
}

/// The IPv6 addresses, except those that turned out to belong to another host.
pub(super) fn inet6_addresses() -> Vec<Inet6Address> {
    let table = read_proc_net_file("if_inet6");
    table.lines().filter_map(Inet6Address::parse).filter(|inet6| !inet6.has_flag(libc::IFA_F_DADFAILED)).collect()
}

/// The addresses of all interfaces that are up, with their interface names. Each interface's source address comes
/// first.
pub(super) fn interface_addresses() -> Vec<(String, IpAddr)> {
    let routes: Vec<Route> = read_proc_net_file("route").lines().filter_map(Route::parse).collect();
    let source_addresses: Vec<Option<Ipv4Addr>> = routes.iter().map(Route::source_address).collect();
    let v4 = assign_interfaces(parse_local_ipv4_addresses(&read_proc_net_file("fib_trie")), &routes, &source_addresses)
        .into_iter();
    let v6 = inet6_addresses().into_iter().map(|inet6| (inet6.interface, inet6.address.into()));
    v4.map(|(interface, address)| (interface, address.into())).chain(v6).collect()
}

/// The subnets of the interfaces that are up, each as an address and a prefix length.
#[must_use]
pub fn interface_subnets() -> Vec<(IpAddr, u8)> {
    parse_networks(
        &parse_local_ipv4_addresses(&read_proc_net_file("fib_trie")),
        &read_proc_net_file("route"),
        &read_proc_net_file("if_inet6"),
    )
}

/// Whether loopback is the only interface, counting those that are down, so that no network will appear.
#[must_use]
pub fn has_only_loopback() -> bool {
    let table = read_proc_net_file("dev");
    let mut names = table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    !table.is_empty() && names.all(|name| name == LOOPBACK_INTERFACE_NAME)
}

fn read_proc_net_file(name: &str) -> String {
    fs::read_to_string(format!("/proc/thread-self/net/{name}")).unwrap_or_default()
}

/// The subnets in the IPv4 routing table `v4` and the IPv6 address table `v6`, and loopback. An IPv4 route counts only
/// if it has no gateway and this host has an address in it, since blackholes and tunnels have routes too.
fn parse_networks(local_addresses: &[Ipv4Addr], v4: &str, v6: &str) -> Vec<(IpAddr, u8)> {
    let loopback = local_addresses.iter().filter(|address| address.is_loopback()).map(|address| ((*address).into(), 8));
    let has_local_address =
        |route: &Route| local_addresses.iter().any(|address| route.is_directly_connected_to(*address));
    let v4 = v4.lines().filter_map(Route::parse).filter(has_local_address);
    let v4 =
        loopback.chain(v4.filter_map(|route| Some((route.network.into(), route.prefix_length().try_into().ok()?))));
    let v6 = v6.lines().filter_map(Inet6Address::parse).map(|inet6| (inet6.address.into(), inet6.prefix_length));
    v4.chain(v6).collect()
}

/// The local addresses in `/proc/net/fib_trie`, where each address is followed by a line with its type.
fn parse_local_ipv4_addresses(trie: &str) -> Vec<Ipv4Addr> {
    let mut local_addresses = Vec::new();
    let mut last_leaf_address = None;
    for line in trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last_leaf_address = address.parse().ok();
        } else if line == "/32 host LOCAL" {
            local_addresses.extend(last_leaf_address.take().filter(|address| !local_addresses.contains(address)));
        }
    }
    local_addresses
}

/// Finds each address's interface through its best route. A route that uses the address as its source beats one whose
/// subnet merely contains it. Among equals, the smallest subnet wins.
///
/// If two interfaces share a subnet, a secondary address may get the wrong one.
fn assign_interfaces(
    local_addresses: Vec<Ipv4Addr>,
    routes: &[Route],
    source_addresses: &[Option<Ipv4Addr>],
) -> Vec<(String, Ipv4Addr)> {
    let mut assignments: Vec<(bool, String, Ipv4Addr)> = Vec::new();
    for address in local_addresses {
        let route_score = |route: &Route, source| {
            (source == Some(address), route.is_directly_connected_to(address), route.prefix_length())
        };
        let scored_routes =
            routes.iter().zip(source_addresses).map(|(route, source)| (route_score(route, *source), route));
        // The list is reversed so that the first of equal routes wins: `max_by_key` returns the last.
        let best = scored_routes
            .rev()
            .filter(|((is_source, is_in_subnet, _), _)| *is_source || *is_in_subnet)
            .max_by_key(|(route_score, _)| *route_score);

        let (is_source, interface) = match best {
            Some(((is_source, ..), route)) => (is_source, &*route.interface),
            None if address.is_loopback() => (false, LOOPBACK_INTERFACE_NAME),
            // Its interface is down, or it is on loopback and is not a source address.
            None => continue,
        };
        assignments.push((!is_source, interface.to_owned(), address));
    }

    assignments.sort_by_key(|(is_secondary, ..)| *is_secondary);
    assignments.into_iter().map(|(_, interface, address)| (interface, address)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTE_HEADER: &str = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT";

    fn to_proc_hex(address: [u8; 4]) -> String {
        format!("{:08X}", u32::from_ne_bytes(address))
    }

    #[test]
    fn lists_only_subnets_with_a_local_address() {
        let (lab, gateway) = (to_proc_hex([192, 0, 2, 0]), to_proc_hex([192, 0, 2, 1]));
        let blackhole = to_proc_hex([198, 51, 100, 0]);
        let (mask_24, mask_1) = (to_proc_hex([255, 255, 255, 0]), to_proc_hex([128, 0, 0, 0]));
        let v4 = format!(
            "{ROUTE_HEADER}\neth0 00000000 {gateway} 0003 0 0 0 00000000 0 0 0\neth0 {lab} 00000000 0001 0 0 0 {mask_24} 0 0 0\n\
             wg0 00000000 00000000 0001 0 0 0 {mask_1} 0 0 0\n* {blackhole} 00000000 0001 0 0 0 {mask_24} 0 0 0\n"
        );
        let v6 = "fd000000000000000000000000000002 04 40 00 80 eth0\nno line\n";
        let local_addresses = [Ipv4Addr::LOCALHOST, Ipv4Addr::new(192, 0, 2, 7)];
        let expected = [("127.0.0.1", 8), ("192.0.2.0", 24), ("fd00::2", 64)]
            .map(|(network, prefix_length)| (network.parse().unwrap(), prefix_length));
        assert_eq!(parse_networks(&local_addresses, &v4, v6), expected);
    }

    #[test]
    fn local_addresses_map_to_interfaces_via_routes() {
        let route = |interface: &str, network: [u8; 4], gateway: [u8; 4], mask: [u8; 4]| Route {
            interface: interface.to_owned(),
            network: network.into(),
            gateway: gateway.into(),
            mask: mask.into(),
        };
        let (unspecified, mask_24, mask_32) = ([0; 4], [255, 255, 255, 0], [255; 4]);
        let routes = [
            route("eth0", unspecified, [10, 0, 0, 1], unspecified),
            route("eth0", [10, 0, 0, 0], unspecified, mask_24),
            // A second interface in the same subnet, one with a single address, and one inside another's subnet.
            route("eth1", [10, 0, 0, 0], unspecified, mask_24),
            route("ens4", [10, 1, 0, 1], unspecified, mask_32),
            route("wide", [10, 0, 0, 0], unspecified, [255, 0, 0, 0]),
        ];
        let source_addresses = [[10, 0, 0, 5], [10, 0, 0, 5], [10, 0, 0, 6], [10, 1, 0, 2], [10, 9, 0, 1]];
        let source_addresses = source_addresses.map(|address| Some(Ipv4Addr::from(address)));
        let local_addresses =
            [[10, 0, 0, 4], [10, 0, 0, 5], [10, 0, 0, 6], [10, 1, 0, 2], [10, 9, 0, 1], [127, 0, 0, 1]];
        let found = assign_interfaces(local_addresses.map(Ipv4Addr::from).to_vec(), &routes, &source_addresses);
        let found: Vec<String> = found.iter().map(|(interface, address)| format!("{interface} {address}")).collect();
        assert_eq!(
            found,
            ["eth0 10.0.0.5", "eth1 10.0.0.6", "ens4 10.1.0.2", "wide 10.9.0.1", "eth0 10.0.0.4", "lo 127.0.0.1"]
        );
    }

    #[test]
    fn parses_local_addresses_from_fib_trie() {
        let trie = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 0.0.0.0\n        /0 universe UNICAST\n     |-- 10.0.0.5\n        /32 host LOCAL\n\
                    Local:\n     |-- 10.0.0.5\n        /32 host LOCAL\n     |-- 127.0.0.0\n        /8 host LOCAL\n     |-- 10.0.0.255\n        /32 link BROADCAST\n";
        assert_eq!(parse_local_ipv4_addresses(trie), [Ipv4Addr::new(10, 0, 0, 5)]);
    }
}
