//! Finds the owners of local TCP listeners in `/proc/net/tcp` and `/proc/net/tcp6`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use procfs::ProcError;
use procfs::net::{TcpNetEntry, TcpState, tcp, tcp6};

use crate::os::to_io_error;

/// One listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The owner's user id.
    pub uid: u32,
    /// The number of connections waiting to be accepted.
    pub pending_connections: u32,
    /// The socket's inode.
    pub inode: u64,
}

/// The users whose sockets would accept a connection to `address`. There is usually one, or none if the kernel hides
/// the socket.
pub fn listener_uids(address: SocketAddr) -> io::Result<Vec<u32>> {
    Ok(find_listeners(address)?.iter().map(|listener| listener.uid).collect())
}

/// The listeners that would accept a connection to `address`. This does not connect, so they notice nothing.
pub fn find_listeners(address: SocketAddr) -> io::Result<Vec<Listener>> {
    Ok(find_listeners_in(&tcp_sockets()?, address))
}

/// The TCP ports that have a visible listener on any address.
#[must_use]
pub fn listening_ports() -> BTreeSet<u16> {
    let sockets = tcp_sockets().unwrap_or_default();
    sockets.iter().filter(|socket| socket.state == TcpState::Listen).map(|socket| socket.local_address.port()).collect()
}

/// All visible TCP sockets in this network namespace.
pub fn tcp_sockets() -> io::Result<Vec<TcpNetEntry>> {
    let mut sockets = tcp().map_err(to_io_error)?;
    match tcp6() {
        // A kernel without IPv6.
        Err(ProcError::NotFound(_)) => {}
        result => sockets.extend(result.map_err(to_io_error)?),
    }
    Ok(sockets)
}

/// The port in one line of another host's table, if the line is a listener (state `0A`).
#[must_use]
pub fn parse_listening_port(line: &str) -> Option<u16> {
    let columns: Vec<&str> = line.split_ascii_whitespace().take(4).collect();
    let [_, local, _, "0A"] = columns[..] else { return None };
    u16::from_str_radix(local.split_once(':')?.1, 16).ok()
}

/// The listeners with the most specific address that matches `address`, which are those that the kernel would choose.
///
/// The owner must be read from the listener's entry, because a connection that has not been accepted yet is listed as
/// root's.
fn find_listeners_in(sockets: &[TcpNetEntry], address: SocketAddr) -> Vec<Listener> {
    let matching_bind_scope = |socket: &TcpNetEntry| {
        let is_listening_on_port = socket.state == TcpState::Listen && socket.local_address.port() == address.port();
        if !is_listening_on_port {
            return None;
        }
        BindScope::for_target(socket.local_address.ip().to_canonical(), address.ip())
    };

    let Some(narrowest_scope) = sockets.iter().filter_map(matching_bind_scope).min() else { return Vec::new() };
    sockets
        .iter()
        .filter(|socket| matching_bind_scope(socket) == Some(narrowest_scope))
        // For a listener, the receive queue is the accept queue.
        .map(|socket| Listener { uid: socket.uid, pending_connections: socket.rx_queue, inode: socket.inode })
        .collect()
}

/// The addresses that a listener accepts, in the kernel's order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum BindScope {
    /// Exactly the requested address.
    Exact,
    /// All IPv4 addresses.
    AnyV4,
    /// All addresses, or all IPv6 addresses; the table does not distinguish them.
    Any,
}

impl BindScope {
    /// The scope of a listener at `local`, if it accepts connections to `target`.
    fn for_target(local: IpAddr, target: IpAddr) -> Option<Self> {
        let target = target.to_canonical();
        match local {
            _ if local == target => Some(Self::Exact),
            IpAddr::V4(v4) if v4.is_unspecified() && target.is_ipv4() => Some(Self::AnyV4),
            IpAddr::V6(v6) if v6.is_unspecified() => Some(Self::Any),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use procfs::net::TcpNetEntries;
    use procfs::{FromReadSI, current_system_info};

    use super::*;
    use crate::os::process::privileges::current_uid;
    use crate::support::kernel::{self, Feature};

    /// Real kernel output: user 1000 listens at 127.0.0.1:1981, root at *:1982 and at [::1]:1983, user 1001 at
    /// [::]:1984 and [::]:1981, user 1002 at [::ffff:127.0.0.1]:1986. The line in state 01 is a connection to
    /// 127.0.0.1:1985 that has not been accepted yet.
    const PROC_NET_TCP_SAMPLE: &str = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode                                                     
   0: 0100007F:07BD 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 528 1 00000000bac99f86 100 0 0 10 0                       
   1: 00000000:07BE 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 529 1 00000000bac99f87 100 0 0 10 0                       
   2: 0100007F:07C1 0100007F:9C40 01 00000000:00000000 00:00000000 00000000     0        0 0 1 00000000bac99f88 20 4 30 10 -1                         
";
    const PROC_NET_TCP6_SAMPLE: &str = "\
  sl  local_address                         remote_address                        st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000000000000000000001000000:07BF 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 601 1 00000000bac99f8a 100 0 0 10 0
   1: 00000000000000000000000000000000:07C0 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000  1001        0 602 1 00000000bac99f8b 100 0 0 10 0
   2: 0000000000000000FFFF00000100007F:07C2 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000  1002        0 603 1 00000000bac99f8c 100 0 0 10 0
   3: 00000000000000000000000000000000:07BD 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000  1001        0 604 1 00000000bac99f8d 100 0 0 10 0
";

    #[track_caller]
    fn assert_listener_uids(address: &str, expected: &[u32]) {
        let parse = |table: &str| TcpNetEntries::from_read(table.as_bytes(), current_system_info()).unwrap().0;
        let listeners = find_listeners_in(
            &[parse(PROC_NET_TCP_SAMPLE), parse(PROC_NET_TCP6_SAMPLE)].concat(),
            address.parse().unwrap(),
        );
        assert_eq!(listeners.iter().map(|listener| listener.uid).collect::<Vec<_>>(), expected, "{address}");
    }

    #[test]
    fn finds_exact_and_wildcard_listeners() {
        assert_listener_uids("127.0.0.1:1982", &[0]);
        assert_listener_uids("127.0.0.9:1982", &[0]);
        assert_listener_uids("[::1]:1982", &[]);
        assert_listener_uids("[::1]:1983", &[0]);
        assert_listener_uids("127.0.0.1:1984", &[1001]);
        assert_listener_uids("[::1]:1984", &[1001]);
        assert_listener_uids("127.0.0.1:1986", &[1002]);
        assert_listener_uids("127.0.0.1:1987", &[]);
    }

    #[test]
    fn listener_on_exact_address_is_preferred_to_wildcard() {
        assert_listener_uids("127.0.0.1:1981", &[1000]);
        assert_listener_uids("127.0.0.2:1981", &[1001]);
    }

    #[test]
    fn unaccepted_connection_is_not_a_listener() {
        assert_listener_uids("127.0.0.1:1985", &[]);
    }

    #[test]
    fn reports_uid_of_listening_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(listener_uids(listener.local_addr().unwrap()).unwrap(), [current_uid()]);
        assert!(listening_ports().contains(&listener.local_addr().unwrap().port()));
    }

    #[test]
    fn counts_pending_connections() {
        if kernel::skip_without(Feature::ListenQueueLengths) {
            return;
        }
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(find_listeners(address).unwrap()[0].pending_connections, 0);
        let _pending = [(); 2].map(|()| std::net::TcpStream::connect(address).unwrap());
        let listeners = find_listeners(address).unwrap();
        assert_eq!(listeners.iter().map(|found| found.pending_connections).collect::<Vec<_>>(), [2]);
        let holder = crate::os::process::processes::find_socket_holder(listeners[0].inode).unwrap();
        assert_eq!(holder.pid, std::process::id());
    }
}
