//! Classification of IP addresses.

use std::fmt;
use std::net::IpAddr;

/// Returns whether `address` can identify a host to other machines. Loopback, link-local, multicast, broadcast and
/// unspecified addresses cannot.
#[must_use]
pub fn is_advertisable(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            !v4.is_loopback()
                && !v4.is_link_local()
                && !v4.is_multicast()
                && !v4.is_broadcast()
                // 0.0.0.0/8 is "this network" (RFC 1122, 3.2.1.3).
                && v4.octets()[0] != 0
        }
        IpAddr::V6(v6) => {
            !v6.is_unicast_link_local()
                && !v6.is_multicast()
                // ::/96 holds the unspecified, loopback and deprecated IPv4-compatible addresses (RFC 4291, 2.5.5.1).
                && v6.segments()[..6] != [0; 6]
        }
    }
}

/// IPv4 or IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Family {
    /// Returns `IPv4` or `IPv6`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }

    /// Returns the family of `address`. An IPv4-mapped address counts as IPv4.
    #[must_use]
    pub fn from_address(address: IpAddr) -> Self {
        if address.to_canonical().is_ipv4() { Self::V4 } else { Self::V6 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routable_unicast_addresses_are_advertisable() {
        let advertisable =
            ["10.77.0.1", "172.17.0.1", "169.253.0.1", "192.0.2.1", "fd00::1", "2001:db8::1", "::ffff:10.0.0.1"];
        let not_advertisable = [
            "127.0.0.1",
            "127.0.1.1",
            "127.255.255.254",
            "0.0.0.0",
            "0.1.2.3",
            "169.254.7.7",
            "224.0.0.1",
            "239.1.2.3",
            "255.255.255.255",
            "::",
            "::1",
            "::127.0.0.1",
            "::ffff:127.0.0.1",
            "::ffff:169.254.0.1",
            "::ffff:0.0.0.0",
            "fe80::1",
            "febf::1",
            "ff02::1",
        ];
        for (addresses, expected) in [(&advertisable[..], true), (&not_advertisable[..], false)] {
            for address in addresses {
                assert_eq!(is_advertisable(address.parse().unwrap()), expected, "{address}");
            }
        }
    }
}
