//! Finds the owners of local TCP listeners in `/proc/net/tcp` and `/proc/net/tcp6`.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// `TCP_LISTEN` in the column `st`.
const LISTENING: &str = "0A";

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
pub fn uids(address: SocketAddr) -> io::Result<Vec<u32>> {
    Ok(find(address)?.iter().map(|listener| listener.uid).collect())
}

/// The listeners that would accept a connection to `address`. This does not connect, so they notice nothing.
pub fn find(address: SocketAddr) -> io::Result<Vec<Listener>> {
    let tcp = fs::read_to_string("/proc/net/tcp")?;
    let tcp6 = match fs::read_to_string("/proc/net/tcp6") {
        // A kernel without IPv6.
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        result => result?,
    };
    Ok(find_in_tables(&[&tcp, &tcp6], address))
}

/// The TCP ports that have a visible listener on any address.
#[must_use]
pub fn ports() -> BTreeSet<u16> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|file| fs::read_to_string(file).unwrap_or_default());
    tables.iter().flat_map(|table| table.lines()).filter_map(parse_listening_port).collect()
}

/// The port in one line of the table, if the line is a listener.
#[must_use]
pub fn parse_listening_port(line: &str) -> Option<u16> {
    let columns: Vec<&str> = line.split_ascii_whitespace().take(4).collect();
    let [_, local, _, LISTENING] = columns[..] else { return None };
    u16::from_str_radix(local.split_once(':')?.1, 16).ok()
}

/// Finds the listeners in the text of the tables. Only the listener's own line shows its user: a connection that has
/// not been accepted yet is listed as root's.
fn find_in_tables(tables: &[&str], address: SocketAddr) -> Vec<Listener> {
    let listeners: Vec<(BindScope, Listener)> = tables
        .iter()
        .flat_map(|table| table.lines().skip(1))
        .filter_map(|line| parse_listener(line, address))
        .collect();
    let narrowest_scope = listeners.iter().map(|(scope, _)| *scope).min();
    listeners.iter().filter(|(scope, _)| Some(*scope) == narrowest_scope).map(|(_, listener)| *listener).collect()
}

/// Returns only the users.
#[must_use]
pub fn uids_in_tables(tables: &[&str], address: SocketAddr) -> Vec<u32> {
    find_in_tables(tables, address).iter().map(|listener| listener.uid).collect()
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

/// `sl local_address rem_address st tx:rx tr:when retrnsmt uid timeout inode …`. For a listener, rx is the length of
/// the accept queue.
fn parse_listener(line: &str, address: SocketAddr) -> Option<(BindScope, Listener)> {
    let columns: Vec<&str> = line.split_ascii_whitespace().take(10).collect();
    let [_, local, _, LISTENING, queues, _, _, uid, _, inode] = columns[..] else { return None };
    let (ip, port) = local.split_once(':')?;
    if u16::from_str_radix(port, 16).ok()? != address.port() {
        return None;
    }
    let pending_connections = queues
        .split_once(':')
        .and_then(|(_, pending_connections)| u32::from_str_radix(pending_connections, 16).ok())?;
    let listener = Listener { uid: uid.parse().ok()?, pending_connections, inode: inode.parse().ok()? };
    Some((BindScope::for_target(parse_hex_ip(ip)?, address.ip())?, listener))
}

/// Parses 8 or 32 hex digits. Each group of eight is one word of the address in native byte order.
pub(super) fn parse_hex_ip(hex: &str) -> Option<IpAddr> {
    let word = |offset: usize| Some(u32::from_str_radix(hex.get(offset..offset + 8)?, 16).ok()?.to_ne_bytes());
    match hex.len() {
        8 => Some(IpAddr::from(word(0)?)),
        32 => {
            let mut octets = [0; 16];
            for (part, offset) in octets.chunks_exact_mut(4).zip([0, 8, 16, 24]) {
                part.copy_from_slice(&word(offset)?);
            }
            Some(IpAddr::V6(Ipv6Addr::from(octets)).to_canonical())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use proptest::prelude::*;

    use super::*;
    use crate::os::process::privileges::current_uid;

    /// Real kernel output: user 1000 listens at 127.0.0.1:1981, root at *:1982 and at [::1]:1983, user 1001 at
    /// [::]:1984 and [::]:1981, user 1002 at [::ffff:127.0.0.1]:1986. The line in state 01 is a connection to
    /// 127.0.0.1:1985 that has not been accepted yet.
    const TCP: &str = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode                                                     
   0: 0100007F:07BD 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 528 1 00000000bac99f86 100 0 0 10 0                       
   1: 00000000:07BE 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 529 1 00000000bac99f87 100 0 0 10 0                       
   2: 0100007F:07C1 0100007F:9C40 01 00000000:00000000 00:00000000 00000000     0        0 0 1 00000000bac99f88 20 4 30 10 -1                         
";
    const TCP6: &str = "\
  sl  local_address                         remote_address                        st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000000000000000000001000000:07BF 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 601 1 00000000bac99f8a 100 0 0 10 0
   1: 00000000000000000000000000000000:07C0 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000  1001        0 602 1 00000000bac99f8b 100 0 0 10 0
   2: 0000000000000000FFFF00000100007F:07C2 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000  1002        0 603 1 00000000bac99f8c 100 0 0 10 0
   3: 00000000000000000000000000000000:07BD 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000  1001        0 604 1 00000000bac99f8d 100 0 0 10 0
";

    #[track_caller]
    fn check_uids(address: &str, expected: &[u32]) {
        assert_eq!(uids_in_tables(&[TCP, TCP6], address.parse().unwrap()), expected, "{address}");
    }

    #[test]
    fn finds_exact_and_wildcard_listeners() {
        check_uids("127.0.0.1:1982", &[0]);
        check_uids("127.0.0.9:1982", &[0]);
        check_uids("[::1]:1982", &[]);
        check_uids("[::1]:1983", &[0]);
        check_uids("127.0.0.1:1984", &[1001]);
        check_uids("[::1]:1984", &[1001]);
        check_uids("127.0.0.1:1986", &[1002]);
        check_uids("127.0.0.1:1987", &[]);
    }

    #[test]
    fn exact_listener_wins_over_wildcard() {
        check_uids("127.0.0.1:1981", &[1000]);
        check_uids("127.0.0.2:1981", &[1001]);
    }

    #[test]
    fn unaccepted_connection_is_not_a_listener() {
        check_uids("127.0.0.1:1985", &[]);
    }

    #[test]
    fn reports_uid_of_real_listener() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(uids(listener.local_addr().unwrap()).unwrap(), [current_uid()]);
        assert!(ports().contains(&listener.local_addr().unwrap().port()));
    }

    #[test]
    fn counts_pending_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(find(address).unwrap()[0].pending_connections, 0);
        let _pending = [(); 2].map(|()| std::net::TcpStream::connect(address).unwrap());
        let listeners = find(address).unwrap();
        assert_eq!(listeners.iter().map(|found| found.pending_connections).collect::<Vec<_>>(), [2]);
        let holder = crate::os::process::processes::find_socket_holder(listeners[0].inode).unwrap();
        assert_eq!(holder.pid, std::process::id());
    }

    proptest! {
        #[test]
        fn arbitrary_table_does_not_panic(table in "(.{0,40}[ 0-9A-F:]{0,60}\n){0,4}") {
            let _ = uids_in_tables(&[&table], "127.0.0.1:1981".parse().unwrap());
        }
    }
}
