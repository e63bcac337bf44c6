//! Passes a TCP connection from the process that opened it to ssh. That process executes ssh, which closes all unknown
//! descriptors, so a *keeper* process holds the connection meanwhile. The keeper listens on an abstract Unix socket
//! with a random name and serves only its own user. Descriptors are passed with SCM_RIGHTS (unix(7)).

use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, UnixAddr, getsockopt, recvmsg, sendmsg, sockopt,
};

use crate::os::entropy;
use crate::os::process::privileges;

/// How long the keeper waits. ssh asks for the connection soon after it starts, later on a busy machine. A late caller
/// opens its own connection. sshd waits twice as long (LoginGraceTime).
const KEPT_MAX: Duration = Duration::from_secs(60);

/// The prefix of each keeper's socket name.
const PREFIX: &str = "peermon-connection-";

/// The connection to a keeper that is about to start.
#[derive(Debug)]
pub struct Giver {
    /// The socket name to give to the receiver.
    pub name: String,
    stream: UnixStream,
}

impl Giver {
    /// Also returns the listener, which becomes the keeper's standard output for [`keep`].
    pub fn new() -> io::Result<(Self, OwnedFd)> {
        let name = format!("{:016x}{:016x}", entropy::draw(), entropy::draw());
        let listener = UnixListener::bind_addr(&address(&name)?)?;
        // Connect first, before any other process knows the name.
        let stream = UnixStream::connect_addr(&address(&name)?)?;
        Ok((Self { name, stream }, listener.into()))
    }

    /// Passes `connection` to the keeper. Otherwise the keeper exits when this value is dropped.
    pub fn give(&self, connection: BorrowedFd<'_>) -> io::Result<()> {
        send(self.stream.as_fd(), connection.as_raw_fd())
    }
}

/// Receives a connection on `listener` and holds it until it is taken.
pub fn keep(listener: OwnedFd) -> io::Result<()> {
    let listener = UnixListener::from(listener);
    listener.set_nonblocking(true)?;
    let given = receive(accept(&listener)?.as_fd())?;
    send(accept(&listener)?.as_fd(), given)
}

/// Fetches the connection from the named keeper and passes it on through the socket `into`.
pub fn take(name: &str, into: BorrowedFd<'_>) -> io::Result<()> {
    let keeper = UnixStream::connect_addr(&address(name)?)?;
    if !is_ours(&keeper)? {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the socket belongs to another user"));
    }
    send(into, receive(keeper.as_fd())?)
}

/// Passes `connection` on through the socket `into`.
pub fn pass(connection: BorrowedFd<'_>, into: BorrowedFd<'_>) -> io::Result<()> {
    send(into, connection.as_raw_fd())
}

fn address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("{PREFIX}{name}"))
}

/// Whether the other end is a process of the same user.
fn is_ours(stream: &UnixStream) -> io::Result<bool> {
    Ok(getsockopt(stream, sockopt::PeerCredentials)?.uid() == privileges::own_uid())
}

/// Accepts the next connection from this user.
fn accept(listener: &UnixListener) -> io::Result<UnixStream> {
    let ends = Instant::now() + KEPT_MAX;
    loop {
        match listener.accept() {
            Ok((stream, _)) if is_ours(&stream)? => return Ok(stream),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let left = ends.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                let millis = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
                // Retry after an interruption.
                let _ = poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], millis);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Sends one byte with the descriptor `given`, as ssh expects from a ProxyCommand.
fn send(through: BorrowedFd<'_>, given: RawFd) -> io::Result<()> {
    let descriptors = [given];
    let with = [ControlMessage::ScmRights(&descriptors)];
    sendmsg::<UnixAddr>(through.as_raw_fd(), &[IoSlice::new(&[0])], &with, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// Receives one byte and its descriptor, which stays open until this short-lived process exits.
fn receive(through: BorrowedFd<'_>) -> io::Result<RawFd> {
    let mut byte = [0];
    let mut byte = [IoSliceMut::new(&mut byte)];
    let mut space = nix::cmsg_space!([RawFd; 1]);
    let message = recvmsg::<UnixAddr>(through.as_raw_fd(), &mut byte, Some(&mut space), MsgFlags::MSG_CMSG_CLOEXEC)?;
    let given = message.cmsgs()?.find_map(|with| match with {
        ControlMessageOwned::ScmRights(descriptors) => descriptors.first().copied(),
        _ => None,
    });
    given.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    #[test]
    fn a_connection_is_the_same_after_it_went_through_a_keeper() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let made = TcpStream::connect(server.local_addr().unwrap()).unwrap();
        let (giver, listener) = Giver::new().unwrap();
        let keeper = thread::spawn(move || keep(listener));
        giver.give(made.as_fd()).unwrap();
        drop(made);
        let (into, from) = UnixStream::pair().unwrap();
        take(&giver.name, into.as_fd()).unwrap();
        keeper.join().unwrap().unwrap();
        let taken = receive(from.as_fd()).unwrap();
        let path = format!("/proc/self/fd/{taken}");
        assert!(std::fs::read_link(path).unwrap().to_string_lossy().starts_with("socket:"));
        nix::sys::socket::send(taken, b"hello", MsgFlags::empty()).unwrap();
        let mut said = [0; 5];
        server.accept().unwrap().0.read_exact(&mut said).unwrap();
        assert_eq!(&said, b"hello");
    }

    #[test]
    fn a_keeper_to_whom_nothing_is_given_ends_with_whoever_started_it() {
        let (giver, listener) = Giver::new().unwrap();
        let keeper = thread::spawn(move || keep(listener));
        let name = giver.name.clone();
        drop(giver);
        assert_eq!(keeper.join().unwrap().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        let (into, _from) = UnixStream::pair().unwrap();
        assert!(take(&name, into.as_fd()).is_err());
    }

    #[test]
    fn what_is_no_descriptor_is_not_taken_for_one() {
        let (mut into, from) = UnixStream::pair().unwrap();
        into.write_all(b"x").unwrap();
        assert!(receive(from.as_fd()).is_err());
    }
}
