//! Unused ports for the servers that tests start.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::Mutex;

/// A port that is free for TCP and UDP on every IPv4 address. The next port is free too, because a daemon binds both.
/// Neither is returned again in this process.
pub fn free_port() -> u16 {
    static RETURNED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let is_free = |port| {
        let address = (Ipv4Addr::UNSPECIFIED, port);
        UdpSocket::bind(address).is_ok() && TcpListener::bind(address).is_ok()
    };
    let mut returned = RETURNED.lock().unwrap();
    loop {
        // The kernel's choice is random, so concurrent test processes rarely get the same port. The socket stays open
        // during the checks and is not one of the pair, which can therefore be bound.
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let random = socket.local_addr().unwrap().port();
        let pair = [random - 2, random - 1];
        if pair.iter().all(|port| !returned.contains(port) && is_free(*port)) {
            returned.extend(pair);
            return pair[0];
        }
    }
}
