//! A connection to another local program, and the user that it runs as. Every operation has a timeout.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use super::listeners;

/// A connection.
#[derive(Debug)]
pub struct PeerConnection(Socket);

impl PeerConnection {
    /// Connects to the Unix socket at `path`.
    pub fn at_path(path: &Path, patience: Duration) -> io::Result<Self> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        // Connecting blocks if the listen queue is full, so it needs the timeout too.
        socket.set_write_timeout(Some(patience))?;
        socket.connect(&SockAddr::unix(path)?)?;
        Ok(Self(socket))
    }

    /// Connects over TCP.
    pub fn at_address(address: SocketAddr, patience: Duration) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.connect_timeout(&address.into(), patience)?;
        Ok(Self(socket))
    }

    /// The users that may be answering: the listener's creator for a Unix socket, or the current listeners for TCP.
    /// Empty if the kernel does not know, as for a remote host.
    pub fn uids(&self) -> io::Result<Vec<u32>> {
        match self.0.peer_addr()?.as_socket() {
            Some(address) => listeners::uids(address),
            None => Ok(vec![getsockopt(&self.0, sockopt::PeerCredentials)?.uid()]),
        }
    }

    /// The process that created the Unix listener, if it is visible from here.
    #[must_use]
    pub fn process(&self) -> Option<i32> {
        let process = getsockopt(&self.0, sockopt::PeerCredentials).ok()?.pid();
        (process > 0).then_some(process)
    }

    /// Sends all of `bytes`.
    pub fn write(&mut self, bytes: &[u8], patience: Duration) -> io::Result<()> {
        self.0.set_write_timeout(Some(at_least_a_moment(patience)))?;
        self.0.write_all(bytes)
    }

    /// Reads the available bytes, waiting for the first. Zero means that the peer closed the connection.
    pub fn read(&mut self, into: &mut [u8], patience: Duration) -> io::Result<usize> {
        self.0.set_read_timeout(Some(at_least_a_moment(patience)))?;
        loop {
            match self.0.read(into) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

/// The kernel treats zero as no timeout.
fn at_least_a_moment(patience: Duration) -> Duration {
    patience.max(Duration::from_millis(1))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::unix::net::UnixListener;

    use super::*;
    use crate::os::process::privileges::own_uid;

    const PATIENCE: Duration = Duration::from_secs(5);

    #[test]
    fn a_peer_is_known_by_its_user_over_both_kinds_of_socket() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("1981.sock");
        let _unix = UnixListener::bind(&path).unwrap();
        let peer = PeerConnection::at_path(&path, PATIENCE).unwrap();
        assert_eq!((peer.uids().unwrap(), peer.process()), (vec![own_uid()], i32::try_from(std::process::id()).ok()));
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = PeerConnection::at_address(tcp.local_addr().unwrap(), PATIENCE).unwrap();
        assert_eq!((peer.uids().unwrap(), peer.process()), (vec![own_uid()], None));
    }

    #[test]
    fn a_peer_that_says_nothing_is_waited_for_no_longer_than_told() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("1981.sock");
        let _silent = UnixListener::bind(&path).unwrap();
        let mut peer = PeerConnection::at_path(&path, PATIENCE).unwrap();
        peer.write(b"anybody?", PATIENCE).unwrap();
        let error = peer.read(&mut [0; 10], Duration::from_millis(10)).expect_err("silence");
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    }
}
