//! The kernel's UDP statistics: port owners and drops (`/proc/net/udp`, `/proc/net/udp6`), and host-wide errors
//! (`/proc/net/snmp`).

use std::fs;
use std::net::{IpAddr, Ipv6Addr};

/// A bound socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UdpSocket {
    /// Where it is bound.
    pub address: IpAddr,
    /// Its port.
    pub port: u16,
    /// The owner's user id.
    pub uid: u32,
    /// The inode, which identifies its process.
    pub inode: u64,
    /// Datagrams that it lost because it was full.
    pub dropped_datagrams: u64,
}

/// All visible sockets in this network namespace.
#[must_use]
pub fn list_sockets() -> Vec<UdpSocket> {
    let tables = ["/proc/net/udp", "/proc/net/udp6"].map(|file| fs::read_to_string(file).unwrap_or_default());
    tables.iter().flat_map(|table| parse_sockets(table)).collect()
}

/// Parses the text of one table.
pub fn parse_sockets(table: &str) -> impl Iterator<Item = UdpSocket> {
    table.lines().skip(1).filter_map(parse_socket)
}

/// `sl local_address rem_address st tx:rx tr:when retrnsmt uid timeout inode ref pointer drops`
#[must_use]
pub fn parse_socket(line: &str) -> Option<UdpSocket> {
    let columns: Vec<&str> = line.split_ascii_whitespace().take(13).collect();
    let [_, local, _, _, _, _, _, uid, _, inode, _, _, dropped_datagrams] = columns[..] else { return None };
    let (ip, port) = local.split_once(':')?;
    Some(UdpSocket {
        address: parse_hex_ip(ip)?,
        port: u16::from_str_radix(port, 16).ok()?,
        uid: uid.parse().ok()?,
        inode: inode.parse().ok()?,
        dropped_datagrams: dropped_datagrams.parse().ok()?,
    })
}

/// Parses 8 or 32 hex digits. Each group of eight is one word of the address in native byte order.
fn parse_hex_ip(hex: &str) -> Option<IpAddr> {
    let word = |offset: usize| Some(u32::from_str_radix(hex.get(offset..offset + 8)?, 16).ok()?.to_ne_bytes());
    match hex.len() {
        8 => Some(IpAddr::from(word(0)?)),
        32 => {
            let mut octets = [0; 16];
            for (part, offset) in octets.as_chunks_mut::<4>().0.iter_mut().zip([0, 8, 16, 24]) {
                part.copy_from_slice(&word(offset)?);
            }
            Some(IpAddr::V6(Ipv6Addr::from(octets)).to_canonical())
        }
        _ => None,
    }
}

/// The host's IPv4 UDP counters since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UdpCounters {
    /// Datagrams delivered.
    pub received: u64,
    /// Datagrams dropped because any socket was full.
    pub receive_buffer_drops: u64,
    /// Damaged datagrams.
    pub checksum_errors: u64,
}

/// The counters of this network namespace.
#[must_use]
pub fn read_counters() -> UdpCounters {
    parse_counters(&fs::read_to_string("/proc/net/snmp").unwrap_or_default())
}

/// Parses the file, which has a line of names and a line of numbers for each protocol. Missing counters are zero.
#[must_use]
pub fn parse_counters(text: &str) -> UdpCounters {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("Udp:"));
    let (Some(names), Some(numbers)) = (lines.next(), lines.next()) else { return UdpCounters::default() };
    let value = |name: &str| {
        let column = names.split_ascii_whitespace().position(|header| header == name)?;
        numbers.split_ascii_whitespace().nth(column)?.parse().ok()
    };
    UdpCounters {
        received: value("InDatagrams").unwrap_or(0),
        receive_buffer_drops: value("RcvbufErrors").unwrap_or(0),
        checksum_errors: value("InCsumErrors").unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket as Socket;

    use proptest::prelude::*;

    use super::*;
    use crate::os::process::privileges::current_uid;
    use crate::support::kernel::{self, Feature};

    #[test]
    fn reports_socket_owner_and_dropped_datagrams() {
        if kernel::skip_without(Feature::DropCounters) {
            return;
        }
        let socket = Socket::bind("127.0.0.1:0").unwrap();
        // Overflow the socket, whatever its buffer size.
        socket2::SockRef::from(&socket).set_recv_buffer_size(4_096).unwrap();
        let address = socket.local_addr().unwrap();
        let flood = Socket::bind("127.0.0.1:0").unwrap();
        let found =
            || list_sockets().into_iter().find(|found| (found.address, found.port) == (address.ip(), address.port()));
        assert_eq!(found().map(|found| (found.uid, found.dropped_datagrams)), Some((current_uid(), 0)));
        for _ in 0..100 {
            flood.send_to(&[0; 1_000], address).unwrap();
        }
        assert!(found().unwrap().dropped_datagrams > 0);
        assert!(read_counters().receive_buffer_drops > 0);
    }

    #[test]
    fn parses_udp_counters_by_column_name() {
        let text = "Tcp: InErrs InCsumErrors\nTcp: 7 7\n\
                    Udp: InDatagrams NoPorts InErrors OutDatagrams RcvbufErrors SndbufErrors InCsumErrors\n\
                    Udp: 1000 2 3 4 5 6 8\nUdpLite: InDatagrams\nUdpLite: 9\n";
        assert_eq!(parse_counters(text), UdpCounters { received: 1000, receive_buffer_drops: 5, checksum_errors: 8 });
        assert_eq!(parse_counters("Udp: InDatagrams\n"), UdpCounters::default());
    }

    proptest! {
        #[test]
        fn udp_table_parsers_never_panic(text in "((Udp:)?.{0,40}[ 0-9A-F:]{0,90}\n){0,4}") {
            let _ = (parse_sockets(&text).count(), parse_counters(&text));
        }
    }
}
