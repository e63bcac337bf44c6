//! Finds peers through DNS when there are no seeds: first the name that `peermon dns-update` maintains, then SRV
//! records. Discovery requires a key, so DNS alone cannot admit a host.

use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};

use crate::config::seeds::Machine;
use crate::dns::Resolvers;
use crate::model::HostName;
use crate::os::entropy;

/// Resolved in the DNS search domains.
const NAME: &str = "peermon";

/// RFC 2782.
const SERVICE: &str = "_peermon._udp";

const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Maximum number of addresses used. `dns-update` publishes only a few.
const FOUND_MAX: usize = 64;

/// The entry that represents discovery in the seed list.
pub(crate) fn machine(port: u16) -> Option<Machine> {
    Some(Machine::Name(NAME.parse::<HostName>().ok()?, port))
}

/// Candidate peer addresses.
pub(crate) fn look_up(port: u16) -> Vec<SocketAddr> {
    let found = addresses(NAME, port);
    if !found.is_empty() {
        return found;
    }
    let resolvers = fs::read_to_string(RESOLV_CONF).map(|text| Resolvers::parse(&text)).unwrap_or_default();
    let places = resolvers.places_of(SERVICE, entropy::draw() as u16);
    places.iter().flat_map(|(host, port)| addresses(host, *port)).take(FOUND_MAX).collect()
}

fn addresses(name: &str, port: u16) -> Vec<SocketAddr> {
    (name, port).to_socket_addrs().map(|found| found.take(FOUND_MAX).collect()).unwrap_or_default()
}
