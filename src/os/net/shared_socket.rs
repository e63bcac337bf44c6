//! The socket through which a private daemon serves other accounts.
//!
//! It is an abstract Unix socket, written `@peermon/net/OWNER`, so it depends on no directory that the owner's logout or a
//! tmp cleaner could remove or that a private home would hide. It has the same name on every host, whatever the owner's
//! user id is there. Any account can bind or connect to such a name, so each side must check the other's credentials.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use socket2::SockAddr;

const ABSTRACT_SOCKET_PREFIX: &str = "@peermon/net/";

/// The socket of the network that `owner` shares.
#[must_use]
pub fn path(owner: &str) -> PathBuf {
    format!("{ABSTRACT_SOCKET_PREFIX}{owner}").into()
}

/// The account that must be listening, if `path` names a shared socket.
#[must_use]
pub fn owner(path: &Path) -> Option<&str> {
    path.to_str()?.strip_prefix(ABSTRACT_SOCKET_PREFIX)
}

/// The accounts that appear to share a network on this host. Any account can bind such a name.
#[must_use]
pub fn apparent_owners() -> BTreeSet<String> {
    let sockets = fs::read("/proc/net/unix").unwrap_or_default();
    let sockets = String::from_utf8_lossy(&sockets);
    sockets.lines().filter_map(|line| owner(line.split_whitespace().nth(7)?.as_ref())).map(str::to_owned).collect()
}

/// The address of `path`, which is a shared socket or an ordinary file.
pub fn address(path: &Path) -> io::Result<SockAddr> {
    match owner(path).and(path.to_str()) {
        Some(name) => SockAddr::unix(name.replacen('@', "\0", 1)),
        None => SockAddr::unix(path),
    }
}
