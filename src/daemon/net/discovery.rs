//! A machine that was told of nobody finds its network by itself: the name that `peermon dns-update` keeps leads to some of its hosts,
//! and SRV records may. Only with a key: whoever answers there must have it too.

use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};

use crate::config::machines::Machine;
use crate::dns::Resolvers;
use crate::model::HostName;
use crate::os::entropy;

/// Looked up in the domains that this machine searches, as any short name.
const NAME: &str = "peermon";

/// RFC 2782.
const SERVICE: &str = "_peermon._udp";

const RESOLV_CONF: &str = "/etc/resolv.conf";

/// As many as help: `dns-update` publishes a few.
const FOUND_MAX: usize = 64;

/// What stands for it among the lines of machines.txt.
pub(crate) fn machine(port: u16) -> Option<Machine> {
    Some(Machine::Name(NAME.parse::<HostName>().ok()?, port))
}

/// Where hosts of this network may be.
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
