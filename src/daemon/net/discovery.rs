//! Finds peers through DNS when there are no seeds: first the name that `peermon dns-update` maintains, then SRV
//! records. Discovery requires a key, so DNS alone cannot admit a host.

use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};

use crate::config::seeds::HostAddress;
use crate::dns::Resolvers;
use crate::model::HostName;
use crate::os::entropy;

/// Resolved in the DNS search domains.
const DISCOVERY_HOST_NAME: &str = "peermon";

/// RFC 2782.
const SRV_SERVICE: &str = "_peermon._udp";

const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Maximum number of addresses used. `dns-update` publishes only a few.
const ADDRESSES_MAX: usize = 64;

/// The entry that represents discovery in the seed list.
pub(crate) fn discovery_seed_host(port: u16) -> Option<HostAddress> {
    Some(HostAddress::Name(DISCOVERY_HOST_NAME.parse::<HostName>().ok()?, port))
}

/// Candidate peer addresses.
pub(crate) fn discover_peers(port: u16) -> Vec<SocketAddr> {
    let resolved_addresses = resolve(DISCOVERY_HOST_NAME, port);
    if !resolved_addresses.is_empty() {
        return resolved_addresses;
    }

    let resolvers = fs::read_to_string(RESOLV_CONF).map(|text| Resolvers::parse(&text)).unwrap_or_default();
    let srv_targets = resolvers.lookup_srv(SRV_SERVICE, entropy::random_u64() as u16);
    srv_targets.iter().flat_map(|(host, port)| resolve(host, *port)).take(ADDRESSES_MAX).collect()
}

fn resolve(name: &str, port: u16) -> Vec<SocketAddr> {
    (name, port).to_socket_addrs().map(|resolved| resolved.take(ADDRESSES_MAX).collect()).unwrap_or_default()
}
