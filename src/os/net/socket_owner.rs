//! Finds the user at the other end of a local TCP connection.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};

use procfs::net::TcpNetEntry;

use super::listeners::tcp_sockets;
use crate::os::clock;

/// After reading a table of at least this many connections, which takes 10 ms, no table is read for ten times as long
/// as that read took. A user with ten thousand connections therefore cannot starve the daemon's other clients.
const LARGE_TCP_TABLE_THRESHOLD: usize = 5_000;
const TABLE_READ_BACKOFF_FACTOR: u32 = 10;

/// No table is read before this time on the process's clock.
static NEXT_TABLE_READ_TIME: AtomicI64 = AtomicI64::new(i64::MIN);

/// The owner of the socket at `peer` that is connected to `local`. `None` if it is remote, if it is orphaned (it would
/// appear as root's), or if the rate limit forbids reading the table.
#[must_use]
pub fn peer_uid(peer: SocketAddr, local: SocketAddr) -> Option<u32> {
    // The kernel's connection table can be long, and remote sockets are not in it.
    if peer.ip() != local.ip() && !peer.ip().to_canonical().is_loopback() {
        return None;
    }

    let started = clock::now();
    if started.as_micros() < NEXT_TABLE_READ_TIME.load(Ordering::Relaxed) {
        return None;
    }

    let is_same_address = |left: SocketAddr, right: SocketAddr| {
        (left.ip().to_canonical(), left.port()) == (right.ip().to_canonical(), right.port())
    };
    let is_peer_socket = |entry: &TcpNetEntry| {
        is_same_address(entry.local_address, peer) && is_same_address(entry.remote_address, local)
    };
    let entries = tcp_sockets().ok()?;
    let user =
        entries.iter().filter(|entry| entry.inode != 0).find(|entry| is_peer_socket(entry)).map(|entry| entry.uid);

    if entries.len() >= LARGE_TCP_TABLE_THRESHOLD {
        let now = clock::now();
        NEXT_TABLE_READ_TIME
            .store(now.after(now.since(started) * TABLE_READ_BACKOFF_FACTOR).as_micros(), Ordering::Relaxed);
    }
    user
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use super::*;
    use crate::os::process::privileges::current_uid;
    use crate::support::wait::{ensure, eventually, eventually_within};

    #[test]
    fn peer_uid_is_available_only_while_socket_is_open() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, peer) = listener.accept().unwrap();
        let local = server.local_addr().unwrap();

        // One reading of the table can miss a row, and another test's child holds the socket from its fork to its exec.
        // The wait must be shorter than the minute for which an orphaned socket is listed.
        let has_owner = |owner| ensure(peer_uid(peer, local) == owner, format!("the owner is not {owner:?}"));
        eventually(|| has_owner(Some(current_uid())));
        drop(client);
        eventually_within(Duration::from_secs(20), || has_owner(None));
    }

    #[test]
    fn unknown_connection_has_no_owner() {
        let (peer, local) = ("127.0.0.1:1".parse().unwrap(), "127.0.0.1:2".parse().unwrap());
        assert_eq!(peer_uid(peer, local), None);
    }
}
