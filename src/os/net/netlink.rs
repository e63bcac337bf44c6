//! Notifications of changed links, addresses and routes, from rtnetlink(7).

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, setsockopt, socket, sockopt,
};

/// The multicast groups of everything that affects the choice of a source address.
const MULTICAST_GROUPS: [u32; 7] = [
    libc::RTNLGRP_LINK,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV4_ROUTE,
    libc::RTNLGRP_IPV4_RULE,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_IPV6_ROUTE,
    libc::RTNLGRP_IPV6_RULE,
];

/// One notification is as good as many, so the kernel may drop most of a burst.
const RECEIVE_BUFFER_SIZE: usize = 4 << 10;

/// Notifications discarded per call, which bounds the work on a host whose routes never stop changing.
const NOTIFICATIONS_PER_CALL_MAX: usize = 64;

/// A subscription to changes of the network configuration. The messages are not parsed.
#[derive(Debug)]
pub struct NetworkChangeMonitor(OwnedFd);

impl NetworkChangeMonitor {
    /// Subscribes. This needs no privilege, but a sandbox may deny `AF_NETLINK`.
    pub fn subscribe() -> io::Result<Self> {
        let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkRoute)?;
        // The default size works too.
        let _ = setsockopt(&socket, sockopt::RcvBuf, &RECEIVE_BUFFER_SIZE);
        let groups = MULTICAST_GROUPS.iter().fold(0, |mask, group| mask | 1 << (group - 1));
        bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        Ok(Self(socket))
    }

    /// Whether anything may have changed since the last call. An overflow or any other error counts as a change.
    #[must_use]
    pub fn take_change_notifications(&self) -> bool {
        let read = || recv(self.0.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT);
        (0..NOTIFICATIONS_PER_CALL_MAX).take_while(|_| read() != Err(Errno::EAGAIN)).count() > 0
    }
}
