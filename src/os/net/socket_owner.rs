//! Finds the user at the other end of a local TCP connection.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};

use procfs::net::{TcpNetEntry, tcp, tcp6};

use crate::os::clock;

/// Reading a table of this many connections takes 10 ms. Reads may use at most a tenth of the time, so that a user with
/// ten thousand connections cannot starve other clients.
const LONG: usize = 5_000;
const REST: u32 = 10;

/// No table is read before this time on the process's clock.
static RESTS_UNTIL: AtomicI64 = AtomicI64::new(i64::MIN);

/// The owner of the socket at `theirs` that is connected to `ours`. `None` if it is remote, if it is orphaned (it would
/// appear as root's), or if the rate limit forbids reading the table.
#[must_use]
pub fn uid(theirs: SocketAddr, ours: SocketAddr) -> Option<u32> {
    // The kernel's connection table can be long, and remote sockets are not in it.
    if theirs.ip() != ours.ip() && !theirs.ip().to_canonical().is_loopback() {
        return None;
    }
    let begin = clock::now();
    if begin.as_micros() < RESTS_UNTIL.load(Ordering::Relaxed) {
        return None;
    }
    let same = |one: SocketAddr, other: SocketAddr| {
        (one.ip().to_canonical(), one.port()) == (other.ip().to_canonical(), other.port())
    };
    let is_theirs = |entry: &TcpNetEntry| same(entry.local_address, theirs) && same(entry.remote_address, ours);
    let entries: Vec<TcpNetEntry> = [tcp, tcp6].into_iter().flat_map(|table| table().unwrap_or_default()).collect();
    let user = entries.iter().filter(|entry| entry.inode != 0).find(|entry| is_theirs(entry)).map(|entry| entry.uid);
    if entries.len() >= LONG {
        let now = clock::now();
        RESTS_UNTIL.store(now.after(now.since(begin) * REST).as_micros(), Ordering::Relaxed);
    }
    user
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::os::process::privileges::own_uid;

    fn ends(listen: &str) -> Option<(TcpStream, TcpStream)> {
        let listener = TcpListener::bind(listen).ok()?;
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        Some((client, listener.accept().unwrap().0))
    }

    #[test]
    fn the_kernel_tells_as_whom_the_other_end_runs_in_both_families_until_it_is_closed() {
        for listen in ["127.0.0.1:0", "[::1]:0"] {
            // A kernel without IPv6.
            let Some((client, server)) = ends(listen) else { continue };
            let (theirs, ours) = (server.peer_addr().unwrap(), server.local_addr().unwrap());
            assert_eq!(uid(theirs, ours), Some(own_uid()), "{listen}");
            drop(client);
            assert_eq!(uid(theirs, ours), None, "nobody's socket is not root's");
        }
    }

    #[test]
    fn a_connection_that_is_not_there_belongs_to_nobody() {
        let (theirs, ours) = ("127.0.0.1:1".parse().unwrap(), "127.0.0.1:2".parse().unwrap());
        assert_eq!(uid(theirs, ours), None);
    }
}
