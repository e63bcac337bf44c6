//! The address allowlist, `valid_ips.txt`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net};

/// A list of allowed address prefixes. An empty list allows all addresses.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct NetworkList {
    networks: Vec<IpNet>,
    follows_interfaces: bool,
}

/// The keyword that stands for the subnets of this host's interfaces.
pub const INTERFACES: &str = "interfaces";

/// The link-local prefix (RFC 4291, 2.5.6). It is always included, so that a host whose network is not up yet is not
/// mistaken for a loopback-only setup.
const LINK_LOCAL_PREFIX: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0);
const LINK_LOCAL_PREFIX_LEN: u8 = 10;

/// The maximum number of characters that an error quotes from an invalid line.
const QUOTED_LINE_LEN_MAX: usize = 80;

/// An invalid line in `valid_ips.txt`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is neither an address, a prefix like 130.58.68, nor CIDR like 10.0.0.0/8")]
pub struct NetworkListError(pub String);

impl NetworkList {
    /// Creates a list from prefixes parsed by [`NetworkList::parse_line`].
    #[must_use]
    pub fn new(networks: Vec<IpNet>) -> Self {
        Self { networks, follows_interfaces: false }
    }

    /// Adds the subnets of `interfaces`, each given as an address and a prefix length.
    #[must_use]
    pub fn with_interfaces(mut self, interfaces: impl IntoIterator<Item = (IpAddr, u8)>) -> Self {
        let interfaces = interfaces.into_iter().chain([(LINK_LOCAL_PREFIX.into(), LINK_LOCAL_PREFIX_LEN)]);
        self.networks.extend(interfaces.filter_map(|(address, bits)| Some(IpNet::new(address, bits).ok()?.trunc())));
        self.follows_interfaces = true;
        self
    }

    /// Adds single addresses.
    #[must_use]
    pub fn with_addresses(mut self, addresses: impl IntoIterator<Item = IpAddr>) -> Self {
        self.networks.extend(addresses.into_iter().map(|address| IpNet::from(address.to_canonical())));
        self
    }

    /// Returns whether the list must be rebuilt when the host's addresses change.
    #[must_use]
    pub fn follows_interfaces(&self) -> bool {
        self.follows_interfaces
    }

    /// Parses an address, a CIDR block or a PeerMon 1.1 prefix such as `130.58.68`. The caller removes comments and
    /// white space.
    pub fn parse_line(text: &str) -> Result<IpNet, NetworkListError> {
        let error = || NetworkListError(text.escape_default().take(QUOTED_LINE_LEN_MAX).collect());
        if let Ok(net) = IpNet::from_str(text) {
            return Ok(unmap_ipv4_network(net.trunc()));
        }
        if let Ok(address) = IpAddr::from_str(text) {
            return Ok(IpNet::from(address.to_canonical()));
        }
        // A netmask, as in `10.0.0.0/255.0.0.0`.
        if let Some((address, mask)) = text.split_once('/') {
            let (address, mask) = address.parse().ok().zip(mask.parse().ok()).ok_or_else(error)?;
            return Ipv4Net::with_netmask(address, mask).map(|net| IpNet::V4(net.trunc())).map_err(|_| error());
        }

        // A prefix of whole octets: `130.58`, `130.58.` and `130.58.*.*` all mean `130.58.0.0/16`.
        let mut parts: Vec<&str> = text.trim_suffix('.').split('.').collect();
        if parts.len() > 4 {
            return Err(error());
        }
        while parts.len() > 1 && parts.ends_with(&["*"]) {
            parts.pop();
        }

        let mut octets = [0u8; 4];
        for (octet, part) in octets.iter_mut().zip(&parts) {
            let is_decimal = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
            if !is_decimal {
                return Err(error());
            }
            *octet = part.parse().map_err(|_| error())?;
        }
        let bits = u8::try_from(parts.len() * 8).map_err(|_| error())?;
        Ipv4Net::new(Ipv4Addr::from(octets), bits).map(IpNet::V4).map_err(|_| error())
    }

    /// Returns whether `address` is allowed. IPv4-mapped addresses are treated as IPv4.
    #[must_use]
    pub fn accepts(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.networks.is_empty() || self.networks.iter().any(|net| net.contains(&address))
    }

    /// Returns whether only loopback addresses are allowed.
    #[must_use]
    pub fn is_loopback_only(&self) -> bool {
        !self.networks.is_empty()
            && self.networks.iter().all(|net| net.network().is_loopback() && net.broadcast().is_loopback())
    }

    /// Returns whether the list is empty, and so allows all addresses.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.networks.is_empty()
    }
}

/// Converts an IPv4-mapped network to IPv4, to match the addresses compared with it.
fn unmap_ipv4_network(net: IpNet) -> IpNet {
    match (net.network().to_canonical(), net.prefix_len().checked_sub(128 - 32)) {
        (IpAddr::V4(v4), Some(bits)) if net.network().is_ipv6() => Ipv4Net::new(v4, bits).map_or(net, IpNet::V4),
        _ => net,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_accepted_addresses(lines: &[&str], inside: &[&str], outside: &[&str]) {
        let list = NetworkList::new(lines.iter().map(|line| NetworkList::parse_line(line).unwrap()).collect());
        for address in inside {
            assert!(list.accepts(address.parse().unwrap()), "{address} is inside {lines:?}");
        }
        for address in outside {
            assert!(!list.accepts(address.parse().unwrap()), "{address} is outside {lines:?}");
        }
    }

    #[test]
    fn accepts_legacy_prefixes_and_cidr() {
        assert_accepted_addresses(
            &["130.58.68"],
            &["130.58.68.1", "::ffff:130.58.68.255"],
            &["130.58.6.8", "130.58.69.1", "::1"],
        );
        assert_accepted_addresses(
            &["10.0.0.0/8", "2001:db8::/32"],
            &["10.9.9.9", "2001:db8::7"],
            &["11.0.0.1", "2001:db9::"],
        );
        assert_accepted_addresses(&["192.0.2.7"], &["192.0.2.7"], &["192.0.2.70"]);
        assert_accepted_addresses(&["::ffff:192.0.2.0/120"], &["192.0.2.7", "::ffff:192.0.2.8"], &["192.0.3.7", "::1"]);
        assert_accepted_addresses(&[], &["192.0.2.7", "::1"], &[]);
    }

    #[test]
    fn detects_loopback_only_network_lists() {
        for (lines, expected) in [
            (&["127"][..], true),
            (&["127.0.0.0/8", "::1"], true),
            (&[], false),
            (&["127", "10.0"], false),
            (&["0.0.0.0/0"], false),
        ] {
            let list = NetworkList::new(lines.iter().map(|line| NetworkList::parse_line(line).unwrap()).collect());
            assert_eq!(list.is_loopback_only(), expected, "{lines:?}");
        }
    }

    #[test]
    fn interfaces_keyword_allows_directly_connected_subnets() {
        let interfaces = [("127.0.0.1", 8), ("10.9.8.7", 24), ("2001:db8::7", 64)];
        let interfaces = interfaces.map(|(address, bits)| (address.parse().unwrap(), bits));
        let list = NetworkList::new(vec![NetworkList::parse_line("192.0.2").unwrap()]).with_interfaces(interfaces);
        for (address, expected) in [
            ("10.9.8.1", true),
            ("2001:db8::1", true),
            ("192.0.2.1", true),
            ("10.9.9.1", false),
            ("2001:db9::1", false),
        ] {
            assert_eq!(list.accepts(address.parse().unwrap()), expected, "{address}");
        }
        let without_network = NetworkList::default().with_interfaces([("127.0.0.1".parse().unwrap(), 8)]);
        assert!(
            !without_network.accepts("10.9.8.7".parse().unwrap())
                && !without_network.is_empty()
                && !without_network.is_loopback_only()
        );
    }

    #[test]
    fn invalid_prefixes_are_rejected() {
        for line in ["256.256.256", "1.2.3.4.5", "lab", "", "1..2", "+1.2", "10.0.0.0/33", "1.2.3.0x4"] {
            assert!(NetworkList::parse_line(line).is_err(), "{line:?}");
        }
    }
}
