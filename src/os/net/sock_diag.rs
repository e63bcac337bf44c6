//! Lists TCP listeners with sock_diag(7). Unlike `/proc/net/tcp`, this does not scan the kernel's table of connections,
//! which takes milliseconds.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

/// The request type that covers IPv4 and IPv6 at once.
const TCPDIAG_GETSOCK: u16 = 18;
const TCP_LISTEN: u32 = 10;

/// The sizes of `nlmsghdr` and of a request, which adds an `inet_diag_req`.
const HEADER_LEN: usize = 16;
const REQUEST_LEN: usize = HEADER_LEN + 60;

/// The offset of `idiag_states` in a request.
const STATES_OFFSET: usize = HEADER_LEN + 52;

/// The size of `inet_diag_msg`, which attributes follow, and the type of the attribute for `IPV6_V6ONLY`.
const MESSAGE_LEN: usize = 72;
const INET_DIAG_SKV6ONLY: u16 = 11;

/// The kernel sends no larger datagram to a reader that has never offered more room.
const REPLY_LEN_MAX: usize = 8 << 10;

/// A socket for queries. After an error it may hold part of a reply, and must be replaced.
#[derive(Debug)]
pub struct SockDiag(OwnedFd);

impl SockDiag {
    /// Opens the socket. This needs no privilege, but a sandbox may deny `AF_NETLINK`.
    pub fn open() -> io::Result<Self> {
        Ok(Self(socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkSockDiag)?))
    }

    /// The addresses of all TCP listeners in this network namespace. A dual-stack listener appears once per family.
    pub fn tcp_listeners(&self) -> io::Result<Vec<SocketAddr>> {
        let mut request = [0; REQUEST_LEN];
        request[..4].copy_from_slice(&(REQUEST_LEN as u32).to_ne_bytes());
        request[4..6].copy_from_slice(&TCPDIAG_GETSOCK.to_ne_bytes());
        request[6..8].copy_from_slice(&((libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16).to_ne_bytes());
        request[STATES_OFFSET..][..4].copy_from_slice(&(1_u32 << TCP_LISTEN).to_ne_bytes());
        send(self.0.as_raw_fd(), &request, MsgFlags::empty())?;

        let mut listeners = Vec::new();
        let mut buffer = [0; REPLY_LEN_MAX];
        loop {
            // The kernel queues each part of the reply before the previous call returns.
            let len = recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT)?;
            let mut messages = &buffer[..len];
            while !messages.is_empty() {
                let (kind, payload, rest) = split_message(messages).ok_or(io::ErrorKind::InvalidData)?;
                if kind != TCPDIAG_GETSOCK {
                    // Both the final message and an error begin with a negated error number.
                    return match payload.first_chunk().copied().map_or(0, i32::from_ne_bytes) {
                        0 => Ok(listeners),
                        error => Err(io::Error::from_raw_os_error(-error)),
                    };
                }

                let address = parse_local_address(payload).ok_or(io::ErrorKind::InvalidData)?;
                listeners.push(address);
                if address.ip() == Ipv6Addr::UNSPECIFIED && !is_ipv6_only(payload) {
                    listeners.push((Ipv4Addr::UNSPECIFIED, address.port()).into());
                }
                messages = rest;
            }
        }
    }
}

/// The type and payload of the first message, and the remaining messages.
fn split_message(messages: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let len = u32::from_ne_bytes(*messages.first_chunk()?) as usize;
    let payload = messages.get(HEADER_LEN..len)?;
    let rest = messages.get(len.next_multiple_of(4)..).unwrap_or_default();
    Some((u16::from_ne_bytes([messages[4], messages[5]]), payload, rest))
}

/// Kernels before 4.2 do not report the flag.
fn is_ipv6_only(message: &[u8]) -> bool {
    let mut attributes = message.get(MESSAGE_LEN..).unwrap_or_default();
    while let [len_0, len_1, kind_0, kind_1, value, ..] = *attributes {
        if u16::from_ne_bytes([kind_0, kind_1]) == INET_DIAG_SKV6ONLY {
            return value != 0;
        }
        let len = usize::from(u16::from_ne_bytes([len_0, len_1])).max(1);
        attributes = attributes.get(len.next_multiple_of(4)..).unwrap_or_default();
    }
    false
}

/// Reads the source of an `inet_diag_msg`.
fn parse_local_address(message: &[u8]) -> Option<SocketAddr> {
    let source = message.get(8..)?;
    let address = if i32::from(message[0]) == libc::AF_INET {
        IpAddr::from(*source.first_chunk::<4>()?)
    } else {
        IpAddr::from(*source.first_chunk::<16>()?)
    };
    Some(SocketAddr::new(address.to_canonical(), u16::from_be_bytes([message[4], message[5]])))
}
