//! A connection to another local program, and the user that it runs as. Every operation has a timeout.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process;
use std::sync::OnceLock;
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, Socket, Type};

use super::{listeners, shared_socket};

/// The reason to give if [`kernel_hides_peers`] prevents an action.
pub(crate) const HIDDEN_PEER_REASON: &str = "this kernel does not report which process uses a socket";

/// Whether `SO_PEERCRED` describes the caller instead of its peer, as in older versions of gVisor. Such a kernel names the
/// caller even for an unconnected socket, where Linux reports process 0.
pub(crate) fn kernel_hides_peers() -> bool {
    static HIDES_PEERS: OnceLock<bool> = OnceLock::new();
    if let Some(hides_peers) = HIDES_PEERS.get() {
        return *hides_peers;
    }

    let Ok(socket) = Socket::new(Domain::UNIX, Type::STREAM, None) else { return false };
    let peer = getsockopt(&socket, sockopt::PeerCredentials);
    *HIDES_PEERS.get_or_init(|| peer.is_ok_and(|peer| peer.pid().cast_unsigned() == process::id()))
}

/// A connection.
#[derive(Debug)]
pub struct PeerConnection(Socket);

impl PeerConnection {
    /// Connects to the Unix socket at `path`.
    pub fn connect_unix(path: &Path, timeout: Duration) -> io::Result<Self> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        // Connecting blocks if the listen queue is full, so it needs the timeout too.
        socket.set_write_timeout(Some(timeout))?;
        socket.connect(&shared_socket::address(path)?)?;
        Ok(Self(socket))
    }

    /// Connects over TCP.
    pub fn connect_tcp(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.connect_timeout(&address.into(), timeout)?;
        Ok(Self(socket))
    }

    /// The users that may be answering: the listener's creator for a Unix socket, or the current listeners for TCP.
    /// Empty if the kernel does not know, as for a remote host.
    pub fn peer_uids(&self) -> io::Result<Vec<u32>> {
        match self.0.peer_addr()?.as_socket() {
            Some(address) => listeners::listener_uids(address),
            None => Ok(vec![getsockopt(&self.0, sockopt::PeerCredentials)?.uid()]),
        }
    }

    /// The process that created the Unix listener, if it is visible from here.
    #[must_use]
    pub fn pid(&self) -> Option<i32> {
        let pid = getsockopt(&self.0, sockopt::PeerCredentials).ok()?.pid();
        (pid > 0).then_some(pid)
    }

    /// Sends all of `bytes`.
    pub fn write(&mut self, bytes: &[u8], timeout: Duration) -> io::Result<()> {
        self.0.set_write_timeout(Some(nonzero_timeout(timeout)))?;
        self.0.write_all(bytes)
    }

    /// Reads the available bytes, waiting for the first. Zero means that the peer closed the connection.
    pub fn read(&mut self, buffer: &mut [u8], timeout: Duration) -> io::Result<usize> {
        self.0.set_read_timeout(Some(nonzero_timeout(timeout)))?;
        loop {
            match self.0.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

/// The kernel treats zero as no timeout.
fn nonzero_timeout(timeout: Duration) -> Duration {
    timeout.max(Duration::from_millis(1))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::unix::net::UnixListener;

    use super::*;
    use crate::os::process::privileges::current_uid;

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[test]
    fn reports_peer_uid_over_unix_and_tcp() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("1981.sock");
        let _unix = UnixListener::bind(&path).unwrap();
        let peer = PeerConnection::connect_unix(&path, TIMEOUT).unwrap();
        assert_eq!(
            (peer.peer_uids().unwrap(), peer.pid()),
            (vec![current_uid()], i32::try_from(std::process::id()).ok())
        );
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = PeerConnection::connect_tcp(tcp.local_addr().unwrap(), TIMEOUT).unwrap();
        assert_eq!((peer.peer_uids().unwrap(), peer.pid()), (vec![current_uid()], None));
    }

    #[test]
    fn read_from_silent_peer_times_out() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("1981.sock");
        let _silent = UnixListener::bind(&path).unwrap();
        let mut peer = PeerConnection::connect_unix(&path, TIMEOUT).unwrap();
        peer.write(b"anybody?", TIMEOUT).unwrap();
        let error = peer.read(&mut [0; 10], Duration::from_millis(10)).expect_err("the read should time out");
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    }
}
